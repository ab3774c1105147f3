package logstore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sort"

	"minikafka/internal/lib/vfs"
	"minikafka/internal/spec/deletedtopic"
)

// A retained log is read through its record and its .log files only, so a damaged index does not matter. The
// record's segment sizes reveal a missing or truncated file. As in verify.go, a changed base offset overlaps a
// neighbor, so a batch that follows an offset gap is returned only after the next header has confirmed it.

const (
	// maxVerifiedBytes and maxSegmentsPerRead limit the duration of one read.
	maxVerifiedBytes   = 32 << 20
	maxSegmentsPerRead = 64
)

// retainedReader holds the state of one RetainedLogs.Read call.
type retainedReader struct {
	fs       vfs.FS
	dir      string
	record   *deletionRecord
	rng      deletedtopic.ReadRange
	maxBytes int64

	result  deletedtopic.ReadResult
	batches []byte
	isFull  bool
}

// Read verifies the next batches of a range of a retained log, and returns them unless the range is
// VerifyOnly. Corruption and read errors are reported in the result. It returns ErrNotRetained or an ErrStorage.
func (s *RetainedLogs) Read(
	id deletedtopic.ID, rng deletedtopic.ReadRange,
) (deletedtopic.ReadResult, []byte, error) {
	dirs, omissions := s.retainingDirs()
	key := deletedtopic.LogKey{ID: id, Partition: rng.Partition}
	for _, d := range dirs {
		find := func() []retainedLog { return d.retained.updateFunc(func(l *retainedLog) bool { return l.key == key }) }
		found := find()
		if len(found) == 0 {
			continue
		}
		r := &retainedReader{fs: d.fs, dir: filepath.Join(d.path, found[0].name), rng: rng}
		r.result.Next = rng.From
		var err error
		if r.record, err = readDeletionRecord(d.fs, r.dir); err == nil {
			err = r.read()
		}
		switch {
		case err == nil:
		case errors.Is(err, fs.ErrNotExist) && len(find()) == 0:
			return deletedtopic.ReadResult{}, nil, ErrNotRetained
		case isExhaustion(err):
			return deletedtopic.ReadResult{}, nil, fmt.Errorf("%w: %w", ErrStorage, err)
		default:
			r.result.Damage = err.Error()
		}
		return r.result, r.batches, nil
	}
	if len(omissions) > 0 {
		return deletedtopic.ReadResult{}, nil, fmt.Errorf("%w: %s", ErrStorage, omissions[0])
	}
	return deletedtopic.ReadResult{}, nil, ErrNotRetained
}

func (r *retainedReader) read() error {
	if r.maxBytes = deletedtopic.MaxReadBytes; r.rng.VerifyOnly {
		r.maxBytes = maxVerifiedBytes
	}
	segments, replica := r.record.Segments, &r.record.Replica
	for n := 0; n < maxSegmentsPerRead && r.result.Next.Offset < r.rng.End && !r.isFull; n++ {
		offset := r.result.Next.Offset
		i := sort.Search(len(segments), func(i int) bool { return segments[i].Base > offset }) - 1
		if i < 0 || offset < replica.LogStart || offset >= replica.ValidEnd {
			return fmt.Errorf("%s has no valid record at offset %d", r.dir, offset)
		}
		end := replica.LogEnd
		if i+1 < len(segments) {
			end = segments[i+1].Base
		}
		path := filepath.Join(r.dir, segmentFileName(segments[i].Base, logSuffix))
		if err := r.readSegment(path, segments[i], end); err != nil {
			return fmt.Errorf("reading %s at offset %d: %w", path, r.result.Next.Offset, err)
		}
	}
	return nil
}

// readSegment advances the result through a segment whose offsets are below end.
func (r *retainedReader) readSegment(path string, segment retainedSegment, end int64) error {
	f, err := r.fs.OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	v := &segmentVerifier{f: f, size: segment.Size, endOffset: end, buf: verifyBuffers.Get().(*[verifyBufferSize]byte)}
	defer verifyBuffers.Put(v.buf)
	position, expected := r.result.Next.Position, r.result.Next.Offset
	if position <= 0 {
		if position, expected, err = v.seek(segment.Base, r.result.Next.Offset); err != nil {
			return err
		}
	}
	before := r.result
	err = r.verifyBatches(v, position, expected)
	if size := int(r.result.Bytes - before.Bytes); size > 0 && !r.rng.VerifyOnly {
		n := len(r.batches)
		r.batches = slices.Grow(r.batches, size)[:n+size]
		if err := readFull(f, r.batches[n:], position); err != nil {
			r.result, r.batches = before, r.batches[:n]
			return err
		}
	}
	return err
}

// verifyBatches advances the result from the batch at position, which follows the offsets below expected.
func (r *retainedReader) verifyBatches(v *segmentVerifier, position, expected int64) error {
	validEnd := r.record.Replica.ValidEnd
	for position < v.size && r.result.Next.Offset < r.rng.End {
		h, err := v.readHeader(position)
		if err != nil {
			return err
		}
		if r.isFull = r.result.Bytes > 0 && r.result.Bytes+h.size > r.maxBytes; r.isFull {
			return nil
		}
		if err := v.checkInOrder(&h, expected); err != nil {
			return err
		}
		if h.baseOffset >= r.rng.End && r.rng.End <= validEnd { // Compaction has removed the end of the range.
			r.result.Next = deletedtopic.Cursor{Offset: r.rng.End}
			return nil
		}
		if h.lastOffset >= validEnd {
			return ErrCorruptRecords
		}
		position, expected = h.endPosition(), h.lastOffset+1
		r.result.Bytes += h.size
		if r.result.Next = (deletedtopic.Cursor{Offset: expected}); expected < v.endOffset {
			r.result.Next.Position = position
		}
	}
	if position >= v.size {
		r.result.Next = deletedtopic.Cursor{Offset: max(r.result.Next.Offset, min(v.endOffset, validEnd, r.rng.End))}
	}
	return nil
}

// checkInOrder verifies a batch that follows the offsets below expected.
func (v *segmentVerifier) checkInOrder(h *batchHeader, expected int64) error {
	if h.baseOffset < expected {
		return fmt.Errorf("%w: offset %d follows offset %d", errInvalidBatch, h.baseOffset, expected-1)
	}
	if _, err := v.checkBatch(h); err != nil || h.baseOffset == expected || h.endPosition() == v.size {
		return err
	}
	next, err := v.readHeader(h.endPosition())
	if err == nil && next.baseOffset <= h.lastOffset {
		err = fmt.Errorf("%w: offset %d follows offset %d", errInvalidBatch, next.baseOffset, h.lastOffset)
	}
	return err
}

// seek returns the position of the first batch that ends at or after offset, and the offset after the batch
// before it. It ignores corruption in the earlier batches, unless that could hide the offset.
func (v *segmentVerifier) seek(base, offset int64) (position, expected int64, err error) {
	var previous batchHeader
	for expected = base; position < v.size; position, expected = previous.endPosition(), previous.lastOffset+1 {
		h, err := v.readHeader(position)
		if err != nil {
			return 0, 0, err
		}
		if h.lastOffset >= offset {
			if h.baseOffset <= offset {
				return position, expected, nil
			}
			break
		}
		if h.baseOffset < expected {
			return 0, 0, fmt.Errorf("%w: offset %d follows offset %d", errInvalidBatch, h.baseOffset, expected-1)
		}
		previous = h
	}
	if position > 0 { // The offset is in a gap, which a wrong length or offset delta would also cause.
		err = v.checkChecksum(&previous)
	}
	return position, expected, err
}
