package coord

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"minikafka/course/queue"
)

// SourceOffsetHeader is the header in which a copy carries its source offset, in decimal.
// A message that has been mirrored before already has one, so only the last counts.
//
// SourceOffsetHeader 是一个消息头，用十进制记录该消息在源分区中的 offset。
// 源消息本身也可能是镜像来的，已经带着这个消息头，所以只认最后一个。
const SourceOffsetHeader = "source-offset"

// Mirror copies a partition to another cluster, where the copies get different offsets. The target
// may also have messages of its own. At most one Mirror writes to a target at a time.
//
// Mirror 把一个分区复制到另一个集群，拷贝在那里的 offset 与源不同。目标分区里也可能有它自己的消息。
// 同一时刻最多只有一个 Mirror 写同一个目标。
type Mirror struct {
	Source Partition
	Target Partition
}

// Copy appends the source messages that the target lacks, in order, with SourceOffsetHeader added
// as the last header. Keys, values, timestamps and other headers are unchanged.
// The first copy starts at the source's start offset. It finds its progress in the target, so
// neither a restart nor a lost response causes duplicates. If retention has deleted messages after
// the last copied one, it returns ErrOffsetOutOfRange.
//
// Copy 把目标还没有的源消息按顺序追加过去，在消息头末尾加上 SourceOffsetHeader，其余内容不变。
// 首次复制从源的起始 offset 开始。
// 进度要从目标分区里找，这样重启或响应丢失都不会造成重复。如果紧接着该复制的消息已被源清理，返回 queue.ErrOffsetOutOfRange。
//
//course:task
func (m Mirror) Copy(ctx context.Context) error {
	copies, _, err := m.copies(ctx)
	if err != nil {
		return err
	}
	var next int64
	if len(copies) > 0 {
		next = copies[len(copies)-1].source + 1
	} else if next, _, err = m.Source.Offsets(ctx); err != nil {
		return err
	}
	messages, err := m.Source.ReadFrom(ctx, next)
	if err != nil {
		return err
	}
	for _, message := range messages { // One at a time, so that no batch exceeds the size limit; 逐条写，批次才不会超限
		header := queue.Header{Key: SourceOffsetHeader, Value: strconv.AppendInt(nil, message.Offset, 10)}
		message.Headers = append(message.Headers, header)
		if _, err := m.Target.Append(ctx, message); err != nil {
			return err
		}
	}
	return nil
}

// Translate converts a group's committed source offset into the target offset at which it resumes:
// that of the first copy with at least that source offset. If there is none, it is the offset after
// the last copy, or the target's start offset without any copies. It does not contact the source.
//
// Translate 把某个组在源上已提交的 offset 换算成它在目标上继续消费的 offset：源 offset 不小于它的第一条拷贝的位置；
// 没有这样的拷贝，则取最后一条拷贝之后的位置；一条拷贝都没有，则取目标的起始 offset。不能访问源集群。
//
//course:task
func (m Mirror) Translate(ctx context.Context, committed int64) (int64, error) {
	copies, resume, err := m.copies(ctx)
	for _, c := range copies {
		if c.source >= committed {
			return c.target, nil
		}
		resume = c.target + 1
	}
	return resume, err
}

//course:solution
type offsetPair struct {
	source int64
	target int64
}

// copies reads the whole target. A production mirror keeps checkpoints instead.
//
// copies 会读完整个目标分区。生产级的镜像靠检查点避免这一点。
//
//course:solution
func (m Mirror) copies(ctx context.Context) (pairs []offsetPair, start int64, err error) {
	if start, _, err = m.Target.Offsets(ctx); err != nil {
		return nil, 0, err
	}
	messages, err := m.Target.ReadFrom(ctx, start)
	for _, message := range messages {
		for _, h := range slices.Backward(message.Headers) { // A copy of a copy has several; 多次镜像的消息会有好几个
			if h.Key != SourceOffsetHeader {
				continue
			}
			source, err := strconv.ParseInt(string(h.Value), 10, 64)
			if err != nil {
				return nil, 0, fmt.Errorf("header at offset %d: %w", message.Offset, err)
			}
			pairs = append(pairs, offsetPair{source: source, target: message.Offset})
			break
		}
	}
	return pairs, start, err
}
