package replication

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A follower on a full disk does not fetch, so no fetch response carries the leader's log start offset
// to it. It polls that offset instead, so that DeleteRecords and the leader's retention free its disk.
//
// The poll also reports where the follower's log ends, because a killed leader waits for that (tailcheck.go).
// Unlike a fetch, it cannot make the follower join the ISR, whichever broker leads.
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
	l.recordOffsets(earliestTimestamp, resp.(*kmsg.ListOffsetsResponse))
	for _, p := range partitions {
		if l.offsets[p].code != 0 || !p.p.log.DirFull() {
			continue
		}
		if err := p.p.adoptLogStart(p.leaderEpoch, l.offsets[p].start); err != nil {
			f.o.logger.Debug("failed to advance the log start offset", "partition", p.p.tp.String(), "error", err)
		}
	}
}

// buildPollRequest returns the request for the log start offsets, with the ends of the local logs.
func (l *outOfRangePartitions) buildPollRequest() *kmsg.ListOffsetsRequest {
	req := l.buildRequest(earliestTimestamp)
	for i, p := range l.partitions {
		if p.p.isLogUnusable() || p.p.role.Load().lostEpoch > 0 {
			continue
		}
		setReplicaLogEnd(&req.Topics[i].Partitions[0], FollowerFetch{
			BrokerEpoch: l.f.o.brokerEpoch(),
			Offset:      p.p.log.LogEndOffset(),
			LastEpoch:   p.p.log.LatestEpoch(),
		})
	}
	return req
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
		if !p.removed && cannotFetch && len(partitions) < maxPartitionsPerRequest {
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
