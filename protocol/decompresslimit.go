package protocol

import (
	"runtime"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/sync/semaphore"
)

// These semaphores limit concurrent decompression. A few kilobytes of input can occupy a decoder
// and megabytes of memory for 100 ms, so unlimited concurrency would exhaust memory and CPU.
// Batches that may have a large output queue per codec, so that they do not delay small batches.
//
//nolint:gochecknoglobals // process-wide limits
var (
	largeBatchSemaphores = [...]countingSemaphore{
		CodecGzip:   newCountingSemaphore(1),
		CodecSnappy: newCountingSemaphore(1),
		CodecLz4:    newCountingSemaphore(1),
		CodecZstd:   newCountingSemaphore(1),
	}
	smallBatchSemaphore = newCountingSemaphore(4)
	// gzipSemaphore limits the open gzip decoders. It is unset unless LimitDecompression is called.
	gzipSemaphore countingSemaphore
)

// LimitDecompression lowers the decompression concurrency, which otherwise grows with the number of
// CPUs, so that decoders use about the given number of bytes. The minimum is one CPU's concurrency.
// It must be called before any batch is decompressed.
func LimitDecompression(bytes int) {
	const bytesPerCPU, gzipDecodersPerCPU = 16 << 20, 32
	cpus := max(1, min(bytes/bytesPerCPU, runtime.GOMAXPROCS(0)))
	for codec := CodecGzip; codec <= CodecZstd; codec++ {
		largeBatchSemaphores[codec] = newSemaphoreOfSize(cpus)
	}
	smallBatchSemaphore = newSemaphoreOfSize(4 * cpus)
	gzipSemaphore = newSemaphoreOfSize(gzipDecodersPerCPU * cpus)
	decoderMemorySemaphore = semaphore.NewWeighted(int64(max(maxDecoderBytes, maxLZ4DecoderBytes*cpus)))
}

// countingSemaphore limits the number of goroutines that decompress concurrently.
type countingSemaphore struct {
	permits chan struct{}
	// release frees a semaphore slot. It is created once, so that acquire does not allocate.
	release func()
}

func newCountingSemaphore(permitsPerCPU int) countingSemaphore {
	return newSemaphoreOfSize(permitsPerCPU * runtime.GOMAXPROCS(0))
}

func newSemaphoreOfSize(size int) countingSemaphore {
	permits := make(chan struct{}, size)
	return countingSemaphore{permits, func() { <-permits }}
}

func (t countingSemaphore) acquire() (release func()) {
	t.permits <- struct{}{}
	return t.release
}

// acquireDecompressPermit blocks until the semaphores that limit concurrent decompression admit
// body. memory is the decoder's memory requirement in bytes.
func acquireDecompressPermit(codec Codec, body []byte, memory int) (release func()) {
	switch {
	case codec == CodecGzip && gzipSemaphore.permits != nil:
		return gzipSemaphore.acquire()
	case codec == CodecGzip:
		// gzipDecoder uses little memory and acquires the semaphore itself in Read.
	case !hasSmallOutput(codec, body):
		return largeBatchSemaphores[codec].acquire()
	case memory <= maxUnreservedDecoderBytes:
		return smallBatchSemaphore.acquire()
	}
	// Batches with a small output but a large decoder are limited by decoderMemorySemaphore.
	return func() {}
}

// maxSmallOutputBytes is an output size that takes a few milliseconds to decompress.
const maxSmallOutputBytes = 4 << 20

// hasSmallOutput reports whether body is guaranteed to decompress to at most maxSmallOutputBytes.
func hasSmallOutput(codec Codec, body []byte) bool {
	switch codec {
	case CodecSnappy:
		return len(body) <= maxSmallOutputBytes/snappyMaxRatio
	case CodecLz4:
		_, blocks := firstLZ4Frame(body)
		return blocks == 0 || blocks <= maxSmallOutputBytes/lz4BlockSize(body)
	case CodecZstd:
		return zstdHasSmallOutput(body)
	case CodecNone, CodecGzip:
	}
	return true // An unknown codec is rejected without decompression.
}

// zstd frame layout: header, blocks, [checksum u32]. A block decompresses to at most 128 KiB. Its
// 24-bit little-endian header holds a last-block flag (1 bit), the type (2 bits) and the size (21
// bits).
const (
	zstdBlockHeaderSize     = 3
	zstdChecksumSize        = 4
	zstdBlockTypeRLE        = 1 // An RLE block stores one byte regardless of its size field.
	zstdBlockTypeCompressed = 2
	maxSmallZstdBlocks      = maxSmallOutputBytes / (128 << 10)
)

// zstdHasSmallOutput reports whether body is a single frame of at most maxSmallZstdBlocks blocks.
// It reads only headers.
func zstdHasSmallOutput(body []byte) bool {
	var h zstd.Header
	if h.Decode(body) != nil || h.Skippable {
		return false
	}

	rest := skipBytes(body, h.HeaderSize)
	for range maxSmallZstdBlocks {
		if len(rest) < zstdBlockHeaderSize {
			return false
		}
		var block zstdBlock
		block, rest = nextZstdBlock(rest)
		if block.isLast {
			return len(rest) <= zstdChecksumSize
		}
	}
	return false
}
