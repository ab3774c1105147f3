package activity

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

// step is an action of one client at a time in milliseconds. A Produced step sends the batch that was created at
// createdMs, and whose content is the same in each step.
type step struct {
	ms         int64
	kind       Kind
	connection uint64
	createdMs  int64
}

func findsRetry(steps []step) bool {
	const startMs = 1_800_000_000_000
	var now time.Time
	store := NewStore(1, func() time.Time { return now })
	for i, s := range steps {
		now = time.UnixMilli(startMs + s.ms)
		e := Event{Kind: s.kind, Connection: s.connection, Topic: "t", Offset: int64(i), End: int64(i + 1)}
		switch s.kind { //nolint:exhaustive // the other kinds need no fields
		case Produced:
			store.RecordBatch(&e, Batch{Checksum: 1, CreatedMs: startMs + s.createdMs})
			continue
		case Rejected:
			e.API, e.Error = "Produce", "REQUEST_TIMED_OUT"
		case Injected:
			e.API = "Produce"
		}
		store.Record(e)
	}
	return slices.ContainsFunc(store.Snapshot().Events, func(e Event) bool { return e.Cause == CauseRetry })
}

func TestRetryNeedsEqualBatchAndReason(t *testing.T) {
	connect := func(ms int64, connection uint64) step { return step{ms, Connected, connection, 0} }
	send := func(ms int64, connection uint64, createdMs int64) step {
		return step{ms, Produced, connection, createdMs}
	}
	for name, steps := range map[string][]step{
		"new connection": {connect(0, 1), send(10, 1, 9), connect(900, 2), send(901, 2, 9)},
		"first requests": {send(10, 1, 1), connect(12, 1), send(13, 1, 11), send(900, 2, 11), connect(901, 2)},
		"reversed":       {connect(0, 1), connect(900, 2), send(901, 2, 9), send(902, 1, 9)},
		"timeout":        {connect(5, 1), send(10, 1, 0), {500, Rejected, 0, 0}, send(600, 1, 0)},
		"injected fault": {connect(5, 1), {10, Injected, 0, 0}, send(10, 1, 0), connect(90, 2), send(91, 2, 0)},
	} {
		assert.True(t, findsRetry(steps), name)
	}
	for name, steps := range map[string][]step{
		"equal records later":        {connect(0, 1), send(10, 1, 9), connect(900, 2), send(901, 2, 899)},
		"equal records at once":      {connect(0, 1), send(10, 1, 9), send(10, 1, 9)},
		"two running producers":      {connect(0, 1), connect(1, 2), send(10, 1, 9), send(10, 2, 9)},
		"two new producers":          {connect(11, 1), connect(12, 2), send(13, 1, 9), send(14, 2, 9)},
		"job with its own timestamp": {connect(5, 1), send(10, 1, 0), connect(900, 2), send(901, 2, 0)},
		"earlier error":              {connect(0, 1), {5, Rejected, 0, 0}, send(10, 1, 9), send(10, 1, 9)},
		"delay that a test adds":     {connect(0, 1), {9, Injected, 0, 0}, send(10, 1, 9), send(20, 1, 9)},
	} {
		assert.False(t, findsRetry(steps), name)
	}
}
