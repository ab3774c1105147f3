package benchgroups

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// classicMember simulates a member of a classic group. It joins, syncs, sends heartbeats at the
// clients' default interval, and rejoins on a rebalance.
type classicMember struct {
	conn       *conn
	group, id  string
	topic      string
	generation int32
	heartbeats *atomic.Int64
	synced     *atomic.Int64 // synced counts the members that currently have an assignment.
	evictions  *atomic.Int64 // evictions counts the UNKNOWN_MEMBER_ID errors received.
	latency    func(time.Duration)
}

const classicHeartbeatInterval = 3 * time.Second

func (m *classicMember) run(ctx context.Context) error {
	assigned := false
	revoke := func() {
		if assigned {
			m.synced.Add(-1)
		}
		assigned = false
	}
	for ctx.Err() == nil {
		if err := m.joinAndSync(); m.needsRejoin(err) {
			continue
		} else if err != nil {
			return err
		}
		assigned = true
		m.synced.Add(1)
		for {
			select {
			case <-ctx.Done():
				return nil
			case <-time.After(classicHeartbeatInterval):
			}
			req := kmsg.NewPtrHeartbeatRequest()
			req.Group = m.group
			req.MemberID = m.id
			req.Generation = m.generation
			startTime := time.Now()
			resp, err := m.conn.roundTrip(req, 4)
			if err != nil {
				return err
			}
			m.latency(time.Since(startTime))
			m.heartbeats.Add(1)
			if err := kerr.ErrorForCode(resp.(*kmsg.HeartbeatResponse).ErrorCode); m.needsRejoin(err) {
				revoke()
				break
			} else if err != nil {
				return err
			}
		}
	}
	return nil
}

// needsRejoin reports whether a client rejoins the group after err. On UNKNOWN_MEMBER_ID it also
// resets the member ID.
func (m *classicMember) needsRejoin(err error) bool {
	if errors.Is(err, kerr.UnknownMemberID) {
		m.id = ""
		m.evictions.Add(1)
		return true
	}
	return errors.Is(err, kerr.RebalanceInProgress) || errors.Is(err, kerr.IllegalGeneration)
}

// joinAndSync sends JoinGroup and SyncGroup.
func (m *classicMember) joinAndSync() error {
	join := kmsg.NewPtrJoinGroupRequest()
	join.Group = m.group
	join.MemberID = m.id
	join.ProtocolType = "consumer"
	join.SessionTimeoutMillis = 45_000
	join.RebalanceTimeoutMillis = 60_000
	subscription := kmsg.NewConsumerMemberMetadata()
	subscription.Version = 3
	subscription.Topics = []string{m.topic}
	subscription.Generation = -1
	join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}}
	resp, err := m.conn.roundTrip(join, 9)
	if err != nil {
		return err
	}
	joined := resp.(*kmsg.JoinGroupResponse)
	m.id = joined.MemberID
	if err := kerr.ErrorForCode(joined.ErrorCode); errors.Is(err, kerr.MemberIDRequired) {
		return m.joinAndSync()
	} else if err != nil {
		return fmt.Errorf("JoinGroup failed: %w", err)
	}
	m.generation = joined.Generation
	sync := kmsg.NewPtrSyncGroupRequest()
	sync.Group = m.group
	sync.MemberID = m.id
	sync.Generation = m.generation
	sync.ProtocolType = joined.ProtocolType
	sync.Protocol = joined.Protocol
	for i, other := range joined.Members {
		a := kmsg.NewConsumerMemberAssignment()
		a.Topics = []kmsg.ConsumerMemberAssignmentTopic{{Topic: m.topic, Partitions: []int32{int32(i)}}}
		sync.GroupAssignment = append(sync.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{
			MemberID:         other.MemberID,
			MemberAssignment: a.AppendTo(nil),
		})
	}
	if resp, err = m.conn.roundTrip(sync, 5); err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.(*kmsg.SyncGroupResponse).ErrorCode)
}
