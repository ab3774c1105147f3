package recordwriter

import (
	"slices"
	"sync"
	"time"

	"minikafka/protocol"
)

const (
	// maxRoundBytes limits the memory of a round.
	maxRoundBytes = 4 << 20
	// maxRoundsInFlight limits the rounds that are being delivered, while one more is filled. A failure leaves gaps
	// only within them, and no partition can fall further behind the others.
	maxRoundsInFlight = 3
)

// round holds consecutive records, whose batches are passed to the sender together.
type round struct {
	createdAt time.Time
	closed    chan struct{} // It is closed once the round takes no more records.
	done      chan struct{} // It is closed once each record has an outcome.

	// mu guards these fields until the round is closed.
	mu       sync.Mutex
	isClosed bool
	batches  []*batch
	newest   map[int32]*batch // By partition.
	bytes    int
}

// content is a record in the form that a batch takes.
type content struct {
	entry
	timestampMs int64
	key, value  []byte
	headers     []protocol.RecordHeader
}

// appendTo adds the record to b, unless b would then exceed maxBytes.
func (c *content) appendTo(b *batch, maxBytes int) bool {
	fits := b.builder.AppendWithin(maxBytes, c.timestampMs, c.key, c.value, c.headers)
	if fits {
		b.entries = append(b.entries, c.entry)
	}
	return fits
}

func newRound(first *batch) *round {
	r := &round{
		createdAt: time.Now(), closed: make(chan struct{}), done: make(chan struct{}), newest: map[int32]*batch{},
	}
	r.add(first)
	return r
}

// extend adds a record to the newest batch of a partition, and reports whether it had room. r may be nil.
func (r *round) extend(partition int32, c *content, maxBatchBytes int) bool {
	if r == nil {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isClosed {
		return false
	}
	b := r.newest[partition]
	if b == nil {
		return false
	}
	before := b.builder.Size()
	if !c.appendTo(b, maxBatchBytes) {
		return false
	}
	r.grow(b.builder.Size() - before)
	return true
}

// add adds a batch with one record, and reports whether the round was open. r may be nil.
func (r *round) add(b *batch) bool {
	if r == nil {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isClosed {
		return false
	}
	r.batches, r.newest[b.partition] = append(r.batches, b), b
	r.grow(b.builder.Size())
	return true
}

// grow accounts for a new record, and closes the round if it is full. The caller holds mu.
func (r *round) grow(recordBytes int) {
	if r.bytes += recordBytes + entryBytes; r.bytes >= maxRoundBytes {
		r.closeLocked()
	}
}

// isStored reports whether all records of a closed round are stored.
func (r *round) isStored() bool {
	return !slices.ContainsFunc(r.batches, func(b *batch) bool { return !b.isStored })
}

// close ends the addition of records.
func (r *round) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closeLocked()
}

func (r *round) closeLocked() {
	if !r.isClosed {
		r.isClosed = true
		close(r.closed)
	}
}
