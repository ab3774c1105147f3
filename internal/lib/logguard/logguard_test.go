package logguard

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestWrapTruncatesAndEscapesValues(t *testing.T) {
	var out bytes.Buffer
	long := strings.Repeat("\x01", 30000)
	Wrap(slog.New(slog.NewJSONHandler(&out, nil))).With("group", long).Info("closed",
		"clientId", long, "error", errors.New(long), slog.Group("g", "names", []string{long}), "name", "a\u009b\u202eb",
		"ids", []int{1, 2})
	require.Less(t, out.Len(), 5*maxValueBytes)
	require.Contains(t, out.String(), `"name":"a\\u009b\\u202eb","ids":[1,2]`)
	require.Contains(t, out.String(), "(30000 bytes)")
}

func TestWrapRateLimitsOnlyLinesAboutClients(t *testing.T) {
	var out bytes.Buffer
	log := Wrap(slog.New(slog.NewTextHandler(&out, nil)))
	client := log.With("remote", "192.0.2.1:1").Handler()
	for range maxLinesPerInterval + 7 {
		require.NoError(t, client.Handle(t.Context(), slog.NewRecord(time.Unix(100, 0), slog.LevelWarn, "closed", 0)))
		log.Info("created")
	}
	require.Equal(t, maxLinesPerInterval, strings.Count(out.String(), "closed"))
	require.Equal(t, maxLinesPerInterval+7, strings.Count(out.String(), "created"))
	require.NoError(t, client.Handle(
		t.Context(), slog.NewRecord(time.Unix(100, 0).Add(interval), slog.LevelWarn, "closed", 0),
	))
	require.Contains(t, out.String(), "dropped=7")
}

func TestEscapingWriterKeepsRunesSplitAcrossWrites(t *testing.T) {
	var out bytes.Buffer
	w := &escapingWriter{next: &out}
	for _, b := range []byte("é€\x1b[2J\r\u009b\xff\t\n") {
		_, err := w.Write([]byte{b})
		require.NoError(t, err)
	}
	require.Equal(t, `é€\x1b[2J\r\u009b\xff`+"\t\n", out.String())
}
