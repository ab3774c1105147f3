package noticelog

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/diagnosis/explain"
)

// lineWriter receives the lines of a log.
type lineWriter chan string

func (w lineWriter) Write(line []byte) (int, error) {
	w <- string(line)
	return len(line), nil
}

func newOptions() (*Options, lineWriter) {
	output := make(lineWriter, 10)
	store := activity.NewStore(1, time.Now)
	store.Record(activity.Event{Kind: activity.Produced, Topic: "orders", End: 1, Timestamp: 1_800_000_000})
	return &Options{
		Snapshot: func(context.Context) *activity.Snapshot { return store.Snapshot() },
		Logger:   slog.New(slog.NewTextHandler(output, nil)),
	}, output
}

func TestFindingIsLoggedOnce(t *testing.T) {
	t.Parallel()
	o, output := newOptions()
	var watcher explain.Watcher
	for range 3 {
		require.NoError(t, o.check(t.Context(), &watcher))
	}
	require.Len(t, output, 1)
	require.Contains(t, <-output, "timestamps in seconds")
}

func TestFindingIsSentenceInTerminal(t *testing.T) {
	t.Parallel()
	o, output := newOptions()
	var lines []string
	o.Print = func(line string) { lines = append(lines, line) }
	require.NoError(t, o.check(t.Context(), &explain.Watcher{}))
	require.Empty(t, output)
	require.Len(t, lines, 1)
	require.Regexp(t, `^WARN .* timestamps in seconds \(.*\)\. Give timestamps`, lines[0])
}

func TestPanicIsLoggedAndDoesNotEndProcess(t *testing.T) {
	t.Parallel()
	o, output := newOptions()
	o.Snapshot = func(context.Context) *activity.Snapshot { panic("defect") }
	defer Start(*o)()
	require.Contains(t, <-output, "panic while explaining")
}
