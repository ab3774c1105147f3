package replication

import (
	"fmt"
	"runtime"
)

// This file holds the Partition methods used by the replica fetcher. Each write carries the
// position of the fetch it results from, so a response from a previous leader has no effect. If the
// log has changed since the fetch, the response neither appends nor truncates, but its high
// watermark still applies: once a log matches the leader's, only that leader's records are added to
// it.

// fetchPosition is the leader epoch, last fetched epoch and log end offset sent in a fetch.
type fetchPosition struct {
	leaderEpoch  int32
	lastEpoch    int32 // Latest epoch in the log, or -1 if none.
	logEndOffset int64
	// repair is true if the log is treated as ending at its first corrupt record.
	repair bool
}

func (p *Partition) currentFetchPosition(leaderEpoch int32) fetchPosition {
	if c := p.log.Condition().Corruption; c != nil && p.role.Load().recovery.FetchesCorruptRange {
		// A leader rejects an offset below the log start offset without reading its copy. The follower would
		// then discard its log even if that copy is corrupt too.
		offset := max(c.FetchOffset(), p.log.LogStartOffset())
		return fetchPosition{
			leaderEpoch:  leaderEpoch,
			lastEpoch:    p.log.EpochAt(offset - 1),
			logEndOffset: offset,
			repair:       true,
		}
	}
	return fetchPosition{leaderEpoch: leaderEpoch, lastEpoch: p.log.LatestEpoch(), logEndOffset: p.log.LogEndOffset()}
}

// mayFetch reports whether recovery lets the follower fetch, given the current condition of its directory.
func (p *Partition) mayFetch() bool {
	l := p.log
	dir := dirCondition(l.DirState(), l.WritesBlocked(), l.DirFull(), l.WritesSlow())
	return dir < p.role.Load().recovery.StopsFetchingAt
}

// logIsIdle reports whether diskMu is free, meaning that no log write is in progress. A write that
// starts later is checked against the current leader epoch.
func (p *Partition) logIsIdle() bool {
	if !p.diskMu.TryLock() {
		return false
	}
	p.diskMu.Unlock()
	return true
}

// checkFollowing returns an error unless the partition is a follower in leaderEpoch.
func (p *Partition) checkFollowing(leaderEpoch int32) error {
	r := p.role.Load()
	switch {
	case r.offlineErr != nil:
		return r.offlineErr
	case r.isLeader || r.leaderEpoch != leaderEpoch:
		return ErrFencedLeaderEpoch
	}
	return nil
}

// minCatchUpBytes is the size from which a fetch of committed records counts as catching up.
const minCatchUpBytes = 256 << 10

// appendAsFollower appends fetched batches and adopts the leader's high watermark and log start
// offset.
func (p *Partition) appendAsFollower(requested fetchPosition, batches []byte, highWatermark, logStart int64) error {
	p.diskMu.Lock()
	defer p.diskMu.Unlock()
	if err := p.checkFollowing(requested.leaderEpoch); err != nil {
		return err
	}
	if len(batches) >= minCatchUpBytes && highWatermark > requested.logEndOffset {
		// Let another thread poll the network during the long write (docs/design/storage.md).
		runtime.Gosched()
	}
	if len(batches) > 0 && requested == p.currentFetchPosition(requested.leaderEpoch) {
		if err := p.appendFetched(requested.leaderEpoch, batches, highWatermark, logStart); err != nil {
			return fmt.Errorf("appending fetched records to %v: %w", p.tp, err)
		}
		p.AddStat(ReplicaBytesIn, int64(len(batches)))
	}
	p.lag.Store(max(0, highWatermark-p.log.LogEndOffset()))
	p.publishHighWatermark(min(highWatermark, p.log.LogEndOffset()), nil)
	return p.followLogStart(logStart)
}

// followLogStart advances the log start offset toward the leader's. The caller holds diskMu.
func (p *Partition) followLogStart(logStart int64) error {
	logStart = min(logStart, p.log.HighWatermark())
	if logStart <= p.log.LogStartOffset() {
		return nil
	}
	if err := p.log.IncrementLogStartOffset(logStart); err != nil {
		return fmt.Errorf("advancing the log start offset of %v: %w", p.tp, err)
	}
	return nil
}
