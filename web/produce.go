package web

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
)

// staleMetadataBackoff is the delay before producing again after a metadata refresh.
const staleMetadataBackoff = 50 * time.Millisecond

type produceRequest struct {
	Partition *int32            `json:"partition"` // If nil, the key selects the partition.
	Key       *string           `json:"key"`       // Key is nil for a record without a key.
	Value     *string           `json:"value"`     // Value is nil for a tombstone.
	Headers   map[string]string `json:"headers"`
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
	record := kgo.Record{Topic: t.Topic, Key: nullableBytes(m.Key), Value: nullableBytes(m.Value)}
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
		return nil, httpErrorf(http.StatusServiceUnavailable, "cannot produce: %s-%d has no leader", t.Topic, record.Partition)
	}
	produced, err := c.produce(ctx, record)
	return produceResponse{produced.Partition, produced.Offset}, admin.MutationError(err, "")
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
	return online[rand.IntN(len(online))]
}

// unknownPartitionKey is the context key of an *atomic.Bool that explicitPartitioner sets if the
// record's partition is not in the client's cached metadata.
type unknownPartitionKey struct{}

// explicitPartitioner sends each record to its Partition.
func explicitPartitioner() kgo.Partitioner {
	return kgo.BasicConsistentPartitioner(func(string) func(*kgo.Record, int) int {
		return func(r *kgo.Record, partitions int) int {
			if unknown, ok := r.Context.Value(unknownPartitionKey{}).(*atomic.Bool); ok && int(r.Partition) >= partitions {
				unknown.Store(true)
			}
			return int(r.Partition)
		}
	})
}

// produce sends a record and returns it with its offset. The client outlives changes to the topic,
// so produce retries if partitions were added or the topic was created again. In both cases the
// record was not written.
func (c *clusterClient) produce(ctx context.Context, template kgo.Record) (*kgo.Record, error) {
	for {
		record, unknownPartition := template, new(atomic.Bool)
		err := c.raw.ProduceSync(context.WithValue(ctx, unknownPartitionKey{}, unknownPartition), &record).FirstErr()
		switch {
		case unknownPartition.Load():
			c.raw.ForceMetadataRefresh()
		case errors.Is(err, kerr.UnknownTopicID):
			c.raw.PurgeTopicsFromProducing(record.Topic)
		default:
			return &record, err
		}
		select {
		case <-ctx.Done():
			return &record, ctx.Err()
		case <-time.After(staleMetadataBackoff):
		}
	}
}

func nullableBytes(s *string) []byte {
	if s == nil {
		return nil
	}
	return []byte(*s)
}
