package config

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"minikafka/internal/lib/humanize"
)

// Type is the data type of a config. Its values match ConfigType in DescribeConfigs.
type Type int8

// Config types, with their wire values (DescribeConfigs v3+).
const (
	Boolean       Type = 1
	String        Type = 2
	Int           Type = 3
	Short         Type = 4
	Long          Type = 5
	Double        Type = 6
	List          Type = 7
	Class         Type = 8
	PasswordText  Type = 9
	typeUndefined Type = 0
)

var typeNames = [...]string{
	"UNKNOWN", "BOOLEAN", "STRING", "INT", "SHORT", "LONG", "DOUBLE", "LIST", "CLASS", "PASSWORD",
}

// String returns Kafka's name for the type.
func (t Type) String() string { return typeNames[t] }

// Scope is the resource type that a config applies to.
type Scope int8

// Config scopes.
const (
	BrokerScope Scope = iota
	TopicScope
	GroupScope
	ClientMetricsScope
)

// UpdateMode specifies whether and how a broker config can be updated dynamically.
type UpdateMode int8

// Dynamic update modes (KIP-226).
const (
	ReadOnly    UpdateMode = iota // Static only; a change requires a restart.
	PerBroker                     // Can be updated for an individual broker.
	ClusterWide                   // Can be updated per broker or as a cluster-wide default.
)

var modeNames = [...]string{"read-only", "per-broker", "cluster-wide"}

// String returns Kafka's name for the update mode.
func (m UpdateMode) String() string { return modeNames[m] }

// Sentinel defaults for configs that default to null or must be set.
const (
	null     = "\x00null"
	required = "\x00required"
)

// Password is a sensitive config value that prints as "[hidden]".
type Password string

// String returns "[hidden]", as Kafka does.
func (Password) String() string { return "[hidden]" }

// Definition describes one config, like Kafka's ConfigDef.ConfigKey. It must not be modified after
// initialization.
type Definition struct {
	Name      string
	Scope     Scope
	Type      Type
	Mode      UpdateMode
	Validator Validator // Nil accepts any value of the right type.
	Doc       string
	// Support is Applied, Irrelevant or Rejected. Reason explains why the config is not applied or
	// why its values are limited.
	Support Support
	Reason  string

	// accepted lists the values other than the default that the config is limited to. It is empty
	// if an applied or irrelevant config accepts any valid value.
	accepted []string
	// defaultValue is the default as written in a properties file, or one of the constants null and
	// required.
	defaultValue string
	unit         time.Duration // Time unit of the value; 0 if it is not a duration.
	// slot is the index of the config's parsed value in Values.effective, or -1 if the config has
	// no typed Key.
	slot int
	// topic is the topic config that takes its default from this broker config.
	topic *Definition
	// synonyms lists the broker configs that supply a topic or group config's default, in
	// precedence order.
	synonyms []*Definition
	// hiddenUnlessSet is true if the config appears in DescribeConfigs only when it is set.
	hiddenUnlessSet bool
	// hasGroupConfig is true if definitionIndex must derive a group config from this broker config.
	hasGroupConfig bool
	// isPathList is true if the elements are paths, which EscapePath may have escaped.
	isPathList bool
	// fallbacks are consulted in order if this config is unset, such as log.retention.minutes for
	// log.retention.ms.
	fallbacks []*Definition
}

// Default returns the default value. The result is false if the default is null or the config is
// required.
func (r *Definition) Default() (string, bool) {
	return r.defaultValue, r.defaultValue != null && r.defaultValue != required
}

// Synonyms returns the broker configs that supply a topic or group config's default, in precedence
// order.
func (r *Definition) Synonyms() []*Definition { return r.synonyms }

// Sensitive reports whether the config's value must be hidden.
func (r *Definition) Sensitive() bool { return r.Type == PasswordText }

// Key is a typed handle to a config. Pass it to Get to read the effective value.
type Key[T any] struct{ def *Definition }

// Name returns the broker config name, or the topic config name for a topic-only config.
func (k Key[T]) Name() string { return k.def.Name }

// declaredConfigs holds the definitions of all configs that have a typed Key, in declaration order.
var declaredConfigs []*Definition

type definitionOption func(*Definition)

func declareConfig(r *Definition, opts []definitionOption) *Definition {
	r.slot = len(declaredConfigs)
	r.Support = Applied
	for _, o := range opts {
		o(r)
	}
	if r.topic != nil {
		r.topic.synonyms = append([]*Definition{r}, r.fallbacks...)
		r.topic.slot = r.slot
		r.topic.unit = r.unit
		r.topic.Support = r.Support
		if r.topic.Doc == "" {
			r.topic.Doc = r.Doc
		}
	}
	declaredConfigs = append(declaredConfigs, r)
	return r
}

func boolKey(name string, def bool, doc string, opts ...definitionOption) Key[bool] {
	return Key[bool]{
		declareConfig(&Definition{Name: name, Type: Boolean, defaultValue: strconv.FormatBool(def), Doc: doc}, opts),
	}
}

func intKey(name string, def int32, doc string, opts ...definitionOption) Key[int32] {
	return Key[int32]{
		declareConfig(&Definition{Name: name, Type: Int, defaultValue: strconv.Itoa(int(def)), Doc: doc}, opts),
	}
}

func longKey(name string, def int64, doc string, opts ...definitionOption) Key[int64] {
	return Key[int64]{
		declareConfig(&Definition{Name: name, Type: Long, defaultValue: strconv.FormatInt(def, 10), Doc: doc}, opts),
	}
}

// durationKey declares a duration config. It is a LONG in milliseconds unless withIntType or
// withUnit is given.
func durationKey(name string, def int64, doc string, opts ...definitionOption) Key[time.Duration] {
	return Key[time.Duration]{declareConfig(&Definition{
		Name: name, Type: Long, defaultValue: strconv.FormatInt(def, 10), unit: time.Millisecond, Doc: doc,
	}, opts)}
}

func doubleKey(name string, def float64, doc string, opts ...definitionOption) Key[float64] {
	text := humanize.JavaFloat(def, 64)
	return Key[float64]{declareConfig(&Definition{Name: name, Type: Double, defaultValue: text, Doc: doc}, opts)}
}

func stringKey(name string, def string, doc string, opts ...definitionOption) Key[string] {
	return Key[string]{declareConfig(&Definition{Name: name, Type: String, defaultValue: def, Doc: doc}, opts)}
}

// listKey declares a LIST config. def is comma-separated, "" for an empty list, or null.
func listKey(name string, def string, doc string, opts ...definitionOption) Key[[]string] {
	return Key[[]string]{
		declareConfig(&Definition{Name: name, Type: List, defaultValue: def, Doc: doc, Validator: ListOf{}}, opts),
	}
}

// Options for config declarations.

func clusterWide(r *Definition)     { r.Mode = ClusterWide }
func perBroker(r *Definition)       { r.Mode = PerBroker }
func withNullDefault(r *Definition) { r.defaultValue = null }
func mustBeSet(r *Definition)       { r.defaultValue = required }

// unimplemented marks a config that is validated and reported by DescribeConfigs but has no effect.
// supportRules classifies it.
func unimplemented(r *Definition) { r.Support = 0 }

// builtInClasses limits a config that names a Java class to the classes that Mini Kafka implements.
func builtInClasses(reason string, classes ...string) definitionOption {
	return func(r *Definition) { r.Reason, r.accepted = reason, classes }
}

// hiddenUnlessSet omits a config from DescribeConfigs unless it is set.
func hiddenUnlessSet(r *Definition) { r.hiddenUnlessSet = true }

// internalGroupConfig declares that the broker config group.NAME has a group config NAME with the same
// type, default and validator. Both are hidden unless set, so Kafka's config listings do not have them.
func internalGroupConfig(r *Definition) {
	r.hiddenUnlessSet = true
	r.hasGroupConfig = true
}

// topicOnly marks a topic config that has no broker-level default.
func topicOnly(r *Definition) { r.Scope = TopicScope }

func withIntType(r *Definition) { r.Type = Int }

func withUnit(unit time.Duration) definitionOption { return func(r *Definition) { r.unit = unit } }

func withValidator(v Validator) definitionOption { return func(r *Definition) { r.Validator = v } }

func atLeast(n float64) definitionOption       { return withValidator(Range{Min: n, Max: math.Inf(1)}) }
func between(lo, hi float64) definitionOption  { return withValidator(Range{Min: lo, Max: hi}) }
func oneOf(values ...string) definitionOption  { return withValidator(OneOf{Values: values}) }
func listOf(values ...string) definitionOption { return withValidator(ListOf{Values: values}) }

// nonEmptyList requires at least one list element.
func nonEmptyList(r *Definition) { r.Validator = ListOf{NonEmpty: true} }

// topicConfig declares the topic config that overrides this broker config. It inherits the type,
// validator and default unless opts change them.
func topicConfig(name string, opts ...definitionOption) definitionOption {
	return func(r *Definition) {
		t := &Definition{
			Name:         name,
			Scope:        TopicScope,
			Type:         r.Type,
			Validator:    r.Validator,
			defaultValue: r.defaultValue,
		}
		for _, o := range opts {
			o(t)
		}
		r.topic = t
	}
}

// withDefault sets a topic config's default when the broker config defaults to null.
func withDefault(s string) definitionOption { return func(r *Definition) { r.defaultValue = s } }

// withFallbacks sets the configs that are consulted, in order, if this config is unset.
func withFallbacks(defs ...*Definition) definitionOption {
	return func(r *Definition) { r.fallbacks = defs }
}

// definitionIndex maps scope and name to a definition. It is built lazily, after all package-level
// declarations have run.
var definitionIndex = sync.OnceValue(func() *[4]map[string]*Definition {
	var byName [4]map[string]*Definition
	for i := range byName {
		byName[i] = map[string]*Definition{}
	}
	for i := range generatedConfigs {
		r := &generatedConfigs[i]
		r.slot = -1
		byName[r.Scope][r.Name] = r
	}
	for _, r := range declaredConfigs {
		byName[r.Scope][r.Name] = r
		if r.topic != nil {
			byName[TopicScope][r.topic.Name] = r.topic
		}
		if r.hasGroupConfig {
			g := groupConfig(strings.TrimPrefix(r.Name, "group."), r.Type, r.defaultValue, r.Validator)
			g.slot = -1
			g.hiddenUnlessSet = true
			byName[GroupScope][g.Name] = &g
		}
	}
	for name, doc := range clientMetricsConfigDocs {
		r := byName[ClientMetricsScope][name]
		r.Support, r.Doc = Applied, doc
	}
	for _, r := range byName[GroupScope] {
		if doc := groupOnlyConfigDocs[r.Name]; doc != "" {
			r.Support, r.Doc = Applied, doc
		}
		if b := byName[BrokerScope]["group."+r.Name]; b != nil {
			r.synonyms = []*Definition{b}
			if b.Support == Applied {
				r.Support = Applied
			}
		}
	}
	for _, scope := range byName {
		for _, r := range scope {
			if r.Support != Applied {
				r.applySupportRule()
			}
		}
	}
	byName[GroupScope]["streams.assignor.name"].synonyms = []*Definition{byName[BrokerScope]["group.streams.assignors"]}
	return &byName
})

// Lookup returns the definition of a config, or nil if the name is unknown.
func Lookup(s Scope, name string) *Definition { return definitionIndex()[s][name] }

// Definitions returns the configs of a scope, sorted by name. It omits those that DescribeConfigs
// reports only when they are set.
func Definitions(s Scope) []*Definition {
	defs := make([]*Definition, 0, len(definitionIndex()[s]))
	for _, r := range definitionIndex()[s] {
		if !r.hiddenUnlessSet {
			defs = append(defs, r)
		}
	}
	slices.SortFunc(defs, func(a, b *Definition) int { return strings.Compare(a.Name, b.Name) })
	return defs
}
