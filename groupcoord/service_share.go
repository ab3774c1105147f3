package groupcoord

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/lib/clock"
	"minikafka/internal/server/coordinator"
)

// ShareGroupHeartbeat submits [Machine.ShareGroupHeartbeat] to the group's shard.
func (s *Service) ShareGroupHeartbeat(c Client, req *kmsg.ShareGroupHeartbeatRequest) *Call {
	return s.shards.Write(req.GroupID, func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
		return m.ShareGroupHeartbeat(now, t, c, req)
	})
}

// AwaitFirstShareAssignment returns the response to send for a join. If joined has no partitions,
// it waits up to maxShareJoinWait for their initialization and sends the member's next heartbeat.
// A short heartbeat interval is not enough, because franz-go raises it to one second.
func (s *Service) AwaitFirstShareAssignment(
	ctx context.Context, c Client, join *kmsg.ShareGroupHeartbeatRequest, joined *kmsg.ShareGroupHeartbeatResponse,
) *kmsg.ShareGroupHeartbeatResponse {
	if joined.Assignment == nil || len(joined.Assignment.TopicPartitions) > 0 {
		return joined
	}

	waitCtx, cancel := context.WithTimeout(ctx, maxShareJoinWait)
	defer cancel()
	call := s.shards.Write(join.GroupID, func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
		return m.AwaitShareInitialization(now, t, join.GroupID)
	})
	if _, err := call.Wait(waitCtx); err != nil {
		return joined
	}

	// With its epoch, the heartbeat cannot re-add a member that has left meanwhile.
	next := *join
	next.MemberEpoch = joined.MemberEpoch
	resp, e := Wait[*kmsg.ShareGroupHeartbeatResponse](ctx, s.ShareGroupHeartbeat(c, &next))
	if e != nil || resp.ErrorCode != 0 {
		return joined
	}
	return resp
}

// ShareDescribe fans [Machine.ShareDescribe] out to the groups' shards.
func (s *Service) ShareDescribe(groups []string) *GroupCalls[kmsg.ShareGroupDescribeResponseGroup] {
	return fanOutByGroup(s, groups, (*shard).ReadMany, (*Machine).ShareDescribe, ShareDescribeError)
}

// ShareDescribeError returns a ShareGroupDescribe response entry with the given error.
func ShareDescribeError(group string, e *kerr.Error) kmsg.ShareGroupDescribeResponseGroup {
	g := kmsg.NewShareGroupDescribeResponseGroup()
	g.GroupID = group
	g.ErrorCode = e.Code
	return g
}

// InitializedSharePartitions submits [Machine.InitializedSharePartitions] to the group's shard.
func (s *Service) InitializedSharePartitions(group string) *Call {
	return s.shards.Read(group, func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
		return m.InitializedSharePartitions(now, t, group)
	})
}

// AlterShareOffsets submits [Machine.AlterShareOffsets] to the group's shard.
func (s *Service) AlterShareOffsets(c Client, group string, offsets StartOffsets) *Call {
	return s.shards.Write(group, func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
		return m.AlterShareOffsets(now, t, c, group, offsets)
	})
}

// DeleteShareOffsets submits [Machine.DeleteShareOffsets] to the group's shard.
func (s *Service) DeleteShareOffsets(group string, topics []string) *Call {
	return s.shards.Write(group, func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
		return m.DeleteShareOffsets(now, t, group, topics)
	})
}

// shareConfig returns a share group's current configuration.
func (s *Service) shareConfig(group string) config.ShareGroupConfig {
	return s.config().ShareGroup(s.groupConfigOverrides(group))
}

// completionBackoff is the delay before the result of a ShareStateAction is submitted again.
const completionBackoff = 200 * time.Millisecond

// runShareStateAction sends an action's requests and retries until the shard accepts the responses,
// because the group starts no other operation until then. ctx is canceled when the Machine that
// emitted the action is discarded, so that it does not race with its successor's operations.
func (s *Service) runShareStateAction(ctx context.Context, a *ShareStateAction) {
	responses := s.opts.ShareState.Do(ctx, a.Requests)
	for ctx.Err() == nil {
		call := s.shards.Write(a.Group, func(m *Machine, now time.Time, t coordinator.Token) coordinator.Result {
			return m.CompleteShareState(now, t, a, responses)
		})
		if _, err := call.Wait(ctx); err == nil {
			return
		}
		backoff := clock.WithoutOffset(s.opts.Clock).NewTimer(completionBackoff)
		select {
		case <-backoff.C():
		case <-ctx.Done():
			backoff.Stop()
		}
	}
}

// actionScope holds the context of the actions of a shard's current Machine. It is used only on the
// shard's event loop, or after that has exited.
type actionScope struct {
	ctx    context.Context //nolint:containedctx // Its lifetime is that of a Machine.
	cancel context.CancelFunc
}

func (a *actionScope) context() context.Context {
	if a.ctx == nil {
		a.ctx, a.cancel = context.WithCancel(context.Background())
	}
	return a.ctx
}

// reset cancels the running actions.
func (a *actionScope) reset() {
	if a.cancel != nil {
		a.cancel()
	}
	*a = actionScope{}
}
