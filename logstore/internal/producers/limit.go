package producers

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/invariant"
	"minikafka/internal/lib/membudget"
	"minikafka/logstore/internal/layout"
	"minikafka/logstore/internal/segmentfile"
	"minikafka/protocol"
)

// This file bounds the producer state of all logs of a store (docs/design/security.md). A client can use a new
// producer ID for every batch, and each is otherwise kept for producer.id.expiration.ms.
//
// Removing an entry makes the log append that producer's retries a second time. The limit therefore
// keeps an entry for the retry window after its last write, and controls memory by admission. As
// the usage of the memory account grows:
//
//   - Above half of its limit, a periodic sweep expires the entries that have been idle for the window.
//   - A leader admits a producer that is new to a log only if the account admits that log, so the
//     largest logs are rejected first. The limit leaves as much again to followers, which cannot reject.
//     A follower of more than two leaders divides that among them; see followerShares.
//   - Beyond that headroom, a replica that copies or replays days of a log evicts the entries with old
//     record timestamps; see shedEntries. An in-sync replica keeps all entries.
//   - Before the state displaces connections, followers stop replicating new producers into the largest
//     logs. They leave the ISR, so a replica that lacks an entry is never elected.
//
// Idle time is measured on the broker's clock, because clients choose record timestamps. It is not
// stored, so a restart or a truncation restarts the window of every entry and never shortens it.

const (
	// producerEntryBytes is the memory of a producerEntry and of its slot in a map that has just grown.
	producerEntryBytes = 216
	// minRetainedProducers is the number of producers that a log can always have, so that a flood of
	// other partitions does not close it. This memory is not bounded by the limit.
	minRetainedProducers = 32
	// defaultProducerRetryWindow exceeds the delivery timeouts of the Java client and librdkafka,
	// which are 2 and 5 minutes by default.
	defaultProducerRetryWindow = 15 * time.Minute
	// SweepInterval is the time between two calls of State.SweepIdle.
	SweepInterval = 10 * time.Second
	// producerReportInterval limits each log message, and is the time for which a rejection counts as recent.
	producerReportInterval = time.Minute
	// rejectedBatchSlots is the number of rejected batches that are remembered; see admitProducer.
	rejectedBatchSlots = 4096
)

// Limit holds the usage that the producer states of a store share. It is safe for concurrent use.
type Limit struct {
	account     *membudget.Account
	retryWindow time.Duration
	clock       clock.Clock
	start       time.Time // The origin of producerEntry.idleSince.
	log         *slog.Logger
	seed        maphash.Seed

	largeLogs atomic.Int64 // Logs with more than minRetainedProducers entries.
	shares    followerShares

	// mu guards the remaining fields. It is acquired after Log.appendMu, and never for an append of
	// a producer that the log knows.
	mu                                 sync.Mutex
	rejected, expired, evicted, paused limitEvents
	rejectedBatches                    [rejectedBatchSlots]rejectedBatch
}

// limitEvents counts the events of one kind.
type limitEvents struct {
	count        int64
	partition    layout.TopicPartition // Of the last event.
	at, loggedAt time.Time
}

// rejectedBatch is the earliest rejected batch of a producer in one epoch and partition.
type rejectedBatch struct {
	key      uint64 // Hash of the partition, producer ID and epoch.
	sequence int32
	at       time.Time
}

// NewLimit returns a limit that counts producer state in account. retryWindow is the time for which an
// entry is kept after its last write, or 0 for the default of 15 minutes.
func NewLimit(account *membudget.Account, retryWindow time.Duration, c clock.Clock, log *slog.Logger) *Limit {
	return &Limit{
		account:     account,
		retryWindow: cmp.Or(retryWindow, defaultProducerRetryWindow),
		clock:       c,
		start:       c.Now(),
		log:         log,
		seed:        maphash.MakeSeed(),
	}
}

// record counts n events in the log of s, and logs message at most once per producerReportInterval.
func (l *Limit) record(events *limitEvents, s *State, n int, message string) {
	now := l.clock.Now()
	l.mu.Lock()
	events.count += int64(n)
	events.partition = s.partition
	events.at = now
	total := events.count
	isDue := now.Sub(events.loggedAt) >= producerReportInterval
	if isDue {
		events.loggedAt = now
	}
	l.mu.Unlock()
	if isDue {
		l.log.Warn(message, "topic", s.partition.Topic, "partition", s.partition.Partition, "producers", len(s.byID),
			"usedBytes", l.account.Used(), "limit", l.account.Limit(), "retryWindow", l.retryWindow, "total", total)
	}
}

// setAccounted records that the state has n entries. It is safe for concurrent use.
func (s *State) setAccounted(n int) {
	old := s.accounted.Swap(int64(n))
	if s.limit == nil {
		return
	}
	growth := (int64(n) - old) * producerEntryBytes
	s.limit.account.Add(growth)
	s.limit.shares.add(s.partition, growth)
	switch {
	case n > minRetainedProducers && old <= minRetainedProducers:
		s.limit.largeLogs.Add(1)
	case n <= minRetainedProducers && old > minRetainedProducers:
		s.limit.largeLogs.Add(-1)
	}
}

// admitProducer returns ErrProducerLimit unless the log has capacity for the producer of the client
// batch b, for which it has no entry or only a marker.
//
// A producer without an entry may start at any sequence number. If capacity became free between two
// pipelined batches, the second would be appended and the retry of the first would be out of order.
// The batches that follow a recently rejected one are therefore rejected too. Hash collisions can
// make the limit forget a rejection, but a pipelined batch follows within milliseconds.
func (s *State) admitProducer(b protocol.Batch) error {
	l := s.limit
	if l == nil {
		return nil
	}
	fits := s.hasCapacity()
	// A retry has the timestamp of its original, so this rejects every retry of an evicted batch.
	if s.hasRecentEviction() && b.MaxTimestamp() <= s.eviction.maxTimestamp {
		fits = false
	}
	// A producer's first batch cannot follow a rejected one.
	if fits && b.BaseSequence() == 0 {
		return nil
	}
	type producerKey struct {
		partition layout.TopicPartition
		id        int64
		epoch     int16
	}
	key := maphash.Comparable(l.seed, producerKey{s.partition, b.ProducerID(), b.ProducerEpoch()})
	now := l.clock.Now()
	l.mu.Lock()
	slot := &l.rejectedBatches[key%rejectedBatchSlots]
	followsRejected := slot.key == key && slot.sequence < b.BaseSequence() && now.Sub(slot.at) < producerReportInterval
	if !fits && !followsRejected {
		*slot = rejectedBatch{key: key, sequence: b.BaseSequence(), at: now}
	}
	l.mu.Unlock()
	if fits && !followsRejected {
		return nil
	}
	return s.rejectProducer()
}

// hasCapacity reports whether this node and the partition's followers have memory for another producer.
func (s *State) hasCapacity() bool {
	l := s.limit
	if l == nil || len(s.byID) < minRetainedProducers {
		return true
	}
	held := int64(len(s.byID)) * producerEntryBytes
	isFull := func(f *followerShare) bool {
		return !l.account.AdmitsOnFollower(f.leaders, f.bytes, held, producerEntryBytes)
	}
	return l.account.Admits(held, producerEntryBytes) && !l.shares.anyMatches(s.partition, isFull)
}

// rejectProducer counts and logs the rejection of a new producer, and returns a wrapped ErrProducerLimit.
func (s *State) rejectProducer() error {
	l := s.limit
	l.account.RecordRejections(1, "")
	l.record(&l.rejected, s, 1, "memory budget for producer state exceeded; rejecting new producers of the largest "+
		"partitions (reuse producers or raise the memory limit)")
	return fmt.Errorf(
		"%w: the partition has %d producers; retry later, reuse producers, or raise the broker's memory limit",
		ErrProducerLimit, len(s.byID))
}

// SweepIdle starts the idle time of the entries that were written since the last sweep. If the store
// is under pressure, it expires those that have been idle for the retry window. Taking the time here
// keeps the clock off the produce path, and can only underestimate the idle time. The state must have a limit.
func (s *State) SweepIdle() {
	l := s.limit
	now := max(l.clock.Now().Sub(l.start), 1) // Zero means that the entry was written since.
	isUnderPressure := len(s.byID) > minRetainedProducers && l.isHalfFull(s.partition)
	expired := s.removeEntries(func(p *producerEntry) bool {
		if p.idleSince == 0 {
			p.idleSince = now
		}
		return isUnderPressure && p.TxnFirstOffset < 0 && now-p.idleSince >= l.retryWindow
	})
	if expired > 0 {
		l.record(&l.expired, s, expired, "expiring producer IDs that have been idle for the retry window, to stay "+
			"within the memory budget; a later retry would be appended again")
	}
}

// isHalfFull reports whether this node or a follower of the partition uses more than half of its limit.
func (l *Limit) isHalfFull(tp layout.TopicPartition) bool {
	if l.account.Used() > l.account.Limit()/2 {
		return true
	}
	return l.shares.anyMatches(tp, func(f *followerShare) bool {
		return f.bytes > l.account.FollowerLimit(f.leaders)/2
	})
}

// eviction describes the entries that a log has evicted because of their record timestamps.
type eviction struct {
	at           time.Time // Time of the latest eviction, or zero.
	maxTimestamp int64     // The largest timestamp of any evicted batch, in Unix ms.
}

// hasRecentEviction reports whether an evicted producer may still retry a batch.
func (s *State) hasRecentEviction() bool {
	return s.limit != nil && !s.eviction.at.IsZero() && s.limit.clock.Now().Sub(s.eviction.at) < s.limit.retryWindow
}

// shedEntries runs before a log gets a new entry, and acts only beyond the followers' headroom. It evicts
// the entries that hold only a marker. Unless the log is in sync, it also evicts those whose record
// timestamps are outside the retry window, which is the only evidence of age for a batch that was not
// appended live. Clients choose timestamps, so admitProducer rejects the possible retries of such batches.
// An open transaction is never evicted.
func (s *State) shedEntries() {
	l := s.limit
	if l == nil || len(s.byID) <= max(minRetainedProducers, s.shedAbove) || !l.account.IsOverdrawn() {
		return
	}
	now := l.clock.Now()
	oldestMs := now.Add(-l.retryWindow).UnixMilli()
	evicted := s.removeEntries(func(p *producerEntry) bool {
		switch {
		case p.TxnFirstOffset >= 0:
			return false
		case p.count == 0: // The latest markers may be needed to reject an append that was verified before them.
			return s.markerCount-p.lastMarkerSeq > minRetainedProducers
		case s.isInSync || s.lastTimestampMs(p) >= oldestMs:
			return false
		}
		s.eviction.at = now
		for _, b := range p.batches[:p.count] {
			s.eviction.maxTimestamp = max(s.eviction.maxTimestamp, b.Timestamp)
		}
		return true
	})
	s.shedAbove = len(s.byID) + len(s.byID)/8 // Amortizes the scan if it has freed little.
	if evicted > 0 {
		l.record(&l.evicted, s, evicted, "producer state is far above the memory budget; evicting producer IDs whose "+
			"record timestamps are older than the retry window")
	}
}

// admitReplicated returns ErrProducerLimit if valid replicated batches would add a producer to a log that
// is not far below the average size, while the node has no memory for that.
func (s *State) admitReplicated(batches []byte) error {
	l := s.limit
	if l == nil || len(s.byID) <= minRetainedProducers || !l.account.IsExhausted() {
		return nil
	}
	s.shedEntries()
	held := int64(len(s.byID)) * producerEntryBytes
	isFarBelowAverage := 2*held*l.largeLogs.Load() < l.account.Used()
	if !l.account.IsExhausted() || isFarBelowAverage {
		return nil
	}
	for len(batches) > 0 {
		h, err := segmentfile.ParseHeader(batches, 0 /* position */)
		if err != nil {
			return err
		}
		if b := protocol.Batch(batches[:h.Size]); h.Magic == 2 && b.HasProducerID() && s.byID[b.ProducerID()] == nil {
			l.account.RecordRejections(1, "")
			l.record(&l.paused, s, 1, "no memory for more producer state; pausing replication of the largest "+
				"partitions until producers expire (raise this broker's memory limit, to at least that of the "+
				"partitions' leaders, or move replicas to other brokers)")
			return fmt.Errorf("%w: the replica has %d producers; raise this broker's memory limit",
				ErrProducerLimit, len(s.byID))
		}
		batches = batches[h.Size:]
	}
	return nil
}

// removeEntries removes the entries that match and returns their number.
func (s *State) removeEntries(match func(*producerEntry) bool) int {
	before := len(s.byID)
	s.peakEntries = max(s.peakEntries, before)
	maps.DeleteFunc(s.byID, func(_ int64, p *producerEntry) bool {
		isRemoved := match(p)
		if invariant.Enabled && isRemoved && p.TxnFirstOffset >= 0 {
			invariant.Check(false, "removing producer %d, which has an open transaction", p.ProducerID)
		}
		return isRemoved
	})
	n := len(s.byID)
	if n < s.peakEntries/2 { // A map never returns the memory of its deleted slots.
		smaller := make(map[int64]*producerEntry, n)
		maps.Copy(smaller, s.byID)
		s.byID = smaller
		s.peakEntries = n
	}
	s.shedAbove = min(s.shedAbove, n+n/8)
	s.setAccounted(n)
	return before - n
}

// LimitStatus describes a Limit.
type LimitStatus struct {
	// Expired counts the entries that were removed after the retry window, but before
	// producer.id.expiration.ms. Evicted counts those removed because of their record timestamps.
	Expired, Evicted int64
	// Problem describes a rejection or a pause of replication in the last minute. It is empty if there was none.
	Problem string
}

// Status returns the counters of the limit and its current problem.
func (l *Limit) Status() *LimitStatus {
	now := l.clock.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	status := &LimitStatus{Expired: l.expired.count, Evicted: l.evicted.count}
	switch {
	case now.Sub(l.paused.at) < producerReportInterval:
		tp := l.paused.partition
		status.Problem = fmt.Sprintf("has paused the replication of %s-%d", tp.Topic, tp.Partition)
	case now.Sub(l.rejected.at) < producerReportInterval:
		tp := l.rejected.partition
		status.Problem = fmt.Sprintf("rejects new producers of %s-%d", tp.Topic, tp.Partition)
	}
	return status
}
