package api

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/course/batch"
	"minikafka/course/queue"
)

// fetch implements long polling around h.readPartitions. It responds as soon as the result is
// ready. Otherwise it waits on h.Partitions.Changed and reads again, and responds with the empty
// result once req.MaxWaitMillis have passed in total. It returns ctx.Err() if ctx is done.
//
// fetch 在 h.readPartitions 之上实现长轮询：结果就绪就立即响应；否则等待 h.Partitions.Changed 后重读，
// 累计等满 req.MaxWaitMillis 就返回空结果。ctx 结束时返回 ctx.Err()。
//
//course:task
func (h *Handlers) fetch(ctx context.Context, req *kmsg.FetchRequest) (kmsg.Response, error) {
	timeout := time.After(time.Duration(req.MaxWaitMillis) * time.Millisecond)
	for {
		changed := h.Partitions.Changed()
		resp, ready := h.readPartitions(req)
		if ready {
			return resp, nil
		}
		select {
		case <-changed:
		case <-timeout:
			return resp, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// Limits of one Fetch response.
//
// 单个 Fetch 响应的上限。
const (
	MaxFetchBytes    = 4 << 20
	maxFetchMessages = 1000
)

// readPartitions reads without waiting. The response is ready if it has a message or an error, as
// if MinBytes were 1.
//
// readPartitions 读取一次，不等待。只要有消息或有错误，ready 就为 true。
func (h *Handlers) readPartitions(req *kmsg.FetchRequest) (resp *kmsg.FetchResponse, ready bool) {
	resp = kmsg.NewPtrFetchResponse()
	remaining := max(1, min(int(req.MaxBytes), MaxFetchBytes))
	for _, topic := range req.Topics {
		result := kmsg.FetchResponseTopic{Topic: topic.Topic}
		for _, p := range topic.Partitions {
			tp := queue.TopicPartition{Topic: topic.Topic, Partition: p.Partition}
			entry := kmsg.NewFetchResponseTopicPartition()
			entry.Partition = p.Partition
			entry.RecordBatches = []byte{} // librdkafka rejects null; librdkafka 不接受 null
			messages, err := h.Partitions.Read(tp, p.FetchOffset, maxFetchMessages)
			if err == nil {
				entry.LogStartOffset, entry.HighWatermark, err = h.Partitions.Offsets(tp)
				entry.LastStableOffset = entry.HighWatermark
			}
			if err == nil && len(messages) > 0 && remaining > 0 {
				messages = limitBytes(messages, min(remaining, int(p.PartitionMaxBytes)))
				entry.RecordBatches = batch.Encode(p.FetchOffset, messages)
				remaining -= len(entry.RecordBatches)
			}
			entry.ErrorCode = queue.Code(err)
			ready = ready || err != nil || len(messages) > 0
			result.Partitions = append(result.Partitions, entry)
		}
		resp.Topics = append(resp.Topics, result)
	}
	return resp, ready
}

// limitBytes returns a prefix of about limit bytes. It always includes the first message, or a
// consumer could never get past a large one.
//
// limitBytes 取开头约 limit 字节的消息。第一条总是保留，否则消费者永远越不过一条大消息。
func limitBytes(messages []queue.Message, limit int) []queue.Message {
	for i, m := range messages {
		limit -= len(m.Key) + len(m.Value)
		for _, h := range m.Headers {
			limit -= 2 + len(h.Key) + len(h.Value)
		}
		if limit < 0 && i > 0 {
			return messages[:i]
		}
	}
	return messages
}
