package replication

import (
	"minikafka/logstore"
	"minikafka/protocol"
)

// Sentinel ListOffsets timestamps.
const (
	TimestampLatest           int64 = -1
	TimestampEarliest         int64 = -2
	TimestampMax              int64 = -3
	TimestampEarliestLocal    int64 = -4
	TimestampLatestTiered     int64 = -5
	TimestampEarliestToUpload int64 = -6
)

// ListOffsetsRequest holds the ListOffsets parameters for one partition.
type ListOffsetsRequest struct {
	Timestamp          int64
	Isolation          Isolation
	CurrentLeaderEpoch int32 // -1 skips the leader epoch check.
	// AnyReplica lets a follower respond with the offsets of its own log.
	AnyReplica bool
	// Decompression is the request's decompression budget. Exceeding it yields
	// logstore.ErrLookupLimit.
	Decompression *protocol.DecompressionBudget
}

// ListOffset returns the offset for a real or sentinel timestamp. Offset is -1 if no record
// matches.
func (p *Partition) ListOffset(r ListOffsetsRequest) (logstore.TimestampedOffset, error) {
	if start, end, ok := p.role.Load().mode.expectedBounds(p.tp.Partition); ok && r.Isolation != ReadLogEnd {
		return p.listRestoredOffset(r, start, end)
	}
	return p.listLogOffset(r)
}

// listLogOffset is ListOffset for the records that the log has now. Until a new leader's high
// watermark has reached the start of its epoch, a client gets ErrOffsetNotAvailable in place of an
// offset that could be lower than one from the previous leader (KIP-207).
func (p *Partition) listLogOffset(r ListOffsetsRequest) (logstore.TimestampedOffset, error) {
	none := logstore.TimestampedOffset{Offset: -1, Timestamp: -1, LeaderEpoch: -1}
	role := p.role.Load()
	read := ReadRequest{CurrentLeaderEpoch: r.CurrentLeaderEpoch, AnyReplica: r.AnyReplica}
	if err := role.checkRead(&read); err != nil {
		return none, err
	}
	if r.AnyReplica { // A replica whose log has failed becomes a follower, with its last offsets in memory.
		if err := p.CheckOnline(); err != nil {
			return none, err
		}
	}
	// A new leader's limits are valid once its epoch has started. Only Earliest can skip that wait.
	if p.dependsOnEpochStart(role, r.Timestamp) {
		if err := p.startLeaderEpoch(); err != nil {
			return none, err
		}
	}
	end := p.readLimit(r.Isolation)
	behind := r.Isolation != ReadLogEnd && p.HighWatermarkBelowEpochStart()
	switch {
	case r.Timestamp == TimestampLatest:
		if behind {
			return none, ErrOffsetNotAvailable
		}
		return logstore.TimestampedOffset{Offset: end, Timestamp: -1, LeaderEpoch: role.leaderEpoch}, nil
	case r.Timestamp == TimestampEarliest, r.Timestamp == TimestampEarliestLocal:
		start := p.log.LogStartOffset()
		return logstore.TimestampedOffset{Offset: start, Timestamp: -1, LeaderEpoch: p.log.EpochAt(start)}, nil
	case r.Timestamp == TimestampLatestTiered, r.Timestamp == TimestampEarliestToUpload:
		return none, nil // Tiered storage is not supported.
	case r.Timestamp == TimestampMax:
		found, err := p.log.MaxTimestamp(r.Decompression)
		return p.filterVisibleOffset(found, end, behind, err)
	case r.Timestamp < 0:
		return none, ErrUnsupportedTimestamp
	}
	limit := end
	if behind {
		// Search the whole log to distinguish "not found" from OFFSET_NOT_AVAILABLE.
		limit = p.log.LogEndOffset()
	}
	found, err := p.log.OffsetForTimestamp(r.Timestamp, limit, r.Decompression)
	return p.filterVisibleOffset(found, end, behind, err)
}

// dependsOnEpochStart reports whether a lookup must wait for the start of the leader epoch, which a stalled
// append can block. The first record and its epoch do not depend on it, unless a mirror is about to truncate.
func (p *Partition) dependsOnEpochStart(role *replicaRole, timestamp int64) bool {
	isEarliest := timestamp == TimestampEarliest || timestamp == TimestampEarliestLocal
	return !isEarliest || role.mode.mayTruncateCommitted() || p.log.LogStartOffset() >= p.log.LogEndOffset()
}

// filterVisibleOffset returns found if it is below end, the read limit of the client's isolation
// level. For a higher offset it returns -1, with ErrOffsetNotAvailable if the high watermark is
// behind the leader epoch start offset.
func (p *Partition) filterVisibleOffset(
	found logstore.TimestampedOffset, end int64, behind bool, err error,
) (logstore.TimestampedOffset, error) {
	none := logstore.TimestampedOffset{Offset: -1, Timestamp: -1, LeaderEpoch: -1}
	switch {
	case err != nil:
		return none, err
	case found.Offset < 0:
		return none, nil
	case found.Offset < end:
		return found, nil
	case behind:
		return none, ErrOffsetNotAvailable
	}
	return none, nil
}

// HighWatermarkBelowEpochStart reports whether the high watermark is below the leader epoch start
// offset, so that the previous leader may have committed more than this leader knows.
func (p *Partition) HighWatermarkBelowEpochStart() bool {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.isr != nil && p.log.HighWatermark() < p.isr.epochStart
}
