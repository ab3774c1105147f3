package replication

import (
	"encoding/binary"
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/privatetag"
)

// This file encodes the private tags with which a follower describes its log to the leader.

// unknownRetained is the value of FollowerFetch.Retained if the number is unknown or too large.
const unknownRetained = math.MaxInt32

// replicaLogEndSize is the size of privatetag.ReplicaLogEnd in bytes, without padding.
const replicaLogEndSize = 20

// replicaHighWatermarkSize is the size of privatetag.ReplicaHighWatermark in bytes, without padding.
const replicaHighWatermarkSize = 28

// paddedTagSize is the size in bytes to which the tags of partitions are padded. protocol.CheckRequest limits the
// memory of a decoded request to a multiple of its size, and each partition with a tag needs a map. Without the
// padding, the leader would reject every request with a few thousand such partitions.
const paddedTagSize = 96

// setPaddedTag sets a tag to value followed by zeros.
func setPaddedTag(tags *kmsg.Tags, key uint32, value []byte) {
	padded := make([]byte, paddedTagSize)
	copy(padded, value)
	tags.Set(key, padded)
}

// setRetainedRecords adds privatetag.RetainedRecords to q if the follower may have records up to end.
func setRetainedRecords(q *kmsg.FetchRequestTopicPartition, end int64) {
	if n := min(end-q.FetchOffset, unknownRetained); n > 0 {
		setPaddedTag(&q.UnknownTags, privatetag.RetainedRecords, binary.BigEndian.AppendUint32(nil, uint32(n)))
	}
}

// ParseRetainedRecords returns FollowerFetch.Retained for a partition of a Fetch request. A malformed tag
// means that the number is unknown.
func ParseRetainedRecords(q *kmsg.FetchRequestTopicPartition) int32 {
	if q.UnknownTags.Len() == 0 {
		return 0
	}
	switch value, found := findTag(&q.UnknownTags, privatetag.RetainedRecords); {
	case !found:
		return 0
	case len(value) < 4:
		return unknownRetained
	default:
		return int32(min(binary.BigEndian.Uint32(value), unknownRetained))
	}
}

// setReplicaLogEnd adds privatetag.ReplicaLogEnd to q.
func setReplicaLogEnd(q *kmsg.ListOffsetsRequestTopicPartition, f FollowerFetch) {
	value := binary.BigEndian.AppendUint64(nil, uint64(f.BrokerEpoch))
	value = binary.BigEndian.AppendUint64(value, uint64(f.Offset))
	value = binary.BigEndian.AppendUint32(value, uint32(f.LastEpoch))
	setPaddedTag(&q.UnknownTags, privatetag.ReplicaLogEnd, value)
}

// ParseReplicaLogEnd returns the argument of Partition.ConfirmLogEnd for a partition of replica's ListOffsets
// request. ok is false if the partition has no valid privatetag.ReplicaLogEnd.
func ParseReplicaLogEnd(replica int32, q *kmsg.ListOffsetsRequestTopicPartition) (f FollowerFetch, ok bool) {
	value, _ := findTag(&q.UnknownTags, privatetag.ReplicaLogEnd)
	if len(value) < replicaLogEndSize {
		return f, false
	}
	return FollowerFetch{
		Replica:     replica,
		BrokerEpoch: int64(binary.BigEndian.Uint64(value)),
		Offset:      int64(binary.BigEndian.Uint64(value[8:])),
		LastEpoch:   int32(binary.BigEndian.Uint32(value[16:])),
	}, true
}

// setReplicaHighWatermark adds privatetag.ReplicaHighWatermark to q.
func setReplicaHighWatermark(q *kmsg.ListOffsetsRequestTopicPartition, c CommittedEnd) {
	value := binary.BigEndian.AppendUint64(c.TopicID[:], uint64(c.Offset))
	value = binary.BigEndian.AppendUint32(value, uint32(c.LastEpoch))
	setPaddedTag(&q.UnknownTags, privatetag.ReplicaHighWatermark, value)
}

// ParseReplicaHighWatermark returns the argument of Partition.AdoptHighWatermark for a partition of a ListOffsets
// request. ok is false if the partition has no valid privatetag.ReplicaHighWatermark.
func ParseReplicaHighWatermark(q *kmsg.ListOffsetsRequestTopicPartition) (c CommittedEnd, ok bool) {
	value, _ := findTag(&q.UnknownTags, privatetag.ReplicaHighWatermark)
	if len(value) < replicaHighWatermarkSize {
		return c, false
	}
	return CommittedEnd{
		TopicID:   metadata.UUID(value),
		Offset:    int64(binary.BigEndian.Uint64(value[16:])),
		LastEpoch: int32(binary.BigEndian.Uint32(value[24:])),
	}, true
}

// SetAwaitedPeers adds privatetag.AwaitedReplicas to entry if p waits for a peer. p may be nil.
func SetAwaitedPeers(entry *kmsg.ListOffsetsResponseTopicPartition, p *Partition) {
	if p == nil {
		return
	}
	if peers, waits := p.AwaitedPeers(); waits {
		value, _ := binary.Append(nil, binary.BigEndian, peers) // It fails only for types of variable size.
		entry.UnknownTags.Set(privatetag.AwaitedReplicas, value)
	}
}

func findTag(tags *kmsg.Tags, key uint32) (value []byte, found bool) {
	tags.Each(func(k uint32, v []byte) {
		if k == key {
			value = v
			found = true
		}
	})
	return value, found
}
