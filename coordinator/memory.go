package coordinator

import (
	"time"

	"minikafka/internal/membudget"
)

// MemoryMeter charges a state machine's size to the node's memory budget. Growth is reserved
// immediately from an estimate. The state is measured again shortly after each change, which
// corrects the estimates and releases freed memory. The zero value has no limit and costs nothing.
type MemoryMeter struct {
	Part *membudget.Part

	due      time.Time // When to measure next; zero if the state is unchanged.
	changed  bool
	measured int // Bytes at the last measurement.
}

// bytesMeasuredPerSecond slows down the measurement of large states.
const bytesMeasuredPerSecond = 4 << 20

// Reserve reports whether a client may grow the state by the given number of bytes.
func (m *MemoryMeter) Reserve(c membudget.Client, bytes int) bool {
	if !m.Part.Reserve(c, bytes) {
		return false
	}
	m.changed = m.changed || bytes > 0
	return true
}

// MarkChanged records that the state's size may have changed.
func (m *MemoryMeter) MarkChanged() { m.changed = true }

// Update must be called at the end of each step. It calls measure, which returns the state's size
// in bytes, if a measurement is due.
func (m *MemoryMeter) Update(now time.Time, measure func() int) {
	switch {
	case m.Part == nil:
	case m.due.IsZero() && m.changed:
		m.due = now.Add(time.Duration(1+m.measured/bytesMeasuredPerSecond) * time.Second)
	case !m.due.IsZero() && !now.Before(m.due):
		m.due, m.changed, m.measured = time.Time{}, false, measure()
		m.Part.Set(m.measured)
	}
}

// Deadline returns the earlier of next and the time at which a measurement is due.
func (m *MemoryMeter) Deadline(next time.Time) time.Time {
	if !m.due.IsZero() && m.due.Before(next) {
		return m.due
	}
	return next
}
