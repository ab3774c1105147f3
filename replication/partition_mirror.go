package replication

import (
	"minikafka/logstore"
	"minikafka/protocol"
)

// This file holds the writes to a topic that is a copy: a mirror or a restore.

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

// CopyWriter writes to the leader of a copy in one leader epoch. Its writes return the errors of Partition.CheckEpoch,
// an ErrNotLeader while the leader waits for a peer, or a logstore error.
type CopyWriter struct {
	p           *Partition
	leaderEpoch int32
}

// CopyWriter returns the writer for leaderEpoch.
func (p *Partition) CopyWriter(leaderEpoch int32) CopyWriter { return CopyWriter{p, leaderEpoch} }

// withLock calls write with diskMu held if op is admitted.
func (w CopyWriter) withLock(op operation, write func() error) error {
	p := w.p
	if err := p.admit(opBeginWrite, p.role.Load(), w.leaderEpoch); err != nil {
		return err
	}
	p.diskMu.Lock()
	defer p.diskMu.Unlock()
	if err := p.startLeaderEpochLocked(); err != nil {
		return err
	}
	if err := p.admit(op, p.role.Load(), w.leaderEpoch); err != nil {
		return err
	}
	return write()
}

// Append appends complete source batches, keeping their offsets. They must carry the writer's leader epoch
// and local producer IDs.
func (w CopyWriter) Append(batches []byte) error {
	return w.withLock(opCopy, func() error { return w.appendLocked(batches) })
}

func (w CopyWriter) appendLocked(batches []byte) error {
	p := w.p
	opts := logstore.AppendOptions{Origin: logstore.OriginReplication, CanRetry: true}
	info, err := p.log.AppendWithOptions(opts, batches, w.leaderEpoch, -1)
	if err != nil {
		return err
	}
	p.AddStat(MessagesIn, info.LastOffset-info.FirstOffset+1)
	p.AddStat(BytesIn, int64(len(batches)))
	p.onLeaderAppend(info.LastOffset+1, w.leaderEpoch, nil)
	return nil
}

// RestartAt empties the log and restarts it at offset, which must be above the log end offset. The
// followers do the same when their fetches are out of range.
func (w CopyWriter) RestartAt(offset int64) error {
	return w.withLock(opCopy, func() error { return w.restartLocked(offset) })
}

func (w CopyWriter) restartLocked(offset int64) error {
	p := w.p
	if err := p.truncateLocked(offset, true); err != nil {
		return err
	}
	if err := p.log.AssignEpoch(w.leaderEpoch, offset); err != nil {
		return err
	}
	p.withLeaderLock(func(p *Partition) {
		if p.isr.leaderEpoch == w.leaderEpoch {
			p.isr.restartAt(offset)
		}
	})
	p.watchers.wake(nil)
	return nil
}

// AdvanceStart raises the log start offset to the source's, or to the high watermark if that is
// lower.
func (w CopyWriter) AdvanceStart(offset int64) error {
	p := w.p
	offset = min(offset, p.log.HighWatermark())
	if offset <= p.log.LogStartOffset() {
		return nil
	}
	return w.withLock(opCopy, func() error {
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

// AbortTransactions appends an abort marker with the given timestamp for each open transaction.
// The markers keep the producer's epochs, so they are also valid when a failback copies them to the
// source.
func (w CopyWriter) AbortTransactions(timestampMs int64) error {
	return w.withLock(opCopy, func() error { return w.abortTransactionsLocked(timestampMs) })
}

func (w CopyWriter) abortTransactionsLocked(timestampMs int64) error {
	p := w.p
	for _, producer := range p.log.ActiveProducers() {
		if producer.CurrentTxnStartOffset < 0 {
			continue
		}
		abort := protocol.Marker{CoordinatorEpoch: max(producer.CoordinatorEpoch, 0)}
		marker := protocol.AppendMarker(nil, producer.ProducerID, producer.Epoch, abort, timestampMs)
		info, err := p.log.Append(marker, w.leaderEpoch, logstore.OriginCoordinator, -1)
		if err != nil {
			return err
		}
		p.onLeaderAppend(info.LastOffset+1, w.leaderEpoch, nil)
	}
	return nil
}

// IsSettledAt reports whether this replica leads in the writer's epoch, its log ends at logEnd, at least
// min.insync.replicas are in sync, and each has exactly that log.
func (w CopyWriter) IsSettledAt(logEnd int64) bool {
	p := w.p
	p.mu.RLock()
	defer p.mu.RUnlock()
	role := p.role.Load()
	if role.checkLeader(w.leaderEpoch) != nil || !role.epochStarted {
		return false
	}
	return p.log.LogEndOffset() == logEnd && !p.log.NeedsFlush(logEnd) && p.isr.isSettled(logEnd)
}
