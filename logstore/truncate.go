package logstore

import "slices"

// TruncateTo removes offsets >= offset. The log may end below it then, and begins anew where compaction has been above it.
func (l *Log) TruncateTo(offset int64) error {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	if end := l.leo.Load(); offset >= end {
		return l.truncateEpochs(end)
	}
	l.logger.Info("truncating", "to", offset, "logEndOffset", l.leo.Load())
	segments := l.segments()
	defer l.cutting()()
	if offset < segments[0].base || offset < l.cleanedTo.Load() {
		// Of a key whose last record goes, compaction has removed those before it: the new leader has them.
		start := min(offset, l.logStart.Load())
		return l.startAt(start, start)
	}
	keep := segments[:segments.floor(offset)+1]
	cut, err := keep.active().boundary(offset)
	if err == nil {
		err = l.loadAborted(keep.active())
	}
	if err != nil {
		return l.readFailed(err)
	}
	// Offsets may be missing before the cut, and the log then ends below it. Recovery reads the whole segment in any case.
	onDisk := l.recoveryPoint.Load()
	if err := l.lowerPoints(keep.active().base, cut, offset); err != nil {
		return err
	}
	gone := slices.Clone(segments[len(keep):])
	slices.Reverse(gone) // newest first, so that a crash leaves a log without a hole
	l.list.Store(&keep)
	l.leo.Store(offset)
	l.highWatermark.Store(min(l.highWatermark.Load(), offset))
	if err := l.removeSegments(gone, l.config.Load().FileDeleteDelay); err != nil {
		return err
	}
	if len(gone) > 0 { // else a crash could bring them back behind the cut
		if err := l.fs.SyncDir(l.path().get()); err != nil {
			return l.ioFailed("truncating", err)
		}
	}
	// The cut is synced; what lies before it must not be behind that, or a power failure leaves a hole.
	for _, s := range keep[keep.floor(l.recoveryPoint.Load()) : len(keep)-1] {
		if err := s.sync(true); err != nil {
			return l.ioFailed("flushing", err)
		}
	}
	end, err := keep.active().truncate(offset, l.config.Load().SegmentIndexBytes)
	if err != nil {
		return l.truncateFailed(keep.active(), err)
	}
	// A batch that only reaches over offset is gone whole: the log ends where what is left ends, so that
	// a restart finds the same end.
	offset = max(end, l.logStart.Load())
	l.leo.Store(offset)
	l.highWatermark.Store(min(l.highWatermark.Load(), offset))
	l.recoveryPoint.Store(min(onDisk, offset))
	if err := l.truncateEpochs(offset); err != nil {
		return err
	}
	if err := l.reloadProducers(); err != nil {
		return l.truncateFailed(keep.active(), err)
	}
	return nil
}

// truncateFailed sorts what went wrong when records were half gone. Indexes were made anew by then: if it is not the
// disk, the batches themselves are damaged, and this log alone is offline.
func (l *Log) truncateFailed(s *segment, err error) error {
	if !rebuildable(err) {
		return l.ioFailed("truncating", err)
	}
	corrupt := &CorruptError{File: s.filePath(logSuffix), Offset: s.base, Cause: err, Reason: "found while truncating"}
	l.markCorrupt(corrupt)
	return l.usable()
}

func (l *Log) truncateEpochs(end int64) error {
	if err := l.epochs.truncateFromEnd(end); err != nil {
		return l.ioFailed("truncating the leader epochs of", err)
	}
	return nil
}

// cutting tells readers and the cleaner that records are being cut off, until done is called. Caller holds both
// mutexes.
func (l *Log) cutting() (done func()) {
	l.cuts.Add(1)
	return func() { l.cuts.Add(1) }
}

// TruncateFullyAndStartAt empties the log.
func (l *Log) TruncateFullyAndStartAt(offset int64) error {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	defer l.cutting()()
	l.logger.Info("truncating fully", "startingAt", offset, "logEndOffset", l.leo.Load())
	return l.startAt(offset, offset)
}

// startAt replaces all segments by an empty one at base. logStart may be above base: then the first batch
// is still to come and begins below the log start. Caller holds both mutexes.
func (l *Log) startAt(base, logStart int64) error {
	if err := l.lowerPoints(0, 0, logStart); err != nil { // half way there are no segments at all
		return err
	}
	gone := slices.Clone(l.segments())
	slices.Reverse(gone)
	if err := l.removeSegments(gone, 0); err != nil {
		return err
	}
	s, err := l.createSegment(base)
	if err != nil {
		return l.ioFailed("creating a segment of", err)
	}
	if err := l.epochs.clear(); err != nil {
		return l.ioFailed("clearing the leader epochs of", err)
	}
	l.list.Store(&segmentList{s})
	l.leo.Store(base)
	l.logStart.Store(logStart)
	l.highWatermark.Store(logStart)
	return l.clearProducers() // the recovery point stays below: the new segment's name is on disk with the next flush
}

// lowerPoints puts lower points on disk before what they covered goes away: else recovery would miss
// records that the old recovery point calls safe, and compaction miss keys that the old one calls clean. Below the old
// log start a restart would take new records for deleted ones. Caller holds both mutexes.
func (l *Log) lowerPoints(recovery, cleaned, logStart int64) error {
	if l.logStart.Load() > logStart {
		l.logStart.Store(logStart)
		if l.bg != nil {
			if err := l.bg.store.checkpoint(l.disk(), logStartFile); err != nil {
				return err
			}
		}
	}
	if l.cleanedTo.Load() > cleaned {
		l.cleanedTo.Store(cleaned)
		if l.bg != nil {
			if err := l.bg.store.checkpoint(l.disk(), cleanerFile); err != nil {
				return err
			}
		}
	}
	if l.recoveryPoint.Load() <= recovery {
		return nil
	}
	l.recoveryPoint.Store(recovery)
	if l.bg == nil {
		return nil
	}
	return l.bg.checkpointRecoveryPoints(l.disk())
}
