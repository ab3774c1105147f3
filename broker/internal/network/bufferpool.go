package network

import (
	"math/bits"
	"sync"
	"unsafe"
)

// Read buffer sizes in bytes. A buffer grows only when full: from 4 KiB to 64 KiB to 1 MiB, then by
// doubling. Whatever size a frame declares, it therefore uses at most 16 times the bytes received
// so far (2 times above 1 MiB; 8 times for frames above 16 MiB), and a 1 MB Produce request is
// copied only once.
const (
	// smallBufferBytes is the buffer size for connections with little traffic.
	smallBufferBytes = 4 << 10
	// mediumBufferBytes is the buffer size for pipelined requests. Larger frames are read without
	// read-ahead.
	mediumBufferBytes    = 64 << 10
	largeBufferBytes     = 1 << 20
	maxPooledBufferBytes = 16 << 20
)

// bufferPools holds one pool per buffer size: 4 KiB, 64 KiB, and the powers of two from 1 to 16
// MiB.
var bufferPools [7]sync.Pool //nolint:gochecknoglobals // Buffers are shared process-wide.

// sizeClass returns the bufferPools index for a buffer capacity, or -1 if that size is not pooled.
func sizeClass(size int) int {
	switch {
	case size == smallBufferBytes:
		return 0
	case size == mediumBufferBytes:
		return 1
	case size >= largeBufferBytes && size <= maxPooledBufferBytes && size&(size-1) == 0:
		return 2 + bits.Len(uint(size/largeBufferBytes)) - 1
	}
	return -1
}

// getBuffer returns a buffer of exactly size bytes with arbitrary contents. The pools store a
// pointer to the first byte because storing a slice would allocate on every Put.
func getBuffer(size int) []byte {
	if c := sizeClass(size); c >= 0 {
		if first, ok := bufferPools[c].Get().(*byte); ok {
			return unsafe.Slice(first, size) //nolint:gosec // All buffers in a pool have the same size.
		}
	}
	return make([]byte, size)
}

// putBuffer returns b to its pool. The caller must not use b afterwards; race builds overwrite it
// so that tests detect such use.
func putBuffer(b []byte) {
	if c := sizeClass(cap(b)); c >= 0 {
		poisonBuffer(b)
		bufferPools[c].Put(unsafe.SliceData(b)) //nolint:gosec // getBuffer restores the length.
	}
}

func poisonBuffer(b []byte) {
	if poisonRecycled {
		b = b[:cap(b)]
		for i := range b {
			b[i] = poisonByte
		}
	}
}

// poisonByte fills recycled buffers. It decodes to invalid lengths, offsets and error codes.
const poisonByte = 0xdb

// nextBufferSize returns the size to which a full buffer grows, for a frame of need bytes.
func nextBufferSize(size, need int) int {
	switch {
	case size < smallBufferBytes:
		return smallBufferBytes
	case size < mediumBufferBytes:
		return mediumBufferBytes
	case size < largeBufferBytes:
		return largeBufferBytes
	case need > maxPooledBufferBytes && need <= 8*size: // Skip intermediate sizes to limit garbage.
		return need
	case 2*size <= maxPooledBufferBytes:
		return 2 * size
	}
	return min(2*size, need)
}
