package protocol

import (
	"bytes"
	"context"
	"encoding/binary"
	"runtime"

	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"golang.org/x/sync/semaphore"
)

// Most batches decompress in little memory. The exceptions are zstd frames with a large window,
// snappy blocks that hold an entire batch, and LZ4 frames with the large blocks of Go clients.
// These reserve memory from a FIFO semaphore. Holders never block, so the semaphore is sized by the
// number of CPUs.
const (
	// maxUnreservedDecoderBytes is the most memory that a decoder may use without acquiring
	// decoderMemorySemaphore. It equals the zstd window of a Java producer. Such decoders are
	// limited only in number (decompresslimit.go).
	maxUnreservedDecoderBytes = 2 << 20
	maxDecoderBytes           = 32 << 20
	// maxLZ4DecoderBytes is the decoder memory needed for the largest LZ4 block size.
	maxLZ4DecoderBytes = 8 << 20
)

//nolint:gochecknoglobals // process-wide limit
var decoderMemorySemaphore = semaphore.NewWeighted(
	int64(max(maxDecoderBytes, maxLZ4DecoderBytes*runtime.GOMAXPROCS(0))),
)

// acquireDecompression blocks until the concurrency and memory limits allow b to be decompressed.
// The caller must call release afterward.
func acquireDecompression(b Batch) (release func()) {
	if b.Codec() == CodecNone {
		return func() {}
	}
	n := min(decoderMemoryBytes(b.Codec(), b.Body()), maxDecoderBytes)
	releasePermit := acquireDecompressPermit(b.Codec(), b.Body(), n)
	if n <= maxUnreservedDecoderBytes {
		return releasePermit
	}
	// Acquire cannot fail: the context is never canceled and n is within the capacity.
	_ = decoderMemorySemaphore.Acquire(context.Background(), int64(n))
	return func() {
		decoderMemorySemaphore.Release(int64(n))
		releasePermit()
	}
}

// decoderMemoryBytes estimates the memory needed to decompress body, excluding the input.
func decoderMemoryBytes(codec Codec, body []byte) int {
	switch codec {
	case CodecZstd:
		var h zstd.Header
		if h.Decode(body) != nil {
			return 0 // Decompression will fail on the same header.
		}
		if window := zstdWindow(&h); window <= zstdMaxStreamWindow {
			return int(window)
		}
		return maxDecoderBytes
	case CodecSnappy:
		return largestSnappyBlock(body)
	case CodecLz4:
		// The LZ4 decoder buffers one compressed and one decompressed block.
		if len(body) >= lz4HeaderSize {
			return 2 * lz4BlockSize(body)
		}
	case CodecNone, CodecGzip:
	}
	return 0
}

// largestSnappyBlock returns the largest decompressed block size declared in a snappy body.
func largestSnappyBlock(body []byte) (largest int) {
	if !bytes.HasPrefix(body, []byte(snappyMagic)) {
		largest, _ = snappy.DecodedLen(body)
		return largest
	}

	for rest := body; len(rest) > 4; {
		if bytes.HasPrefix(rest, []byte(snappyMagic)) {
			rest = rest[min(snappyHeaderSize, len(rest)):]
			continue
		}
		size := int64(int32(binary.BigEndian.Uint32(rest)))
		rest = rest[4:]
		if size < 0 || size > int64(len(rest)) {
			break
		}
		n, _ := snappy.DecodedLen(rest[:size])
		largest = max(largest, n)
		rest = rest[size:]
	}
	return largest
}
