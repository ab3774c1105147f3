package stage09

import (
	"fmt"
	"path/filepath"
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
	"minikafka/course/group"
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
	}, "The partition did not become writable. Producers cannot store messages.", "分区一直没有恢复可写。生产者的消息存不进去。")
	return leader
}

func (f *faultTest) awaitFullISR(node int32) {
	f.t.Helper()
	f.Await(node, func(m *kmsg.MetadataResponse) bool {
		partitions := clustertest.Partitions(m)
		return len(partitions) > 0 && len(partitions[0].ISR) == 3
	}, "A replica did not rejoin the ISR. The partition tolerates fewer failures.", "有副本没能重新加入 ISR。分区能承受的故障变少了。")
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
		check.True(f.t, slices.Contains(entries, entry),
			"An acknowledged message was lost.", "已确认的消息丢失了。",
			check.Want("the first entry among the others / 第一项出现在后面的列表里"), entry, entries)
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
		}, "The failed broker was not fenced. Its partitions get no new leader.", "发生故障的 Broker 没有被隔离。它的分区选不出新 Leader。")
		if !slices.Equal(clustertest.Partitions(m)[0].ISR, []int32{node}) {
			return
		}
		check.True(f.t, attempt < clustertest.Attempts,
			"Healthy followers left the ISR, so none can take over.", "健康的 Follower 被移出了 ISR，没有副本能接任。",
			check.Want("healthy followers in the ISR / 健康的 Follower 留在 ISR 里"))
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
			"An isolated leader acknowledged a write. The new leader lacks it, so it is lost.",
			"与集群失联的 Leader 确认了写入（脑裂）。新 Leader 没有这条消息，它会丢失。",
			check.Want("a rejected write / 写入被拒绝"))
	}, func(int32) { f.Isolate(0) })
	current := f.write("during", others(old)...)
	f.Isolate(0)
	f.awaitFullISR(current)
	f.verify(f.write("after", 1, 2, 3))
}

func TestClusterCoordinatorFailover(t *testing.T) {
	t.Parallel()
	f := &faultTest{Cluster: clustertest.Start(t, replica.Run), t: t}
	seeds := []string{f.Address(1), f.Address(2), f.Address(3)}
	session := &group.Session{Client: client.New(&client.Cluster{Seeds: seeds}), Group: "billing", Topic: "orders"}
	check.Is(t, session.Commit(check.Context(t), group.NoMembership, map[int32]int64{0: 7}), nil,
		"OffsetCommit must succeed on a healthy cluster, or no group can save its progress.",
		"集群健康时 OffsetCommit 应当成功，否则任何组都无法保存进度。")
	var coordinator int32
	check.Eventually(t, func() bool {
		im := f.Node(1).Image()
		p := im.Partitions[im.OffsetsPartition("billing")]
		coordinator = p.Leader
		return len(p.ISR) == 3
	}, "The offsets partition must have a full ISR, or no broker can take over.",
		"保存 offset 的分区 ISR 不完整，没有 Broker 能接任。")
	f.Kill(coordinator)
	offsets, err := session.Committed(check.Context(t))
	check.Equal(t, fmt.Sprint(offsets, err), "map[0:7] <nil>",
		"After a failover, OffsetFetch must return the committed offset, or the group stops or starts over.",
		"协调器宕机之后，OffsetFetch 应返回已提交的 offset，否则这个组会停下或从头消费。")
}

func TestClusterReassignment(t *testing.T) {
	t.Parallel()
	f := &faultTest{Cluster: clustertest.Start(t, replica.Run), t: t}
	f.write("before", 1, 2, 3)
	f.Restart(4)
	f.Await(4, func(m *kmsg.MetadataResponse) bool { return len(m.Brokers) == 4 },
		"Broker 4 must register, or no replica can move to it.", "Broker 4 没有注册成功，副本无法迁入。")
	check.Eventually(t, func() bool { return replica.Reassign(check.Context(t), f.Node(4), []int32{2, 3, 4}) == nil },
		"Reassign to brokers 2, 3 and 4 must finish, or broker 1 can never be retired.",
		"迁往 Broker 2、3、4 的 Reassign 没有完成，Broker 1 永远无法下线。")
	check.Eventually(t, func() bool {
		dirs, err := filepath.Glob(filepath.Join(f.Node(1).Dir, "orders-*"))
		return err == nil && len(dirs) == 0
	}, "After Reassign, broker 1 must have no replica, or its disk is never freed.",
		"Reassign 之后 Broker 1 上仍有副本，磁盘得不到释放。")
	f.awaitFullISR(4)
	f.verify(f.write("after", 2, 3, 4))
}
