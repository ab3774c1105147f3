package coordinator

import (
	"hash/maphash"
	"maps"
	"time"

	"minikafka/internal/membudget"
)

// MemoryMeter charges a state machine's size to the node's memory budget. Growth is reserved
// immediately from an estimate. The state is measured again shortly after each change, which
// corrects the estimates and releases freed memory. The zero value has no limit and costs nothing.
//
// The memory of a resource, such as a group, is attributed to the first client that has grown it since
// it was loaded. The turnover of one client's state therefore never changes what another is charged.
type MemoryMeter struct {
	Part *membudget.Part

	due         time.Time // When to measure next; zero if the state is unchanged.
	updated     time.Time // The time of the last Update.
	changed     bool      // The state may have changed since the last Update.
	hasMeasured bool
	measured    int // Bytes at the last measurement.
	reserved    int // Bytes reserved since the last measurement.
	freed       int // Bytes removed from the state since it was last compacted.

	seed    maphash.Seed
	holders map[uint64]membudget.Holder // By the hash of a resource's name.
	// held collects the results of Attribute during a measurement, and live the holders that remain
	// during a compaction. They are nil otherwise.
	held map[membudget.Holder]int64
	live map[uint64]membudget.Holder
}

// bytesMeasuredPerSecond slows down the measurement of large states.
const bytesMeasuredPerSecond = 4 << 20

// maxUnmeasuredBytes is the reserved growth, or an eighth of the state if that is more, after which the state
// is measured without delay. Otherwise a burst of underestimated requests could take the memory of all clients.
const maxUnmeasuredBytes = 128 << 10

// Reserve reports whether a client may grow the named resource by the given number of bytes.
func (m *MemoryMeter) Reserve(c membudget.Client, resource string, bytes int) bool {
	if m.Part == nil || bytes <= 0 {
		return true
	}
	if len(m.holders) == 0 {
		m.seed = maphash.MakeSeed()
		m.holders = map[uint64]membudget.Holder{}
	}
	key := maphash.String(m.seed, resource)
	holder, known := m.holders[key]
	if !known {
		holder = m.Part.HolderOf(c)
	}
	if !m.Part.ReserveFor(holder, c, int64(bytes)) {
		return false
	}
	m.holders[key] = holder
	m.changed = true
	m.reserved += bytes
	return true
}

// Attribute returns bytes. The measure function of Update must pass the size of each resource through it.
func (m *MemoryMeter) Attribute(resource string, bytes int) int {
	if m.held == nil || len(m.holders) == 0 {
		return bytes
	}
	key := maphash.String(m.seed, resource)
	if holder, known := m.holders[key]; known && m.live != nil {
		m.live[key] = holder
	} else if known {
		m.held[holder] += int64(bytes)
	}
	return bytes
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
	if m.Part == nil {
		return
	}
	hasGrown := m.reserved > max(maxUnmeasuredBytes, m.measured/8)
	// Loaded state is measured immediately, so that no growth is admitted in its place.
	if !m.hasMeasured || !m.due.IsZero() && (hasGrown || !now.Before(m.due)) {
		m.measureNow(measure, compact)
	}
	// The records of this step are applied later, so even a measurement just now has missed them.
	if m.changed && m.due.IsZero() {
		m.due = now.Add(time.Duration(1+m.measured/bytesMeasuredPerSecond) * time.Second)
	}
	m.changed = false
	m.updated = now
}

func (m *MemoryMeter) measureNow(measure func() int, compact func()) {
	m.held = map[membudget.Holder]int64{}
	size := measure()
	m.freed += max(0, m.measured+m.reserved-size)
	if m.freed > size/4 {
		compact()
		m.freed = 0
		m.live = map[uint64]membudget.Holder{}
		measure()
		m.holders = m.live
		m.live = nil
	}
	m.Part.Set(size, m.held)
	m.held = nil
	m.hasMeasured = true
	m.due = time.Time{}
	m.measured = size
	m.reserved = 0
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
	due := m.due
	if due.IsZero() && m.changed && m.hasMeasured {
		due = m.updated.Add(time.Second) // The next Update schedules the measurement.
	}
	if !due.IsZero() && due.Before(next) {
		return due
	}
	return next
}
