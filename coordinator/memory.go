package coordinator

import (
	"maps"
	"time"

	"minikafka/internal/membudget"
)

// MemoryMeter charges a state machine's size to the node's memory budget. Growth is reserved
// immediately from an estimate. The state is measured again shortly after each change, which
// corrects the estimates and releases freed memory. The zero value has no limit and costs nothing.
type MemoryMeter struct {
	Part *membudget.Part

	due         time.Time // When to measure next; zero if the state is unchanged.
	changed     bool
	hasMeasured bool
	measured    int // Bytes at the last measurement.
	reserved    int // Bytes reserved since the last measurement.
	freed       int // Bytes removed from the state since it was last compacted.
}

// bytesMeasuredPerSecond slows down the measurement of large states.
const bytesMeasuredPerSecond = 4 << 20

// Reserve reports whether a client may grow the state by the given number of bytes.
func (m *MemoryMeter) Reserve(c membudget.Client, bytes int) bool {
	if !m.Part.Reserve(c, bytes) {
		return false
	}
	m.changed = m.changed || bytes > 0
	m.reserved += max(bytes, 0)
	return true
}

// MarkChanged records that the state's size may have changed.
func (m *MemoryMeter) MarkChanged() { m.changed = true }

// Update must be called at the end of each step. It calls measure, which returns the state's size
// in bytes, if a measurement is due.
//
// Go maps keep the memory of deleted entries, which measure cannot see. Update therefore calls
// compact, which must rebuild the state's maps with CompactMap, whenever the state has lost a quarter
// of its size. That bounds the unaccounted memory, at a constant cost per removed entry.
func (m *MemoryMeter) Update(now time.Time, measure func() int, compact func()) {
	switch {
	case m.Part == nil:
	case m.hasMeasured && m.due.IsZero() && m.changed:
		m.due = now.Add(time.Duration(1+m.measured/bytesMeasuredPerSecond) * time.Second)
	// Loaded state is measured immediately, so that no growth is admitted in its place.
	case !m.hasMeasured || !m.due.IsZero() && !now.Before(m.due):
		m.hasMeasured = true
		size := measure()
		m.freed += max(0, m.measured+m.reserved-size)
		if m.freed > size/4 {
			compact()
			m.freed = 0
		}
		m.due = time.Time{}
		m.changed = false
		m.measured = size
		m.reserved = 0
		m.Part.Set(size)
	}
}

// CompactMap replaces *m with a copy that has no memory for deleted entries. A nil map stays nil.
func CompactMap[M ~map[K]V, K comparable, V any](m *M) {
	if *m != nil {
		compacted := make(M, len(*m)) // maps.Clone would keep the capacity.
		maps.Copy(compacted, *m)
		*m = compacted
	}
}

// Deadline returns the earlier of next and the time at which a measurement is due.
func (m *MemoryMeter) Deadline(next time.Time) time.Time {
	if !m.due.IsZero() && m.due.Before(next) {
		return m.due
	}
	return next
}
