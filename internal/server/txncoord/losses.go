package txncoord

import (
	"maps"
	"sync"
	"sync/atomic"
)

// LossTracker collects the losses that this broker's logs have detected, until a Service has handled
// them. It is separate from the Service because logs are loaded before that exists. It is safe for
// concurrent use.
type LossTracker struct {
	// isPending is true from the request for a recovery until a recovery that started later is complete.
	isPending atomic.Bool
	wake      chan struct{} // Wakes the recovery loop; capacity 1.

	mu sync.Mutex
	// requests counts the requests for a recovery, including the reported losses.
	requests int64
	// unhandled has the logs that have reported a loss since the last complete recovery.
	unhandled map[TopicPartition]bool
	// coordinatorOffsets has the first offset of the latest loss in each partition of Topic.
	coordinatorOffsets map[int32]int64
}

// NewLossTracker returns a tracker without losses.
func NewLossTracker() *LossTracker {
	return &LossTracker{
		wake:               make(chan struct{}, 1),
		unhandled:          map[TopicPartition]bool{},
		coordinatorOffsets: map[int32]int64{},
	}
}

// ReportLoss reports that the local log of tp has lost records from offset onward. It must be called
// before the log is served again. It does not block.
func (t *LossTracker) ReportLoss(tp TopicPartition, offset int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unhandled[tp] = true
	if tp.Topic == Topic {
		t.coordinatorOffsets[tp.Partition] = offset
	}
	t.requestRecoveryLocked()
}

func (t *LossTracker) requestRecovery() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.requestRecoveryLocked()
}

func (t *LossTracker) requestRecoveryLocked() {
	t.requests++
	t.isPending.Store(true)
	select {
	case t.wake <- struct{}{}:
	default:
	}
}

// coordinatorOffset returns the first offset of the latest loss in a partition of Topic, or 0.
func (t *LossTracker) coordinatorOffset(partition int32) int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.coordinatorOffsets[partition]
}

// snapshot returns the logs with unhandled losses, and the number to pass to complete.
func (t *LossTracker) snapshot() (damaged map[TopicPartition]bool, requests int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.unhandled), t.requests
}

// complete ends the pending recovery, unless another was requested since the snapshot.
func (t *LossTracker) complete(requests int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.requests == requests {
		clear(t.unhandled)
		t.isPending.Store(false)
	}
}
