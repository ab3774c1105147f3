package stage08

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"minikafka/course/api"
	"minikafka/course/checks/check"
	"minikafka/course/checks/nettest"
	"minikafka/course/cluster"
	"minikafka/course/queue"
)

// newLeader returns one message for each Read, and none while its high watermark is behind.
//
// newLeader 每次 Read 只返回一条消息；高水位还没追上时，一条也不返回。
type newLeader struct {
	api.Partitions
	acks    []int16
	behind  atomic.Bool
	changed queue.Signal
}

func (l *newLeader) Changed() <-chan struct{} { return l.changed.Next() }

func (l *newLeader) Append(ctx context.Context, tp queue.TopicPartition, m []queue.Message, acks int16) (int64, error) {
	l.acks = append(l.acks, acks)
	return l.Partitions.Append(ctx, tp, m, acks)
}

func (l *newLeader) Read(tp queue.TopicPartition, offset int64, _ int) ([]queue.Message, error) {
	if l.behind.Load() {
		time.Sleep(time.Millisecond) // Lets the simulated clock advance in a busy loop; 让模拟时钟在空转时也能前进
		return nil, nil
	}
	return l.Partitions.Read(tp, offset, 1)
}

func (l *newLeader) Offsets(tp queue.TopicPartition) (start, end int64, err error) {
	if l.behind.Load() {
		return 0, 0, nil
	}
	return l.Partitions.Offsets(tp)
}

func TestOffsetLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := check.Context(t)
		leader := &newLeader{Partitions: api.NewSingle(nettest.Orders(t), "").Partitions}
		log := cluster.OffsetLog{Partitions: leader, Partition: tp("orders", 1)}
		want := []cluster.OffsetRecord{
			{Group: "a", TopicPartition: tp("x", 0), Offset: 9},
			{Group: "a", TopicPartition: tp("x", 1), Offset: 2},
			{Group: "b \n", TopicPartition: tp("x", 0), Offset: 5},
		}
		check.OK(t, log.Commit(ctx, want[:2]))
		check.OK(t, log.Commit(ctx, want[2:]))
		check.Equal(t, leader.acks, "[-1 -1]",
			"Each Commit must be one Append with acks=all, or a failover loses all or part of it.",
			"每次 Commit 应是一次 acks=all 的 Append，否则故障转移会丢掉整个或部分提交。")
		loads := func(en, zh string) {
			t.Helper()
			got, err := log.Load(ctx)
			check.Equal(t, fmt.Sprintf("%#v %v", got, err), fmt.Sprintf("%#v <nil>", want), en, zh)
		}
		loads("Load must return all records in order, or a group resumes at an old offset.",
			"Load 应按顺序返回全部记录，否则组会从旧的 offset 继续。")

		leader.behind.Store(true)
		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, err := log.Load(short)
		check.Is(t, err, context.DeadlineExceeded,
			"With the high watermark behind, Load must wait until ctx is done, or a new coordinator forgets commits.",
			"高水位还没追上时，Load 应一直等到 ctx 结束，否则新协调器会忘掉已确认的提交。")
		time.AfterFunc(time.Second, func() {
			leader.behind.Store(false)
			leader.changed.Broadcast()
		})
		loads("Load must return once the high watermark has caught up, or the group never resumes.",
			"高水位追上之后 Load 应当返回，否则这个组永远无法继续。")

		log.Partition = tp("missing", 0)
		_, err = log.Load(ctx)
		for _, err := range []error{err, log.Commit(ctx, want)} {
			check.Is(t, err, queue.ErrUnknownTopicOrPartition,
				"Load and Commit must return the partition's error, or offsets are lost silently.",
				"Load 和 Commit 应返回分区的错误，否则 offset 会悄悄丢失。")
		}
	})
}
