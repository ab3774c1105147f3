package replication

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/spec/privatetag"
	"minikafka/replication/internal/recovery"
)

// This file encodes the private tags with which a follower describes its log to the leader.

// setRetainedRecords adds privatetag.RetainedRecords to q if the follower may have records up to end.
func setRetainedRecords(q *kmsg.FetchRequestTopicPartition, end int64) {
	if n := min(end-q.FetchOffset, recovery.UnknownRetained); n > 0 {
		privatetag.RetainedRecords.Set(&q.UnknownTags, uint32(n))
	}
}

// ParseRetainedRecords returns FollowerFetch.Retained for a partition of a Fetch request. A malformed tag
// means that the number is unknown.
func ParseRetainedRecords(q *kmsg.FetchRequestTopicPartition) int32 {
	if q.UnknownTags.Len() == 0 {
		return 0
	}
	n, _, err := privatetag.RetainedRecords.Get(&q.UnknownTags)
	if err != nil {
		return recovery.UnknownRetained
	}
	return int32(min(n, recovery.UnknownRetained))
}

// setReplicaLogEnd adds privatetag.ReplicaLogEnd to q.
func setReplicaLogEnd(q *kmsg.ListOffsetsRequestTopicPartition, f FollowerFetch) {
	end := privatetag.LogEnd{BrokerEpoch: f.BrokerEpoch, Offset: f.Offset, LastEpoch: f.LastEpoch}
	privatetag.ReplicaLogEnd.Set(&q.UnknownTags, end)
}

// ParseReplicaLogEnd returns the argument of Partition.ConfirmLogEnd for a partition of replica's ListOffsets
// request. ok is false if the partition has no valid privatetag.ReplicaLogEnd.
func ParseReplicaLogEnd(replica int32, q *kmsg.ListOffsetsRequestTopicPartition) (f FollowerFetch, ok bool) {
	end, ok, _ := privatetag.ReplicaLogEnd.Get(&q.UnknownTags)
	if !ok {
		return f, false
	}
	return FollowerFetch{
		Replica: replica, BrokerEpoch: end.BrokerEpoch, Offset: end.Offset, LastEpoch: end.LastEpoch,
	}, true
}

// setReplicaHighWatermark adds privatetag.ReplicaHighWatermark to q.
func setReplicaHighWatermark(q *kmsg.ListOffsetsRequestTopicPartition, c CommittedEnd) {
	value := privatetag.HighWatermark{TopicID: c.TopicID, Offset: c.Offset, LastEpoch: c.LastEpoch}
	privatetag.ReplicaHighWatermark.Set(&q.UnknownTags, value)
}

// ParseReplicaHighWatermark returns the argument of Partition.AdoptHighWatermark for a partition of a ListOffsets
// request. ok is false if the partition has no valid privatetag.ReplicaHighWatermark.
func ParseReplicaHighWatermark(q *kmsg.ListOffsetsRequestTopicPartition) (c CommittedEnd, ok bool) {
	value, ok, _ := privatetag.ReplicaHighWatermark.Get(&q.UnknownTags)
	return CommittedEnd{TopicID: value.TopicID, Offset: value.Offset, LastEpoch: value.LastEpoch}, ok
}

// SetAwaitedPeers adds privatetag.AwaitedReplicas to entry if p waits for a peer. p may be nil.
func SetAwaitedPeers(entry *kmsg.ListOffsetsResponseTopicPartition, p *Partition) {
	if p == nil {
		return
	}
	if peers, waits := p.AwaitedPeers(); waits {
		privatetag.AwaitedReplicas.Set(&entry.UnknownTags, peers)
	}
}
