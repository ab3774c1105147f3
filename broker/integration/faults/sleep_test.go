package faults

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker"
	"minikafka/internal/lib/clock"
	"minikafka/internal/spec/health"
	"minikafka/internal/testutil/storagematrix"
	"minikafka/internal/testutil/testclient"
	"minikafka/internal/testutil/testcluster"
)

// warningRecorder is a slog.Handler that keeps the messages of warnings and errors.
type warningRecorder struct {
	mu       sync.Mutex
	messages []string
}

func (r *warningRecorder) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelWarn }
func (r *warningRecorder) WithAttrs([]slog.Attr) slog.Handler           { return r }
func (r *warningRecorder) WithGroup(string) slog.Handler                { return r }

func (r *warningRecorder) Handle(_ context.Context, record slog.Record) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.messages = append(r.messages, record.Message)
	return nil
}

// drain returns the messages since its last call.
func (r *warningRecorder) drain() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	messages := r.messages
	r.messages = nil
	return messages
}

// The system clock jumps forward while the monotonic clock stops, as when a Linux host sleeps.
func TestSingleNodeStaysHealthyAfterSleepAndSuspendsDeletion(t *testing.T) {
	t.Parallel()
	systemClock := &skewedClock{Clock: clock.Real()}
	warnings := new(warningRecorder)
	starter := testcluster.WithoutTasksOrFsync()
	starter.Customize = func(o *broker.Options) {
		o.Clock = systemClock
		o.Logger = slog.New(warnings)
	}
	b := starter.Start(t, "log.retention.check.interval.ms=50", "log.initial.task.delay.ms=0")
	client := testclient.New(t, b.Addr)
	hasFirstSegment := func(topic string) bool {
		_, err := os.Stat(filepath.Join(b.Dir, topic+"-0", "00000000000000000000.log"))
		return err == nil
	}
	testclient.CreateTopic(t, client, "week", 1)
	testclient.ProduceValues(t, client, "week", "before")
	warnings.drain()

	systemClock.skew.Store(int64(30 * 24 * time.Hour))
	// The second topic is created after the first was emptied, so a complete retention check runs in between.
	for _, topic := range []string{"first", "second"} {
		testclient.CreateTopic(t, client, topic, 1)
		testclient.ProduceValues(t, client, topic, "after")
		testclient.SetConfig(t, client, kmsg.ConfigResourceTypeTopic, topic, "retention.bytes", "0")
		require.Eventually(t, func() bool { return !hasFirstSegment(topic) }, time.Minute, 10*time.Millisecond)
	}
	require.True(t, hasFirstSegment("week"))
	report, err := storagematrix.Health(t.Context(), b.Addr)
	require.NoError(t, err)
	require.Empty(t, report.Problems)
	require.Empty(t, warnings.drain())

	systemClock.skew.Store(int64(-10 * time.Minute))
	report, err = storagematrix.Health(t.Context(), b.Addr)
	require.NoError(t, err)
	require.Len(t, report.Problems, 1)
	require.Equal(t, health.ClockUntrusted, report.Problems[0].Code)
}
