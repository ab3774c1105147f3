package admin

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Topic is one of a list.
type Topic struct {
	Name            string `json:"name"`
	Internal        bool   `json:"internal"`
	Partitions      int    `json:"partitions"`
	Replicas        int    `json:"replicas"` // of a partition
	Offline         int    `json:"offline"`  // partitions without a leader
	UnderReplicated int    `json:"underReplicated"`
	Offsets         int64  `json:"offsets"` // from start to end: at most so many records; -1: unknown
	Bytes           int64  `json:"bytes"`   // of one replica of each partition; -1: unknown
}

// Topics are those with filter in their name, by name.
func (c *Cluster) Topics(ctx context.Context, filter string, internal bool) ([]*Topic, error) {
	all, err := c.TopicSummaries(ctx, filter, internal)
	if err != nil {
		return nil, err
	}
	_ = SortTopics(all, "name")
	return all, c.FillTopicSizes(ctx, all)
}

// everything is the metadata of all topics, in no order. Metadata would copy each twice, and make a map of it; and the client keeps a copy of
// what it was not told to ask a broker by itself: with 10,000 topics that is felt.
func (c *Cluster) everything(ctx context.Context) (*kmsg.MetadataResponse, error) {
	req := kmsg.NewPtrMetadataRequest()
	if resp, err := c.raw.SeedBrokers()[0].Request(ctx, req); err == nil {
		return resp.(*kmsg.MetadataResponse), nil
	}
	return req.RequestWith(ctx, c.raw) // which tries others, and again
}

// TopicSummaries are those without their size, in no order.
func (c *Cluster) TopicSummaries(ctx context.Context, filter string, internal bool) ([]*Topic, error) {
	m, err := c.everything(ctx)
	if err != nil {
		return nil, err
	}
	all := make([]*Topic, 0, len(m.Topics))
	for i := range m.Topics {
		if t := &m.Topics[i]; strings.Contains(textOf(t.Topic), filter) && (!t.IsInternal || internal) {
			all = append(all, newTopic(t))
		}
	}
	return all, nil
}

func newTopic(t *kmsg.MetadataResponseTopic) *Topic {
	v := &Topic{Name: textOf(t.Topic), Internal: t.IsInternal, Partitions: len(t.Partitions), Offsets: -1, Bytes: -1}
	for i := range t.Partitions {
		p := &t.Partitions[i]
		v.Replicas = max(v.Replicas, len(p.Replicas))
		if p.Leader < 0 {
			v.Offline++
		} else if len(p.ISR) < len(p.Replicas) {
			v.UnderReplicated++
		}
	}
	return v
}

func SortTopics(all []*Topic, by string) error {
	var order func(a, b *Topic) int
	switch by {
	case "", "name":
		order = func(a, b *Topic) int { return 0 }
	case "partitions":
		order = func(a, b *Topic) int { return cmp.Compare(b.Partitions, a.Partitions) }
	case "trouble":
		order = func(a, b *Topic) int {
			return cmp.Or(cmp.Compare(b.Offline, a.Offline), cmp.Compare(b.UnderReplicated, a.UnderReplicated))
		}
	default:
		return errorf(ErrInvalidArgument, "sort=%s: it has to be name, partitions or trouble", by)
	}
	slices.SortFunc(all, func(a, b *Topic) int {
		if first := order(a, b); first != 0 {
			return first
		}
		return strings.Compare(a.Name, b.Name)
	})
	return nil
}

// extent is how far a partition's log goes, and what it takes on a disk; -1: unknown.
type extent struct {
	start, end int64 // offsets; consumers read up to end
	stable     int64 // offset up to which all transactions have ended
	bytes      int64 // of its largest replica
}

type extents map[string]map[int32]*extent

// extents asks the leaders for the offsets and all brokers for the sizes. What is not known, or none of the user's business, is -1.
func (c *Cluster) extents(ctx context.Context, topics kadm.TopicDetails) (extents, error) {
	found, set := extents{}, kadm.TopicsSet{}
	for _, t := range topics {
		found[t.Topic] = map[int32]*extent{}
		for p := range t.Partitions {
			found[t.Topic][p] = &extent{-1, -1, -1, -1}
			set.Add(t.Topic, p)
		}
	}
	if len(set) == 0 {
		return found, nil
	}
	var asking sync.WaitGroup
	var starts, ends, stable map[partitionKey]int64
	var dirs kadm.DescribedAllLogDirs
	asking.Go(func() { starts = c.listOffsets(ctx, topics, firstOffset, false) })
	asking.Go(func() { ends = c.listOffsets(ctx, topics, endOffset, false) })
	asking.Go(func() { stable = c.listOffsets(ctx, topics, endOffset, true) })
	asking.Go(func() { dirs, _ = c.DescribeAllLogDirs(ctx, set) })
	asking.Wait()
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	note := func(offsets map[partitionKey]int64, where func(*extent) *int64) {
		for p, offset := range offsets {
			*where(found[p.topic][p.partition]) = offset
		}
	}
	note(starts, func(e *extent) *int64 { return &e.start })
	note(ends, func(e *extent) *int64 { return &e.end })
	note(stable, func(e *extent) *int64 { return &e.stable })
	dirs.Each(func(d kadm.DescribedLogDir) {
		d.Topics.Each(func(p kadm.DescribedLogDirPartition) {
			if e := found[p.Topic][p.Partition]; e != nil {
				e.bytes = max(e.bytes, p.Size)
			}
		})
	})
	return found, nil
}

// FillTopicSizes fills in what the metadata do not say.
func (c *Cluster) FillTopicSizes(ctx context.Context, views []*Topic) error {
	if len(views) == 0 {
		return nil
	}
	names := make([]string, 0, len(views))
	for _, v := range views {
		names = append(names, v.Name)
	}
	m, err := c.Metadata(ctx, names...)
	if err != nil {
		return err
	}
	found, err := c.extents(ctx, m.Topics)
	if err != nil {
		return err
	}
	for _, v := range views {
		for _, e := range found[v.Name] {
			if e.end >= 0 && e.start >= 0 {
				v.Offsets = max(v.Offsets, 0) + e.end - e.start
			}
			if e.bytes >= 0 {
				v.Bytes = max(v.Bytes, 0) + e.bytes
			}
		}
	}
	return nil
}

// Partition is one of a topic's.
type Partition struct {
	Partition int32   `json:"partition"`
	Leader    int32   `json:"leader"` // -1: none
	Epoch     int32   `json:"leaderEpoch"`
	Replicas  []int32 `json:"replicas"`
	ISR       []int32 `json:"isr"`
	Start     int64   `json:"start"`  // the first offset; -1: unknown, as the next ones
	End       int64   `json:"end"`    // the high watermark: consumers read up to here
	Stable    int64   `json:"stable"` // below End: an open transaction holds back consumers that read committed records only
	Bytes     int64   `json:"bytes"`
}

// TopicDetail is all of a topic.
type TopicDetail struct {
	Name       string      `json:"name"`
	ID         string      `json:"id"`
	Internal   bool        `json:"internal"`
	Partitions []Partition `json:"partitions"`
	Configs    []Config    `json:"configs"` // empty where the user may not see them
}

// Topic is one with its partitions and settings.
func (c *Cluster) Topic(ctx context.Context, name string) (*TopicDetail, error) {
	t, err := c.FindTopic(ctx, name)
	if err != nil {
		return nil, err
	}
	found, err := c.extents(ctx, kadm.TopicDetails{t.Topic: t})
	if err != nil {
		return nil, err
	}
	v := &TopicDetail{Name: t.Topic, ID: base64.RawURLEncoding.EncodeToString(t.ID[:]), Internal: t.IsInternal, Partitions: []Partition{}}
	for _, p := range t.Partitions.Sorted() {
		e := found[t.Topic][p.Partition]
		v.Partitions = append(v.Partitions, Partition{p.Partition, p.Leader, p.LeaderEpoch, p.Replicas, p.ISR, e.start, e.end, e.stable, e.bytes})
	}
	described, err := c.DescribeTopicConfigs(ctx, t.Topic)
	v.Configs, err = configsOf(described, err)
	if err != nil && !IsAuthorizationError(err) {
		return nil, err
	}
	return v, nil
}

// FindTopic asks for one topic's metadata, which never creates it.
func (c *Cluster) FindTopic(ctx context.Context, name string) (kadm.TopicDetail, error) {
	m, err := c.Metadata(ctx, name)
	if err != nil {
		return kadm.TopicDetail{}, err
	}
	t, ok := m.Topics[name]
	if !ok || errors.Is(t.Err, kerr.UnknownTopicOrPartition) || errors.Is(t.Err, kerr.InvalidTopicException) {
		return t, errorf(ErrNotFound, "there is no topic %q", name)
	}
	return t, t.Err
}
