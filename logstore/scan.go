package logstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"sync"

	"minikafka/internal/lib/vfs"
	"minikafka/protocol"
)

// Framing of a .log file. Legacy message sets (magic 0 and 1) have the offset, length and magic at
// the same positions as v2 batches, and are served unconverted.
const (
	// logOverhead is the size of a batch's base offset and length fields, which its length
	// excludes.
	logOverhead      = protocol.LogOverhead
	headerSize       = protocol.BatchHeaderSize
	legacyBodyOffset = logOverhead + 4 // Start of the checksummed bytes of a legacy message.
	minLegacyLength  = 14              // Minimum length field of a legacy message.
	minBatchLength   = headerSize - logOverhead
)

// Framing errors returned when scanning a segment.
var (
	errPartialBatch = errors.New("an expected record batch is incomplete or missing")
	errInvalidBatch = errors.New("invalid record batch header")
	errEndMissing   = fmt.Errorf("%w at the end of the log", errPartialBatch)
	errEpoch        = fmt.Errorf("%w: leader epoch", errInvalidBatch)
)

// batchHeader holds the position and header fields of a stored batch.
type batchHeader struct {
	position     int64
	size         int64 // Total size of the batch in bytes.
	baseOffset   int64
	lastOffset   int64
	maxTimestamp int64
	epoch        int32 // Leader epoch, or -1 for legacy message sets.
	magic        int8
}

func (h *batchHeader) endPosition() int64 { return h.position + h.size }

// isEmpty reports whether the batch has no records.
func (h *batchHeader) isEmpty() bool { return h.magic == 2 && h.size == headerSize }

// parseHeader parses the batch header in b, which was read at position. b must contain at least
// headerSize bytes or extend to the end of the file.
func parseHeader(b []byte, position int64) (batchHeader, error) {
	h := batchHeader{position: position, epoch: -1, maxTimestamp: -1}
	if len(b) < logOverhead+minLegacyLength {
		return h, errPartialBatch
	}
	batch := protocol.Batch(b)
	h.baseOffset = batch.BaseOffset()
	h.magic = batch.Magic()
	length := batch.Length()
	h.size = int64(length) + logOverhead
	switch {
	case length < minLegacyLength, h.magic < 0, h.magic > 2, h.baseOffset < 0:
		return h, fmt.Errorf("%w: length %d, magic %d or base offset %d is out of range",
			errInvalidBatch, length, h.magic, h.baseOffset)
	case h.magic < 2:
		// A compressed message set carries the offset of its last message.
		h.lastOffset = h.baseOffset
		if h.magic == 1 {
			h.maxTimestamp = int64(binary.BigEndian.Uint64(b[18:]))
		}
		return h, nil
	case length < minBatchLength:
		return h, fmt.Errorf("%w: length %d is too small for a v2 batch", errInvalidBatch, length)
	case len(b) < headerSize:
		return h, errPartialBatch
	}
	delta := batch.LastOffsetDelta()
	h.epoch = batch.LeaderEpoch()
	h.lastOffset = h.baseOffset + int64(delta)
	h.maxTimestamp = batch.MaxTimestamp()
	if batch.Count() == 0 {
		// Ignore the max timestamp of a batch emptied by compaction, because it belongs to a
		// removed record.
		h.maxTimestamp = -1
	}
	if delta < 0 || h.lastOffset < 0 {
		return h, fmt.Errorf("%w: last offset delta %d is negative or overflows the offset", errInvalidBatch, delta)
	}
	return h, nil
}

// headerScanner iterates over the batch headers of a file without reading the records of large
// batches.
type headerScanner struct {
	f           vfs.File
	position    int64 // File position of the next batch.
	end         int64 // File position where the scan stops.
	buf         []byte
	pooled      *[]byte
	bufPos      int64 // file position of buf[0]
	filled      int
	headerStart int  // Index in buf of the last returned header.
	headersOnly bool // headersOnly disables read-ahead. It is set if the previous batch was large.
}

const scanBufferSize = 8 << 10

//nolint:gochecknoglobals // buffer pool
var scanBuffers = sync.Pool{New: func() any { b := make([]byte, scanBufferSize); return &b }}

// scanHeaders returns a scanner over [position, end). The caller must call release.
func scanHeaders(f vfs.File, position, end int64) *headerScanner {
	pooled := scanBuffers.Get().(*[]byte)
	return &headerScanner{f: f, position: position, end: end, buf: *pooled, pooled: pooled}
}

func (s *headerScanner) release() {
	scanBuffers.Put(s.pooled)
	s.buf = nil
	s.pooled = nil
}

// next returns the next header, io.EOF at the end, or errPartialBatch if the batch extends past the
// end.
func (s *headerScanner) next() (batchHeader, error) {
	if s.position >= s.end {
		return batchHeader{}, io.EOF
	}
	b, err := s.peek()
	if err != nil {
		return batchHeader{}, err
	}
	h, err := parseHeader(b, s.position)
	if err != nil {
		return h, err
	}
	if h.endPosition() > s.end {
		return h, errPartialBatch
	}
	s.headersOnly = h.size > scanBufferSize/2
	s.headerStart = int(h.position - s.bufPos)
	s.position = h.endPosition()
	return h, nil
}

// header returns the buffered bytes of the last returned batch, which include at least its header.
func (s *headerScanner) header() []byte { return s.buf[s.headerStart:s.filled] }

// peek returns at least headerSize bytes at the current position, or all remaining bytes.
func (s *headerScanner) peek() ([]byte, error) {
	want := int(min(s.end-s.position, headerSize))
	from := s.position - s.bufPos
	if s.filled > 0 && from >= 0 && from+int64(want) <= int64(s.filled) {
		return s.buf[from:s.filled], nil
	}
	n := int(min(s.end-s.position, int64(len(s.buf))))
	if s.headersOnly {
		n = want
	}
	if err := readFull(s.f, s.buf[:n], s.position); err != nil {
		s.filled = 0
		return nil, err
	}
	s.bufPos = s.position
	s.filled = n
	return s.buf[:n], nil
}

// readHeaderAt returns the header of the batch at position, which need not be complete.
func readHeaderAt(f vfs.File, position int64) (batchHeader, error) {
	b := make([]byte, headerSize)
	if err := readFull(f, b, position); err != nil {
		return batchHeader{}, err
	}
	return parseHeader(b, position)
}

// readFull reads len(b) bytes at position.
func readFull(f vfs.File, b []byte, position int64) error {
	n, err := f.ReadAt(b, position)
	if n == len(b) {
		return nil
	}
	if err == nil || errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return fmt.Errorf("reading %d bytes at %d of %s: %w", len(b), position, f.Name(), err)
}

var errChecksum = errors.New("checksum mismatch")

// batchReader reads complete batches sequentially into a reusable buffer.
type batchReader struct {
	f        vfs.File
	position int64
	end      int64
	buf      []byte // File contents starting at bufPos.
	bufPos   int64
}

const ioChunkSize = 1 << 20

// next returns the next batch after verifying its checksum, or io.EOF at the end. After an error,
// r.position is the start of the invalid batch.
func (r *batchReader) next() (batchHeader, []byte, error) {
	if r.position >= r.end {
		return batchHeader{}, nil, io.EOF
	}
	b, err := r.peek(min(headerSize, r.end-r.position))
	if err != nil {
		return batchHeader{}, nil, err
	}
	h, err := parseHeader(b, r.position)
	if err != nil {
		return h, nil, err
	}
	if h.endPosition() > r.end {
		return h, nil, errPartialBatch
	}
	b, err = r.peek(h.size)
	if err != nil {
		return h, nil, err
	}
	if !checksumOK(b) {
		return h, nil, errChecksum
	}
	r.position = h.endPosition()
	return h, b, nil
}

// peek returns n bytes at the current position. The range must not extend past r.end.
func (r *batchReader) peek(n int64) ([]byte, error) {
	from := r.position - r.bufPos
	if from >= 0 && from+n <= int64(len(r.buf)) {
		return r.buf[from : from+n], nil
	}
	want := min(max(n, ioChunkSize), r.end-r.position)
	if int64(cap(r.buf)) < want {
		r.buf = make([]byte, want)
	}
	r.buf = r.buf[:want]
	if err := readFull(r.f, r.buf, r.position); err != nil {
		r.buf = r.buf[:0]
		return nil, err
	}
	r.bufPos = r.position
	return r.buf[:n], nil
}

// checksumOK verifies the checksum of a v2 batch or legacy message.
func checksumOK(b []byte) bool {
	if protocol.Batch(b).Magic() == 2 {
		return protocol.Batch(b).CheckCRC()
	}
	return crc32.ChecksumIEEE(b[legacyBodyOffset:]) == binary.BigEndian.Uint32(b[logOverhead:])
}

// eachHeader calls fn for every batch header, starting with the segment that contains offset.
func (s segmentList) eachHeader(offset int64, fn func(h *batchHeader) error) error {
	for _, segment := range s.startingAt(offset) {
		if err := segment.eachHeader(fn); err != nil {
			return err
		}
	}
	return nil
}

func (s *segment) eachHeader(fn func(h *batchHeader) error) error {
	if s.size.Load() == 0 {
		return nil
	}
	f, err := s.log.acquire(false)
	if err != nil {
		return err
	}
	defer s.log.release()
	return eachHeaderIn(f, 0, s.size.Load(), fn)
}

// eachHeaderIn calls fn for each batch header in [position, end), and stops at the first error.
func eachHeaderIn(f vfs.File, position, end int64, fn func(h *batchHeader) error) error {
	scan := scanHeaders(f, position, end)
	defer scan.release()
	var h batchHeader // It escapes, so it is allocated only once.
	for {
		var err error
		h, err = scan.next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := fn(&h); err != nil {
			return err
		}
	}
}

// eachProducerBatch calls fn for each batch with a producer ID that overlaps [from, to). Control
// batches are read in full. For data batches only the header is valid.
func (s *segment) eachProducerBatch(from, to int64, fn func(b protocol.Batch)) error {
	if s.size.Load() == 0 {
		return nil
	}
	f, err := s.log.acquire(false)
	if err != nil {
		return err
	}
	defer s.log.release()
	size := s.size.Load()
	first, found, err := s.findBatch(f, from, size)
	if err != nil || !found {
		return err
	}
	scan := scanHeaders(f, first.position, size)
	defer scan.release()
	for {
		h, err := scan.next()
		isPastRange := err == nil && h.baseOffset >= to
		if isPastRange || errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		b := protocol.Batch(scan.header())
		if h.magic != 2 || h.lastOffset < from || !b.HasProducerID() {
			continue
		}
		if b.IsControl() {
			b = make([]byte, h.size)
			if err := readFull(f, b, h.position); err != nil {
				return err
			}
		}
		fn(b)
	}
}
