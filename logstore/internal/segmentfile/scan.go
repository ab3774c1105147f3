package segmentfile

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

// Sizes and positions in bytes.
const (
	// LogOverhead is the size of a batch's base offset and length fields, which its length
	// excludes.
	LogOverhead = protocol.LogOverhead
	// HeaderSize is the size of the header of a v2 batch.
	HeaderSize = protocol.BatchHeaderSize

	legacyBodyOffset = LogOverhead + 4 // Start of the checksummed bytes of a legacy message.
	minLegacyLength  = 14              // Minimum length field of a legacy message.
	minBatchLength   = HeaderSize - LogOverhead
)

// Errors of a .log file.
var (
	// ErrPartialBatch means that a batch extends beyond the end of the file or of the scanned range.
	ErrPartialBatch = errors.New("an expected record batch is incomplete or missing")
	// ErrInvalidBatch means that a header field has an impossible value.
	ErrInvalidBatch = errors.New("invalid record batch header")
	// ErrChecksum means that a complete batch does not match its CRC.
	ErrChecksum = errors.New("checksum mismatch")
)

// Header holds the position and header fields of a stored batch or legacy message set.
type Header struct {
	Position     int64 // Byte position in the file.
	Size         int64 // Total size of the batch in bytes.
	BaseOffset   int64
	LastOffset   int64 // Inclusive.
	MaxTimestamp int64 // In Unix ms, or -1 if the batch has no record with a timestamp.
	LeaderEpoch  int32 // Leader epoch, or -1 for legacy message sets.
	Magic        int8  // The message format version: 0, 1 or 2.
}

// EndPosition returns the file position after the batch.
func (h *Header) EndPosition() int64 { return h.Position + h.Size }

// IsEmpty reports whether the batch has no records.
func (h *Header) IsEmpty() bool { return h.Magic == 2 && h.Size == HeaderSize }

// ParseHeader parses the batch header in b, which was read at position. b must contain at least
// HeaderSize bytes or extend to the end of the file. It returns ErrPartialBatch or ErrInvalidBatch.
func ParseHeader(b []byte, position int64) (Header, error) {
	h := Header{Position: position, LeaderEpoch: -1, MaxTimestamp: -1}
	if len(b) < LogOverhead+minLegacyLength {
		return h, ErrPartialBatch
	}
	batch := protocol.Batch(b)
	h.BaseOffset = batch.BaseOffset()
	h.Magic = batch.Magic()
	length := batch.Length()
	h.Size = int64(length) + LogOverhead
	switch {
	case length < minLegacyLength, h.Magic < 0, h.Magic > 2, h.BaseOffset < 0:
		return h, fmt.Errorf("%w: length %d, magic %d or base offset %d is out of range",
			ErrInvalidBatch, length, h.Magic, h.BaseOffset)
	case h.Magic < 2:
		// A compressed message set carries the offset of its last message.
		h.LastOffset = h.BaseOffset
		if h.Magic == 1 {
			h.MaxTimestamp = int64(binary.BigEndian.Uint64(b[18:]))
		}
		return h, nil
	case length < minBatchLength:
		return h, fmt.Errorf("%w: length %d is too small for a v2 batch", ErrInvalidBatch, length)
	case len(b) < HeaderSize:
		return h, ErrPartialBatch
	}
	delta := batch.LastOffsetDelta()
	h.LeaderEpoch = batch.LeaderEpoch()
	h.LastOffset = h.BaseOffset + int64(delta)
	h.MaxTimestamp = batch.MaxTimestamp()
	if batch.Count() == 0 {
		// Ignore the max timestamp of a batch emptied by compaction, because it belongs to a
		// removed record.
		h.MaxTimestamp = -1
	}
	if delta < 0 || h.LastOffset < 0 {
		return h, fmt.Errorf("%w: last offset delta %d is negative or overflows the offset", ErrInvalidBatch, delta)
	}
	return h, nil
}

// HeaderScanner iterates over the batch headers of a file without reading the records of large
// batches.
type HeaderScanner struct {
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

// ScanHeaders returns a scanner over [position, end). The caller must call Release.
func ScanHeaders(f vfs.File, position, end int64) *HeaderScanner {
	pooled := scanBuffers.Get().(*[]byte)
	return &HeaderScanner{f: f, position: position, end: end, buf: *pooled, pooled: pooled}
}

// ScanBuffer returns a scanner over data, the bytes [position, end) of a file. The caller must not
// call Release.
func ScanBuffer(data []byte, position, end int64) *HeaderScanner {
	return &HeaderScanner{position: position, end: end, buf: data, bufPos: position, filled: len(data)}
}

// Position returns the file position of the next batch. After an error, that is the invalid batch.
func (s *HeaderScanner) Position() int64 { return s.position }

// SkipReadAhead makes the next call of Next read only a header.
func (s *HeaderScanner) SkipReadAhead() { s.headersOnly = true }

// Release returns the scanner's buffer to its pool. The scanner must not be used afterwards.
func (s *HeaderScanner) Release() {
	scanBuffers.Put(s.pooled)
	s.buf = nil
	s.pooled = nil
}

// Next returns the next header, io.EOF at the end, or ErrPartialBatch if the batch extends past the
// end.
func (s *HeaderScanner) Next() (Header, error) {
	if s.position >= s.end {
		return Header{}, io.EOF
	}
	b, err := s.peek()
	if err != nil {
		return Header{}, err
	}
	h, err := ParseHeader(b, s.position)
	if err != nil {
		return h, err
	}
	if h.EndPosition() > s.end {
		return h, ErrPartialBatch
	}
	s.headersOnly = h.Size > scanBufferSize/2
	s.headerStart = int(h.Position - s.bufPos)
	s.position = h.EndPosition()
	return h, nil
}

// Buffered returns the buffered bytes of the last returned batch, which include at least its header.
func (s *HeaderScanner) Buffered() []byte { return s.buf[s.headerStart:s.filled] }

// peek returns at least HeaderSize bytes at the current position, or all remaining bytes.
func (s *HeaderScanner) peek() ([]byte, error) {
	want := int(min(s.end-s.position, HeaderSize))
	from := s.position - s.bufPos
	if s.filled > 0 && from >= 0 && from+int64(want) <= int64(s.filled) {
		return s.buf[from:s.filled], nil
	}
	n := int(min(s.end-s.position, int64(len(s.buf))))
	if s.headersOnly {
		n = want
	}
	if err := ReadFull(s.f, s.buf[:n], s.position); err != nil {
		s.filled = 0
		return nil, err
	}
	s.bufPos = s.position
	s.filled = n
	return s.buf[:n], nil
}

// ReadHeaderAt returns the header of the batch at position, which need not be complete.
func ReadHeaderAt(f vfs.File, position int64) (Header, error) {
	b := make([]byte, HeaderSize)
	if err := ReadFull(f, b, position); err != nil {
		return Header{}, err
	}
	return ParseHeader(b, position)
}

// ReadFull reads len(b) bytes at position. It returns io.ErrUnexpectedEOF if the file has fewer.
func ReadFull(f vfs.File, b []byte, position int64) error {
	n, err := f.ReadAt(b, position)
	if n == len(b) {
		return nil
	}
	if err == nil || errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return fmt.Errorf("reading %d bytes at %d of %s: %w", len(b), position, f.Name(), err)
}

// BatchReader reads complete batches sequentially into a reusable buffer.
type BatchReader struct {
	f        vfs.File
	position int64
	end      int64
	buf      []byte // File contents starting at bufPos.
	bufPos   int64
}

// IOChunkSize is the number of bytes per system call for sequential work on a segment.
const IOChunkSize = 1 << 20

// NewBatchReader returns a reader of the batches in [position, end) of f. It overwrites buf, which
// may be nil, and replaces it if it is too small.
func NewBatchReader(f vfs.File, position, end int64, buf []byte) *BatchReader {
	return &BatchReader{f: f, position: position, end: end, buf: buf[:0]}
}

// Position returns the file position of the next batch.
func (r *BatchReader) Position() int64 { return r.position }

// SetPosition makes the reader continue at a file position.
func (r *BatchReader) SetPosition(position int64) { r.position = position }

// Buffer returns the reader's buffer, for use by another reader once this one is done.
func (r *BatchReader) Buffer() []byte { return r.buf }

// Next returns the next batch after verifying its checksum, or io.EOF at the end. After an error,
// Position is the start of the invalid batch. The bytes are valid until the next read.
func (r *BatchReader) Next() (Header, []byte, error) {
	if r.position >= r.end {
		return Header{}, nil, io.EOF
	}
	b, err := r.Peek(min(HeaderSize, r.end-r.position))
	if err != nil {
		return Header{}, nil, err
	}
	h, err := ParseHeader(b, r.position)
	if err != nil {
		return h, nil, err
	}
	if h.EndPosition() > r.end {
		return h, nil, ErrPartialBatch
	}
	b, err = r.Peek(h.Size)
	if err != nil {
		return h, nil, err
	}
	if !ChecksumOK(b) {
		return h, nil, ErrChecksum
	}
	r.position = h.EndPosition()
	return h, b, nil
}

// Peek returns n bytes at the current position. The range must not extend past the reader's end.
func (r *BatchReader) Peek(n int64) ([]byte, error) {
	from := r.position - r.bufPos
	if from >= 0 && from+n <= int64(len(r.buf)) {
		return r.buf[from : from+n], nil
	}
	want := min(max(n, IOChunkSize), r.end-r.position)
	if int64(cap(r.buf)) < want {
		r.buf = make([]byte, want)
	}
	r.buf = r.buf[:want]
	if err := ReadFull(r.f, r.buf, r.position); err != nil {
		r.buf = r.buf[:0]
		return nil, err
	}
	r.bufPos = r.position
	return r.buf[:n], nil
}

// ChecksumOK verifies the checksum of a v2 batch or legacy message.
func ChecksumOK(b []byte) bool {
	if protocol.Batch(b).Magic() == 2 {
		return protocol.Batch(b).CheckCRC()
	}
	return crc32.ChecksumIEEE(b[legacyBodyOffset:]) == binary.BigEndian.Uint32(b[LogOverhead:])
}

// EachHeader calls fn for each batch header in [position, end), and stops at the first error.
func EachHeader(f vfs.File, position, end int64, fn func(h *Header) error) error {
	scan := ScanHeaders(f, position, end)
	defer scan.Release()
	var h Header // It escapes, so it is allocated only once.
	for {
		var err error
		h, err = scan.Next()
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

// EachBatch calls fn for each batch in data, which was read at position, and stops at the first error. It does
// not verify checksums.
func EachBatch(data []byte, position int64, fn func(h Header, batch []byte) error) error {
	for len(data) > 0 {
		h, err := ParseHeader(data, position)
		if err != nil {
			return err
		}
		if h.Size > int64(len(data)) {
			return ErrPartialBatch
		}
		if err := fn(h, data[:h.Size]); err != nil {
			return err
		}
		data = data[h.Size:]
		position += h.Size
	}
	return nil
}
