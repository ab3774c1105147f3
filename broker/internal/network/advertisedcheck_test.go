package network

import (
	"bytes"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAClientThatDoesNotComeToWhereItWasToldIsNamedOnce(t *testing.T) {
	yes, no := func() bool { return true }, func() bool { return false }
	for what, c := range map[string]struct {
		do   func(*told)
		want int
	}{
		"it waits":           {func(w *told) { w.asked("/h", "c", "kafka:9092", yes) }, 1},
		"it looked and went": {func(w *told) { w.asked("/h", "c", "kafka:9092", no) }, 0},
		"it comes back to ask, and again": {func(w *told) {
			w.asked("/h", "c", "kafka:9092", no)
			w.asked("/h", "c", "a", no)
			w.asked("/h", "c", "a", no)
		}, 1},
		"it came":                         {func(w *told) { w.asked("/h", "c", "kafka:9092", yes); w.came("/h") }, 0},
		"another of its host came before": {func(w *told) { w.came("/h"); w.asked("/h", "c", "kafka:9092", yes) }, 0},
		"one of another host came":        {func(w *told) { w.came("/i"); w.asked("/h", "c", "kafka:9092", yes) }, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			var log bytes.Buffer
			w := &told{log: slog.New(slog.NewTextHandler(&log, nil))}
			for range 2 {
				c.do(w)
				time.Sleep(toldPatience)
				synctest.Wait()
			}
			require.Equal(t, c.want, bytes.Count(log.Bytes(), []byte("address=kafka:9092")), what)
		})
	}
}
