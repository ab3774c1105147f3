package fsm

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/config"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/internal/spec/topics"
	"minikafka/protocol"
)

// This file protects the topic of the schema registry while the registry is enabled, and validates
// the record of the IDs that it has issued (docs/design/groups.md).

// isRegistryTopic reports whether the enabled registry keeps its state in t. It cannot use a topic
// with several partitions. An implicit registry owns t only once it has recorded IDs for it,
// because t may belong to another registry until then.
func isRegistryTopic(image *metadata.Image, t *metadata.Topic) bool {
	if t == nil || t.Name != topics.Schemas || len(t.Partitions) != 1 {
		return false
	}
	stored := image.Configs(metadata.Resource{Type: metadata.ResourceBroker})[config.SchemaRegistryIDsKey]
	issued, _ := metadata.ParseIssuedSchemaIDs(stored) // An invalid value names no topic.
	return slices.ContainsFunc(image.SchemaRegistryBrokers(), func(id int32) bool {
		return issued.TopicID == t.ID.String() || !image.Broker(id).HasFeature(metadata.SchemaRegistryImplicitFeature)
	})
}

func registryTopicError(image *metadata.Image, change string) *apiError {
	return protocol.NewAPIError(kerr.PolicyViolation,
		"Topic %s holds the schemas of the schema registry and cannot be %s. To disable the registry, "+
			"restart broker %s with an empty %s.",
		topics.Schemas, change, humanize.IDSeries(image.SchemaRegistryBrokers()), config.SchemaRegistryListeners.Name())
}

// checkSchemasPartitions returns POLICY_VIOLATION if t holds the schemas of the enabled schema
// registry.
func checkSchemasPartitions(image *metadata.Image, t *metadata.Topic) *apiError {
	if isRegistryTopic(image, t) {
		return registryTopicError(image, "given more partitions")
	}
	return nil
}

// CheckSchemasDeletion returns POLICY_VIOLATION if t holds the schemas of the enabled schema
// registry. The copy of a mirror or a restore may be deleted, because its source has the schemas.
func CheckSchemasDeletion(image *metadata.Image, t *metadata.Topic) *protocol.APIError {
	if !isRegistryTopic(image, t) {
		return nil
	}
	spec, err := mirrorspec.ParseTopic(image.Configs(metadata.Resource{Type: metadata.ResourceTopic, Name: t.Name}))
	if err == nil && spec.State.IsCopy() {
		return nil
	}
	return registryTopicError(image, "deleted")
}

// IsCompactOnly reports whether a topic with the given config overrides has cleanup.policy=compact.
func IsCompactOnly(defaults *config.Values, overrides map[string]string) bool {
	return slices.Equal(config.Get(defaults.Topic(overrides), config.CleanupPolicy), []string{"compact"})
}

// retainIssuedSchemaIDs adds the stored config.SchemaRegistryIDsKey to next, the configs of a
// legacy AlterConfigs request, whose sender cannot see it.
func retainIssuedSchemaIDs(image *metadata.Image, r metadata.Resource, next map[string]string) {
	if value, ok := image.Configs(r)[config.SchemaRegistryIDsKey]; ok && isClusterDefault(r) {
		next[config.SchemaRegistryIDsKey] = value
	}
}

// validateRegistryConfigs validates the complete new configs of an existing resource.
func validateRegistryConfigs(v View, r metadata.Resource, next map[string]string) *apiError {
	const key = config.SchemaRegistryIDsKey
	current := v.Image.Configs(r)
	if r.Type == metadata.ResourceTopic {
		isRegistry := isRegistryTopic(v.Image, v.Image.TopicByName(r.Name))
		if isRegistry && IsCompactOnly(v.Config, current) && !IsCompactOnly(v.Config, next) {
			return registryTopicError(v.Image, "given another cleanup.policy than compact")
		}
		return checkSchemaValidation(v, r.Name, current, next)
	}

	value, isSet := next[key]
	if r.Type != metadata.ResourceBroker || !isSet || value == current[key] {
		return nil
	}
	if !isClusterDefault(r) {
		return protocol.NewAPIError(kerr.InvalidConfig, "%s can be set only as a cluster-wide default.", key)
	}
	return validateIssuedSchemaIDs(v.Image, current[key], value)
}

// checkSchemaValidation rejects a change that enables schema validation where it would stop all writes. A mirror or
// a restore may copy the configs before the cluster has a registry, because its topic takes no writes yet.
func checkSchemaValidation(v View, topic string, current, next map[string]string) *apiError {
	validates := func(configs map[string]string) bool {
		return config.SchemaValidation(topic, v.Config.Topic(configs)) != nil
	}
	if !validates(next) || validates(current) {
		return nil
	}
	if contents := topics.Lookup(topic).Contents; contents != "" {
		return protocol.NewAPIError(kerr.InvalidConfig,
			"Topic %s cannot validate schemas, because it holds %s.", topic, contents)
	}
	mirror, _ := mirrorspec.ParseTopic(next) // An invalid state is rejected separately.
	if !v.Image.HasSchemaRegistry() && !mirror.State.ReadOnly() {
		return protocol.NewAPIError(kerr.InvalidConfig, "Topic %s cannot validate schemas, because the cluster has "+
			"no built-in schema registry. Enable that with the broker config %s, or start a development broker "+
			"with --schema-registry.",
			topic, config.SchemaRegistryListeners.Name())
	}
	return nil
}

// validateIssuedSchemaIDs accepts a change only from the current leader of the registry's topic. A
// new leader therefore loads a value that covers every ID that its predecessors have returned.
func validateIssuedSchemaIDs(image *metadata.Image, current, next string) *apiError {
	from, _ := metadata.ParseIssuedSchemaIDs(current) // An invalid value may be replaced.
	to, err := metadata.ParseIssuedSchemaIDs(next)
	t := image.TopicByName(topics.Schemas)
	isSameLeader := from.TopicID == to.TopicID && from.LeaderEpoch == to.LeaderEpoch
	switch {
	case err != nil:
		return protocol.NewAPIError(kerr.InvalidConfig, "Invalid value for %s: %s", config.SchemaRegistryIDsKey, err)
	case t == nil || t.ID.String() != to.TopicID || t.Partitions[0].LeaderEpoch != to.LeaderEpoch:
		return protocol.NewAPIError(kerr.FencedLeaderEpoch,
			"Only the current leader of %s can change %s.", topics.Schemas, config.SchemaRegistryIDsKey)
	case to.HighestID < from.HighestID, isSameLeader && to.Offset < from.Offset:
		return protocol.NewAPIError(kerr.InvalidConfig, "%s cannot decrease.", config.SchemaRegistryIDsKey)
	}
	return nil
}
