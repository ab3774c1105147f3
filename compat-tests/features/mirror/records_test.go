package mirror

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// isolation is the isolation level of a Fetch request.
type isolation int8

const readUncommitted, readCommitted isolation = 0, 1

// record holds the fields that mirroring preserves. Leader epochs and producer IDs differ between
// clusters by design.
type record struct {
	partition         int32
	offset, timestamp int64
	key, value        string
	headers           string
	tombstone         bool
	attributes        kgo.RecordAttrs // Codec, timestamp type, transactional and control flags.
}

func newRecord(r *kgo.Record) record {
	return record{
		partition:  r.Partition,
		offset:     r.Offset,
		timestamp:  r.Timestamp.UnixMilli(),
		key:        string(r.Key),
		value:      string(r.Value),
		headers:    fmt.Sprint(r.Headers),
		tombstone:  r.Value == nil,
		attributes: r.Attrs,
	}
}

// describeTopic returns a topic's current metadata.
func (s *site) describeTopic(ctx context.Context, topic string) (*kmsg.MetadataResponseTopic, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	resp, err := req.RequestWith(ctx, s.client)
	if err != nil {
		return nil, err
	}
	return &resp.Topics[0], kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

// tryRead returns all records and transaction markers of a topic, ordered by partition and offset.
func (s *site) tryRead(ctx context.Context, topic string, level isolation) (records []record, err error) {
	starts, err := s.admin.ListStartOffsets(ctx, topic)
	if err = errors.Join(err, starts.Error()); err != nil {
		return nil, err
	}
	described, err := s.describeTopic(ctx, topic)
	if err != nil {
		return nil, err
	}
	leaders := make([]int32, len(described.Partitions))
	for _, p := range described.Partitions {
		leaders[p.Partition] = p.Leader
	}
	for p, leader := range leaders {
		start, _ := starts.Lookup(topic, int32(p))
		opts := kgo.ProcessFetchPartitionOpts{
			Topic:              topic,
			Partition:          int32(p),
			Offset:             start.Offset,
			KeepControlRecords: true,
			IsolationLevel:     kgo.ReadUncommitted(),
		}
		if level == readCommitted {
			opts.IsolationLevel = kgo.ReadCommitted()
		}
		for end := int64(-1); end < 0 || opts.Offset < end; {
			resp, err := s.fetch(ctx, leader, described, int32(p), opts.Offset, level)
			if err != nil {
				return nil, fmt.Errorf("failed to fetch %s-%d at offset %d: %w", topic, p, opts.Offset, err)
			}
			if end < 0 {
				end = map[isolation]int64{
					readUncommitted: resp.HighWatermark,
					readCommitted:   resp.LastStableOffset,
				}[level]
			}
			fetched, next := kgo.ProcessFetchPartition(opts, resp, kgo.DefaultDecompressor(), nil)
			if fetched.Err != nil || next == opts.Offset && next < end {
				return nil, errors.Join(
					fmt.Errorf("no valid batch in %s-%d at offset %d, below %d", topic, p, next, end), fetched.Err,
				)
			}
			for _, r := range fetched.Records {
				records = append(records, newRecord(r))
			}
			opts.Offset = next
		}
	}
	return records, nil
}

func (s *site) fetch(
	ctx context.Context,
	leader int32,
	topic *kmsg.MetadataResponseTopic,
	partition int32,
	offset int64,
	level isolation,
) (
	*kmsg.FetchResponseTopicPartition, error,
) {
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = partition, offset, 4<<20
	req := kmsg.NewPtrFetchRequest()
	req.IsolationLevel = int8(level)
	req.Topics = []kmsg.FetchRequestTopic{{
		Topic:      *topic.Topic,
		TopicID:    topic.TopicID,
		Partitions: []kmsg.FetchRequestTopicPartition{p},
	}}
	resp, err := req.RequestWith(ctx, s.client.Broker(int(leader)))
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, err
	}
	return &resp.Topics[0].Partitions[0], kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

// read is like tryRead but retries errors.
func (s *site) read(topic string, level isolation) (records []record) {
	s.t.Helper()
	eventually(s.t, func(ctx context.Context) (err error) {
		records, err = s.tryRead(ctx, topic, level)
		return err
	})
	return records
}

// valuesOf returns the values of the records that are not transaction markers.
func valuesOf(records []record) (values []string) {
	for _, r := range records {
		if !r.attributes.IsControl() {
			values = append(values, r.value)
		}
	}
	return values
}

// compareRecords describes the first difference between two logs, or returns nil.
func compareRecords(want, got []record) error {
	for i := range min(len(want), len(got)) {
		if want[i] != got[i] {
			return fmt.Errorf("got record %.80v, want %.80v", got[i], want[i])
		}
	}
	if len(want) != len(got) {
		return fmt.Errorf("got %d records, want %d", len(got), len(want))
	}
	return nil
}

// awaitCopy waits until a topic has the same records at the same offsets on both sites, at both
// isolation levels.
func awaitCopy(source, destination *site, topic string) {
	source.t.Helper()
	awaitCopyAs(source, destination, topic, topic)
}

// awaitCopyAs is like awaitCopy for a topic that the destination names localTopic.
func awaitCopyAs(source, destination *site, topic, localTopic string) {
	source.t.Helper()
	eventually(source.t, func(ctx context.Context) error {
		for _, level := range []isolation{readUncommitted, readCommitted} {
			want, sourceErr := source.tryRead(ctx, topic, level)
			got, err := destination.tryRead(ctx, localTopic, level)
			if err = errors.Join(sourceErr, err); err == nil {
				err = compareRecords(want, got)
			}
			if err != nil {
				out, _ := destination.RunCLI("mirror", "show", mirrorName)
				return fmt.Errorf("topic %s at isolation level %d: %w\n%s", localTopic, level, err, out)
			}
		}
		return nil
	})
}

// numbered returns n values of the form "prefix-0", "prefix-1" and so on.
func numbered(prefix string, n int) []string {
	values := make([]string, n)
	for i := range values {
		values[i] = fmt.Sprint(prefix, "-", i)
	}
	return values
}

// tryProduce writes values to a partition and returns the first error.
func tryProduce(ctx context.Context, client *kgo.Client, topic string, partition int32, values ...string) error {
	records := make([]*kgo.Record, len(values))
	for i, v := range values {
		records[i] = &kgo.Record{
			Topic:     topic,
			Partition: partition,
			Value:     []byte(v),
			Headers:   []kgo.RecordHeader{{Key: "n", Value: fmt.Append(nil, i)}},
		}
	}
	ctx, cancel := context.WithTimeout(ctx, testTimeout)
	defer cancel()
	return client.ProduceSync(ctx, records...).FirstErr()
}

// produce writes values to partition 0 with a new idempotent producer.
func (s *site) produce(topic string, values ...string) {
	s.t.Helper()
	client := s.Client()
	defer client.Close()
	require.NoError(s.t, tryProduce(s.t.Context(), client, topic, 0, values...))
}

// requireReadOnly checks that a topic rejects Produce requests.
func (s *site) requireReadOnly(topic string) {
	s.t.Helper()
	client := s.Client()
	defer client.Close()
	require.ErrorIs(s.t, tryProduce(s.t.Context(), client, topic, 0, "rejected"), kerr.PolicyViolation)
}

// beginTransaction writes values to partition 0 in a transaction and leaves it open.
func (s *site) beginTransaction(id, topic string, values ...string) *kgo.Client {
	s.t.Helper()
	client := s.Client(kgo.TransactionalID(id), kgo.TransactionTimeout(5*testTimeout))
	require.NoError(s.t, client.BeginTransaction())
	require.NoError(s.t, tryProduce(s.t.Context(), client, topic, 0, values...))
	return client
}

// savedValues returns the values of the committed records that `--save dir` wrote as JSON lines.
func savedValues(t *testing.T, dir string) (values []string) {
	t.Helper()
	require.NoError(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || strings.HasSuffix(path, ".uncommitted.jsonl") {
			return err
		}
		data, err := os.ReadFile(path)
		for line := range strings.Lines(string(data)) {
			var saved struct{ Value string }
			require.NoError(t, json.Unmarshal([]byte(line), &saved), path)
			values = append(values, saved.Value)
		}
		return err
	}))
	return values
}
