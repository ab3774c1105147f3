package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/semaphore"

	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/lib/membudget"
	"minikafka/internal/spec/groupmember"
	"minikafka/internal/spec/topics"
	"minikafka/lock"
)

// Group summarizes a consumer group for group listings.
type Group struct {
	Name        string `json:"name"`
	Type        string `json:"type"`     // Group type, such as "classic" or "consumer".
	Protocol    string `json:"protocol"` // Protocol type, such as "consumer" or "connect".
	State       string `json:"state"`
	Coordinator int32  `json:"coordinator"`
	MemberCount int    `json:"memberCount"` // Number of members, or -1 if unknown.
	// Lag is the total lag, in offsets, of the topics in which the group has a committed offset or an
	// assigned partition. It is -1 if there are none or a partition's is unknown. See GroupOffset.Lag.
	Lag int64 `json:"lag"`
	// IsLagUpperBound is true if Lag includes a partition without a committed offset.
	IsLagUpperBound bool `json:"isLagUpperBound,omitempty"`
}

// Groups returns all groups with their lag, sorted by name. See GroupSummaries for gaps.
func (c *Cluster) Groups(ctx context.Context) ([]Group, error) {
	all, err := c.GroupSummaries(ctx)
	if err != nil {
		return nil, err
	}
	return all, c.FillGroupLag(ctx, all)
}

const listGroupsAction = "list the groups in"

// GroupSummaries returns all groups sorted by name, with MemberCount and Lag set to -1. It fails
// only if ListGroups fails on every broker, and records a Gap for each unavailable coordinator.
func (c *Cluster) GroupSummaries(ctx context.Context) ([]Group, error) {
	defer c.recordCoordinatorGaps(ctx, listGroupsAction, topics.ConsumerOffsets)()
	all, gaps, err := c.listGroups(ctx)
	c.RecordGaps(gaps...)
	return all, err
}

// listGroups returns the groups that the brokers list, and a gap for each broker that fails.
func (c *Cluster) listGroups(ctx context.Context) (all []Group, gaps Gaps, err error) {
	all = []Group{}
	shards := c.raw.RequestSharded(ctx, kclient.NewListGroupsRequest())
	for _, shard := range shards {
		resp, _ := shard.Resp.(*kmsg.ListGroupsResponse)
		if shard.Err == nil {
			shard.Err = kclient.ResponseError(resp.ErrorCode, nil)
		}
		if shard.Err != nil {
			broker := fmt.Sprint("broker ", shard.Meta.NodeID)
			gaps = append(gaps, Gap{"list the groups on", broker, ErrorMessage(shard.Err), true})
			err = shard.Err
			continue
		}
		for i := range resp.Groups {
			all = append(all, newGroup(&resp.Groups[i], shard.Meta.NodeID))
		}
	}
	if len(gaps) == len(shards) {
		if len(gaps) > 1 && !IsAuthorizationError(err) { // The brokers may have failed for different reasons.
			return nil, nil, Errorf(err, "%s", strings.Join(gaps.Messages(), "; "))
		}
		return nil, nil, fmt.Errorf("failed to list the groups: %w", cmp.Or(err, error(kerr.BrokerNotAvailable)))
	}
	slices.SortFunc(all, func(a, b Group) int { return strings.Compare(a.Name, b.Name) })
	return all, gaps, nil
}

func newGroup(g *kmsg.ListGroupsResponseGroup, coordinator int32) Group {
	// ListGroups reports the type since Apache Kafka 3.8. Earlier releases have only classic groups.
	return Group{g.Group, cmp.Or(g.GroupType, "classic"), g.ProtocolType, g.GroupState, coordinator, -1, -1, false}
}

// FindGroup returns the named group, with MemberCount and Lag set to -1. It needs only the group's own
// coordinator. It returns ErrNotFound if the group does not exist, ErrUnavailable if that is unknown, and
// GROUP_AUTHORIZATION_FAILED if the principal may not describe it.
func (c *Cluster) FindGroup(ctx context.Context, name string) (Group, error) {
	g, err := c.findGroupOnCoordinator(ctx, name)
	if err != nil && !IsAuthorizationError(err) { // A listing silently omits the groups that are denied.
		// The full listing finds a group that has just moved, and its gaps explain an outage.
		g, err = c.findGroupOnAnyBroker(ctx, name)
	}
	switch {
	case err != nil:
		return Group{}, err
	case g == nil:
		return Group{}, Errorf(ErrNotFound, "group %q does not exist", name)
	}
	return *g, nil
}

// findGroupOnCoordinator returns the group, or nil if its coordinator is working and does not list it.
func (c *Cluster) findGroupOnCoordinator(ctx context.Context, name string) (*Group, error) {
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	if c.IsConsumer {
		// The client retries until the coordinator's topic is created.
		if err := checkCoordinator(ctx, c.raw, name); err != nil {
			return nil, err
		}
	} else if _, err := c.FindTopic(ctx, topics.ConsumerOffsets); err != nil && !IsAuthorizationError(err) {
		return nil, err // FindCoordinator would create the topic if it is absent.
	}
	found, err := kclient.Send(ctx, c.raw, &kmsg.FindCoordinatorRequest{CoordinatorKey: name})
	if err == nil {
		err = kclient.ResponseError(found.ErrorCode, found.ErrorMessage)
	}
	if err != nil {
		return nil, err
	}
	// ListGroups silently omits a partition that the broker does not serve. An absence is therefore
	// conclusive only if the broker coordinates the group both before and after the listing.
	coordinator := kclient.Broker(c.raw, found.NodeID)
	if err := checkCoordinator(ctx, coordinator, name); err != nil {
		return nil, err
	}
	listed, err := kclient.Send(ctx, kclient.RetryingBroker(c.raw, found.NodeID), kclient.NewListGroupsRequest())
	if err == nil {
		err = kclient.ResponseError(listed.ErrorCode, nil)
	}
	if err != nil {
		return nil, err
	}
	for i := range listed.Groups {
		if listed.Groups[i].Group == name {
			return new(newGroup(&listed.Groups[i], found.NodeID)), nil
		}
	}
	return nil, checkCoordinator(ctx, coordinator, name)
}

// checkCoordinator returns nil if broker serves requests for the group, which need not exist.
func checkCoordinator(ctx context.Context, broker kmsg.Requestor, group string) error {
	resp, err := kclient.Send(ctx, broker, &kmsg.DescribeGroupsRequest{Groups: []string{group}})
	switch {
	case err != nil:
		return err
	case len(resp.Groups) != 1:
		return errors.New("invalid DescribeGroups response")
	case resp.Groups[0].ErrorCode == kerr.GroupIDNotFound.Code:
		return nil
	}
	return kclient.ResponseError(resp.Groups[0].ErrorCode, nil)
}

// findGroupOnAnyBroker returns the group, or nil if all coordinators are working and none lists it.
func (c *Cluster) findGroupOnAnyBroker(ctx context.Context, name string) (*Group, error) {
	all, gaps, err := c.listGroups(ctx)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(all, func(g Group) bool { return g.Name == name }); i >= 0 {
		return &all[i], nil
	}
	if len(gaps) == 0 {
		gaps = c.GroupCoordinatorGaps(ctx)
	}
	if len(gaps) > 0 {
		return nil, Errorf(ErrUnavailable, "cannot find group %q: %s", name, strings.Join(gaps.Messages(), "; "))
	}
	return nil, nil
}

// Locks returns the holder and waiters of every distributed lock, sorted by name. It records a Gap for
// each coordinator that is offline.
func (c *Cluster) Locks(ctx context.Context) (all []lock.Status, err error) {
	defer c.recordCoordinatorGaps(ctx, "list the locks in", topics.ConsumerOffsets)()
	err = withGroupReadPermit(ctx, func() error {
		all, err = lock.List(ctx, c.raw)
		return err
	})
	return all, err
}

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
	// Streams is nil unless the group is a streams group. Partitions and Target then hold the input
	// partitions of the member's active tasks.
	Streams *StreamsMember `json:"streams,omitempty"`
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
	// Committed is the committed offset, or -1 if the group has none for this partition. For a
	// share group it is the share-partition start offset, and Lag counts the unfinished records.
	Committed        int64 `json:"committed"`
	LogStartOffset   int64 `json:"logStartOffset"`
	HighWatermark    int64 `json:"highWatermark"`
	LastStableOffset int64 `json:"lastStableOffset"`
	// Lag is the high watermark minus the committed offset, or -1 if unknown or negative. For a
	// partition without a committed offset, it is counted from the log start offset, which is an
	// upper bound if the consumer started at the end of the log.
	Lag    int64  `json:"lag"`
	Member string `json:"member"` // ID of an assigned member, or empty if unassigned.

	isUnavailable bool
	isSettled     bool // Committed is known to be a share group's first unfinished offset.
}

// IsUnavailable reports whether Committed is -1 because the coordinator failed to return the offset.
func (o *GroupOffset) IsUnavailable() bool { return o.isUnavailable }

// GroupDetail describes a group with its members and committed offsets.
type GroupDetail struct {
	Group
	Assignor string        `json:"assignor"`
	Members  []Member      `json:"members"`
	Offsets  []GroupOffset `json:"offsets"`
	// Disconnected is nil if it is unknown, as with Apache Kafka. It can include clients that were still joining,
	// which Members omits.
	Disconnected []groupmember.Disconnected `json:"disconnectedMembers,omitzero"`

	topology          *streamsTopology // nil unless a streams group was described
	subscribedTopics  []string
	readAt            time.Time // When the log offsets were read.
	hasCurrentClients bool      // See MayNameEarlierClient.
	// uncommitted holds the partitions that Lag includes and Offsets lacks. fillLag fills it unless it is nil.
	uncommitted []GroupOffset
	// describeErr is the reason why some of the members or committed offsets are missing.
	describeErr error
	budget      kclient.GroupBudget // Covers the members' assignments and the topology.
}

// SubscribedTopics returns the sorted topics that the members subscribe to by name. They need not exist.
func (v *GroupDetail) SubscribedTopics() []string { return slices.Clone(v.subscribedTopics) }

// HasUnknownAssignments reports whether the members lack their partitions, because those were too large or invalid.
func (v *GroupDetail) HasUnknownAssignments() bool {
	return errors.Is(v.describeErr, kclient.ErrGroupTooLarge) || errors.Is(v.describeErr, kclient.ErrInvalidAssignment)
}

// HasHiddenMembers reports whether Members is empty only because the group consumes a topic that the
// principal may not describe. A coordinator withholds the members of all but classic groups then.
func (v *GroupDetail) HasHiddenMembers() bool {
	return v.MemberCount < 0 && hasErrorCode(v.describeErr, kerr.TopicAuthorizationFailed)
}

// Group describes the named group, without the topics that the principal may not describe. It returns
// TOPIC_AUTHORIZATION_FAILED if the members are hidden. See FindGroup for the other errors.
func (c *Cluster) Group(ctx context.Context, name string) (*GroupDetail, error) {
	v, err := c.describeMembers(ctx, name)
	if err != nil {
		return nil, err
	}
	return c.addOffsets(ctx, v)
}

// VisibleGroup is like Group, but records a Gap if the members are hidden. The result is for display:
// it does not show whether the group is empty, and its Offsets include the unassigned partitions that may have
// records but no committed offset.
func (c *Cluster) VisibleGroup(ctx context.Context, name string) (*GroupDetail, error) {
	v, err := c.describeMembers(ctx, name)
	if v != nil && v.HasHiddenMembers() {
		const cause = "it consumes a topic that you may not describe"
		c.RecordGaps(Gap{Action: "list the members of group", Subject: humanize.Name(name), Cause: cause})
	} else if err != nil {
		return nil, err
	}
	v.uncommitted = []GroupOffset{}
	if _, err := c.addOffsets(ctx, v); err != nil {
		return nil, err
	}
	v.Offsets = append(v.Offsets, v.uncommitted...)
	slices.SortFunc(v.Offsets, func(a, b GroupOffset) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return v, nil
}

// addOffsets completes the result of describeMembers, and returns it.
func (c *Cluster) addOffsets(ctx context.Context, v *GroupDetail) (*GroupDetail, error) {
	if v.Type == ShareGroupType {
		err := c.fillLag(ctx, v)
		c.settleShareStarts(ctx, v)
		return v, err
	}
	err := withGroupReadPermit(ctx, func() error {
		for results := range kclient.FetchGroupOffsets(ctx, c.raw, []string{v.Name}, nil) {
			if results[0].Err != nil {
				return results[0].Err
			}
			v.setOffsets(committedOffsets(results[0].Entry))
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return v, c.fillLag(ctx, v)
}

// describeMembers is like Group, but omits the lag. Only a share group has its offsets. If the
// group was found, it is returned even with an error.
func (c *Cluster) describeMembers(ctx context.Context, name string) (*GroupDetail, error) {
	g, err := c.FindGroup(ctx, name)
	if err != nil {
		return nil, err
	}
	v := &GroupDetail{Group: g, Members: []Member{}, Offsets: []GroupOffset{}}
	describe := c.fillMembers
	if v.Type == ShareGroupType {
		describe = c.describeShareGroups
	}
	err = withGroupReadPermit(ctx, func() error {
		describe(ctx, groupsByName{name: v}, func(*GroupDetail) {})
		if v.MemberCount < 0 {
			return v.describeErr
		}
		return nil
	})
	if err != nil {
		return v, err
	}
	v.Disconnected = c.disconnectedMembers(ctx, v)
	c.setCurrentClients(ctx, v)
	return v, nil
}

// DeleteInactiveGroup deletes a group and its committed offsets. It returns ErrRejected if the
// group has members. It honors DryRun.
func (c *Cluster) DeleteInactiveGroup(ctx context.Context, name string) (err error) {
	if c.DryRun {
		err = c.checkGroupDeletion(ctx, name)
	} else {
		_, err = c.DeleteGroup(ctx, name)
	}
	if errors.Is(err, kerr.NonEmptyGroup) {
		if g, err := c.Group(ctx, name); err == nil && len(g.Disconnected) > 0 && IsApplicationGroup(name) {
			return DisconnectedMembersError(g)
		}
		return Errorf(ErrRejected, "group %s has active members; stop them first (see minikafka group show %s)",
			humanize.Name(name), humanize.Arg(name, "GROUP"))
	}
	return err
}

// DisconnectedMembersError rejects a change that needs g to be empty.
func DisconnectedMembersError(g *GroupDetail) error {
	var lastExpiryMs int64
	isExpiryKnown := true
	for _, m := range g.Disconnected {
		lastExpiryMs = max(lastExpiryMs, m.ExpiresInMs)
		isExpiryKnown = isExpiryKnown && m.ExpiresInMs >= 0
	}
	wait := "wait"
	if isExpiryKnown {
		wait = fmt.Sprintf("wait %d s", lastExpiryMs/1000+1)
	}
	if slices.ContainsFunc(g.Members, func(m Member) bool { return !g.IsDisconnected(m.ID) }) {
		wait = "stop the connected ones, and " + wait
	}
	return Errorf(ErrRejected, "group %s has disconnected members; %s for their sessions to expire, or run: %s",
		humanize.Name(g.Name), wait, "minikafka group remove-member "+humanize.Arg(g.Name, "GROUP")+" --disconnected")
}

// groupReadPermits limits the operations that hold responses about groups at the same time, because the coordinators
// let each response take 8% of a memory limit. It is nil without a limit.
//
//nolint:gochecknoglobals // The memory limit is that of the process.
var groupReadPermits = sync.OnceValue(func() *semaphore.Weighted {
	const budgetPerPermit = 200 << 20
	if budget := membudget.Current(); budget > 0 {
		return semaphore.NewWeighted(max(1, int64(budget)/budgetPerPermit))
	}
	return nil
})

// withGroupReadPermit calls read with one of the groupReadPermits. read must not acquire another.
func withGroupReadPermit(ctx context.Context, read func() error) error {
	if permits := groupReadPermits(); permits != nil {
		if err := permits.Acquire(ctx, 1); err != nil {
			return err
		}
		defer permits.Release(1)
	}
	return read()
}

// groupsByName holds the groups that are yet to be described.
type groupsByName map[string]*GroupDetail

func (groups groupsByName) names() []string { return slices.Sorted(maps.Keys(groups)) }

// remove returns the named group and removes it, so that the map does not retain its members.
func (groups groupsByName) remove(name string) *GroupDetail {
	v := groups[name]
	delete(groups, name)
	return v
}

// fillMembers sets the state, assignor and members of classic, consumer and streams groups, batching requests per
// coordinator. It calls done for each group, and empties groups. MemberCount remains -1 for other groups and for those
// that fail, which get a describeErr.
func (c *Cluster) fillMembers(ctx context.Context, groups groupsByName, done func(*GroupDetail)) {
	namesByType := map[string][]string{}
	for _, name := range groups.names() {
		groupType := cmp.Or(groups[name].Type, "classic") // Brokers before Kafka 3.8 do not report the type.
		namesByType[groupType] = append(namesByType[groupType], name)
	}
	classic := kclient.DescribeClassicGroups(ctx, c.raw, namesByType["classic"])
	applyEntries(classic, groups, (*GroupDetail).setClassicMembers, done)
	consumer := kclient.DescribeConsumerGroups(ctx, c.raw, namesByType["consumer"])
	applyEntries(consumer, groups, (*GroupDetail).setConsumerMembers, done)
	for results := range kclient.DescribeStreamsGroups(ctx, c.raw, namesByType[StreamsGroupType]) {
		c.fillStreamsMembers(ctx, results, groups, done)
	}
	for _, name := range groups.names() {
		done(groups.remove(name))
	}
}

// applyEntries removes the group of each result from groups, passes its entry to apply or sets its describeErr, and
// calls done.
func applyEntries[E any](
	responses kclient.GroupResponses[E], groups groupsByName, apply func(*GroupDetail, *E), done func(*GroupDetail),
) {
	for results := range responses {
		for _, r := range results {
			v := groups.remove(r.Group)
			if r.Err == nil {
				apply(v, r.Entry)
			} else {
				v.describeErr = r.Err
			}
			done(v)
		}
	}
}

func (v *GroupDetail) setClassicMembers(g *kmsg.DescribeGroupsResponseGroup) {
	v.State = g.State
	v.Assignor = g.Protocol
	for _, m := range g.Members {
		assigned := kadm.TopicsSet{}
		if g.ProtocolType == "consumer" && v.describeErr == nil {
			var decoded []kmsg.ConsumerMemberAssignmentTopic
			decoded, v.describeErr = v.budget.DecodeAssignment(m.MemberID, m.MemberAssignment)
			for _, t := range decoded {
				if len(t.Partitions) > 0 {
					assigned.Add(t.Topic, t.Partitions...)
				}
			}
			// A subscription starts with its version and topics. kmsg would allocate all that it announces.
			r := kbin.Reader{Src: m.ProtocolMetadata}
			r.Int16()
			for n := r.ArrayLen(); n > 0 && r.Ok(); n-- {
				v.addSubscriptions(r.String())
			}
		}
		v.Members = append(v.Members, Member{
			m.MemberID, m.InstanceID, m.ClientID, m.ClientHost, sortedTopicPartitions(assigned), nil, nil,
		})
	}
	v.completeMembers()
}

// setConsumerMembers sets the members of a KIP-848 consumer group.
func (v *GroupDetail) setConsumerMembers(g *kmsg.ConsumerGroupDescribeResponseGroup) {
	v.State = g.State
	v.Assignor = g.AssignorName
	for i := range g.Members {
		m := &g.Members[i]
		v.addSubscriptions(m.SubscribedTopics...)
		assigned, target := kadm.TopicsSet{}, kadm.TopicsSet{}
		for _, t := range m.Assignment.TopicPartitions {
			if v.charge(len(t.Partitions), t.Topic, m.MemberID) {
				assigned.Add(t.Topic, t.Partitions...)
			}
		}
		for _, t := range m.TargetAssignment.TopicPartitions { // A partition is in the target of one member.
			target.Add(t.Topic, t.Partitions...)
		}
		member := Member{
			m.MemberID, m.InstanceID, m.ClientID, m.ClientHost, sortedTopicPartitions(assigned),
			sortedTopicPartitions(target), nil,
		}
		if slices.EqualFunc(member.Partitions, member.Target, samePartitions) {
			member.Target = nil
		}
		v.Members = append(v.Members, member)
	}
	v.completeMembers()
}

// addSubscriptions adds to subscribedTopics, which keeps the first names of a very large subscription.
func (v *GroupDetail) addSubscriptions(names ...string) {
	const maxTopics, maxNameBytes = 1000, 249
	for _, name := range names {
		i, isKnown := slices.BinarySearch(v.subscribedTopics, name)
		if !isKnown && name != "" && len(name) <= maxNameBytes && len(v.subscribedTopics) < maxTopics {
			v.subscribedTopics = slices.Insert(v.subscribedTopics, i, name)
		}
	}
}

// charge reports whether the group's budget covers further entries that each repeat names. If not, it sets describeErr.
func (v *GroupDetail) charge(entries int, names ...string) bool {
	if v.describeErr == nil {
		v.describeErr = v.budget.Charge(entries, names...)
	}
	return v.describeErr == nil
}

// completeMembers counts and sorts the members, static ones first. If one assignment is unknown, it removes the others,
// because a part of them would look complete.
func (v *GroupDetail) completeMembers() {
	v.MemberCount = len(v.Members)
	slices.SortFunc(v.Members, func(a, b Member) int {
		switch {
		case a.GroupInstanceID != nil && b.GroupInstanceID != nil:
			return cmp.Compare(*a.GroupInstanceID, *b.GroupInstanceID)
		case a.GroupInstanceID != nil:
			return -1
		case b.GroupInstanceID != nil:
			return 1
		}
		return cmp.Compare(a.ID, b.ID)
	})
	if !v.HasUnknownAssignments() {
		return
	}
	for i := range v.Members {
		m := &v.Members[i]
		m.Partitions, m.Target = []TopicPartitions{}, nil
		if m.Streams != nil {
			m.Streams.ActiveTasks, m.Streams.StandbyTasks = []string{}, []string{}
		}
	}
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
