package logstore

import (
	"cmp"
	"log/slog"
	"math"
	"slices"
	"sync/atomic"
)

const (
	producerEntryBytes = 320 // Estimated memory of a producerEntry and its map slot.
	// minRetainedProducers is the number of producers per partition that are never evicted.
	minRetainedProducers = 32
)

// producerLimit bounds the producer entries of all logs of a store. A client can use a new
// producer ID for every batch, and each is otherwise kept for producer.id.expiration.ms.
type producerLimit struct {
	maxEntries int64
	log        *slog.Logger
	entries    atomic.Int64
	largeLogs  atomic.Int64 // Logs with more than minRetainedProducers entries.
	evictions  atomic.Int64
}

// newProducerLimit returns nil if bytes is 0 or math.MaxInt, which mean no limit.
func newProducerLimit(bytes int, log *slog.Logger) *producerLimit {
	if bytes == 0 || bytes == math.MaxInt {
		return nil
	}
	return &producerLimit{maxEntries: int64(bytes / producerEntryBytes), log: log}
}

// setAccounted records that the state has n entries. It is safe for concurrent use.
func (s *producerState) setAccounted(n int) {
	if s.limit == nil {
		return
	}
	old := s.accounted.Swap(int64(n))
	s.limit.entries.Add(int64(n) - old)
	switch {
	case n > minRetainedProducers && old <= minRetainedProducers:
		s.limit.largeLogs.Add(1)
	case n <= minRetainedProducers && old > minRetainedProducers:
		s.limit.largeLogs.Add(-1)
	}
}

// evictToFitNewEntry expires a quarter of the producers early if the store is over its limit and
// this log holds more than an equal share. As after normal expiration, an evicted producer can
// continue with any sequence number, but a retry of its last batches is no longer detected.
// Producers that wrote a single batch are evicted first, and open transactions never.
func (s *producerState) evictToFitNewEntry() {
	if s.limit == nil {
		return
	}
	defer func() { s.setAccounted(len(s.byID) + 1) }()
	n := len(s.byID)
	if n <= max(minRetainedProducers, 2*len(s.open)) || s.limit.entries.Load() < s.limit.maxEntries || int64(n)*s.limit.largeLogs.Load() < s.limit.maxEntries {
		return
	}
	candidates := make([]*producerEntry, 0, n)
	for _, p := range s.byID {
		if p.TxnFirstOffset < 0 {
			candidates = append(candidates, p)
		}
	}
	slices.SortFunc(candidates, func(a, b *producerEntry) int {
		return cmp.Or(cmp.Compare(a.evictionRank(), b.evictionRank()), cmp.Compare(a.lastMarkerSeq, b.lastMarkerSeq),
			cmp.Compare(a.lastBatch().LastOffset, b.lastBatch().LastOffset))
	})
	for _, p := range candidates[:n/4] {
		delete(s.byID, p.ProducerID)
	}
	if count := s.limit.evictions.Add(1); count&(count-1) == 0 { // Log at powers of two.
		s.limit.log.Warn("memory budget exceeded; expiring idle producer IDs early, so their retries may write duplicates (reuse producers or raise the memory limit)",
			"topic", s.partition.Topic, "partition", s.partition.Partition, "producers", n, "limit", s.limit.maxEntries, "evictions", count)
	}
}

func (p *producerEntry) evictionRank() int {
	if p.count == 1 && p.lastMarkerSeq < 0 {
		return 0
	}
	return 1
}
