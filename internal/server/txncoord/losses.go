package txncoord

import (
	"maps"
	"math"
	"sync"
	"sync/atomic"
)

// unknownLossOffset is the first lost offset of a log that can only have lost its end.
const unknownLossOffset int64 = math.MaxInt64

// LossTracker collects the evidence of lost writes until a Service has recovered from it. It is
// separate from the Service because logs are loaded before that exists. It is safe for concurrent
// use.
type LossTracker struct {
	isPending atomic.Bool
	wake      chan struct{} // Wakes the recovery loop; capacity 1.

	mu      sync.Mutex
	pending losses
}

// losses describes the writes that this broker may have lost.
type losses struct {
	// isPowerFailure is true if any log may have lost its unflushed end without a trace.
	isPowerFailure bool
	// offsets has the first lost offset of each log that is known to have lost writes.
	offsets map[TopicPartition]int64
	// version increases with each report.
	version int64
}

// NewLossTracker returns a tracker without losses.
func NewLossTracker() *LossTracker { return &LossTracker{wake: make(chan struct{}, 1)} }

// ReportPowerFailure reports that the unflushed writes of the previous process may be lost. It must
// be called before NewService.
func (t *LossTracker) ReportPowerFailure() {
	t.update(func(l *losses) { l.isPowerFailure = true })
}

// ReportLoss reports that the local log of tp has lost records from offset onward. It must be called
// before the log accepts writes again. It does not block.
func (t *LossTracker) ReportLoss(tp TopicPartition, offset int64) {
	t.update(func(l *losses) {
		if l.offsets == nil {
			l.offsets = map[TopicPartition]int64{}
		}
		if earlier, ok := l.offsets[tp]; !ok || offset < earlier {
			l.offsets[tp] = offset
		}
	})
}

func (t *LossTracker) update(change func(*losses)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	change(&t.pending)
	t.pending.version++
	t.isPending.Store(true)
	select {
	case t.wake <- struct{}{}:
	default:
	}
}

// snapshot returns a copy of the pending losses.
func (t *LossTracker) snapshot() losses {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.pending
	l.offsets = maps.Clone(l.offsets)
	return l
}

// clear removes the losses of a snapshot. It keeps all of them if another was reported since.
func (t *LossTracker) clear(recovered losses) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.pending.version == recovered.version {
		t.pending = losses{version: recovered.version}
		t.isPending.Store(false)
	}
}
