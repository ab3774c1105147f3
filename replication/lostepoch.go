package replication

import (
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/privatetag"
	"minikafka/replication/internal/recovery"
)

// A log has a higher leader epoch than its partition if the controllers have lost leader changes. As a leader, the
// replica would then append records whose epoch decreases, which recovery treats as corruption. As a follower, it could
// not find the offset at which it diverges from the leader. So it does neither, and asks the controller to raise the
// epoch with an AlterPartition request (ADR 0046). Each metadata update repeats the check.
//
// A leader that lacks the follower's lost epoch may have reused the epochs before it for other records, so a comparison
// of epochs would miss a divergence. That follower truncates its log as usual and then replaces it, which also repairs
// a corrupt epoch. A follower that opens its log after the raise does not know of the loss, and only truncates.

// errLostEpoch is the reason why a leader does not serve before its leader epoch is raised.
var errLostEpoch = errors.New("the controllers have lost leader changes, or the log's last leader epoch is corrupt")

// applyLostEpoch withholds the leadership and the fetches of role next if the log has a leader epoch that state has
// lost. The caller holds mu.
func (p *Partition) applyLostEpoch(next *replicaRole, state *metadata.Partition) {
	// Without a leader no log changes, and a raise would interrupt a comparison of the logs.
	if next.offlineErr != nil || state.Leader == metadata.NoLeader || p.log.CheckOnline() != nil {
		return
	}
	if epoch := p.log.LatestEpoch(); state.HasLostEpoch(epoch) {
		next.lostEpoch, next.isLeader = epoch, false
		p.lastLostEpoch.Store(epoch)
	}
}

// lostEpochError returns an errLostEpoch if broker self would lead in r but for a lost epoch, and otherwise nil.
func (r *replicaRole) lostEpochError(self int32) error {
	if r.lostEpoch == 0 || r.leader != self {
		return nil
	}
	return fmt.Errorf("%w: the log has leader epoch %d, and the controller has not raised the partition's from %d",
		errLostEpoch, r.lostEpoch, r.leaderEpoch)
}

// checkLeaderHasLostEpoch marks the log corrupt and fails if a fetch at position was in a lost epoch that the
// leader lacks. divergingEpoch is from the leader's response.
func (p *Partition) checkLeaderHasLostEpoch(position fetchPosition, divergingEpoch int32) error {
	lost := p.lastLostEpoch.Load()
	discards := lost != 0 && position.lastEpoch == lost && divergingEpoch < lost && !p.role.Load().isLeader
	event := recovery.Truncated{LastEpoch: position.lastEpoch, DivergingEpoch: divergingEpoch}
	if p.shadowStep(event).Actions.Has(recovery.DiscardLog) != discards {
		p.disagree("discard after truncation", discards, !discards)
	}
	if lost == 0 || position.lastEpoch != lost || divergingEpoch >= lost {
		return nil
	}
	// The truncation has removed the evidence, so a change of the leader epoch must not cancel the replacement.
	if p.role.Load().isLeader {
		return nil
	}
	err := fmt.Errorf("%w: the log has leader epoch %d, which the leader lacks", errLostEpoch, lost)
	p.log.MarkCorrupt(err)
	return err
}

// requestEpochRaise asks the controller to raise the leader epoch if p's role needs that. The log must be open.
func (m *Manager) requestEpochRaise(p *Partition) {
	role := p.role.Load()
	if role.lostEpoch == 0 {
		return
	}
	m.o.Logger.Warn("log has a higher leader epoch than its partition; asking the controller to raise the epoch",
		"topic", p.tp.Topic, "partition", p.tp.Partition, "logEpoch", role.lostEpoch, "leaderEpoch", role.leaderEpoch)
	m.startISRTasks()
	m.alterPartition.enqueue(p)
}

// epochRaiseProposal is the proposal number of a request to raise the leader epoch. ISR proposals count from 1.
const epochRaiseProposal = -1

// newEpochRaise returns the AlterPartition entry for a role with a lost epoch. Its ISR is empty, so a controller
// that ignores the tag rejects it.
func newEpochRaise(partition int32, role *replicaRole) kmsg.AlterPartitionRequestTopicPartition {
	q := kmsg.NewAlterPartitionRequestTopicPartition()
	q.Partition, q.LeaderEpoch, q.PartitionEpoch = partition, role.leaderEpoch, role.partitionEpoch
	privatetag.LostLeaderEpoch.Set(&q.UnknownTags, role.lostEpoch)
	return q
}

// handleEpochRaiseResult returns false if the request must be retried. The caller holds mu.
func (p *Partition) handleEpochRaiseResult(code int16) (resolved bool) {
	role := *p.role.Load()
	switch {
	case role.lostEpoch == 0, code == 0, code == kerr.FencedLeaderEpoch.Code, code == kerr.InvalidUpdateVersion.Code,
		code == kerr.UnknownTopicID.Code:
		// A metadata update follows, or has been applied.
	case code != kerr.InvalidRequest.Code:
		return false
	case role.leader == p.alterPartition.nodeID:
		if !p.shadowStepAs(&role, recovery.EpochRaiseRejected{}).Actions.Has(recovery.TakeOffline) {
			p.disagree("offline", true, false)
		}
		err := fmt.Errorf("%w: %w; make a Mini Kafka controller active and restart this broker",
			ErrNotLeader, role.lostEpochError(role.leader))
		p.logger.Error("taking partition offline", "topic", p.tp.Topic, "partition", p.tp.Partition, "error", err)
		p.markOfflineLocked(err)
	default:
		// If the leader serves, it lacks the epoch, and this log is replaced.
		role.lostEpoch = 0
		p.role.Store(&role)
		p.shadowStepLocked(recovery.EpochRaiseRejected{})
	}
	return true
}
