package activity

import (
	"cmp"
	"time"
)

// maxRecentBatches covers five requests in flight, each with the batches of several partitions.
const maxRecentBatches = 32

// Batch identifies a record batch by its header.
type Batch struct {
	// Checksum is the batch's CRC, which covers its records and their timestamps, combined with a value that
	// identifies the topic.
	Checksum uint64
	// CreatedMs is the timestamp of the first record, as the producer has sent it.
	CreatedMs int64
}

// recentBatches holds a client's last batches that have no producer ID.
type recentBatches struct {
	ring []arrival // It grows to maxRecentBatches.
	next int       // The index of the oldest entry, once the ring is full.
	// failedAt is the time of the last error that leaves a batch in the log, and disturbedAt that of the last fault
	// that a test has injected into a Produce request.
	failedAt, disturbedAt time.Time
}

type arrival struct {
	Batch
	partition   int32
	connection  uint64
	connectedMs int64 // The time of the connection's first request.
	time        time.Time
}

// add remembers the batch of a Produced event, and reports whether it is a retry of an earlier one. connectedMs
// is 0 during a connection's first request, because the Connected event follows it.
func (r *recentBatches) add(e *Event, b Batch, connectedMs int64, now time.Time) (isRetry bool) {
	last := arrival{b, e.Partition, e.Connection, cmp.Or(connectedMs, now.UnixMilli()), now}
	for i := range r.ring {
		first := &r.ring[i]
		if first.connection == last.connection {
			last.connectedMs = min(last.connectedMs, first.connectedMs)
		}
		isRetry = isRetry || (first.Batch == b && first.partition == e.Partition && r.explainsCopy(first, &last))
	}
	if len(r.ring) < maxRecentBatches {
		r.ring = append(r.ring, last)
	} else {
		r.ring[r.next] = last
		r.next = (r.next + 1) % maxRecentBatches
	}
	return isRetry
}

// explainsCopy reports whether the producer had a reason to send a batch again. Equal bytes alone prove nothing: an
// application can send equal records within a millisecond, or with timestamps of its own. The reasons are:
//   - The broker has responded with an error after the first copy had arrived.
//   - The copies came over two connections, and a test has disturbed the first.
//   - The batch was created while one connection was open, and before the other existed.
func (r *recentBatches) explainsCopy(first, last *arrival) bool {
	if !r.failedAt.Before(first.time) {
		return true
	}
	if first.connection == last.connection {
		return false
	}
	older, newer := min(first.connectedMs, last.connectedMs), max(first.connectedMs, last.connectedMs)
	hasReconnected := older <= first.CreatedMs && first.CreatedMs < newer
	return hasReconnected || first.time.Sub(r.disturbedAt).Abs() <= mergeGap
}

// noteFailure takes the time of a Rejected or Injected event for a Produce request, after which a producer retries.
func (r *recentBatches) noteFailure(e *Event, now time.Time) {
	switch {
	case e.Kind == Injected:
		r.disturbedAt = now
	case e.Error == "REQUEST_TIMED_OUT" || e.Error == "NOT_ENOUGH_REPLICAS_AFTER_APPEND":
		r.failedAt = now
	}
}
