package logstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"slices"
	"sync"

	"minikafka/internal/lib/vfs"
	"minikafka/logstore/internal/epochs"
	"minikafka/logstore/internal/layout"
	"minikafka/logstore/internal/segmentfile"
	"minikafka/protocol"
)

// This file verifies stored batches. The checksum does not cover a batch's length, base offset or
// leader epoch. A wrong length fails the checksum, a wrong offset overlaps an adjacent batch or
// segment, and a wrong epoch contradicts the leader epoch cache. See docs/design/recovery.md.

// Positions of the checksum of a v2 batch and of the first byte that it covers.
const crcPosition, crcDataPosition = 17, 21

const verifyBufferSize = 128 << 10

//nolint:gochecknoglobals // buffer pool
var verifyBuffers = sync.Pool{New: func() any { return new([verifyBufferSize]byte) }}

// segmentVerifier finds the corrupt ranges of one segment. It streams the batches through a
// fixed-size buffer, because a corrupt length must not determine an allocation.
type segmentVerifier struct {
	segment   *segment
	size      int64
	endOffset int64          // Exclusive upper bound of the segment's offsets.
	epochs    epochs.Entries // If empty, leader epochs are not checked.

	f         vfs.File
	buf       *[verifyBufferSize]byte
	window    []byte // File contents starting at windowPos.
	windowPos int64
}

// verifyResult is the outcome of verifying part of a segment.
type verifyResult struct {
	corrupt      []Corruption
	next         int64 // Offset after the last verified batch.
	bytes        int64 // Number of bytes verified.
	maxTimestamp int64
	atEnd        bool               // atEnd is set if the scan reached the end of the segment.
	badIndex     bool               // badIndex is set if the offset index entry did not match the log.
	last         segmentfile.Header // The last valid batch.
	gapStart     int64              // Start of the offset gap that precedes last, or -1 if there is none.
}

// verify checks the batches from offset from onward, until it has covered maxBytes. It returns only
// I/O errors and errSegmentRemoved.
func (v *segmentVerifier) verify(from, maxBytes int64) (r verifyResult, err error) {
	v.f, err = v.segment.log.acquire()
	if err != nil {
		return r, err
	}
	defer v.segment.log.release()
	v.buf = verifyBuffers.Get().(*[verifyBufferSize]byte)
	v.window = nil
	defer verifyBuffers.Put(v.buf)
	// Start below from: a batch whose offset was lowered would otherwise be skipped.
	entry, position, _, err := v.segment.floorEntry(from - 1)
	if err != nil {
		return r, err
	}
	next := v.segment.base
	badIndex := false
	// Start after any corrupt batches below the log start offset, which are already known.
	if c := v.segment.deletedCorruptionToSkip(v.f, from, position, v.size); c != nil {
		position = c.endPosition
		next = c.EndOffset
	} else if position != 0 {
		h, err := v.readHeader(position)
		badIndex = err != nil || h.LastOffset != entry
		if badIndex {
			position = 0
		} else {
			next = h.BaseOffset
		}
	}
	r, err = v.scan(position, next, from, maxBytes, false /* checkAll */)
	if err == nil && len(r.corrupt) > 0 {
		// The first corrupt batch may be among those whose checksum was skipped.
		r, err = v.scan(position, next, from, maxBytes, true /* checkAll */)
	}
	r.badIndex = badIndex
	v.segment.coldExtents.noteRead(v.f, position, max(position, r.last.EndPosition()), v.size)
	return r, err
}

// scan verifies batches starting at position, where offset next is expected. Unless checkAll is
// set, it skips the checksums of batches below from.
func (v *segmentVerifier) scan(position, next, from, maxBytes int64, checkAll bool) (verifyResult, error) {
	r := verifyResult{next: next, maxTimestamp: -1, gapStart: -1}
	for position < v.size {
		h, err := v.readHeader(position)
		bad := Corruption{Position: position, Offset: r.next}
		switch {
		case err != nil:
		case h.BaseOffset < r.next:
			if r.gapStart >= 0 { // The previous batch's offset was raised.
				bad.Position = r.last.Position
				bad.Offset = r.gapStart
			}
			err = fmt.Errorf("%w: offset %d follows offset %d", segmentfile.ErrInvalidBatch, h.BaseOffset, r.next-1)
		case r.bytes >= maxBytes:
			return r, nil // This header has confirmed the offset of the previous batch.
		case checkAll || h.LastOffset >= from:
			bad.kind, err = v.checkBatch(&h)
		}
		if err == nil {
			r.addBatch(&h, from)
			position = h.EndPosition()
			continue
		}
		if !isContentError(err) {
			return r, err
		}
		bad.Cause = err
		if err := v.findRangeEnd(&bad); err != nil {
			return r, err
		}
		r.corrupt = append(r.corrupt, bad)
		position = bad.endPosition
		r.next = bad.EndOffset
		r.gapStart = -1
		if r.next > from {
			r.bytes += bad.endPosition - bad.Position
		}
	}
	r.atEnd = true
	return r, nil
}

func (r *verifyResult) addBatch(h *segmentfile.Header, from int64) {
	r.gapStart = -1
	if h.BaseOffset > r.next {
		r.gapStart = r.next
	}
	if h.LastOffset >= from {
		r.bytes += h.Size
	}
	r.last = *h
	r.next = h.LastOffset + 1
	r.maxTimestamp = max(r.maxTimestamp, h.MaxTimestamp)
}

// read returns the file contents at position: at least n bytes, which must fit the buffer.
func (v *segmentVerifier) read(position, n int64) ([]byte, error) {
	if from := position - v.windowPos; from >= 0 && from+n <= int64(len(v.window)) {
		return v.window[from:], nil
	}
	read, err := v.f.ReadAt(v.buf[:min(verifyBufferSize, v.size-position)], position)
	v.window = v.buf[:read]
	v.windowPos = position
	switch {
	case int64(read) >= n:
		return v.window, nil
	case err == nil, errors.Is(err, io.EOF):
		return nil, segmentfile.ErrPartialBatch
	}
	return nil, err
}

func (v *segmentVerifier) readHeader(position int64) (segmentfile.Header, error) {
	if position < 0 || position >= v.size {
		return segmentfile.Header{}, segmentfile.ErrPartialBatch
	}
	b, err := v.read(position, min(segmentfile.HeaderSize, v.size-position))
	if err != nil {
		return segmentfile.Header{}, err
	}
	h, err := segmentfile.ParseHeader(b, position)
	if err == nil && h.EndPosition() > v.size {
		err = segmentfile.ErrPartialBatch
	}
	return h, err
}

// checkBatch verifies the checksum, upper offset bound and leader epoch of a batch.
func (v *segmentVerifier) checkBatch(h *segmentfile.Header) (corruptionKind, error) {
	if err := v.checkChecksum(h); err != nil {
		return corruptBatches, err
	}
	if h.LastOffset >= v.endOffset {
		return corruptBatches, fmt.Errorf("%w: offset %d is not below the segment's end offset %d",
			segmentfile.ErrInvalidBatch, h.LastOffset, v.endOffset)
	}
	hasEpoch := h.Magic == 2 && h.LeaderEpoch != -1
	if want := v.epochs.EpochForOffset(h.BaseOffset); hasEpoch && want >= 0 && h.LeaderEpoch != want {
		return corruptEpoch, fmt.Errorf("%w is %d, but %s has %d", errEpoch, h.LeaderEpoch, layout.EpochsFile, want)
	}
	return corruptBatches, nil
}

func (v *segmentVerifier) checkChecksum(h *segmentfile.Header) error {
	table := castagnoli
	position := h.Position + crcPosition
	if h.Magic < 2 {
		table = crc32.IEEETable
		position = h.Position + segmentfile.LogOverhead
	}
	b, err := v.read(position, crc32.Size)
	if err != nil {
		return err
	}
	stored := binary.BigEndian.Uint32(b)
	sum := uint32(0)
	for position += crc32.Size; position < h.EndPosition(); position += int64(len(b)) {
		b, err = v.read(position, 1) // It returns all buffered bytes, and at least one.
		if err != nil {
			return err
		}
		b = b[:min(int64(len(b)), h.EndPosition()-position)]
		sum = crc32.Update(sum, table, b)
	}
	if sum != stored {
		return segmentfile.ErrChecksum
	}
	return nil
}

// findRangeEnd sets the end of a corrupt range to the next valid batch, or else to the end of the segment.
// The first candidate follows the corrupt batch, if its header can be read. For each candidate:
//
//   - A valid batch above the range's offset ends the range.
//   - A batch with a valid checksum but too high an offset is skipped by its length.
//   - After anything else, nextValidBatch searches for the next candidate byte by byte.
func (v *segmentVerifier) findRangeEnd(c *Corruption) error {
	c.segment = v.segment
	c.File = v.segment.filePath(layout.LogSuffix)
	candidate := int64(-1)
	searched := c.Position
	if h, err := v.readHeader(c.Position); err == nil {
		candidate = h.EndPosition()
	}
	for {
		h, err := v.readHeader(candidate)
		if err == nil {
			_, err = v.checkBatch(&h)
			if errors.Is(err, segmentfile.ErrInvalidBatch) { // The checksum has confirmed its length.
				searched = candidate
				candidate = h.EndPosition()
				continue
			}
		}
		if err == nil && h.BaseOffset > c.Offset {
			c.endPosition = candidate
			c.EndOffset = h.BaseOffset
			return nil
		}
		if err != nil && !isContentError(err) {
			return err
		}
		candidate, err = nextValidBatch(v.f, searched, v.size, c.Offset+1, -1 /* epoch */)
		if candidate < 0 {
			c.endPosition = v.size
			c.EndOffset = max(v.endOffset, c.Offset+1)
			return err
		}
		searched = candidate
	}
}

// verifySegment verifies up to maxBytes of segment i from offset from onward, and records the
// corruption that it finds. It returns errSegmentRemoved if the log changed concurrently.
func (l *Log) verifySegment(segments segmentList, i int, from, maxBytes int64) (verifyResult, error) {
	truncationSeq := l.truncationSeq.Load()
	s := segments[i]
	known := l.corruption.first()
	active := i == len(segments)-1
	v := segmentVerifier{segment: s}
	v.size, v.endOffset = l.visibleBounds(s)
	if !active {
		v.endOffset = segments[i+1].base
	}
	v.epochs = l.epochs.Entries()
	r, err := v.verify(from, maxBytes)
	if err == nil && !active {
		var changed []Corruption
		changed, err = l.verifyOffsets(s, v.endOffset)
		r.corrupt = append(r.corrupt, changed...)
	}
	mayBeRefilled := known != nil && known.IsMissing() && known.EndOffset == v.endOffset
	endsEarly := r.atEnd && !active && r.next < v.endOffset
	// cleanedTo is -1 unless the log is known to be compacted.
	isUnexplained := r.next >= l.logStart.Load() && l.cleanedTo.Load() < 0 && !mayBeRefilled
	hasGap := err == nil && endsEarly && isUnexplained
	var gap Corruption
	var isValidGap bool
	if hasGap {
		gap, isValidGap = l.classifyGap(segments, i, r.next)
	}
	current := l.segments()
	// truncationSeq is odd during a truncation.
	wasTruncated := truncationSeq%2 == 1 || l.truncationSeq.Load() != truncationSeq
	wasReplaced := current[current.floor(s.base)] != s
	// A segment that was inactive is active again after a truncation.
	lostSuccessor := !active && !slices.Contains(current.startingAt(s.base), segments[i+1])
	if wasTruncated || wasReplaced || lostSuccessor {
		return r, errSegmentRemoved
	}
	if err != nil {
		return r, l.handleReadError(err)
	}
	switch {
	case hasGap && isValidGap: // Compaction explains the gap.
		l.noteCompacted()
	case hasGap:
		r.corrupt = append(r.corrupt, gap)
	}
	l.recordCorruption(truncationSeq, r.corrupt...)
	return r, nil
}

// readVerified is like read, but verifies the batches that the read has returned or skipped. It reads
// again if that finds new corruption, or if the log has changed meanwhile. It verifies nothing after
// an error other than corruption, or if the options explain an empty result.
func (l *Log) readVerified(w ReadOptions) (ReadResult, error) {
	w.Tailing = false // Verification concerns the file.
	if err := l.checkOnline(); err != nil {
		return ReadResult{}, err // A log that failed to load has no segments.
	}
	for {
		// A verification that finds new corruption replaces one of these pointers: skipped for a
		// range below the log start offset, and otherwise known.
		known := l.corruption.ranges.Load()
		segments := l.segments()
		first := segments[segments.floor(w.Offset)]
		skipped := first.deletedCorruption.Load()
		r, readErr := l.read(w)
		if readErr != nil && !errors.Is(readErr, protocol.ErrCorrupt) {
			return r, readErr
		}
		// An empty result may be due to corrupt offsets, unless the size limit explains it.
		empty := readErr == nil && r.Records == nil
		mayBeEmpty := !w.MinOneBatch || w.Offset >= min(w.UpTo, l.leo.Load())
		if empty && mayBeEmpty {
			return r, readErr
		}
		err := l.verifyRead(w.Offset, r)
		if err == nil && l.corruption.ranges.Load() == known && first.deletedCorruption.Load() == skipped {
			noteVerified(w.Offset, r)
			return r, readErr
		}
		if r.Records != nil {
			r.Records.Release()
		}
		if err != nil && !errors.Is(err, errSegmentRemoved) {
			return ReadResult{}, err
		}
		l.awaitTruncation()
	}
}

// verifyRead verifies the batches that a read from offset returned, and those that it skipped.
func (l *Log) verifyRead(offset int64, r ReadResult) error {
	segments := l.segments()
	maxBytes := int64(segmentfile.IOChunkSize)
	first := segments.floor(offset)
	last := first
	if r.Records != nil {
		last = segments.floor(r.segment.base)
		maxBytes = int64(r.Records.size)
		if segments[last] != r.segment {
			return errSegmentRemoved
		}
	}
	for i := first; i <= last; i++ {
		if _, err := l.verifySegment(segments, i, offset, maxBytes); err != nil {
			return err
		}
	}
	return nil
}

// verifyBelow verifies the segments whose base offset is below end. It stops early if throttle,
// which is called with the number of bytes read, returns an error.
func (l *Log) verifyBelow(end int64, throttle func(int) error) {
	for offset := l.logStart.Load(); offset < end; {
		r, err := l.verifyChunk(offset)
		if err != nil || throttle(int(r.bytes)) != nil {
			return
		}
		offset = r.next
	}
}

// verifyChunk verifies about segmentfile.IOChunkSize bytes from offset onward. The result's next offset is
// where to continue, or math.MaxInt64 at the end of the log.
func (l *Log) verifyChunk(offset int64) (verifyResult, error) {
	if err := l.checkOnline(); err != nil {
		return verifyResult{}, err
	}
	segments := l.segments()
	i := segments.floor(offset)
	r, err := l.verifySegment(segments, i, offset, segmentfile.IOChunkSize)
	switch {
	case !r.atEnd:
	case i+1 < len(segments):
		r.next = segments[i+1].base
	default:
		r.next = math.MaxInt64
	}
	return r, err
}

// verifyReplayed verifies the batches in [from, to), from which producer state was just rebuilt.
// The caller must hold appendMu or be loading the log.
func (l *Log) verifyReplayed(segments segmentList, from, to int64) error {
	if from >= to || l.env.standalone {
		return nil
	}
	for _, s := range segments.startingAt(from).below(to) {
		v := segmentVerifier{segment: s, size: s.size.Load(), endOffset: to}
		r, err := v.verify(from, math.MaxInt64)
		if err != nil {
			return err
		}
		if len(r.corrupt) > 0 {
			first := r.corrupt[0]
			stale := newCorruption(staleState, s, first.Offset, to, first.Cause)
			l.recordCorruption(l.truncationSeq.Load(), append(r.corrupt, stale)...)
		}
	}
	return nil
}
