package loggers

import (
	"bytes"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/clock"
)

// lockedBuffer is a buffer that a test can read while a timer logs to it.
type lockedBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}

func (b *lockedBuffer) Reset() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.buf.Reset()
}

func newTestRegistry() (*Registry, *slog.Logger, *lockedBuffer) {
	var out lockedBuffer
	r, log := New(slog.New(slog.NewTextHandler(&out, nil)), nil)
	return r, log, &out
}

func TestRegistryInheritsLevels(t *testing.T) {
	r, log, out := newTestRegistry()
	fetcher := log.With(Key, ReplicaManager, "a", 1).With(Key, ReplicaFetcher)
	fetcher.Debug("hidden")
	r.SetLevel("kafka.server", slog.LevelDebug)
	fetcher.Debug("shown")
	log.Debug("hidden")
	r.SetLevel(ReplicaFetcher, slog.LevelError)
	fetcher.Warn("hidden")
	r.UnsetLevel(ReplicaFetcher)
	fetcher.Debug("shown")
	require.NotContains(t, out.String(), "hidden")
	require.Equal(t, 2, strings.Count(out.String(), "msg=shown a=1 logger="+ReplicaFetcher+"\n"), out.String())
}

func TestVerboseRootDoesNotEnableRequestLog(t *testing.T) {
	r, _, _ := newTestRegistry()
	require.Equal(t, "INFO", LevelName(r.Level(Root)))
	r.SetLevel(Root, LevelTrace)
	require.Equal(t, "TRACE", LevelName(r.Level(StateChange)))
	require.Equal(t, "WARN", LevelName(r.Level(Request)))
}

func TestLevelNamesRoundTrip(t *testing.T) {
	for _, name := range levelNames() {
		level, ok := ParseLevel(name)
		require.True(t, ok)
		require.Equal(t, name, LevelName(level))
	}
	level, _ := ParseLevel("WARN")
	require.Equal(t, slog.LevelWarn, level)
}

func TestLimiterSummarizesSuppressedEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, log, out := newTestRegistry()
		l := NewLimiter(log, clock.Real())
		flood := func() int {
			out.Reset()
			for i := range 1000 {
				l.Log(slog.LevelInfo, "frequent", strconv.Itoa(i))
			}
			l.Log(slog.LevelWarn, "rare", "")
			require.Contains(t, out.String(), "rare")
			return strings.Count(out.String(), "frequent")
		}
		for range 2 {
			require.Equal(t, maxLines, flood())
			time.Sleep(limitInterval)
			synctest.Wait()
			require.Contains(t, out.String(), "msg=frequent suppressed=950 examples=50,51,52,53,54,55,56,57,58,59\n")
		}
		r.SetLevel(Root, slog.LevelDebug)
		require.Equal(t, 1000, flood())
	})
}
