package replication

import (
	"fmt"

	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/logstore"
	"minikafka/protocol"
)

// This file enforces the mirror state of a topic and holds the Partition methods that package
// mirror uses (ADR 0025). The state is part of the replica's role, because it changes only together
// with the leader epoch. A write that names its leader epoch therefore cannot reach another state.

// MirrorState returns the mirror state of a topic, or nil if the topic is writable. If the state is
// invalid, for example because a newer version wrote it, MirrorState returns Paused and an error.
func MirrorState(image *metadata.Image, topic string) (*mirrorspec.Topic, error) {
	configs := image.Configs(metadata.Resource{Type: metadata.ResourceTopic, Name: topic})
	if configs[mirrorspec.TopicKey] == "" {
		return nil, nil
	}
	t, err := mirrorspec.ParseTopic(configs)
	switch {
	case err != nil:
		return &mirrorspec.Topic{State: mirrorspec.Paused}, err
	case !t.State.ReadOnly():
		return nil, nil
	}
	return &t, nil
}

func (r *replicaRole) isCopy() bool { return r.mirror != nil && r.mirror.State.IsCopy() }

func (r *replicaRole) isTruncating() bool {
	return r.mirror != nil && r.mirror.State == mirrorspec.Truncating
}

// readOnlyError returns ErrReadOnly with the reason and the fix. r.mirror must not be nil.
func (r *replicaRole) readOnlyError() error {
	if r.mirror.State == mirrorspec.Restoring {
		return fmt.Errorf("%w: it is being restored; wait for the restore, or see `minikafka topic show`", ErrReadOnly)
	}
	if !r.isCopy() {
		return fmt.Errorf(
			"%w: it is frozen for a switch-over; write to the other cluster, or run `minikafka mirror unfreeze`",
			ErrReadOnly)
	}
	return fmt.Errorf(
		"%w: it belongs to mirror %s (state %s); write to the source cluster, or promote or fail over the mirror",
		ErrReadOnly, r.mirror.Mirror, r.mirror.State)
}

// interceptReadOnlyAppend reports whether an append to a read-only topic must not reach the log, and
// its result if so. A transaction marker for a copy succeeds without being written: it would take
// the offset of a source record, and a coordinator retries a rejected marker forever.
func (r *replicaRole) interceptReadOnlyAppend(req *AppendRequest) (handled bool, err error) {
	if err := r.checkLeader(req.requiredLeaderEpoch()); err != nil {
		return true, err
	}
	if b, _, err := protocol.NextBatch(req.Batch); err == nil && req.Internal && b.IsControl() {
		return r.isCopy(), nil
	}
	return true, r.readOnlyError()
}

// truncateToCut performs the truncation of the state Truncating. Every leader repeats it before it
// starts its epoch, and the followers then truncate as they do after any election. The caller holds
// diskMu exclusively.
func (p *Partition) truncateToCut(role *replicaRole) error {
	if !role.isTruncating() {
		return nil
	}
	cut := role.mirror.Cut(p.tp.Partition)
	if cut == mirrorspec.NoCut || cut >= p.log.LogEndOffset() {
		return nil
	}
	p.logger.Warn("truncating log to resume mirroring", "topic", p.tp.Topic, "partition", p.tp.Partition,
		"mirror", role.mirror.Mirror, "to", cut, "logEndOffset", p.log.LogEndOffset())
	return p.truncateLocked(cut, false)
}

// writeCopy calls write with diskMu held if this replica leads a copy in leaderEpoch.
func (p *Partition) writeCopy(leaderEpoch int32, write func() error) error {
	p.diskMu.Lock()
	defer p.diskMu.Unlock()
	if err := p.startLeaderEpochLocked(); err != nil {
		return err
	}
	role := p.role.Load()
	if err := role.checkLeader(leaderEpoch); err != nil {
		return err
	}
	if !role.isCopy() {
		return ErrFencedLeaderEpoch
	}
	return write()
}

// AppendCopied appends complete source batches, keeping their offsets. They must carry leaderEpoch
// and local producer IDs. It returns the errors of CheckEpoch or a logstore error.
func (p *Partition) AppendCopied(batches []byte, leaderEpoch int32) error {
	return p.writeCopy(leaderEpoch, func() error { return p.appendCopiedLocked(batches, leaderEpoch) })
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
	return p.writeCopy(leaderEpoch, func() error { return p.restartLocked(offset, leaderEpoch) })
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
	return p.writeCopy(leaderEpoch, func() error {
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
	if role.isCopy() {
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
	return p.writeCopy(leaderEpoch, func() error { return p.abortTransactionsLocked(timestampMs, leaderEpoch) })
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
