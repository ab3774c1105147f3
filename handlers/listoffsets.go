package handlers

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/spec/privatetag"
	"minikafka/logstore"
	"minikafka/protocol"
	"minikafka/replication"
)

// This file implements ListOffsets v1-v11. A timestamp lookup may decompress batches, so the
// decompression work per request is limited. Once the limit is reached, further lookups that need
// it fail with a retriable error.

// Special values of a request's ReplicaID.
const (
	consumerReplicaID = -1
	// debuggingReplicaID reads any replica up to its log end offset, as kafka-replica-verification does.
	debuggingReplicaID = -2
)

// sentinelTimestampMinVersion maps each sentinel timestamp to the first version that supports it.
var sentinelTimestampMinVersion = map[int64]int16{ //nolint:gochecknoglobals // immutable lookup table
	replication.TimestampLatest:           0,
	replication.TimestampEarliest:         0,
	replication.TimestampMax:              7,
	replication.TimestampEarliestLocal:    8,
	replication.TimestampLatestTiered:     9,
	replication.TimestampEarliestToUpload: 11,
}

func (h *Handlers) handleListOffsets(_ context.Context, r *Request, req *kmsg.ListOffsetsRequest) Result {
	image := h.Image()
	count := countPartitions(req)
	decompression := protocol.NewDecompressionBudget(0)
	resp := &kmsg.ListOffsetsResponse{
		Version: req.Version,
		Topics:  make([]kmsg.ListOffsetsResponseTopic, len(req.Topics)),
	}
	for t := range req.Topics {
		from := &req.Topics[t]
		to := &resp.Topics[t]
		to.Topic = from.Topic
		to.Partitions = make([]kmsg.ListOffsetsResponseTopicPartition, 0, len(from.Partitions))
		topic, topicErr := r.authorizedTopic(opDescribe, image, from.Topic)
		for p := range from.Partitions {
			requested := &from.Partitions[p]
			entry := kmsg.NewListOffsetsResponseTopicPartition()
			entry.Partition = requested.Partition
			err := checkPartitionExists(topic, topicErr, requested.Partition)
			tp := logstore.TopicPartition{Topic: from.Topic, Partition: requested.Partition}
			switch n := count[tp]; {
			case n == 0:
				continue // This duplicate has already been rejected.
			case n > 1:
				err = ErrDuplicatePartition
				count[tp] = 0
			case err == nil:
				h.applyFollowerPoll(r, req.ReplicaID, from.Topic, requested)
				err = h.listOffset(req, from.Topic, requested, decompression, &entry)
			}

			entry.ErrorCode = h.errorCodeFor(err, kmsg.ListOffsets, req.Version)
			h.explainListOffsetError(&entry, from.Topic, err)
			to.Partitions = append(to.Partitions, entry)
		}
	}
	return Result{Response: resp}
}

// explainListOffsetError adds the cause of err to entry in a private tag. The response has no ErrorMessage field.
func (h *Handlers) explainListOffsetError(entry *kmsg.ListOffsetsResponseTopicPartition, topic string, err error) {
	switch {
	case errors.Is(err, logstore.ErrUnusableName):
		privatetag.UnusableName.Set(&entry.UnknownTags, err.Error())
	case replication.IsAwaitingPeer(err):
		p, _ := h.Partitions.Lookup(topic, entry.Partition)
		replication.SetAwaitedPeers(entry, p)
	}
}

// applyFollowerPoll passes the offsets of a registered follower that cannot fetch, if any, to the partition.
func (h *Handlers) applyFollowerPoll(
	r *Request, replica int32, topic string, requested *kmsg.ListOffsetsRequestTopicPartition,
) {
	if replica < 0 {
		return
	}
	f, ok := replication.ParseReplicaLogEnd(replica, requested)
	if b := h.Image().Broker(replica); !ok || b == nil || b.Epoch != f.BrokerEpoch {
		return
	}
	if p := h.Partitions.Partition(topic, requested.Partition); p != nil && r.authorizeCluster(opClusterAction) {
		p.RecordFollowerPoll(replica, requested.CurrentLeaderEpoch)
		p.ConfirmLogEnd(f, requested.CurrentLeaderEpoch)
		if committed, ok := replication.ParseReplicaHighWatermark(requested); ok {
			p.AdoptHighWatermark(committed, requested.CurrentLeaderEpoch)
		}
	}
}

func countPartitions(req *kmsg.ListOffsetsRequest) map[logstore.TopicPartition]int {
	count := map[logstore.TopicPartition]int{}
	for i := range req.Topics {
		for j := range req.Topics[i].Partitions {
			partition := req.Topics[i].Partitions[j].Partition
			count[logstore.TopicPartition{Topic: req.Topics[i].Topic, Partition: partition}]++
		}
	}
	return count
}

func (h *Handlers) listOffset(
	req *kmsg.ListOffsetsRequest, topic string,
	requested *kmsg.ListOffsetsRequestTopicPartition, decompression *protocol.DecompressionBudget,
	entry *kmsg.ListOffsetsResponseTopicPartition,
) error {
	if req.IsolationLevel != 0 && req.IsolationLevel != 1 {
		return kerr.UnknownServerError // Kafka fails an invalid isolation level the same way.
	}

	since, special := sentinelTimestampMinVersion[requested.Timestamp]
	if requested.Timestamp < 0 && (!special || req.Version < since) {
		return replication.ErrUnsupportedTimestamp
	}
	partition := h.Partitions.Partition(topic, requested.Partition)
	if partition == nil {
		return replication.ErrNotLeader
	}
	if req.ReplicaID < 0 { // A follower's leader epoch already ties it to this leader.
		if err := h.Partitions.CheckConfirmed(partition); err != nil {
			return err
		}
	}

	isolation := replication.ReadUncommitted
	switch {
	case req.ReplicaID != consumerReplicaID:
		isolation = replication.ReadLogEnd
	case req.IsolationLevel == 1:
		isolation = replication.ReadCommitted
	}

	found, err := partition.ListOffset(replication.ListOffsetsRequest{
		Timestamp:          requested.Timestamp,
		Isolation:          isolation,
		CurrentLeaderEpoch: requested.CurrentLeaderEpoch,
		AnyReplica:         req.ReplicaID == debuggingReplicaID,
		Decompression:      decompression,
	})
	if err != nil {
		return err
	}

	entry.Offset = found.Offset
	entry.Timestamp = found.Timestamp
	entry.LeaderEpoch = found.LeaderEpoch
	return nil
}
