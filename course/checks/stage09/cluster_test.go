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
	f.Await(node, func(m *kmsg.MetadataResponse) bool { return len(clustertest.Partitions(m)[0].ISR) == 3 },
		"A replica did not rejoin the ISR.", "有副本没能重新加入 ISR。")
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

func TestClusterSurvivesKilledLeader(t *testing.T) {
	t.Parallel()
	f := &faultTest{Cluster: clustertest.Start(t, replica.Run), t: t}
	first := f.write("before", 1, 2, 3)
	f.awaitFullISR(first)
	f.Kill(first)
	second := f.write("during", others(first)...)
	f.Restart(first)
	f.awaitFullISR(second)
	f.Kill(second)
	f.verify(f.write("after", others(second)...))
}

func TestClusterSurvivesPartitionedLeader(t *testing.T) {
	t.Parallel()
	f := &faultTest{Cluster: clustertest.Start(t, replica.Run), t: t}
	old := f.write("before", 1, 2, 3)
	f.awaitFullISR(old)
	f.Isolate(old)
	check.True(t, !f.tryWrite(old, "split brain", 300*time.Millisecond),
		"An isolated leader acknowledged a write.", "与集群失联的 Leader 确认了写入（脑裂）。")
	current := f.write("during", others(old)...)
	f.Isolate(0)
	f.awaitFullISR(current)
	f.verify(f.write("after", 1, 2, 3))
}
