package logstore

import (
	"slices"

	"minikafka/logstore/internal/layout"
)

// Disposal selects what a truncation does with the records that it removes (setaside.go).
type Disposal int8

// The disposals of truncated records.
const (
	Discard Disposal = iota
	// SetAside keeps the records in files that Store.SetAsideFiles lists, and writes a loss report. If there is no
	// space for them, Truncate returns ErrDiskFull and truncates nothing.
	SetAside
	// KeepDiverged keeps the records for seven days, as long as the disk has space for them.
	KeepDiverged
)

// Truncate removes all records at or above offset. The new log end offset may be lower than
// offset. Truncating into the compacted range empties the log.
func (l *Log) Truncate(offset int64, d Disposal) error {
	switch d {
	case SetAside:
		return l.truncateAndKeep(offset, setAsideSuffix)
	case KeepDiverged:
		return l.truncateAndKeepDiverged(offset)
	case Discard:
	}
	if l.dropUnsavedEpochs(offset) {
		return nil
	}
	defer l.lockWrites()()
	return l.truncateToLocked(offset)
}

// dropUnsavedEpochs reports whether a truncation to offset removes only a leader epoch that has no records
// and is not on disk, and if so performs it. A former leader of an idle partition then needs no fsync to
// become a follower, and does not wait for a flush that may be stalled.
func (l *Log) dropUnsavedEpochs(offset int64) bool {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	end := l.leo.Load()
	return offset >= end && l.checkOnline() == nil && l.epochs.TruncateFromEndInMemory(end)
}

// truncateToLocked implements Discard. The caller must hold flushMu and appendMu.
// The cases are:
//
//   - offset is at or beyond the log end offset. Only leader epochs are removed.
//   - offset is below the first segment or in the compacted range. The log is emptied.
//   - Otherwise the checkpoints are lowered, the later segments are deleted, the segment that contains
//     offset is truncated, and the leader epochs and the producer state follow, in that order.
func (l *Log) truncateToLocked(offset int64) error {
	if err := l.checkOnline(); err != nil {
		return err
	}
	if end := l.leo.Load(); offset >= end {
		return l.truncateEpochs(end)
	}
	l.logger.Info("truncating log", "to", offset, "logEndOffset", l.leo.Load())
	if err := l.leaveJournal(); err != nil {
		return err
	}
	// Otherwise a crash during the truncation would look like a loss.
	if err := l.removeLogEndEvidence(offset); err != nil {
		return err
	}
	segments := l.segments()
	defer l.beginTruncation()()
	if offset < segments[0].base || offset < l.cleanedTo.Load() {
		// Compaction may have removed older values of the truncated keys, so refetch everything.
		start := min(offset, l.logStart.Load())
		return l.resetTo(start, start)
	}
	keep := segments[:segments.floor(offset)+1]
	batchBase, err := keep.active().batchBaseOffset(offset)
	if err != nil {
		return l.handleReadError(err)
	}
	if err := l.ensureTxnIndex(keep.active()); err != nil {
		return l.handleReadError(err)
	}
	recoveryPoint := l.recoveryPoint.Load()
	journaledEnd := l.journaledEnd.Load()
	saved := l.logDir().checkpointedOffset(layout.RecoveryPointFile, l.tp)
	if err := l.lowerCheckpoints(keep.active().safeRecoveryPoint(saved, offset), batchBase, offset); err != nil {
		return err
	}
	removed := slices.Clone(segments[len(keep):])
	slices.Reverse(removed) // Delete the newest first so that a crash leaves no gap.
	l.setSegments(keep)
	l.leo.Store(offset)
	l.highWatermark.Store(min(l.highWatermark.Load(), offset))
	if err := l.removeSegments(removed, l.config.Load().FileDeleteDelay); err != nil {
		return err
	}
	if len(removed) > 0 { // Sync, or a crash could restore the deleted segments.
		if err := l.fs.SyncDir(l.path().get()); err != nil {
			return l.handleIOError("truncating", err)
		}
	}
	// Sync earlier segments before the truncated one, or a power failure could leave a gap.
	for _, s := range keep[keep.floor(l.recoveryPoint.Load()) : len(keep)-1] {
		if err := s.sync(true /* indexes */); err != nil {
			return l.handleIOError("flushing", err)
		}
	}
	end, err := keep.active().truncate(offset, l.config.Load().SegmentIndexBytes)
	if err != nil {
		return l.handleTruncateError(keep.active(), err)
	}
	// A batch that spans offset is removed entirely. Use the end of the remaining data as the log
	// end offset, as a restart would.
	offset = max(end, l.logStart.Load())
	l.leo.Store(offset)
	l.highWatermark.Store(min(l.highWatermark.Load(), offset))
	l.recoveryPoint.Store(min(recoveryPoint, offset))
	l.journaledEnd.Store(min(journaledEnd, offset))
	l.assertOffsets()
	if err := l.truncateEpochs(offset); err != nil {
		return err
	}
	if err := l.reloadProducers(); err != nil {
		return l.handleTruncateError(keep.active(), err)
	}
	return nil
}

// safeRecoveryPoint returns a recovery point that is at most the log end offset after s is truncated to offset.
// That is saved, the checkpointed one, if the batch before it remains: a checkpoint write takes time proportional
// to the number of logs. Otherwise it is the base offset of s, because with offset gaps the log may end below offset.
func (s *segment) safeRecoveryPoint(saved, offset int64) int64 {
	if h, err := s.headerAt(max(saved-1, s.base)); err == nil && h.LastOffset < offset {
		return max(saved, s.base)
	}
	return s.base
}

// removeLogEndEvidence durably deletes the files that would make an interrupted truncation to offset look
// like a loss. The metadata log has no manifest, and the controller checks its producer snapshots instead.
func (l *Log) removeLogEndEvidence(offset int64) error {
	if !l.env.standalone {
		return l.removeManifest()
	}
	if err := l.removeSnapshotsAbove(offset); err != nil {
		return l.handleIOError("deleting the producer snapshots of", err)
	}
	return nil
}

// removeSnapshotsAbove durably deletes the producer snapshots above offset.
func (l *Log) removeSnapshotsAbove(offset int64) error {
	snapshots, err := l.snapshots().list()
	if err != nil {
		return err
	}
	if len(snapshots) == 0 || snapshots[len(snapshots)-1] <= offset {
		return nil
	}
	l.lastSnapshot = -1
	if err := l.snapshots().remove(snapshots, func(at int64) bool { return at <= offset }); err != nil {
		return err
	}
	return l.fs.SyncDir(l.path().get())
}

// handleTruncateError handles an error partway through a truncation. The indexes have already been
// rebuilt, so a format error means that the batches are corrupt, and only this log is taken
// offline.
func (l *Log) handleTruncateError(s *segment, err error) error {
	if !needsIndexRebuild(err) {
		return l.handleIOError("truncating", err)
	}
	corrupt := &CorruptError{
		File: s.filePath(layout.LogSuffix), Offset: s.base, Cause: err, Reason: "found while truncating",
	}
	l.markCorrupt(corrupt)
	return l.checkOnline()
}

func (l *Log) truncateEpochs(end int64) error {
	if err := l.epochs.TruncateFromEnd(end); err != nil {
		return l.handleIOError("truncating the leader epochs of", err)
	}
	return nil
}

// beginTruncation signals to readers and the cleaner that a truncation is in progress until done is
// called. The caller must hold flushMu and appendMu.
func (l *Log) beginTruncation() (done func()) {
	l.truncationSeq.Add(1)
	return func() { l.truncationSeq.Add(1) }
}

// TruncateFullyAndStartAt deletes all records and restarts the log at offset.
func (l *Log) TruncateFullyAndStartAt(offset int64) error {
	defer l.lockWrites()()
	if err := l.checkOnline(); err != nil {
		return err
	}
	defer l.beginTruncation()()
	l.logger.Info("truncating entire log", "startingAt", offset, "logEndOffset", l.leo.Load())
	return l.resetTo(offset, offset)
}

// resetTo replaces all segments with an empty one at base. logStart may exceed base if the next
// batch spans the log start offset. The caller must hold flushMu and appendMu.
func (l *Log) resetTo(base, logStart int64) error {
	if err := l.leaveJournal(); err != nil {
		return err
	}
	if err := l.removeLogEndEvidence(base); err != nil {
		return err
	}
	// Lower the recovery point to 0 first, because a crash during the reset can leave no segments.
	if err := l.lowerCheckpoints(0 /* recovery */, 0 /* cleaned */, logStart); err != nil {
		return err
	}
	oldest := l.segments()[:1]
	later := slices.Clone(l.segments()[1:])
	slices.Reverse(later)
	if err := l.removeSegments(later, 0 /* delay */); err != nil {
		return err
	}
	// A log without segments has lost records unless its checkpointed high watermark is 0. Until now, the
	// high watermark showed a restarted follower which of the later segments to set aside as committed.
	l.resetting.Store(true)
	defer l.resetting.Store(false)
	if err := l.checkpointResetHighWatermark(); err != nil {
		return err
	}
	if err := l.removeSegments(oldest, 0 /* delay */); err != nil {
		return err
	}
	s, err := l.createSegment(base)
	if err != nil {
		return l.handleIOError("creating a segment of", err)
	}
	if err := l.epochs.Clear(); err != nil {
		return l.handleIOError("clearing the leader epochs of", err)
	}
	l.setSegments(segmentList{s})
	l.leo.Store(base)
	l.logStart.Store(logStart)
	l.highWatermark.Store(logStart)
	// The recovery point stays low until the next flush makes the new segment durable.
	return l.clearProducers()
}

// checkpointResetHighWatermark writes the high watermark checkpoint of a log that is resetting. It does not wait
// for disk space, which the reset frees. On a full disk, a kill during the reset is therefore reported as a loss.
func (l *Log) checkpointResetHighWatermark() error {
	if l.logDir().checkpointedOffset(layout.HighWatermarkFile, l.tp) == 0 {
		return nil
	}
	if err := l.env.writeCheckpoint(l.logDir(), layout.HighWatermarkFile, true); !isExhaustion(err) {
		return err
	}
	return nil
}

// lowerCheckpoints durably lowers the recovery point, cleaner checkpoint and log start offset
// before a truncation. With stale values, recovery would report lost records, compaction would skip
// dirty keys, and new records would appear deleted. The caller must hold flushMu and appendMu.
func (l *Log) lowerCheckpoints(recovery, cleaned, logStart int64) error {
	l.assertLeftJournal("truncating")
	l.flushedStart.Store(min(l.flushedStart.Load(), logStart))
	l.journaledEnd.Store(min(l.journaledEnd.Load(), recovery))
	if l.logStart.Load() > logStart {
		l.logStart.Store(logStart)
		if err := l.env.writeCheckpoint(l.logDir(), layout.LogStartFile, false); err != nil {
			return err
		}
	}
	if l.cleanedTo.Load() > cleaned {
		l.cleanedTo.Store(cleaned)
		if err := l.env.writeCheckpoint(l.logDir(), layout.CleanerFile, false); err != nil {
			return err
		}
	}
	if l.recoveryPoint.Load() <= recovery {
		return nil
	}
	l.recoveryPoint.Store(recovery)
	// checkpointedOffset waits for a write in progress, and later writes see the new value.
	if l.logDir().checkpointedOffset(layout.RecoveryPointFile, l.tp) <= recovery {
		return nil
	}
	return l.env.writeCheckpoint(l.logDir(), layout.RecoveryPointFile, false)
}
