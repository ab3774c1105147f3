package protocol

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

const (
	// streamBufferSize is the initial size of a decompressStream's output buffer, which grows only
	// for larger records.
	streamBufferSize = 64 << 10
	// zstdMaxStreamWindow is the largest window decoded in streaming mode, as the zstd format
	// recommends. A frame header alone forces the window to be allocated, so frames with larger
	// windows (level 20 and up) are decoded in one shot, up to zstdMaxOneShotBytes.
	zstdMaxStreamWindow = 8 << 20
	zstdMaxOneShotBytes = 24 << 20
)

// Decompression errors. As in Kafka, they map to UNKNOWN_SERVER_ERROR, which clients do not retry,
// unlike CORRUPT_MESSAGE.
var (
	ErrUnknownCodec = errors.New("unknown compression type")
	ErrUndecodable  = errors.New("failed to decompress records")
)

// decompressStream is a pooled, buffered reader that decompresses a batch body with an output
// limit. Its methods return io.EOF, io.ErrUnexpectedEOF, a decoder error, or ErrTooLarge when a
// limit is exceeded.
type decompressStream struct {
	codec        Codec
	dec          decoder
	buf          []byte
	r, w         int   // buf[r:w] holds decompressed, unread bytes.
	remaining    int64 // Bytes remaining under the output limit.
	decompressed int64 // Total bytes decompressed.
	oneShotBytes int64 // Bytes allocated to decode a large-window zstd body, however few are read.
	items        int64 // Number of records and headers read.
	maxItems     int64 // Limit on records and headers; 0 means unlimited.
	err          error // Decoder error, returned once the buffer is drained.
}

// decoder is a pooled decompressor.
type decoder interface {
	io.Reader
	reset(body []byte) error
}

var streamPools [CodecZstd + 1]sync.Pool //nolint:gochecknoglobals // pooled because decoders are expensive to create

// openDecompressStream returns a stream over body that yields at most limit bytes. It returns
// ErrUnknownCodec, or ErrUndecodable if the codec's header is invalid.
func openDecompressStream(codec Codec, body []byte, limit int64) (*decompressStream, error) {
	if codec < CodecNone || codec > CodecZstd {
		return nil, fmt.Errorf("%w id: %d", ErrUnknownCodec, int8(codec))
	}

	s, _ := streamPools[codec].Get().(*decompressStream)
	if s == nil {
		s = &decompressStream{codec: codec, dec: newDecoder(codec), buf: make([]byte, streamBufferSize)}
	}

	s.r = 0
	s.w = 0
	s.remaining = limit
	s.decompressed = 0
	s.oneShotBytes = 0
	s.items = 0
	s.maxItems = 0
	s.err = nil
	if err := s.dec.reset(body); err != nil {
		s.close()
		return nil, fmt.Errorf("%w: %s: %w", ErrUndecodable, codec, err)
	}
	return s, nil
}

func newDecoder(codec Codec) decoder {
	switch codec {
	case CodecGzip:
		return &gzipDecoder{}
	case CodecSnappy:
		return &snappyDecoder{}
	case CodecLz4:
		return &lz4Decoder{lz4.NewReader(nil)}
	case CodecZstd:
		return &zstdDecoder{}
	case CodecNone:
	}
	return &passthroughDecoder{}
}

func (s *decompressStream) close() {
	if len(s.buf) > streamBufferSize {
		s.buf = make([]byte, streamBufferSize) // Do not pool an oversized buffer.
	}
	s.r = 0
	s.w = 0
	_ = s.dec.reset(nil) // The pool must not retain the batch body.
	streamPools[s.codec].Put(s)
}

// fill decompresses more data into buf[w:], which must not be empty.
func (s *decompressStream) fill() error {
	if d, ok := s.dec.(*zstdDecoder); ok && d.pending != nil {
		s.oneShotBytes, s.err = d.decodeOneShot(s.remaining)
	}
	for tries := 0; s.err == nil; tries++ {
		free := s.buf[s.w:]
		if s.remaining+1 < int64(len(free)) {
			// Read one extra byte to distinguish EOF from exceeding the limit.
			free = free[:s.remaining+1]
		}

		n, err := s.dec.Read(free)
		s.w += n
		s.remaining -= int64(n)
		s.decompressed += int64(n)
		s.err = err
		if s.remaining < 0 {
			s.err = fmt.Errorf("%w: decompresses to more than %d bytes", ErrTooLarge, s.decompressed-1)
			return s.err
		}
		if n > 0 {
			return nil
		}
		if tries == 100 {
			s.err = io.ErrNoProgress
		}
	}
	return s.err
}

// countItems adds to the number of records and headers read and enforces maxItems.
func (s *decompressStream) countItems(n int64) error {
	s.items += n
	if s.maxItems > 0 && s.items > s.maxItems {
		return fmt.Errorf("%w: more than %d records and headers", ErrTooLarge, s.maxItems)
	}
	return nil
}

// consumedBytes returns the number of decompressed bytes that the caller has read.
func (s *decompressStream) consumedBytes() int64 { return s.decompressed - int64(s.w-s.r) }

// readVarint reads a zigzag varint. It returns ErrInvalidRecord if that is longer than maxBytes.
func (s *decompressStream) readVarint(maxBytes int) (int64, error) {
	if v, next := varintAt(s.buf[:s.w], s.r, maxBytes); next <= s.w {
		s.r = next
		return v, nil
	}
	start := s.consumedBytes()
	v, err := binary.ReadVarint(s)
	if s.consumedBytes()-start > int64(maxBytes) {
		return 0, errInvalidRecordStructure
	}
	return v, err
}

// ReadByte implements io.ByteReader for binary.ReadVarint.
func (s *decompressStream) ReadByte() (byte, error) {
	if s.r == s.w {
		s.r = 0
		s.w = 0
		if err := s.fill(); err != nil {
			return 0, err
		}
	}
	c := s.buf[s.r]
	s.r++
	return c, nil
}

// readBytes returns the next n bytes, valid until the next call. n is untrusted, so the buffer
// grows only as data arrives.
func (s *decompressStream) readBytes(n int) ([]byte, error) {
	if int64(n) > s.remaining+int64(s.w-s.r) {
		return nil, fmt.Errorf("%w: record of %d bytes exceeds the remaining decompression limit", ErrTooLarge, n)
	}
	if s.w-s.r < n && s.r > 0 {
		copy(s.buf, s.buf[s.r:s.w])
		s.w -= s.r
		s.r = 0
	}

	for s.w-s.r < n {
		if s.w == len(s.buf) {
			s.buf = append(s.buf, make([]byte, len(s.buf))...)
		}
		if err := s.fill(); err != nil {
			return nil, err
		}
	}

	out := s.buf[s.r : s.r+n : s.r+n]
	s.r += n
	return out, nil
}

// skip discards n decompressed bytes.
func (s *decompressStream) skip(n int64) error {
	if n <= int64(s.w-s.r) {
		s.r += int(n)
		return nil
	}
	return s.copyTo(io.Discard, n)
}

// copyTo streams n decompressed bytes to w.
func (s *decompressStream) copyTo(w io.Writer, n int64) error {
	for {
		buffered := int(min(n, int64(s.w-s.r)))
		if _, err := w.Write(s.buf[s.r : s.r+buffered]); err != nil {
			return err
		}
		s.r += buffered
		n -= int64(buffered)
		if n == 0 {
			return nil
		}
		s.r = 0
		s.w = 0
		if err := s.fill(); err != nil {
			return err
		}
	}
}

// passthroughDecoder is the decoder for CodecNone.
type passthroughDecoder struct{ bytes.Reader }

func (d *passthroughDecoder) reset(body []byte) error {
	d.Reset(body)
	return nil
}

type gzipDecoder struct {
	gzip.Reader
	src          bytes.Reader
	decompressed int // Total bytes decompressed.
}

// Read decompresses into p. Once the output exceeds maxSmallGzipOutputBytes, each call waits for
// the semaphore that limits concurrent decompression of large batches. The output size of gzip is
// not known in advance.
func (d *gzipDecoder) Read(p []byte) (int, error) {
	if d.decompressed > maxSmallGzipOutputBytes {
		defer largeBatchSemaphores[CodecGzip].acquire()()
	}
	n, err := d.Reader.Read(p)
	d.decompressed += n
	return n, err
}

// maxSmallGzipOutputBytes is the decompressed size above which a gzip batch counts as large.
// Typical producer batches stay below it.
const maxSmallGzipOutputBytes = 1 << 20

func (d *gzipDecoder) reset(body []byte) error {
	d.src.Reset(body)
	d.decompressed = 0
	if body == nil {
		return nil
	}
	return d.Reset(&d.src)
}

type lz4Decoder struct{ *lz4.Reader }

var errUnsupportedLZ4Frame = errors.New("lz4: invalid frame, or frame format unsupported by Java clients")

func (d *lz4Decoder) reset(body []byte) error {
	frame, _ := firstLZ4Frame(body)
	d.Reset(bytes.NewReader(frame))
	if frame == nil && body != nil {
		return errUnsupportedLZ4Frame
	}
	return nil
}

// LZ4 frame layout: magic, flags u8, block size u8 (bits 4 to 6), [content size u64], header
// checksum u8, blocks {size u32, data, [checksum u32]}, a zero size, [content checksum u32]. The
// top bit of a block's size marks an uncompressed block.
const (
	lz4Magic               = "\x04\x22\x4d\x18"
	lz4HeaderSize          = 7
	lz4FormatMask          = 0xe3 // Version, block independence and reserved flag bits.
	lz4JavaCompatibleFlags = 0x60
	lz4BlockChecksum       = 0x10
	lz4ContentSize         = 0x08
	lz4ContentChecksum     = 0x04
)

// firstLZ4Frame returns the first frame of body and its block count. As in Kafka, trailing data is
// ignored. The frame is nil if Java consumers cannot decode it, because such a batch would stall
// them.
func firstLZ4Frame(body []byte) (frame []byte, blocks int) {
	if len(body) < lz4HeaderSize || string(body[:4]) != lz4Magic || body[4]&lz4FormatMask != lz4JavaCompatibleFlags {
		return nil, 0
	}

	checksum := func(flag byte) int { return int(min(body[4]&flag, 1)) * 4 }
	rest := body[lz4HeaderSize:]
	skip := func(n int) { rest = rest[min(n, len(rest)):] }
	skip(2 * checksum(lz4ContentSize))
	for ; len(rest) >= 4; blocks++ {
		size := binary.LittleEndian.Uint32(rest) &^ (1 << 31)
		skip(4)
		if size == 0 {
			skip(checksum(lz4ContentChecksum))
			return body[:len(body)-len(rest)], blocks
		}
		skip(int(size))
		skip(checksum(lz4BlockChecksum))
	}
	return body, blocks // The frame is truncated.
}

// lz4BlockSize returns the maximum decompressed block size that a frame header declares.
func lz4BlockSize(header []byte) int { return 1 << (8 + 2*(header[5]>>4&7)) }

// snappyMagic starts a snappy-java stream. It is followed by version i32, minimum compatible
// version i32, and blocks {length i32, raw block}. A body without the magic is a single raw block,
// which some clients send and Kafka accepts.
const (
	snappyMagic      = "\x82SNAPPY\x00"
	snappyHeaderSize = 16
	// snappyMaxPooledBuffer is the largest output buffer kept for reuse, enough for a typical
	// request. A raw block holds an entire batch, and allocating its buffer costs three times as
	// much as decompressing it.
	snappyMaxPooledBuffer = 2 << 20
	// snappyMaxRatio bounds snappy's expansion: 3 input bytes yield at most 64 output bytes.
	snappyMaxRatio = 22
)

type snappyDecoder struct {
	body  []byte // Remaining compressed input.
	raw   bool   // raw is set if the body is a single snappy block without stream framing.
	block []byte // Decompressed, unread output.
	buf   []byte
}

var errCorruptSnappy = errors.New("snappy: corrupt stream")

func (d *snappyDecoder) reset(body []byte) error {
	if cap(d.buf) > snappyMaxPooledBuffer {
		d.buf = nil
	}
	d.body = body
	d.block = nil
	d.raw = !bytes.HasPrefix(body, []byte(snappyMagic))
	if d.raw || body == nil {
		return nil
	}
	return d.readStreamHeader()
}

func (d *snappyDecoder) readStreamHeader() error {
	if len(d.body) < snappyHeaderSize || int32(binary.BigEndian.Uint32(d.body[8:])) < 1 {
		return errCorruptSnappy
	}
	d.body = d.body[snappyHeaderSize:]
	return nil
}

func (d *snappyDecoder) Read(p []byte) (int, error) {
	for len(d.block) == 0 {
		if len(d.body) == 0 {
			return 0, io.EOF
		}
		if err := d.decodeNextBlock(); err != nil {
			return 0, err
		}
	}
	n := copy(p, d.block)
	d.block = d.block[n:]
	return n, nil
}

// decodeNextBlock decompresses one block. It checks the declared size against snappyMaxRatio before
// allocating.
func (d *snappyDecoder) decodeNextBlock() error {
	in := d.body
	if d.raw {
		d.body = nil
	} else {
		if bytes.HasPrefix(in, []byte(snappyMagic)) { // Streams may be concatenated.
			return d.readStreamHeader()
		}
		if len(in) < 4 {
			return errCorruptSnappy
		}
		size := int64(int32(binary.BigEndian.Uint32(in)))
		if size < 0 || size > int64(len(in)-4) {
			return errCorruptSnappy
		}
		d.body = in[4+size:]
		in = in[4 : 4+size]
	}

	size, err := snappy.DecodedLen(in)
	if err != nil {
		return err
	}
	if size > len(in)*snappyMaxRatio || size > MaxDecompressedBytes {
		return errCorruptSnappy
	}
	if cap(d.buf) < size {
		d.buf = make([]byte, size)
	}

	d.block, err = snappy.Decode(d.buf[:cap(d.buf)], in)
	return err
}

type zstdDecoder struct {
	stream  *zstd.Decoder // Streaming decoder for small windows.
	window  uint64        // Maximum window size that stream is configured for.
	decoded bytes.Reader  // Fully decoded output of a large-window frame.
	oneShot bool
	// pending holds a large-window body until the stream's first read, when its output limit is final.
	pending []byte
}

func (d *zstdDecoder) reset(body []byte) error {
	d.oneShot = false
	d.pending = nil
	d.decoded.Reset(nil)
	if body == nil {
		if d.stream != nil {
			return d.stream.Reset(nil)
		}
		return nil
	}

	var h zstd.Header
	if err := h.Decode(body); err != nil {
		return err
	}

	// The decoder enforces this window size limit on later zstd frames too, which
	// decoderMemoryBytes does not inspect.
	window := max(zstdWindow(&h), maxUnreservedDecoderBytes)
	if window > zstdMaxStreamWindow {
		d.oneShot = true
		d.pending = body
		return nil
	}
	if d.stream == nil {
		stream, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true))
		if err != nil {
			return err
		}
		d.stream = stream
	}

	if window == d.window {
		return d.stream.Reset(bytes.NewReader(body))
	}

	d.window = window
	return d.stream.ResetWithOptions(bytes.NewReader(body), zstd.WithDecoderMaxWindow(window))
}

// zstdWindow returns a frame's window size in bytes.
func zstdWindow(h *zstd.Header) uint64 {
	if h.SingleSegment {
		return max(h.WindowSize, h.FrameContentSize)
	}
	return h.WindowSize
}

// decodeOneShot decodes the entire pending body, using the output as the window. It returns the
// bytes that it has allocated for the output, even with an error, and ErrTooLarge if the output
// exceeds limit. Large-window frames are rare, so the decoder is not pooled.
func (d *zstdDecoder) decodeOneShot(limit int64) (allocated int64, err error) {
	body := d.pending
	d.pending = nil
	// The capacity of the output is the only limit on its size. WithDecoderMaxMemory would also
	// limit the window, which a streaming producer declares whatever the size of its batch.
	dec, err := zstd.NewReader(
		nil,
		zstd.WithDecoderConcurrency(1),
		zstd.WithDecoderMaxWindow(128<<20),
		zstd.WithDecodeAllCapLimit(true),
	)
	if err != nil {
		return 0, err
	}

	defer dec.Close()
	// Each attempt has four times the capacity, so all of them together fit in maxDecoderBytes. The
	// first has 96 KiB.
	limit = min(limit, zstdMaxOneShotBytes)
	for size := int64(zstdMaxOneShotBytes >> 8); ; size *= 4 {
		capacity := min(size, limit)
		allocated += capacity
		out, err := dec.DecodeAll(body, make([]byte, 0, capacity))
		switch {
		case err == nil:
			d.decoded.Reset(out)
			return allocated, nil
		case !errors.Is(err, zstd.ErrDecoderSizeExceeded):
			// The cause is not wrapped, because callers take an EOF for the end of the records.
			return allocated, errors.New("zstd: " + err.Error())
		case capacity == limit:
			return allocated, fmt.Errorf("%w: decompresses to more than %d bytes", ErrTooLarge, limit)
		}
	}
}

func (d *zstdDecoder) Read(p []byte) (int, error) {
	if d.oneShot {
		return d.decoded.Read(p)
	}
	return d.stream.Read(p)
}
