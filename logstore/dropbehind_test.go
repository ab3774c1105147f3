package logstore

import (
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/vfs"
)

// pageCacheFile is a file whose extents are cached from firstCached on. It records the dropped extents.
type pageCacheFile struct {
	vfs.File
	firstCached int64
	dropped     []int64
}

func (f *pageCacheFile) IsCached(off int64) bool { return off/extentBytes >= f.firstCached }

func (f *pageCacheFile) DropCache(off, _ int64) { f.dropped = append(f.dropped, off/extentBytes) }

func TestSequentialReadDropsOnlyTheColdExtentsBehindIt(t *testing.T) {
	const size = 12*extentBytes + 1000
	for _, readBytes := range []int64{1 << 20, 1_000_003, 50 << 20} {
		for firstCached, want := range map[int64][]int64{0: nil, 6: {2, 3, 4, 5}} {
			f := &pageCacheFile{firstCached: firstCached}
			var c coldExtents
			for from := int64(0); from < size; from += readBytes {
				c.noteRead(f, from, min(from+readBytes, size), size)
				for _, extent := range f.dropped {
					require.Less(t, (extent+1)*extentBytes, from, "the reader still needs the extent")
				}
			}
			require.Equal(t, want, f.dropped, "reads of %d bytes", readBytes)
		}
	}
}
