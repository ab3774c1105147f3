package handlers

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/replication"
)

// handleOffsetForLeaderEpoch serves OffsetForLeaderEpoch v2-v4. An unknown epoch yields (-1, -1)
// without an error.
func (h *Handlers) handleOffsetForLeaderEpoch(
	_ context.Context, r *Request, req *kmsg.OffsetForLeaderEpochRequest,
) Result {
	image := h.Image()
	resp := &kmsg.OffsetForLeaderEpochResponse{
		Version: req.Version, Topics: make([]kmsg.OffsetForLeaderEpochResponseTopic, len(req.Topics)),
	}
	replica := r.authorizeUnaudited(opClusterAction, resourceCluster, clusterResourceName)
	var check leadershipCheck
	for t := range req.Topics {
		from := &req.Topics[t]
		to := &resp.Topics[t]
		to.Topic = from.Topic
		to.Partitions = make([]kmsg.OffsetForLeaderEpochResponseTopicPartition, len(from.Partitions))
		topic, topicErr := findTopic(image, from.Topic)
		if !replica {
			topic, topicErr = r.authorizedTopic(opDescribe, image, from.Topic)
		}

		configs := image.Configs(metadata.Resource{Type: metadata.ResourceTopic, Name: from.Topic})
		state, _ := mirrorspec.ParseTopic(configs) // An invalid state is not that of a restore.
		for p := range from.Partitions {
			requested := &from.Partitions[p]
			entry := &to.Partitions[p]
			entry.Default()
			entry.Partition = requested.Partition
			entry.LeaderEpoch = -1
			entry.EndOffset = -1
			err := checkPartitionExists(topic, topicErr, requested.Partition)
			if err == nil {
				entry.LeaderEpoch, entry.EndOffset, err = h.endOffsetForEpoch(from.Topic, requested, &check)
			}
			// A consumer may have its epoch from the topic's deleted predecessor. Restored records have other epochs,
			// which it would take for a truncation, and it would reset its position.
			if end := restoredEnd(&state, entry.Partition); err == nil && req.ReplicaID < 0 && entry.EndOffset < end {
				entry.LeaderEpoch = requested.LeaderEpoch
				entry.EndOffset = end
			}
			entry.ErrorCode = h.errorCodeFor(err, kmsg.OffsetForLeaderEpoch, req.Version)
		}
	}
	return Result{Response: resp}
}

func (h *Handlers) endOffsetForEpoch(
	topic string, requested *kmsg.OffsetForLeaderEpochRequestTopicPartition, check *leadershipCheck,
) (int32, int64, error) {
	partition := h.Partitions.Partition(topic, requested.Partition)
	if partition == nil {
		return -1, -1, replication.ErrNotLeader
	}
	_, leaderEpoch, _ := partition.Leader()
	epoch, end, err := partition.EndOffsetForEpoch(requested.CurrentLeaderEpoch, requested.LeaderEpoch)
	if err == nil && epoch < 0 {
		if check.mayBeReplaced(h, partition, leaderEpoch) {
			err = replication.ErrNotLeader
		}
	} else if err == nil {
		if err := h.Partitions.CheckConfirmed(partition); err != nil {
			return -1, -1, err
		}
	}
	return epoch, end, err
}

// leadershipCheck confirms this broker's leadership when a client is ahead of the local log. A consumer
// that comes from a newer leader would otherwise conclude that its records were lost, and reset its
// offset. The zero value is ready for use in one request, which then waits for the controller only once.
type leadershipCheck struct{ done, confirmed bool }

// mayBeReplaced reports whether leaderEpoch, in which this broker led p, may have ended before the
// request arrived.
func (c *leadershipCheck) mayBeReplaced(h *Handlers, p *replication.Partition, leaderEpoch int32) bool {
	if h.ConfirmMetadata == nil {
		return false
	}
	if !c.done {
		c.done = true
		c.confirmed = h.ConfirmMetadata()
	}
	t := h.Image().TopicByID(p.TopicID())
	return !c.confirmed || t == nil || t.Partitions[p.TopicPartition().Partition].LeaderEpoch != leaderEpoch
}
