package logstore

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"

	"minikafka/internal/lib/vfs"
)

// writeIndexes writes the in-memory offset and time indexes to their files.
func (s *segment) writeIndexes(sync bool) error {
	s.indexesDirty = true
	fsys := s.log.cache.fs
	return errors.Join(
		s.offsetIndex.write(fsys, s.filePath(indexSuffix), sync),
		s.timeIndex.write(fsys, s.filePath(timeIndexSuffix), sync),
	)
}

// loadIndexes loads the offset and time indexes of a segment that is becoming active.
func (s *segment) loadIndexes(indexBytes int32) error {
	fsys := s.log.cache.fs
	offsets, err := loadOffsetIndex(fsys, s.filePath(indexSuffix), s.base, indexBytes)
	var times *timeIndex
	if err == nil {
		times, err = loadTimeIndex(fsys, s.filePath(timeIndexSuffix), s.base, indexBytes)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: %w", errCorruptIndex, err)
	}
	if err != nil {
		return err
	}
	s.indexMu.Lock()
	s.offsetIndex, s.timeIndex = offsets, times
	s.indexMu.Unlock()
	ts, offset := times.lastEntry()
	s.maxTimestamp.Store(ts)
	s.maxTimestampOffset = offset
	return nil
}

// indexAppended indexes batches that are written but not yet published. As in Kafka, the index
// interval is checked per batch, before counting the batch's size.
func (s *segment) indexAppended(b []byte, interval int32) error {
	position := s.size.Load()
	for len(b) > 0 {
		h, err := parseHeader(b, position)
		if err != nil {
			return err
		}
		if err := s.indexBatch(&h, interval); err != nil {
			return err
		}
		b, position = b[h.size:], h.endPosition()
	}
	return nil
}

func (s *segment) indexBatch(h *batchHeader, interval int32) error {
	s.indexesDirty = true
	if h.position == 0 {
		s.firstTimestamp = h.maxTimestamp
	}
	if h.maxTimestamp > s.maxTimestamp.Load() {
		s.maxTimestampOffset = h.lastOffset
		s.maxTimestamp.Store(h.maxTimestamp)
	}
	if s.bytesSinceIndex > int64(interval) {
		if err := s.addIndexEntries(h); err != nil {
			return err
		}
		s.bytesSinceIndex = 0
	}
	s.bytesSinceIndex += h.size
	return nil
}

// addIndexEntries indexes a batch unless an index is full. A multi-batch append can fill an index
// before the next roll, and a sparser index is still correct.
func (s *segment) addIndexEntries(h *batchHeader) error {
	s.indexMu.Lock()
	defer s.indexMu.Unlock()
	if s.offsetIndex.isFull() || s.timeIndex.isFull() {
		return nil
	}
	if err := s.offsetIndex.append(h.lastOffset, h.position); err != nil {
		return err
	}
	return s.timeIndex.maybeAppend(s.maxTimestamp.Load(), s.maxTimestampOffset, false)
}

// indexesFull reports whether a full index requires a roll. It is false for an empty segment, even
// if the index has no capacity, as in some tests.
func (s *segment) indexesFull() bool {
	return s.size.Load() > 0 && (s.offsetIndex.isFull() || s.timeIndex.isFull())
}

// unloadIndexes frees the in-memory offset and time indexes. Later lookups use the files.
func (s *segment) unloadIndexes() {
	s.indexMu.Lock()
	s.offsetIndex, s.timeIndex = nil, nil
	s.indexMu.Unlock()
}

// floorEntry returns the index entry from which to scan for offset. If fromFile is set, the entry
// is unverified.
func (s *segment) floorEntry(offset int64) (entry, position int64, fromFile bool, err error) {
	s.indexMu.RLock()
	if s.offsetIndex != nil {
		entry, position = s.offsetIndex.lookup(offset)
		s.indexMu.RUnlock()
		return entry, position, false, nil
	}
	s.indexMu.RUnlock()
	last, _, err := searchOffsetFile(s.log.cache.fs, s.filePath(indexSuffix), func(e offsetEntry) bool {
		return s.base+int64(e.relativeOffset) > offset
	})
	if last == noEntry {
		last = offsetEntry{} // Scan from the start of the segment.
	}
	return s.base + int64(last.relativeOffset), int64(last.position), true, err
}

// upperBound is like offsetIndex.upperBound but searches the file if the index is not loaded.
func (s *segment) upperBound(position int64) (offset int64, found bool, err error) {
	s.indexMu.RLock()
	if s.offsetIndex != nil {
		offset, found = s.offsetIndex.upperBound(position)
		s.indexMu.RUnlock()
		return offset, found, nil
	}
	s.indexMu.RUnlock()
	return upperBoundInFile(s.log.cache.fs, s.filePath(indexSuffix), s.base, position)
}

func upperBoundInFile(fsys vfs.FS, path string, base, position int64) (offset int64, found bool, err error) {
	last, first, err := searchOffsetFile(fsys, path, func(e offsetEntry) bool { return int64(e.position) >= position })
	if err == nil && last == noEntry && int64(first.position) == position {
		_, first, err = searchOffsetFile(fsys, path, func(e offsetEntry) bool { return int64(e.position) > position })
	}
	return base + int64(first.relativeOffset), first != noEntry, err
}

// rebuildIndexes rebuilds an inactive segment's index files from its batches. It writes nothing if
// the segment has become active and has in-memory indexes.
func (s *segment) rebuildIndexes(f vfs.File, size int64) error {
	offsets := newOffsetIndex(s.base, math.MaxInt32)
	times := newTimeIndex(s.base, math.MaxInt32)
	maxTimestamp := int64(-1)
	maxTimestampOffset := int64(0)
	bytesSinceIndex := int64(0)
	scan := scanHeaders(f, 0, size)
	defer scan.release()
	for next := s.base; ; {
		h, err := scan.next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		if h.baseOffset < next { // An index entry would make the corrupt offset look valid.
			return fmt.Errorf("%w: offset %d follows offset %d", errInvalidBatch, h.baseOffset, next-1)
		}
		next = h.lastOffset + 1
		if h.maxTimestamp > maxTimestamp {
			maxTimestamp = h.maxTimestamp
			maxTimestampOffset = h.lastOffset
		}
		if bytesSinceIndex > rebuildIndexInterval {
			if err := errors.Join(
				offsets.append(h.lastOffset, h.position), times.maybeAppend(maxTimestamp, maxTimestampOffset, false),
			); err != nil {
				return err
			}
			bytesSinceIndex = 0
		}
		bytesSinceIndex += h.size
	}
	if err := times.maybeAppend(maxTimestamp, maxTimestampOffset, true); err != nil {
		return err
	}
	s.indexMu.Lock()
	defer s.indexMu.Unlock()
	if s.offsetIndex != nil {
		return nil
	}
	if s.log.isRemoved() { // The file names may now belong to the replacement segment.
		return errSegmentRemoved
	}
	fsys := s.log.cache.fs
	return errors.Join(
		offsets.write(fsys, s.filePath(indexSuffix), true), times.write(fsys, s.filePath(timeIndexSuffix), true),
	)
}

// rebuildIndexInterval is the entry spacing in rebuilt indexes, Kafka's default
// index.interval.bytes.
const rebuildIndexInterval = 4096

// lookupTimeIndex returns the offset from which to scan for the first record with timestamp >= ts.
func (s *segment) lookupTimeIndex(ts int64, indexBytes int32) (int64, error) {
	s.indexMu.RLock()
	if s.timeIndex != nil {
		_, offset := s.timeIndex.lookup(ts - 1)
		s.indexMu.RUnlock()
		return offset, nil
	}
	s.indexMu.RUnlock()
	if s.timeIndexVerified.Load() {
		last, _, err := searchIndexFile(
			s.log.cache.fs, s.filePath(timeIndexSuffix), timeEntrySize, func(e []byte) bool {
				return decodeTimeEntry(e).timestamp >= ts
			},
		)
		if last == nil {
			return s.base, err
		}
		return s.base + int64(decodeTimeEntry(last).relativeOffset), nil
	}
	times, err := loadTimeIndex(s.log.cache.fs, s.filePath(timeIndexSuffix), s.base, indexBytes)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, errCorruptIndex) {
		return s.base, nil // Fall back to scanning the entire segment.
	}
	if err != nil {
		return 0, err
	}
	s.timeIndexVerified.Store(true)
	_, offset := times.lookup(ts - 1)
	return offset, nil
}

// largestTimestamp returns the largest record timestamp in the segment, or -1 if there is none.
func (s *segment) largestTimestamp() (int64, error) {
	if ts := s.maxTimestamp.Load(); ts != timestampUnknown {
		return ts, nil
	}
	ts, err := s.loadLargestTimestamp()
	if err != nil {
		return 0, err
	}
	s.maxTimestamp.CompareAndSwap(timestampUnknown, ts)
	return ts, nil
}

// timeIndexTailBytes is how much of a time index is read to get its last entry. Two pages are
// checked for ordering, because a corrupt last entry could make retention delete the segment early.
const timeIndexTailBytes = 8 << 10 / timeEntrySize * timeEntrySize

// readLastIndexedTimestamp returns the timestamp of the last time index entry. ok is false if the
// entire file must be parsed instead.
func (s *segment) readLastIndexedTimestamp() (ts int64, ok bool) {
	f, err := s.log.cache.fs.OpenFile(s.filePath(timeIndexSuffix), os.O_RDONLY, 0)
	if err != nil {
		return 0, false
	}
	defer func() { _ = f.Close() }() // Closing a read-only file cannot lose data.
	size, err := f.Size()
	b := make([]byte, min(size, timeIndexTailBytes))
	if err != nil || size%timeEntrySize != 0 || readFull(f, b, size-int64(len(b))) != nil {
		return 0, false
	}
	times, err := parseTimeIndex(s.base, 1<<30, b)
	// If the tail of the time index is corrupt, empty or zero-padded, the caller must parse the
	// entire file.
	if err != nil || len(b) == 0 || len(times.entries) < len(b)/timeEntrySize {
		return 0, false
	}
	ts, _ = times.lastEntry()
	return ts, true
}

// loadLargestTimestamp reads an inactive segment's largest timestamp from its time index, or else
// from its batch headers.
func (s *segment) loadLargestTimestamp() (int64, error) {
	if ts, ok := s.readLastIndexedTimestamp(); ok {
		return ts, nil
	}
	fsys := s.log.cache.fs
	times, err := loadTimeIndex(fsys, s.filePath(timeIndexSuffix), s.base, 1<<30)
	if err == nil && len(times.entries) > 0 {
		s.timeIndexVerified.Store(true)
		ts, _ := times.lastEntry()
		return ts, nil
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, errCorruptIndex) && !vfs.IsUnreadable(err) {
		return 0, err
	}
	f, err := s.log.acquire(false)
	if err != nil {
		return 0, err
	}
	defer s.log.release()
	scan := scanHeaders(f, 0, s.size.Load())
	defer scan.release()
	largest := int64(-1)
	for {
		h, err := scan.next()
		if errors.Is(err, io.EOF) {
			return largest, nil
		}
		if err != nil {
			return 0, err
		}
		largest = max(largest, h.maxTimestamp)
	}
}

// truncateIndexes truncates all indexes to offset and returns the segment's new end offset.
func (s *segment) truncateIndexes(f vfs.File, offset int64, indexBytes int32) (end int64, err error) {
	if s.offsetIndex == nil {
		if err := s.loadIndexes(indexBytes); err != nil {
			return 0, err
		}
	}
	s.indexMu.Lock()
	s.offsetIndex.truncateTo(offset)
	s.timeIndex.truncateTo(offset)
	err = errors.Join(s.txnIndex.truncateTo(offset), s.writeIndexes(false))
	s.indexMu.Unlock()
	if err != nil {
		return 0, err
	}
	return s.rescanTail(f)
}

// rescanTail scans the batches after the last index entry to restore the segment's max timestamp,
// and returns its end offset. It returns errIndexMismatch if the index does not match the log.
func (s *segment) rescanTail(f vfs.File) (end int64, err error) {
	size := s.size.Load()
	s.bytesSinceIndex = 0
	ts, tsOffset := s.timeIndex.lastEntry()
	offset, position := s.offsetIndex.lookup(s.offsetIndex.lastOffset())
	if position > 0 && position >= size {
		return 0, errIndexMismatch
	}
	end = s.base
	scan := scanHeaders(f, position, size)
	defer scan.release()
	for {
		h, err := scan.next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return 0, err
		}
		if position > 0 && h.position == position && h.lastOffset != offset || h.baseOffset < end {
			return 0, errIndexMismatch
		}
		s.bytesSinceIndex += h.size
		if h.maxTimestamp > ts {
			ts, tsOffset = h.maxTimestamp, h.lastOffset
		}
		end = h.lastOffset + 1
	}
	s.maxTimestampOffset = tsOffset
	s.maxTimestamp.Store(ts)
	return end, nil
}
