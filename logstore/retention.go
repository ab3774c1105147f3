package logstore

import (
	"fmt"
	"time"

	"minikafka/internal/lib/invariant"
	"minikafka/logstore/internal/layout"
	"minikafka/logstore/internal/segmentfile"
)

// IncrementLogStartOffset advances the log start offset (DeleteRecords). Segments entirely below it
// are deleted at the next retention check, or immediately for a standalone log. It returns
// ErrOffsetOutOfRange if offset is above the high watermark.
func (l *Log) IncrementLogStartOffset(offset int64) error {
	if err := l.advanceLogStart(offset); err != nil {
		return err
	}
	if l.env.standalone {
		return l.DeleteOldSegments()
	}
	l.env.onLogStartChange()
	return nil
}

func (l *Log) advanceLogStart(offset int64) error {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	if err := l.checkOnline(); err != nil {
		return err
	}
	if hw := l.highWatermark.Load(); offset > hw {
		return fmt.Errorf("%w: %d is above the high watermark %d", ErrOffsetOutOfRange, offset, hw)
	}
	l.advanceLogStartLocked(offset)
	return nil
}

// advanceLogStartLocked raises the log start offset. The caller must hold appendMu.
func (l *Log) advanceLogStartLocked(offset int64) {
	if offset <= l.logStart.Load() {
		return
	}
	if invariant.Enabled {
		end := l.leo.Load()
		invariant.Check(offset <= end, "log start offset %d of %s is above the log end %d", offset, l.tp, end)
	}
	l.logStart.Store(offset)
	l.manifest.current.Store(false)
	l.epochs.TruncateFromStartInMemory(offset)
	l.publishUnstableTxns()
}

// DeleteOldSegments deletes the oldest segments that are below the log start offset or, with
// cleanup.policy=delete, exceed retention.bytes or retention.ms. It stops at the first retained
// segment and never deletes past the high watermark.
func (l *Log) DeleteOldSegments() error {
	l.flushMu.Lock() // Holding flushMu prevents compaction from replacing segments concurrently.
	defer l.flushMu.Unlock()
	l.appendMu.Lock()
	n, err := l.countDeletableSegments()
	l.appendMu.Unlock()
	if err != nil || n == 0 {
		return err
	}
	// Removing the manifest syncs the directory, which must not block appends.
	if err := l.removeManifest(); err != nil {
		return err
	}
	if err := l.removeDeletableSegments(); err != nil {
		return err
	}
	return l.saveManifest()
}

// removeDeletableSegments implements DeleteOldSegments. The caller must hold flushMu, so that only a roll can change
// the segments between the steps.
func (l *Log) removeDeletableSegments() error {
	n, err := l.sealDeletableSegments()
	if err != nil || n == 0 {
		return err
	}
	// This sync must not block appends either.
	if err := l.syncProducerSnapshot(l.segments()[n].base); err != nil {
		return err
	}
	return l.removeOldestSegments(n)
}

// sealDeletableSegments returns the number of leading segments to delete, after a roll if they include the active one.
func (l *Log) sealDeletableSegments() (int, error) {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	n, err := l.countDeletableSegments()
	if err != nil || n == 0 {
		return 0, err
	}
	switch {
	case n < len(l.segments()):
	case n > 1 && l.DirFull():
		n-- // A roll needs space, so the active segment is left for the next check.
	default:
		// All segments are deletable, so the log needs a new active one. While deleting is
		// positive, the roll may use the last reserve files of a full disk.
		l.logDir().health.deleting.Add(1)
		err := l.roll(l.leo.Load())
		l.logDir().health.deleting.Add(-1)
		if err != nil {
			return 0, err
		}
	}
	return n, nil
}

// removeOldestSegments deletes the first n segments, which must be inactive. The caller must hold flushMu.
func (l *Log) removeOldestSegments(n int) error {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	if err := l.checkOnline(); err != nil {
		return err
	}
	segments := l.segments()
	removed, keep := segments[:n], segments[n:]
	l.logger.Info("deleting old segments", "segments", n, "from", removed[0].base, "logStartOffset", keep[0].base)
	// The log start offset is ahead of the first segment after DeleteRecords, or on a follower.
	deleted := l.logStart.Load() > removed[0].base
	l.advanceLogStartLocked(keep[0].base)
	l.setSegments(keep)
	if err := l.removeSegments(removed, l.config.Load().FileDeleteDelay); err != nil {
		return err
	}
	if deleted || l.recoveryPoint.Load() < keep[0].base {
		// Make the deletion durable. Otherwise deleted records could reappear after the log start
		// checkpoint drops its entry, or a partly written segment could reappear before flushed
		// data.
		if err := l.fs.SyncDir(l.path().get()); err != nil {
			return l.handleIOError("deleting a segment of", err)
		}
	}
	for _, s := range removed {
		if s.base == 0 {
			continue // There is no producer snapshot at offset 0.
		}
		if err := l.snapshots().remove([]int64{s.base}, nil /* keep */); err != nil {
			return l.handleIOError("deleting a producer snapshot of", err)
		}
	}
	return nil
}

// countDeletableSegments returns the number of leading segments that retention can delete.
// A segment must be below the high watermark and must not be the empty active segment. It must also:
//
//   - end at or below the log start offset; or
//   - fit in the bytes by which the log exceeds retention.bytes; or
//   - be older than retention.ms, by a trusted clock.
func (l *Log) countDeletableSegments() (int, error) {
	if err := l.checkOnline(); err != nil {
		return 0, err
	}
	c := l.config.Load()
	segments := l.segments()
	hw := l.highWatermark.Load()
	now := l.clock.Now()
	excess := int64(-1)
	if c.CleanupDelete && c.RetentionBytes >= 0 {
		excess = l.SizeBytes() - c.RetentionBytes
	}
	deletesByAge := c.CleanupDelete && c.RetentionMs >= 0 && l.env.isClockTrusted()
	for i, s := range segments {
		end := l.leo.Load()
		active := i == len(segments)-1
		if !active {
			end = segments[i+1].base
		}
		activeIsEmpty := active && s.size.Load() == 0
		if hw < end || activeIsEmpty {
			return i, nil
		}
		// On a full disk, no append would ever roll the active segment.
		isFinished := !active || l.DirFull()
		belowLogStart := isFinished && end <= l.logStart.Load()
		tooBig := excess >= 0 && excess >= s.size.Load()
		tooOld := false
		if !belowLogStart && !tooBig && deletesByAge {
			var err error
			// The log start offset would also pass any missing records that follow s.
			newest := segments[max(i, segments.floor(l.SkipMissing(end-1)))]
			tooOld, err = l.isSegmentOlderThan(newest, now.Add(-c.RetentionMs))
			if err != nil {
				return 0, err
			}
		}
		if !belowLogStart && !tooBig && !tooOld {
			return i, nil
		}
		excess -= s.size.Load()
	}
	return len(segments), nil
}

// isSegmentOlderThan compares the segment's largest timestamp, or its modification time if it has
// none, with limit.
func (l *Log) isSegmentOlderThan(s *segment, limit time.Time) (bool, error) {
	ts, err := s.largestTimestamp()
	if err != nil {
		return false, l.handleReadError(err)
	}
	if ts < 0 && s.size.Load() == segmentfile.HeaderSize && !l.config.Load().CleanupCompact {
		if h, err := s.headerAt(s.base); err == nil && h.Magic == 2 {
			return true, nil // It has only a filler (salvage.go), and must not delay the deletion of later segments.
		}
	}
	if ts < 0 {
		info, err := l.fs.Stat(s.filePath(layout.LogSuffix))
		if err != nil {
			return false, l.handleIOError("reading", err)
		}
		ts = info.ModTime().UnixMilli()
	}
	return l.toClockTime(ts) < limit.UnixMilli(), nil
}
