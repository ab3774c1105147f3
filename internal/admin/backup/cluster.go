package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/singleflight"

	"minikafka/internal/admin"
	"minikafka/internal/kclient"
	"minikafka/internal/spec/mirrorspec"
)

// brokerTimeout bounds a request that is sent to every broker.
const brokerTimeout = 10 * time.Second

// errTopicDeleted means that no broker has the topic, or that it has another ID.
var errTopicDeleted = errors.New("the topic was deleted")

// cluster reads the cluster that is backed up.
type cluster struct {
	client *kgo.Client
	// timeout is the time for which a request is retried.
	timeout time.Duration
	// onRetry receives the error of each failed attempt, and nil when an operation ends.
	onRetry func(error)
	// onFetch, if not nil, lets a test change the response to a fetch from an offset.
	onFetch func(offset int64, resp *fetched)

	view    atomic.Pointer[metadata] // The latest result of readMetadata.
	refresh singleflight.Group
}

// metadata is the union of the brokers' metadata. One broker can be behind, and a topic that it does not know yet
// must not count as absent.
type metadata struct {
	time      time.Time // Before the first request.
	clusterID string
	addresses []string // HOST:PORT of the brokers, sorted.
	topics    map[string]*topicMetadata
}

type topicMetadata struct {
	id                mirrorspec.TopicID
	leaders           []leader // Indexed by partition.
	replicationFactor int16
}

// leader is the leader of a partition in one epoch. id is negative if there is none.
type leader struct{ id, epoch int32 }

// lookup returns the metadata of t, or nil if it was deleted or recreated.
func (m *metadata) lookup(t *topic) *topicMetadata {
	if found := m.topics[t.Name]; found != nil && found.id == t.ID {
		return found
	}
	return nil
}

// retry calls attempt until it succeeds, fails permanently or has failed for c.timeout.
func (c *cluster) retry(ctx context.Context, attempt func(context.Context) error) error {
	policy := kclient.Policy{
		Retriable:  []error{kerr.InconsistentTopicID, kerr.UnknownTopicID, kerr.BrokerNotAvailable},
		Permanent:  []error{errTopicDeleted, kerr.CorruptMessage, admin.ErrRejected},
		MaxElapsed: c.timeout,
	}
	hasFailed := false
	err := kclient.Retry(ctx, policy, func(ctx context.Context) error {
		err := attempt(ctx)
		if err != nil && !policy.IsPermanent(err) && ctx.Err() == nil {
			hasFailed = true
			c.onRetry(err)
		}
		return err
	})
	if hasFailed {
		c.onRetry(nil)
	}
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// readBrokers returns metadata without topics, and the IDs of the brokers.
func readBrokers(ctx context.Context, client *kgo.Client) (m *metadata, ids []int32, err error) {
	m = &metadata{time: time.Now(), topics: map[string]*topicMetadata{}}
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{}
	resp, err := kclient.Send(ctx, client, req)
	if err != nil {
		return nil, nil, err
	}
	m.clusterID = *cmp.Or(resp.ClusterID, new(""))
	for _, b := range resp.Brokers {
		ids = append(ids, b.NodeID)
		m.addresses = append(m.addresses, net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port))))
	}
	slices.Sort(m.addresses)
	return m, ids, nil
}

// readMetadata returns the topics that the principal may describe. It skips the brokers that do not respond.
func (c *cluster) readMetadata(ctx context.Context) (*metadata, error) {
	m, ids, err := readBrokers(ctx, c.client)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	conflicts, errs := kclient.EachBroker(ctx, c.client, ids, brokerTimeout,
		func(ctx context.Context, _ int32, broker kmsg.Requestor) (conflict error, _ error) {
			resp, err := kclient.Send(ctx, broker, kmsg.NewPtrMetadataRequest())
			if err != nil {
				return nil, err
			}
			mu.Lock()
			defer mu.Unlock()
			return m.merge(resp), nil
		})
	if len(conflicts) == 0 {
		return nil, anyError(errs)
	}
	if err := cmp.Or(slices.Collect(maps.Values(conflicts))...); err != nil {
		return nil, err
	}
	if previous := c.view.Load(); previous != nil && previous.clusterID != m.clusterID {
		return nil, admin.Errorf(admin.ErrRejected, "the cluster ID changed from %s to %s during the backup",
			previous.clusterID, m.clusterID)
	}
	c.view.Store(m)
	return m, nil
}

// anyError returns the error of one of the brokers, none of which has responded.
func anyError(errs map[int32]error) error {
	return cmp.Or(append(slices.Collect(maps.Values(errs)), kerr.BrokerNotAvailable)...)
}

// merge adds the topics of one broker. It returns a retriable error if they conflict with those of another.
func (m *metadata) merge(resp *kmsg.MetadataResponse) error {
	for i := range resp.Topics {
		entry := &resp.Topics[i]
		name := *cmp.Or(entry.Topic, new(""))
		if err := kclient.ResponseError(entry.ErrorCode, nil); err != nil || len(entry.Partitions) == 0 {
			return fmt.Errorf("failed to describe topic %s: %w", name, cmp.Or(err, error(kerr.LeaderNotAvailable)))
		}
		t := m.topics[name]
		if t == nil {
			t = &topicMetadata{id: entry.TopicID, replicationFactor: int16(len(entry.Partitions[0].Replicas))}
			m.topics[name] = t
		}
		if t.id != entry.TopicID {
			return fmt.Errorf("the brokers disagree about topic %s: %w", name, kerr.InconsistentTopicID)
		}
		t.mergePartitions(entry.Partitions)
	}
	return nil
}

func (t *topicMetadata) mergePartitions(partitions []kmsg.MetadataResponseTopicPartition) {
	for len(t.leaders) < len(partitions) {
		t.leaders = append(t.leaders, leader{-1, -1})
	}
	for i := range partitions {
		p := &partitions[i]
		if p.Partition < 0 || int(p.Partition) >= len(t.leaders) {
			continue
		}
		known := t.leaders[p.Partition]
		if p.LeaderEpoch > known.epoch || p.LeaderEpoch == known.epoch && known.id < 0 {
			t.leaders[p.Partition] = leader{p.Leader, p.LeaderEpoch}
		}
		// A reassignment adds replicas temporarily.
		t.replicationFactor = min(t.replicationFactor, int16(len(p.Replicas)))
	}
}

// metadataSince returns metadata that was requested after the given time. Concurrent callers share a request.
func (c *cluster) metadataSince(ctx context.Context, since time.Time) (*metadata, error) {
	for {
		if m := c.view.Load(); !m.time.Before(since) {
			return m, nil
		}
		if _, err, _ := c.refresh.Do("", func() (any, error) { return c.readMetadata(ctx) }); err != nil {
			return nil, err
		}
	}
}

// ListOffsets timestamps that select the high watermark and the log start offset.
const (
	latestOffset   = -1
	earliestOffset = -2
)

// listOffsets returns the offsets for timestamp, by topic and partition.
func (c *cluster) listOffsets(
	ctx context.Context, topics map[string]*topicMetadata, timestamp int64,
) (map[string][]int64, error) {
	epochs := map[string][]int32{}
	for name, t := range topics {
		for p, l := range t.leaders {
			if l.id < 0 {
				return nil, admin.Errorf(kerr.LeaderNotAvailable,
					"partition %s-%d has no leader; start its brokers, or exclude the topic from the backup", name, p)
			}
			epochs[name] = append(epochs[name], l.epoch) // A former leader would return an outdated high watermark.
		}
	}
	return kclient.ListOffsets(ctx, c.client, epochs, timestamp)
}

// readBounds returns the log start offsets and the high watermarks of the topics in m, as partitions without
// extents. It omits the topics that were deleted meanwhile, because ListOffsets identifies a topic by its name.
func (c *cluster) readBounds(ctx context.Context, m *metadata, topics []*topic) (map[string][]partition, error) {
	selected := map[string]*topicMetadata{}
	for _, t := range topics {
		if found := m.lookup(t); found != nil {
			selected[t.Name] = found
		}
	}
	starts, err := c.listOffsets(ctx, selected, earliestOffset)
	if err != nil {
		return nil, err
	}
	ends, err := c.listOffsets(ctx, selected, latestOffset)
	if err != nil {
		return nil, err
	}
	if m, err = c.readMetadata(ctx); err != nil {
		return nil, err
	}
	bounds := map[string][]partition{}
	for _, t := range topics {
		for p := 0; m.lookup(t) != nil && p < len(starts[t.Name]); p++ {
			start := starts[t.Name][p]
			bounds[t.Name] = append(bounds[t.Name], partition{Start: start, End: max(start, ends[t.Name][p])})
		}
	}
	return bounds, nil
}

// readTopicBounds is like readBounds for one topic, with retries. It returns errTopicDeleted.
func (c *cluster) readTopicBounds(ctx context.Context, t *topic) (partitions []partition, err error) {
	err = c.retry(ctx, func(ctx context.Context) error {
		m, err := c.readMetadata(ctx)
		if err != nil {
			return err
		}
		bounds, err := c.readBounds(ctx, m, []*topic{t})
		if partitions = bounds[t.Name]; err == nil && len(partitions) < len(t.Partitions) {
			return errTopicDeleted
		}
		return err
	})
	return partitions, err
}
