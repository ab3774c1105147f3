package fsm

import "minikafka/internal/server/metadata"

// The signatures of the hooks in featureRules. next holds the complete new configs of a resource, and
// touched lists the keys in the request.
type (
	retainConfigsHook   func(image *metadata.Image, r metadata.Resource, next map[string]string) *apiError
	validateConfigsHook func(v View, r metadata.Resource, next map[string]string) *apiError
	alterConfigsHook    func(
		image *metadata.Image, r metadata.Resource, next map[string]string, touched []string,
	) ([]metadata.Record, *apiError)
	createTopicHook func(image *metadata.Image, topic string, configs map[string]string) *apiError
	placeTopicHook  func(topic string, configs map[string]string, partitions int) *apiError
	topicHook       func(image *metadata.Image, t *metadata.Topic) *apiError
	registerHook    func(image *metadata.Image, b *metadata.Broker) *apiError
)

// featureRules lists what the features that Apache Kafka lacks add to the handling of its APIs. The
// hooks of a list run in order, and the first error rejects the resource, topic or broker.
var featureRules = struct { //nolint:gochecknoglobals // read-only lookup table
	// RetainConfigs adds to next the stored configs that a legacy AlterConfigs request must not delete.
	RetainConfigs []retainConfigsHook
	// ValidateConfigs runs for an existing resource, before memory is reserved for its configs.
	ValidateConfigs []validateConfigsHook
	// AlterConfigs runs last, and returns records for the same batch as the ConfigRecords.
	AlterConfigs []alterConfigsHook
	// CreateTopic runs before memory is reserved for the topic.
	CreateTopic []createTopicHook
	// PlaceTopic runs after a new topic's replicas are assigned, which determines its partition count.
	PlaceTopic []placeTopicHook
	// CreatePartitions and DeleteTopic run for an existing topic, before the mutation quota is charged.
	CreatePartitions, DeleteTopic []topicHook
	// Register runs after Kafka's checks of a broker's registration.
	Register []registerHook
}{
	RetainConfigs:    []retainConfigsHook{retainIssuedSchemaIDs, retainMirrorConfigs},
	ValidateConfigs:  []validateConfigsHook{validateRegistryConfigs},
	AlterConfigs:     []alterConfigsHook{alterMirrorConfigs},
	CreateTopic:      []createTopicHook{validateNewMirrorState},
	PlaceTopic:       []placeTopicHook{validateRestoredPartitions},
	CreatePartitions: []topicHook{checkSchemasPartitions},
	DeleteTopic:      []topicHook{CheckSchemasDeletion},
	Register:         []registerHook{validateBrokerSupportsMirroring},
}
