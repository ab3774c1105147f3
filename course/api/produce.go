package api

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/course/batch"
	"minikafka/course/queue"
)

// produce passes the Records of each partition in req.Topics to h.appendRecords. The response has
// an entry for each, with Partition, BaseOffset and ErrorCode. A failure affects only its own
// entry. If req.Acks is 0, the response is nil.
//
// produce 把 req.Topics 中每个分区的 Records 交给 h.appendRecords。响应里每个分区对应一项，填写 Partition、
// BaseOffset 和 ErrorCode；一个分区失败不影响其他分区。req.Acks 为 0 时，响应为 nil。
//
//course:task
func (h *Handlers) produce(ctx context.Context, req *kmsg.ProduceRequest) (kmsg.Response, error) {
	resp := kmsg.NewPtrProduceResponse()
	for _, topic := range req.Topics {
		result := kmsg.ProduceResponseTopic{Topic: topic.Topic}
		for _, p := range topic.Partitions {
			tp := queue.TopicPartition{Topic: topic.Topic, Partition: p.Partition}
			base, err := h.appendRecords(ctx, req, tp, p.Records)
			entry := kmsg.NewProduceResponseTopicPartition()
			entry.Partition = p.Partition
			entry.BaseOffset = base
			entry.ErrorCode = queue.Code(err)
			result.Partitions = append(result.Partitions, entry)
		}
		resp.Topics = append(resp.Topics, result)
	}
	if req.Acks == 0 {
		return nil, nil
	}
	return resp, nil
}

// maxBatchBytes keeps every stored batch well below the frame limit, so that it can be fetched.
//
// maxBatchBytes 让存下的批次远小于帧的上限，保证它能被拉取。
const maxBatchBytes = 2 << 20

// appendRecords validates and appends the records of one partition, and returns the first offset.
//
// appendRecords 校验并追加一个分区的数据，返回第一个 offset。
func (h *Handlers) appendRecords(
	ctx context.Context, req *kmsg.ProduceRequest, tp queue.TopicPartition, records []byte,
) (int64, error) {
	if len(records) > maxBatchBytes {
		return 0, queue.ErrMessageTooLarge
	}
	// As in Kafka, a partition carries one batch. Otherwise the limit on its uncompressed size would not bound memory.
	// 和 Kafka 一样，每个分区只能带一个批次。否则，限制单个批次解压后的大小就管不住内存。
	if first, err := batch.ParseHeader(records); err == nil && first.Size < int64(len(records)) {
		return 0, queue.ErrInvalidRecord
	}
	messages, err := batch.Decode(records, h.Decompress)
	if err != nil {
		return 0, err
	}
	if len(messages) == 0 || req.Acks < -1 || req.Acks > 1 {
		return 0, queue.ErrInvalidRequest
	}
	ctx, cancel := context.WithTimeout(ctx, time.Duration(req.TimeoutMillis)*time.Millisecond)
	defer cancel()
	return h.Partitions.Append(ctx, tp, messages, req.Acks)
}
