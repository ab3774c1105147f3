package stage08

import (
	"context"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/course/api"
	"minikafka/course/checks/check"
	"minikafka/course/checks/clustertest"
	"minikafka/course/checks/nettest"
	"minikafka/course/cluster"
	"minikafka/course/queue"
)

func at(seconds int64) time.Time { return time.Unix(1_000_000+seconds, 0) }

func tp(topic string, p int32) queue.TopicPartition {
	return queue.TopicPartition{Topic: topic, Partition: p}
}

func broker(id int32, fenced bool) cluster.Record {
	return cluster.Record{Broker: &cluster.Broker{ID: id, Address: fmt.Sprint("host:", id), Fenced: fenced}}
}

func partition(topic string, p, leader int32) cluster.Record {
	ids := []int32{leader}
	return cluster.Record{Partition: &cluster.Partition{
		TopicPartition: tp(topic, p),
		Replicas:       ids,
		ISR:            ids,
		Leader:         leader,
	}}
}

func TestImage(t *testing.T) {
	old := new(cluster.Image).Apply(broker(1, false), broker(2, false), partition("a", 1, 2), partition("a", 0, 1))
	im := old.Apply(broker(2, true))
	check.True(
		t,
		old.Version == 4 && im.Version == 5,
		"Version counts records; brokers fetch from it.",
		"Version 是记录条数，Broker 靠它续传。",
	)
	check.True(
		t,
		old.Alive(2),
		"Apply modified an image that request handlers are reading.",
		"Apply 修改了旧 Image，而别的 goroutine 可能正在读它。",
	)
	check.Equal(t, im.Describe(), "{map[1:host:1] map[a:[{1 [1] [1]} {2 [2] [2]}]]}",
		"Clients need the live brokers, and the partitions in order.", "客户端需要的是存活的 Broker，以及按分区号排列的分区。")
	check.OK(t, im.CheckLeader(1, tp("a", 0)))
	check.Is(t, im.CheckLeader(1, tp("a", 1)), queue.ErrNotLeader,
		"Two brokers would keep separate logs for one partition.",
		"两个 Broker 会各自为同一个分区写一份日志。")
	check.Is(
		t, im.CheckLeader(1, tp("a", 2)), queue.ErrUnknownTopicOrPartition, "There is no such partition.", "这个分区不存在。",
	)

	records := im.Elections(cluster.FirstReplica)
	check.Equal(t, len(records), 1, "Only changed partitions get a record.", "只有发生变化的分区才产生记录。")
	p := records[0].Partition
	check.Equal(
		t, []int32{p.Leader, p.LeaderEpoch, p.Version}, "[-1 1 1]", "The leader changed.", "Leader 变了，两个计数都应加 1。",
	)
	p = im.Elections(func(p cluster.Partition, _ func(int32) bool) (int32, []int32) {
		return p.Leader, []int32{1, 2}
	})[0].Partition
	check.Equal(t, []int32{p.LeaderEpoch, p.Version}, "[0 1]", "Only the ISR changed.", "只有 ISR 变了，LeaderEpoch 不应改变。")
}

func TestImageCoordinator(t *testing.T) {
	im := new(cluster.Image).Apply(broker(1, false), broker(2, false))
	_, err := im.Coordinator("g")
	check.Is(t, err, queue.ErrCoordinatorNotAvailable, "The offsets topic does not exist yet.", "OffsetsTopic 还不存在。")
	im = im.Apply(partition(cluster.OffsetsTopic, 0, 1), partition(cluster.OffsetsTopic, 1, 2))
	changed := im.Apply(broker(3, false), broker(2, true), partition(cluster.OffsetsTopic, 1, api.NoLeader))
	counts := map[int32]int{}
	for i := range 100 {
		before, err := im.Coordinator(fmt.Sprint("group-", i))
		check.OK(t, err)
		counts[before.ID]++
		check.Equal(t, before.ID, im.Partitions[im.OffsetsPartition(fmt.Sprint("group-", i))].Leader,
			"Coordinator must return the leader of OffsetsPartition. No other broker can store the group's commits.",
			"Coordinator 应返回 OffsetsPartition 的 Leader，别的 Broker 无法保存这个组的提交。")
		after, err := changed.Coordinator(fmt.Sprint("group-", i))
		check.True(t,
			before.ID == 1 && after == before ||
				before.ID == 2 && queue.Code(err) == queue.Code(queue.ErrCoordinatorNotAvailable),
			"A group moved to a broker that does not have its offsets.", "组被换到了一个没有它的 offset 的 Broker 上。", before,
			after, err)
	}
	check.True(
		t, counts[1] > 20 && counts[2] > 20, "Groups must spread over the brokers.", "各个组应分散到不同的 Broker。", counts,
	)
}

// newController returns a controller with brokers 1 and 2, registered at time 0.
//
// newController 返回一个 Controller，Broker 1 和 2 已在时刻 0 注册。
func newController(t *testing.T) (*cluster.Controller, *cluster.LocalLog, func() *cluster.Image) {
	log, err := cluster.OpenLocalLog(&queue.MemoryLog{}, true)
	check.OK(t, err)
	c := cluster.NewController(log, cluster.FirstReplica, 10*time.Second)
	for id := int32(1); id <= 2; id++ {
		_, err := c.Register(t.Context(), at(0), id, "host")
		check.OK(t, err)
	}
	check.OK(t, c.CreateTopic(t.Context(), "a", 2, 1))
	return c, log, func() *cluster.Image { return new(cluster.Image).Apply(log.Read(0)...) }
}

func partitionOn(im *cluster.Image, id int32) (found cluster.Partition) {
	for _, p := range im.Partitions {
		if p.Topic == "a" && p.Replicas[0] == id {
			found = p
		}
	}
	return found
}

func TestControllerSessions(t *testing.T) {
	ctx := t.Context()
	c, _, image := newController(t)
	start := image()
	check.Equal(
		t, partitionOn(start, 2).ISR, "[2]", "Each broker should have one partition.", "每个 Broker 应各有一个分区，且在 ISR 中。",
	)
	check.OK(t, c.Heartbeat(ctx, at(8), 1, start.Brokers[1].Epoch))
	check.OK(t, c.ExpireSessions(ctx, at(9)))
	check.Equal(t, image().Version, start.Version, "Nothing changed, so the log must not grow.", "没有变化，日志就不应增长。")
	check.OK(t, c.ExpireSessions(ctx, at(11)))
	check.True(t, image().Alive(1) && !image().Alive(2) && partitionOn(image(), 2).Leader == api.NoLeader,
		"Exactly the silent broker must be fenced and lose its leaderships.", "应当只隔离没有心跳的 Broker，并撤销它的 Leader 身份。")
	check.Is(t, c.Heartbeat(ctx, at(12), 2, start.Brokers[2].Epoch), queue.ErrStaleBrokerEpoch,
		"A fenced broker must learn that it has to register again.", "被隔离的 Broker 应当得知自己需要重新注册。")
	check.Is(
		t,
		c.CreateTopic(ctx, "b", 1, 2),
		queue.ErrInvalidReplicationFactor,
		"Only one broker is alive.",
		"只有一个 Broker 存活。",
	)
	check.Is(
		t,
		c.CreateTopic(ctx, "a", 1, 1),
		queue.ErrTopicAlreadyExists,
		"The topic would be replaced.",
		"已有的 Topic 会被覆盖。",
	)
	check.Is(t, c.CreateTopic(ctx, "..", 1, 1), queue.ErrInvalidTopic, "The name is invalid.", "名称不合法。")

	for _, id := range []int32{2, 1} { // Broker 1 restarts before its session expires; Broker 1 在会话过期之前就重启了
		epoch, err := c.Register(ctx, at(30), id, "new")
		check.OK(t, err)
		im := image()
		check.Equal(t, []any{epoch, im.Brokers[id]},
			[]any{im.Version, cluster.Broker{ID: id, Address: "new", Epoch: im.Version}},
			"The epoch is the Version after the registration.", "epoch 应等于注册完成后的 Version。")
		check.Equal(t, []int32{partitionOn(im, id).Leader, partitionOn(im, id).LeaderEpoch}, []int32{id, 2},
			"A restarted broker has lost its memory, so it must lose and regain its leaderships.",
			"重启过的 Broker 已丢失内存状态，必须先失去 Leader 身份，再重新当选。")
		check.Is(t, c.Heartbeat(ctx, at(30), id, start.Brokers[id].Epoch), queue.ErrStaleBrokerEpoch,
			"A delayed heartbeat of the old process would keep the new session alive.", "旧进程迟到的心跳会为新会话续期。")
	}
	check.OK(t, c.ExpireSessions(ctx, at(35)))
	check.True(t, image().Alive(2), "Registration starts a session.", "注册时应开始新的会话。")
}

func TestControllerTakeover(t *testing.T) {
	_, log, image := newController(t)
	c := cluster.NewController(log, cluster.FirstReplica, 10*time.Second)
	check.OK(t, c.ExpireSessions(t.Context(), at(100)))
	check.True(t, image().Alive(1), "A new controller would fence the whole cluster.", "新上任的 Controller 会把整个集群都隔离掉。")
	check.OK(t, c.ExpireSessions(t.Context(), at(111)))
	check.True(
		t, !image().Alive(1), "A broker that died during the takeover is never fenced.", "在切换期间宕机的 Broker 永远不会被隔离。",
	)
}

type fakeController struct {
	registrations int
	heartbeatErr  error
	records       []cluster.Record
}

func (f *fakeController) Register(context.Context, int32, string) (int, error) {
	f.registrations++
	f.heartbeatErr = nil
	return 2, nil
}
func (f *fakeController) Heartbeat(context.Context, int32, int) error { return f.heartbeatErr }
func (f *fakeController) Records(_ context.Context, from int) ([]cluster.Record, error) {
	return f.records[from:], nil
}

func TestAgent(t *testing.T) {
	f := &fakeController{records: []cluster.Record{partition("a", 0, 1)}}
	var published *cluster.Image
	agent := &cluster.Agent{ID: 1, Controller: f, Publish: func(im *cluster.Image) { published = im }}
	syncTwice := func() {
		_ = agent.Sync(t.Context())
		_ = agent.Sync(t.Context())
	}
	syncTwice()
	check.True(
		t,
		published == nil,
		"The broker would lead with metadata from before its registration.",
		"Broker 会凭注册之前的旧元数据当 Leader。",
	)
	f.records = append(f.records, broker(1, false))
	syncTwice()
	check.True(t, published != nil && published.Version == 2, "Each record must be applied once.", "每条记录应恰好应用一次。")
	f.heartbeatErr = io.EOF
	syncTwice()
	check.Equal(
		t, f.registrations, 1, "Registering after each network error causes needless elections.",
		"网络一出错就重新注册，会引发不必要的选举。",
	)
	f.heartbeatErr = queue.ErrStaleBrokerEpoch
	syncTwice()
	check.Equal(t, f.registrations, 2, "A fenced broker would never return.", "被隔离的 Broker 再也回不来了。")
}

func TestCluster(t *testing.T) {
	c := clustertest.Start(t, cluster.Run)
	producer := c.Franz(2)
	for p := range int32(3) {
		check.OK(
			t,
			producer.ProduceSync(check.Context(t), &kgo.Record{Topic: "orders", Partition: p, Value: []byte("a")}).
				FirstErr(),
		)
	}
	c.Kill(3)
	c.Await(2, func(m *kmsg.MetadataResponse) bool { return len(m.Brokers) == 2 },
		"A dead broker is still advertised.", "已宕机的 Broker 仍然出现在元数据里。")
	c.Restart(3)
	c.Await(2, func(m *kmsg.MetadataResponse) bool {
		leaders := map[int32]bool{}
		for _, p := range clustertest.Partitions(m) {
			leaders[p.Leader] = true
		}
		return leaders[1] && leaders[2] && leaders[3]
	}, "Each broker should lead one partition.", "每个 Broker 应各担任一个分区的 Leader。")
	consumer := c.Franz(2, kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"))
	nettest.Consume(t, consumer, 3)
	check.OK(t, consumer.CommitUncommittedOffsets(check.Context(t)))
}
