package lock

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
)

const (
	protocolType = "consumer"
	assignorName = "cooperative-sticky"

	minRequestTimeout = 500 * time.Millisecond
	maxRequestTimeout = 5 * time.Second
	// commitTopicIDVersion is the first OffsetCommit version that identifies topics by ID.
	commitTopicIDVersion = 10
)

// member is a member of a lock's classic group. It sends the group requests itself, because franz-go's
// consumer rejoins without its assignment after an error and keeps using an unresponsive coordinator.
// commit may run concurrently with one other method.
type member struct {
	client *kgo.Client
	group  string
	ttl    time.Duration
	// requestTimeout leaves time to retry a renewal with another coordinator.
	requestTimeout time.Duration
	coordinator    atomic.Pointer[kgo.Broker] // nil if unknown

	id         string
	generation int32
	synced     bool      // whether SyncGroup succeeded in this generation
	assigned   bool      // whether the last successful SyncGroup assigned the partition
	stableAt   time.Time // see lease.stableAt
}

func newMember(options Options) (*member, error) {
	client, err := kgo.NewClient(append(slices.Clone(options.ClientOptions),
		kgo.RequiredAcks(kgo.AllISRAcks()), kgo.RequestRetries(0), kgo.DisableClientMetrics())...)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalidOptions, err)
	}
	ttl := options.TTL.Truncate(time.Millisecond)
	return &member{
		client: client, group: GroupPrefix + options.Name, ttl: ttl, generation: -1,
		requestTimeout: min(max(ttl/renewalsPerTTL, minRequestTimeout), maxRequestTimeout),
	}, nil
}

// reset discards the identity of a member that the coordinator has removed.
func (m *member) reset() { m.id, m.generation, m.synced, m.assigned = "", -1, false, false }

func (m *member) findCoordinator(ctx context.Context) (*kgo.Broker, error) {
	if coordinator := m.coordinator.Load(); coordinator != nil {
		return coordinator, nil
	}
	ctx, cancel := context.WithTimeout(ctx, m.requestTimeout)
	defer cancel()
	req := kmsg.NewPtrFindCoordinatorRequest()
	req.CoordinatorKey = m.group
	resp, err := kclient.Send(ctx, m.client, req)
	if err == nil {
		err = kclient.ResponseError(resp.ErrorCode, resp.ErrorMessage)
	}
	if err != nil {
		return nil, err
	}
	coordinator := m.client.Broker(int(resp.NodeID))
	m.coordinator.Store(coordinator)
	return coordinator, nil
}

// callCoordinator runs send, which returns the error of the request or of its response. It discards
// the cached coordinator unless the error is a decision of the group.
func (m *member) callCoordinator(
	ctx context.Context, timeout time.Duration, send func(context.Context, kmsg.Requestor) error,
) error {
	coordinator, err := m.findCoordinator(ctx)
	if err == nil {
		requestCtx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		// A join can take longer than kclient.DefaultTimeout.
		err = send(requestCtx, kclient.WithTimeout(coordinator, kclient.NoTimeout))
	}
	if err != nil && ctx.Err() == nil && !needsRejoin(err) && !isRemoved(err) &&
		!errors.Is(err, kerr.MemberIDRequired) {
		m.coordinator.CompareAndSwap(coordinator, nil)
	}
	return explainDenial(err, m.group, "Read")
}

// rebalance joins the group and receives the assignment of the resulting generation.
func (m *member) rebalance(ctx context.Context) error {
	m.synced = false
	joined, err := m.join(ctx)
	if errors.Is(err, kerr.MemberIDRequired) {
		m.id = joined.MemberID
		joined, err = m.join(ctx)
	}
	switch {
	case errors.Is(err, kerr.InvalidSessionTimeout):
		return fmt.Errorf(
			"%w: TTL %v is outside the broker's group.min.session.timeout.ms and group.max.session.timeout.ms "+
				"(6s and 30m by default)", ErrInvalidOptions, m.ttl)
	case errors.Is(err, kerr.InconsistentGroupProtocol):
		return fmt.Errorf("group %s has members that do not use the %s assignor: %w",
			humanize.Name(m.group), assignorName, err)
	case err != nil:
		return err
	}
	if m.id == "" {
		m.id = joined.MemberID
	}
	m.generation = joined.Generation
	return m.sync(ctx, joined)
}

func (m *member) join(ctx context.Context) (resp *kmsg.JoinGroupResponse, err error) {
	owned := map[string][]int32{}
	if m.assigned {
		owned[Topic] = []int32{0}
	}
	req := kmsg.NewPtrJoinGroupRequest()
	req.Group = m.group
	req.MemberID = m.id
	req.ProtocolType = protocolType
	req.SessionTimeoutMillis = int32(m.ttl.Milliseconds())
	req.RebalanceTimeoutMillis = rebalanceTimeoutFactor * req.SessionTimeoutMillis
	req.Protocols = []kmsg.JoinGroupRequestProtocol{{
		Name:     assignorName,
		Metadata: kgo.CooperativeStickyBalancer().JoinGroupMetadata([]string{Topic}, owned, m.generation),
	}}
	// A join that times out is sent again, in case the coordinator has moved.
	err = m.callCoordinator(ctx, m.ttl+m.requestTimeout, func(ctx context.Context, b kmsg.Requestor) (err error) {
		resp, err = kclient.Send(ctx, b, req)
		if err != nil {
			return err
		}
		return kclient.ResponseError(resp.ErrorCode, nil)
	})
	return resp, err
}

func (m *member) sync(ctx context.Context, joined *kmsg.JoinGroupResponse) error {
	req := kmsg.NewPtrSyncGroupRequest()
	req.Group = m.group
	req.MemberID = m.id
	req.Generation = m.generation
	req.ProtocolType = new(protocolType)
	req.Protocol = new(assignorName)
	if joined.LeaderID == m.id {
		req.GroupAssignment = assignPartition(joined.Members)
	}
	return m.callCoordinator(ctx, m.ttl+m.requestTimeout, func(ctx context.Context, b kmsg.Requestor) error {
		sent := time.Now()
		resp, err := kclient.Send(ctx, b, req)
		if err != nil {
			return err
		}
		if err := kclient.ResponseError(resp.ErrorCode, nil); err != nil {
			return err
		}
		m.assigned = includesPartition(resp.MemberAssignment)
		m.synced, m.stableAt = true, sent
		return nil
	})
}

// includesPartition reports whether an encoded assignment is valid and has the locks' partition.
func includesPartition(assignment []byte) bool {
	topics, _ := new(kclient.GroupBudget).DecodeAssignment("", assignment)
	return slices.ContainsFunc(topics, func(t kmsg.ConsumerMemberAssignmentTopic) bool {
		return t.Topic == Topic && slices.Contains(t.Partitions, 0)
	})
}

// assignPartition is the cooperative-sticky assignor for a single partition. The member that claims
// the partition in the highest generation keeps it; without a claim, the first subscriber gets it.
func assignPartition(members []kmsg.JoinGroupResponseMember) []kmsg.SyncGroupRequestGroupAssignment {
	owner := -1
	claimed := false
	claimGeneration := int32(0)
	for i, member := range members {
		subscription := kmsg.NewConsumerMemberMetadata()
		if subscription.ReadFrom(member.ProtocolMetadata) != nil || !slices.Contains(subscription.Topics, Topic) {
			continue
		}
		claims := slices.ContainsFunc(subscription.OwnedPartitions,
			func(t kmsg.ConsumerMemberMetadataOwnedPartition) bool {
				return t.Topic == Topic && slices.Contains(t.Partitions, 0)
			})
		isNewest := !claimed || subscription.Generation > claimGeneration
		hasBetterClaim := claims && isNewest
		if owner < 0 || hasBetterClaim {
			owner = i
			claimed = claims
			claimGeneration = subscription.Generation
		}
	}
	assignments := make([]kmsg.SyncGroupRequestGroupAssignment, len(members))
	for i, member := range members {
		var assignment kmsg.ConsumerMemberAssignment
		if i == owner {
			assignment.Topics = []kmsg.ConsumerMemberAssignmentTopic{{Topic: Topic, Partitions: []int32{0}}}
		}
		assignments[i].MemberID, assignments[i].MemberAssignment = member.MemberID, assignment.AppendTo(nil)
	}
	return assignments
}

// heartbeat returns nil if the member's assignment is still current.
func (m *member) heartbeat(ctx context.Context) error {
	if !m.synced {
		return kerr.RebalanceInProgress
	}
	req := kmsg.NewPtrHeartbeatRequest()
	req.Group = m.group
	req.MemberID = m.id
	req.Generation = m.generation
	return m.callCoordinator(ctx, m.requestTimeout, func(ctx context.Context, b kmsg.Requestor) error {
		sent := time.Now()
		resp, err := kclient.Send(ctx, b, req)
		if err != nil {
			return err
		}
		if resp.ErrorCode == 0 {
			m.stableAt = sent
		}
		return kclient.ResponseError(resp.ErrorCode, nil)
	})
}

// commitMetadata is the JSON metadata of the committed offset. It names the member, because
// DescribeGroups omits assignments during a rebalance and the offset outlives its holder.
type commitMetadata struct {
	Member string `json:"member"`
	Value  string `json:"value,omitempty"`
}

// commit commits the token as a member of the given generation. It returns errTopicDeleted if the
// topic that issued the token no longer exists.
func (m *member) commit(ctx context.Context, g grant, generation int32) error {
	metadata, err := json.Marshal(commitMetadata{m.id, g.value})
	if err != nil {
		return err
	}
	partition := kmsg.NewOffsetCommitRequestTopicPartition()
	partition.Offset = g.token
	partition.Metadata = new(string(metadata))
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group = m.group
	req.MemberID = m.id
	req.Generation = generation
	req.Topics = []kmsg.OffsetCommitRequestTopic{{
		Topic:      Topic,
		TopicID:    g.topicID,
		Partitions: []kmsg.OffsetCommitRequestTopicPartition{partition},
	}}
	err = m.callCoordinator(ctx, m.requestTimeout, func(ctx context.Context, b kmsg.Requestor) error {
		resp, err := kclient.Send(ctx, b, req)
		if err != nil {
			return err
		}
		if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
			return errors.New("invalid OffsetCommit response")
		}
		if err := kclient.ResponseError(resp.Topics[0].Partitions[0].ErrorCode, nil); err != nil ||
			resp.Version >= commitTopicIDVersion {
			return err
		}
		topic, err := describeTopic(ctx, b)
		if err == nil && topic.id != g.topicID {
			return errTopicDeleted
		}
		return err
	})
	switch {
	case isAny(err, kerr.UnknownTopicID, kerr.UnknownTopicOrPartition):
		return errTopicDeleted
	case errors.Is(err, kerr.OffsetMetadataTooLarge):
		return fmt.Errorf("%w: the value and member ID take %d bytes, more than the broker's offset.metadata.max.bytes",
			ErrInvalidOptions, len(metadata))
	}
	return err
}

// close leaves the group and closes the client.
func (m *member) close() error {
	defer m.client.Close()
	if m.id == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*m.requestTimeout)
	defer cancel()
	err := kclient.Retry(ctx, retryPolicy(), func(ctx context.Context) error {
		err := m.callCoordinator(ctx, m.requestTimeout, func(ctx context.Context, b kmsg.Requestor) error {
			return kclient.LeaveGroup(ctx, b, m.group, m.id, "lock released")
		})
		if isRemoved(err) {
			return nil
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("failed to leave group %s; its session expires within %v: %w",
			humanize.Name(m.group), m.ttl, err)
	}
	return nil
}

// isHeld reports whether the lock is known to have a holder.
func (m *member) isHeld(ctx context.Context, name string) bool {
	ctx, cancel := context.WithTimeout(ctx, m.requestTimeout)
	defer cancel()
	status, err := Describe(ctx, m.client, name)
	return err == nil && status.Holder != nil
}
