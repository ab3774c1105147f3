package protocol

import (
	"bytes"
	"encoding/binary"
	"io"
	"runtime"
	"strings"
	"testing"

	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
	"github.com/stretchr/testify/require"
)

// A producer's batches have similar sizes, so the output buffer must be reused unless it is
// oversized.
func TestSnappyDecoderReusesBuffer(t *testing.T) {
	for size, wantReused := range map[int]bool{
		1 << 20:                   true,
		snappyMaxPooledBuffer:     true,
		snappyMaxPooledBuffer + 1: false,
	} {
		d := &snappyDecoder{}
		body := snappy.Encode(nil, make([]byte, size))
		require.NoError(t, d.reset(body))
		n, err := io.Copy(io.Discard, d)
		require.NoError(t, err)
		require.EqualValues(t, size, n)
		require.NoError(t, d.reset(nil))
		require.Equal(t, wantReused, d.buf != nil, "%d bytes", size)
	}
}

// lz4Batch returns a single-record batch compressed with the given LZ4 options.
func lz4Batch(t *testing.T, options ...lz4.Option) Batch {
	t.Helper()
	b := buildBatch(t, NoProducer(), "a")
	var body bytes.Buffer
	w := lz4.NewWriter(&body)
	require.NoError(t, w.Apply(options...))
	_, err := w.Write(b.Body())
	require.NoError(t, err)
	require.NoError(t, w.Close())
	return withLZ4Body(b, body.Bytes())
}

func withLZ4Body(b Batch, body []byte) Batch {
	b = append(b[:BatchHeaderSize:BatchHeaderSize], body...)
	binary.BigEndian.PutUint32(b[lengthPos:], uint32(len(b)-LogOverhead))
	b[attributesPos+1] = byte(CodecLz4)
	b.SetCRC()
	return b
}

// A tiny LZ4 frame can make the decoder allocate two 4 MiB blocks.
func TestDecoderMemoryEstimateCoversLargeLZ4Blocks(t *testing.T) {
	b := lz4Batch(t, lz4.BlockSizeOption(lz4.Block4Mb))
	for range 2 { // sync.Pool is empty after two GC cycles.
		runtime.GC()
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := Validate(b, defaultValidateOptions())
	require.NoError(t, err)
	runtime.ReadMemStats(&after)
	require.LessOrEqual(t, int(after.TotalAlloc-before.TotalAlloc),
		decoderMemoryBytes(CodecLz4, b.Body())+maxUnreservedDecoderBytes)
}

// Readers allocate two blocks, so the broker must use small LZ4 blocks, as Apache Kafka does.
func TestLZ4RecompressionUses64KiBBlocks(t *testing.T) {
	o := defaultValidateOptions()
	o.CompressionType = "lz4"
	for range 2 { // The second iteration uses the pooled compressor.
		out, err := Validate(buildBatch(t, NoProducer(), "a"), o)
		require.NoError(t, err)
		require.Equal(t, 2*64<<10, decoderMemoryBytes(CodecLz4, Batch(out).Body()))
	}
}

// Java consumers would stall on an LZ4 frame that they cannot decode.
func TestValidateRejectsJavaIncompatibleLZ4Frames(t *testing.T) {
	_, err := Validate(lz4Batch(t), defaultValidateOptions())
	require.NoError(t, err)
	_, err = Validate(lz4Batch(t, lz4.LegacyOption(true)), defaultValidateOptions())
	require.ErrorIs(t, err, ErrUndecodable, "legacy LZ4 format")

	const flags, checksum = 4, 6
	linked := lz4Batch(t).Body()
	linked[flags] &^= 1 << 5
	for ok := false; !ok; linked[checksum]++ {
		if ok, _ = lz4.ValidFrameHeader(linked); ok {
			break
		}
	}
	_, err = Validate(withLZ4Body(buildBatch(t, NoProducer(), "a"), linked), defaultValidateOptions())
	require.ErrorIs(t, err, ErrUndecodable, "linked LZ4 blocks")

	two := append(lz4Batch(t).Body(), lz4Batch(t, lz4.BlockSizeOption(lz4.Block4Mb)).Body()...)
	_, err = Validate(withLZ4Body(buildBatch(t, NoProducer(), "a"), two), defaultValidateOptions())
	require.NoError(t, err, "data after the first frame must be ignored")
}

// A large-window frame that follows a small-window frame must not allocate unreserved memory.
func TestZstdWindowLimitAppliesToLaterFrames(t *testing.T) {
	var body bytes.Buffer
	for _, window := range []int{1 << 10, zstdMaxStreamWindow} {
		w, err := zstd.NewWriter(&body, zstd.WithWindowSize(window))
		require.NoError(t, err)
		// Less data would produce a single-segment frame without a window descriptor.
		_, err = w.Write(make([]byte, 2*window))
		require.NoError(t, err)
		require.NoError(t, w.Close())
	}
	s, err := openDecompressStream(CodecZstd, body.Bytes(), MaxDecompressedBytes)
	require.NoError(t, err)
	defer s.close()
	require.Zero(t, decoderMemoryBytes(CodecZstd, body.Bytes())/maxUnreservedDecoderBytes)
	require.ErrorIs(t, s.skip(2<<10+1), zstd.ErrWindowSizeExceeded)
}

// A frame with a large window is decoded before its first record is read, whether or not that is valid.
func TestLargeWindowZstdIsChargedToDecompressionBudget(t *testing.T) {
	const (
		header     = "\x28\xb5\x2f\xfd\x00\x78" // A window of 32 MiB.
		zerosBlock = "\x02\x00\x10\x00"         // 128 KiB.
		lastBlock  = "\x01\x00\x00"
	)
	for name, body := range map[string]string{
		"declared size":  "\x28\xb5\x2f\xfd\x80\x78\x00\x00\x00\x10" + lastBlock,
		"invalid record": header + strings.Repeat(zerosBlock, 100) + lastBlock,
		"truncated":      header + strings.Repeat(zerosBlock, 100),
	} {
		t.Run(name, func(t *testing.T) {
			b := batchWithBody(CodecZstd, 1, []byte(body))
			o := defaultValidateOptions()
			o.Decompression = &DecompressionBudget{remaining: 10 << 20}
			_, err := Validate(b, o)
			require.Error(t, err)
			require.True(t, o.Decompression.Exhausted())

			allocated := measureAllocatedBytes(func() { _, err = Validate(b, o) })
			require.ErrorIs(t, err, ErrTooLarge)
			require.Less(t, allocated, maxUnreservedDecoderBytes)

			// Decompress reserves no decoder memory, so its limit must also bound the decoder.
			allocated = measureAllocatedBytes(func() { _, err = Decompress(CodecZstd, b.Body(), 500_000) })
			require.ErrorIs(t, err, ErrTooLarge)
			require.Less(t, allocated, maxUnreservedDecoderBytes)
		})
	}
}
