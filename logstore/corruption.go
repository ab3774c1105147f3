package logstore

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"minikafka/internal/lib/vfs"
	"minikafka/logstore/internal/layout"
	"minikafka/logstore/internal/segmentfile"
)

// A log with known corruption stays online, because it may be the last copy of its other records.
// Reads stop at the corrupt ranges, and the replication layer repairs them. See docs/design/recovery.md.

// corruptionFile lists a log's corrupt ranges, so that a restart does not forget them. It has the
// checkpoint format, with the fields kind, segment, position, offset and end offset. Apache Kafka
// ignores it.
const corruptionFile = "corruption-checkpoint"

// corruptionKind classifies a corrupt range. The values are stored in corruptionFile.
type corruptionKind int8

const (
	corruptBatches corruptionKind = iota // Batches have an invalid checksum, length or offset.
	corruptEpoch                         // Batches are valid except for their leader epoch.
	missingRecords                       // An index or the manifest lists records that no segment has.
	suspectedGap                         // Records are missing, unless compaction removed them.
	staleState                           // Readable, but producer state, epochs or offsets may be wrong.
	changedOffsets                       // A base offset in the segment has changed within a compaction gap.
)

// Corruption describes a corrupt range of a log.
type Corruption struct {
	File     string
	Position int64 // Byte position in File.
	// Offset and EndOffset (exclusive) bound the affected records.
	Offset, EndOffset int64
	Cause             error

	kind          corruptionKind
	segment       *segment
	endPosition   int64
	truncationSeq int64 // Log.truncationSeq when the range was found.
}

// Error describes the location and cause of the corruption.
func (c *Corruption) Error() string {
	if c.isGap() {
		return fmt.Sprintf("offsets %d to %d are missing next to %s: %v", c.Offset, c.EndOffset-1, c.File, c.Cause)
	}
	return fmt.Sprintf("%s is corrupt at position %d (offsets %d to %d): %v",
		c.File, c.Position, c.Offset, c.EndOffset-1, c.Cause)
}

// isRepairable reports whether overwriting the range's bytes can repair it.
func (c *Corruption) isRepairable() bool { return c.kind == corruptBatches || c.kind == corruptEpoch }

// IsMissing reports whether the log lacks the records of the range, as after the deletion of a segment.
func (c *Corruption) IsMissing() bool { return c.kind == missingRecords }

func (c *Corruption) isGap() bool { return c.IsMissing() || c.kind == suspectedGap }

// FetchOffset returns the offset from which Log.Repair needs another replica's batches.
func (c *Corruption) FetchOffset() int64 { return max(c.Offset, c.segment.refilledEnd.Load()) }

func newMissingRecords(s *segment, position, offset, end int64) Corruption {
	c := newCorruption(missingRecords, s, offset, end, errNotAsInManifest)
	c.Position = position
	c.endPosition = position
	return c
}

func newOffsetGap(s *segment, offset, end int64) Corruption {
	return newCorruption(suspectedGap, s, offset, end, errOffsetGap)
}

// newCorruption returns a range of offsets that has no bytes, and is positioned at the end of s.
func newCorruption(kind corruptionKind, s *segment, offset, end int64, cause error) Corruption {
	size := s.size.Load()
	return Corruption{
		File:        s.filePath(layout.LogSuffix),
		Position:    size,
		Offset:      offset,
		EndOffset:   end,
		Cause:       cause,
		kind:        kind,
		segment:     s,
		endPosition: size,
	}
}

// corruptRanges holds a log's known corruption.
type corruptRanges struct {
	// mu serializes updates of ranges and corruptionFile. Acquire it after appendMu.
	mu sync.Mutex
	// ranges is immutable and sorted by offset. It is nil if no corruption is known.
	ranges atomic.Pointer[[]Corruption]
}

func (c *corruptRanges) list() []Corruption {
	if ranges := c.ranges.Load(); ranges != nil {
		return *ranges
	}
	return nil
}

// first returns the range with the lowest offset, or nil if there is none.
func (c *corruptRanges) first() *Corruption {
	if ranges := c.list(); len(ranges) > 0 {
		return &ranges[0]
	}
	return nil
}

// SkipMissing returns the first offset from offset onward that is not in a range of missing records.
func (l *Log) SkipMissing(offset int64) int64 {
	for _, r := range l.corruption.list() {
		if r.kind == missingRecords && r.containsOffset(offset) {
			offset = r.EndOffset
		}
	}
	return offset
}

// LostRanges returns the known ranges of l whose records are missing or invalid, in offset order.
func (l *Log) LostRanges() (lost []OffsetRange) {
	for _, c := range l.corruption.list() {
		if c.IsMissing() || c.kind == corruptBatches {
			lost = append(lost, OffsetRange{Start: c.FetchOffset(), End: c.EndOffset})
		}
	}
	return lost
}

// Uncleanable reports whether compaction has failed and is not being retried.
func (l *Log) Uncleanable() bool { return l.uncleanable.Load() }

// MarkUnrepairable takes the log offline, so that it is replaced by a copy of another replica.
func (l *Log) MarkUnrepairable(cause error) {
	l.markCorrupt(fmt.Errorf("%w: %w", errUnrepairable, cause))
}

// recordCorruption adds the ranges that are not known yet. truncationSeq must be loaded before they
// were read.
func (l *Log) recordCorruption(truncationSeq int64, found ...Corruption) {
	if len(found) == 0 || l.env.standalone {
		return
	}
	l.updateCorruption(func(ranges []Corruption) []Corruption {
		for _, c := range found {
			c.truncationSeq = truncationSeq
			// A range below the log start offset is not repaired. noteDeleted makes scans skip it.
			deleted := c.EndOffset <= l.logStart.Load()
			if deleted && c.noteDeleted() {
				l.logger.Warn("skipping corrupt records below the log start offset",
					"file", c.File, "position", c.Position, "error", c.Cause)
			}
			if deleted || slices.ContainsFunc(ranges, c.isCoveredBy) {
				continue
			}
			ranges = append(ranges, c)
			l.env.integrity.corruptions.Add(1)
			event := "found corrupt records"
			if c.isGap() {
				event = "records are missing"
			}
			l.logger.Error(event+"; see docs/operations/fault-model.md#damaged-files",
				"file", c.File, "position", c.Position,
				"offset", c.Offset, "endOffset", c.EndOffset, "error", c.Cause)
		}
		return ranges
	})
}

// recordFound is recordCorruption for a log that is being loaded, and so has never been truncated.
func (l *logLoader) recordFound(c Corruption) { l.recordCorruption(0, c) }

// recordDeletedSegments records the inactive segments whose files were deleted while they were closed as missing,
// and reports whether the log has such a range. Each gets an empty file, so that no other operation fails on it.
func (l *Log) recordDeletedSegments() bool {
	segments := l.segments()
	if !l.env.standalone {
		for i := range len(segments) - 1 {
			l.recordIfDeleted(segments[i], segments[i+1].base)
		}
	}
	return slices.ContainsFunc(l.corruption.list(), func(c Corruption) bool { return c.IsMissing() })
}

// recordIfDeleted implements recordDeletedSegments for an inactive segment that ends at offset end.
func (l *Log) recordIfDeleted(s *segment, end int64) {
	_, err := s.log.acquire()
	if err == nil {
		s.log.release()
		return
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return
	}
	if _, err := s.log.acquireOrCreate(); err != nil {
		return // The entire directory is gone.
	}
	l.recordCorruption(l.truncationSeq.Load(), newMissingRecords(s, 0, s.base, end))
	s.size.Store(0)
	s.offsetsChecksum.Store(0)
	s.log.release()
}

func (c *Corruption) containsOffset(offset int64) bool {
	return c.Offset <= offset && offset < c.EndOffset
}

func (c *Corruption) containsPosition(position int64) bool {
	return c.Position <= position && position < c.endPosition
}

// isCoveredBy reports whether c adds nothing to the known range other.
func (c *Corruption) isCoveredBy(other Corruption) bool {
	if c.segment != other.segment || c.kind != other.kind {
		return false
	}
	if c.kind == missingRecords { // A segment can have several such ranges.
		return other.containsOffset(c.Offset) || c.EndOffset == other.EndOffset
	}
	return !c.isRepairable() || other.containsPosition(c.Position)
}

func isSameRange(a, b Corruption) bool {
	return a.segment == b.segment && a.kind == b.kind && a.Position == b.Position && a.Offset == b.Offset
}

// updateCorruption calls update with a copy of the ranges, and persists and publishes the result.
func (l *Log) updateCorruption(update func([]Corruption) []Corruption) {
	l.corruption.mu.Lock()
	defer l.corruption.mu.Unlock()
	old := l.corruption.list()
	ranges := update(slices.Clone(old))
	if slices.EqualFunc(ranges, old, isSameRange) || l.offline.Load() != nil {
		return
	}
	slices.SortStableFunc(ranges, func(a, b Corruption) int { return cmp.Compare(a.Offset, b.Offset) })
	if err := writeCorruptionFile(l.fs, l.path().get(), ranges); err != nil {
		l.logger.Warn("failed to update the corruption checkpoint", "error", err)
	}
	if len(ranges) == 0 {
		l.corruption.ranges.Store(nil)
		l.uncleanable.Store(false) // The corruption may have caused the compaction failure.
	} else {
		l.corruption.ranges.Store(&ranges)
	}
	l.env.notifyCorruptionChange(l)
}

// writeCorruptionFile durably replaces corruptionFile, or deletes it if there are no ranges. New
// records may reuse a range's offsets, and the journal can acknowledge those without a sync of dir.
func writeCorruptionFile(fsys vfs.FS, dir string, ranges []Corruption) error {
	path := filepath.Join(dir, corruptionFile)
	if len(ranges) == 0 {
		if err := fsys.Remove(path); err != nil {
			return err
		}
		return fsys.SyncDir(dir)
	}
	lines := make([]string, len(ranges))
	for i, c := range ranges {
		lines[i] = fmt.Sprint(c.kind, c.segment.base, c.Position, c.Offset, c.EndOffset)
	}
	return layout.WriteAtomic(fsys, path, layout.FormatCheckpoint(lines))
}

var errCorruptBeforeRestart = errors.New("found before the last restart")

// restoreCorruption restores the ranges in data, the contents of corruptionFile. Corrupt batches
// are verified again, because a repair or an operator may have replaced them. A missing range is dropped if its
// segments were put back.
func (l *logLoader) restoreCorruption(data []byte) error {
	entries, err := layout.ParseCheckpoint(data, 5 /* fields */)
	if err != nil {
		l.logger.Warn("ignoring malformed corruption checkpoint", "error", err)
	}
	segments := l.segments()
	for _, entry := range entries {
		var kind corruptionKind
		var base, position, offset, end int64
		_, err := fmt.Sscan(strings.Join(entry, " "), &kind, &base, &position, &offset, &end)
		i := segments.floor(base)
		if err != nil || segments[i].base != base || offset >= l.leo.Load() {
			continue
		}
		c := newCorruption(kind, segments[i], offset, end, errCorruptBeforeRestart)
		if kind == missingRecords {
			// The range's own segment proves nothing, because it can be that of an interrupted refill.
			if segments.floor(offset) != i && segments.hasAllOffsets(offset, end) {
				continue
			}
			c = newMissingRecords(segments[i], min(position, c.Position), offset, end)
		}
		if !c.isRepairable() {
			l.recordFound(c)
		} else if _, err := l.verifySegment(segments, i, offset, segmentfile.IOChunkSize); err != nil {
			return err
		}
	}
	if l.corruption.first() != nil {
		return nil //nolint:nilerr // a corrupt log opens, and reports its state through Corruption
	}
	if err := writeCorruptionFile(l.fs, l.path().get(), nil /* ranges */); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// hasAllOffsets reports whether readable batches cover the offsets [start, end) without a gap.
func (s segmentList) hasAllOffsets(start, end int64) bool {
	_ = s.eachHeader(start, func(h *segmentfile.Header) error { // Any error leaves the remaining offsets uncovered.
		if start >= end || h.BaseOffset > start {
			return io.EOF
		}
		start = max(start, h.LastOffset+1)
		return nil
	})
	return start >= end
}

// forgetDeletedCorruption drops the ranges whose records were deleted or truncated.
func (l *Log) forgetDeletedCorruption() {
	if l.corruption.first() == nil || l.checkOnline() != nil {
		return
	}
	l.flushMu.Lock() // A refill replaces the segment of its range.
	defer l.flushMu.Unlock()
	l.logDir().measureRepairSpace() // No append needs to follow when an operator has made room.
	l.updateCorruption(func(ranges []Corruption) []Corruption {
		return slices.DeleteFunc(ranges, func(c Corruption) bool {
			belowStart := c.EndOffset <= l.logStart.Load()
			if belowStart {
				c.noteDeleted()
			}
			deleted := belowStart || c.Offset >= l.leo.Load() || !slices.Contains(l.segments(), c.segment)
			if deleted {
				l.logger.Info("unreadable records were deleted", "offset", c.Offset, "endOffset", c.EndOffset)
			}
			return deleted
		})
	})
}

// next returns the first unreadable range of s after position, or nil. position is the
// start of the read's first batch, or -1 if none was found. It returns ErrCorruptRecords if the
// read starts in such a range. gapsAreLoss means that neither compaction nor another replica can explain a gap.
func (c *corruptRanges) next(s *segment, w *ReadOptions, position int64, gapsAreLoss bool) (*Corruption, error) {
	ranges := c.list()
	for i := range ranges {
		r := &ranges[i]
		// A missing range can be in another segment, because a refill adds its segment first.
		missesFirstOffset := r.IsMissing() && r.containsOffset(w.Offset)
		concernsRead := r.segment == s || missesFirstOffset
		if !concernsRead || !r.isUnreadable(w, gapsAreLoss) {
			continue
		}
		hasNoEarlierBatch := position < 0 || position >= r.Position
		skipsIntoRange := w.Offset < r.EndOffset && hasNoEarlierBatch
		switch {
		case r.containsOffset(w.Offset), skipsIntoRange, r.containsPosition(position):
			return nil, fmt.Errorf("%w: %w", ErrCorruptRecords, r)
		case w.Offset < r.Offset:
			return r, nil
		}
	}
	return nil, nil
}

// isUnreadable reports whether a read with the options w must stop at the range.
func (c *Corruption) isUnreadable(w *ReadOptions, gapsAreLoss bool) bool {
	switch c.kind {
	case corruptBatches, missingRecords, changedOffsets:
		return true
	case corruptEpoch:
		return w.Verify == VerifyForReplica
	case suspectedGap:
		return gapsAreLoss
	case staleState:
	}
	return false
}
