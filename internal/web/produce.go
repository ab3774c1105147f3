package web

import (
	"cmp"
	"context"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/admin"
	"minikafka/internal/admin/schema"
)

type produceRequest struct {
	Partition *int32            `json:"partition"` // If nil, the key selects the partition.
	Key       *string           `json:"key"`       // Key is nil for a record without a key.
	Value     *string           `json:"value"`     // Value is nil for a tombstone.
	Headers   map[string]string `json:"headers"`
	// KeySchema and ValueSchema, if not nil, encode the key and the value, which must then be JSON.
	KeySchema   *schemaChoice `json:"keySchema"`
	ValueSchema *schemaChoice `json:"valueSchema"`
}

// schemaChoice selects the schema with which a key or value is encoded.
type schemaChoice struct {
	Subject string `json:"subject"`
	Version int    `json:"version"` // Zero selects the latest version.
	Message string `json:"message"` // A Protobuf message. The default is the schema's first.
}

// encodeField returns text, encoded with the chosen schema if there is one. A nil text remains nil.
func (c *clusterClient) encodeField(ctx context.Context, text *string, choice *schemaChoice) ([]byte, error) {
	if text == nil || choice == nil {
		return nullableBytes(text), nil
	}
	name := schema.SubjectVersion{Subject: choice.Subject, Version: cmp.Or(choice.Version, schema.Latest)}
	encoder, err := c.registry.NewEncoder(ctx, name, choice.Message)
	if err != nil {
		return nil, err
	}
	return encoder.Encode([]byte(*text))
}

type produceResponse struct {
	Partition int32 `json:"partition"`
	Offset    int64 `json:"offset"`
}

// handleProduce produces one record.
func handleProduce(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	t, err := c.findUserTopic(ctx, r)
	if err != nil {
		return nil, err
	}
	var m produceRequest
	if err := decodeJSONBody(r, &m); err != nil {
		return nil, err
	}
	record := kgo.Record{Topic: t.Topic}
	if record.Key, err = c.encodeField(ctx, m.Key, m.KeySchema); err != nil {
		return nil, err
	}
	if record.Value, err = c.encodeField(ctx, m.Value, m.ValueSchema); err != nil {
		return nil, err
	}
	for name, value := range m.Headers {
		record.Headers = append(record.Headers, kgo.RecordHeader{Key: name, Value: []byte(value)})
	}
	slices.SortFunc(record.Headers, func(a, b kgo.RecordHeader) int { return strings.Compare(a.Key, b.Key) })
	if m.Partition == nil {
		record.Partition = choosePartition(t, &record)
	} else {
		record.Partition = *m.Partition
	}
	if p, ok := t.Partitions[record.Partition]; !ok {
		return nil, httpErrorf(http.StatusNotFound, "topic %s has no partition %d", t.Topic, record.Partition)
	} else if p.Leader < 0 {
		return nil, httpErrorf(http.StatusServiceUnavailable, "cannot produce: %s-%d has no leader",
			t.Topic, record.Partition)
	}
	err = c.produce(ctx, &record)
	return produceResponse{record.Partition, record.Offset}, admin.MutationError(err, "")
}

// choosePartition hashes the record's key like the Java producer. Without a key, it returns a
// random partition, preferring those with a leader.
func choosePartition(t kadm.TopicDetail, record *kgo.Record) int32 {
	if record.Key != nil && len(t.Partitions) > 0 {
		return int32(kgo.StickyKeyPartitioner(nil).ForTopic(t.Topic).Partition(record, len(t.Partitions)))
	}
	online := slices.DeleteFunc(t.Partitions.Numbers(), func(p int32) bool { return t.Partitions[p].Leader < 0 })
	if len(online) == 0 {
		return 0
	}
	return online[rand.IntN(len(online))] //nolint:gosec // The choice of a partition need not be unpredictable.
}

// produce sends a record to its Partition and sets its offset. It uses a new Kafka client, because
// the caller's client may have cached the topic before it was grown or created again.
func (c *clusterClient) produce(ctx context.Context, record *kgo.Record) error {
	producer, err := kgo.NewClient(
		append(slices.Clone(c.raw.Opts()), kgo.RecordPartitioner(kgo.ManualPartitioner()))...,
	)
	if err != nil {
		return err
	}
	defer producer.Close()
	return c.ProduceError(ctx, record.Topic, producer.ProduceSync(ctx, record).FirstErr())
}

func nullableBytes(s *string) []byte {
	if s == nil {
		return nil
	}
	return []byte(*s)
}
