package admin

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Group is one of a list.
type Group struct {
	Name        string `json:"name"`
	Type        string `json:"type"`     // classic, consumer, …
	Protocol    string `json:"protocol"` // "consumer" for consumers, "connect", …
	State       string `json:"state"`
	Coordinator int32  `json:"coordinator"`
	// Lag is how many offsets the group has still to read, of all partitions for which it has committed one; -1: unknown.
	Lag int64 `json:"lag"`
}

// Groups are all of the cluster by name, with their lag.
func (c *Cluster) Groups(ctx context.Context) ([]Group, error) {
	all, err := c.GroupSummaries(ctx)
	if err != nil {
		return nil, err
	}
	return all, c.FillGroupLag(ctx, all)
}

// GroupSummaries are those without their lag.
func (c *Cluster) GroupSummaries(ctx context.Context) ([]Group, error) {
	var all []Group
	var failed error
	answered := false
	for _, shard := range c.raw.RequestSharded(ctx, kmsg.NewPtrListGroupsRequest()) {
		if shard.Err != nil {
			failed = shard.Err
			continue
		}
		resp := shard.Resp.(*kmsg.ListGroupsResponse)
		if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
			failed = err
			continue
		}
		answered = true
		for _, g := range resp.Groups {
			all = append(all, Group{g.Group, g.GroupType, g.ProtocolType, g.GroupState, shard.Meta.NodeID, -1})
		}
	}
	if !answered {
		return nil, failed
	}
	slices.SortFunc(all, func(a, b Group) int { return strings.Compare(a.Name, b.Name) })
	return all, nil
}

// FillGroupLag fills in the lag of some groups, with one request to each coordinator and two to each leader.
func (c *Cluster) FillGroupLag(ctx context.Context, views []Group) error {
	names := make([]string, 0, len(views))
	for _, v := range views {
		names = append(names, v.Name)
	}
	committed := c.FetchManyOffsets(ctx, names...)
	set := kadm.TopicsSet{}
	for _, g := range committed {
		set.Merge(g.CommittedPartitions())
	}
	if len(set) == 0 {
		return ctx.Err()
	}
	m, err := c.Metadata(ctx, set.Topics()...)
	if err != nil {
		return err
	}
	ends := c.listOffsets(ctx, m.Topics, endOffset, false)
	for i := range views {
		committed[views[i].Name].Fetched.Each(func(o kadm.OffsetResponse) {
			if end, ok := ends[partitionKey{o.Topic, o.Partition}]; ok && o.Err == nil && o.At >= 0 {
				views[i].Lag = max(views[i].Lag, 0) + max(end-o.At, 0)
			}
		})
	}
	return nil
}

// Member is a consumer in a group.
type Member struct {
	ID       string  `json:"id"`
	Instance *string `json:"instance"` // group.instance.id
	Client   string  `json:"client"`
	Host     string  `json:"host"`
	// Partitions are those that it reads; Target what it is to read, where that is something else.
	Partitions []TopicPartitions `json:"partitions"`
	Target     []TopicPartitions `json:"target,omitempty"`
}

// TopicPartitions are some of a topic.
type TopicPartitions struct {
	Topic      string  `json:"topic"`
	Partitions []int32 `json:"partitions"`
}

// Offset is where a group is in a partition.
type Offset struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Committed int64  `json:"committed"` // -1: none
	Start     int64  `json:"start"`
	End       int64  `json:"end"`
	Stable    int64  `json:"stable"`
	Lag       int64  `json:"lag"`    // -1: unknown
	Member    string `json:"member"` // who reads it; "" for nobody
}

// GroupDetail is all of a group.
type GroupDetail struct {
	Group
	Assignor string   `json:"assignor"`
	Members  []Member `json:"members"`
	Offsets  []Offset `json:"offsets"`
}

// Group is one of them, with its members and offsets.
func (c *Cluster) Group(ctx context.Context, name string) (*GroupDetail, error) {
	all, err := c.GroupSummaries(ctx)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(all, func(g Group) bool { return g.Name == name })
	if i < 0 {
		return nil, errorf(ErrNotFound, "there is no group %q", name)
	}
	v := &GroupDetail{Group: all[i], Members: []Member{}, Offsets: []Offset{}}
	if v.Type == "consumer" {
		err = c.consumerMembers(ctx, v)
	} else {
		err = c.classicMembers(ctx, v)
	}
	if err != nil {
		return nil, err
	}
	return v, c.groupOffsets(ctx, v)
}

// consumerMembers are those of a group by the protocol of KIP-848.
func (c *Cluster) consumerMembers(ctx context.Context, v *GroupDetail) error {
	groups, err := c.DescribeConsumerGroups(ctx, v.Name)
	if err := cmp.Or(err, groups[v.Name].Err); err != nil {
		return err
	}
	g := groups[v.Name]
	v.State, v.Assignor = g.State, g.AssignorName
	for _, m := range g.Members {
		member := Member{m.MemberID, m.InstanceID, m.ClientID, m.ClientHost, partitionsOf(m.Assignment), partitionsOf(m.TargetAssignment)}
		if slices.EqualFunc(member.Partitions, member.Target, samePartitions) {
			member.Target = nil
		}
		v.Members = append(v.Members, member)
	}
	return nil
}

func samePartitions(a, b TopicPartitions) bool {
	return a.Topic == b.Topic && slices.Equal(a.Partitions, b.Partitions)
}

func partitionsOf(set kadm.TopicsSet) []TopicPartitions {
	list := []TopicPartitions{}
	for _, t := range set.Sorted() {
		list = append(list, TopicPartitions{t.Topic, t.Partitions})
	}
	return list
}

func (c *Cluster) classicMembers(ctx context.Context, v *GroupDetail) error {
	groups, err := c.DescribeGroups(ctx, v.Name)
	if err := cmp.Or(err, groups[v.Name].Err); err != nil {
		if errors.Is(err, kerr.GroupIDNotFound) { // a type without a description in this console: share, streams
			return nil
		}
		return err
	}
	g := groups[v.Name]
	v.State, v.Assignor = g.State, g.Protocol
	for _, m := range g.Members {
		assigned := kadm.TopicsSet{}
		if consumer, ok := m.Assigned.AsConsumer(); ok {
			for _, t := range consumer.Topics {
				assigned.Add(t.Topic, t.Partitions...)
			}
		}
		v.Members = append(v.Members, Member{m.MemberID, m.InstanceID, m.ClientID, m.ClientHost, partitionsOf(assigned), nil})
	}
	return nil
}

// groupOffsets are those of all partitions that the group has read, or that a member is to read.
func (c *Cluster) groupOffsets(ctx context.Context, v *GroupDetail) error {
	committed, err := c.FetchOffsets(ctx, v.Name)
	if err != nil {
		return err
	}
	readers, set := readersOf(v.Members), committed.Partitions()
	for p := range readers {
		set.Add(p.topic, p.partition)
	}
	if len(set) == 0 {
		return nil
	}
	m, err := c.Metadata(ctx, set.Topics()...)
	if err != nil {
		return err
	}
	found, err := c.extents(ctx, m.Topics)
	if err != nil {
		return err
	}
	for _, t := range set.Sorted() {
		for _, p := range t.Partitions {
			o := newOffset(t.Topic, p, committed, found[t.Topic][p])
			o.Member = readers[partitionKey{t.Topic, p}]
			if o.Lag >= 0 {
				v.Lag = max(v.Lag, 0) + o.Lag
			}
			v.Offsets = append(v.Offsets, o)
		}
	}
	return nil
}

// readersOf are the members by what they read.
func readersOf(members []Member) map[partitionKey]string {
	readers := map[partitionKey]string{}
	for _, m := range members {
		for _, t := range m.Partitions {
			for _, p := range t.Partitions {
				readers[partitionKey{t.Topic, p}] = m.ID
			}
		}
	}
	return readers
}

// newOffset is a group's in one partition; e is nil where the topic is gone.
func newOffset(topic string, partition int32, committed kadm.OffsetResponses, e *extent) Offset {
	o := Offset{Topic: topic, Partition: partition, Committed: -1, Start: -1, End: -1, Stable: -1, Lag: -1}
	if e != nil {
		o.Start, o.End, o.Stable = e.start, e.end, e.stable
	}
	if at, ok := committed.Lookup(topic, partition); ok && at.Err == nil {
		o.Committed = at.At
	}
	if o.Committed >= 0 && o.End >= 0 {
		o.Lag = max(o.End-o.Committed, 0)
	}
	return o
}
