package protocol

import (
	"runtime"

	"github.com/klauspost/compress/zstd"
)

// A few kilobytes can keep a decoder, and its megabytes of memory, busy for a tenth of a second. If every connection did that at
// once, they would take all memory and leave no processor to others. So compressed batches take turns. Those that may take long have a
// queue for each codec, and all others pass them.
//
//nolint:gochecknoglobals // processors are the process's
var (
	longTurns  = [...]turns{CodecGzip: newTurns(1), CodecSnappy: newTurns(1), CodecLz4: newTurns(1), CodecZstd: newTurns(1)}
	shortTurns = newTurns(4)
)

// turns let a number of goroutines work at a time.
type turns struct {
	taken chan struct{}
	end   func() // made once, so that a turn allocates nothing
}

func newTurns(perProcessor int) turns {
	taken := make(chan struct{}, perProcessor*runtime.GOMAXPROCS(0))
	return turns{taken, func() { <-taken }}
}

func (t turns) take() (end func()) {
	t.taken <- struct{}{}
	return t.end
}

// takeTurn waits for the turn of a body whose decoder needs so many bytes of memory.
func takeTurn(codec Codec, body []byte, memory int) (end func()) {
	switch {
	case codec == CodecGzip: // its decoder is small, and takes turns by itself
	case !isShort(codec, body):
		return longTurns[codec].take()
	case memory <= usualDecodeMemory:
		return shortTurns.take()
	}
	return func() {} // decodeShares limits the others
}

// shortBytes take a few milliseconds to decompress.
const shortBytes = 4 << 20

// isShort says whether a body cannot decompress to more than shortBytes.
func isShort(codec Codec, body []byte) bool {
	switch codec {
	case CodecSnappy:
		return len(body) <= shortBytes/snappyMaxRatio
	case CodecLz4:
		_, blocks := lz4Frame(body)
		return blocks == 0 || blocks <= shortBytes/lz4BlockSize(body)
	case CodecZstd:
		return isShortZstd(body)
	case CodecNone, CodecGzip:
	}
	return true // a codec that does not exist is refused at once
}

// A zstd frame: header, blocks, [checksum u32]. A block decompresses to at most 128 KiB. It begins with 24 bits, lowest first: whether it
// is the last (1), its type (2), its size (21).
const (
	zstdBlockHeaderSize = 3
	zstdChecksumSize    = 4
	zstdRepeatedByte    = 1 // the type of a block that holds one byte, whatever its size says
	shortZstdBlocks     = shortBytes / (128 << 10)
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
