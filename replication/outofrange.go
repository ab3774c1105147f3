package replication

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/logstore"
)

// outOfRangePartitions recovers partitions whose fetch failed with OFFSET_OUT_OF_RANGE. Two
// sequential ListOffsets requests get the leader's log start and end offsets, which determine where
// to resume.
type outOfRangePartitions struct {
	f          *fetcher
	partitions []*fetcherPartition
	offsets    map[*fetcherPartition]*leaderOffsets
}

// leaderOffsets holds the leader's log start and end offsets, or a ListOffsets error code.
type leaderOffsets struct {
	start, end int64
	code       int16
}

func (f *fetcher) newOutOfRangePartitions(partitions []*fetcherPartition) *outOfRangePartitions {
	l := &outOfRangePartitions{f: f, partitions: partitions, offsets: map[*fetcherPartition]*leaderOffsets{}}
	for _, p := range partitions {
		l.offsets[p] = &leaderOffsets{}
	}
	return l
}

// recoverOutOfRange queries the leader's offset range and truncates the local logs to fit it.
func (f *fetcher) recoverOutOfRange(ctx context.Context, partitions []*fetcherPartition) {
	l := f.newOutOfRangePartitions(partitions)
	for _, timestamp := range []int64{TimestampEarliest, TimestampLatest} {
		resp, err := f.client.Do(ctx, l.buildRequest(timestamp))
		if !l.handleResponse(timestamp, resp, err) {
			return
		}
	}
}

func (l *outOfRangePartitions) buildRequest(timestamp int64) *kmsg.ListOffsetsRequest {
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version = 11
	req.ReplicaID = l.f.o.nodeID
	req.TimeoutMillis = int32(l.f.o.config.timeout.Milliseconds())
	for _, p := range l.partitions {
		q := kmsg.NewListOffsetsRequestTopicPartition()
		q.Partition = p.key.partition
		q.CurrentLeaderEpoch = p.leaderEpoch
		q.Timestamp = timestamp
		req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{
			Topic:      p.p.tp.Topic,
			Partitions: []kmsg.ListOffsetsRequestTopicPartition{q},
		})
	}
	return req
}

// handleResponse processes a ListOffsets response or transport error. It reports whether the
// request for the latest offsets must follow. With both offsets, a log that lies outside the
// leader's range is truncated, and one whose last leader epoch is from the future is corrupt.
func (l *outOfRangePartitions) handleResponse(timestamp int64, resp kmsg.Response, err error) (more bool) {
	if err != nil {
		l.f.resetSession()
		for _, p := range l.partitions {
			l.retry(p, err)
		}
		return false
	}
	l.recordOffsets(timestamp, resp.(*kmsg.ListOffsetsResponse))
	if timestamp == TimestampEarliest {
		return true
	}
	defer withdrawAnnouncements(l.announceTruncations())
	for _, p := range l.partitions {
		e := l.offsets[p]
		if e.code != 0 {
			l.retry(p, kerr.ErrorForCode(e.code))
			continue
		}
		action, offset := p.resolveOutOfRange(p.p.localLogView(), e.start, e.end)
		var err error
		if action != actionAppend {
			err = l.f.truncate(p, offset, action == actionTruncateFully)
		} else if p.position.lastEpoch > p.leaderEpoch && p.p.checkFollowing(p.leaderEpoch) == nil {
			// Recovery accepted a last batch whose leader epoch is corrupt.
			err = fmt.Errorf("log has leader epoch %d, but the current leader epoch is %d",
				p.position.lastEpoch, p.leaderEpoch)
			p.p.log.MarkUnrepairable(err)
		}
		l.f.requeuePartition(p, err)
	}
	return false
}

// announceTruncations announces the truncations that the leader's offsets require, so that they
// share their checkpoint writes. It returns the logs for withdrawAnnouncements.
func (l *outOfRangePartitions) announceTruncations() (logs []*logstore.Log) {
	for _, p := range l.partitions {
		e := l.offsets[p]
		if e.code != 0 {
			continue
		}
		action, offset := p.resolveOutOfRange(p.p.localLogView(), e.start, e.end)
		switch action {
		case actionTruncateFully:
			p.p.log.AnnounceReset()
		case actionTruncate:
			p.p.log.AnnounceTruncation(offset)
		case actionAppend, actionListOffsets, actionBackOff, actionStopFetching: // The log keeps its records.
		}
		logs = append(logs, p.p.log)
	}
	return logs
}

// retry fetches p again after a backoff, because its ListOffsets request failed with err.
func (l *outOfRangePartitions) retry(p *fetcherPartition, err error) {
	now := l.f.o.clock.Now()
	l.f.recordFailure(&p.failure, classifyFetchError(err), err, now)
	p.scheduleRetry(now)
	l.f.requeuePartition(p, nil)
}

func (l *outOfRangePartitions) recordOffsets(timestamp int64, resp *kmsg.ListOffsetsResponse) {
	offsets := map[string]map[int32]*kmsg.ListOffsetsResponseTopicPartition{}
	for _, t := range resp.Topics {
		if offsets[t.Topic] == nil {
			offsets[t.Topic] = map[int32]*kmsg.ListOffsetsResponseTopicPartition{}
		}
		for i := range t.Partitions {
			offsets[t.Topic][t.Partitions[i].Partition] = &t.Partitions[i]
		}
	}
	for _, p := range l.partitions {
		partResp := offsets[p.p.tp.Topic][p.key.partition]
		e := l.offsets[p]
		switch {
		case partResp == nil:
			e.code = kerr.UnknownServerError.Code
		case partResp.ErrorCode != 0:
			e.code = partResp.ErrorCode
		case timestamp == TimestampLatest:
			e.end = partResp.Offset
		default:
			e.start = partResp.Offset
		}
	}
}
