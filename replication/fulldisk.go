package replication

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
)

// A follower on a full disk does not fetch, so no fetch response carries the leader's log start offset
// to it. It polls that offset instead, so that DeleteRecords and the leader's retention free its disk.
//
// The poll also reports where the follower's log ends, because a killed leader waits for that.
// Unlike a fetch, it cannot make the follower join the ISR, whichever broker leads.
//
// A former leader also reports its last high watermark. If all disks are full, the leadership passes to a replica that
// has not learned that offset, and that cannot advance its own below min.insync.replicas. Acknowledged records would
// be unreadable until a second disk has space. A checkpointed high watermark is not reported: it may be stale.
//
// A follower that waits for a flush does not fetch either. It polls only to confirm the leader, whose
// consumers would otherwise depend on the controller for as long as the flush takes (confirmation.go).

// logStartPollInterval is the time between two polls.
const logStartPollInterval = 2 * time.Second

// pollLogStarts sends a poll if one is due, and advances the log start offsets of the partitions on full
// disks. The next poll repeats a failed one.
func (f *fetcher) pollLogStarts(ctx context.Context) {
	partitions := f.partitionsToPoll()
	if len(partitions) == 0 {
		return
	}
	l := f.newOutOfRangePartitions(partitions)
	resp, err := f.client.Do(ctx, l.buildPollRequest())
	if err != nil {
		f.o.logger.Debug("failed to list the log start offsets of the leader", "leader", f.leader, "error", err)
		return
	}
	l.recordOffsets(TimestampEarliest, resp.(*kmsg.ListOffsetsResponse))
	for _, p := range partitions {
		if l.offsets[p].code != 0 {
			continue
		}
		if !p.p.log.DirFull() && !p.p.log.Condition().HasMissingRange() {
			continue // It only waits for a flush, and its next fetch returns the log start offset.
		}
		if err := p.p.adoptLogStart(p.leaderEpoch, l.offsets[p].start); err != nil {
			f.o.logger.Debug("failed to advance the log start offset", "partition", p.p.tp.String(), "error", err)
		}
	}
}

// buildPollRequest returns the request for the log start offsets, with the ends and high watermarks of the local logs.
func (l *outOfRangePartitions) buildPollRequest() *kmsg.ListOffsetsRequest {
	req := l.buildRequest(TimestampEarliest)
	for i, p := range l.partitions {
		if p.p.isLogUnusable() || p.p.role.Load().recovery.LostEpoch > 0 {
			continue
		}
		setReplicaLogEnd(&req.Topics[i].Partitions[0], FollowerFetch{
			BrokerEpoch: l.f.o.brokerEpoch(),
			Offset:      p.p.log.LogEndOffset(),
			LastEpoch:   p.p.log.LatestEpoch(),
		})
		if committed := p.p.committedAsLeader.Load(); committed != nil {
			setReplicaHighWatermark(&req.Topics[i].Partitions[0], *committed)
		}
	}
	return req
}

// CommittedEnd identifies the records that a leader has committed.
type CommittedEnd struct {
	TopicID   metadata.UUID
	Offset    int64 // The leader's high watermark.
	LastEpoch int32 // Leader epoch of Offset-1, or -1 if unknown.
}

// updateCommittedAsLeader applies a change from role old, which may be nil, to role next. The caller holds mu.
// A leader that still awaits a peer has only a checkpointed high watermark.
func (p *Partition) updateCommittedAsLeader(old, next *replicaRole) {
	wasLeading := old != nil && old.isLeader && old.epochStarted
	switch {
	case next.recovery.LostEpoch > 0: // Other records may have the same leader epochs; see docs/design/quorum.md.
		p.committedAsLeader.Store(nil)
	case wasLeading && !next.isLeader && !old.recovery.AwaitsPeer:
		end := p.log.HighWatermark()
		p.committedAsLeader.Store(&CommittedEnd{TopicID: p.topicID, Offset: end, LastEpoch: p.log.EpochAt(end - 1)})
	}
}

// AdoptHighWatermark raises the high watermark of a leader below min.insync.replicas to that of a former leader
// that cannot fetch. The caller must have authorized the follower and checked its broker epoch.
//
// It commits nothing new, so every electable replica still has all records below the high watermark (isr.go):
//   - An earlier leader has committed the records. The replicas that were electable then had them.
//   - Equal leader epochs at the last offset show that this log has the same records, even after an unclean election.
//   - A replica that has become electable since had reached a leader epoch start offset beyond these records.
func (p *Partition) AdoptHighWatermark(c CommittedEnd, currentLeaderEpoch int32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	role := p.role.Load()
	isServing := p.admit(needsLeader|needsConfirmedEnd, role, currentLeaderEpoch) == nil && p.isr != nil
	if c.TopicID != p.topicID || !isServing {
		return
	}
	if role.mode.mayTruncateCommitted() || c.LastEpoch < 0 || p.log.EpochAt(c.Offset-1) != c.LastEpoch {
		return
	}
	if p.isr.adoptHighWatermark(c.Offset) {
		p.publishHighWatermark(p.isr.highWatermark, nil)
		p.logger.Info("adopted the high watermark of the previous leader",
			"topic", p.tp.Topic, "partition", p.tp.Partition, "highWatermark", c.Offset)
	}
}

func (f *fetcher) partitionsToPoll() (partitions []*fetcherPartition) {
	now := f.o.clock.Now()
	if now.Before(f.nextLogStartPoll) {
		return nil
	}
	f.nextLogStartPoll = now.Add(logStartPollInterval)
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range f.delayed {
		cannotFetch := p.p.log.DirFull() || p.p.needsFlush() || p.p.log.StartNeedsFlush()
		isIncomplete := p.p.log.Condition().HasMissingRange() // It need not fetch what the leader has deleted.
		needsPoll := cannotFetch || isIncomplete
		if !p.removed && needsPoll && len(partitions) < maxPartitionsPerRequest {
			partitions = append(partitions, p)
		}
	}
	return partitions
}

// adoptLogStart advances a follower's log start offset toward logStart, which is that of the leader of
// leaderEpoch.
func (p *Partition) adoptLogStart(leaderEpoch int32, logStart int64) error {
	p.diskMu.Lock()
	defer p.diskMu.Unlock()
	if err := p.checkFollowing(leaderEpoch); err != nil {
		return err
	}
	// The local records below logStart are deleted, whether they diverge or not.
	p.publishHighWatermark(min(logStart, p.log.LogEndOffset()), nil)
	return p.followLogStart(logStart)
}
