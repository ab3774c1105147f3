package replication

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/privatetag"
	"minikafka/metadata"
)

// A log has a higher leader epoch than its partition if the controllers have lost leader changes. As a leader, the
// replica would then append records whose epoch decreases, which recovery treats as corruption. As a follower, it could
// not find the offset at which it diverges from the leader. So it does neither, and asks the controller to raise the
// epoch with an AlterPartition request (ADR 0046). Each metadata update repeats the check.
//
// The epoch in the log may be corrupt instead. The raise is then unnecessary but safe, because it changes neither the
// leader nor the ISR.

// errLostEpoch is the offline reason of a leader whose controller does not raise leader epochs.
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
	}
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
	setPaddedTag(&q.UnknownTags, privatetag.LostLeaderEpoch, binary.BigEndian.AppendUint32(nil, uint32(role.lostEpoch)))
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
		err := fmt.Errorf("%w: %w: the log has leader epoch %d, the partition has %d, and the active controller cannot "+
			"raise it; make a Mini Kafka controller active and restart this broker",
			ErrNotLeader, errLostEpoch, role.lostEpoch, role.leaderEpoch)
		p.logger.Error("taking partition offline", "topic", p.tp.Topic, "partition", p.tp.Partition, "error", err)
		p.markOfflineLocked(err)
	default:
		// If the leader serves, it lacks the epoch, and recoverOutOfRange replaces this log.
		role.lostEpoch = 0
		p.role.Store(&role)
	}
	return true
}
