package logstore

import (
	"sync"

	"minikafka/logstore/internal/segmentfile"
	"minikafka/protocol"
)

// This file implements the tail cache, which holds copies of the newest small batches of a store's
// logs. A reader that keeps up with a log finds and copies its batches there, without a system call.
// See docs/design/storage.md.
//
// The cache only accelerates reads. A Slice still refers to the file, and any miss reads the file, so
// eviction needs no coordination with readers and a slow reader retains no memory.

const (
	// tailCacheBytes and tailCacheEntries bound the cache, regardless of the number of logs.
	tailCacheBytes, tailCacheEntries = 512 << 10, 1024
	// maxTailBatchBytes is the size above which a batch is sent with sendfile rather than copied.
	maxTailBatchBytes = 4 << 10
	// maxTailLookback limits the entries that one lookup visits while it holds the lock.
	maxTailLookback = 32
)

// tailCache is a ring of entries and a ring of their bytes, both overwritten in FIFO order. The zero
// value is ready to use, and allocates on first use. It is safe for concurrent use.
//
// Invariant: the entries that are reachable from segment.newestTail describe adjacent batches of that
// segment, newest first, and equal the file's contents.
type tailCache struct {
	mu      sync.Mutex // Leaf lock. It also guards segment.newestTail.
	entries *[tailCacheEntries]tailEntry
	data    *[tailCacheBytes]byte
	newest  tailID
	written int64 // Total bytes consumed in data, including padding at its end.
}

// tailID is the sequence number of an entry, starting at 1. Zero refers to no entry.
type tailID uint64

// tailEntry describes one cached batch.
type tailEntry struct {
	baseOffset, lastOffset int64
	position, size         int64  // The batch's range in the segment file.
	start                  int64  // The value of tailCache.written at the batch's first byte.
	previous               tailID // The batch that ends at position, or zero.
}

// get returns an entry, or nil if it or its bytes have been overwritten. The caller holds mu.
func (c *tailCache) get(id tailID) *tailEntry {
	if id == 0 || c.newest-id >= tailCacheEntries {
		return nil
	}
	if e := &c.entries[id%tailCacheEntries]; c.written-e.start <= tailCacheBytes {
		return e
	}
	return nil
}

// add caches b, which was written at the end of s and is about to be published, if it is one small v2
// batch. The caller holds appendMu.
func (c *tailCache) add(s *segment, b protocol.Batch) {
	if len(b) > maxTailBatchBytes || b.Magic() != 2 || b.Size() != len(b) {
		return
	}
	e := tailEntry{
		baseOffset: b.BaseOffset(),
		lastOffset: b.NextOffset() - 1,
		position:   s.size.Load(),
		size:       int64(len(b)),
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries == nil {
		c.entries = new([tailCacheEntries]tailEntry)
		c.data = new([tailCacheBytes]byte)
	}
	if previous := c.get(s.newestTail); previous != nil && previous.position+previous.size == e.position {
		e.previous = s.newestTail
	}
	if free := tailCacheBytes - c.written%tailCacheBytes; free < e.size {
		c.written += free // A batch does not wrap around.
	}
	e.start = c.written
	c.written += int64(copy(c.data[e.start%tailCacheBytes:], b))
	c.newest++
	c.entries[c.newest%tailCacheEntries] = e
	s.newestTail = c.newest
}

// forget removes the batches of s. It must precede a truncation of the file.
func (c *tailCache) forget(s *segment) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s.newestTail = 0
}

// findBatch returns the offsets, position and size of the cached batch that contains offset and lies
// within the first size bytes of s.
func (c *tailCache) findBatch(s *segment, offset, size int64) (h segmentfile.Header, found bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.get(s.newestTail)
	for n := 1; e != nil && e.baseOffset > offset && n < maxTailLookback; n++ {
		e = c.get(e.previous)
	}
	if e == nil || offset < e.baseOffset || offset > e.lastOffset || e.position+e.size > size {
		return h, false
	}
	h = segmentfile.Header{
		Position: e.position, Size: e.size, BaseOffset: e.baseOffset, LastOffset: e.lastOffset, Magic: 2,
	}
	return h, true
}

// read fills b with the bytes of s at position, and reports whether all of them were cached.
func (c *tailCache) read(s *segment, b []byte, position int64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	end := position + int64(len(b))
	e := c.get(s.newestTail)
	if e == nil || e.position+e.size < end {
		return false
	}
	for n := 0; e != nil && n < maxTailLookback; n++ {
		if from := max(position, e.position); from < end {
			batch := c.data[e.start%tailCacheBytes:][:e.size]
			copy(b[from-position:], batch[from-e.position:])
		}
		if e.position <= position {
			return true
		}
		e = c.get(e.previous)
	}
	return false
}
