package stage05

import (
	"context"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/course/checks/check"
	"minikafka/course/checks/grouptest"
	"minikafka/course/checks/nettest"
	"minikafka/course/client"
	"minikafka/course/group"
	"minikafka/course/queue"
)

func orders(p int32) queue.TopicPartition { return queue.TopicPartition{Topic: "orders", Partition: p} }

func offsetsFile(t *testing.T) string { return filepath.Join(t.TempDir(), "offsets") }

func produce(t *testing.T, broker *queue.Broker, p int32, values ...string) {
	_, err := broker.Append(orders(p), check.Messages(values...))
	check.OK(t, err)
}

func TestOffsetStoreExample(t *testing.T) {
	path := offsetsFile(t)
	store, err := group.OpenOffsetStore(path)
	check.OK(t, err)
	const committed = "map[a:map[orders-0:5 orders-1:2] b:map[orders-0:7]]"
	for _, c := range []struct {
		group   string
		offsets group.Offsets
		want    string
	}{
		{"a", group.Offsets{orders(0): 9, orders(1): 2}, "map[a:map[orders-0:9 orders-1:2]]"},
		{"b", group.Offsets{orders(0): 7}, "map[a:map[orders-0:9 orders-1:2] b:map[orders-0:7]]"},
		{"a", group.Offsets{orders(0): 5}, committed},
	} {
		check.OK(t, store.Commit(c.group, c.offsets))
		check.Step(t, fmt.Sprintf("Commit(%s, %v), then All()", c.group, c.offsets), fmt.Sprint(store.All()), c.want,
			"Commit replaces only the offsets that it names, even with lower ones. "+
				"Otherwise a group resumes at a wrong offset.",
			"Commit 只替换它提到的那些 offset，新值更小也一样，否则组会从错误的 offset 继续。")
	}
	check.OK(t, store.Commit("a", group.Offsets{orders(0): 100, orders(1): 100}))
	check.OK(t, store.Close())
	info, err := os.Stat(path)
	check.OK(t, err)
	check.OK(t, os.Truncate(path, max(0, info.Size()-2)))
	store, err = group.OpenOffsetStore(path)
	check.OK(t, err)
	defer store.Close()
	check.Step(t, "OpenOffsetStore after a crash in record 4, then All()", fmt.Sprint(store.All()), committed,
		"OpenOffsetStore must replay the complete records and nothing else, or groups skip or repeat messages.",
		"OpenOffsetStore 应重放所有完整的记录，残缺的那条整个作废，否则各个组会漏掉或重复消息。")
}

func TestOffsetStore(t *testing.T) {
	path := offsetsFile(t)
	open := func() *group.OffsetStore {
		store, err := group.OpenOffsetStore(path)
		check.Is(t, err, nil,
			"OpenOffsetStore must read every record that Commit wrote, even with a space or newline in the group name, "+
				"and truncate an incomplete last record from the file. Otherwise the broker cannot start.",
			"OpenOffsetStore 要能读回 Commit 写下的每条记录（组名里可能有空格和换行），"+
				"并把末尾残缺的记录从文件里截掉，否则 Broker 无法启动。")
		return store
	}
	read := func() []byte {
		data, err := os.ReadFile(path)
		check.OK(t, err)
		return data
	}
	store := open()
	check.OK(t, store.Commit("a", group.Offsets{orders(0): 9, orders(1): 2}))
	check.OK(t, store.Commit("b \n", group.Offsets{orders(0): 7}))
	check.OK(t, store.Commit("a", group.Offsets{orders(0): 5}))
	store.All()["a"][orders(0)] = 99
	want := map[string]group.Offsets{"a": {orders(0): 5, orders(1): 2}, "b \n": {orders(0): 7}}
	check.Equal(t, store.All(), want,
		"Groups are independent, the last commit counts, and All returns a copy. "+
			"Otherwise a group resumes at a wrong offset.",
		"各组互不影响，以最后一次提交为准，而且 All 返回的是拷贝，否则组会从错误的 offset 继续。")
	intact := len(read())
	check.OK(t, store.Commit("a", group.Offsets{orders(0): 100, orders(1): 100}))
	data := read()
	check.OK(t, store.Close())

	for _, size := range []int{intact, intact + 1, (intact + len(data)) / 2, len(data) - 2} {
		check.Arguments(t, "file cut to %d of %d bytes", size, len(data))
		check.OK(t, os.WriteFile(path, data[:size], 0o644))
		store = open()
		check.Equal(t, store.All(), want,
			"A restart must restore all complete commits and nothing else, or groups skip or repeat messages.",
			"重启后应恢复所有完整的提交，残缺的那次整个作废，否则各个组会漏掉或重复消息。")
		check.OK(t, store.Commit("c", group.Offsets{orders(0): 1}))
		check.OK(t, store.Close())
		store = open()
		check.Equal(t, store.All()["c"][orders(0)], 1,
			"A commit that follows a torn write was lost. The group would repeat messages.", "残缺记录之后的新提交丢失了。这个组会重复消费。")
		check.OK(t, store.Close())
	}
}

func TestOffsetStoreCopiesOffsets(t *testing.T) {
	store, err := group.OpenOffsetStore(offsetsFile(t))
	check.OK(t, err)
	defer store.Close()
	offsets := group.Offsets{orders(0): 1}
	check.OK(t, store.Commit("a", offsets))
	offsets[orders(0)] = 99
	check.Equal(t, store.All()["a"], "map[orders-0:1]",
		"Commit must not keep the caller's map. When the caller reuses it, an uncommitted offset takes effect.",
		"Commit 不能留着调用方的 map。调用方一复用它，没提交过的 offset 就生效了。")
}

func TestOffsetStoreReportsErrors(t *testing.T) {
	path := offsetsFile(t)
	store, err := group.OpenOffsetStore(path)
	check.OK(t, err)
	check.OK(t, store.Commit("a", group.Offsets{orders(0): 1}))
	check.OK(t, store.Close())
	err = store.Commit("a", group.Offsets{orders(0): 2})
	check.True(t, err != nil && store.All()["a"][orders(0)] == 1,
		"A Commit that cannot write must fail and change nothing, or a restart loses an acknowledged commit.",
		"写不进文件的 Commit 应当报错且不生效，否则重启后会丢掉已确认的提交。",
		check.Want("an error, and still offset 1 / 返回错误，offset 仍为 1"), err)
	for _, unusable := range []string{filepath.Join(path, "below a file"), filepath.Join(path+"-missing", "offsets")} {
		store, err := group.OpenOffsetStore(unusable)
		check.True(t, err != nil || store != nil && store.Commit("a", group.Offsets{orders(0): 1}) == nil,
			"OpenOffsetStore must fail unless it can use the file, or the broker starts and rejects every commit.",
			"文件不可用时 OpenOffsetStore 应当报错，否则 Broker 能启动，却拒绝所有提交。",
			check.Want("an error, or a store that can commit / 返回错误，或能正常提交"), unusable)
	}
}

func TestOffsetStoreIsSafeForConcurrentUse(t *testing.T) {
	path := offsetsFile(t)
	store, err := group.OpenOffsetStore(path)
	check.OK(t, err)
	const (
		en = "Concurrent commits overwrote each other, so groups lose their progress. Commit and All need the lock."
		zh = "并发的提交相互覆盖了，各个组会丢掉进度。Commit 和 All 都要加锁。"
	)
	var commits atomic.Int32
	check.Is(t, check.Overlap(4, func(int) error {
		n := commits.Add(1)
		if n < 100 { // Later copies would be slow; 再往后，拷贝就太慢了
			store.All()
		}
		return store.Commit(fmt.Sprint(n), group.Offsets{orders(0): 1})
	}), nil, en, zh)
	check.OK(t, store.Close())
	store, err = group.OpenOffsetStore(path)
	check.Is(t, err, nil, en, zh)
	defer store.Close()
	check.Equal(t, len(store.All()), commits.Load(), en, zh)
}

// poll reads n messages and returns the last batch. Poll may return fewer messages than its limit.
//
// poll 读取 n 条消息，返回最后一批。Poll 返回的条数可以少于 limit。
func poll(t *testing.T, c *group.Consumer, n int, want string, en, zh string) (last group.Batch) {
	t.Helper()
	var messages []queue.Message
	for len(messages) < n {
		b, err := c.Poll(check.Context(t), n-len(messages))
		check.Is(t, err, nil, en, zh)
		check.True(t, len(b.Messages) > 0 && len(b.Messages) <= n-len(messages),
			"Poll must return between 1 and limit messages, or the caller spins or is overloaded.",
			"Poll 应返回 1 到 limit 条消息，否则调用方会空转或过载。",
			check.Want("1 to limit messages / 1 到 limit 条消息"), len(b.Messages))
		messages = append(messages, b.Messages...)
		last = b
	}
	check.Equal(t, check.Entries(messages), want, en, zh)
	return last
}

func TestConsumerExample(t *testing.T) {
	broker := nettest.Orders(t)
	produce(t, broker, 1, "a", "b", "c", "d", "e")
	transport, coordinator := grouptest.Direct(t, broker)
	session := assignedSession(transport, 1)
	c := group.NewConsumer(session)
	committed := func() string { return fmt.Sprint("committed ", coordinator.Committed()["billing"]) }
	pollTwo := func(call, want, en, zh string) (b group.Batch) {
		t.Helper()
		var messages []queue.Message
		for range 2 { // Poll may return one message at a time; Poll 可以一次只返回一条
			if len(messages) < 2 {
				var err error
				b, err = c.Poll(check.Context(t), 2-len(messages))
				check.OK(t, err)
				messages = append(messages, b.Messages...)
			}
		}
		check.Step(t, call, fmt.Sprint(check.Entries(messages), "; ", committed()), want, en, zh)
		return b
	}
	b := pollTwo("Poll(2)", "[0:a 1:b]; committed map[]",
		"Poll returns at most limit messages from the start, and commits nothing. Otherwise a crash loses messages.",
		"Poll 从头返回至多 limit 条消息，而且不提交，否则崩溃会丢消息。")
	check.OK(t, c.Ack(check.Context(t), b))
	check.Step(t, "Ack", committed(), "committed map[orders-1:2]",
		"Ack commits the offset of the batch's last message plus 1, or a restart repeats or skips messages.",
		"Ack 提交的是这一批最后一条消息的 offset 加 1，否则重启之后会重复或漏掉消息。")
	pollTwo("Poll(2)", "[2:c 3:d]; committed map[orders-1:2]",
		"Poll continues after the last message that it returned, and commits nothing. "+
			"Otherwise messages are skipped or repeated.",
		"Poll 从上次返回的最后一条之后继续，而且不提交，否则消息会被漏掉或重复。")
	check.OK(t, session.Leave(check.Context(t)))
	pollTwo("Poll(2) after a rebalance", "[2:c 3:d]; committed map[orders-1:2]",
		"After a join, Poll returns to the committed offset, or unacknowledged messages are lost.",
		"重新加入之后，Poll 应回到已提交的 offset，否则未确认的消息会丢失。")
}

func TestConsumerResumesAfterRestart(t *testing.T) {
	broker := nettest.Orders(t)
	produce(t, broker, 1, "a", "b", "c", "d", "e")
	path := offsetsFile(t)
	s, _ := grouptest.Start(t, broker, path)
	c := group.NewConsumer(grouptest.Session(t, s, "billing"))
	b := poll(t, c, 2, "[0:a 1:b]",
		"A new group starts at the beginning. Otherwise it misses the existing messages.", "新的组应从头开始，否则它会漏掉已有的消息。")
	check.OK(t, c.Ack(check.Context(t), b))
	poll(t, c, 2, "[2:c 3:d]",
		"Poll must continue after the last batch, or messages are skipped or repeated.", "Poll 应接着上一批继续，否则消息会被漏掉或重复。")
	s.Stop()

	s, _ = grouptest.Start(t, broker, path)
	poll(t, group.NewConsumer(grouptest.Session(t, s, "billing")), 1, "[2:c]",
		"The group must resume at the first unacknowledged message. Commit the next offset, and only in Ack. "+
			"Otherwise a restart duplicates or loses messages.",
		"应从第一条未确认的消息继续。提交的是“下一条”的 offset，而且只在 Ack 中提交，否则重启之后消息会重复或丢失。")
	c = group.NewConsumer(grouptest.Session(t, s, "shipping"))
	poll(t, c, 1, "[0:a]", "Another group must get all messages, or one application takes messages from another.",
		"另一个组应收到全部消息，否则一个应用会抢走另一个应用的消息。")
}

func TestConsumerServesAllPartitions(t *testing.T) {
	broker := nettest.Orders(t)
	s, _ := grouptest.Start(t, broker, offsetsFile(t))
	c := group.NewConsumer(grouptest.Session(t, s, "billing"))
	seen := map[int32]bool{}
	for polls := 0; len(seen) < 3 || polls < 20; polls++ {
		check.True(t, polls < 100,
			"A busy partition starves the others. Their messages are never processed.", "繁忙的分区饿死了其他分区。那些分区的消息永远得不到处理。",
			check.Want("all 3 partitions within 100 polls / 100 次 Poll 之内读到全部 3 个分区"), seen)
		for p := range int32(3) {
			produce(t, broker, p, "a")
		}
		b, err := c.Poll(check.Context(t), 1)
		check.OK(t, err)
		seen[b.Partition] = true
	}
}

func TestConsumerStaleAckIsRejected(t *testing.T) {
	ctx := check.Context(t)
	broker := nettest.Orders(t)
	produce(t, broker, 0, "a", "b")
	s, coordinator := grouptest.Start(t, broker, offsetsFile(t))
	session := grouptest.Session(t, s, "billing")
	c := group.NewConsumer(session)
	stale := poll(t, c, 1, "[0:a]",
		"A new group starts at the beginning. Otherwise it misses the existing messages.", "新的组应从头开始，否则它会漏掉已有的消息。")

	// A second member comes and goes while the batch is being processed.
	// 这一批还在处理，第二个成员加入又离开了。
	other := grouptest.Session(t, s, "billing")
	var wg sync.WaitGroup
	wg.Go(func() { _, _ = other.Join(ctx) })
	check.Eventually(
		t, func() bool { return coordinator.Describe("billing").Members == 2 },
		"No second member. The group cannot share its load.", "第二个成员没能加入。这个组无法分担负载。",
	)
	_, err := session.Join(ctx)
	check.OK(t, err)
	wg.Wait()
	check.OK(t, other.Leave(ctx))

	poll(t, c, 2, "[0:a 1:b]",
		"After a rebalance, Poll must rejoin and return to the committed offset, or unacknowledged messages are lost.",
		"Rebalance 之后，Poll 应重新加入组，并回到已提交的 offset，否则未确认的消息会丢失。")
	check.Is(t, c.Ack(ctx, stale), queue.ErrIllegalGeneration,
		"Ack must commit as b.Membership, not as the current one, and return the coordinator's error. "+
			"Otherwise an old batch moves the offset of the new owner backwards.",
		"Ack 应以 b.Membership 而不是当前的身份提交，并返回协调器的错误，否则旧批次会让新主人提交的 offset 倒退。")
}

func TestConsumerAckSendsOneRequest(t *testing.T) {
	transport, _ := grouptest.Direct(t, trimmedOrders(t))
	session := assignedSession(transport, 0)
	c := group.NewConsumer(session)
	b, err := c.Poll(check.Context(t), 1)
	check.OK(t, err)
	check.OK(t, session.Leave(check.Context(t)))
	var sent []string
	transport.Fault = func(req kmsg.Request) error {
		sent = append(sent, kmsg.NameForKey(req.Key()))
		return nil
	}
	_ = c.Ack(check.Context(t), b)
	check.Equal(t, sent, "[OffsetCommit]",
		"A rejected Ack neither retries nor rejoins, because the partition may have a new owner.",
		"Ack 被拒绝后既不重试，也不重新加入，因为这个分区可能已经换了主人。")
}

// assignedSession returns a session whose member gets the given partitions.
//
// assignedSession 返回一个会话，它的成员会分到指定的分区。
func assignedSession(transport *nettest.Direct, partitions ...int32) *group.Session {
	assign := func(owned map[string][]int32, _ int32) map[string][]int32 {
		for id := range owned {
			owned[id] = partitions
		}
		return owned
	}
	return &group.Session{
		Client: client.New(transport), Group: "billing", Topic: "orders",
		Assignor: &group.Assignor{Name: "fixed", Assign: assign},
	}
}

// trimmedOrders has messages a to d in each partition, but retention has deleted a from partition 1.
//
// trimmedOrders 的每个分区都有消息 a 到 d，但分区 1 的 a 已被保留策略删除。
func trimmedOrders(t *testing.T) *queue.Broker {
	broker := queue.NewBroker(func(tp queue.TopicPartition) (queue.Log, error) {
		return &check.TrimmedLog{Start: int64(tp.Partition % 2)}, nil
	})
	check.OK(t, broker.CreateTopic("orders", 3))
	for p := range int32(3) {
		produce(t, broker, p, "a", "b", "c", "d")
	}
	return broker
}

func TestConsumerStartsAtLogStart(t *testing.T) {
	transport, coordinator := grouptest.Direct(t, trimmedOrders(t))
	c := group.NewConsumer(assignedSession(transport, 1))
	poll(t, c, 1, "[1:b]",
		"Without a commit, Poll starts at the partition's start offset. Offset 0 may be deleted. "+
			"Every fetch from there would fail.",
		"没有提交过时，应从该分区的起始 offset 开始，offset 0 可能已被删除。从那里拉取会一直失败。")
	b := poll(t, c, 2, "[2:c 3:d]", "Poll must rejoin only if necessary, or it repeats unacknowledged messages.",
		"Poll 只应在必要时重新加入，否则会重复返回还没确认的消息。")
	check.OK(t, c.Ack(check.Context(t), b))
	check.Equal(t, coordinator.Committed()["billing"], "map[orders-1:4]",
		"Ack must commit the offset after the batch, for its partition only, or messages are skipped or repeated.",
		"Ack 只应为该批次的分区提交它之后的那个 offset，否则会漏掉或重复消息。")
}

func TestConsumerReturnsWholeFetch(t *testing.T) {
	transport, _ := grouptest.Direct(t, trimmedOrders(t))
	b, err := group.NewConsumer(assignedSession(transport, 0)).Poll(check.Context(t), math.MaxInt)
	check.OK(t, err)
	check.Equal(t, check.Entries(b.Messages), "[0:a 1:b 2:c 3:d]",
		"Poll returns all that it has fetched, up to limit. Otherwise a backlog is fetched again and again.",
		"拉到的消息不超过 limit 条时，Poll 应全部返回，否则积压的消息会被反复拉取。")
}

func TestConsumerWaits(t *testing.T) {
	for _, assigned := range [][]int32{nil, {1}} {
		check.Arguments(t, "assigned=%v", assigned)
		synctest.Test(t, func(t *testing.T) {
			broker := nettest.Orders(t)
			produce(t, broker, 0, "not assigned")
			transport, coordinator := grouptest.Direct(t, broker)
			transport.Fault = nettest.LimitRate(5000)
			c := group.NewConsumer(assignedSession(transport, assigned...))
			const longerThanSession = 35*time.Second + time.Microsecond
			ctx, cancel := context.WithTimeout(t.Context(), longerThanSession)
			defer cancel()
			_, err := c.Poll(ctx, 1)
			check.Is(t, err, context.DeadlineExceeded,
				"Without a message in its own partitions, Poll must wait until ctx is done. A busy loop wastes the CPU.",
				"自己的分区里没有消息时，Poll 应一直等到 ctx 结束，而且不能空转，空转会耗尽 CPU。")
			check.Equal(t, coordinator.Describe("billing"), "{Stable 1 1}",
				"Poll must send heartbeats while it waits, or an idle group rebalances again and again.",
				"Poll 等待期间也要发心跳，否则空闲的组会反复 Rebalance。")
			if assigned == nil {
				return
			}
			time.AfterFunc(time.Second, func() { _, _ = broker.Append(orders(1), check.Messages("a")) })
			poll(t, c, 1, "[0:a]", "A waiting Poll must notice a new message within seconds, or delivery is late.",
				"等待中的 Poll 应在几秒之内发现新消息，否则投递会严重延迟。")
		})
	}
}

func TestConsumerSurvivesFailedRequest(t *testing.T) {
	nettest.FailEachRequest(func(fault func(kmsg.Request) error, failed func() string) {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			transport, _ := grouptest.Direct(t, trimmedOrders(t))
			session := assignedSession(transport, 0)
			c := group.NewConsumer(session)
			poll(t, c, 1, "[0:a]", "A new group starts at the beginning. Otherwise it misses the existing messages.",
				"新的组应从头开始，否则它会漏掉已有的消息。")
			// The member loses its membership, and gets partition 1 when it joins again.
			// 成员失去了资格，重新加入后会分到分区 1。
			check.OK(t, session.Leave(ctx))
			session.Assignor = assignedSession(transport, 1).Assignor
			transport.Fault = fault
			b, err := c.Poll(ctx, 1)
			if failed() != "" {
				check.Is(t, err, nettest.ErrInjected,
					"Poll must return the error of a failed "+failed()+", or no one learns of an outage.",
					failed()+" 失败时 Poll 应返回该错误，否则应用永远不知道出了故障。")
				b, err = c.Poll(ctx, 1)
			}
			check.Equal(t, []any{b.Partition, check.Entries(b.Messages), err}, "[1 [1:b] <nil>]",
				"After a failed "+failed()+", the next Poll must finish the join, or it reads from wrong positions.",
				failed()+" 失败之后，下一次 Poll 应完成加入的过程，否则会从错误的位置读。")
			transport.Fault = func(kmsg.Request) error { return nettest.ErrInjected }
			check.Is(t, c.Ack(ctx, b), nettest.ErrInjected,
				"Ack must report a failed commit, or progress is lost silently.",
				"提交失败时 Ack 应当报错，否则进度会悄悄丢失。")
		})
	})
}
