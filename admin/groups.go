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

	"minikafka/internal/lockname"
	"minikafka/lock"
)

// Group summarizes a consumer group for group listings.
type Group struct {
	Name        string `json:"name"`
	Type        string `json:"type"`     // Group type, such as "classic" or "consumer".
	Protocol    string `json:"protocol"` // Protocol type, such as "consumer" or "connect".
	State       string `json:"state"`
	Coordinator int32  `json:"coordinator"`
	// Lag is the total lag, in offsets, of all partitions with a committed offset, or -1 if
	// unknown.
	Lag int64 `json:"lag"`
}

// Groups returns all groups with their lag, sorted by name.
func (c *Cluster) Groups(ctx context.Context) ([]Group, error) {
	all, err := c.GroupSummaries(ctx)
	if err != nil {
		return nil, err
	}
	return all, c.FillGroupLag(ctx, all)
}

// GroupSummaries returns all groups sorted by name, with Lag set to -1. It fails only if ListGroups
// fails on every broker.
func (c *Cluster) GroupSummaries(ctx context.Context) ([]Group, error) {
	var all []Group
	var lastErr error
	anySucceeded := false
	for _, shard := range c.raw.RequestSharded(ctx, kmsg.NewPtrListGroupsRequest()) {
		if shard.Err != nil {
			lastErr = shard.Err
			continue
		}
		resp := shard.Resp.(*kmsg.ListGroupsResponse)
		if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
			lastErr = err
			continue
		}
		anySucceeded = true
		for _, g := range resp.Groups {
			all = append(all, Group{g.Group, g.GroupType, g.ProtocolType, g.GroupState, shard.Meta.NodeID, -1})
		}
	}
	if !anySucceeded {
		return nil, lastErr
	}
	slices.SortFunc(all, func(a, b Group) int { return strings.Compare(a.Name, b.Name) })
	return all, nil
}

// FillGroupLag sets the Lag of each group, batching requests per coordinator and per partition
// leader.
func (c *Cluster) FillGroupLag(ctx context.Context, groups []Group) error {
	names := make([]string, 0, len(groups))
	for _, v := range groups {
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
	highWatermarks := c.listOffsets(ctx, m.Topics, latestTimestamp, false)
	for i := range groups {
		committed[groups[i].Name].Fetched.Each(func(o kadm.OffsetResponse) {
			if end, ok := highWatermarks[partitionKey{o.Topic, o.Partition}]; ok && o.Err == nil && o.At >= 0 && !lockname.IsToken(groups[i].Name, o.Topic) {
				groups[i].Lag = max(groups[i].Lag, 0) + max(end-o.At, 0)
			}
		})
	}
	return nil
}

// Locks returns the holder and waiters of every distributed lock, sorted by name.
func (c *Cluster) Locks(ctx context.Context) ([]lock.Status, error) { return lock.List(ctx, c.raw) }

// Member describes a consumer group member and its assignment.
type Member struct {
	ID string `json:"id"`
	// The group.instance.id of a static member, otherwise nil.
	GroupInstanceID *string `json:"groupInstanceId"`
	ClientID        string  `json:"clientId"`
	Host            string  `json:"host"`
	// Partitions is the current assignment. Target is the KIP-848 target assignment, or nil if the
	// two are equal.
	Partitions []TopicPartitions `json:"partitions"`
	Target     []TopicPartitions `json:"target,omitempty"`
}

// TopicPartitions is a set of partitions of one topic.
type TopicPartitions struct {
	Topic      string  `json:"topic"`
	Partitions []int32 `json:"partitions"`
}

// GroupOffset holds a group's committed offset and lag for one partition. Unknown offsets are -1.
type GroupOffset struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// Committed is the committed offset, or -1 if the group has none for this partition.
	Committed        int64 `json:"committed"`
	LogStartOffset   int64 `json:"logStartOffset"`
	HighWatermark    int64 `json:"highWatermark"`
	LastStableOffset int64 `json:"lastStableOffset"`
	// Lag is the high watermark minus the committed offset, or -1 if either is unknown.
	Lag    int64  `json:"lag"`
	Member string `json:"member"` // ID of the assigned member, or empty if unassigned.
}

// GroupDetail describes a group with its members and committed offsets.
type GroupDetail struct {
	Group
	Assignor string        `json:"assignor"`
	Members  []Member      `json:"members"`
	Offsets  []GroupOffset `json:"offsets"`
}

// Group describes the named group. It returns ErrNotFound if the group does not exist.
func (c *Cluster) Group(ctx context.Context, name string) (*GroupDetail, error) {
	all, err := c.GroupSummaries(ctx)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(all, func(g Group) bool { return g.Name == name })
	if i < 0 {
		return nil, errorf(ErrNotFound, "group %q does not exist", name)
	}
	v := &GroupDetail{Group: all[i], Members: []Member{}, Offsets: []GroupOffset{}}
	if v.Type == "consumer" {
		err = c.fillConsumerMembers(ctx, v)
	} else {
		err = c.fillClassicMembers(ctx, v)
	}
	if err != nil {
		return nil, err
	}
	return v, c.fillGroupOffsets(ctx, v)
}

// fillConsumerMembers sets the state, assignor and members of a KIP-848 consumer group.
func (c *Cluster) fillConsumerMembers(ctx context.Context, v *GroupDetail) error {
	groups, err := c.DescribeConsumerGroups(ctx, v.Name)
	if err := cmp.Or(err, groups[v.Name].Err); err != nil {
		return err
	}
	g := groups[v.Name]
	v.State, v.Assignor = g.State, g.AssignorName
	for _, m := range g.Members {
		member := Member{m.MemberID, m.InstanceID, m.ClientID, m.ClientHost, sortedTopicPartitions(m.Assignment), sortedTopicPartitions(m.TargetAssignment)}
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

func sortedTopicPartitions(set kadm.TopicsSet) []TopicPartitions {
	list := []TopicPartitions{}
	for _, t := range set.Sorted() {
		list = append(list, TopicPartitions{t.Topic, t.Partitions})
	}
	return list
}

func (c *Cluster) fillClassicMembers(ctx context.Context, v *GroupDetail) error {
	groups, err := c.DescribeGroups(ctx, v.Name)
	if err := cmp.Or(err, groups[v.Name].Err); err != nil {
		// DescribeGroups does not cover share and streams groups.
		if errors.Is(err, kerr.GroupIDNotFound) {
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
		v.Members = append(v.Members, Member{m.MemberID, m.InstanceID, m.ClientID, m.ClientHost, sortedTopicPartitions(assigned), nil})
	}
	return nil
}

// fillGroupOffsets sets the offsets and lag of every partition that has a committed offset or is
// assigned to a member.
func (c *Cluster) fillGroupOffsets(ctx context.Context, v *GroupDetail) error {
	committed, err := c.FetchOffsets(ctx, v.Name)
	if err != nil {
		return err
	}
	owners, set := partitionOwners(v.Members), committed.Partitions()
	for p := range owners {
		set.Add(p.topic, p.partition)
	}
	if len(set) == 0 {
		return nil
	}
	m, err := c.Metadata(ctx, set.Topics()...)
	if err != nil {
		return err
	}
	stats, err := c.fetchPartitionStats(ctx, m.Topics)
	if err != nil {
		return err
	}
	for _, t := range set.Sorted() {
		for _, p := range t.Partitions {
			o := newGroupOffset(t.Topic, p, committed, stats[t.Topic][p])
			o.Member = owners[partitionKey{t.Topic, p}]
			if lockname.IsToken(v.Name, t.Topic) {
				o.Lag = -1
			}
			if o.Lag >= 0 {
				v.Lag = max(v.Lag, 0) + o.Lag
			}
			v.Offsets = append(v.Offsets, o)
		}
	}
	return nil
}

// partitionOwners maps each assigned partition to the ID of its member.
func partitionOwners(members []Member) map[partitionKey]string {
	owners := map[partitionKey]string{}
	for _, m := range members {
		for _, t := range m.Partitions {
			for _, p := range t.Partitions {
				owners[partitionKey{t.Topic, p}] = m.ID
			}
		}
	}
	return owners
}

// newGroupOffset builds the GroupOffset of one partition. stats is nil if the topic was deleted.
func newGroupOffset(topic string, partition int32, committed kadm.OffsetResponses, stats *partitionStats) GroupOffset {
	o := GroupOffset{Topic: topic, Partition: partition, Committed: -1, LogStartOffset: -1, HighWatermark: -1, LastStableOffset: -1, Lag: -1}
	if stats != nil {
		o.LogStartOffset, o.HighWatermark, o.LastStableOffset = stats.logStartOffset, stats.highWatermark, stats.lastStableOffset
	}
	if commit, ok := committed.Lookup(topic, partition); ok && commit.Err == nil {
		o.Committed = commit.At
	}
	if o.Committed >= 0 && o.HighWatermark >= 0 {
		o.Lag = max(o.HighWatermark-o.Committed, 0)
	}
	return o
}
