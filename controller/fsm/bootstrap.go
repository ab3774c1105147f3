package fsm

import (
	"strconv"

	"minikafka/metadata"
)

// defaultFeatures are the feature levels of a new cluster, those of Kafka 4.4's `storage format`,
// metadata.version first.
func DefaultFeatures() []metadata.Record {
	return []metadata.Record{
		&metadata.FeatureLevelRecord{Name: "metadata.version", FeatureLevel: 33},
		&metadata.FeatureLevelRecord{Name: FeatureELR, FeatureLevel: 1},
		&metadata.FeatureLevelRecord{Name: "group.version", FeatureLevel: 1},
		&metadata.FeatureLevelRecord{Name: "share.version", FeatureLevel: 2},
		&metadata.FeatureLevelRecord{Name: "streams.version", FeatureLevel: 1},
		&metadata.FeatureLevelRecord{Name: "transaction.version", FeatureLevel: 2},
	}
}

// bootstrapTransaction is the first batch of Kafka's controller. With eligible leader replicas it makes
// the cluster's min.insync.replicas explicit.
func BootstrapTransaction(records []metadata.Record, minISR int32) []metadata.Record {
	name, value := "Bootstrap records", strconv.Itoa(int(minISR))
	out := append([]metadata.Record{&metadata.BeginTransactionRecord{Name: &name}}, records...)
	for _, r := range records {
		if f, ok := r.(*metadata.FeatureLevelRecord); ok && f.Name == FeatureELR && f.FeatureLevel > 0 {
			out = append(out, &metadata.ConfigRecord{ResourceType: metadata.ResourceBroker, Name: configMinISR, Value: &value})
		}
	}
	return append(out, &metadata.EndTransactionRecord{})
}
