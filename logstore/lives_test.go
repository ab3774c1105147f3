package logstore

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/vfs"
)

// lives is a log whose process ends and begins again and again, with all that can happen to a log in between.
type lives struct {
	*compactWorld
	done string // for whoever reads of a failure
}

// resume has the producers go on where the log knows them.
func (w *lives) resume() {
	clear(w.seq)
	clear(w.open)
	for _, p := range w.l.ActiveProducers() {
		if w.seq[p.ProducerID] = p.LastSequence + 1; p.CurrentTxnStartOffset >= 0 {
			w.open[p.ProducerID] = []int64{p.CurrentTxnStartOffset}
		}
	}
}

func (w *lives) act() {
	start, end, what := w.l.LogStartOffset(), w.l.LogEndOffset(), w.r.IntN(24)
	if what < 7 {
		w.done += fmt.Sprint(" ", what)
	}
	var err error
	switch what {
	case 0:
		err = w.l.saveRecoveryState(1)
	case 1:
		err = w.l.AssignEpoch(w.l.LatestEpoch()+1, end)
	case 2:
		err = w.l.Flush()
	case 3: // what was compacted was committed: no truncation reaches it
		least := max(start, w.l.cleanedTo.Load())
		err = w.l.TruncateTo(least + w.r.Int64N(end-least+1))
		w.resume()
	case 4:
		segments := w.l.segments()
		if err = w.l.IncrementLogStartOffset(segments[w.r.IntN(min(len(segments), 3))].base); err == nil {
			err = w.l.DeleteOldSegments()
		}
	case 5:
		cleanNow(w.t, w.s, w.l, 1<<20)
	case 6:
		w.clock.Advance(time.Minute)
	default:
		w.data([]int64{-1, 1, 2, 3, 4}[w.r.IntN(5)])
		if p := 2 * (1 + w.r.Int64N(2)); w.r.IntN(3) == 0 && len(w.open[p]) > 0 {
			w.endTxn(p, w.r.IntN(2) == 0)
		}
	}
	require.NoError(w.t, err, w.done)
}

// next ends the process: by a stop, by a kill, or by one after which the log is read as after a power failure.
func (w *lives) next() {
	how := w.r.IntN(3)
	w.done += fmt.Sprint(" end ", how)
	require.NoError(w.t, w.s.checkpointAll(logStartFile))
	if how == 0 {
		w.s.scheduler.quit, w.s.scheduler.started = make(chan struct{}), false // it was stopped already
		require.NoError(w.t, w.s.Close(1))
	}
	w.fs = w.fs.CrashClone(vfs.CrashOptions{Unsynced: vfs.KeepAll})
	if how == 1 {
		_ = w.fs.Remove("/d/" + runningMarkerFile)
	}
	w.start(w.fs)
	w.s.scheduler.stop()
	require.NoError(w.t, w.l.checkOnline(), w.done)
}

// TestALogIsTheSameInItsNextLife: what a process finds is what the last one had, with everything that derives from the batches.
func TestALogIsTheSameInItsNextLife(t *testing.T) {
	for seed := range uint64(40) {
		w := &lives{newCompactWorld(t, seed), fmt.Sprintf("seed %d:", seed)}
		w.s.scheduler.stop()
		for range 6 {
			for range 30 {
				w.act()
			}
			highWatermark, stable := w.l.HighWatermark(), w.l.LastStableOffset()
			want, committed := stateOf(t, w.l), w.committed(w.l, stable)
			w.next()
			w.l.SetHighWatermark(highWatermark)
			got := stateOf(t, w.l)
			require.Equal(t, committed, w.committed(w.l, stable), w.done)
			require.Equal(t, fmt.Sprint(want.epochs.truncateFromEnd(want.end)), fmt.Sprint(got.epochs), w.done)
			if w.l.LogStartOffset() == 0 {
				require.Equal(t, stable, w.l.LastStableOffset(), w.done)
				require.Equal(t, timeless(want.producers), timeless(got.producers), w.done)
			} // else, as in Apache Kafka, producers and transactions without a batch in the log may be forgotten
			require.Equal(t, []any{want.end, want.newest, want.batches}, []any{got.end, got.newest, got.batches}, w.done)
			w.resume()
		}
	}
}
