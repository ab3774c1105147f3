package check

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"minikafka/course/queue"
)

// LogContract checks an empty queue.Log. Stages 1 and 3 share it.
//
// LogContract 检查一份空的 queue.Log，第 1、3 阶段共用。
func LogContract(t *testing.T, log queue.Log) {
	bases := []int64{Append(t, log, "a", "b", "c"), Append(t, log, "d")}
	Equal(t, bases, "[0 3]", "Append must return the first offset, or producers report wrong positions.",
		"Append 应返回第一条消息的 offset，否则生产者拿到的位置是错的。")
	for range 2 {
		Equal(t, Entries(ReadAll(t, log)), "[0:a 1:b 2:c 3:d]",
			"Every reader must get every message, with consecutive offsets, or consumers skip or repeat messages.",
			"每个读者都应读到全部消息，且 offset 连续，否则消费者会漏读或重复读。")
	}
	messages, err := log.Read(1, 1)
	OK(t, err)
	Equal(t, Entries(messages), "[1:b]",
		"Read must start at the offset and respect the limit, or consumers get messages that they did not ask for.",
		"Read 应从指定的 offset 开始，且不超过 limit 条，否则消费者会收到没有请求的消息。")
	messages, err = log.Read(4, 1)
	True(t, err == nil && len(messages) == 0,
		"Reading at the log end offset is not an error: every consumer that has caught up does it. "+
			"All of them would fail.", "在 LEO 处读取不是错误，应返回空：追上进度的消费者都会这样读。报错会让它们全部失败。",
		Want("no messages and no error / 没有消息，也不报错"), messages, err)
	for _, offset := range []int64{-1, 5} {
		Arguments(t, "offset=%d", offset)
		_, err = log.Read(offset, 1)
		Is(t, err, queue.ErrOffsetOutOfRange, "A consumer at an invalid offset would never find out.",
			"offset 越界却不报错，消费者永远发现不了自己的位置有问题。")
	}
	ClearArguments()

	Equal(t, Append(t, log), 4,
		"An Append without messages must store nothing and return the log end offset, or consumers find "+
			"a gap in the offsets.",
		"没有消息的 Append 应当什么也不存，并返回 LEO，否则消费者会遇到 offset 空洞。")

	reused := Messages("kept")
	reused[0].Key = []byte("key")
	reused[0].Headers = []queue.Header{{Key: "trace", Value: []byte("1")}}
	_, err = log.Append(reused)
	OK(t, err)
	Equal(t, reused[0].Offset, 0, "Append must not modify its argument, which the caller may still be reading.",
		"Append 不能修改入参，调用方可能还在读它。")
	copy(reused[0].Value, "lost")
	copy(reused[0].Key, "bad")
	copy(reused[0].Headers[0].Value, "2")
	messages, err = log.Read(4, math.MaxInt)
	OK(t, err)
	Equal(t, len(messages), 1,
		"A limit beyond the end of the log is valid. A consumer with a large limit would get nothing. "+
			"Can offset+limit overflow?",
		"limit 可以超出日志末尾。处理不当，limit 很大的消费者就读不到消息。offset+limit 会不会溢出？")
	Equal(t, fmt.Sprintf("%s %s", messages[0].Key, messages[0].Headers), "key [{trace 1}]",
		"A stored key or header changed when the producer reused its buffer. Consumers get wrong data.",
		"生产者复用缓冲区之后，已保存的 key 或消息头被改掉了。消费者会读到错误的数据。")
	Equal(t, Entries(ReadAll(t, log)[4:]), "[4:kept]",
		"A stored message changed when the producer reused its buffer. Consumers get wrong data.",
		"生产者复用缓冲区之后，已保存的消息被改掉了。消费者会读到错误的数据。")

	var wg sync.WaitGroup
	for writer := range 8 {
		wg.Go(func() {
			for i := range 50 {
				value := fmt.Sprint(writer, "/", i)
				base, _ := log.Append(Messages(value, value))
				_, _ = log.Read(base, 2)
			}
		})
	}
	wg.Wait()
	all := ReadAll(t, log)
	Equal(t, len(all), 805, "Concurrent appends lost messages.", "并发追加丢了消息。")
	for i := 5; i < len(all); i += 2 {
		True(t, all[i].Offset == int64(i) && string(all[i].Value) == string(all[i+1].Value),
			"Concurrent appends were interleaved or got the same offset. "+
				"Producers are told the offsets of other messages.",
			"并发追加的消息相互穿插，或拿到了相同的 offset。生产者拿到的 offset 会指向别人的消息。",
			Want("consecutive offsets, each batch in one piece / offset 连续，同一批消息相邻"), Entries(all[i:i+2]))
	}

	checkStoredFields(t, log)
}

func checkStoredFields(t *testing.T, log queue.Log) {
	describe := func(data []byte) string {
		if data == nil {
			return "nil"
		}
		return fmt.Sprintf("%q", data)
	}
	for _, data := range [][]byte{nil, {}} {
		base, err := log.Append([]queue.Message{{Key: data, Value: data, Timestamp: 7, LeaderEpoch: 3, Offset: 99}})
		OK(t, err)
		messages, err := log.Read(base, 1)
		OK(t, err)
		m := messages[0]
		Equal(t, "Key "+describe(m.Key)+", Value "+describe(m.Value), "Key "+describe(data)+", Value "+describe(data),
			"Append must keep nil and empty apart: a nil Key means no key, and a nil Value deletes its key. "+
				"Copying with append or make loses the difference, and Message.Clone keeps it.",
			"Append 要区分 nil 和空切片：Key 为 nil 表示没有 key，Value 为 nil 表示删除这个 key。"+
				"用 append 或 make 复制会丢掉这个区别，Message.Clone 不会。")
		Equal(t, fmt.Sprint("Offset ", m.Offset, ", Timestamp ", m.Timestamp, ", LeaderEpoch ", m.LeaderEpoch),
			fmt.Sprint("Offset ", base, ", Timestamp 7, LeaderEpoch 3"),
			"Append sets Offset and stores the other fields as they are, or retention and replication go wrong.",
			"Append 只设置 Offset，其他字段要原样保存，否则保留策略和副本复制都会出错。")
	}
}

// SendContract checks that the producer of an empty topic named "orders", which has three partitions, uses the
// partitioner that it is given. Stages 1 and 2 share it.
//
// SendContract 检查生产者是否使用了传给它的分区器；"orders" 是一个三分区的空 Topic。第 1、2 阶段共用。
func SendContract(t *testing.T, newProducer func(queue.Partitioner) queue.Producer) {
	producer := newProducer(&queue.RoundRobin{})
	var partitions []int32
	for range 4 {
		partition, _, err := producer.Send(Context(t), "orders", queue.Message{Key: []byte("alice")})
		OK(t, err)
		partitions = append(partitions, partition)
	}
	Equal(t, partitions, "[0 1 2 0]",
		"Send must ask p.partitioner, here a RoundRobin, once for each message. "+
			"Otherwise the application cannot choose how its messages are spread.",
		"每条消息都应问一次 p.partitioner（这里是 RoundRobin），而且只问一次，否则应用无法决定消息怎么分布。")
}

// ClientContract checks a producer with a KeyHash partitioner and the consumers of an empty topic
// named "orders" that has three partitions. Stages 1 and 2 share it.
//
// ClientContract 检查使用 KeyHash 的生产者和消费者，第 1、2 阶段共用。Topic "orders" 须为空，且有三个分区。
func ClientContract(t *testing.T, producer queue.Producer, newConsumer func(queue.TopicPartition) queue.Consumer) {
	ctx := Context(t)
	send := func(value string) (int32, int64, error) {
		return producer.Send(ctx, "orders", queue.Message{Key: []byte("alice"), Value: []byte(value)})
	}
	_, _, err := producer.Send(ctx, "missing", queue.Message{})
	Is(t, err, queue.ErrUnknownTopicOrPartition, "A message to an unknown topic would be lost silently.",
		"发往不存在的 Topic 的消息会悄悄丢失。")
	tp := queue.TopicPartition{Topic: "orders", Partition: (&queue.KeyHash{}).Partition([]byte("alice"), 3)}
	start := time.Now()
	for i, value := range []string{"a", "b", "c"} {
		partition, offset, err := send(value)
		OK(t, err)
		Equal(t, fmt.Sprint(partition, offset), fmt.Sprint(tp.Partition, i),
			"Send must use the partitioner and return the partition and offset, or a key loses its order "+
				"and the caller its position.", "Send 应使用分区器，并返回分区号和 offset，否则同一个 key 无法保序，调用方也不知道消息在哪。")
	}

	consumer := newConsumer(tp)
	var got []queue.Message
	for len(got) < 3 {
		messages, err := consumer.Poll(ctx, 2)
		Is(t, err, nil,
			"Poll must read before it waits, and continue after the last message that it returned. "+
				"Otherwise the consumer waits although messages are available.",
			"Poll 应先读再等，并从上次返回的最后一条消息之后继续，否则明明有消息可读，消费者却一直空等。")
		True(t, len(messages) == 1 || len(messages) == 2,
			"Poll must return between 1 and limit messages, or the caller spins or is overloaded.",
			"Poll 应返回 1 到 limit 条消息，否则调用方会空转或过载。",
			Want("1 or 2 messages / 1 或 2 条消息"), len(messages))
		got = append(got, messages...)
	}
	Equal(t, Entries(got), "[0:a 1:b 2:c]",
		"Poll must move its position just past the last message that it returns, or it skips or repeats messages.",
		"Poll 应把位置移到返回的最后一条消息之后，否则会漏读或重复读。")
	True(t, time.UnixMilli(got[0].Timestamp).Sub(start).Abs() < time.Hour,
		"Send must set the current time in Unix milliseconds, or retention deletes the message at once or never.",
		"Send 应填入当前的毫秒时间戳，否则保留策略会立刻删掉这条消息，或者永远不删。",
		Want("the current time in Unix milliseconds / 当前的毫秒时间戳"), got[0].Timestamp)

	short, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
	defer cancel()
	_, err = consumer.Poll(short, 1)
	True(t, !errors.Is(err, queue.ErrOffsetOutOfRange),
		"The previous Poll moved the position beyond the end of the log, so every later one fails. "+
			"Advance by the number of messages returned, which can be less than limit.",
		"上一次 Poll 把位置移到了日志末尾之外，之后每次 Poll 都会失败。应按实际返回的条数前进，它可能小于 limit。",
		Want("position 3 after 3 messages / 读完 3 条消息后位置是 3"), err)
	Is(t, err, context.DeadlineExceeded,
		"At the end of the log, Poll must wait until ctx is done, or idle consumers spin.",
		"读到末尾时，Poll 应一直等到 ctx 结束，并返回 ctx.Err()，否则空闲的消费者会空转。")

	time.AfterFunc(50*time.Millisecond, func() { _, _, _ = send("d") })
	got, err = consumer.Poll(ctx, 5)
	OK(t, err)
	Equal(t, Entries(got), "[3:d]",
		"A waiting consumer must receive a new message, or delivery stops.", "等待中的消费者应收到新消息，否则投递会停下。")

	consumer.SeekTo(1)
	got, err = consumer.Poll(ctx, 1)
	OK(t, err)
	Equal(t, Entries(got), "[1:b]",
		"Consuming must not remove messages, or no one can read them again.", "消费不应删除消息，回退之后应能重读，否则其他消费者就读不到了。")
	_, offset, err := producer.Send(ctx, "orders", queue.Message{Key: []byte("alice"), Timestamp: 1})
	OK(t, err)
	consumer.SeekTo(offset)
	got, err = consumer.Poll(ctx, 1)
	OK(t, err)
	True(t, len(got) == 1 && got[0].Timestamp == 1,
		"Send must keep the application's timestamp, or event times are lost.", "Send 应保留应用填写的时间戳，否则事件的真实时间就丢了。",
		Want("one message with Timestamp 1 / 一条 Timestamp 为 1 的消息"), got)
	consumer.SeekTo(99)
	_, err = consumer.Poll(ctx, 1)
	Is(t, err, queue.ErrOffsetOutOfRange,
		"Poll must report the broker's error, or the consumer waits forever.", "Poll 应把 Broker 的错误返回给调用方，否则消费者会永远等下去。")

	_, err = consumer.Poll(ctx, 1)
	Is(t, err, queue.ErrOffsetOutOfRange,
		"A failed Poll must keep its position, or the consumer skips or repeats messages without noticing.",
		"失败的 Poll 不能改变位置，否则消费者会在不知情时漏读或重复读。")
}

// TrimmedLog is a log whose oldest messages have been deleted.
//
// TrimmedLog 是最早的消息已被清理的日志。
type TrimmedLog struct {
	queue.MemoryLog
	Start int64
}

// Offsets implements queue.Log.
//
// Offsets 实现 queue.Log。
func (l *TrimmedLog) Offsets() (start, end int64) {
	_, end = l.MemoryLog.Offsets()
	return l.Start, end
}

// Read implements queue.Log.
//
// Read 实现 queue.Log。
func (l *TrimmedLog) Read(offset int64, limit int) ([]queue.Message, error) {
	if offset < l.Start {
		return nil, queue.ErrOffsetOutOfRange
	}
	return l.MemoryLog.Read(offset, limit)
}

// Concurrently calls f in n goroutines that start together, and waits for them.
//
// Concurrently 在 n 个同时起步的 goroutine 里调用 f，并等待它们结束。
func Concurrently(n int, f func(worker int)) {
	start := make(chan struct{})
	var wg sync.WaitGroup
	for worker := range n {
		wg.Go(func() {
			<-start
			f(worker)
		})
	}
	close(start)
	wg.Wait()
}

// Overlap calls f repeatedly in n goroutines, until enough calls have overlapped to expose a missing lock.
// A fixed number of fast calls can end before any goroutine is interrupted. It stops at the first error,
// which it returns, or after two seconds.
//
// Overlap 在 n 个 goroutine 里反复调用 f，直到相互重叠的调用多到足以暴露漏加的锁。如果只调用固定的次数，
// 可能还没有 goroutine 被打断就结束了。遇到错误就停下并返回它；最多运行两秒。
func Overlap(n int, f func(worker int) error) error {
	const enough = 50
	var started, overlapped atomic.Int64
	errs := make([]error, n)
	deadline := time.Now().Add(2 * time.Second)
	Concurrently(n, func(worker int) {
		for {
			own := started.Add(1)
			if errs[worker] = f(worker); errs[worker] != nil {
				overlapped.Store(enough)
			}
			if started.Load() != own {
				overlapped.Add(1)
			}
			if overlapped.Load() >= enough || time.Now().After(deadline) {
				return
			}
		}
	})
	return cmp.Or(errs...)
}

// brokenLog has lost its disk.
//
// brokenLog 模拟磁盘已损坏的日志。
type brokenLog struct{ queue.MemoryLog }

func (*brokenLog) Append([]queue.Message) (int64, error) { return 0, queue.ErrCorruptMessage }

// BrokenOrders returns a broker with a topic "orders" on which Append returns ErrCorruptMessage.
//
// BrokenOrders 返回的 Broker 有一个 Topic "orders"，向它 Append 总是返回 ErrCorruptMessage。
func BrokenOrders(t testing.TB) *queue.Broker {
	broker := queue.NewBroker(func(queue.TopicPartition) (queue.Log, error) { return &brokenLog{}, nil })
	OK(t, broker.CreateTopic("orders", 1))
	return broker
}
