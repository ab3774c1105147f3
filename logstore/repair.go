package logstore

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"slices"

	"minikafka/internal/lib/vfs"
	"minikafka/logstore/internal/layout"
	"minikafka/logstore/internal/segmentfile"
	"minikafka/protocol"
)

// Repair overwrites the first corrupt range with the same batches from another replica, or stores them in
// new segments if the range is missing. batches must have been fetched at Corruption.FetchOffset. All
// other bytes stay in place, so a repair that is interrupted, or that depends on a replica which is corrupt
// elsewhere, loses nothing. An offset gap is accepted if the other replica has no records in it either.
//
// It returns ErrNeedsNewLog if the log must be replaced instead, because the other replica's batches differ
// after compaction or divergence. After any other error, or if batches is empty, the caller must retry.
func (l *Log) Repair(batches []byte) error {
	l.flushMu.Lock() // Exclude truncation, retention and segment swaps.
	defer l.flushMu.Unlock()
	if err := l.checkOnline(); err != nil {
		return err
	}
	ranges := l.corruption.list()
	segments := l.segments()
	if len(ranges) == 0 {
		return nil
	}
	if _, _, err := protocol.NextBatch(batches); errors.Is(err, protocol.ErrShortBatch) {
		return nil
	}
	if err := l.leaveJournal(); err != nil { // An entry may repeat the corrupt bytes as its anchor.
		return err
	}
	c := ranges[0]
	if c.isGap() {
		return l.repairGap(c, batches)
	}
	i := slices.Index(segments, c.segment)
	isOutdated := i < 0 || c.truncationSeq != l.truncationSeq.Load()
	needsNewLog := func(c Corruption) bool { return !c.isRepairable() && !c.IsMissing() }
	if isOutdated || slices.ContainsFunc(ranges, needsNewLog) {
		return ErrNeedsNewLog
	}
	written, err := l.overwriteRange(&c, batches)
	if err != nil {
		return err
	}
	if written == 0 {
		return ErrNeedsNewLog
	}

	// Verifying up to the old end finds the remainder of a range that exceeds one fetch.
	v := segmentVerifier{segment: c.segment, epochs: l.epochs.Entries()}
	v.size, v.endOffset = l.visibleBounds(c.segment)
	if i+1 < len(segments) {
		v.endOffset = segments[i+1].base
	}
	r, err := v.verify(c.Offset, c.endPosition-c.Position)
	if err != nil {
		return l.handleReadError(err)
	}
	overlapsPatch := func(left Corruption) bool {
		return left.Position < c.Position+written && left.endPosition > c.Position
	}
	if slices.ContainsFunc(r.corrupt, overlapsPatch) {
		return ErrNeedsNewLog
	}
	l.logger.Info("repaired corrupt records from another replica",
		"file", c.File, "position", c.Position, "offset", c.Offset, "bytes", written)
	l.env.integrity.repairs.Add(1)
	l.updateCorruption(func(ranges []Corruption) []Corruption { return c.replaceIn(ranges, r.corrupt) })
	return nil
}

// repairGap implements Repair for a range that has no bytes in the log. The caller holds flushMu.
// The first case that applies decides:
//
//   - The gap is below the log start offset, and is forgotten.
//   - The batches are invalid, and the caller must retry.
//   - The batches do not continue the log, the gap is inside a segment, a suspected gap turns out to
//     have records, or tombstones may be missing. The log must be replaced.
//   - The disk has no space for the records.
//   - Otherwise the gap is refilled, or accepted if the other replica has no records in it.
func (l *Log) repairGap(c Corruption, batches []byte) error {
	segments := l.segments()
	space := l.logDir().measureRepairSpace()
	// window resumes after the records that are already refilled. Its end position stops the patch
	// at the free space or at segment.bytes, but admits at least one batch.
	window := c
	window.Offset = c.FetchOffset()
	window.endPosition = c.Position + max(min(space, int64(l.config.Load().SegmentBytes)), 1)
	patch, next, err := l.selectReplacements(nil, &window, batches)
	followsValidBytes := c.Offset <= c.segment.base || c.Position == c.segment.size.Load()
	isBetweenSegments := followsValidBytes && segments[segments.floor(c.EndOffset)].base == c.EndOffset
	hasRecords := len(patch) > 0
	switch {
	case c.EndOffset <= l.logStart.Load():
		return l.moveGap(c, c.segment, c.EndOffset)
	case err != nil:
		return err
	case next == window.Offset:
		return ErrNeedsNewLog
	case c.IsMissing() && !isBetweenSegments:
		return ErrNeedsNewLog
	case hasRecords && !c.IsMissing():
		return ErrNeedsNewLog
	case hasRecords && l.redundancy.Load().HasHealthyPeer && l.mayLackTombstones(patch):
		return ErrNeedsNewLog // Replacing the log is safer.
	case hasRecords && space < 0:
		return ErrNoRepairSpace
	}
	if err := l.refill(c, patch, next); err != nil {
		return l.handleIOError("repairing", err)
	}
	return nil
}

// AcceptLoss continues without the offsets below end of the first range, which must be missing on every replica.
// It first writes a loss report. As in Kafka, the log then starts after lost first segments.
// If the caller can salvage the log instead, it does nothing where a transaction's marker may be lost.
func (l *Log) AcceptLoss(end int64, canSalvage bool) error {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	c := l.corruption.first()
	if c == nil || !c.IsMissing() {
		return nil
	}
	if c.Offset > c.segment.base && c.Position != c.segment.size.Load() {
		return nil // A segment that ends with an incomplete batch is corrupt.
	}
	start := max(c.FetchOffset(), l.logStart.Load())
	end = min(end, c.EndOffset)
	if start >= end {
		return nil
	}
	if undecided, _ := l.firstUndecided(-1 /* from */); canSalvage && undecided < math.MaxInt64 {
		return nil // The salvage also handles an error.
	}
	l.lossReports().reportRange(start, end, errNoIntactRecords)
	if start == l.logStart.Load() {
		return errors.Join(l.IncrementLogStartOffset(end), l.moveGap(*c, c.segment, end))
	}
	if err := l.refill(*c, nil /* patch */, end); err != nil {
		return l.handleIOError("repairing", err)
	}
	return nil
}

// mayLackTombstones reports whether either the log or patch may have a record whose tombstone or
// abort marker has expired in the other.
func (l *Log) mayLackTombstones(patch protocol.Batch) bool {
	config := l.config.Load()
	oldest := patch.MaxTimestamp()
	if first, err := l.segments()[0].readFirstTimestamp(); err == nil {
		oldest = min(oldest, first)
	}
	isOld := l.toClockTime(oldest) < l.clock.Now().Add(-config.DeleteRetentionMs).UnixMilli()
	return config.CleanupCompact && isOld
}

// refill stores patch, which has all remaining records of the gap c below offset next. A new segment stays part
// of the range until it is complete, so it is never read before that, and is written again after a crash.
// A call performs those of these steps that apply:
//
//  1. Create the segment, unless an earlier call did, or the gap stays empty and follows a segment.
//  2. Append patch to it. Return if the gap has further records that fit in the segment.
//  3. Complete the segment, and advance the start of the gap to next.
//
// The segment's refilledEnd is positive from step 1 until step 3, and otherwise 0.
func (l *Log) refill(c Corruption, patch protocol.Batch, next int64) (err error) {
	l.assertLeftJournal("refilling")
	s := c.segment
	config := l.config.Load()
	needsSegment := len(patch) > 0 || c.Offset <= s.base
	if needsSegment && s.refilledEnd.Load() == 0 {
		base := c.Offset
		if len(patch) > 0 {
			base = min(base, patch.BaseOffset()) // The log start offset can be inside a batch.
		}
		s, err = l.createSegment(base)
		if err != nil {
			return err
		}
		s.refilledEnd.Store(next)
		l.swapIn(s, nil /* group */)
		if c.segment.base == base {
			c.segment.log.close()
		}
		if err := l.moveGap(c, s, base); err != nil {
			return err
		}
	}
	if s.refilledEnd.Load() > 0 {
		if err := errors.Join(s.write(patch, false), s.indexAppended(patch, config.IndexIntervalBytes)); err != nil {
			return err
		}
		s.refilledEnd.Store(next)
		size := s.size.Add(int64(len(patch)))
		hasRoom := size < min(int64(config.SegmentBytes), 1<<30)
		if next < c.EndOffset && hasRoom {
			return nil
		}
		if err := l.completeRefill(s, next); err != nil {
			return err
		}
	}
	if len(patch) == 0 || config.CleanupCompact || l.cleanedTo.Load() >= 0 {
		l.cleanedTo.Store(l.logStart.Load()) // The log may have offset gaps, and records that later ones supersede.
		if err := l.env.writeCheckpoint(l.logDir(), layout.CleanerFile, false /* optional */); err != nil {
			return err
		}
	}
	l.logger.Info("repaired an offset gap", "offset", c.Offset, "endOffset", next)
	s.refilledEnd.Store(0)
	return l.moveGap(c, s, next)
}

// completeRefill durably writes the indexes of s, and the producer snapshot at its end offset.
func (l *Log) completeRefill(s *segment, end int64) error {
	txns, txnErr := l.rebuildTxnIndex(s)
	state, err := l.producersAt(end)
	if err := errors.Join(err, txnErr); err != nil {
		return err
	}
	s.indexMu.Lock()
	s.txnIndex = txns
	s.indexMu.Unlock()
	defer s.unloadIndexes()
	l.env.integrity.repairs.Add(1)
	return errors.Join(
		txns.Rewrite(),
		s.finalize(true),
		layout.WriteInPlace(l.fs, l.snapshots().path(end), state.EncodeSnapshot(), true),
		l.fs.SyncDir(l.path().get()),
	)
}

// moveGap makes the gap c start at offset, after the bytes of s. It forgets the gap if nothing remains.
func (l *Log) moveGap(c Corruption, s *segment, offset int64) error {
	l.updateCorruption(func(ranges []Corruption) []Corruption {
		ranges = slices.DeleteFunc(ranges, func(r Corruption) bool { return r.isGap() && r.EndOffset == c.EndOffset })
		if offset < c.EndOffset {
			ranges = append(ranges, newMissingRecords(s, s.size.Load(), offset, c.EndOffset))
		}
		return ranges
	})
	// The old manifest may list the missing segments, so it must not return after a power failure.
	return errors.Join(l.removeManifest(), l.saveManifest())
}

// replaceIn replaces the repaired range c in ranges by the corruption that remains in or next to it.
func (c *Corruption) replaceIn(ranges, remaining []Corruption) []Corruption {
	isRepaired := func(r Corruption) bool { return r.segment == c.segment && r.Position == c.Position }
	ranges = slices.DeleteFunc(ranges, isRepaired)
	for _, r := range remaining {
		r.truncationSeq = c.truncationSeq
		if !slices.ContainsFunc(ranges, r.isCoveredBy) {
			ranges = append(ranges, r)
		}
	}
	return ranges
}

// overwriteRange writes and syncs the batches that belong in c, and returns their size.
func (l *Log) overwriteRange(c *Corruption, batches []byte) (written int64, err error) {
	l.assertLeftJournal("overwriting batches of")
	f, err := c.segment.log.acquire()
	if err != nil {
		return 0, l.handleReadError(err)
	}
	defer c.segment.log.release()
	patch, _, err := l.selectReplacements(f, c, batches)
	if err != nil || len(patch) == 0 {
		return 0, err
	}
	if _, err := f.WriteAt(patch, c.Position); err != nil {
		return 0, l.handleIOError("repairing", err)
	}
	if err := f.Sync(); err != nil {
		return 0, l.handleIOError("repairing", err)
	}
	return int64(len(patch)), nil
}

// selectReplacements returns the fetched batches that replace the offsets of c below next. f is nil for a gap.
// The selection depends on the range:
//
//   - A gap takes the batches in its offset range and leader epochs, up to the first other one.
//   - Corrupt bytes of a log without compaction take the batches that continue exactly at next and fit.
//   - Corrupt bytes of a compacted log take only copies of the local batches, and skip the others.
func (l *Log) selectReplacements(f vfs.File, c *Corruption, batches []byte) (patch []byte, next int64, err error) {
	compacted := l.cleanedTo.Load() >= 0 || l.config.Load().CleanupCompact
	for next = c.Offset; c.Position+int64(len(patch)) < c.endPosition; {
		h, err := segmentfile.ParseHeader(batches, c.Position+int64(len(patch)))
		hasPartialBody := err == nil && h.Size > int64(len(batches))
		if hasPartialBody || errors.Is(err, segmentfile.ErrPartialBatch) {
			break
		}
		if err != nil || !segmentfile.ChecksumOK(batches[:h.Size]) {
			return nil, 0, fmt.Errorf("%w: the other replica sent an invalid batch after offset %d",
				protocol.ErrCorrupt, next-1)
		}
		b := batches[:h.Size]
		batches = batches[h.Size:]
		// Equal offsets and leader epochs imply equal records (KIP-101).
		epoch := l.EpochAt(h.BaseOffset)
		hasLocalEpoch := epoch < 0 || epoch == h.LeaderEpoch
		isInRange := h.LastOffset < c.EndOffset && hasLocalEpoch
		fits := isInRange && h.BaseOffset >= next && h.EndPosition() <= c.endPosition
		continuesExactly := fits && h.BaseOffset == next
		// The log start offset can be inside a batch.
		overlapsLog := h.BaseOffset < next && next > l.logStart.Load()
		switch {
		case c.isGap() && h.BaseOffset >= c.EndOffset:
			return patch, c.EndOffset, nil
		case c.isGap() && isInRange && !overlapsLog: // The batch belongs in the gap.
		case c.isGap(), !compacted && !continuesExactly:
			return patch, next, nil
		case compacted && !fits, compacted && !isSameBatch(f, h.Position, b):
			// The other replica may still have records that compaction removed here. Copying them
			// could restore a key whose tombstone has expired.
			continue
		}
		patch = append(patch, b...)
		next = h.LastOffset + 1
	}
	return patch, next, nil
}

// isSameBatch reports whether the corrupt batch at position is a copy of b: its checksum or the
// checksummed bytes are equal.
func isSameBatch(f vfs.File, position int64, b []byte) bool {
	local := make([]byte, len(b))
	if segmentfile.ReadFull(f, local, position) != nil {
		return false
	}
	return bytes.Equal(local[crcPosition:crcDataPosition], b[crcPosition:crcDataPosition]) ||
		bytes.Equal(local[crcDataPosition:], b[crcDataPosition:])
}

// OlderThanDeleteRetention reports whether a compacted log's newest record is so old that another
// replica may have both received and removed a later tombstone. It is false for an empty log.
func (l *Log) OlderThanDeleteRetention() (bool, error) {
	config := l.config.Load()
	if !config.CleanupCompact {
		return false, nil
	}
	limit := l.clock.Now().Add(-config.DeleteRetentionMs)
	for _, s := range slices.Backward(l.segments()) {
		if s.size.Load() == 0 {
			continue
		}
		// Producers can set future timestamps, and restoring a backup can reset the file's.
		info, err := l.fs.Stat(s.filePath(layout.LogSuffix))
		if err == nil && l.toClockTime(info.ModTime().UnixMilli()) < limit.UnixMilli() {
			return true, nil
		}
		return l.isSegmentOlderThan(s, limit)
	}
	return false, nil
}

// HasCompactedRecords reports whether compaction removed records from batches, which were fetched
// at offset.
func HasCompactedRecords(batches []byte, offset int64) bool {
	for {
		b, rest, err := protocol.NextBatch(batches)
		if err != nil || b.Magic() != 2 {
			return false
		}
		if b.BaseOffset() > offset || b.Count() <= b.LastOffsetDelta() {
			return true
		}
		batches = rest
		offset = b.NextOffset()
	}
}
