package handlers

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/lib/clock"
	"minikafka/internal/spec/topics"
	"minikafka/replication"
)

// handleDeleteRecords serves DeleteRecords v0-v2. It advances the log start offset and waits, up to
// the request timeout, for all live replicas to follow.
func (h *Handlers) handleDeleteRecords(_ context.Context, r *Request, req *kmsg.DeleteRecordsRequest) Result {
	image := h.Image()
	req.Topics = mergeDeleteRecordsTopics(req.Topics)
	resp := &kmsg.DeleteRecordsResponse{
		Version: req.Version,
		Topics:  make([]kmsg.DeleteRecordsResponseTopic, len(req.Topics)),
	}
	var pending []pendingDeleteRecords
	for i := range req.Topics {
		requestedTopic := &req.Topics[i]
		name := requestedTopic.Topic
		entries := make([]kmsg.DeleteRecordsResponseTopicPartition, len(requestedTopic.Partitions))
		resp.Topics[i].Topic = strings.Clone(name) // The response may outlive the request buffer.
		resp.Topics[i].Partitions = entries
		topic, topicErr := r.authorizedTopic(opDelete, image, name)
		for j := range requestedTopic.Partitions {
			requested := &requestedTopic.Partitions[j]
			entry := &entries[j]
			entry.Default()
			entry.Partition = requested.Partition
			entry.LowWatermark = -1
			if err := checkPartitionExists(topic, topicErr, requested.Partition); err != nil {
				entry.ErrorCode = h.errorCodeFor(err, kmsg.DeleteRecords, req.Version)
				continue
			}

			d := pendingDeleteRecords{resp: entry}
			if err := d.deleteOnLeader(h, name, requested.Offset); err != nil {
				entry.ErrorCode = h.errorCodeFor(err, kmsg.DeleteRecords, req.Version)
				continue
			}
			if done := d.tryComplete(h, req.Version); !done {
				pending = append(pending, d)
			}
		}
	}

	if len(pending) == 0 {
		return Result{Response: resp}
	}

	timeout := time.Duration(req.TimeoutMillis) * time.Millisecond
	isReplicated := func(d pendingDeleteRecords) bool { return !d.partition.IsSoleReplica() }
	if !slices.ContainsFunc(pending, isReplicated) {
		timeout = max(timeout, minFlushTimeout)
	}
	return Result{Async: func(ctx context.Context) kmsg.Response {
		h.awaitLowWatermarks(ctx, pending, resp.Version, timeout)
		return resp
	}}
}

// pendingDeleteRecords is a partition whose low watermark has not reached the requested offset yet.
type pendingDeleteRecords struct {
	partition *replication.Partition
	resp      *kmsg.DeleteRecordsResponseTopicPartition
	logStart  int64 // The log start offset that all replicas must reach.
}

// deleteOnLeader advances the local log start offset to offset, if the topic allows it.
func (d *pendingDeleteRecords) deleteOnLeader(h *Handlers, topic string, offset int64) (err error) {
	if topics.Lookup(topic).KafkaInternal {
		return ErrInternalTopic
	}
	d.partition = h.Partitions.Partition(topic, d.resp.Partition) // This may open the log.
	if d.partition == nil {
		return replication.ErrNotLeader
	}
	d.logStart, err = d.partition.DeleteRecords(offset)
	return err
}

// tryComplete updates the response entry and reports whether it is final.
func (d *pendingDeleteRecords) tryComplete(h *Handlers, version int16) bool {
	low, err := d.partition.LowWatermark()
	d.resp.LowWatermark = low
	d.resp.ErrorCode = h.errorCodeFor(err, kmsg.DeleteRecords, version)
	return err != nil || low >= d.logStart
}

// awaitLowWatermarks blocks until all pending partitions are complete. After the timeout, or when
// ctx is done, the remaining ones get REQUEST_TIMED_OUT.
func (h *Handlers) awaitLowWatermarks(
	ctx context.Context, pending []pendingDeleteRecords, version int16, timeout time.Duration,
) {
	timer := clock.WithoutOffset(h.Clock).NewTimer(timeout)
	defer timer.Stop()
	changed := make(chan struct{}, 1)
	watches := replication.NewWatchSet(len(pending))
	defer watches.Close()
	for i := range pending {
		watches.Add(pending[i].partition, replication.ChanWaiter(changed))
	}

	for {
		pending = slices.DeleteFunc(pending, func(d pendingDeleteRecords) bool { return d.tryComplete(h, version) })
		if len(pending) == 0 {
			return
		}
		select {
		case <-changed:
			continue
		case <-timer.C():
		case <-ctx.Done():
		}
		for _, d := range pending { // The followers still delete the records after the timeout.
			d.resp.ErrorCode = kerr.RequestTimedOut.Code
		}
		return
	}
}

// mergeDeleteRecordsTopics merges duplicate topics. For duplicate partitions, the last entry wins.
func mergeDeleteRecordsTopics(topics []kmsg.DeleteRecordsRequestTopic) []kmsg.DeleteRecordsRequestTopic {
	merged := mergeBy(topics, func(t *kmsg.DeleteRecordsRequestTopic) string { return t.Topic },
		func(into, from *kmsg.DeleteRecordsRequestTopic) {
			into.Partitions = append(into.Partitions, from.Partitions...)
		})
	for i := range merged {
		merged[i].Partitions = mergeBy(merged[i].Partitions,
			func(p *kmsg.DeleteRecordsRequestTopicPartition) int32 { return p.Partition },
			func(into, from *kmsg.DeleteRecordsRequestTopicPartition) { *into = *from })
	}
	return merged
}
