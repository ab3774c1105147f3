package kclient

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ListOffsets returns the offset for timestamp of every partition, by topic and partition. leaderEpochs has the
// same shape, and holds the epoch that each leader must have, or -1 for any. It fails unless every partition
// returns an offset.
func ListOffsets(
	ctx context.Context, client *kgo.Client, leaderEpochs map[string][]int32, timestamp int64,
) (map[string][]int64, error) {
	req := kmsg.NewPtrListOffsetsRequest()
	offsets := make(map[string][]int64, len(leaderEpochs))
	for name, epochs := range leaderEpochs {
		entry := kmsg.ListOffsetsRequestTopic{Topic: name}
		for p, epoch := range epochs {
			partition := kmsg.NewListOffsetsRequestTopicPartition()
			partition.Partition = int32(p)
			partition.CurrentLeaderEpoch = epoch
			partition.Timestamp = timestamp
			entry.Partitions = append(entry.Partitions, partition)
		}
		req.Topics = append(req.Topics, entry)
		offsets[name] = slices.Repeat([]int64{-1}, len(epochs))
	}
	if len(leaderEpochs) == 0 {
		return offsets, nil
	}
	resp, err := Send(ctx, client, req)
	if err != nil {
		return nil, err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := ResponseError(p.ErrorCode, nil); err != nil {
				return nil, fmt.Errorf("failed to list the offsets of partition %s-%d: %w", t.Topic, p.Partition, err)
			}
			if p.Partition >= 0 && int(p.Partition) < len(offsets[t.Topic]) {
				offsets[t.Topic][p.Partition] = p.Offset
			}
		}
	}
	for name, list := range offsets {
		if p := slices.IndexFunc(list, func(offset int64) bool { return offset < 0 }); p >= 0 {
			return nil, &Error{kerr.OffsetNotAvailable, fmt.Sprintf("partition %s-%d reported no offset", name, p)}
		}
	}
	return offsets, nil
}

// ListOffset returns the first offset of one partition with at least the timestamp, or -1 if there is none.
// The timestamps -1 and -2 select the high watermark and the log start offset.
func ListOffset(ctx context.Context, to kmsg.Requestor, topic string, partition int32, timestamp int64) (int64, error) {
	entry := kmsg.NewListOffsetsRequestTopicPartition()
	entry.Partition = partition
	entry.Timestamp = timestamp
	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = []kmsg.ListOffsetsRequestTopic{{
		Topic:      topic,
		Partitions: []kmsg.ListOffsetsRequestTopicPartition{entry},
	}}
	resp, err := Send(ctx, to, req)
	if err != nil {
		return 0, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return 0, &Error{kerr.OffsetNotAvailable, "invalid ListOffsets response"}
	}
	result := &resp.Topics[0].Partitions[0]
	return result.Offset, ResponseError(result.ErrorCode, nil)
}
