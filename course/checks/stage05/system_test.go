package stage05

import (
	"context"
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

// runGroup checks that two members of a real client share a topic and commit its offsets.
//
// runGroup 检查真实客户端的两个成员能否分摊一个 Topic，并提交 offset。
func runGroup(t *testing.T, member func(ctx context.Context, address string)) {
	check.AllowSlowSteps(check.Timeout)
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
	}, "Two real clients did not form a stable group. Applications could not share a topic.",
		"两个真实客户端没能组成稳定的组。应用将无法分摊一个 Topic。")
	for p := range int32(3) {
		produce(t, broker, p, "a", "b")
	}
	check.Eventually(t, func() bool {
		offsets := coordinator.Committed()["billing"]
		return offsets[orders(0)] == 2 && offsets[orders(1)] == 2 && offsets[orders(2)] == 2
	}, "The group did not consume and commit all partitions. Messages stay unprocessed, or repeat after a restart.",
		"这个组没有消费并提交所有分区。消息会无人处理，或在重启后重复。")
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
		config.Consumer.Group.Session.Timeout = time.Minute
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
