package testcluster

import (
	"encoding/json"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// CreateTopic implements brokertest.Cluster.CreateTopic.
func (f Fixtures) CreateTopic(name string, partitions int32, configs ...string) {
	f.T.Helper()
	values := map[string]string{}
	for _, c := range configs {
		key, value, ok := strings.Cut(c, "=")
		if !ok {
			f.T.Fatalf("brokertest: topic config %q is not of the form name=value", c)
		}
		values[key] = value
	}
	f.Call("/create-topic", Fields{"topic": name, "partitions": partitions, "config": values}, nil)
}

// Seed implements brokertest.Cluster.Seed.
func (f Fixtures) Seed(topic string, values ...string) {
	f.T.Helper()
	f.SeedRecords(NewRecords(topic, values)...)
}

// NewRecords returns a record without a key for each value.
func NewRecords(topic string, values []string) (records []*kgo.Record) {
	for _, v := range values {
		records = append(records, &kgo.Record{Topic: topic, Value: []byte(v)})
	}
	return records
}

// SeedRecords implements brokertest.Cluster.SeedRecords.
func (f Fixtures) SeedRecords(records ...*kgo.Record) {
	f.T.Helper()
	f.SeedWith(SeedOptions{}, records)
}

// SeedOptions selects the variants of the operation seed.
type SeedOptions struct {
	Transaction string // "commit", "abort" or empty.
	Partition   *int32 // Nil partitions by key.
	// KeySubject and ValueSubject, unless empty, name the schemas for the JSON in the keys and values.
	KeySubject, ValueSubject string
}

// SeedWith seeds the records of each topic with one request, and sets their Partition, Offset and Timestamp.
func (f Fixtures) SeedWith(o SeedOptions, records []*kgo.Record) {
	f.T.Helper()
	var topics []string
	byTopic := map[string][]*kgo.Record{}
	for _, r := range records {
		if byTopic[r.Topic] == nil {
			topics = append(topics, r.Topic)
		}
		byTopic[r.Topic] = append(byTopic[r.Topic], r)
	}
	for _, topic := range topics {
		var requested []Fields
		for _, r := range byTopic[topic] {
			requested = append(requested, o.toFields(r))
		}
		seeded := f.CallForRecords("/seed", Fields{"topic": topic, "records": requested, "transaction": o.Transaction})
		for i, r := range byTopic[topic] {
			r.Partition, r.Offset, r.Timestamp = seeded[i].Partition, seeded[i].Offset, seeded[i].Timestamp
		}
	}
}

func (o SeedOptions) toFields(r *kgo.Record) Fields {
	var headers []Fields
	for _, h := range r.Headers {
		headers = append(headers, Fields{"key": h.Key, "value": toData("", h.Value)})
	}
	fields := Fields{
		"key": toData(o.KeySubject, r.Key), "value": toData(o.ValueSubject, r.Value),
		"headers": headers, "partition": o.Partition,
	}
	if !r.Timestamp.IsZero() {
		fields["timestampMs"] = r.Timestamp.UnixMilli()
	}
	return fields
}

func toData(subject string, b []byte) Fields {
	switch {
	case b == nil:
		return nil
	case subject != "":
		return Fields{"subject": subject, "json": json.RawMessage(b)}
	}
	return Fields{"base64": b}
}

// DecodedRecord implements brokertest.DecodedRecord.
type DecodedRecord struct {
	*kgo.Record
	KeyJSON, ValueJSON json.RawMessage
}

// CallForRecords is like Call for an operation that returns records.
func (f Fixtures) CallForRecords(path string, request Fields) []DecodedRecord {
	f.T.Helper()
	type data struct {
		Base64 []byte
		JSON   json.RawMessage
	}
	var response struct {
		Records []struct {
			Topic               string
			Partition           int32
			Offset, TimestampMs int64
			Key, Value          data
			Headers             []struct {
				Key   string
				Value data
			}
		}
	}
	f.Call(path, request, &response)

	records := make([]DecodedRecord, len(response.Records))
	for i, r := range response.Records {
		record := &kgo.Record{
			Topic: r.Topic, Partition: r.Partition, Offset: r.Offset, Timestamp: time.UnixMilli(r.TimestampMs),
			Key: r.Key.Base64, Value: r.Value.Base64, LeaderEpoch: -1,
		}
		for _, h := range r.Headers {
			record.Headers = append(record.Headers, kgo.RecordHeader{Key: h.Key, Value: h.Value.Base64})
		}
		records[i] = DecodedRecord{record, r.Key.JSON, r.Value.JSON}
	}
	return records
}
