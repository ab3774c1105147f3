package replication

import (
	"minikafka/logstore"
	"minikafka/protocol"
)

// This file holds the writes to a topic that is a copy: a mirror (ADR 0025) or a restore (ADR 0040).

// truncateToCut performs the truncation of the state Truncating. Every leader repeats it before it
// starts its epoch, and the followers then truncate as they do after any election. The caller holds
// diskMu exclusively.
func (p *Partition) truncateToCut(role *replicaRole) error {
	cut, ok := role.mode.cut(p.tp.Partition)
	if !ok || cut >= p.log.LogEndOffset() {
		return nil
	}
	p.logger.Warn("truncating log to resume mirroring", "topic", p.tp.Topic, "partition", p.tp.Partition,
		"mirror", role.mode.mirror.Mirror, "to", cut, "logEndOffset", p.log.LogEndOffset())
	return p.truncateLocked(cut, false)
}

// writeCopy calls write with diskMu held if op is admitted in leaderEpoch.
func (p *Partition) writeCopy(op operation, leaderEpoch int32, write func() error) error {
	p.diskMu.Lock()
	defer p.diskMu.Unlock()
	if err := p.startLeaderEpochLocked(); err != nil {
		return err
	}
	if err := p.admit(op, p.role.Load(), leaderEpoch); err != nil {
		return err
	}
	return write()
}

// AppendCopied appends complete source batches, keeping their offsets. They must carry leaderEpoch
// and local producer IDs. It returns the errors of CheckEpoch or a logstore error.
func (p *Partition) AppendCopied(batches []byte, leaderEpoch int32) error {
	return p.writeCopy(opCopy, leaderEpoch, func() error { return p.appendCopiedLocked(batches, leaderEpoch) })
}

func (p *Partition) appendCopiedLocked(batches []byte, leaderEpoch int32) error {
	opts := logstore.AppendOptions{Origin: logstore.OriginReplication, CanRetry: true}
	info, err := p.log.AppendWithOptions(opts, batches, leaderEpoch, -1)
	if err != nil {
		return err
	}
	p.AddStat(MessagesIn, info.LastOffset-info.FirstOffset+1)
	p.AddStat(BytesIn, int64(len(batches)))
	p.onLeaderAppend(info.LastOffset+1, leaderEpoch, nil)
	return nil
}

// RestartCopy empties the log and restarts it at offset, which must be above the log end offset. The
// followers do the same when their fetches are out of range.
func (p *Partition) RestartCopy(offset int64, leaderEpoch int32) error {
	return p.writeCopy(opCopy, leaderEpoch, func() error { return p.restartLocked(offset, leaderEpoch) })
}

func (p *Partition) restartLocked(offset int64, leaderEpoch int32) error {
	if err := p.truncateLocked(offset, true); err != nil {
		return err
	}
	if err := p.log.AssignEpoch(leaderEpoch, offset); err != nil {
		return err
	}
	p.withLeaderLock(func(p *Partition) {
		if p.isr.leaderEpoch == leaderEpoch {
			p.isr.restartAt(offset)
		}
	})
	p.watchers.wake(nil)
	return nil
}

// AdvanceCopyStart raises the log start offset to the source's, or to the high watermark if that is
// lower.
func (p *Partition) AdvanceCopyStart(offset int64, leaderEpoch int32) error {
	if offset = min(offset, p.highWatermark.Load()); offset <= p.log.LogStartOffset() {
		return nil
	}
	return p.writeCopy(opCopy, leaderEpoch, func() error {
		defer p.watchers.wake(nil)
		return p.log.IncrementLogStartOffset(offset)
	})
}

// copyRelease is the offset below which a copy may follow its source's deletions in a leader epoch.
type copyRelease struct {
	leaderEpoch int32
	offset      int64
}

// ReleaseCopied allows the leader of a copy to delete the records below offset that the source has
// deleted. It deletes nothing itself, so a late call cannot affect a topic that has become writable.
func (p *Partition) ReleaseCopied(offset int64) error {
	role := p.role.Load()
	if err := role.checkLeader(-1); err != nil {
		return err
	}
	if role.mode.isCopy() {
		p.copyRelease.Store(&copyRelease{role.leaderEpoch, max(offset, p.ReleasedOffset(role.leaderEpoch))})
	}
	return nil
}

// ReleasedOffset returns the highest argument of ReleaseCopied in leaderEpoch, or 0.
func (p *Partition) ReleasedOffset(leaderEpoch int32) int64 {
	if r := p.copyRelease.Load(); r != nil && r.leaderEpoch == leaderEpoch {
		return r.offset
	}
	return 0
}

// AbortCopiedTransactions appends an abort marker with the given timestamp for each open transaction.
// The markers keep the producer's epochs, so they are also valid when a failback copies them to the
// source.
func (p *Partition) AbortCopiedTransactions(timestampMs int64, leaderEpoch int32) error {
	return p.writeCopy(opCopy, leaderEpoch, func() error { return p.abortTransactionsLocked(timestampMs, leaderEpoch) })
}

func (p *Partition) abortTransactionsLocked(timestampMs int64, leaderEpoch int32) error {
	for _, producer := range p.log.ActiveProducers() {
		if producer.CurrentTxnStartOffset < 0 {
			continue
		}
		abort := protocol.Marker{CoordinatorEpoch: max(producer.CoordinatorEpoch, 0)}
		marker := protocol.AppendMarker(nil, producer.ProducerID, producer.Epoch, abort, timestampMs)
		info, err := p.log.Append(marker, leaderEpoch, logstore.OriginCoordinator, -1)
		if err != nil {
			return err
		}
		p.onLeaderAppend(info.LastOffset+1, leaderEpoch, nil)
	}
	return nil
}

// IsSettledAt reports whether this replica leads in leaderEpoch, its log ends at logEnd, at least
// min.insync.replicas are in sync, and each has exactly that log.
func (p *Partition) IsSettledAt(logEnd int64, leaderEpoch int32) bool {
	p.mu.RLock()
	defer p.mu.RUnlock()
	role := p.role.Load()
	return role.checkLeader(leaderEpoch) == nil && role.epochStarted && p.log.LogEndOffset() == logEnd &&
		!p.log.NeedsFlush(logEnd) && p.isr.isSettled(logEnd)
}
