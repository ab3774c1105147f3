package stage09

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/course/batch"
	"minikafka/course/checks/check"
	"minikafka/course/checks/clustertest"
	"minikafka/course/checks/nettest"
	"minikafka/course/client"
	"minikafka/course/queue"
	"minikafka/course/replica"
)

// faultTest writes to partition 0 and remembers the acknowledged entries.
//
// faultTest 向分区 0 写入，并记下得到确认的消息。
type faultTest struct {
	*clustertest.Cluster
	t            *testing.T
	acknowledged []string
}

// tryWrite sends a value to one node with acks=all.
//
// tryWrite 以 acks=all 向一个节点发送一条消息。
func (f *faultTest) tryWrite(node int32, value string, timeout time.Duration) bool {
	req := client.ProduceRequest(queue.TopicPartition{Topic: "orders"}, batch.Encode(0, check.Messages(value)))
	req.TimeoutMillis = int32(timeout.Milliseconds())
	resp, err := nettest.Client(f.t, f.Address(node)).RoundTrip(check.Context(f.t), req)
	check.OK(f.t, err)
	p := resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0]
	if p.ErrorCode == 0 {
		f.acknowledged = append(f.acknowledged, fmt.Sprintf("%d:%s", p.BaseOffset, value))
	}
	return p.ErrorCode == 0
}

// write retries until one of the nodes acknowledges, and returns that node.
//
// write 反复重试，直到某个节点确认写入，并返回该节点。
func (f *faultTest) write(value string, nodes ...int32) (leader int32) {
	f.t.Helper()
	check.Eventually(f.t, func() bool {
		leader = nodes[0]
		nodes = append(nodes[1:], leader)
		time.Sleep(50 * time.Millisecond)
		return f.tryWrite(leader, value, 5*time.Second)
	}, "The partition did not become writable.", "分区一直没有恢复可写。")
	return leader
}

func (f *faultTest) awaitFullISR(node int32) {
	f.t.Helper()
	f.Await(node, func(m *kmsg.MetadataResponse) bool {
		partitions := clustertest.Partitions(m)
		return len(partitions) > 0 && len(partitions[0].ISR) == 3
	}, "A replica did not rejoin the ISR.", "有副本没能重新加入 ISR。")
}

func (f *faultTest) verify(node int32) {
	f.t.Helper()
	consumer := f.Franz(node, kgo.ConsumeTopics("orders"))
	var entries []string
	last := f.acknowledged[len(f.acknowledged)-1]
	for !slices.Contains(entries, last) {
		for _, r := range nettest.Consume(f.t, consumer, 1) {
			entries = append(entries, fmt.Sprintf("%d:%s", r.Offset, r.Value))
		}
	}
	for _, entry := range f.acknowledged {
		check.True(
			f.t, slices.Contains(entries, entry), "An acknowledged message was lost.", "已确认的消息丢失了。", entry, entries,
		)
	}
}

func others(id int32) []int32 { return []int32{id%3 + 1, (id+1)%3 + 1} }

// failOver injects a fault at a node of the full ISR, and waits until the controller has fenced it.
// If the computer stalls, the ISR can shrink to that node just before the fault. The partition must
// then wait for it, so failOver heals the fault and tries again.
//
// failOver 在 ISR 完整时对一个节点注入故障，并等到它被隔离。如果机器卡顿，ISR 可能恰好在故障之前收缩到只剩这个节点。
// 这时分区理应等它回来，所以 failOver 先解除故障，再试一次。
func (f *faultTest) failOver(node int32, inject, heal func(int32)) {
	f.t.Helper()
	isNode := func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == node }
	for attempt := 1; ; attempt++ {
		for _, observer := range others(node) {
			f.awaitFullISR(observer)
		}
		inject(node)
		m := f.Await(others(node)[0], func(m *kmsg.MetadataResponse) bool {
			return !slices.ContainsFunc(m.Brokers, isNode)
		}, "The failed broker was not fenced.", "发生故障的 Broker 没有被隔离。")
		if !slices.Equal(clustertest.Partitions(m)[0].ISR, []int32{node}) {
			return
		}
		check.True(f.t, attempt < clustertest.Attempts, "Healthy followers left the ISR, so none can take over.",
			"健康的 Follower 被移出了 ISR，没有副本能接任。")
		heal(node)
	}
}

func TestClusterSurvivesKilledLeader(t *testing.T) {
	t.Parallel()
	f := &faultTest{Cluster: clustertest.Start(t, replica.Run), t: t}
	first := f.write("before", 1, 2, 3)
	f.failOver(first, f.Kill, f.Restart)
	second := f.write("during", others(first)...)
	f.Restart(first)
	f.failOver(second, f.Kill, f.Restart)
	f.verify(f.write("after", others(second)...))
}

func TestClusterSurvivesPartitionedLeader(t *testing.T) {
	t.Parallel()
	f := &faultTest{Cluster: clustertest.Start(t, replica.Run), t: t}
	old := f.write("before", 1, 2, 3)
	f.failOver(old, func(node int32) {
		f.Isolate(node)
		check.True(t, !f.tryWrite(node, "split brain", 300*time.Millisecond),
			"An isolated leader acknowledged a write.", "与集群失联的 Leader 确认了写入（脑裂）。")
	}, func(int32) { f.Isolate(0) })
	current := f.write("during", others(old)...)
	f.Isolate(0)
	f.awaitFullISR(current)
	f.verify(f.write("after", 1, 2, 3))
}
