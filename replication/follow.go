package replication

import (
	"fmt"

	"minikafka/logstore"
)

// What a follower's fetcher does with its partition. Everything names the fetch that it answers. So an answer of an earlier
// leader changes nothing. One about a log that has changed since neither appends nor cuts. Its high watermark still counts:
// once the leader has agreed with a log, only that leader's records are added to it.

// fetchPosition is what a fetch said: whom the partition follows, and how its log ends.
type fetchPosition struct {
	leaderEpoch int32
	lastEpoch   int32 // of the log; -1: none
	end         int64
}

func (p *Partition) position(leaderEpoch int32) fetchPosition {
	return fetchPosition{leaderEpoch: leaderEpoch, lastEpoch: p.log.LatestEpoch(), end: p.log.LogEndOffset()}
}

// atRest says that nobody changes the log just now. Whoever begins later sees the present role.
func (p *Partition) atRest() bool {
	if !p.disk.TryLock() {
		return false
	}
	p.disk.Unlock()
	return true
}

// checkFollowing is nil while the partition follows the leader of that epoch.
func (p *Partition) checkFollowing(leaderEpoch int32) error {
	r := p.role.Load()
	switch {
	case r.gone != nil:
		return r.gone
	case r.isLeader || r.leaderEpoch != leaderEpoch:
		return ErrFencedLeaderEpoch
	}
	return nil
}

// replicate appends what the leader sent, and takes over its high watermark and log start.
func (p *Partition) replicate(asked fetchPosition, batches []byte, highWatermark, logStart int64) error {
	p.disk.Lock()
	defer p.disk.Unlock()
	if err := p.checkFollowing(asked.leaderEpoch); err != nil {
		return err
	}
	if len(batches) > 0 && asked == p.position(asked.leaderEpoch) {
		if _, err := p.log.Append(batches, asked.leaderEpoch, logstore.OriginReplication, -1); err != nil {
			return fmt.Errorf("replicating %v: %w", p.tp, err)
		}
		p.Count(ReplicaBytesIn, int64(len(batches)))
	}
	p.lag.Store(max(0, highWatermark-p.log.LogEndOffset()))
	p.publish(min(highWatermark, p.log.LogEndOffset()), nil)
	if logStart = min(logStart, p.highWatermark.Load()); logStart > p.log.LogStartOffset() {
		if err := p.log.IncrementLogStartOffset(logStart); err != nil {
			return fmt.Errorf("moving the log start of %v: %w", p.tp, err)
		}
	}
	return nil
}

// truncate goes back to an offset, or begins anew at one.
func (p *Partition) truncate(asked fetchPosition, offset int64, restart bool) error {
	p.disk.Lock()
	defer p.disk.Unlock()
	if err := p.checkFollowing(asked.leaderEpoch); err != nil || asked != p.position(asked.leaderEpoch) {
		return err
	}
	cut := p.log.TruncateTo
	if restart {
		cut = p.log.TruncateFullyAndStartAt
	}
	if err := cut(offset); err != nil {
		return fmt.Errorf("truncating %v to %d: %w", p.tp, offset, err)
	}
	p.publishMu.Lock()
	p.highWatermark.Store(p.log.HighWatermark())
	p.publishMu.Unlock()
	return nil
}

func (p *Partition) ownLog() ownLog {
	return ownLog{end: p.log.LogEndOffset(), endOf: p.log.EndOffsetForEpoch}
}
