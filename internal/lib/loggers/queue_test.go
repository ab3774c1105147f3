package loggers

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// gatedWriter blocks until open is closed.
type gatedWriter struct {
	open    chan struct{}
	written bytes.Buffer
}

func (w *gatedWriter) Write(p []byte) (int, error) {
	<-w.open
	return w.written.Write(p)
}

func TestQueueDropsAndCountsLinesInsteadOfBlocking(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := &gatedWriter{open: make(chan struct{})}
		var q *Queue
		q = NewQueue(out, func(lines int64) { _, _ = fmt.Fprintf(q, "dropped %d\n", lines) })
		const lineBytes, excess = 1024, 5
		var want strings.Builder
		for i := range maxQueuedBytes/lineBytes + excess {
			_, _ = fmt.Fprintf(q, "%01023d\n", i)
			if want.Len() < maxQueuedBytes {
				_, _ = fmt.Fprintf(&want, "%01023d\n", i)
			}
		}
		q.Flush(time.Minute)
		dropped, blocked := q.Status()
		require.EqualValues(t, excess, dropped)
		require.Equal(t, time.Minute, blocked)

		close(out.open)
		q.Flush(time.Minute)
		require.Zero(t, strings.Compare(want.String()+"dropped 5\n", out.written.String()))
		_, blocked = q.Status()
		require.Zero(t, blocked)
	})
}
