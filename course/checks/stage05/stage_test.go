package stage05

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/course/checks/check"
	"minikafka/course/checks/grouptest"
	"minikafka/course/checks/nettest"
	"minikafka/course/group"
	"minikafka/course/queue"
)

func orders(p int32) queue.TopicPartition { return queue.TopicPartition{Topic: "orders", Partition: p} }

func offsetsFile(t *testing.T) string { return filepath.Join(t.TempDir(), "offsets") }

func produce(t *testing.T, broker *queue.Broker, p int32, values ...string) {
	_, err := broker.Append(orders(p), check.Messages(values...))
	check.OK(t, err)
}

func TestAssignRange(t *testing.T) {
	check.Equal(t, group.AssignRange([]string{"c", "a", "b"}, 8), "map[a:[0 1 2] b:[3 4 5] c:[6 7]]",
		"Each partition needs exactly one owner, or it is consumed twice or never.", "每个分区恰好属于一个成员，否则会重复消费或无人消费。")
	few := group.AssignRange([]string{"a", "b"}, 1)
	check.Equal(t, fmt.Sprint(few["a"], few["b"]), "[0] []", "Surplus members stay idle.", "多出来的成员分不到分区。")
}

func TestOffsetStore(t *testing.T) {
	path := offsetsFile(t)
	open := func() *group.OffsetStore {
		store, err := group.OpenOffsetStore(path)
		check.Is(t, err, nil, "After a crash, the broker could not start or lost commits.", "崩溃之后 Broker 无法启动，或丢了提交。")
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
	check.Equal(t, store.All(), want, "Groups are independent, the last commit counts, and All returns a copy.",
		"各组互不影响，以最后一次提交为准，而且 All 返回的是拷贝。")
	intact := len(read())
	check.OK(t, store.Commit("a", group.Offsets{orders(0): 100, orders(1): 100}))
	data := read()
	check.OK(t, store.Close())

	for _, size := range []int{intact, intact + 1, (intact + len(data)) / 2, len(data) - 2} {
		check.OK(t, os.WriteFile(path, data[:size], 0o644))
		store = open()
		check.Equal(t, store.All(), want, "A restart must restore all complete commits and nothing else.",
			"重启后应恢复所有完整的提交，残缺的那次整个作废。")
		check.OK(t, store.Commit("c", group.Offsets{orders(0): 1}))
		check.OK(t, store.Close())
		store = open()
		check.Equal(t, store.All()["c"][orders(0)], 1, "A commit that follows a torn write was lost.", "残缺记录之后的新提交丢失了。")
		check.OK(t, store.Close())
	}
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
			"Poll must return between 1 and limit messages.", "Poll 应返回 1 到 limit 条消息。", len(b.Messages))
		messages = append(messages, b.Messages...)
		last = b
	}
	check.Equal(t, check.Entries(messages), want, en, zh)
	return last
}

func TestConsumerResumesAfterRestart(t *testing.T) {
	broker := nettest.Orders(t)
	produce(t, broker, 1, "a", "b", "c", "d", "e")
	path := offsetsFile(t)
	s, _ := grouptest.Start(t, broker, path)
	c := group.NewConsumer(grouptest.Session(t, s, "billing"))
	b := poll(t, c, 2, "[0:a 1:b]", "A new group starts at the beginning.", "新的组应从头开始。")
	check.OK(t, c.Ack(check.Context(t), b))
	poll(t, c, 2, "[2:c 3:d]", "Poll must continue after the last batch.", "Poll 应接着上一批继续。")
	s.Stop()

	s, _ = grouptest.Start(t, broker, path)
	poll(t, group.NewConsumer(grouptest.Session(t, s, "billing")), 1, "[2:c]",
		"The group must resume at the first unacknowledged message. Commit the next offset, and only in Ack.",
		"应从第一条未确认的消息继续。提交的是“下一条”的 offset，而且只在 Ack 中提交。")
	c = group.NewConsumer(grouptest.Session(t, s, "shipping"))
	poll(t, c, 1, "[0:a]", "Another group must get all messages.", "另一个组应收到全部消息。")
}

func TestConsumerServesAllPartitions(t *testing.T) {
	broker := nettest.Orders(t)
	s, _ := grouptest.Start(t, broker, offsetsFile(t))
	c := group.NewConsumer(grouptest.Session(t, s, "billing"))
	seen := map[int32]bool{}
	for polls := 0; len(seen) < 3; polls++ {
		check.True(t, polls < 100, "A busy partition starves the others.", "繁忙的分区饿死了其他分区。", seen)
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
	stale := poll(t, c, 1, "[0:a]", "A new group starts at the beginning.", "新的组应从头开始。")

	// A second member comes and goes while the batch is being processed.
	// 这一批还在处理，第二个成员加入又离开了。
	other := grouptest.Session(t, s, "billing")
	var wg sync.WaitGroup
	wg.Go(func() { _, _ = other.Join(ctx) })
	check.Eventually(
		t, func() bool { return coordinator.Describe("billing").Members == 2 }, "No second member.", "第二个成员没能加入。",
	)
	_, err := session.Join(ctx)
	check.OK(t, err)
	wg.Wait()
	check.OK(t, other.Leave(ctx))

	poll(t, c, 2, "[0:a 1:b]", "After a rebalance, Poll must rejoin and return to the committed offset.",
		"Rebalance 之后，Poll 应重新加入组，并回到已提交的 offset。")
	check.Is(t, c.Ack(ctx, stale), queue.ErrIllegalGeneration,
		"A batch from an old generation was acknowledged. It could move the offset of the new owner backwards.",
		"旧 Generation 的批次被确认了，这可能让新主人提交的 offset 倒退。")
}

// runGroup checks that two members of a real client share a topic and commit its offsets.
//
// runGroup 检查真实客户端的两个成员能否分摊一个 Topic，并提交 offset。
func runGroup(t *testing.T, member func(ctx context.Context, address string)) {
	broker := nettest.Orders(t)
	s, coordinator := grouptest.Start(t, broker, offsetsFile(t))
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	for range 2 {
		wg.Go(func() { member(ctx, s.Address) })
	}
	check.Eventually(t, func() bool {
		d := coordinator.Describe("billing")
		return d.State == group.Stable && d.Members == 2
	}, "Two real clients did not form a stable group.", "两个真实客户端没能组成稳定的组。")
	for p := range int32(3) {
		produce(t, broker, p, "a", "b")
	}
	check.Eventually(t, func() bool {
		offsets := coordinator.Committed()["billing"]
		return offsets[orders(0)] == 2 && offsets[orders(1)] == 2 && offsets[orders(2)] == 2
	}, "The group did not consume and commit all partitions.", "这个组没有消费并提交所有分区。")
}

func TestRealClientFranz(t *testing.T) {
	runGroup(t, func(ctx context.Context, address string) {
		c := nettest.Franz(t, address, kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"),
			kgo.HeartbeatInterval(100*time.Millisecond), kgo.DisableAutoCommit())
		var processed []*kgo.Record
		for ctx.Err() == nil {
			short, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
			processed = append(processed, c.PollFetches(short).Records()...)
			cancel()
			if c.CommitRecords(ctx, processed...) == nil { // A commit can fail during a rebalance; Rebalance 期间提交可能失败
				processed = nil
			}
		}
	})
}

type markAll struct{}

func (markAll) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (markAll) Cleanup(sarama.ConsumerGroupSession) error { return nil }
func (markAll) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for m := range claim.Messages() {
		session.MarkMessage(m, "")
	}
	return nil
}

func TestRealClientSarama(t *testing.T) {
	runGroup(t, func(ctx context.Context, address string) {
		config := sarama.NewConfig()
		config.Consumer.Offsets.Initial = sarama.OffsetOldest
		config.Consumer.Offsets.AutoCommit.Interval = 100 * time.Millisecond
		config.Consumer.Group.Heartbeat.Interval = 100 * time.Millisecond
		config.Consumer.Group.Session.Timeout = check.Timeout
		c, err := sarama.NewConsumerGroup([]string{address}, "billing", config)
		if err != nil {
			t.Error(err)
			return
		}
		defer c.Close()
		for queue.Sleep(ctx, 10*time.Millisecond) {
			if err := c.Consume(ctx, []string{"orders"}, markAll{}); err != nil {
				t.Log(err)
			}
		}
	})
}
