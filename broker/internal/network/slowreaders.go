package network

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"minikafka/internal/lib/membudget"
)

// errSlowReader closes the connection of a slow reader to free its response's memory.
var errSlowReader = errors.New("client is reading its response too slowly; evicted to free memory")

// slowReaderTracker limits the memory of large responses that are being written, which it lists
// oldest first. Above the limit it evicts a response whose reader has stalled, or else the one with
// the fewest bytes sent. Evicting the oldest would keep every response from completing when demand
// exceeds the network's bandwidth.
type slowReaderTracker struct {
	limit int
	node  *membudget.Pool // Scales the limit. Nil if the node has no memory limit.

	mu     sync.Mutex
	bytes  int
	writes []*trackedWrite
}

type trackedWrite struct {
	bytes        int
	evict        func(error)
	sent         *atomic.Int64 // Total bytes sent on the connection.
	sentAtStart  int64         // Value of sent when this write started.
	startedAt    time.Time
	progress     int64 // Bytes of this response sent as of the last check.
	lastProgress time.Time
}

const (
	readerGracePeriod = 100 * time.Millisecond // Time that a client has to start reading.
	// Time without progress after which a reader counts as stalled.
	readerStallTimeout = 5 * time.Second
)

// trackWrite calls write, accounting for the given bytes of memory until it returns. sent counts
// the bytes sent on the connection; evict must make write fail.
func (t *slowReaderTracker) trackWrite(bytes int, sent *atomic.Int64, evict func(error), write func() error) error {
	// Only responses below 64 KiB are untracked. With a higher threshold, untracked responses could
	// add up to gigabytes across thousands of connections.
	if bytes < mediumBufferBytes {
		return write()
	}
	now := time.Now()
	a := &trackedWrite{
		bytes:        bytes,
		evict:        evict,
		sent:         sent,
		sentAtStart:  sent.Load(),
		startedAt:    now,
		lastProgress: now,
	}
	for _, old := range t.add(a) {
		old.evict(errSlowReader)
	}
	defer t.remove(a)
	return write()
}

// add starts tracking a response write and returns the earlier writes that must be aborted to stay
// within the memory limit.
func (t *slowReaderTracker) add(a *trackedWrite) (evicted []*trackedWrite) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for t.bytes+a.bytes > t.node.Scale(t.limit) && len(t.writes) > 0 {
		victim := t.selectWriteToEvict(a.startedAt)
		evicted = append(evicted, t.writes[victim])
		t.bytes -= t.writes[victim].bytes
		t.writes = slices.Delete(t.writes, victim, victim+1)
	}
	t.writes = append(t.writes, a)
	t.bytes += a.bytes
	return evicted
}

// selectWriteToEvict returns the index of the write to evict. If all writes are within their grace
// period, it picks the oldest. The caller must hold mu.
func (t *slowReaderTracker) selectWriteToEvict(now time.Time) (victim int) {
	for i, a := range t.writes {
		if progress := a.sent.Load() - a.sentAtStart; progress > a.progress {
			a.progress = progress
			a.lastProgress = now
		}
		switch {
		case now.Sub(a.lastProgress) > readerStallTimeout:
			return i
		case now.Sub(a.startedAt) < readerGracePeriod:
			return victim
		case a.progress < t.writes[victim].progress:
			victim = i
		}
	}
	return victim
}

func (t *slowReaderTracker) remove(a *trackedWrite) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if i := slices.Index(t.writes, a); i >= 0 { // An evicted write has already been removed.
		t.writes = slices.Delete(t.writes, i, i+1)
		t.bytes -= a.bytes
	}
}
