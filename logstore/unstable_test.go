package logstore

import (
	"math/rand/v2"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/protocol"
)

// transactions are those of a producer state, also as a plain list.
type transactions struct {
	t     *testing.T
	state *producerState
	next  int64
	all   []txnMetadata
}

func (x *transactions) apply(b protocol.Batch) *txnMetadata {
	b.SetBaseOffset(x.next)
	x.next = b.NextOffset()
	return x.state.apply(b)
}

func (x *transactions) begin(producer int64) {
	var b protocol.Builder
	b.Reset(protocol.BuilderOptions{ProducerID: producer, Transactional: true})
	b.Append(1, nil, nil, nil)
	batch, err := b.AppendTo(nil)
	require.NoError(x.t, err)
	x.all = append(x.all, txnMetadata{producer, x.next, -1, false})
	x.apply(batch)
}

func (x *transactions) end(producer int64) {
	done := x.apply(protocol.AppendMarker(nil, producer, 0, protocol.Marker{Commit: true}, 1))
	for i := range x.all {
		if x.all[i].FirstOffset == done.FirstOffset {
			x.all[i] = *done
		}
	}
}

// firstUnstable looks at all of them.
func (x *transactions) firstUnstable(highWatermark int64) int64 {
	for _, one := range x.all {
		if one.MarkerOffset < 0 || one.MarkerOffset >= highWatermark {
			return one.FirstOffset
		}
	}
	return noUnstableOffset
}

func TestFirstUnstableOffsetIsThatOfAllTransactions(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	x, open, passed := &transactions{t: t, state: newProducerState(time.Hour)}, map[int64]bool{}, int64(0)
	for range 3000 {
		producer := rng.Int64N(6)
		if open[producer] {
			x.end(producer)
		} else {
			x.begin(producer)
		}
		open[producer] = !open[producer]
		before := x.state.unstableTxns() // a reader may have it for longer
		if rng.IntN(20) == 0 {
			passed += rng.Int64N(x.next - passed + 1)
			x.state.onHighWatermark(passed)
		}
		for range 5 {
			hw := passed + rng.Int64N(x.next-passed+1)
			require.Equal(t, x.firstUnstable(hw), x.state.unstableTxns().firstUnstableOffset(hw), "high watermark %d", hw)
			require.Equal(t, x.firstUnstable(hw), before.firstUnstableOffset(hw), "high watermark %d", hw)
		}
	}
}

// A log that is opened after a power failure has all its transactions above the high watermark, and so has a leader whose follower hangs.
func TestManyTransactionsAboveTheHighWatermark(t *testing.T) {
	allocated := func(n int) uint64 {
		x := &transactions{t: t, state: newProducerState(time.Hour)}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for range n {
			x.begin(1)
			x.state.unstableTxns()
			x.end(1)
			x.state.unstableTxns()
			x.all = x.all[:0]
		}
		runtime.ReadMemStats(&after)
		return after.TotalAlloc - before.TotalAlloc
	}
	require.Less(t, allocated(10_000), 20*allocated(1000), "ten times as many transactions")
}
