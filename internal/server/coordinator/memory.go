package coordinator

import (
	"hash/maphash"
	"maps"
	"time"

	"minikafka/internal/lib/membudget"
	"minikafka/internal/spec/topics"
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
	holders map[uint64]attribution // By the hash of a resource's name.
	// held collects the results of Attribute during a measurement, and live the holders that remain
	// during a compaction. They are nil otherwise.
	held map[membudget.Holder]int64
	live map[uint64]attribution
	// guaranteed collects the sizes that count toward the guarantees during a measurement.
	guaranteed membudget.GuaranteedBytes
}

// attribution records how a resource is charged.
type attribution struct {
	holder membudget.Holder
	// isWithinLimit is true if the resource was created, rather than loaded, and has never used a guarantee.
	// The members of all other resources count toward membudget.Members. That bounds what the guarantee
	// admits, also across restarts, and a flood of new groups cannot use it up.
	isWithinLimit bool
}

// Growth classifies a reservation, which determines the memory that it may use.
type Growth int

// The classes of reservations. Those for the locks of background tasks may also use membudget.Tasks.
const (
	Creation     Growth = iota // Creates a resource. Loaded state counts against the client.
	IdleGrowth                 // Grows a resource that has no members. Loaded state counts against its holder.
	ActiveGrowth               // Grows a resource that is in use.
	MemberGrowth               // Grows what AttributeMembers measures. It may use membudget.Members.
)

// bytesMeasuredPerSecond slows down the measurement of large states.
const bytesMeasuredPerSecond = 4 << 20

// maxUnmeasuredBytes is the reserved growth, or an eighth of the state if that is more, after which the state
// is measured without delay. Otherwise a burst of underestimated requests could take the memory of all clients.
const maxUnmeasuredBytes = 128 << 10

// Reserve is ReserveAs for ActiveGrowth.
func (m *MemoryMeter) Reserve(c membudget.Client, resource string, bytes int) bool {
	return m.ReserveAs(ActiveGrowth, c, resource, bytes)
}

// ReserveAs reports whether a client may grow the named resource by the given number of bytes.
func (m *MemoryMeter) ReserveAs(growth Growth, c membudget.Client, resource string, bytes int) bool {
	if m.Part == nil || bytes <= 0 {
		return true
	}
	if len(m.holders) == 0 {
		m.seed = maphash.MakeSeed()
		m.holders = map[uint64]attribution{}
	}
	key := maphash.String(m.seed, resource)
	a, known := m.holders[key]
	if !known {
		a = attribution{holder: m.Part.HolderOf(c), isWithinLimit: growth == Creation}
	}
	if !m.Part.ReserveFor(a.holder, c, int64(bytes), growth == Creation || growth == IdleGrowth) {
		if !m.reserveGuaranteed(growth, a.holder, resource, int64(bytes)) {
			m.Part.RecordRejection()
			return false
		}
		a.isWithinLimit = false
	}
	m.holders[key] = a
	m.changed = true
	m.reserved += bytes
	return true
}

func (m *MemoryMeter) reserveGuaranteed(growth Growth, h membudget.Holder, resource string, bytes int64) bool {
	if topics.IsTaskLockGroup(resource) {
		return m.Part.ReserveGuaranteed(membudget.Tasks, h, bytes)
	}
	return growth == MemberGrowth && m.Part.ReserveGuaranteed(membudget.Members, h, bytes)
}

// Attribute returns bytes. The measure function of Update must pass the size of each resource through it,
// or through AttributeMembers.
func (m *MemoryMeter) Attribute(resource string, bytes int) int {
	m.attribute(resource, int64(bytes), false)
	return bytes
}

// AttributeMembers is Attribute for the memory that is reserved as MemberGrowth.
func (m *MemoryMeter) AttributeMembers(resource string, bytes int) int {
	m.attribute(resource, int64(bytes), true)
	return bytes
}

func (m *MemoryMeter) attribute(resource string, bytes int64, isMembers bool) {
	if m.held == nil {
		return
	}
	var key uint64
	if len(m.holders) > 0 {
		key = maphash.String(m.seed, resource)
	}
	a, known := m.holders[key]
	if m.live != nil {
		if known {
			m.live[key] = a
		}
		return
	}
	if known {
		m.held[a.holder] += bytes
	}
	if topics.IsTaskLockGroup(resource) {
		m.guaranteed[membudget.Tasks] += bytes
	} else if isMembers && !a.isWithinLimit {
		m.guaranteed[membudget.Members] += bytes
	}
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
	isDue := !m.due.IsZero() && (hasGrown || !now.Before(m.due))
	// Loaded state is measured immediately, so that no growth is admitted in its place.
	if !m.hasMeasured || isDue {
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
	m.guaranteed = membudget.GuaranteedBytes{}
	size := measure()
	m.freed += max(0, m.measured+m.reserved-size)
	if m.freed > size/4 {
		compact()
		m.freed = 0
		m.live = map[uint64]attribution{}
		measure()
		m.holders = m.live
		m.live = nil
	}
	m.Part.Set(size, m.held)
	m.Part.SetGuaranteed(m.guaranteed)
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
