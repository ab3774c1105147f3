package replication

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Special timestamps of ListOffsets.
const (
	latestTimestamp   = -1
	earliestTimestamp = -2
)

// lostLogs are partitions whose leader does not have the offsets that were asked for: the ends of its logs say where to
// go on. They are asked for in two requests, the second after the first.
type lostLogs struct {
	f     *fetcher
	logs  []*followed
	found map[*followed]*ends
}

// ends are those of a leader's log.
type ends struct {
	start, end int64
	code       int16
}

func (f *fetcher) findEnds(lost []*followed) *lostLogs {
	l := &lostLogs{f: f, logs: lost, found: map[*followed]*ends{}}
	for _, p := range lost {
		l.found[p] = &ends{}
	}
	return l
}

// askEnds asks the leader where its logs begin and end, and goes on there.
func (f *fetcher) askEnds(ctx context.Context, lost []*followed) {
	l := f.findEnds(lost)
	for _, timestamp := range []int64{earliestTimestamp, latestTimestamp} {
		resp, err := f.client.Do(ctx, l.request(timestamp))
		if !l.answered(timestamp, resp, err) {
			return
		}
	}
}

func (l *lostLogs) request(timestamp int64) *kmsg.ListOffsetsRequest {
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version, req.ReplicaID, req.TimeoutMillis = 11, l.f.o.nodeID, int32(followerTimeout.Milliseconds())
	for _, p := range l.logs {
		q := kmsg.NewListOffsetsRequestTopicPartition()
		q.Partition, q.CurrentLeaderEpoch, q.Timestamp = p.key.partition, p.leaderEpoch, timestamp
		req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: p.p.tp.Topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{q}})
	}
	return req
}

// answered takes the answer to one of the requests, or why there is none; more: the other one is to be sent.
func (l *lostLogs) answered(timestamp int64, resp kmsg.Response, err error) (more bool) {
	if err != nil {
		l.f.forgetSession()
		for _, p := range l.logs {
			l.f.settle(p, err)
		}
		return false
	}
	l.take(timestamp, resp.(*kmsg.ListOffsetsResponse))
	if timestamp == earliestTimestamp {
		return true
	}
	for _, p := range l.logs {
		e := l.found[p]
		if e.code != 0 {
			l.f.settle(p, kerr.ErrorForCode(e.code))
			continue
		}
		what, offset := p.ends(p.p.ownLog(), e.start, e.end)
		var err error
		if what != deedAppend {
			err = p.p.truncate(p.position, offset, what == deedRestart)
		}
		l.f.settle(p, err)
	}
	return false
}

func (l *lostLogs) take(timestamp int64, resp *kmsg.ListOffsetsResponse) {
	offsets := map[string]map[int32]*kmsg.ListOffsetsResponseTopicPartition{}
	for _, t := range resp.Topics {
		if offsets[t.Topic] == nil {
			offsets[t.Topic] = map[int32]*kmsg.ListOffsetsResponseTopicPartition{}
		}
		for i := range t.Partitions {
			offsets[t.Topic][t.Partitions[i].Partition] = &t.Partitions[i]
		}
	}
	for _, p := range l.logs {
		answer, e := offsets[p.p.tp.Topic][p.key.partition], l.found[p]
		switch {
		case answer == nil:
			e.code = kerr.UnknownServerError.Code
		case answer.ErrorCode != 0:
			e.code = answer.ErrorCode
		case timestamp == latestTimestamp:
			e.end = answer.Offset
		default:
			e.start = answer.Offset
		}
	}
}
