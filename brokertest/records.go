package brokertest

import (
	"encoding/json"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/testutil/testcluster"
)

// CreateTopic creates a topic with the default replication factor. Each config has the form "name=value".
// It also succeeds if the topic exists with the same partition count and configs, as it does after a Reset.
func (f fixtures) CreateTopic(name string, partitions int32, configs ...string) {
	f.t.Helper()
	f.setup.CreateTopic(name, partitions, configs...)
}

// Seed produces one record without a key for each value. See SeedRecords.
func (f fixtures) Seed(topic string, values ...string) {
	f.t.Helper()
	f.setup.Seed(topic, values...)
}

// SeedRecords produces records with acks=all, and sets their Partition, Offset and Timestamp. They are
// partitioned by key, as by the Java client; those without a key go to partition 0. A missing topic is created.
func (f fixtures) SeedRecords(records ...*kgo.Record) {
	f.t.Helper()
	f.setup.SeedRecords(records...)
}

// SeedPartition is like Seed, but produces to one partition.
func (f fixtures) SeedPartition(topic string, partition int32, values ...string) {
	f.t.Helper()
	f.setup.SeedWith(testcluster.SeedOptions{Partition: &partition}, testcluster.NewRecords(topic, values))
}

// SeedCommitted is like SeedRecords, but writes the records of each topic in a transaction, and commits it.
// The marker takes an offset in each partition.
func (f fixtures) SeedCommitted(records ...*kgo.Record) {
	f.t.Helper()
	f.setup.SeedWith(testcluster.SeedOptions{Transaction: "commit"}, records)
}

// SeedAborted is like SeedCommitted, but aborts the transaction. Only a read_uncommitted consumer gets the records.
func (f fixtures) SeedAborted(records ...*kgo.Record) {
	f.t.Helper()
	f.setup.SeedWith(testcluster.SeedOptions{Transaction: "abort"}, records)
}

// SeedEncoded is like SeedRecords for keys and values that are JSON text. It encodes them with the latest schemas of
// two subjects, in Confluent's wire format. An empty subject leaves the keys or the values as they are. It needs
// Options.SchemaRegistry.
func (f fixtures) SeedEncoded(keySubject, valueSubject string, records ...*kgo.Record) {
	f.t.Helper()
	f.setup.SeedWith(testcluster.SeedOptions{KeySubject: keySubject, ValueSubject: valueSubject}, records)
}

// Records returns the committed records that a topic has now, by partition and then by offset. They have no
// producer ID, leader epoch and attributes. It fails the test if the topic does not exist.
func (f fixtures) Records(topic string) []*kgo.Record {
	f.t.Helper()
	return withoutJSON(f.setup.CallForRecords("/records", fields{"topic": topic}))
}

// AwaitRecords is like Records, but waits until the topic exists and has at least n records. After
// Options.Timeout, it fails the test with the partitions' offsets.
func (f fixtures) AwaitRecords(topic string, n int) []*kgo.Record {
	f.t.Helper()
	return withoutJSON(f.setup.CallForRecords("/await-records", fields{"topic": topic, "count": n}))
}

func withoutJSON(decoded []testcluster.DecodedRecord) (records []*kgo.Record) {
	for _, r := range decoded {
		records = append(records, r.Record)
	}
	return records
}

// DecodedRecord is a record with the JSON form of its key and value.
type DecodedRecord struct {
	*kgo.Record
	// KeyJSON and ValueJSON are nil unless the schema registry can decode the key or the value.
	KeyJSON, ValueJSON json.RawMessage
}

// DecodedRecords is like Records, but also decodes Avro, Protobuf and JSON Schema. It needs Options.SchemaRegistry.
func (f fixtures) DecodedRecords(topic string) (records []DecodedRecord) {
	f.t.Helper()
	for _, r := range f.setup.CallForRecords("/records", fields{"topic": topic}) {
		records = append(records, DecodedRecord(r))
	}
	return records
}

// AwaitCaughtUp waits until a group has committed past the last record of the topics, and is not rebalancing.
// Without topics, it waits for all that the group subscribes to or has offsets for. Transaction markers and aborted
// records need no commit. It also waits until the group's events have had their effects, and a client has fetched the
// last seeded records. After Options.Timeout, it fails the test with the lagging partitions and their owners.
func (f fixtures) AwaitCaughtUp(group string, topics ...string) {
	f.t.Helper()
	if len(topics) == 0 {
		f.call("/await-caught-up", fields{"group": group}, nil)
	}
	for _, topic := range topics {
		f.call("/await-caught-up", fields{"group": group, "topic": topic}, nil)
	}
}

// Compact compacts all records of a topic now, which needs cleanup.policy=compact. It waits for open transactions.
// A tombstone remains until a second compaction, at least delete.retention.ms after the first.
func (f fixtures) Compact(topic string) {
	f.t.Helper()
	f.call("/compact", fields{"topic": topic}, nil)
}
