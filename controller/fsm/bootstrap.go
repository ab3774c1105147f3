package fsm

import (
	"strconv"

	"minikafka/internal/server/metadata"
)

// DefaultFeatures returns the FeatureLevelRecords of a new cluster, metadata.version first. The
// levels match those of Kafka 4.4's `kafka-storage format`.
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

// BootstrapTransaction wraps the bootstrap records in a metadata transaction, like the first batch
// that Kafka's controller writes. If the records enable eligible leader replicas, it also sets the
// cluster-level min.insync.replicas to minISR.
func BootstrapTransaction(records []metadata.Record, minISR int32) []metadata.Record {
	name := "Bootstrap records"
	value := strconv.Itoa(int(minISR))
	out := append([]metadata.Record{&metadata.BeginTransactionRecord{Name: &name}}, records...)
	for _, r := range records {
		if f, ok := r.(*metadata.FeatureLevelRecord); ok && f.Name == FeatureELR && f.FeatureLevel > 0 {
			out = append(out, &metadata.ConfigRecord{
				ResourceType: metadata.ResourceBroker,
				Name:         configMinISR,
				Value:        &value,
			})
		}
	}
	return append(out, &metadata.EndTransactionRecord{})
}
