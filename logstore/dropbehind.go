package logstore

import (
	"sync/atomic"

	"minikafka/internal/lib/vfs"
)

// This file keeps sequential reads of old data from filling the page cache, where they would replace
// the pages that live consumers need. Backfills, replica catch-up and the scrubber all pass through it.
// See docs/design/storage.md.
//
// A segment is divided into extents. When a read enters an extent, the last page of the next extent is
// probed, which is beyond the kernel's readahead. If that page is not cached, the extent will be read
// from disk for this reader, and it is dropped once the reader has passed it. Extents that were already
// cached stay cached, and so does the incomplete extent at the end of the log.

const (
	extentBytes = 16 << 20
	// maxExtents covers the largest segment, which has 2 GiB.
	maxExtents = 128
)

// coldExtents is the set of a segment's extents that were not cached when a reader approached them.
type coldExtents [maxExtents / 64]atomic.Uint64

// noteRead records a read of [from, to) in a segment file of the given size. It makes no system call
// unless the read enters an extent.
func (c *coldExtents) noteRead(f vfs.File, from, to, size int64) {
	first, last := from/extentBytes, to/extentBytes
	if first == last {
		return
	}
	// The extent before first stays, because socket buffers and nearby readers may still refer to it.
	for i := range min(first-1, maxExtents) {
		bit := uint64(1) << (i % 64)
		wasCold := c[i/64].And(^bit)&bit != 0
		if wasCold {
			f.DropCache(i*extentBytes, extentBytes)
		}
	}
	for i := first + 2; i <= last+1 && i < min(size/extentBytes, maxExtents); i++ {
		if !f.IsCached((i+1)*extentBytes - 1) {
			c[i/64].Or(1 << (i % 64))
		}
	}
}
