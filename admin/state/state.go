// Package state implements a small key-value store on the compacted topic __minikafka_state. The
// balancer and the mirror sync task keep their progress in it. It uses only the Kafka protocol, so
// it also works with Apache Kafka.
//
// A record's key is the entry's key, and its value is {"version":1,"value":VALUE} in JSON. There is
// no compare-and-swap, so each key should have one writer, such as the holder of a lock.
package state

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/kclient"
	"minikafka/internal/kclient/systemtopic"
	"minikafka/internal/spec/topics"
	"minikafka/records/recordreader"
)

// Topic is the topic that holds the entries. The first write creates it.
const Topic = topics.State

const (
	formatVersion = 1
	// operationTimeout bounds a write, including its retries, and the time in which a read makes no progress.
	operationTimeout = 30 * time.Second
	requestTimeout   = 5 * time.Second
	// maxCacheAge is far below delete.retention.ms, after which a reader would miss tombstones.
	maxCacheAge = time.Hour
	// deletionDelay is how long a topic that has existed must be unknown before it counts as deleted.
	// The retries in that time reach other brokers than one whose metadata is stale.
	deletionDelay = 3 * time.Second
)

var (
	errPartitionCount = errors.New("the topic must have exactly one partition")
	errNoProgress     = fmt.Errorf("no records arrived in time: %w", context.DeadlineExceeded)
)

type envelope struct {
	Version int             `json:"version"`
	Value   json.RawMessage `json:"value"`
}

// Store reads and writes the entries of one cluster. A read sees every write that was acknowledged
// before it started, and fetches only the records that are new. It is safe for concurrent use.
type Store struct {
	client *kgo.Client
	// cache holds the only *cache, which a reader takes for the duration of its requests.
	cache chan *cache
	// topicExists records that a read or write has found the topic.
	topicExists atomic.Bool
}

// cache is the content of the topic below nextOffset.
type cache struct {
	topicID    [16]byte
	nextOffset int64
	readAt     time.Time
	entries    map[string][]byte
}

// NewStore returns a Store that sends its requests through client. The caller closes client.
func NewStore(client *kgo.Client) *Store {
	s := &Store{client: client, cache: make(chan *cache, 1)}
	s.cache <- &cache{}
	return s
}

// Get decodes the value of key into value and reports whether the key exists.
func (s *Store) Get(ctx context.Context, key string, value any) (bool, error) {
	entries, err := s.read(ctx, operationTimeout, func(k string) bool { return k == key })
	if err != nil || len(entries) == 0 {
		return false, err
	}
	if err := json.Unmarshal(entries[key], value); err != nil {
		return false, fmt.Errorf("invalid entry %q in topic %s: %w", key, Topic, err)
	}
	return true, nil
}

// List returns the JSON values of the keys that start with prefix, by their full key. A cluster
// without Topic has no entries.
func (s *Store) List(ctx context.Context, prefix string) (map[string]json.RawMessage, error) {
	return s.ListWithIdleTimeout(ctx, prefix, operationTimeout)
}

// ListWithIdleTimeout is like List, but fails once it has received no records for idleTimeout. It therefore
// detects an offline topic quickly, and still reads a large one over a slow link.
func (s *Store) ListWithIdleTimeout(
	ctx context.Context, prefix string, idleTimeout time.Duration,
) (map[string]json.RawMessage, error) {
	return s.read(ctx, idleTimeout, func(key string) bool { return strings.HasPrefix(key, prefix) })
}

// Put sets key to the JSON encoding of value.
func (s *Store) Put(ctx context.Context, key string, value any) error {
	return s.Write(ctx, map[string]any{key: value})
}

// Delete removes the keys.
func (s *Store) Delete(ctx context.Context, keys ...string) error {
	changes := map[string]any{}
	for _, key := range keys {
		changes[key] = nil
	}
	return s.Write(ctx, changes)
}

// Write applies the changes atomically, in one record batch that must fit max.message.bytes. A nil
// value removes its key. It retries for up to 30 s. After an error, the changes may still take effect.
func (s *Store) Write(ctx context.Context, changes map[string]any) error {
	var records []kmsg.Record
	for _, key := range slices.Sorted(maps.Keys(changes)) {
		record := kmsg.Record{Key: []byte(key)}
		if changes[key] != nil {
			value, err := json.Marshal(changes[key])
			if err != nil {
				return fmt.Errorf("failed to encode entry %q: %w", key, err)
			}
			record.Value = fmt.Appendf(nil, `{"version":%d,"value":%s}`, formatVersion, value)
		}
		records = append(records, record)
	}
	if len(records) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, operationTimeout)
	defer cancel()
	return retry(ctx, "write to", "Create and Write", func(ctx context.Context) error {
		topic, err := s.describeTopic(ctx)
		if errors.Is(err, kerr.UnknownTopicOrPartition) {
			// Small segments let the cleaner keep the log short, which every new reader reads in full.
			segmentBytes := kmsg.CreateTopicsRequestTopicConfig{Name: "segment.bytes", Value: new("1048576")}
			err = systemtopic.Create(ctx, s.client, Topic, segmentBytes)
			if err == nil {
				topic, err = s.describeTopic(ctx)
			}
		}
		if err == nil {
			_, err = systemtopic.Append(ctx, s.leader(topic), Topic, topic.ID, requestTimeout, records...)
		}
		return err
	})
}

func (s *Store) read(
	ctx context.Context, idleTimeout time.Duration, matches func(key string) bool,
) (map[string]json.RawMessage, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	idle := time.AfterFunc(idleTimeout, func() { cancel(errNoProgress) })
	defer idle.Stop()
	var c *cache
	select {
	case c = <-s.cache:
		defer func() { s.cache <- c }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	var unknownSince time.Time
	err := retry(ctx, "read", "Read", func(ctx context.Context) error {
		topic, err := s.describeTopic(ctx)
		if err == nil {
			unknownSince = time.Time{}
			return s.catchUp(ctx, topic, c, func() { idle.Reset(idleTimeout) })
		}
		if !errors.Is(err, kerr.UnknownTopicOrPartition) {
			return err
		}
		if unknownSince.IsZero() {
			unknownSince = time.Now()
		}
		if s.topicExists.Load() && time.Since(unknownSince) < deletionDelay {
			return err
		}
		s.topicExists.Store(false)
		*c = cache{}
		return nil
	})
	if err != nil {
		return nil, err
	}
	values := map[string]json.RawMessage{}
	for key, data := range c.entries {
		if !matches(key) {
			continue
		}
		var e envelope
		if err := json.Unmarshal(data, &e); err != nil {
			return nil, fmt.Errorf("invalid entry %q in topic %s: %w", key, Topic, err)
		}
		if e.Version != formatVersion {
			return nil, fmt.Errorf("entry %q in topic %s has unsupported version %d; upgrade minikafka",
				key, Topic, e.Version)
		}
		values[key] = e.Value
	}
	return values, nil
}

// catchUp reads the topic into c up to its high watermark. It calls onProgress after each fetch.
func (s *Store) catchUp(ctx context.Context, topic kadm.TopicDetail, c *cache, onProgress func()) error {
	// Unlike Fetch, ListOffsets fails while a new leader's high watermark may be behind (KIP-207).
	end, err := kclient.ListOffset(ctx, s.leader(topic), Topic, 0, -1)
	if err != nil {
		return err
	}
	if c.topicID != topic.ID || c.nextOffset > end || time.Since(c.readAt) > maxCacheAge {
		start, err := kclient.ListOffset(ctx, s.leader(topic), Topic, 0, -2)
		if err != nil {
			return err
		}
		*c = cache{topicID: topic.ID, nextOffset: start, entries: map[string][]byte{}}
	}
	c.readAt = time.Now()
	reader := recordreader.Reader{
		Client: s.client, Topics: kadm.TopicDetails{Topic: topic}, RequestTimeout: requestTimeout,
	}
	for chunk, err := range reader.Read(ctx, []recordreader.Range{{Topic: Topic, Start: c.nextOffset, End: end}}) {
		if errors.Is(err, kerr.OffsetOutOfRange) {
			*c = cache{}
			return kerr.OffsetNotAvailable
		}
		if err != nil {
			return err
		}
		for _, r := range chunk.Records {
			if r.Value == nil {
				delete(c.entries, string(r.Key))
			} else {
				c.entries[string(r.Key)] = slices.Clone(r.Value)
			}
		}
		c.nextOffset = chunk.Next
		onProgress()
	}
	return nil
}

func (s *Store) leader(topic kadm.TopicDetail) kmsg.Requestor {
	return kclient.WithTimeout(kclient.Broker(s.client, topic.Partitions[0].Leader), requestTimeout)
}

// describeTopic bypasses the client's metadata cache. The result has a leader.
func (s *Store) describeTopic(ctx context.Context) (topic kadm.TopicDetail, err error) {
	t, err := kclient.DescribeInternalTopic(ctx, kclient.WithTimeout(s.client, requestTimeout), Topic)
	switch {
	case err != nil:
		return topic, err
	case len(t.Partitions) != 1:
		return topic, errPartitionCount
	case t.Partitions[0].Leader < 0:
		return topic, kerr.LeaderNotAvailable
	}
	s.topicExists.Store(true)
	return kadm.TopicDetail{
		Topic:      Topic,
		ID:         t.TopicID,
		Partitions: kadm.PartitionDetails{0: {Leader: t.Partitions[0].Leader}},
	}, nil
}

// retry calls attempt until it succeeds, fails permanently or ctx is done. action and acl
// describe the operation in the error.
func retry(ctx context.Context, action, acl string, attempt func(context.Context) error) error {
	err := kclient.Retry(ctx, kclient.Policy{Permanent: []error{errPartitionCount}}, attempt)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		return fmt.Errorf("the principal needs the %s ACL on topic %s: %w", acl, Topic, err)
	case errors.Is(err, context.Canceled) && ctx.Err() != nil:
		err = context.Cause(ctx)
	}
	return fmt.Errorf("failed to %s topic %s: %w", action, Topic, err)
}
