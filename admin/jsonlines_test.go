package admin

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"math/rand/v2"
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

func TestWriteJSONEncodesFieldsAsEncodingJSONDoes(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	alphabet := []rune("ab\"\\/<&\x00\x1f\x7f\b\f\n\r\tü€東\u2027\u2028\u2029\ufffd😀")
	for range 100 {
		text := make([]rune, random.IntN(2*jsonChunkBytes))
		for i := range text {
			text[i] = alphabet[random.IntN(len(alphabet))]
		}
		binary := []byte("\xff" + string(text))
		for raw, value := range map[string]any{string(text): string(text), string(binary): binary} {
			var want, got bytes.Buffer
			encoder := json.NewEncoder(&want)
			encoder.SetEscapeHTML(false)
			require.NoError(t, encoder.Encode(value))
			out := bufio.NewWriter(&got)
			r := Record{Value: []byte(raw), Headers: func(func(_, _ []byte) bool) {}}
			require.NoError(t, r.WriteJSON(out))
			require.NoError(t, out.Flush())
			require.Contains(t, got.String(), `"key":null,"value":`+strings.TrimSpace(want.String()))
		}
	}
}

func TestWriteJSONDoesNotAllocate(t *testing.T) {
	if testtier.RaceEnabled {
		t.Skip("the race detector changes allocations")
	}
	text := []byte(`{"city":"Zürich"}`)
	r := Record{
		Topic: strings.Repeat("t", 100), Offset: 1 << 40, Key: text, Value: text,
		Headers: func(yield func(_, _ []byte) bool) { yield(text, text) },
	}
	out := bufio.NewWriter(io.Discard)
	require.Zero(t, testing.AllocsPerRun(100, func() { _ = r.WriteJSON(out) }))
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
