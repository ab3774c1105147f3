package metadata

import (
	"encoding/json"
	"slices"

	"minikafka/internal/spec/topics"
)

// Features of the schema registry (docs/design/groups.md). They are never finalized.
const (
	// SchemaRegistryFeature is registered by every broker that can run the registry as the leader of its topic.
	SchemaRegistryFeature = "minikafka.schema.registry"
	// SchemaRegistryListenerFeature is registered by a broker that serves the registry's REST API.
	SchemaRegistryListenerFeature = "minikafka.schema.registry.listener"
	// SchemaRegistryImplicitFeature is registered in addition if a default, and not the operator, has enabled it.
	SchemaRegistryImplicitFeature = "minikafka.schema.registry.implicit"
)

// HasFeature reports whether the broker has registered the named feature.
func (b *Broker) HasFeature(name string) bool {
	return slices.ContainsFunc(b.Features, func(f FeatureRange) bool { return f.Name == name })
}

// SchemaRegistryBrokers returns the sorted IDs of the brokers that serve the schema registry's REST API,
// including fenced ones.
func (i *Image) SchemaRegistryBrokers() (ids []int32) {
	for b := range i.Brokers() {
		if b.HasFeature(SchemaRegistryListenerFeature) {
			ids = append(ids, b.ID)
		}
	}
	slices.Sort(ids)
	return ids
}

// HasSchemaRegistry reports whether the cluster's schema registry is enabled.
func (i *Image) HasSchemaRegistry() bool { return len(i.SchemaRegistryBrokers()) > 0 }

// IsInternalTopic reports whether only the brokers may create a topic implicitly. Metadata responses do not mark
// the registry's topic as internal, because MirrorMaker would then stop copying it.
func (i *Image) IsInternalTopic(name string) bool {
	if topics.Lookup(name).KafkaInternal {
		return true
	}
	return name == topics.Schemas && i.HasSchemaRegistry()
}

// IssuedSchemaIDs records, outside the registry's topic, how far the registry has issued IDs. The registry
// stores it before it returns a new ID, and so notices if the topic later loses records or is replaced.
type IssuedSchemaIDs struct {
	// TopicID and LeaderEpoch identify the writer. The controller rejects those of a former leader.
	TopicID     string `json:"topicId"`
	LeaderEpoch int32  `json:"leaderEpoch"`
	// Offset is the offset of a committed record. The log up to it accounts for every issued ID.
	Offset int64 `json:"offset"`
	// HighestID is the highest ID of any context.
	HighestID int32 `json:"highestId"`
	// Total is the sum of the highest IDs of all contexts and of the floor above which new IDs start. It reveals
	// records that are missing from the start or the middle of the log.
	Total int64 `json:"total"`
}

// Encode returns the value of config.SchemaRegistryIDsKey.
func (s IssuedSchemaIDs) Encode() string {
	data, _ := json.Marshal(s) // The fields always encode.
	return string(data)
}

// ParseIssuedSchemaIDs reverses Encode. The empty string gives the zero value.
func ParseIssuedSchemaIDs(value string) (s IssuedSchemaIDs, err error) {
	if value != "" {
		err = json.Unmarshal([]byte(value), &s)
	}
	return s, err
}
