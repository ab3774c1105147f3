package testapi

import (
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

// RebalanceRequest is the request of Rebalance.
type RebalanceRequest struct {
	Group string `json:"group"`
}

// Rebalance starts a rebalance, and does not wait for the members. A classic group gets a new
// generation. The members of a consumer group (KIP-848) revoke all their partitions and then get
// them again.
func (k *Kit) Rebalance(ctx context.Context, req RebalanceRequest) error {
	n, _, err := k.disturbGroup(ctx, "rebalance", req.Group, func(s *groupcoord.Service) *groupcoord.Call {
		return s.Rebalance(req.Group)
	})
	if err != nil {
		return err
	}
	n.Logger.Info("test kit started a rebalance", "group", req.Group)
	return nil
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

// RedeliverRequest is the request of Redeliver.
type RedeliverRequest struct {
	Group string `json:"group"`
	Topic string `json:"topic"`
	// Last is the number of committed records at the end of each partition to deliver again, or nil
	// for all.
	Last *int `json:"last"`
}

// Redeliver evicts all members of a group and rewinds its offsets of a topic, as after a crash
// before the commit. It moves no offset forward, and a partition without one is delivered from its
// start.
func (k *Kit) Redeliver(ctx context.Context, req RedeliverRequest) error {
	switch {
	case req.Group == "":
		return errNoGroup
	case req.Topic == "":
		return errNoTopic
	case req.Last != nil && (*req.Last < 1 || *req.Last > maxRecords):
		return invalidError(fmt.Sprintf("invalid last %d: must be from 1 to %d; omit it for all records",
			*req.Last, maxRecords))
	}
	var rewind *groupcoord.Rewind
	err := await(ctx, "the offsets of "+req.Topic, func() (err error) {
		rewind, err = k.planRewind(ctx, req)
		return err
	})
	if err != nil {
		return err
	}
	n, evicted, err := k.disturbGroup(ctx, "redeliver", req.Group, func(s *groupcoord.Service) *groupcoord.Call {
		return s.Redeliver(req.Group, rewind)
	})
	if err != nil {
		return err
	}
	n.Logger.Info("test kit rewound group offsets", "group", req.Group, "topic", req.Topic, "evicted", evicted)
	return nil
}

// planRewind returns the offsets from which the requested records are delivered.
func (k *Kit) planRewind(ctx context.Context, req RedeliverRequest) (*groupcoord.Rewind, error) {
	topic, err := k.latestTopic(req.Topic)
	if err != nil {
		return nil, err
	}
	ranges, err := k.committedRanges(ctx, topic)
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(ranges, func(r committedRange) bool { return r.start < r.end }) {
		return nil, conflictError(fmt.Sprintf("topic %q has no records to redeliver; seed it first", req.Topic))
	}

	rewind := &groupcoord.Rewind{Topic: topic.Name, TopicID: topic.ID}
	for _, r := range ranges {
		offset := r.start
		if req.Last != nil {
			offset, err = r.findLastRecords(ctx, *req.Last)
			if err != nil {
				return nil, err
			}
		}
		rewind.LogStarts = append(rewind.LogStarts, r.start)
		rewind.Offsets = append(rewind.Offsets, offset)
	}
	return rewind, nil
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
		return n, nil, conflictError(fmt.Sprintf("%s failed for group %s: %s", event, humanize.Name(group),
			k.explainRejectedEvent(ctx, group, result.Err)))
	}
	return n, result.Evicted, nil
}

// explainRejectedEvent adds the group's state and a fix to the error of a groupcoord.Disturbance.
func (k *Kit) explainRejectedEvent(ctx context.Context, group string, cause error) string {
	g, err := k.describeMembership(ctx, group)
	switch {
	case err != nil:
		return cause.Error()
	case g == nil:
		return "the group does not exist; call awaitAssigned first, to wait for its consumers; " + k.listGroupNames(ctx)
	case errors.Is(cause, groupcoord.ErrNoMatchingMember):
		var members []string
		for _, m := range g.Members {
			members = append(members, describeMember(m))
		}
		return fmt.Sprintf("%v; its members are %s", cause, strings.Join(members, ", "))
	case errors.Is(cause, groupcoord.ErrGroupType):
		return fmt.Sprintf("the operation is not available for a %s group; use evict", g.Type)
	case errors.Is(cause, groupcoord.ErrUnrelatedTopic):
		return fmt.Sprintf("%v; it subscribes to [%s]", cause, humanize.Names(g.Topics, " "))
	}
	return fmt.Sprintf("%v; call awaitAssigned first, to wait for its consumers; %s", cause, k.listGroupNames(ctx))
}

func describeMember(m groupcoord.Member) string {
	if m.InstanceID != "" {
		return fmt.Sprintf("%s (client ID %s, instance ID %s)",
			humanize.Name(m.ID), humanize.Name(m.ClientID), humanize.Name(m.InstanceID))
	}
	return fmt.Sprintf("%s (client ID %s)", humanize.Name(m.ID), humanize.Name(m.ClientID))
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
	const maxNames = 20
	groups, err := k.listGroups(ctx)
	var ids []string
	for _, g := range groups {
		ids = append(ids, humanize.Name(g.Group))
	}
	switch {
	case err != nil:
		return err.Error()
	case len(ids) == 0:
		return "there are no groups"
	case len(ids) > maxNames:
		ids = append(ids[:maxNames], fmt.Sprintf("and %d more", len(ids)-maxNames))
	}
	return "the existing groups are " + strings.Join(ids, ", ")
}
