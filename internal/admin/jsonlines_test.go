package admin

import (
	"bufio"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/testtier"
)

func TestWriteJSONUsesBoundedMemoryForLargeRecord(t *testing.T) {
	testtier.Require(t, testtier.Release)
	testtier.NoRace(t)
	control := []byte(strings.Repeat("\x01", 16<<20))
	r := Record{Value: control, Headers: func(func(_, _ []byte) bool) {}}
	before := heapInUse()
	var out peakHeapWriter
	require.NoError(t, r.WriteJSON(bufio.NewWriter(&out)))
	require.Less(t, out.peak, before+16<<20, "the 96 MB JSON line must not be buffered")
	runtime.KeepAlive(control)
}

// peakHeapWriter discards its input and samples the peak heap usage.
type peakHeapWriter struct {
	writes int
	peak   int64
}

func (p *peakHeapWriter) Write(b []byte) (int, error) {
	if p.writes%1000 == 0 {
		p.peak = max(p.peak, heapInUse())
	}
	p.writes++
	return len(b), nil
}

func heapInUse() int64 {
	var now runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&now)
	return int64(now.HeapAlloc)
}
