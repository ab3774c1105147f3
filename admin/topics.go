package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/diagnosis/explain"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/kafkauuid"
	"minikafka/internal/spec/registryspec"
	"minikafka/internal/spec/topics"
)

// Topic summarizes a topic for topic listings.
type Topic struct {
	Name              string `json:"name"`
	Internal          bool   `json:"internal"`
	Partitions        int    `json:"partitions"`
	ReplicationFactor int    `json:"replicationFactor"` // Largest replica count of any partition.
	Offline           int    `json:"offline"`           // Number of partitions without a leader.
	UnderReplicated   int    `json:"underReplicated"`
	// Unavailable is the number of partitions whose leader cannot use its log, and UnavailableReason is
	// the cause for one of them.
	Unavailable       int    `json:"unavailable,omitempty"`
	UnavailableReason string `json:"unavailableReason,omitempty"`
	// Unresponsive is the number of other partitions whose leader returned no offsets. Their state is
	// unknown: without a controller quorum, a broker that has stopped remains a leader.
	Unresponsive int `json:"unresponsive,omitempty"`
	// Restoring is true if the topic's restore is incomplete. ApproxRecordCount then includes the missing offsets.
	Restoring bool `json:"restoring,omitempty"`
	// MirrorState is the state, such as "mirroring" or "frozen", of a topic that mirroring makes read-only. It is
	// empty for other topics, and if the principal may not describe the topic's configs.
	MirrorState string `json:"mirrorState,omitempty"`
	// ApproxRecordCount is the number of readable offsets, which is an upper bound on the record
	// count, or -1 if unknown.
	ApproxRecordCount int64 `json:"approxRecordCount"`
	// Bytes is the topic's size on disk, counting one replica per partition, or -1 if unknown.
	Bytes int64 `json:"bytes"`
	// LastWrite is nil unless FillLastWrites has set it.
	LastWrite *LastWrite `json:"lastWrite,omitempty"`

	partitions []kmsg.MetadataResponseTopicPartition
}

// Topics returns the topics whose name contains filter, with their sizes, sorted by name.
func (c *Cluster) Topics(ctx context.Context, filter string, includeInternal bool) ([]*Topic, error) {
	topics, err := c.TopicSummaries(ctx, filter, includeInternal)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(topics, func(a, b *Topic) int { return strings.Compare(a.Name, b.Name) })
	return topics, c.FillTopicSizes(ctx, topics)
}

// fetchAllMetadata returns the unsorted metadata of all topics. It queries a seed broker directly
// to avoid copies that are measurable at 10,000 topics: kadm's Metadata copies each topic twice and
// builds a map, and kgo caches responses to requests that it routes.
func (c *Cluster) fetchAllMetadata(ctx context.Context) (*kmsg.MetadataResponse, error) {
	req := kmsg.NewPtrMetadataRequest()
	if resp, err := kclient.Send(ctx, c.raw.SeedBrokers()[0], req); err == nil {
		return resp, nil
	}
	return kclient.Send(ctx, c.raw, req) // Fall back to the client's broker selection and retries.
}

// TopicSummaries returns the topics whose name contains filter, unsorted and without sizes.
func (c *Cluster) TopicSummaries(ctx context.Context, filter string, includeInternal bool) ([]*Topic, error) {
	m, err := c.fetchAllMetadata(ctx)
	if err != nil {
		return nil, err
	}
	topics := make([]*Topic, 0, len(m.Topics))
	for i := range m.Topics {
		t := &m.Topics[i]
		if !strings.Contains(stringOrEmpty(t.Topic), filter) {
			continue
		}
		t.IsInternal = c.isInternal(ctx, t)
		if includeInternal || !t.IsInternal {
			topics = append(topics, newTopic(t))
		}
	}
	return topics, nil
}

func newTopic(t *kmsg.MetadataResponseTopic) *Topic {
	v := &Topic{
		Name:              stringOrEmpty(t.Topic),
		Internal:          t.IsInternal,
		Partitions:        len(t.Partitions),
		ApproxRecordCount: -1,
		Bytes:             -1,
		partitions:        t.Partitions,
	}
	for i := range t.Partitions {
		p := &t.Partitions[i]
		v.ReplicationFactor = max(v.ReplicationFactor, len(p.Replicas))
		if p.Leader < 0 {
			v.Offline++
		} else if len(p.ISR) < len(p.Replicas) {
			v.UnderReplicated++
		}
	}
	return v
}

// partitionStats holds a partition's offsets and size on disk. Unknown values are -1.
type partitionStats struct {
	logStartOffset, highWatermark int64
	lastStableOffset              int64
	bytes                         int64 // Size of the partition's largest replica.
	endErrorCode                  int16 // The leader's error in place of highWatermark, or 0 if it returned none.
}

const readOffsetsAction = "read the offsets of"

// describeFailure says why the high watermark is unknown, as a predicate of the partition's leader.
func (e *partitionStats) describeFailure() string {
	if e.endErrorCode == 0 {
		return "is unreachable or did not respond in time"
	}
	text := "returned " + kerr.TypedErrorForCode(e.endErrorCode).Message
	if e.endErrorCode == kerr.OffsetNotAvailable.Code { // KIP-207.
		text += ": it is a new leader, and its high watermark has not reached the offset at which it took over"
	}
	return text
}

// gap returns the gap for the unknown offsets of p.
func (e *partitionStats) gap(p kadm.PartitionDetail) Gap {
	g := PartitionGap(readOffsetsAction, p)
	if p.Leader >= 0 && e.highWatermark < 0 {
		g.Cause = fmt.Sprintf("the leader, broker %d, %s", p.Leader, e.describeFailure())
	}
	return g
}

type statsByPartition map[string]map[int32]*partitionStats

// fetchPartitionOffsets queries the leaders for offsets. Values that are unavailable, or that the
// principal is not authorized to read, are -1, and so are the sizes.
func (c *Cluster) fetchPartitionOffsets(ctx context.Context, topics kadm.TopicDetails) statsByPartition {
	var wg sync.WaitGroup
	var starts, ends, stable map[partitionKey]int64
	wg.Go(func() { starts = c.listOffsets(ctx, topics, earliestTimestamp, false) })
	var codes map[partitionKey]int16
	wg.Go(func() { ends, codes = c.listOffsetsOrErrors(ctx, topics, latestTimestamp, false) })
	wg.Go(func() { stable = c.listOffsets(ctx, topics, latestTimestamp, true) })
	wg.Wait()
	c.alignLastStableOffsets(ctx, topics, stable, ends)
	stats := statsByPartition{}
	for _, t := range topics {
		stats[t.Topic] = map[int32]*partitionStats{}
		for p := range t.Partitions {
			lookup := func(offsets map[partitionKey]int64) int64 {
				if offset, ok := offsets[partitionKey{t.Topic, p}]; ok {
					return offset
				}
				return -1
			}
			stats[t.Topic][p] = &partitionStats{
				lookup(starts), lookup(ends), lookup(stable), -1, codes[partitionKey{t.Topic, p}],
			}
		}
	}
	return stats
}

// startPartitionOffsets runs fetchPartitionOffsets in the background. Its callers share the result.
func (c *Cluster) startPartitionOffsets(ctx context.Context, topics kadm.TopicDetails) (await func() statsByPartition) {
	return InBackground(func() statsByPartition { return c.fetchPartitionOffsets(ctx, topics) })
}

// fetchPartitionStats is like fetchPartitionOffsets but also queries all brokers for log sizes.
func (c *Cluster) fetchPartitionStats(ctx context.Context, topics kadm.TopicDetails) (statsByPartition, error) {
	awaitOffsets := c.startPartitionOffsets(ctx, topics)
	sizes, _ := c.fetchPartitionSizes(ctx, topics) // The other sizes remain unknown.
	stats := awaitOffsets()
	for p, size := range sizes {
		if e := stats[p.topic][p.partition]; e != nil {
			e.bytes = size
		}
	}
	return stats, ctx.Err()
}

// Partition describes a partition's replicas, offsets and size. Unknown offsets and sizes are -1.
type Partition struct {
	Partition      int32   `json:"partition"`
	Leader         int32   `json:"leader"` // Leader's node ID, or -1 if the partition is offline.
	LeaderEpoch    int32   `json:"leaderEpoch"`
	Replicas       []int32 `json:"replicas"`
	ISR            []int32 `json:"isr"`
	LogStartOffset int64   `json:"logStartOffset"`
	HighWatermark  int64   `json:"highWatermark"`
	// LastStableOffset is below HighWatermark while an open transaction blocks read_committed
	// consumers.
	LastStableOffset int64 `json:"lastStableOffset"`
	Bytes            int64 `json:"bytes"`
}

// TopicDetail describes a topic with its partitions and configs.
type TopicDetail struct {
	Name       string      `json:"name"`
	ID         string      `json:"id"`
	Internal   bool        `json:"internal"`
	Partitions []Partition `json:"partitions"`
	// Configs is empty if the principal is not authorized to describe the topic's configs.
	Configs []Config `json:"configs"`
}

// Topic describes the named topic. It returns ErrNotFound if the topic does not exist.
func (c *Cluster) Topic(ctx context.Context, name string) (*TopicDetail, error) {
	t, err := c.FindTopic(ctx, name)
	if err != nil {
		return nil, err
	}
	return c.describeTopic(ctx, t, c.startPartitionOffsets(ctx, kadm.TopicDetails{t.Topic: t}))
}

// InspectTopic returns the results of Topic and ExplainTopic, from the same metadata and offsets.
func (c *Cluster) InspectTopic(ctx context.Context, name string) (*TopicDetail, explain.Summary, error) {
	awaitSummary := c.StartExplanation(ctx, explain.Selector{Topic: name})
	t, err := c.FindTopic(ctx, name)
	if err != nil {
		return nil, awaitSummary(), err
	}
	awaitOffsets := c.startPartitionOffsets(ctx, kadm.TopicDetails{t.Topic: t})
	var findings []Finding
	awaitFindings := InBackground(func() (err error) {
		findings, err = c.diagnoseTopic(ctx, t, awaitOffsets)
		return err
	})
	detail, err := c.describeTopic(ctx, t, awaitOffsets)
	err = cmp.Or(awaitFindings(), err)
	return detail, withClusterFindings(awaitSummary(), findings), err
}

func (c *Cluster) describeTopic(
	ctx context.Context, t kadm.TopicDetail, awaitOffsets func() statsByPartition,
) (*TopicDetail, error) {
	var configs []Config
	awaitConfigs := InBackground(func() (err error) {
		configs, err = c.topicConfigs(ctx, t.Topic)
		return err
	})
	sizes, err := c.fetchPartitionSizes(ctx, kadm.TopicDetails{t.Topic: t})
	c.Omit(sizesPart, err) // The offsets show a broker that does not respond.
	stats := awaitOffsets()
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	v := &TopicDetail{
		Name:       t.Topic,
		ID:         kafkauuid.Format(t.ID),
		Internal:   t.IsInternal || c.IsInternalTopic(ctx, t.Topic),
		Partitions: []Partition{},
	}
	for _, p := range t.Partitions.Sorted() {
		e := stats[t.Topic][p.Partition]
		if e.highWatermark < 0 {
			c.RecordGaps(e.gap(p))
		}
		size, hasSize := sizes[partitionKey{t.Topic, p.Partition}]
		if !hasSize {
			size = -1
		}
		isr := append([]int32{}, p.ISR...) // An empty ISR must not be encoded as null.
		v.Partitions = append(v.Partitions, Partition{
			p.Partition, p.Leader, p.LeaderEpoch, p.Replicas, isr, e.logStartOffset, e.highWatermark,
			e.lastStableOffset, size,
		})
	}
	err = awaitConfigs()
	v.Configs = configs
	if c.Omit("the configs of the topic", err) {
		v.Configs = []Config{} // The console expects an array, not null.
	} else if err != nil {
		return nil, err
	}
	return v, nil
}

// CreatedLayout returns the partition count and the replication factor of a new topic, given those of the request.
// The response lacks them before CreateTopics v5, and without the ACL to describe the topic's configs. Both are -1 if
// the metadata does not have the topic yet.
func (c *Cluster) CreatedLayout(
	ctx context.Context, created kadm.CreateTopicResponse, partitions int32, replicas int16,
) (int32, int16) {
	switch {
	case created.NumPartitions > 0 && created.ReplicationFactor > 0:
		return created.NumPartitions, created.ReplicationFactor
	case partitions > 0 && replicas > 0:
		return partitions, replicas
	}
	t, err := c.FindTopic(ctx, created.Topic)
	if err != nil || len(t.Partitions) == 0 {
		return -1, -1
	}
	return int32(len(t.Partitions)), int16(t.Partitions.NumReplicas())
}

// FindTopic returns one topic's metadata, or ErrNotFound. It never auto-creates the topic.
func (c *Cluster) FindTopic(ctx context.Context, name string) (kadm.TopicDetail, error) {
	if topics.IsInternal(name) {
		return c.findInternalTopic(ctx, name)
	}
	m, err := c.Metadata(ctx, name)
	if err != nil {
		return kadm.TopicDetail{}, err
	}
	t, ok := m.Topics[name]
	if !ok || errors.Is(t.Err, kerr.UnknownTopicOrPartition) || errors.Is(t.Err, kerr.InvalidTopicException) {
		return t, Errorf(ErrNotFound, "topic %q does not exist", name)
	}
	return t, t.Err
}

// findInternalTopic implements FindTopic for a topic that a healthy cluster may lack.
func (c *Cluster) findInternalTopic(ctx context.Context, name string) (kadm.TopicDetail, error) {
	t, err := kclient.DescribeInternalTopic(ctx, c.raw, name)
	if errors.Is(err, kerr.UnknownTopicOrPartition) {
		return kadm.TopicDetail{}, Errorf(ErrNotFound, "topic %q does not exist", name)
	}
	if err != nil {
		return kadm.TopicDetail{}, err
	}
	return newTopicDetail(t), nil
}

// probeTopics returns the metadata of the named topics, of which there must be at least one. Unlike
// Metadata, it does not fail for a topic that the principal may not describe, but sets its Err. A
// topic that is missing or denied has no partitions.
func (c *Cluster) probeTopics(ctx context.Context, names []string) (kadm.TopicDetails, error) {
	found, err := kclient.ProbeTopics(ctx, c.raw, names...)
	if err != nil {
		return nil, err
	}
	details := kadm.TopicDetails{}
	for i := range found {
		t := newTopicDetail(&found[i])
		details[t.Topic] = t
	}
	return details, nil
}

func newTopicDetail(t *kmsg.MetadataResponseTopic) kadm.TopicDetail {
	name := stringOrEmpty(t.Topic)
	detail := kadm.TopicDetail{
		Topic: name, ID: t.TopicID, IsInternal: t.IsInternal, Err: kerr.ErrorForCode(t.ErrorCode),
	}
	detail.Partitions = kadm.PartitionDetails{}
	for i := range t.Partitions {
		p := &t.Partitions[i]
		detail.Partitions[p.Partition] = kadm.PartitionDetail{
			Topic:           name,
			Partition:       p.Partition,
			Leader:          p.Leader,
			LeaderEpoch:     p.LeaderEpoch,
			Replicas:        p.Replicas,
			ISR:             p.ISR,
			OfflineReplicas: p.OfflineReplicas,
			Err:             kerr.ErrorForCode(p.ErrorCode),
		}
	}
	return detail
}

// HasSchemaRegistry reports whether the cluster's built-in schema registry is enabled, and so owns topics.Schemas.
func HasSchemaRegistry(ctx context.Context, broker kmsg.Requestor) (bool, error) {
	_, err := kclient.RegistryURL(ctx, broker)
	if errors.Is(err, registryspec.ErrDisabled) {
		return false, nil
	}
	return err == nil, err
}

// IsInternalTopic reports whether a topic holds cluster state. It sends a request only for topics.Schemas, which
// also counts as internal if that request fails.
func (c *Cluster) IsInternalTopic(ctx context.Context, name string) bool {
	if name != topics.Schemas {
		return topics.IsInternal(name)
	}
	isEnabled, err := HasSchemaRegistry(ctx, c.raw)
	return isEnabled || err != nil
}

// isInternal is like IsInternalTopic, but also trusts the brokers, which flag only some internal topics.
func (c *Cluster) isInternal(ctx context.Context, t *kmsg.MetadataResponseTopic) bool {
	return t.IsInternal || c.IsInternalTopic(ctx, stringOrEmpty(t.Topic))
}
