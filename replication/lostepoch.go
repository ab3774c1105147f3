package replication

import (
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/spec/privatetag"
	"minikafka/replication/internal/recovery"
)

// This file sends the request of recovery.RaiseEpoch, an AlterPartition request with a private tag.

// errLostEpoch is the reason why a leader does not serve before its leader epoch is raised.
var errLostEpoch = errors.New("the controllers have lost leader changes, or the log's last leader epoch is corrupt")

// lostEpochError returns an errLostEpoch if broker self would lead in r but for a lost epoch, and otherwise nil.
func (r *replicaRole) lostEpochError(self int32) error {
	if r.recovery.LostEpoch == 0 || r.leader != self {
		return nil
	}
	return fmt.Errorf("%w: the log has leader epoch %d, and the controller has not raised the partition's from %d",
		errLostEpoch, r.recovery.LostEpoch, r.leaderEpoch)
}

// checkLeaderHasLostEpoch marks the log corrupt and fails if a fetch at position was in a lost epoch that the
// leader lacks. divergingEpoch is from the leader's response.
func (p *Partition) checkLeaderHasLostEpoch(position fetchPosition, divergingEpoch int32) error {
	event := recovery.Truncated{LastEpoch: position.lastEpoch, DivergingEpoch: divergingEpoch}
	if !p.reconcile(event).Has(recovery.DiscardLog) {
		return nil
	}
	err := fmt.Errorf("%w: the log has leader epoch %d, which the leader lacks", errLostEpoch, position.lastEpoch)
	p.log.MarkUnrepairable(err)
	return err
}

// epochRaiseProposal is the proposal number of a request to raise the leader epoch. ISR proposals count from 1.
const epochRaiseProposal = -1

// newEpochRaise returns the AlterPartition entry for a role with a lost epoch. Its ISR is empty, so a controller
// that ignores the tag rejects it.
func newEpochRaise(partition int32, role *replicaRole) kmsg.AlterPartitionRequestTopicPartition {
	q := kmsg.NewAlterPartitionRequestTopicPartition()
	q.Partition = partition
	q.LeaderEpoch = role.leaderEpoch
	q.PartitionEpoch = role.partitionEpoch
	privatetag.LostLeaderEpoch.Set(&q.UnknownTags, role.recovery.LostEpoch)
	return q
}

// handleEpochRaiseResult returns false if the request must be retried. The caller holds mu.
func (p *Partition) handleEpochRaiseResult(code int16) (resolved bool) {
	role := p.role.Load()
	isObsolete := code == kerr.FencedLeaderEpoch.Code || code == kerr.InvalidUpdateVersion.Code ||
		code == kerr.UnknownTopicID.Code
	if role.recovery.LostEpoch == 0 || code == 0 || isObsolete {
		return true // A metadata update follows, or has been applied.
	}
	if code != kerr.InvalidRequest.Code {
		return false
	}
	if p.reconcileLocked(recovery.EpochRaiseRejected{}, nil).Has(recovery.TakeOffline) {
		err := fmt.Errorf("%w: %w; make a Mini Kafka controller active and restart this broker",
			ErrNotLeader, role.lostEpochError(role.leader))
		p.logger.Error("taking partition offline", "topic", p.tp.Topic, "partition", p.tp.Partition, "error", err)
		p.markOfflineLocked(err)
	}
	return true
}
