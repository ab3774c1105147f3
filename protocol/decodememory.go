package protocol

import (
	"bytes"
	"encoding/binary"
	"runtime"
	"sync"

	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
)

// Most batches decompress in little memory. Some need much: a zstd frame with a large window, a snappy block that is a
// whole batch, an lz4 frame with the blocks of clients in Go. These share a limit, first come, first served. Whoever has a share of it only
// computes, and waits for nobody: there is enough for each processor.
const (
	usualDecodeMemory = 2 << 20 // that of a Java producer's zstd: it needs a turn (decodeturns.go), but no share
	allDecodeMemory   = 32 << 20
	lz4DecodeMemory   = 8 << 20 // of the largest blocks
)

//nolint:gochecknoglobals // memory is the process's
var decodeShares = newShares(max(allDecodeMemory, lz4DecodeMemory*runtime.GOMAXPROCS(0)))

// shares is a number that users take parts of.
type shares struct {
	mu     sync.Mutex
	change sync.Cond
	free   int
	first  uint64 // ticket of whoever is next
	next   uint64 // ticket of whoever comes next
}

func newShares(all int) *shares {
	s := &shares{free: all}
	s.change.L = &s.mu
	return s
}

// take waits for n.
func (s *shares) take(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	ticket := s.next
	s.next++
	for s.first != ticket || s.free < n {
		s.change.Wait()
	}
	s.first++
	s.free -= n
	s.change.Broadcast()
}

func (s *shares) giveBack(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free += n
	s.change.Broadcast()
}

// shareDecoding waits until a batch may be decompressed; done must be called afterwards.
func shareDecoding(b Batch) (done func()) {
	if b.Codec() == CodecNone {
		return func() {}
	}
	n := min(decodeMemory(b.Codec(), b.Body()), allDecodeMemory)
	endTurn := takeTurn(b.Codec(), b.Body(), n)
	if n <= usualDecodeMemory {
		return endTurn
	}
	decodeShares.take(n)
	return func() {
		decodeShares.giveBack(n)
		endTurn()
	}
}

// decodeMemory is what a body's decoder needs beside its input.
func decodeMemory(codec Codec, body []byte) int {
	switch codec {
	case CodecZstd:
		var h zstd.Header
		if h.Decode(body) != nil {
			return 0 // nor will it be decompressed
		}
		if window := zstdWindow(&h); window <= zstdStreamWindow {
			return int(window)
		}
		return allDecodeMemory
	case CodecSnappy:
		return largestBlock(body)
	case CodecLz4:
		if len(body) >= lz4HeaderSize { // a block's bytes, before and after
			return 2 * lz4BlockSize(body)
		}
	case CodecNone, CodecGzip:
	}
	return 0
}

// largestBlock is the size that the largest block of a snappy body says.
func largestBlock(body []byte) (largest int) {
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
		if rest = rest[4:]; size < 0 || size > int64(len(rest)) {
			break
		}
		n, _ := snappy.DecodedLen(rest[:size])
		largest, rest = max(largest, n), rest[size:]
	}
	return largest
}
