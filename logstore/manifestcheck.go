package logstore

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"strconv"

	"minikafka/logstore/internal/layout"
	"minikafka/logstore/internal/segmentfile"
)

// This file compares a log that is being loaded with its manifest (manifest.go). It reads no
// records unless a comparison fails. Derived files are rebuilt. Missing records are recorded as
// corruption, so the replica does not serve a gap and fetches them again (docs/design/recovery.md).

var errNotAsInManifest = errors.New("a segment listed in " + manifestFile + " is missing or has another size")

// applyManifest runs before recovery. It corrects the checkpointed log start offset and selects the
// transaction indexes to rebuild.
func (l *logLoader) applyManifest() {
	l.flushedStart.Store(l.checkpoint.logStart)
	data := l.onDisk.manifest
	if data == nil {
		return
	}
	l.manifest.exists = true
	l.manifest.checksum = crc32.ChecksumIEEE(data)
	m := parseManifest(data)
	l.expected = m
	if m == nil {
		l.logger.Info("ignoring an incomplete log manifest")
		return
	}
	l.manifest.topicID = m.topicID()
	l.producers.SetWriteTimes(m.WriteTimes)
	l.manifest.syncedStart = m.startWithinSegments()
	if l.checkpoint.logStart > m.LogStart {
		l.logger.Warn("ignoring a checkpointed log start offset that the log manifest does not confirm",
			"file", layout.LogStartFile, "checkpointed", l.checkpoint.logStart, "logStartOffset", m.LogStart)
		l.flushedStart.Store(m.LogStart)
	}
	l.checkpoint.logStart = m.LogStart
	for _, entry := range m.Segments {
		txns := l.onDisk.txns[entry.Base]
		matches := len(txns) >= entry.TxnEntries && txnChecksum(txns[:entry.TxnEntries]) == entry.TxnChecksum
		if l.onDisk.indexed[entry.Base] && !matches {
			l.logger.Warn("rebuilding a transaction index that does not match the log manifest", "segment", entry.Base)
			// Recovery then rebuilds all indexes of the segment.
			l.onDisk.indexed[entry.Base] = false
		}
		if n := len(l.loaded); n > 0 && l.loaded[n-1].base == entry.Base && entry.MaxTimestamp != 0 {
			l.loaded[n-1].maxTimestamp.Store(entry.MaxTimestamp) // Recovery compares it with the time index.
		}
		// Size is -1 if the segment was active or not flushed, so the manifest may lag behind it.
		isCurrent := entry.Size >= 0 || l.checkpoint.cleanShutdown
		l.onDisk.txnsVerified[entry.Base] = isCurrent && len(txns) == entry.TxnEntries && !entry.TxnUnverified
	}
}

// manifestCoversTxns reports whether the manifest has a checksum for the first n entries of a segment's
// transaction index. applyManifest has compared it with them.
func (e *loadEvidence) manifestCoversTxns(base int64, n int) bool {
	return e.expected != nil && slices.ContainsFunc(e.expected.Segments, func(s manifestSegment) bool {
		return s.Base == base && s.TxnEntries >= n && !s.TxnUnverified
	})
}

// installTxnIndexes runs after recovery, and keeps the transaction indexes that it has rebuilt or that the
// manifest describes entirely. The others are verified on first use, unless the log has no trace of a
// transaction, because that reads all batch headers of the segment.
func (l *logLoader) installTxnIndexes() {
	isUnverified := func(s manifestSegment) bool { return s.TxnUnverified }
	listsUnverified := l.expected != nil && slices.ContainsFunc(l.expected.Segments, isUnverified)
	hasTxns := len(l.onDisk.txns) > 0 || l.producers.HasMarkers() || listsUnverified
	for _, s := range l.loaded {
		switch entries := l.onDisk.txns[s.base]; {
		case s.size.Load() == 0 && len(entries) == 0:
		case !l.onDisk.txnsVerified[s.base] && hasTxns:
			s.txnIndex = nil
			s.txnFileUnverified = true
		case s.txnIndex == nil && len(entries) > 0:
			s.txnIndex = segmentfile.NewTxnIndex(l.fs, s.filePath(layout.TxnIndexSuffix), entries)
		}
	}
}

// lostNoWrites reports whether even the unflushed writes of the previous process must be on disk.
func (e *loadEvidence) lostNoWrites() bool {
	return e.checkpoint.cleanShutdown || e.checkpoint.writesIntact
}

// forgetLostSegments lets the log of an out-of-sync follower load without its last segments.
func (l *logLoader) forgetLostSegments() {
	if l.expected == nil || !l.replicas.IsOutOfSync {
		return
	}
	base := l.checkpoint.logStart
	if len(l.loaded) > 0 {
		base = l.loaded.active().base
	}
	l.refetchesEnd = base < l.expected.Segments[len(l.expected.Segments)-1].Base
	if l.refetchesEnd {
		l.logger.Warn("the last segments of the log are missing; fetching them again", "after", base)
		l.checkpoint.recoveryPoint = min(l.checkpoint.recoveryPoint, base)
		l.cleanedTo.Store(min(l.checkpoint.cleanedTo, base))
	}
}

// checkLogEnd runs after recovery, and returns a *CorruptError if the log has lost its last records
// although no write was lost. The broker then keeps its place in the ISR or ELR, so as the leader it
// would make the other replicas truncate these records.
func (l *logLoader) checkLogEnd(end int64) error {
	if l.env.standalone {
		return nil
	}
	// The error makes loadLog salvage the log. A mirror (IsCopy) copies its end again instead.
	if r := l.replicas; r.MaySalvage && !r.IsCopy && l.hasLostEnd(end) {
		return &CorruptError{Offset: end, Cause: errEndMissing} // The next steps would erase the evidence.
	}
	l.notePowerLoss(end)
	if l.expected == nil {
		// The next manifest counts as a new one, before which the high watermark checkpoint is lowered.
		return l.removeManifest()
	}
	active := l.loaded.active()
	last := l.expected.Segments[len(l.expected.Segments)-1]
	_, hasLast := l.onDisk.logs[last.Base]
	var reason string
	switch {
	case !hasLast || last.Base > active.base:
		reason = fmt.Sprintf("%s lists a segment at offset %d", manifestFile, last.Base)
	case max(end, l.checkpoint.logStart) < l.checkpoint.highWatermark && !l.checkpoint.cleanShutdown:
		reason = fmt.Sprintf("the log was committed up to offset %d", l.checkpoint.highWatermark)
	default:
		return nil
	}
	if l.lostNoWrites() && !l.refetchesEnd {
		err := l.handleLostEnd(end, &CorruptError{
			File: active.filePath(layout.LogSuffix), Position: active.size.Load(), Offset: end, Cause: errEndMissing,
			Reason: reason,
		})
		if err != nil {
			return err
		}
	}
	return l.removeManifest() // New records will reuse the offsets that it describes.
}

// checkEmptiedDir is checkLogEnd for a directory that has lost all segments and the manifest. It runs
// before a segment is created, so that the next load has the same evidence.
func (l *logLoader) checkEmptiedDir() error {
	if l.expected != nil || l.env.standalone {
		return nil
	}
	hadRecords := l.checkpoint.highWatermark > l.checkpoint.logStart
	if !l.lostNoWrites() || !hadRecords {
		return nil
	}
	return l.handleLostEnd(l.checkpoint.logStart,
		fmt.Errorf("%w: %s has no segment, but the log was committed up to offset %d",
			errUnrepairable, l.path().get(), l.checkpoint.highWatermark))
}

// notePowerLoss records that the log has lost committed records while unflushed writes may have been
// lost. It needs no manifest, which a power failure may have removed too.
func (l *logLoader) notePowerLoss(end int64) {
	if committed := l.checkpoint.highWatermark; !l.lostNoWrites() && max(end, l.checkpoint.logStart) < committed {
		l.checkpointedEnd.Store(committed) // Another replica may have the records.
	}
}

// handleLostEnd returns loss if another replica can supply the records, and otherwise only records it.
func (l *logLoader) handleLostEnd(end int64, loss error) error {
	if l.replicas.HasCompletePeer {
		return loss
	}
	l.logger.Error("the end of the log is lost, and no other replica is known to have it", "error", loss)
	l.env.integrity.corruptions.Add(1)
	l.lostEnd.Store(&lostEnd{offset: end, endOffset: max(l.checkpoint.highWatermark, end+1), cause: loss})
	return nil
}

// startOffset returns the log start offset. It stays below lost first segments. Followers would otherwise
// adopt the offset of the first remaining segment, and delete their copies.
func (e *loadEvidence) startOffset() int64 {
	// A power failure can bring back segments from before a truncation that was not flushed.
	if m := e.expected; m != nil {
		isFirstFlushed := m.Segments[0].Size >= 0
		lacksFirstSegments := m.LogStart < m.Segments[0].Base
		if e.lostNoWrites() || isFirstFlushed || lacksFirstSegments {
			return m.LogStart
		}
	}
	if e.checkpoint.hasFinalLogStart && e.replicas.IsReplicated {
		return e.checkpoint.logStart
	}
	first := e.loaded[0].base
	// A full disk or a power failure can remove the manifest while the segments are still missing.
	if ranges, _ := layout.ParseCheckpoint(e.onDisk.corruption, 5); len(ranges) > 0 {
		offset, err := strconv.ParseInt(ranges[0][3], 10, 64)
		if err == nil && ranges[0][0] == fmt.Sprint(missingRecords) {
			first = min(first, offset)
		}
	}
	return max(e.checkpoint.logStart, first)
}

// checkSegments records the offsets of the inactive segments that are missing or have changed size.
func (l *logLoader) checkSegments() error {
	if first := l.loaded[0]; l.logStart.Load() < first.base {
		l.recordFound(newMissingRecords(first, 0, l.logStart.Load(), first.base))
	}
	if l.expected == nil {
		return nil
	}
	for _, entry := range l.expected.Segments {
		i := l.loaded.floor(entry.Base)
		s := l.loaded[i]
		// Size is -1 if the segment was active or not flushed when the manifest was written.
		mayHaveLostWrites := entry.Size < 0 && !l.lostNoWrites()
		if entry.Base < s.base || s == l.loaded.active() || mayHaveLostWrites {
			continue
		}
		next := l.loaded[i+1].base
		switch {
		case entry.Base > s.base: // The listed segment no longer exists.
			l.recordFound(newMissingRecords(s, s.size.Load(), entry.Base, next))
		case entry.Size >= 0 && entry.Size != s.size.Load():
			if err := l.recordResizedSegment(s, next); err != nil {
				return err
			}
		default:
			if entry.Size >= 0 && entry.MaxTimestamp != 0 {
				s.maxTimestamp.CompareAndSwap(timestampUnknown, entry.MaxTimestamp)
			}
			s.offsetsChecksum.Store(entry.OffsetsChecksum)
		}
	}
	return nil
}

// recordResizedSegment records the offsets between the segment's last complete batch and next.
func (l *logLoader) recordResizedSegment(s *segment, next int64) error {
	offset := s.base
	position := int64(0)
	err := s.eachHeader(func(h *segmentfile.Header) error {
		offset = h.LastOffset + 1
		position = h.EndPosition()
		return nil
	})
	switch {
	case err != nil && !isContentError(err):
		return err
	case offset < next:
		l.recordFound(newMissingRecords(s, position, offset, next))
	default:
		// The segment may be a version from before compaction, whose tombstones have since expired.
		l.recordFound(newCorruption(staleState, s, s.base, next, errNotAsInManifest))
	}
	return nil
}

// epochsContradictLog reports whether the leader epoch checkpoint is damaged. It may also differ
// from the manifest because it was written later, so the batches on both sides of each epoch's start
// offset decide.
func (l *logLoader) epochsContradictLog() (bool, error) {
	if l.expected == nil || l.expected.Epochs == l.savedEpochsChecksum() {
		return false, nil
	}
	entries := l.epochs.Entries()
	start := l.logStart.Load()
	end := l.leo.Load()
	offsets := []int64{start, end - 1}
	for _, e := range entries {
		offsets = append(offsets, e.StartOffset-1, e.StartOffset)
	}
	for _, offset := range offsets {
		if offset < start || offset >= end {
			continue
		}
		h, err := l.loaded[l.loaded.floor(offset)].headerAt(offset)
		switch {
		case errors.Is(err, io.EOF), isContentError(err):
		case err != nil:
			return false, err
		case h.Magic != 2, h.LeaderEpoch < 0: // The batch has no leader epoch.
		case entries.EpochForOffset(max(h.BaseOffset, start)) != h.LeaderEpoch,
			entries.EpochForOffset(h.LastOffset) != h.LeaderEpoch:
			l.logger.Warn("rebuilding a leader epoch checkpoint that does not match the batches",
				"offset", h.BaseOffset, "leaderEpoch", h.LeaderEpoch)
			return true, nil
		}
	}
	return false, nil
}

// headerAt returns the header of the first batch that ends at or after offset, or io.EOF.
func (s *segment) headerAt(offset int64) (segmentfile.Header, error) {
	f, err := s.log.acquire()
	if err != nil {
		return segmentfile.Header{}, err
	}
	defer s.log.release()
	h, found, err := s.findBatch(f, offset, s.size.Load())
	if err == nil && !found {
		err = io.EOF
	}
	return h, err
}
