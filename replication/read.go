package replication

import (
	"errors"

	"minikafka/internal/lib/invariant"
	"minikafka/logstore"
)

// Isolation selects the upper offset bound of a read.
type Isolation int8

// Reads stop at the high watermark (ReadUncommitted), the last stable offset (ReadCommitted) or,
// for followers, the log end offset (ReadLogEnd).
const (
	ReadUncommitted Isolation = iota
	ReadCommitted
	ReadLogEnd
)

// ReadRequest holds the Fetch parameters for one partition.
type ReadRequest struct {
	Offset             int64
	MaxBytes           int32
	MinOneBatch        bool
	Isolation          Isolation
	CurrentLeaderEpoch int32 // -1 skips the leader epoch check.
	LastFetchedEpoch   int32 // -1 skips the divergence check.
	// KnownLogStart and KnownHighWatermark are the offsets last sent to a follower. Newer values
	// complete its fetch even without records.
	KnownLogStart, KnownHighWatermark int64
	OffsetsOnly                       bool // Return offsets but no records.
	// AnyReplica lets a follower serve the read, up to its own high watermark (KIP-392).
	AnyReplica bool
	// Tailing is true if the reader continues from an earlier read, and so may be at the end of the log.
	Tailing bool
}

// checkRead validates the leader epoch and this replica's role for a read.
func (r *replicaRole) checkRead(q *ReadRequest) error {
	err := r.checkLeader(q.CurrentLeaderEpoch)
	if q.AnyReplica && r.offlineErr == nil && errors.Is(err, ErrNotLeader) {
		return nil
	}
	return err
}

// HasOffsetUpdate reports whether a follower has yet to receive logStart or highWatermark.
func (r *ReadRequest) HasOffsetUpdate(logStart, highWatermark int64) bool {
	if r.Isolation != ReadLogEnd {
		return false
	}
	return r.KnownLogStart < logStart || r.KnownHighWatermark < highWatermark
}

// ReadResult is the result of a partition read. Its offsets are valid only if Read succeeded.
type ReadResult struct {
	Records                                         *logstore.Slice // Nil if no records were read.
	HighWatermark, LastStableOffset, LogStartOffset int64
	// Aborted lists the aborted transactions in the range read. It is non-nil for read_committed
	// and nil otherwise.
	Aborted []logstore.AbortedTxn
	// DivergingEpoch and DivergingEndOffset tell the follower where to truncate. Both are -1 if the
	// logs do not diverge.
	DivergingEpoch     int32
	DivergingEndOffset int64
}

// readLimit returns the exclusive upper offset bound for an isolation level.
func (p *Partition) readLimit(i Isolation) int64 {
	switch i {
	case ReadLogEnd:
		return p.log.LogEndOffset()
	case ReadCommitted:
		return p.log.LastStableOffset()
	case ReadUncommitted:
	}
	return p.log.HighWatermark()
}

// ReadyToRead reports whether Read may return records, new offsets or an error. It costs only a few
// atomic loads, so a delayed fetch can poll many partitions before reading them.
func (p *Partition) ReadyToRead(r *ReadRequest) bool {
	if p.role.Load().checkRead(r) != nil {
		return true
	}
	start := p.log.LogStartOffset()
	return r.Offset < p.readLimit(r.Isolation) || r.Offset < start || r.HasOffsetUpdate(start, p.log.HighWatermark())
}

// Read reads from the leader's log, or from a follower's if r.AnyReplica is set. The caller must
// release the records. Read returns only offsets, and no error, in these cases:
//
//   - A leader that repairs its log asks a follower for offsets that the follower has lost too.
//   - The reader's log diverges from this one.
//   - The reader asks for no records, or waits for an offset that a restore has not reached.
//   - The log withholds its newest records from a follower for a moment.
func (p *Partition) Read(r ReadRequest) (ReadResult, error) {
	p.AddStat(FetchRequests, 1)
	role := p.role.Load()
	if err := role.checkRead(&r); err != nil {
		return ReadResult{}, err
	}
	// A consumer's offset may be valid on the next leader. A follower must neither append nor truncate yet, and
	// it has bypassed the comparison if this broker has not applied its registration.
	if r.Isolation == ReadLogEnd || r.Offset > p.log.LogEndOffset() {
		if err := p.admit(opRevealEnd, role, -1 /* leaderEpoch */); err != nil {
			return ReadResult{}, err
		}
	}
	// Capture the offsets before reading: the returned last stable offset must not exceed the range
	// that the aborted transaction list covers.
	result := ReadResult{DivergingEpoch: -1, DivergingEndOffset: -1}
	var end int64
	result.LogStartOffset, result.HighWatermark, result.LastStableOffset, end = p.Offsets()
	switch r.Isolation {
	case ReadUncommitted:
		end = result.HighWatermark
	case ReadCommitted:
		end = result.LastStableOffset
		result.Aborted = []logstore.AbortedTxn{}
	case ReadLogEnd:
	}
	if invariant.Enabled {
		p.assertReadOffsets(role, &r, &result, end)
	}
	// A leader that repairs its log reads from its followers in this way.
	if r.AnyReplica && r.Isolation == ReadLogEnd {
		if r.Offset >= end && r.Offset < role.recovery.StrayEnd {
			return ReadResult{}, logstore.ErrStorage // The leader must not give up records that a stray log may have.
		}
		if next := skipLostRanges(p.log, max(r.Offset, result.LogStartOffset)); next > r.Offset {
			result.LogStartOffset = next // Tell the leader where the records here continue.
			return result, nil
		}
	}
	if r.LastFetchedEpoch >= 0 {
		diverged, err := p.checkDivergence(r, &result)
		if err != nil || diverged {
			return result, err
		}
	}
	if r.OffsetsOnly || p.withholds(&r, end) {
		end = min(end, r.Offset)
	}
	read, err := p.readLog(&r, end)
	if err != nil {
		if p.awaitsRestoredOffset(&r, err) {
			return result, nil
		}
		if !errors.Is(err, logstore.ErrOffsetOutOfRange) {
			p.AddStat(FailedFetchRequests, 1)
		}
		return ReadResult{}, err
	}
	result.Records = read.Records
	result.Aborted = append(result.Aborted, read.Aborted...)
	return result, nil
}

// withholds reports whether r is a follower's read that must wait for the leader's next round of flushes.
func (p *Partition) withholds(r *ReadRequest, end int64) bool {
	isFollower := r.Isolation == ReadLogEnd && !r.AnyReplica
	return isFollower && r.Offset < end && p.log.Withhold(r.Offset, (*flushListener)(p))
}

// assertReadOffsets checks the order of a leader's offsets in result, and that end, the limit of r, hides
// uncommitted records from consumers. The offsets must have been loaded after role.
func (p *Partition) assertReadOffsets(role *replicaRole, r *ReadRequest, result *ReadResult, end int64) {
	logEnd := p.log.LogEndOffset()
	mayBeTruncated := !role.epochStarted || role.mode.mayTruncateCommitted() || p.role.Load() != role
	if !role.isLeader || mayBeTruncated {
		return
	}
	start, stable, committed := result.LogStartOffset, result.LastStableOffset, result.HighWatermark
	if start > stable || stable > committed || committed > logEnd {
		invariant.Check(false, "%v has log start offset %d, last stable offset %d, high watermark %d and log end %d",
			p.tp, start, stable, committed, logEnd)
	}
	if r.Isolation != ReadLogEnd && end > committed {
		invariant.Check(false, "a consumer may read %v up to %d, above the high watermark %d", p.tp, end, committed)
	}
}

// readLog reads the records of r below end.
func (p *Partition) readLog(r *ReadRequest, end int64) (logstore.ReadResult, error) {
	o := logstore.ReadOptions{
		Offset: r.Offset, UpTo: end, MaxBytes: r.MaxBytes, MinOneBatch: r.MinOneBatch,
		Committed: r.Isolation == ReadCommitted, Tailing: r.Tailing,
		SkipEmpty: r.Isolation != ReadLogEnd, // A follower copies every batch.
	}
	if r.Isolation == ReadLogEnd && p.mustVerifyRead(r.Offset) {
		o.Verify = logstore.VerifyForReplica
	}
	return p.log.Read(o)
}

// PreferredReplica returns the follower from which a consumer should read offset (KIP-392), among
// those that pass filter, or -1 if there is none.
func (p *Partition) PreferredReplica(offset int64, filter func(replica int32) bool) int32 {
	p.mu.RLock()
	defer p.mu.RUnlock()
	if p.isr == nil {
		return -1
	}
	return p.isr.selectReadReplica(offset, filter)
}

// checkDivergence compares the last fetched epoch with the log. If the logs diverge below the fetch
// offset, it sets the diverging epoch in result and returns true.
func (p *Partition) checkDivergence(r ReadRequest, result *ReadResult) (bool, error) {
	epoch, endOffset := p.log.EndOffsetForEpoch(r.LastFetchedEpoch)
	if epoch < 0 || endOffset < 0 || r.Offset < result.LogStartOffset {
		return false, logstore.ErrOffsetOutOfRange
	}
	if epoch >= r.LastFetchedEpoch && endOffset >= r.Offset {
		return false, nil
	}
	result.DivergingEpoch = epoch
	result.DivergingEndOffset = endOffset
	return true, nil
}

// ConfirmedEndOffsetForEpoch is like EndOffsetForEpoch, but fails while the leader waits for a peer that may have
// more records. The records of epoch and of earlier epochs at or above the result are therefore lost.
func (p *Partition) ConfirmedEndOffsetForEpoch(currentLeaderEpoch, epoch int32) (endOffset int64, err error) {
	if err := p.admit(opRevealEnd, p.role.Load(), -1); err != nil {
		return -1, err
	}
	_, endOffset, err = p.EndOffsetForEpoch(currentLeaderEpoch, epoch)
	return endOffset, err
}

// EndOffsetForEpoch implements OffsetForLeaderEpoch. It returns (-1, -1) if the epoch is undefined.
func (p *Partition) EndOffsetForEpoch(currentLeaderEpoch, epoch int32) (foundEpoch int32, endOffset int64, err error) {
	if err := p.role.Load().checkLeader(currentLeaderEpoch); err != nil {
		return -1, -1, err
	}
	if err := p.startLeaderEpoch(); err != nil {
		return -1, -1, err
	}
	foundEpoch, endOffset = p.log.EndOffsetForEpoch(epoch)
	return foundEpoch, endOffset, nil
}
