package logstore

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"time"

	"minikafka/protocol"
)

// A cleaned segment has the suffix .cleaned while it is written and .swap once it is complete and
// durable. Startup deletes .cleaned files and installs .swap files.

// errCompactionAborted means that compaction was interrupted by truncation, retention, deletion,
// shutdown or lack of resources. The current group of segments is unchanged and is retried later.
var errCleanAborted = errors.New("compaction aborted")

// CleanResult holds the statistics of one compaction pass.
type CleanResult struct {
	From, To                int64 // The dirty offset range that was processed. To is exclusive.
	BytesBefore, BytesAfter int64
	Keys                    int
	Took                    time.Duration
}

// compaction holds the state of one compaction pass over one log.
type cleaning struct {
	l          *Log
	c          cleanable
	nowMs      int64
	keys       *offsetMap
	latest     int64           // Last offset covered by the offset map.
	checkpoint func() error    // Persists the cleaner checkpoint.
	pause      func(int) error // Called with the bytes of I/O done. An error aborts compaction.
	buf, out   []byte
	converted  []byte // Buffer for a legacy message set converted to a v2 batch.
	result     CleanResult

	maxSegmentBytes int64 // Size limit of a cleaned segment.
}

// run compacts the target range and advances the cleaner checkpoint.
func (k *cleaning) clean() error {
	begin := k.l.clock.Now()
	k.result.From = k.c.firstDirty
	if k.c.cuts%2 == 1 {
		return errCleanAborted
	}
	// Flush segments and leader epochs first: the epochs of removed records cannot be rebuilt.
	if err := k.l.flushInactive(); err != nil {
		return err
	}
	// The first version of the epoch file is written without a sync.
	if err := syncFile(k.l.fs, filepath.Join(k.l.path().get(), epochsFile)); err != nil {
		return err
	}
	if err := k.buildMap(); err != nil {
		return err
	}
	k.result.Keys = k.keys.count
	end := k.latest + 1
	if end <= k.c.firstDirty {
		return nil
	}
	// Write the cleaner checkpoint before creating offset gaps, so that recovery accepts them.
	if k.l.cleanedTo.Load() < 0 {
		if err := k.l.cleanedUpTo(k.c.firstDirty, k.c.cuts); err != nil {
			return err
		}
	}
	if err := k.checkpoint(); err != nil {
		return err
	}
	txns := newCleanedTxns()
	segments := k.l.segments().below(end)
	for _, group := range k.group(segments) {
		if err := k.cleanGroup(group, txns); err != nil {
			return err
		}
	}
	if err := k.l.cleanedUpTo(end, k.c.cuts); err != nil {
		return err
	}
	k.result.To, k.result.Took = end, k.l.clock.Now().Sub(begin)
	return k.checkpoint()
}

// setCleanedTo records the first dirty offset. It fails if the log was truncated since
// truncationSeq was read, because records appended after the truncation were not compacted.
func (l *Log) cleanedUpTo(offset, cuts int64) error {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	if l.cuts.Load() != cuts {
		return errCleanAborted
	}
	l.cleanedTo.Store(offset)
	return nil
}

// buildOffsetMap maps each key in the dirty range to its latest offset. It stops when the map is
// full.
func (k *cleaning) buildMap() error {
	all := k.l.segments()
	dirty := all.from(k.c.firstDirty).below(k.c.firstUncleable)
	aborted, err := k.l.abortedEntries(all, k.c.firstDirty, func() (int64, error) { return k.c.firstUncleable, nil })
	if err != nil {
		return err
	}
	txns := newCleanedTxns()
	txns.add(aborted)
	k.latest = -1
	for i, s := range dirty {
		full := false
		err := k.eachBatch(s, k.c.firstDirty, func(b protocol.Batch) (more bool, err error) {
			more, err = k.mapBatch(b, txns)
			full = !more
			return more, err
		})
		if err != nil || full {
			return err
		}
		next := k.c.firstUncleable
		if i+1 < len(dirty) {
			next = dirty[i+1].base
		}
		k.latest = max(k.latest, next-1) // The segment may end with an offset gap.
	}
	return nil
}

// addBatchToOffsetMap adds the keys of a batch to the offset map. more is false if the map is full.
func (k *cleaning) mapBatch(b protocol.Batch, txns *cleanedTxns) (more bool, err error) {
	if b.IsControl() {
		if _, err := txns.control(b); err != nil {
			return false, err
		}
	} else if !txns.data(b) {
		it := b.IterateWithin(k.l.config.Load().MaxDecompressedMessageBytes)
		defer it.Close()
		var r protocol.Record
		for it.Next(&r) {
			offset := b.BaseOffset() + int64(r.OffsetDelta)
			if r.Key == nil || offset < k.c.firstDirty {
				continue
			}
			if !k.keys.put(r.Key, offset) {
				return false, nil
			}
			k.latest = max(k.latest, offset)
		}
		if err := it.Err(); err != nil {
			return false, err
		}
	}
	k.latest = max(k.latest, b.LastOffset())
	return true, nil
}

// eachBatch calls fn for each checksum-verified batch of s, starting with the batch that contains
// offset from, until fn returns false.
func (k *cleaning) eachBatch(s *segment, from int64, fn func(b protocol.Batch) (more bool, err error)) error {
	size := s.size.Load()
	if size == 0 {
		return nil
	}
	f, err := s.log.acquire(false)
	if errors.Is(err, errRemoved) {
		return errCleanAborted
	}
	if err != nil {
		return err
	}
	defer s.log.release()
	first, found, err := s.locate(f, from, size)
	if err != nil || !found {
		return err
	}
	r := batchReader{f: f, position: first.position, end: size, buf: k.buf[:0]}
	defer func() { k.buf = r.buf }()
	unread := r.position
	minOffset, endOffset := s.base, k.segmentEndOffset(s)
	for {
		h, b, err := r.next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		switch {
		case s.size.Load() < size, k.l.cuts.Load() != k.c.cuts:
			return errCleanAborted
		case err != nil:
			return fmt.Errorf("%s at %d: %w", f.Name(), r.position, err)
		case h.lastOffset < minOffset || h.lastOffset >= endOffset: // The CRC does not cover offsets.
			err := fmt.Errorf("%w: offset %d is outside [%d, %d)", protocol.ErrCorrupt, h.lastOffset, minOffset, endOffset)
			return positioned(err, f.Name(), h.position)
		case h.magic != 2: // Retained legacy messages are rewritten as a v2 batch.
			if k.converted, err = protocol.AppendConverted(k.converted[:0], b, k.l.config.Load().MaxDecompressedMessageBytes); err != nil {
				return positioned(err, f.Name(), h.position)
			}
			b = k.converted
		}
		minOffset = h.lastOffset + 1
		if more, err := fn(b); err != nil || !more {
			return positioned(err, f.Name(), h.position)
		}
		if n := r.position - unread; n >= recoverChunk {
			unread = r.position
			if err := k.pause(int(n)); err != nil {
				return err
			}
		}
	}
}

// segmentEndOffset returns the exclusive upper bound of the offsets in the inactive segment s.
func (k *cleaning) segmentEndOffset(s *segment) int64 {
	all := k.l.segments()
	if i := all.floor(s.base); i+1 < len(all) {
		return all[i+1].base
	}
	return k.c.firstUncleable
}

// checkOutputSize returns an error if n more bytes must not be appended to the cleaned segment.
// The output can exceed the input because batches are recompressed and gain a delete horizon.
func (k *cleaning) checkOutputSize(to *cleanedSegment, n int64) error {
	size := to.segment.size.Load() + n
	if size > k.maxSegmentBytes {
		return fmt.Errorf("%w: segment of %d bytes would grow beyond %d", errCompactionOverflow, to.inputBytes, k.maxSegmentBytes)
	}
	// Free space is checked again because other logs write to the same disk.
	err := k.l.disk().roomToClean(n)
	if err != nil && size > 2*to.inputBytes {
		// Every retry would fill the disk again and block producers of other partitions.
		return fmt.Errorf("%w: segment of %d bytes grew to %d and filled the disk", errCompactionOverflow, to.inputBytes, size)
	}
	return err
}

func positioned(err error, file string, position int64) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s at %d: %w", file, position, err)
}

// groupSegments groups adjacent segments that fit into one cleaned segment.
func (k *cleaning) group(segments segmentList) []segmentList {
	config := k.l.config.Load()
	var groups []segmentList
	for i := 0; i < len(segments); {
		first := segments[i]
		size, index, times := first.size.Load(), k.fileSize(first, indexSuffix), k.fileSize(first, timeIndexSuffix)
		n := i + 1
		for ; n < len(segments); n++ {
			s := segments[n]
			end := k.c.firstUncleable
			if n+1 < len(segments) {
				end = segments[n+1].base
			}
			size += s.size.Load()
			index += k.fileSize(s, indexSuffix)
			times += k.fileSize(s, timeIndexSuffix)
			limit := int64(config.SegmentIndexBytes)
			if size > int64(config.SegmentBytes) || index > limit || times > limit ||
				s.size.Load() > 0 && end-1-first.base > math.MaxInt32 {
				break
			}
		}
		groups = append(groups, segments[i:n])
		i = n
	}
	return groups
}

// fileSize returns the size of a segment's index file, or 0 if it is missing.
func (k *cleaning) fileSize(s *segment, suffix string) int64 {
	info, err := k.l.fs.Stat(s.filePath(suffix))
	if err != nil {
		return 0
	}
	return info.Size()
}

// cleanGroup writes the retained records of a group of segments to a new segment and swaps it in.
func (k *cleaning) cleanGroup(group segmentList, txns *cleanedTxns) (err error) {
	var before int64
	for _, s := range group {
		before += s.size.Load()
	}
	if err := k.l.disk().roomToClean(before); err != nil {
		return err
	}
	to, err := k.newCleaned(group[0])
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			k.l.discardCleaned(to)
		}
	}()
	to.inputBytes = before
	txns.kept = to.txns().append
	k.l.appendMu.Lock()
	producers := k.l.producers.lastDataOffsets()
	k.l.appendMu.Unlock()
	config := k.l.config.Load()
	w := batchRewriter{most: config.MaxDecompressedMessageBytes, filter: &filter{
		keys: k.keys, latest: k.latest, nowMs: k.nowMs, deleteRetention: config.DeleteRetentionMs,
		upperBound: k.c.firstUncleable, txns: txns, producers: producers,
	}}
	for _, s := range group {
		if err := k.cleanSegment(s, to, txns, &w); err != nil {
			return err
		}
	}
	if err := to.finishCleaned(); err != nil {
		return fmt.Errorf("writing cleaned segment: %w", err)
	}
	if w.skippedHorizons > 0 {
		k.l.logger.Warn("retaining tombstones because recompression would inflate their batches", "batches", w.skippedHorizons)
	}
	last := group[len(group)-1]
	if info, err := k.l.fs.Stat(last.filePath(logSuffix)); err == nil {
		if err := k.l.fs.SetModTime(to.segment.filePath(logSuffix+cleanedSuffix), info.ModTime()); err != nil {
			return fmt.Errorf("setting modification time of cleaned segment: %w", err)
		}
	}
	k.result.BytesBefore += before
	k.result.BytesAfter += to.segment.size.Load()
	return k.l.replaceSegments(to, group, k.c.cuts)
}

// cleanSegment appends the retained records of s to the cleaned segment.
func (k *cleaning) cleanSegment(s *segment, to *cleanedSegment, txns *cleanedTxns, w *batchRewriter) error {
	end := k.segmentEndOffset(s)
	aborted, err := k.l.abortedEntries(k.l.segments(), s.base, func() (int64, error) { return end, nil })
	if err != nil {
		return err
	}
	txns.add(aborted)
	interval := k.l.config.Load().IndexIntervalBytes
	k.out = k.out[:0]
	flush := func() error {
		if len(k.out) == 0 {
			return nil
		}
		if err := k.checkOutputSize(to, int64(len(k.out))); err != nil {
			return err
		}
		if err := to.append(k.out, interval); err != nil {
			return fmt.Errorf("writing cleaned segment: %w", err)
		}
		n := len(k.out)
		k.out = k.out[:0]
		return k.pause(n)
	}
	err = k.eachBatch(s, 0, func(b protocol.Batch) (bool, error) {
		var err error
		if k.out, err = w.rewrite(k.out, b); err != nil {
			return false, err
		}
		if len(k.out) >= recoverChunk {
			err = flush()
		}
		return true, err
	})
	if err != nil {
		return err
	}
	return flush()
}

// newCleanedSegment creates a .cleaned segment, which is not yet visible to readers.
func (k *cleaning) newCleaned(first *segment) (*cleanedSegment, error) {
	l := k.l
	s := newSegment(l.files, l.path(), first.base, first.created, l.config.Load())
	s.log.suffix = logSuffix + cleanedSuffix
	s.maxTimestamp.Store(-1)
	for _, suffix := range segmentSuffixes {
		if err := l.fs.Remove(s.filePath(suffix + cleanedSuffix)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, fmt.Errorf("removing stale cleaned segment: %w", err)
		}
	}
	if _, err := s.log.acquire(true); err != nil {
		return nil, fmt.Errorf("creating cleaned segment: %w", err)
	}
	s.log.release()
	size := l.config.Load().SegmentIndexBytes
	s.offsets, s.times = newOffsetIndex(s.base, size), newTimeIndex(s.base, size)
	s.aborted = &abortedIndex{fs: l.fs, path: s.filePath(txnIndexSuffix + cleanedSuffix)}
	return &cleanedSegment{segment: s}, nil
}
