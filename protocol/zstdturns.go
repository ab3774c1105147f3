package protocol

import (
	"runtime"

	"github.com/klauspost/compress/zstd"
)

// A few kilobytes of zstd can keep a decoder, and its window of megabytes, busy for a tenth of a second. If every connection did that at
// once, they would take all memory and leave no processor to others. So zstd batches take turns. Those that may take long have a queue
// of their own, and ordinary ones pass them.
//
//nolint:gochecknoglobals // processors are the process's
var (
	longTurns  = newTurns(runtime.GOMAXPROCS(0))
	shortTurns = newTurns(4 * runtime.GOMAXPROCS(0))
)

// turns let a number of goroutines work at a time.
type turns struct {
	taken chan struct{}
	end   func() // made once, so that a turn allocates nothing
}

func newTurns(atOnce int) turns {
	taken := make(chan struct{}, atOnce)
	return turns{taken, func() { <-taken }}
}

func (t turns) take() (end func()) {
	t.taken <- struct{}{}
	return t.end
}

// takeZstdTurn waits for the turn of a body whose decoder needs so many bytes of memory.
func takeZstdTurn(body []byte, memory int) (end func()) {
	switch {
	case !isShortZstd(body):
		return longTurns.take()
	case memory <= usualDecodeMemory:
		return shortTurns.take()
	}
	return func() {} // decodeShares limits these
}

// A zstd frame: header, blocks, [checksum u32]. A block decompresses to at most 128 KiB. It begins with 24 bits, lowest first: whether it
// is the last (1), its type (2), its size (21).
const (
	zstdBlockHeaderSize = 3
	zstdChecksumSize    = 4
	zstdRepeatedByte    = 1  // the type of a block that holds one byte, whatever its size says
	shortZstdBlocks     = 32 // 4 MiB
)

// isShortZstd says whether a body is one frame of few blocks. It decompresses nothing.
func isShortZstd(body []byte) bool {
	var h zstd.Header
	if h.Decode(body) != nil || h.Skippable {
		return false
	}
	at := h.HeaderSize
	for range shortZstdBlocks {
		if at+zstdBlockHeaderSize > len(body) {
			return false
		}
		bits := int(body[at]) | int(body[at+1])<<8 | int(body[at+2])<<16
		last, kind, size := bits&1 == 1, bits>>1&3, bits>>3
		if kind == zstdRepeatedByte {
			size = 1
		}
		if at += zstdBlockHeaderSize + size; last {
			return len(body)-at <= zstdChecksumSize
		}
	}
	return false
}
