package stage01

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"minikafka/course/checks/check"
	"minikafka/course/queue"
)

func TestLog(t *testing.T) { check.LogContract(t, &queue.MemoryLog{}) }

func TestPartitioners(t *testing.T) {
	for _, p := range []queue.Partitioner{&queue.RoundRobin{}, &queue.KeyHash{}} {
		check.Arguments(t, "partitioner=%T", p)
		counts := map[int32]int{}
		for range 30 {
			counts[p.Partition(nil, 3)]++
		}
		check.Equal(t, counts, "map[0:10 1:10 2:10]", "Messages without a key must rotate, or one partition is hot.",
			"没有 key 的消息应轮流发往各分区，否则会出现热点分区。")
	}
	check.ClearArguments()
	counts := make([]int, 7)
	for i := range 7000 {
		key := fmt.Append(nil, "customer-", i)
		check.Arguments(t, "key=%s", key)
		p := (&queue.KeyHash{}).Partition(key, 7)
		check.True(t, p >= 0 && p < 7,
			"The partition does not exist. Every Send to it fails. Can the hash be negative?",
			"选出的分区不存在。发往它的消息都会失败。哈希值会不会是负数？",
			check.Want("a partition from 0 to 6 / 0 到 6 的分区号"), p)
		check.Equal(t, (&queue.KeyHash{}).Partition(key, 7), p,
			"Two producers sent one key to different partitions, which breaks its order.",
			"两个生产者把同一个 key 发到了不同分区，顺序无法保证。")
		counts[p]++
	}
	check.ClearArguments()
	check.True(t, slices.Min(counts) > 700,
		"Keys are spread unevenly. One partition becomes hot.", "key 分布不均，会造成数据倾斜。",
		check.Want("over 700 of 7000 keys in each partition / 7000 个 key 中每个分区多于 700 个"), counts)
}

func TestPartitionersTakeTurnsInOrder(t *testing.T) {
	var robin queue.RoundRobin
	var got []int32
	for range 4 {
		got = append(got, robin.Partition([]byte("alice"), 3))
	}
	check.Equal(t, got, "[0 1 2 0]",
		"RoundRobin ignores the key and returns each partition in turn, starting at 0. Otherwise the load is uneven.",
		"RoundRobin 不看 key，从分区 0 开始依次返回各个分区，否则负载不均。")
}

func TestPartitionersFollowPartitionCount(t *testing.T) {
	for _, p := range []queue.Partitioner{&queue.RoundRobin{}, &queue.KeyHash{}} {
		for _, key := range [][]byte{nil, []byte("alice")} {
			for _, partitions := range []int32{7, 7, 7, 2, 7, 1} {
				check.Arguments(t, "partitioner=%T key=%q partitions=%d", p, key, partitions)
				got := p.Partition(key, partitions)
				check.True(t, got >= 0 && got < partitions,
					"One partitioner serves topics of different sizes. Use the count of this call, or Send fails.",
					"同一个分区器会用于分区数不同的 Topic。要按本次调用的分区数计算，否则 Send 会失败。",
					check.Want("a result in [0, partitions) / 结果在 [0, partitions) 之内"), got)
			}
		}
	}
}

// TestPartitionersAgreeAcrossProcesses runs itself as a child process, which prints its partition.
//
// TestPartitionersAgreeAcrossProcesses 把自己作为子进程再运行一次，由子进程打印它选出的分区。
func TestPartitionersAgreeAcrossProcesses(t *testing.T) {
	own := fmt.Sprintln("partition", (&queue.KeyHash{}).Partition([]byte("alice"), 1_000_000))
	if os.Getenv("COURSE_CHILD") != "" {
		fmt.Print(own)
		return
	}
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), "COURSE_CHILD=1")
	out, err := child.Output()
	check.True(t, strings.Contains(string(out), own),
		"Two producer processes sent one key to different partitions, which breaks its order. "+
			"Does the hash have a random seed?",
		"两个生产者进程把同一个 key 发到了不同分区，顺序无法保证。哈希函数是不是用了随机种子？",
		check.Want(strings.TrimSpace(own)), string(out), err)
}

func TestBroker(t *testing.T) {
	broker := queue.NewBroker(func(tp queue.TopicPartition) (queue.Log, error) {
		if tp.Topic == "broken" && tp.Partition == 1 {
			return nil, errors.New("disk full")
		}
		time.Sleep(time.Millisecond) // Lets concurrent calls overlap; 让并发的调用有机会重叠
		return &queue.MemoryLog{}, nil
	})
	var created atomic.Int32
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			if !errors.Is(broker.CreateTopic("orders", 2), queue.ErrTopicAlreadyExists) {
				created.Add(1)
			}
		})
	}
	wg.Wait()
	check.Equal(t, created.Load(), 1,
		"Exactly one of the concurrent calls may create the topic. A second would replace its logs and lose their "+
			"messages. Is the lock held from the check to the insertion?",
		"并发的调用里只能有一个创建成功，否则先前的日志连同消息都会被覆盖。从检查到插入，是不是一直持有锁？")
	check.Is(t, broker.CreateTopic("../etc", 1), queue.ErrInvalidTopic, "The name could escape the data directory.",
		"这样的名称能逃出数据目录。")
	check.True(t, broker.CreateTopic("broken", 2) != nil,
		"The error of openLog was dropped. A topic without storage looks usable.",
		"openLog 的错误被吞掉了。没有存储的 Topic 会被当成可用的。")
	check.Equal(t, broker.Topics(), "map[orders:2]",
		"Topics must list exactly the topics that were created in full, or clients write to missing partitions.",
		"Topics 应当只列出完整创建成功的 Topic，否则客户端会写入不存在的分区。")

	for _, tp := range []queue.TopicPartition{
		{Topic: "x"},
		{Topic: "orders", Partition: 2},
		{Topic: "orders", Partition: -1},
	} {
		check.Arguments(t, "tp=%v", tp)
		_, err := broker.Log(tp)
		check.Is(t, err, queue.ErrUnknownTopicOrPartition,
			"The partition does not exist. Without the error, a client cannot find its mistake.",
			"这个分区不存在。不报这个错，客户端就发现不了问题。")
	}
	check.ClearArguments()
	for p := range int32(2) {
		base, err := broker.Append(queue.TopicPartition{Topic: "orders", Partition: p}, check.Messages("a"))
		check.OK(t, err)
		check.Equal(t, base, 0,
			"Each partition has its own offsets. Shared offsets leave gaps that consumers take for lost messages.",
			"每个分区的 offset 各自独立。共用 offset 会留下空洞，消费者会以为丢了消息。")
	}
}

func TestBrokerOpensEachLogOnce(t *testing.T) {
	errDiskFull := errors.New("disk full")
	var opened []string
	logs := map[queue.TopicPartition]queue.Log{}
	broker := queue.NewBroker(func(tp queue.TopicPartition) (queue.Log, error) {
		if tp.Topic == "broken" {
			return nil, errDiskFull
		}
		opened = append(opened, tp.String())
		logs[tp] = &queue.MemoryLog{}
		return logs[tp], nil
	})
	check.OK(t, broker.CreateTopic("orders", 2))
	check.Is(t, broker.CreateTopic("orders", 0), queue.ErrInvalidPartitions,
		"CreateTopic calls ValidateTopic first, or a client takes its invalid request for a harmless repetition.",
		"CreateTopic 应先调用 ValidateTopic，否则客户端会把不合法的请求当成无害的重复创建。")
	check.Is(t, broker.CreateTopic("orders", 3), queue.ErrTopicAlreadyExists,
		"The topic exists. Creating it again would lose its messages.", "这个 Topic 已经存在。再建一次会丢掉它的消息。")
	check.Equal(t, slices.Sorted(slices.Values(opened)), "[orders-0 orders-1]",
		"CreateTopic calls openLog once for each partition, and only after its checks. "+
			"Otherwise two logs write to the same files in stage 3.",
		"CreateTopic 应在检查通过之后，才为每个分区调用一次 openLog，否则到了第 3 阶段，两份日志会写同一组文件。")
	for tp, want := range logs {
		got, err := broker.Log(tp)
		check.True(t, got == want,
			"Log must return what openLog returned for that partition, or messages go to the wrong files.",
			"Log 返回的应是 openLog 为该分区打开的那份日志，否则消息会写错文件。",
			check.Want("the log from openLog / openLog 返回的日志"), tp, err)
	}
	check.Is(t, broker.CreateTopic("broken", 1), errDiskFull,
		"CreateTopic must return the error of openLog, or the operator cannot find the cause.",
		"CreateTopic 应返回 openLog 的错误，否则运维人员查不出原因。")
}

func TestSend(t *testing.T) {
	broker := queue.NewMemoryBroker()
	check.OK(t, broker.CreateTopic("orders", 3))
	producer := queue.NewProducer(broker, &queue.KeyHash{})
	_, _, err := producer.Send(t.Context(), "missing", queue.Message{})
	check.Is(t, err, queue.ErrUnknownTopicOrPartition, "A message to an unknown topic would be lost silently.",
		"发往不存在的 Topic 的消息会悄悄丢失。")

	key := []byte("alice")
	tp := queue.TopicPartition{Topic: "orders", Partition: (&queue.KeyHash{}).Partition(key, 3)}
	changed := broker.Changed()
	for i, timestamp := range []int64{0, 1} {
		partition, offset, err := producer.Send(t.Context(), "orders", queue.Message{Key: key, Timestamp: timestamp})
		check.OK(t, err)
		check.Equal(t, fmt.Sprint(partition, offset), fmt.Sprint(tp.Partition, i),
			"Send must use the partitioner and return the partition and offset, or a key loses its order "+
				"and the caller its position.", "Send 应使用分区器，并返回分区号和 offset，否则同一个 key 无法保序，调用方也不知道消息在哪。")
	}
	stored, err := broker.Read(tp, 0, 2)
	check.OK(t, err)
	check.Equal(t, len(stored), 2, "Send must store each message, or it is lost silently.", "Send 应保存每条消息，否则它会悄悄丢失。")
	check.True(t, time.Since(time.UnixMilli(stored[0].Timestamp)).Abs() < time.Hour && stored[1].Timestamp == 1,
		"Send must replace only a zero Timestamp, with Unix milliseconds, or retention uses a wrong time.",
		"Send 只应把为 0 的 Timestamp 换成当前的毫秒时间戳，否则保留策略会用错时间。",
		check.Want("the current time, then 1 / 当前时间，然后是 1"), stored[0].Timestamp, stored[1].Timestamp)
	select {
	case <-changed:
	default:
		check.True(t, false, "Send must write with Broker.Append, or waiting consumers are not woken.",
			"Send 应通过 Broker.Append 写入，否则等待中的消费者不会被唤醒。")
	}
}

func TestSendUsesPartitioner(t *testing.T) {
	broker := queue.NewMemoryBroker()
	check.OK(t, broker.CreateTopic("orders", 3))
	check.SendContract(t, func(p queue.Partitioner) queue.Producer { return queue.NewProducer(broker, p) })
}

func TestSendReportsFailedAppend(t *testing.T) {
	_, _, err := queue.NewProducer(check.BrokenOrders(t), &queue.KeyHash{}).Send(t.Context(), "orders", queue.Message{})
	check.Is(t, err, queue.ErrCorruptMessage, "Send must return the log's error, or the message is lost silently.",
		"Send 应返回日志的错误，否则消息会悄悄丢失。")
}

func TestClients(t *testing.T) {
	broker := queue.NewMemoryBroker()
	check.OK(t, broker.CreateTopic("orders", 3))
	check.ClientContract(t, queue.NewProducer(broker, &queue.KeyHash{}),
		func(tp queue.TopicPartition) queue.Consumer { return queue.NewConsumer(broker, tp) })
}

// racingLog runs a function after the first Read has computed its result.
//
// racingLog 在第一次 Read 得出结果之后、返回之前，运行一个函数。
type racingLog struct {
	queue.MemoryLog
	once      sync.Once
	afterRead func()
}

func (l *racingLog) Read(offset int64, limit int) ([]queue.Message, error) {
	defer l.once.Do(l.afterRead)
	return l.MemoryLog.Read(offset, limit)
}

func TestClientsDoNotMissWakeup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &racingLog{}
		broker := queue.NewBroker(func(queue.TopicPartition) (queue.Log, error) { return log, nil })
		check.OK(t, broker.CreateTopic("orders", 1))
		tp := queue.TopicPartition{Topic: "orders"}
		log.afterRead = func() { _, _ = broker.Append(tp, check.Messages("a")) }
		// The clock of synctest advances only while all goroutines are blocked.
		// synctest 的时钟只在所有 goroutine 都阻塞时才前进。
		start := time.Now()
		_, err := queue.NewConsumer(broker, tp).Poll(check.Context(t), 1)
		check.True(t, err == nil && time.Since(start) == 0,
			"A message arrived between the read and the wait, and the consumer missed the wakeup. "+
				"It is not delivered until the next one arrives.", "消息恰好在“读完”和“开始等待”之间到达，消费者错过了唤醒。这条消息要等下一条到来才会被投递。",
			check.Want("no wait and no error / 不等待，也不报错"), "waited/等待了", time.Since(start), "error/错误:", err)
	})
}

func TestClientsWaitForOwnPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := queue.NewMemoryBroker()
		check.OK(t, broker.CreateTopic("orders", 2))
		own := queue.TopicPartition{Topic: "orders"}
		other := queue.TopicPartition{Topic: "orders", Partition: 1}
		time.AfterFunc(time.Second, func() { _, _ = broker.Append(other, check.Messages("other")) })
		time.AfterFunc(2*time.Second+time.Microsecond, func() { _, _ = broker.Append(own, check.Messages("a")) })
		start := time.Now()
		messages, err := queue.NewConsumer(broker, own).Poll(check.Context(t), 1)
		check.Equal(t, []any{check.Entries(messages), err, time.Since(start)}, "[[0:a] <nil> 2.000001s]",
			"An append to another partition wakes Poll too. It must then wait on a new Changed channel, "+
				"without a timer. Otherwise the caller gets an empty result, or its message late.",
			"别的分区有写入时，Poll 也会被唤醒。这时应重新调用 Changed 接着等，不要用定时器，否则调用方会拿到空结果，或者晚收到消息。")
	})
}

func TestPartitionersUnderLoad(t *testing.T) {
	var hash queue.KeyHash
	check.Equal(t, hash.Partition([]byte{}, 7), hash.Partition([]byte{}, 7),
		"Only a nil key rotates. An empty key is a key, and its messages must stay in order.",
		"只有 key 为 nil 才轮流发送。空 key 也是 key，它的消息同样要保序。")
	var robin queue.RoundRobin
	var counts [4]atomic.Int32
	check.Concurrently(4, func(int) {
		for range 10_000 {
			counts[robin.Partition(nil, 4)].Add(1)
		}
	})
	for p := range counts {
		check.Equal(t, counts[p].Load(), 10_000,
			"Concurrent producers must still use each partition in turn, or the load is uneven.",
			"多个生产者并发调用时，也应轮流使用各分区，否则负载不均。")
	}

	err := check.Overlap(4, func(worker int) error {
		key := fmt.Append(nil, "alice-", worker)
		if got, want := hash.Partition(key, 1000), (&queue.KeyHash{}).Partition(key, 1000); got != want {
			return fmt.Errorf("%s: %d != %d", key, got, want)
		}
		return nil
	})
	check.Is(t, err, nil,
		"Concurrent calls sent a key to another partition, which breaks its order. Do they share one hash.Hash?",
		"并发调用时，同一个 key 被发到了别的分区，顺序无法保证。是不是共用了同一个 hash.Hash？")
}

func TestLogUnderLoad(t *testing.T) {
	var log queue.MemoryLog
	messages := make([]queue.Message, 5000)
	var bases [4][5]int64
	check.Concurrently(4, func(worker int) {
		for i := range 5 {
			bases[worker][i], _ = log.Append(messages)
			_, end := log.Offsets()
			_, _ = log.Read(end-1, 1)
		}
	})
	_, end := log.Offsets()
	distinct := slices.Compact(slices.Sorted(slices.Values(slices.Concat(
		bases[0][:], bases[1][:], bases[2][:], bases[3][:]))))
	check.Equal(t, fmt.Sprint(end, len(distinct)), "100000 20",
		"Concurrent appends lost messages or got the same offset. Is the whole Append under one lock?",
		"并发追加丢了消息，或拿到了相同的 offset。整个 Append 都在同一把锁里吗？")
}

func TestBrokerUnderLoad(t *testing.T) {
	broker := queue.NewMemoryBroker()
	check.Concurrently(4, func(worker int) {
		for i := range 100 {
			name := fmt.Sprint(worker, "-", i)
			_ = broker.CreateTopic(name, 1)
			clear(broker.Topics())
			_, _ = broker.Log(queue.TopicPartition{Topic: name})
		}
	})
	check.Equal(t, len(broker.Topics()), 400,
		"Topics were lost. Their messages become unreachable. Is the map locked, and does Topics return a new one?",
		"有 Topic 丢失了。其中的消息再也读不到。map 加锁了吗？Topics 返回的是新的 map 吗？")
}
