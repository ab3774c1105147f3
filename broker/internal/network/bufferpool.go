package network

import (
	"math/bits"
	"sync"
	"unsafe"
)

// Sizes of read buffers in bytes. A buffer grows only when it is full: small → burst → large, then by
// doubling. So a frame takes at most 16 times (above 1 MiB: twice, or 8 times where it is above 16 MiB) the memory of what
// has arrived of it, whatever it announces, and a produce request of a megabyte is moved once.
const (
	smallBuffer   = 4 << 10  // a connection that sends little
	burstBuffer   = 64 << 10 // every complete request in it is handled; longer bodies are read exactly
	largeBuffer   = 1 << 20
	largestPooled = 16 << 20
)

// bufferPools keep buffers by size: [0] small, [1] burst, then the powers of two from large on.
var bufferPools [7]sync.Pool //nolint:gochecknoglobals // memory is the process's

// class is the pool of a capacity; -1 when buffers of it are not kept.
func class(size int) int {
	switch {
	case size == smallBuffer:
		return 0
	case size == burstBuffer:
		return 1
	case size >= largeBuffer && size <= largestPooled && size&(size-1) == 0:
		return 2 + bits.Len(uint(size/largeBuffer)) - 1
	}
	return -1
}

// buffer takes a buffer of exactly size bytes; its contents are arbitrary. The pools hold pointers to the
// first byte, as a slice would be allocated anew with each Put.
func buffer(size int) []byte {
	if c := class(size); c >= 0 {
		if first, ok := bufferPools[c].Get().(*byte); ok {
			return unsafe.Slice(first, size) //nolint:gosec // a pool has buffers of one size only
		}
	}
	return make([]byte, size)
}

// recycle gives a buffer back. Nobody may use it any more: with the race detector its bytes become poison,
// so that a test sees who does.
func recycle(b []byte) {
	if c := class(cap(b)); c >= 0 {
		poison(b)
		bufferPools[c].Put(unsafe.SliceData(b)) //nolint:gosec // see buffer
	}
}

func poison(b []byte) {
	if poisonRecycled {
		b = b[:cap(b)]
		for i := range b {
			b[i] = poisonByte
		}
	}
}

// poisonByte makes lengths, offsets and codes that nothing accepts.
const poisonByte = 0xdb

// grown is the size of the buffer that follows a full one, for a frame that needs need bytes in all.
func grown(size, need int) int {
	switch {
	case size < smallBuffer:
		return smallBuffer
	case size < burstBuffer:
		return burstBuffer
	case size < largeBuffer:
		return largeBuffer
	case need > largestPooled && need <= 8*size: // a huge frame: what it outgrows stays small
		return need
	case 2*size <= largestPooled:
		return 2 * size
	}
	return min(2*size, need)
}
