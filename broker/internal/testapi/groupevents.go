package testapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/groupcoord"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/server/coordinator"
	"minikafka/internal/spec/topics"
)

// GroupRequest names a group.
type GroupRequest struct {
	Group string `json:"group"`
}

// Rebalance makes the members of a group revoke their partitions and get them again, and does not wait
// for them. It returns a rule that fires when a member has revoked its partitions.
func (k *Kit) Rebalance(ctx context.Context, req GroupRequest) (Fault, error) {
	g, err := k.awaitMembership(ctx, req.Group)
	if err != nil {
		return Fault{}, err
	}
	watcher := newRevocationWatcher(g)
	if len(watcher.owners) == 0 {
		return Fault{}, k.eventError(ctx, eventRebalance, req.Group, errNoPartitions)
	}
	return k.startEvent(ctx, eventRebalance, req.Group, watcher, func(s *groupcoord.Service) *groupcoord.Call {
		return s.Rebalance(req.Group)
	})
}

var (
	errNoPartitions = errors.New("no member has a partition to revoke")
	errAssigning    = errors.New("the group has never had a member, and consumers that call assign() do not rewind")
	errNoCommit     = errors.New("the group has committed none of those records; wait until it has caught up")
)

// startConsumersHint names no method of a fixture, because minikafka inject prints the same errors.
const startConsumersHint = "start its consumers, and wait until they have their partitions"

// FailCommitRequest is the request of FailCommit.
type FailCommitRequest struct {
	Group string `json:"group"`
	// MustExist refuses a group that does not exist yet. It is for a caller that checks no rule later.
	MustExist bool `json:"mustExist"`
}

// FailCommit adds a rule for the group's next commit that covers a record, plain or transactional. The
// member that sends it is evicted first, so that the coordinator rejects it. The group need not exist yet.
func (k *Kit) FailCommit(ctx context.Context, req FailCommitRequest) (Fault, error) {
	g, err := k.awaitMembership(ctx, req.Group)
	if err != nil {
		return Fault{}, err
	}
	if req.MustExist {
		if described, err := k.describeMembership(ctx, req.Group); err == nil && described == nil {
			return Fault{}, conflictError(fmt.Sprintf("%s failed for group %s: the group does not exist; %s\n"+
				"Start its consumers first, and produce the record afterward",
				eventFailCommit, humanize.Name(req.Group), k.listGroupNames(ctx)))
		}
	}
	if g.IsShare() {
		return Fault{}, k.eventError(ctx, eventFailCommit, req.Group, groupcoord.ErrGroupType)
	}
	return k.Faults.addEvent(eventFailCommit, req.Group, &commitWatcher{kit: k, group: req.Group})
}

// EvictRequest is the request of Evict.
type EvictRequest struct {
	Group string `json:"group"`
	// Member is a member ID, an instance ID or a client ID. If it is empty, all members are
	// evicted.
	Member string `json:"member"`
}

// EvictResponse is the result of Evict.
type EvictResponse struct {
	Members []string `json:"members"` // The IDs of the evicted members.
}

// Evict removes members as if their sessions had expired. They learn of it from their next request.
func (k *Kit) Evict(ctx context.Context, req EvictRequest) (EvictResponse, error) {
	n, evicted, err := k.disturbGroup(ctx, "evict", req.Group, func(s *groupcoord.Service) *groupcoord.Call {
		return s.Evict(req.Group, req.Member)
	})
	if err != nil {
		return EvictResponse{}, err
	}
	n.Logger.Info("test kit evicted group members", "group", req.Group, "members", evicted)
	return EvictResponse{evicted}, nil
}

// ReplayRequest is the request of Replay.
type ReplayRequest struct {
	Group string `json:"group"`
	Topic string `json:"topic"`
	// Last is the number of committed records at the end of each partition to deliver again, or nil
	// for all.
	Last *int `json:"last"`
}

// Replay evicts all members of a group and rewinds its offsets of a topic, as an operator does to process
// records again. It moves no offset forward, and a partition without one is delivered from its start. It
// returns a rule that fires when the group has fetched the records again.
func (k *Kit) Replay(ctx context.Context, req ReplayRequest) (Fault, error) {
	switch {
	case req.Topic == "":
		return Fault{}, errNoTopic
	case req.Last != nil && (*req.Last < 1 || *req.Last > maxRecords):
		return Fault{}, invalidError(fmt.Sprintf("invalid last %d: must be from 1 to %d; omit it for all records",
			*req.Last, maxRecords))
	}
	g, err := k.awaitMembership(ctx, req.Group)
	if err != nil {
		return Fault{}, err
	}
	var rewind *groupcoord.Rewind
	var ranges []committedRange
	err = await(ctx, "the offsets of "+req.Topic, func() (err error) {
		rewind, ranges, err = k.planRewind(ctx, req)
		return err
	})
	if err != nil {
		return Fault{}, err
	}

	watcher := &refetchWatcher{group: req.Group, positions: map[groupcoord.Partition]int64{}}
	for i, target := range rewind.Offsets {
		p := groupcoord.Partition{Topic: req.Topic, Index: int32(i)}
		if position := min(g.Committed[p], ranges[i].end); position > target {
			watcher.positions[p] = position
		}
	}
	switch {
	case g.IsShare():
		return Fault{}, k.eventError(ctx, eventReplay, req.Group, groupcoord.ErrGroupType)
	case g.IsOpaque && len(g.Members) == 0:
		return Fault{}, k.eventError(ctx, eventReplay, req.Group, errAssigning)
	case len(watcher.positions) == 0:
		return Fault{}, k.eventError(ctx, eventReplay, req.Group, errNoCommit)
	}
	return k.startEvent(ctx, eventReplay, req.Group, watcher, func(s *groupcoord.Service) *groupcoord.Call {
		return s.Rewind(req.Group, rewind)
	})
}

// planRewind returns the offsets from which the requested records are delivered, and the topic's ranges.
func (k *Kit) planRewind(ctx context.Context, req ReplayRequest) (*groupcoord.Rewind, []committedRange, error) {
	topic, err := k.latestTopic(req.Topic)
	if err != nil {
		return nil, nil, err
	}
	ranges, err := k.committedRanges(ctx, topic)
	if err != nil {
		return nil, nil, err
	}
	if !slices.ContainsFunc(ranges, func(r committedRange) bool { return r.start < r.end }) {
		return nil, nil, conflictError(fmt.Sprintf("topic %q has no records to replay; seed it first", req.Topic))
	}

	rewind := &groupcoord.Rewind{Topic: topic.Name, TopicID: topic.ID}
	for _, r := range ranges {
		offset := r.start
		if req.Last != nil {
			offset, err = r.findLastRecords(ctx, *req.Last)
			if err != nil {
				return nil, nil, err
			}
		}
		rewind.LogStarts = append(rewind.LogStarts, r.start)
		rewind.Offsets = append(rewind.Offsets, offset)
	}
	return rewind, ranges, nil
}

// findLastRecords returns the offset of the first of the last n committed records, or r.start if
// there are fewer. Markers, aborted records and compaction leave gaps, so it doubles the scanned
// range until it has n.
func (r committedRange) findLastRecords(ctx context.Context, n int) (int64, error) {
	for span := int64(n); ; span *= 2 {
		from := max(r.start, r.end-span)
		var offsets []int64
		err := r.scan(ctx, from, func(record *kgo.Record) bool {
			offsets = append(offsets, record.Offset)
			return true
		})
		switch {
		case err != nil:
			return 0, err
		case len(offsets) >= n:
			return offsets[len(offsets)-n], nil
		case from == r.start:
			return r.start, nil
		}
	}
}

const errNoGroup = invalidError("group is required")

// awaitMembership describes a group once its coordinator responds. The result is empty if it does not exist.
func (k *Kit) awaitMembership(ctx context.Context, group string) (g *groupcoord.Membership, err error) {
	if group == "" {
		return nil, errNoGroup
	}
	err = await(ctx, "the coordinator of group "+humanize.Name(group), func() (err error) {
		g, err = k.describeMembership(ctx, group)
		return err
	})
	return cmp.Or(g, &groupcoord.Membership{Group: group}), err
}

// startEvent adds the rule of an event, and then submits the event. In that order, the watcher cannot miss
// a client's reaction.
func (k *Kit) startEvent(
	ctx context.Context, event, group string, w watcher, submit func(*groupcoord.Service) *groupcoord.Call,
) (Fault, error) {
	rule, err := k.Faults.addEvent(event, group, w)
	if err != nil {
		return Fault{}, err
	}
	n, _, err := k.disturbGroup(ctx, event, group, submit)
	if err != nil {
		k.Faults.Remove(rule.ID)
		return Fault{}, err
	}
	n.Logger.Info("test kit caused a group event", "event", event, "group", group, "rule", rule.ID)
	return rule, nil
}

// disturbGroup submits an event to the coordinator of a group, and returns that node and the
// evicted members when the event's records are committed.
func (k *Kit) disturbGroup(
	ctx context.Context, event, group string, submit func(*groupcoord.Service) *groupcoord.Call,
) (n node, evicted []string, err error) {
	if group == "" {
		return n, nil, errNoGroup
	}
	var result groupcoord.Disturbance
	err = await(ctx, "the coordinator of group "+humanize.Name(group), func() (err error) {
		n, result, err = callCoordinator[groupcoord.Disturbance](ctx, k, group, submit)
		return err
	})
	if errors.As(err, new(missingTopicError)) {
		result.Err = groupcoord.ErrNoMembers
	} else if err != nil {
		return n, nil, err
	}
	if result.Err != nil {
		return n, nil, k.eventError(ctx, event, group, result.Err)
	}
	return n, result.Evicted, nil
}

// eventError returns the conflictError of an event that cannot happen.
func (k *Kit) eventError(ctx context.Context, event, group string, cause error) error {
	return conflictError(fmt.Sprintf("%s failed for group %s: %s",
		event, humanize.Name(group), k.explainRejectedEvent(ctx, group, cause)))
}

// explainRejectedEvent adds the group's state and a fix to the error of a groupcoord.Disturbance.
func (k *Kit) explainRejectedEvent(ctx context.Context, group string, cause error) string {
	g, err := k.describeMembership(ctx, group)
	switch {
	case err != nil:
		return cause.Error()
	case g == nil:
		return "the group does not exist; " + startConsumersHint + "; " + k.listGroupNames(ctx)
	case errors.Is(cause, groupcoord.ErrNoMatchingMember):
		var members []string
		for _, m := range g.Members {
			members = append(members, describeMember(m))
		}
		return fmt.Sprintf("%v; its members are %s", cause, strings.Join(members, ", "))
	case errors.Is(cause, groupcoord.ErrGroupType):
		return fmt.Sprintf("the operation is not available for a %s group; use evict", g.Type)
	case errors.Is(cause, groupcoord.ErrTransactional):
		return fmt.Sprintf("%v; to test a transactional application, fail its commit instead", cause)
	case errors.Is(cause, errAssigning):
		return fmt.Sprintf("%v; stop them, reset the group's offsets, and start them again", cause)
	case errors.Is(cause, errNoCommit):
		return fmt.Sprintf("%v; it subscribes to [%s]", cause, humanize.Names(g.Topics, " "))
	case len(g.Members) == 0:
		return fmt.Sprintf("%v; %s; a consumer that calls assign() is not a member; %s",
			groupcoord.ErrNoMembers, startConsumersHint, k.listGroupNames(ctx))
	}
	return fmt.Sprintf("%v; %s; %s", cause, startConsumersHint, k.listGroupNames(ctx))
}

func describeMember(m groupcoord.Member) string {
	id, client := humanize.Name(m.ID), humanize.Name(m.ClientID)
	if m.InstanceID != "" {
		return fmt.Sprintf("%s (client ID %s, instance ID %s)", id, client, humanize.Name(m.InstanceID))
	}
	return fmt.Sprintf("%s (client ID %s)", id, client)
}

// callCoordinator submits a call to the coordinator of a group, and returns that node and the
// response. The error is a missingTopicError if no group has ever existed.
func callCoordinator[T any](
	ctx context.Context, k *Kit, group string, submit func(*groupcoord.Service) *groupcoord.Call,
) (n node, response T, err error) {
	n, err = k.coordinatorOf(groupcoord.Topic, func(n node) int32 { return n.Groups.PartitionFor(group) })
	if err != nil {
		return n, response, err
	}
	response, apiErr := groupcoord.Wait[T](ctx, submit(n.Groups))
	if apiErr != nil {
		return n, response, unavailableError(fmt.Sprintf("its coordinator %d responds with %s", n.ID, apiErr.Message))
	}
	return n, response, nil
}

// describeMembership returns nil if the group does not exist.
func (k *Kit) describeMembership(ctx context.Context, group string) (*groupcoord.Membership, error) {
	_, g, err := callCoordinator[*groupcoord.Membership](ctx, k, group, func(s *groupcoord.Service) *groupcoord.Call {
		return s.DescribeMembership(group)
	})
	if errors.As(err, new(missingTopicError)) {
		return nil, nil
	}
	return g, err
}

// listGroups returns the groups whose coordinators run in this process, sorted by ID and without locks.
func (k *Kit) listGroups(ctx context.Context) (all []kmsg.ListGroupsResponseGroup, err error) {
	for _, n := range k.runningBrokers() {
		groups, apiErr := coordinator.WaitList[kmsg.ListGroupsResponseGroup](ctx, n.Groups.List(nil, nil))
		if apiErr != nil {
			return nil, unavailableError(fmt.Sprintf("broker %d cannot list its groups: %s", n.ID, apiErr.Message))
		}
		for _, g := range groups {
			if !strings.HasPrefix(g.Group, topics.LockGroupPrefix) {
				all = append(all, g)
			}
		}
	}
	slices.SortFunc(all, func(a, b kmsg.ListGroupsResponseGroup) int { return strings.Compare(a.Group, b.Group) })
	return all, nil
}

// listGroupNames returns a clause that names the existing groups.
func (k *Kit) listGroupNames(ctx context.Context) string {
	groups, err := k.listGroups(ctx)
	if err != nil {
		return err.Error()
	}
	var ids []string
	for _, g := range groups {
		ids = append(ids, humanize.Name(g.Group))
	}
	return describeExisting("groups", ids)
}

// listTopicNames returns a clause that names the existing topics, except the internal ones.
func (k *Kit) listTopicNames() string {
	n, err := k.latestBroker()
	if err != nil {
		return err.Error()
	}
	image := n.Cluster.Image()
	var names []string
	for topic := range image.Topics() {
		if !image.IsInternalTopic(topic.Name) {
			names = append(names, topic.Name)
		}
	}
	slices.Sort(names)
	return describeExisting("topics", names)
}

func describeExisting(kind string, names []string) string {
	const maxNames = 20
	switch {
	case len(names) == 0:
		return "there are no " + kind
	case len(names) > maxNames:
		names = append(names[:maxNames], fmt.Sprintf("and %d more", len(names)-maxNames))
	}
	return "the existing " + kind + " are " + strings.Join(names, ", ")
}
