package protocol

import (
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"slices"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// Codec is the compression codec ID in a batch's attributes.
type Codec int8

// Compression codecs. IDs 5 to 7 fit in the batch header but are invalid.
const (
	CodecNone Codec = iota
	CodecGzip
	CodecSnappy
	CodecLz4
	CodecZstd
)

// String returns Kafka's name for the codec.
func (c Codec) String() string {
	switch c {
	case CodecNone:
		return "none"
	case CodecGzip:
		return "gzip"
	case CodecSnappy:
		return "snappy"
	case CodecLz4:
		return "lz4"
	case CodecZstd:
		return "zstd"
	default:
		return fmt.Sprintf("unknown compression type id: %d", int8(c))
	}
}

// CodecForType returns the codec for a compression.type value. ok is false for unknown values and
// for "producer", which retains the producer's codec.
func CodecForType(compressionType string) (c Codec, ok bool) {
	switch compressionType {
	case "none", "uncompressed":
		return CodecNone, true
	case "gzip":
		return CodecGzip, true
	case "snappy":
		return CodecSnappy, true
	case "lz4":
		return CodecLz4, true
	case "zstd":
		return CodecZstd, true
	default:
		return 0, false
	}
}

// snappyBlockSize is the default block size of snappy-java.
const snappyBlockSize = 32 << 10

// limitedBuffer collects compressor output and returns ErrTooLarge beyond maxBytes.
type limitedBuffer struct {
	b        []byte
	maxBytes int
}

func (s *limitedBuffer) Write(p []byte) (int, error) {
	if len(p) > s.maxBytes-len(s.b) {
		return 0, fmt.Errorf("%w: compressor output exceeds the limit of %d bytes", ErrTooLarge, s.maxBytes)
	}
	s.b = append(s.b, p...)
	return len(p), nil
}

// compressor is a pooled stream compressor.
type compressor interface {
	io.WriteCloser
	Reset(w io.Writer)
}

//nolint:gochecknoglobals // pooled because compressors are expensive to create
var (
	// compressors holds one pool per codec and library compression level.
	compressors  [CodecZstd + 1][gzip.BestCompression + 1]sync.Pool
	zstdEncoders [zstd.SpeedBestCompression + 1]zstdEncoder
)

// zstdEncoder is a shared, lazily created zstd encoder.
type zstdEncoder struct {
	once    sync.Once
	encoder *zstd.Encoder
	err     error
}

func (e *zstdEncoder) get(speed zstd.EncoderLevel) (*zstd.Encoder, error) {
	e.once.Do(func() {
		e.encoder, e.err = zstd.NewWriter(nil, zstd.WithLowerEncoderMem(true), zstd.WithEncoderLevel(speed))
	})
	return e.encoder, e.err
}

// AppendCompressed compresses src as a batch body and appends it to dst. The format is gzip, a
// snappy-java stream, an LZ4 frame or a zstd frame. level is Kafka's compression.CODEC.level, or 0
// for the default. It returns ErrUnknownCodec or the compressor's error.
func AppendCompressed(dst []byte, codec Codec, level int32, src []byte) ([]byte, error) {
	switch codec {
	case CodecNone:
		return append(dst, src...), nil
	case CodecZstd:
		// With a known content size, EncodeAll uses less memory and emits smaller frames.
		speed := libraryLevel(codec, int(level))
		encoder, err := zstdEncoders[speed].get(zstd.EncoderLevel(speed))
		if err != nil {
			return nil, err
		}
		return encoder.EncodeAll(src, dst), nil
	case CodecGzip, CodecSnappy, CodecLz4:
	}

	out := limitedBuffer{dst, math.MaxInt}
	err := compress(&out, codec, level, func(w io.Writer) error {
		_, err := w.Write(src)
		return err
	})
	return out.b, err
}

// compress calls write with a pooled compressor whose output goes to out.
func compress(out *limitedBuffer, codec Codec, level int32, write func(io.Writer) error) error {
	if codec < CodecNone || codec > CodecZstd {
		return fmt.Errorf("%w id: %d", ErrUnknownCodec, int8(codec))
	}

	speed := libraryLevel(codec, int(level))
	pool := &compressors[codec][speed]
	w, _ := pool.Get().(compressor)
	if w == nil {
		var err error
		w, err = newCompressor(codec, speed)
		if err != nil {
			return err
		}
	}

	defer pool.Put(w)
	w.Reset(out)
	// Detach the output buffer so that the pooled compressor does not retain it.
	defer w.Reset(io.Discard)
	if err := write(w); err != nil {
		return err
	}
	return w.Close()
}

const (
	lz4MaxLevel     = 9 // Highest LZ4 high-compression level; 0 selects the fast compressor.
	lz4DefaultLevel = 9 // Kafka's default level, which selects the fast compressor.
)

// libraryLevel maps a Kafka compression level to the level of the Go compression library.
func libraryLevel(codec Codec, level int) int {
	switch codec {
	case CodecGzip:
		if level >= gzip.BestSpeed && level <= gzip.BestCompression {
			return level
		}
	case CodecLz4:
		if level > 0 && level != lz4DefaultLevel {
			return min(level, lz4MaxLevel) // Kafka allows LZ4 levels up to 17.
		}
	case CodecZstd: // Kafka's range, -131072 to 22, maps to four library levels.
		if level == 0 { // In zstd, level 0 means the default level.
			return int(zstd.SpeedDefault)
		}
		return int(zstd.EncoderLevelFromZstd(level))
	case CodecNone, CodecSnappy:
	}
	return 0
}

// zstdWriteWindow is the window size of the streaming zstd encoder, which buffers twice that
// amount.
const zstdWriteWindow = 1 << 20

func newCompressor(codec Codec, speed int) (compressor, error) {
	switch codec {
	case CodecGzip:
		if speed == 0 { // Use the library default, like Kafka's level -1.
			speed = gzip.DefaultCompression
		}
		return gzip.NewWriterLevel(nil, speed)
	case CodecLz4:
		w := lz4.NewWriter(nil)
		level := lz4.Fast
		if speed > 0 {
			level = 1 << (8 + speed)
		}
		// Use Kafka's 64 KiB blocks; with the library default, each reader needs 8 MiB.
		return w, w.Apply(lz4.CompressionLevelOption(level), lz4.BlockSizeOption(lz4.Block64Kb))
	case CodecZstd:
		return zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithLowerEncoderMem(true),
			zstd.WithWindowSize(zstdWriteWindow), zstd.WithEncoderLevel(zstd.EncoderLevel(speed)))
	case CodecSnappy:
		return &snappyWriter{}, nil
	case CodecNone:
	}
	return &passthroughWriter{}, nil
}

// passthroughWriter is the compressor for CodecNone.
type passthroughWriter struct{ io.Writer }

func (p *passthroughWriter) Reset(w io.Writer) { p.Writer = w }
func (p *passthroughWriter) Close() error      { return nil }

// snappyWriter writes the snappy-java (xerial) stream format.
type snappyWriter struct {
	w       io.Writer
	started bool
	block   []byte // Buffered uncompressed input.
	buf     []byte
}

func (s *snappyWriter) Reset(w io.Writer) {
	s.w = w
	s.started = false
	s.block = s.block[:0]
}

func (s *snappyWriter) Write(p []byte) (int, error) {
	size := len(p)
	for len(p) > 0 {
		n := min(len(p), snappyBlockSize-len(s.block))
		s.block = append(s.block, p[:n]...)
		p = p[n:]
		if len(s.block) == snappyBlockSize {
			if err := s.flush(); err != nil {
				return 0, err
			}
		}
	}
	return size, nil
}

func (s *snappyWriter) Close() error { return s.flush() }

// flush writes the buffered input as an int32 length and a raw snappy block. The first call also
// writes the stream header.
func (s *snappyWriter) flush() error {
	s.buf = s.buf[:0]
	if !s.started {
		s.started = true
		s.buf = append(append(s.buf, snappyMagic...), 0, 0, 0, 1, 0, 0, 0, 1)
	}
	if len(s.block) > 0 {
		pos := len(s.buf)
		s.buf = slices.Grow(s.buf, 4+snappy.MaxEncodedLen(len(s.block)))
		block := snappy.Encode(s.buf[pos+4:cap(s.buf)], s.block)
		s.buf = append(binary.BigEndian.AppendUint32(s.buf, uint32(len(block))), block...)
		s.block = s.block[:0]
	}
	_, err := s.w.Write(s.buf)
	return err
}
