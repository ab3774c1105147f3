package replication

import (
	"fmt"
	"log/slog"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/logstore"
)

// A follower truncates its log when the leader reports a diverging epoch (see checkDivergence for
// the leader's side) or when its fetch offset is out of range (see outofrange.go).

// logView is the read-only view of the local log that truncation decisions need.
type logView struct {
	endOffset int64
	// endOffsetForEpoch returns the largest leader epoch not above epoch and its end offset, or
	// (-1, -1) if there is none.
	endOffsetForEpoch func(epoch int32) (found int32, end int64)
}

func (p *Partition) localLogView() logView {
	return logView{endOffset: p.log.LogEndOffset(), endOffsetForEpoch: p.log.EndOffsetForEpoch}
}

// truncationOffset returns the offset to truncate to, given the leader's diverging epoch and its
// end offset (KIP-101, KIP-595). If the local log lacks that epoch, it returns the end of the
// preceding local epoch, and the next fetch repeats the comparison from there.
func (f *partitionFetchState) truncationOffset(log logView, epoch int32, end int64) int64 {
	localEpoch, localEnd := log.endOffsetForEpoch(epoch)
	switch {
	case localEpoch < 0:
		return 0 // The logs have no common prefix.
	case localEpoch == epoch:
		return min(localEnd, end, log.endOffset)
	}
	return min(localEnd, log.endOffset)
}

// resolveOutOfRange returns the truncation needed when the local log end offset lies outside the
// leader's offset range, or actionAppend if it lies inside.
func (f *partitionFetchState) resolveOutOfRange(log logView, leaderStart, leaderEnd int64) (fetchAction, int64) {
	f.outOfRange = false
	switch {
	case leaderEnd < log.endOffset:
		return actionTruncate, leaderEnd
	case leaderStart > log.endOffset:
		return actionTruncateFully, leaderStart
	}
	return actionAppend, 0
}

// announceDivergences announces the truncations that resp requires, so that they share their
// checkpoint writes. It returns the logs for withdrawAnnouncements.
func (f *fetcher) announceDivergences(resp *kmsg.FetchResponse) (logs []*logstore.Log) {
	for i := range resp.Topics {
		t := &resp.Topics[i]
		for j := range t.Partitions {
			partResp := &t.Partitions[j]
			diverging := &partResp.DivergingEpoch
			if diverging.Epoch < 0 || partResp.ErrorCode != 0 {
				continue
			}
			p := f.requestedPartition(partitionKey{t.TopicID, partResp.Partition})
			if p == nil || p.position.repair {
				continue
			}
			p.p.log.AnnounceTruncation(p.truncationOffset(p.p.localLogView(), diverging.Epoch, diverging.EndOffset))
			logs = append(logs, p.p.log)
		}
	}
	return logs
}

func withdrawAnnouncements(logs []*logstore.Log) {
	for _, log := range logs {
		log.WithdrawAnnouncement()
	}
}

// truncate truncates p's log and warns if that removes committed records. The log itself reports
// every truncation.
func (f *fetcher) truncate(p *fetcherPartition, offset int64, fully bool) error {
	highWatermark := p.p.log.HighWatermark()
	if err := p.p.truncateAsFollower(p.position, offset, fully); err != nil {
		return err
	}
	if end := p.p.log.LogEndOffset(); end < highWatermark {
		f.o.events.Log(slog.LevelWarn,
			"truncated committed records that the leader lacks, as after an unclean leader election", p.p.tp.String(),
			"topic", p.p.tp.Topic, "partition", p.p.tp.Partition, "leader", f.leader, "leaderEpoch", p.leaderEpoch,
			"to", end, "highWatermark", highWatermark, "lostOffsets", highWatermark-end,
			"setAsideIn", p.p.log.Dir())
	}
	return nil
}

// truncateAsFollower truncates the log to offset. If fully is set, it empties the log and restarts
// it at offset. It is a no-op if the log has changed since the fetch.
func (p *Partition) truncateAsFollower(requested fetchPosition, offset int64, fully bool) error {
	p.diskMu.Lock()
	defer p.diskMu.Unlock()
	err := p.checkFollowing(requested.leaderEpoch)
	if err != nil || requested != p.currentFetchPosition(requested.leaderEpoch) {
		return err
	}
	return p.truncateLocked(offset, fully)
}

// truncateLocked truncates the log, which lowers its high watermark. The caller holds diskMu.
func (p *Partition) truncateLocked(offset int64, fully bool) error {
	var err error
	if fully {
		err = p.log.TruncateFullyAndStartAt(offset)
	} else {
		err = p.log.Truncate(offset, p.disposalFrom(offset))
	}
	if err != nil {
		return fmt.Errorf("truncating follower log %v to offset %d: %w", p.tp, offset, err)
	}
	p.loadedEnd = min(p.loadedEnd, p.log.LogEndOffset())
	if p.needsFlush() { // A truncation can lower the recovery point below the new log end offset.
		p.requestFlush()
	}
	return nil
}

// disposalFrom returns what a truncation does with the records from offset onward. The caller holds
// diskMu.
func (p *Partition) disposalFrom(offset int64) logstore.Disposal {
	first := max(offset, p.log.LogStartOffset())
	switch {
	case p.role.Load().mode.mayTruncateCommitted():
		return logstore.Discard
	case first < p.log.HighWatermark():
		return logstore.SetAside // This may be the last copy of these records.
	case first < p.loadedEnd:
		return logstore.KeepDiverged
	}
	return logstore.Discard
}
