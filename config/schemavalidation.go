package config

import (
	"regexp"
	"sync"

	"minikafka/internal/spec/registryspec"
)

// anySchemaContext is Confluent's value for a topic that names no context.
const anySchemaContext = "default"

// Confluent's topic configs for schema validation. Apache Kafka lacks them, so they are hidden unless they are set.
var (
	keySchemaValidation = boolKey(registryspec.KeyValidationConfig, false,
		"Whether each key that is not null needs the ID of a schema that the built-in registry has for the topic.",
		topicOnly, hiddenUnlessSet)
	valueSchemaValidation = boolKey(registryspec.ValueValidationConfig, false,
		"Whether each value that is not null needs the ID of a schema that the built-in registry has for the topic.",
		topicOnly, hiddenUnlessSet)
	keySubjectStrategy = stringKey("confluent.key.subject.name.strategy", registryspec.TopicNameStrategy,
		"The subjects whose schemas a validated key may have.", topicOnly, hiddenUnlessSet, subjectStrategies)
	valueSubjectStrategy = stringKey("confluent.value.subject.name.strategy", registryspec.TopicNameStrategy,
		"The subjects whose schemas a validated value may have.", topicOnly, hiddenUnlessSet, subjectStrategies)
	schemaValidationContext = stringKey("confluent.schema.validation.context.name", anySchemaContext,
		"The only schema context whose subjects count for the validation, such as .staging.",
		topicOnly, hiddenUnlessSet, withValidator(schemaContextValidator{}))
)

func subjectStrategies(r *Definition) {
	r.Validator = OneOf{Values: []string{
		registryspec.TopicNameStrategy, registryspec.RecordNameStrategy, registryspec.TopicRecordNameStrategy,
	}}
}

// schemaContextValidator accepts the name of a context of the schema registry, with or without its first dot.
type schemaContextValidator struct{}

var schemaContextPattern = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[\w.-]{1,255}$`) })

func (schemaContextValidator) check(name string, value any) error {
	if text, _ := value.(string); !schemaContextPattern().MatchString(text) {
		return invalidValueError(name, value, "Value must be default, or the name of a context such as .staging")
	}
	return nil
}

func (schemaContextValidator) String() string { return "" }

// SubjectRules holds a rule for each part of a topic's records that needs a schema ID.
type SubjectRules []registryspec.SubjectRule

// SchemaValidation returns the rules of a topic, or nil if it validates no schemas. v is a result of Values.Topic.
func SchemaValidation(topic string, v *Values) (rules SubjectRules) {
	context := Get(v, schemaValidationContext)
	if context == anySchemaContext {
		context = ""
	}
	if Get(v, keySchemaValidation) {
		rules = append(rules,
			registryspec.SubjectRule{Topic: topic, IsKey: true, Strategy: Get(v, keySubjectStrategy), Context: context})
	}
	if Get(v, valueSchemaValidation) {
		rules = append(rules,
			registryspec.SubjectRule{Topic: topic, Strategy: Get(v, valueSubjectStrategy), Context: context})
	}
	return rules
}

// validateSchemaValidation rejects schema validation on the dead-letter topic of share groups. A dead letter keeps
// the bytes of its original, and its share group would pause if the topic rejected it.
func validateSchemaValidation(topic *Values) error {
	if Get(topic, deadLetterTopicEnable) && SchemaValidation("", topic) != nil {
		return &Error{Text: "Schema validation cannot be combined with " + deadLetterTopicEnable.Name() +
			"=true, because a dead-letter topic must accept any record. Validate the original topic instead."}
	}
	return nil
}
