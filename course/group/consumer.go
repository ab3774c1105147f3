package group

import (
	"context"
	"time"

	"minikafka/course/api"
	"minikafka/course/queue"
)

// Batch holds consecutive messages of one partition, and the membership under which they were read.
//
// Batch 是同一分区中连续的若干条消息，以及读取它们时的成员身份。
type Batch struct {
	Partition  int32
	Messages   []queue.Message
	Membership Membership
}

// Consumer is a group member with at-least-once delivery. It is used by one goroutine.
//
// Consumer 是提供“至少一次”语义的组成员，只在一个 goroutine 中使用。
type Consumer struct {
	session   *Session
	assigned  []int32
	positions map[int32]int64 // next offset to fetch, by partition; 各分区下一次拉取的 offset
	turn      int
}

// NewConsumer returns a consumer that joins the group in its first Poll.
//
// NewConsumer 返回的消费者在第一次 Poll 时加入组。
func NewConsumer(session *Session) *Consumer { return &Consumer{session: session} }

// Poll waits for a batch of 1 to limit messages from an assigned partition, or until ctx is done.
//   - It sends a heartbeat on every call and while it waits, and rejoins if necessary (NeedsRejoin).
//   - After every join it resumes from the committed offsets, or from the start of a partition that
//     has none.
//   - It commits nothing, and a busy partition does not starve the others.
//   - While it waits, it notices a new message within a few seconds, without a busy loop.
//   - It returns any other error of a request. The next Poll then completes an interrupted join.
//
// Poll 从分到的某个分区取一批消息（1 到 limit 条）；没有消息就等待，直到 ctx 结束。
//   - 每次调用以及等待期间都要发心跳，必要时（NeedsRejoin）重新加入组。
//   - 每次加入之后，从已提交的 offset 继续；没提交过的分区从起始 offset 开始。
//   - 它不提交 offset；繁忙的分区不能饿死其他分区。
//   - 等待期间要在几秒之内发现新消息，但不能空转。
//   - 请求遇到其他错误时直接返回；如果加入的过程因此中断，下一次 Poll 要把它完成。
//
//course:task
func (c *Consumer) Poll(ctx context.Context, limit int) (Batch, error) {
	for {
		err := c.session.Heartbeat(ctx)
		if NeedsRejoin(err) || err == nil && c.positions == nil {
			err = c.rejoin(ctx)
		}
		if err != nil {
			return Batch{}, err
		}
		for range c.assigned {
			c.turn++
			p := c.assigned[c.turn%len(c.assigned)]
			tp := queue.TopicPartition{Topic: c.session.Topic, Partition: p}
			messages, err := c.session.Client.Fetch(ctx, tp, c.positions[p], 0)
			if err != nil {
				return Batch{}, err
			}
			if len(messages) > 0 {
				messages = messages[:min(limit, len(messages))]
				c.positions[p] = messages[len(messages)-1].Offset + 1
				return Batch{Partition: p, Messages: messages, Membership: c.session.Membership}, nil
			}
		}
		if !queue.Sleep(ctx, 50*time.Millisecond) {
			return Batch{}, ctx.Err()
		}
	}
}

// rejoin leaves c.positions nil if it fails, so that the next Poll joins again.
//
// rejoin 失败时让 c.positions 保持为 nil，下一次 Poll 就会重新加入。
//
//course:solution
func (c *Consumer) rejoin(ctx context.Context) (err error) {
	c.positions = nil
	if c.assigned, err = c.session.Join(ctx); err != nil {
		return err
	}
	positions, err := c.session.Committed(ctx)
	if err != nil {
		return err
	}
	for _, p := range c.assigned {
		if _, committed := positions[p]; committed {
			continue
		}
		tp := queue.TopicPartition{Topic: c.session.Topic, Partition: p}
		if positions[p], err = c.session.Client.ListOffset(ctx, tp, api.Earliest); err != nil {
			return err
		}
	}
	c.positions = positions
	return nil
}

// Ack records that the batch, and everything before it in its partition, has been processed. It
// returns the coordinator's error, which it must get if a rebalance has completed since the batch
// was read.
//
// Ack 确认这一批（以及同一分区中更早的所有消息）已处理完。如果读取这一批之后组已经完成过 Rebalance，Ack 必须
// 被协调器拒绝，并返回协调器的错误。
//
//course:task
func (c *Consumer) Ack(ctx context.Context, b Batch) error {
	next := b.Messages[len(b.Messages)-1].Offset + 1
	return c.session.Commit(ctx, b.Membership, map[int32]int64{b.Partition: next})
}
