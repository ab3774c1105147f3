package stage08

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"minikafka/course/api"
	"minikafka/course/checks/check"
	"minikafka/course/checks/nettest"
	"minikafka/course/cluster"
	"minikafka/course/placement"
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
	check.True(t, old.Version == 4 && im.Version == 5,
		"Version counts records; brokers fetch from it. A wrong count skips or repeats records.",
		"Version 是记录条数，Broker 靠它续传。数错了就会漏掉或重复记录。",
		check.Want("versions 4 and 5 / Version 依次为 4 和 5"), old.Version, im.Version)
	check.True(t, old.Alive(2),
		"Apply modified an image that request handlers are reading.",
		"Apply 修改了旧 Image，而别的 goroutine 可能正在读它。",
		check.Want("broker 2 alive in the old image / 旧 Image 里 Broker 2 仍存活"))
	check.Equal(t, im.Describe(), "{map[1:host:1] map[a:[{1 [1] [1]} {2 [2] [2]}]]}",
		"Clients need the live brokers, and the partitions in order. Otherwise they send to the wrong broker.",
		"客户端需要的是存活的 Broker，以及按分区号排列的分区，否则请求会发错 Broker。")
	check.OK(t, im.CheckLeader(1, tp("a", 0)))
	check.Is(t, im.CheckLeader(1, tp("a", 1)), queue.ErrNotLeader,
		"Two brokers would keep separate logs for one partition.",
		"两个 Broker 会各自为同一个分区写一份日志。")
	check.Is(
		t, im.CheckLeader(1, tp("a", 2)), queue.ErrUnknownTopicOrPartition,
		"There is no such partition. Another error makes the client look for a leader forever.",
		"这个分区不存在。返回别的错误，客户端会一直找 Leader。",
	)

	before := fmt.Sprintf("%#v", im.Partitions)
	records := im.Elections(cluster.FirstReplica)
	check.Equal(t, fmt.Sprintf("%#v", im.Partitions), before,
		"Elections must only return records. Request handlers are reading the image.",
		"Elections 只能返回记录，不能改动 Image，别的 goroutine 正在读它。")
	check.Equal(t, len(records), 1,
		"Only changed partitions get a record. Otherwise the metadata log grows needlessly.",
		"只有发生变化的分区才产生记录，否则元数据日志会白白增长。")
	p := records[0].Partition
	check.Equal(
		t, []int32{p.Leader, p.LeaderEpoch, p.Version}, "[-1 1 1]",
		"The leader changed. Both counters must grow, or the old leader is not fenced.",
		"Leader 变了，两个计数都应加 1，否则旧 Leader 不会被拦下。",
	)
	p = im.Elections(func(p cluster.Partition, _ func(int32) bool) (int32, []int32) {
		return p.Leader, []int32{1, 2}
	})[0].Partition
	check.Equal(t, []int32{p.LeaderEpoch, p.Version}, "[0 1]",
		"Only the ISR changed. A new LeaderEpoch would reject valid requests.",
		"只有 ISR 变了，LeaderEpoch 不应改变，否则正常的请求会被拒绝。")
	check.Equal(t, p.ISR, "[1 2]", "The record must have the new ISR, or a dead broker stays in it.",
		"记录里应是新的 ISR，否则宕机的 Broker 会一直留在里面。")

	lagging := partition("a", 0, 2)
	lagging.Partition.Replicas = []int32{2, 1}
	check.Equal(t, im.Apply(lagging).Describe().Topics["a"][0], "{2 [2 1] [2]}",
		"Describe must tell Replicas from the ISR, or a lagging replica looks healthy.",
		"Describe 要区分 Replicas 和 ISR，否则落后的副本看起来也是健康的。")
	check.Equal(t, im.Partitions[tp("a", 0)].Leader, 1,
		"Apply must copy Partitions too, or it modifies an image that request handlers are reading.",
		"Apply 也要复制 Partitions，否则会改动旧 Image，而别的 goroutine 可能正在读它。")

	const partitions = 30 // Too many for a map to list in order by chance; 数量够多，map 不会碰巧按顺序遍历
	for i := range int32(partitions) {
		im = im.Apply(partition("b", i, i))
	}
	for i, described := range im.Describe().Topics["b"] {
		check.Equal(t, described.Leader, i,
			"Describe must index the partitions by number, not in map order, or clients send to the wrong broker.",
			"Describe 应以分区号为下标，不能按 map 的遍历顺序排，否则请求会发错 Broker。")
	}

	leaderless := partition("c", 0, 2)
	leaderless.Partition.Leader = api.NoLeader
	leaderless.Partition.Replicas = []int32{2, 1}
	leaderless.Partition.ISR = []int32{2, 1}
	im = new(cluster.Image).Apply(leaderless)
	check.Equal(t, im.Describe().Topics["c"], "[{-1 [2 1] [2 1]}]",
		"Describe includes a partition without a leader, or producers hash their keys over too few partitions.",
		"没有 Leader 的分区也要列出来，否则生产者会按错误的分区数给 key 选分区。")
	records = im.Elections(func(p cluster.Partition, _ func(int32) bool) (int32, []int32) {
		return p.Leader, []int32{1, 2}
	})
	check.Equal(t, len(records), 1,
		"Elections compares the ISR element by element, in order. Otherwise it drops the decision of the Elector.",
		"Elections 应按顺序逐个比较 ISR 的成员，否则 Elector 的决定会被丢掉。")
}

func TestImageCoordinator(t *testing.T) {
	im := new(cluster.Image).Apply(broker(1, false), broker(2, false))
	_, err := im.Coordinator("g")
	check.Is(t, err, queue.ErrCoordinatorNotAvailable,
		"The offsets topic does not exist yet. Only this error makes clients retry.",
		"OffsetsTopic 还不存在。只有返回这个错误，客户端才会重试。")
	im = im.Apply(partition(cluster.OffsetsTopic, 0, 1), partition(cluster.OffsetsTopic, 1, 2))
	changed := im.Apply(broker(3, false), broker(2, true), partition(cluster.OffsetsTopic, 1, api.NoLeader))
	counts := map[int32]int{}
	for i := range 100 {
		check.Arguments(t, "group=group-%d", i)
		before, err := im.Coordinator(fmt.Sprint("group-", i))
		check.OK(t, err)
		counts[before.ID]++
		check.Equal(t, before.ID, im.Partitions[im.OffsetsPartition(fmt.Sprint("group-", i))].Leader,
			"Coordinator must return the leader of OffsetsPartition. No other broker can store the group's commits.",
			"Coordinator 应返回 OffsetsPartition 的 Leader，别的 Broker 无法保存这个组的提交。")
		check.Equal(t, before, im.Brokers[before.ID],
			"Coordinator returns the leader's whole registration. Without its address, clients cannot connect.",
			"Coordinator 应返回 Leader 完整的注册信息。没有地址，客户端就连不上。")
		after, err := changed.Coordinator(fmt.Sprint("group-", i))
		check.True(t, before.ID == 1 && after == before ||
			before.ID == 2 && queue.Code(err) == queue.Code(queue.ErrCoordinatorNotAvailable),
			"A group moved to a broker that does not have its offsets. It would start over.",
			"组被换到了一个没有它的 offset 的 Broker 上。它会从头消费。",
			check.Want("the same coordinator, or ErrCoordinatorNotAvailable for broker 2 / 协调器不变，Broker 2 上的组则不可用"),
			before, after, err)
	}
	check.ClearArguments()
	check.True(t, counts[1] > 20 && counts[2] > 20,
		"Groups must spread over the brokers, or one broker handles all commits.",
		"各个组应分散到不同的 Broker，否则所有提交都会压到一个 Broker 上。",
		check.Want("over 20 of 100 groups on each broker / 100 个组中每个 Broker 多于 20 个"), counts)
}

// newController returns a controller with brokers 1 and 2, registered at time 0.
//
// newController 返回一个 Controller，Broker 1 和 2 已在时刻 0 注册。
func newController(t *testing.T) (*cluster.Controller, *cluster.LocalLog, func() *cluster.Image) {
	log, err := cluster.OpenLocalLog(&queue.MemoryLog{}, true)
	check.OK(t, err)
	c := cluster.NewController(log, cluster.FirstReplica, 10*time.Second)
	for id := int32(1); id <= 2; id++ {
		epoch, err := c.Register(t.Context(), at(0), id, "host")
		check.OK(t, err)
		check.Equal(t, epoch, id,
			"A new broker needs one record and is not fenced first. Its epoch is the Version after that record.",
			"新 Broker 只需要一条记录，不用先隔离。它的 epoch 是这条记录之后的 Version。")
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

// countingLog counts the commits.
//
// countingLog 统计提交的次数。
type countingLog struct {
	*cluster.LocalLog
	appends int
}

func (l *countingLog) Append(ctx context.Context, at int, records []cluster.Record) error {
	l.appends++
	return l.LocalLog.Append(ctx, at, records)
}

func TestCreateTopic(t *testing.T) {
	log, err := cluster.OpenLocalLog(&queue.MemoryLog{}, true)
	check.OK(t, err)
	counted := &countingLog{LocalLog: log}
	c := cluster.NewController(counted, cluster.FirstReplica, 10*time.Second)
	check.OK(t, c.Update(t.Context(), func(*cluster.Image) ([]cluster.Record, error) {
		return []cluster.Record{broker(1, false), broker(2, false), broker(3, true)}, nil
	}))
	image := func() *cluster.Image { return new(cluster.Image).Apply(log.Read(0)...) }
	counted.appends = 0
	check.OK(t, c.CreateTopic(t.Context(), "a", 2, 1))
	check.Equal(t, counted.appends, 1,
		"One Update must commit all partitions, or a crash leaves a topic with some of them missing.",
		"所有分区应在同一次 Update 里提交，否则中途崩溃会留下缺分区的 Topic。")
	leaders := []int32{image().Partitions[tp("a", 0)].Leader, image().Partitions[tp("a", 1)].Leader}
	check.Equal(t, slices.Sorted(slices.Values(leaders)), "[1 2]",
		"Each live broker should lead one partition, or a partition is unavailable or the load is uneven.",
		"每个存活的 Broker 应各担任一个分区的 Leader，否则有分区不可用，或者负载不均。")
	check.Is(t, c.CreateTopic(t.Context(), "b", 1, 3), queue.ErrInvalidReplicationFactor,
		"Broker 3 is fenced. Without an error, the topic lacks a copy from the start.",
		"Broker 3 已被隔离。不报错的话，Topic 一开始就缺副本。")
	check.Is(t, c.CreateTopic(t.Context(), "..", 1, 1), queue.ErrInvalidTopic,
		"The name is invalid. It could escape the data directory.", "名称不合法。它能逃出数据目录。")

	check.OK(t, c.CreateTopic(t.Context(), "one", 1, 2))
	p := image().Partitions[tp("one", 0)]
	check.True(t, len(p.Replicas) == 2 && slices.Equal(p.ISR, p.Replicas) && p.Leader == p.Replicas[0],
		"All replicas start in the ISR and the first leads. With a smaller ISR, the new topic rejects writes.",
		"所有副本一开始都在 ISR 里，第一个是 Leader。ISR 不全的话，新 Topic 会拒绝写入。",
		check.Want("2 replicas in the ISR, led by the first / 2 个副本都在 ISR 里，第一个是 Leader"), p)
	check.Is(t, c.CreateTopic(t.Context(), "one", 1, 1), queue.ErrTopicAlreadyExists,
		"The topic's partition would move to a broker that lacks its messages.", "这个 Topic 的分区会被换到没有它的消息的 Broker 上。")
}

func TestCreateTopicSortsBrokers(t *testing.T) {
	log, err := cluster.OpenLocalLog(&queue.MemoryLog{}, true)
	check.OK(t, err)
	c := cluster.NewController(log, cluster.FirstReplica, 10*time.Second)
	ids := []int32{11, 5, 42, 7, 30, 2, 19}
	for _, id := range ids {
		check.OK(t, c.Update(t.Context(), func(*cluster.Image) ([]cluster.Record, error) {
			return []cluster.Record{broker(id, false)}, nil
		}))
	}
	want, err := placement.Place(slices.Sorted(slices.Values(ids)), len(ids), 2)
	check.OK(t, err)
	for i := range 10 { // A map can be in order by chance; map 的遍历顺序可能碰巧有序
		name := fmt.Sprint("topic-", i)
		check.OK(t, c.CreateTopic(t.Context(), name, int32(len(ids)), 2))
		im := new(cluster.Image).Apply(log.Read(0)...)
		var got placement.Assignment
		for index := range int32(len(ids)) {
			p := im.Partitions[tp(name, index)]
			got = append(got, p.Replicas)
			check.Equal(t, []int32{p.LeaderEpoch, p.Version}, "[0 0]",
				"A new partition has LeaderEpoch and Version 0. The later tasks count their changes from there.",
				"新分区的 LeaderEpoch 和 Version 都是 0，后面的任务要从这里开始计数。")
		}
		check.Equal(t, got, want,
			"CreateTopic must pass the live brokers to Place sorted by ID. In the order of a map, "+
				"the same cluster gets another placement each time.",
			"CreateTopic 应把存活的 Broker 按 ID 排序，再交给 Place。按 map 的遍历顺序，同一个集群每次会得到不同的分配方案。")
	}
}

func TestCreateTopicReportsErrorOfUpdate(t *testing.T) {
	log, err := cluster.OpenLocalLog(&queue.MemoryLog{}, false)
	check.OK(t, err)
	c := cluster.NewController(log, cluster.FirstReplica, time.Second)
	check.Is(t, c.CreateTopic(t.Context(), "a", 1, 1), queue.ErrNotController,
		"CreateTopic must return the error of Update, or the client believes that its topic exists.",
		"CreateTopic 应返回 Update 的错误，否则客户端会误以为 Topic 已经建好。")
}

func TestControllerSessions(t *testing.T) {
	ctx := t.Context()
	c, _, image := newController(t)
	start := image()
	check.Equal(
		t, partitionOn(start, 2).ISR, "[2]",
		"Each broker should have one partition, or the load is uneven.", "每个 Broker 应各有一个分区，且在 ISR 中，否则负载会不均。",
	)
	check.Is(t, c.Heartbeat(ctx, at(8), 1, start.Brokers[1].Epoch), nil,
		"Heartbeat must accept a live broker with the Epoch from its record, or healthy brokers keep registering.",
		"Broker 存活，epoch 也与它的记录一致时，Heartbeat 应当接受，否则健康的 Broker 会反复注册。")
	check.Equal(t, image().Version, start.Version,
		"Heartbeat must not write a record, or heartbeats fill the disk.", "Heartbeat 不能写记录，否则心跳会把磁盘写满。")
	check.OK(t, c.ExpireSessions(ctx, at(9)))
	check.Equal(t, image().Version, start.Version,
		"Both brokers registered 9 s ago, so ExpireSessions must write nothing. "+
			"Does Register note now in lastContact? Otherwise healthy brokers are fenced.",
		"两个 Broker 都是 9 秒前注册的，ExpireSessions 不应写任何记录。Register 把 now 记进 lastContact 了吗？"+
			"否则健康的 Broker 会被隔离。")
	check.OK(t, c.ExpireSessions(ctx, at(11)))
	check.Equal(t, image().Alive(1), true,
		"Broker 1 sent a heartbeat 3 s ago. Heartbeat must note now in lastContact, or a healthy broker is fenced.",
		"Broker 1 在 3 秒前发过心跳。Heartbeat 应把 now 记进 lastContact，否则健康的 Broker 会被隔离。")
	check.Equal(t, image().Alive(2), false,
		"Broker 2 has been silent since it registered 11 s ago, so ExpireSessions must fence it. If Register does "+
			"not note now in lastContact, the session starts only with the first ExpireSessions.",
		"Broker 2 自 11 秒前注册以来就没有消息，ExpireSessions 应当隔离它。"+
			"如果 Register 没有把 now 记进 lastContact，会话要到第一次 ExpireSessions 才开始计时。")
	fenced := start.Brokers[2]
	fenced.Fenced = true
	check.Equal(t, image().Brokers[2], fenced,
		"Fencing sets Fenced and keeps the rest of the broker's record, or its epoch and address are lost.",
		"隔离只是把 Fenced 设为 true，记录的其余字段不变，否则 epoch 和地址就丢了。")
	check.Equal(t, partitionOn(image(), 2).Leader, api.NoLeader,
		"ExpireSessions must run the elections on an image that already has the fenced broker's record. "+
			"Otherwise clients keep using a dead leader.",
		"ExpireSessions 应先把隔离的记录 Apply 到 Image 上，再用这个 Image 做选举，否则客户端还会去连已宕机的 Leader。")
	check.Is(t, c.Heartbeat(ctx, at(12), 2, start.Brokers[2].Epoch), queue.ErrStaleBrokerEpoch,
		"A fenced broker must learn that it has to register again, or it never returns.",
		"被隔离的 Broker 应当得知自己需要重新注册，否则它再也回不来。")
	check.Is(
		t,
		c.CreateTopic(ctx, "b", 1, 2),
		queue.ErrInvalidReplicationFactor,
		"Only one broker is alive. Without an error, the topic lacks a copy from the start.",
		"只有一个 Broker 存活。不报错的话，Topic 一开始就缺副本。",
	)
	check.Is(
		t,
		c.CreateTopic(ctx, "a", 1, 1),
		queue.ErrTopicAlreadyExists,
		"The topic would be replaced.",
		"已有的 Topic 会被覆盖。",
	)

	for _, id := range []int32{2, 1} { // Broker 1 restarts before its session expires; Broker 1 在会话过期之前就重启了
		check.Arguments(t, "id=%d", id)
		epoch, err := c.Register(ctx, at(30), id, "new")
		check.OK(t, err)
		im := image()
		check.Equal(t, []any{epoch, im.Brokers[id]},
			[]any{im.Version, cluster.Broker{ID: id, Address: "new", Epoch: im.Version}},
			"The epoch is the Version after the registration. Otherwise the broker can lead with stale metadata.",
			"epoch 应等于注册完成后的 Version，否则 Broker 可能凭旧元数据当 Leader。")
		check.Equal(t, []int32{partitionOn(im, id).Leader, partitionOn(im, id).LeaderEpoch}, []int32{id, 2},
			"A restarted broker has lost its memory, so it must lose and regain its leaderships. "+
				"Otherwise followers do not notice the restart.",
			"重启过的 Broker 已丢失内存状态，必须先失去 Leader 身份，再重新当选，否则 Follower 察觉不到这次重启。")
		check.Is(t, c.Heartbeat(ctx, at(30), id, start.Brokers[id].Epoch), queue.ErrStaleBrokerEpoch,
			"A delayed heartbeat of the old process would keep the new session alive.", "旧进程迟到的心跳会为新会话续期。")
	}
	check.ClearArguments()
	check.OK(t, c.ExpireSessions(ctx, at(35)))
	check.True(t, image().Alive(2),
		"Registration starts a session. Otherwise the broker is fenced again at once.",
		"注册时应开始新的会话，否则 Broker 会立刻又被隔离。",
		check.Want("broker 2 alive / Broker 2 存活"))
}

func TestControllerIgnoresStaleHeartbeat(t *testing.T) {
	c, _, image := newController(t)
	check.Is(t, c.Heartbeat(t.Context(), at(8), 9, 0), queue.ErrStaleBrokerEpoch,
		"Broker 9 has never registered. Without the error, it never does.", "Broker 9 从没注册过。不报这个错，它就永远不会来注册。")
	_ = c.Heartbeat(t.Context(), at(8), 2, image().Brokers[2].Epoch+1)
	check.OK(t, c.ExpireSessions(t.Context(), at(11)))
	check.Equal(t, image().Alive(2), false,
		"A rejected Heartbeat must not renew the session, or another process keeps a dead broker alive.",
		"被拒绝的 Heartbeat 不能续期，否则别的进程会让已宕机的 Broker 一直显得还活着。")
}

func TestControllerRegistersInOneUpdate(t *testing.T) {
	_, log, _ := newController(t)
	counted := &countingLog{LocalLog: log}
	_, err := cluster.NewController(counted, cluster.FirstReplica, time.Minute).Register(t.Context(), at(1), 1, "new")
	check.OK(t, err)
	check.Equal(t, counted.appends, 1,
		"Register fences and unfences a restarted broker in one Update, or others see and act on half of the change.",
		"对重启的 Broker，Register 应在同一次 Update 里完成隔离和重新注册，否则别的节点会看到改了一半的状态。")
}

func TestControllerTakeover(t *testing.T) {
	_, log, image := newController(t)
	c := cluster.NewController(log, cluster.FirstReplica, 10*time.Second)
	check.OK(t, c.ExpireSessions(t.Context(), at(100)))
	check.True(t, image().Alive(1),
		"A new controller would fence the whole cluster.",
		"新上任的 Controller 会把整个集群都隔离掉。",
		check.Want("broker 1 alive / Broker 1 存活"))
	check.OK(t, c.ExpireSessions(t.Context(), at(111)))
	check.True(t, !image().Alive(1),
		"A broker that died during the takeover is never fenced.",
		"在切换期间宕机的 Broker 永远不会被隔离。",
		check.Want("broker 1 fenced / Broker 1 被隔离"))
}

func TestControllerFencesOnce(t *testing.T) {
	c, _, image := newController(t)
	check.OK(t, c.ExpireSessions(t.Context(), at(10)))
	check.True(t, image().Alive(1),
		"A session lasts for all of sessionTimeout. Ending it early fences a healthy broker.",
		"恰好到 sessionTimeout 时，会话还没有过期。提前结束会隔离健康的 Broker。",
		check.Want("broker 1 alive / Broker 1 存活"))
	check.OK(t, c.ExpireSessions(t.Context(), at(11)))
	fenced := image()
	check.True(t, !fenced.Alive(1) && !fenced.Alive(2),
		"All silent brokers must be fenced, or clients keep trying them.", "所有没有心跳的 Broker 都应被隔离，否则客户端还会去连它们。",
		check.Want("both brokers fenced / 两个 Broker 都被隔离"))
	check.OK(t, c.ExpireSessions(t.Context(), at(12)))
	check.Equal(t, image().Version, fenced.Version,
		"A fenced broker needs no further record, or the log grows forever.",
		"已被隔离的 Broker 不需要再写记录，否则日志会无限增长。")
}

func TestControllerElectsAfterFencingAll(t *testing.T) {
	_, log, _ := newController(t)
	sawLiveBroker := false
	c := cluster.NewController(log, func(p cluster.Partition, alive func(int32) bool) (int32, []int32) {
		sawLiveBroker = sawLiveBroker || alive(1) || alive(2)
		return cluster.FirstReplica(p, alive)
	}, 10*time.Second)
	check.OK(t, c.ExpireSessions(t.Context(), at(0)))
	sawLiveBroker = false
	check.OK(t, c.ExpireSessions(t.Context(), at(11)))
	check.True(t, !sawLiveBroker,
		"ExpireSessions must fence all expired brokers before it elects, or a dead broker becomes a leader.",
		"ExpireSessions 应先隔离所有过期的 Broker，再做选举，否则已宕机的 Broker 可能当选。",
		check.Want("no live broker during the elections / 选举时没有存活的 Broker"))
}

func TestControllerThatIsNotActive(t *testing.T) {
	log, err := cluster.OpenLocalLog(&queue.MemoryLog{}, false)
	check.OK(t, err)
	c := cluster.NewController(log, cluster.FirstReplica, time.Second)
	rejected := func(err error) {
		t.Helper()
		check.Is(t, err, queue.ErrNotController, "The error of Update must be returned, or brokers use the wrong node.",
			"应返回 Update 的错误，否则 Broker 会一直找错节点。")
	}
	_, err = c.Register(t.Context(), at(0), 1, "host")
	rejected(err)
	rejected(c.Heartbeat(t.Context(), at(0), 1, 1))
	rejected(c.ExpireSessions(t.Context(), at(0)))
}

type fakeController struct {
	registrations int
	heartbeatErr  error
	records       []cluster.Record
	delivered     int // records that Records has returned; Records 返回过的记录条数
}

func (f *fakeController) Register(context.Context, int32, string) (int, error) {
	f.registrations++
	f.heartbeatErr = nil
	return 2, nil
}
func (f *fakeController) Heartbeat(context.Context, int32, int) error { return f.heartbeatErr }
func (f *fakeController) Records(_ context.Context, from int) ([]cluster.Record, error) {
	f.delivered += len(f.records[from:])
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
	check.True(t, published == nil,
		"The broker would lead with metadata from before its registration.", "Broker 会凭注册之前的旧元数据当 Leader。",
		check.Want("no call of Publish yet / 暂不调用 Publish"))
	f.records = append(f.records, broker(1, false))
	syncTwice()
	check.True(t, published != nil && published.Version == 2,
		"Each record must be applied once, or brokers disagree about the metadata.", "每条记录应恰好应用一次，否则各 Broker 的元数据会不一致。",
		check.Want("a published image of Version 2 / 发布 Version 为 2 的 Image"))
	check.Equal(t, f.delivered, 2,
		"Sync keeps the records even while it does not publish, or each call reads the whole log again.",
		"暂不发布时，Sync 也要留着已经拿到的记录，否则每次调用都会重读整个日志。")
	f.heartbeatErr = io.EOF
	syncTwice()
	check.Equal(
		t, f.registrations, 1, "Registering after each network error causes needless elections.",
		"网络一出错就重新注册，会引发不必要的选举。",
	)
	f.heartbeatErr = fmt.Errorf("heartbeat: %w", queue.ErrStaleBrokerEpoch)
	syncTwice()
	check.Equal(t, f.registrations, 2,
		"Sync registers again after ErrStaleBrokerEpoch, which may be wrapped, or a fenced broker never returns.",
		"遇到 ErrStaleBrokerEpoch 时 Sync 应重新注册，这个错误可能被包装过，否则被隔离的 Broker 再也回不来。")
	earlier := published
	f.records = append(f.records, broker(2, false))
	syncTwice()
	check.Equal(t, []int{earlier.Version, published.Version}, "[2 3]",
		"Publish a new image each time. A published one must never change, because request handlers are reading it.",
		"每次都要发布新的 Image。已发布的不能再变，别的 goroutine 正在读它。")
}

// flakyController fails one method, and records the calls.
//
// flakyController 让某一个方法失败，并记下所有调用。
type flakyController struct {
	failing string
	calls   []string
}

func (f *flakyController) call(method string, argument any) error {
	f.calls = append(f.calls, fmt.Sprintf("%s(%v)", method, argument))
	if method == f.failing {
		return io.EOF
	}
	return nil
}

func (f *flakyController) Register(_ context.Context, _ int32, address string) (int, error) {
	return 1, f.call("Register", address)
}

func (f *flakyController) Heartbeat(_ context.Context, _ int32, epoch int) error {
	return f.call("Heartbeat", epoch)
}

func (f *flakyController) Records(_ context.Context, from int) ([]cluster.Record, error) {
	if err := f.call("Records", from); err != nil {
		return nil, err
	}
	return []cluster.Record{broker(1, false)}[min(from, 1):], nil
}

func TestAgentReportsErrors(t *testing.T) {
	f := &flakyController{}
	agent := &cluster.Agent{ID: 1, Address: "host", Controller: f, Publish: func(*cluster.Image) {}}
	for _, step := range []struct{ failing, calls string }{
		{"Register", "Register(host)"},
		{"Records", "Register(host) Records(0)"},
		{"Heartbeat", "Heartbeat(1)"},
		{"", "Heartbeat(1)"},
		{"Records", "Heartbeat(1) Records(1)"},
	} {
		*f = flakyController{failing: step.failing}
		err := agent.Sync(t.Context())
		check.Equal(t, errors.Is(err, io.EOF), step.failing != "",
			"Sync must return the error of "+step.failing+", or no one sees why the broker is cut off.",
			"Sync 应返回 "+step.failing+" 的错误，否则没人知道这个 Broker 为什么失联。")
		check.True(t, strings.HasPrefix(strings.Join(f.calls, " "), step.calls),
			"Sync must begin with "+step.calls+", or the broker loses its session or rereads the whole log.",
			"Sync 应当先调用 "+step.calls+"，否则 Broker 会丢掉会话，或每次都重读整个日志。",
			check.Want("these calls first / 先做上述调用"), f.calls)
	}
}

// newLeader returns one message for each Read, and none while its high watermark is behind.
//
// newLeader 每次 Read 只返回一条消息；高水位还没追上时，一条也不返回。
type newLeader struct {
	api.Partitions
	acks    []int16
	behind  atomic.Bool
	deposed bool
	racing  bool // catches up right after reporting that it is behind; 刚报告完落后就立刻追上
	changed queue.Signal
}

func (l *newLeader) race() {
	if l.racing {
		l.behind.Store(false)
		l.changed.Broadcast()
	}
}

func (l *newLeader) Changed() <-chan struct{} { return l.changed.Next() }

func (l *newLeader) Append(ctx context.Context, tp queue.TopicPartition, m []queue.Message, acks int16) (int64, error) {
	l.acks = append(l.acks, acks)
	return l.Partitions.Append(ctx, tp, m, acks)
}

func (l *newLeader) Read(tp queue.TopicPartition, offset int64, _ int) ([]queue.Message, error) {
	if l.deposed {
		return nil, queue.ErrNotLeader
	}
	if l.behind.Load() {
		time.Sleep(time.Millisecond) // Lets the simulated clock advance in a busy loop; 让模拟时钟在空转时也能前进
		l.race()
		return nil, nil
	}
	return l.Partitions.Read(tp, offset, 1)
}

func (l *newLeader) Offsets(tp queue.TopicPartition) (start, end int64, err error) {
	if l.behind.Load() {
		l.race()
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
			{Group: "a", TopicPartition: tp("x", 0), Offset: 3},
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
		loads("Load must return all records in order, even superseded ones, or a group resumes at an old offset.",
			"Load 应按顺序返回全部记录，包括已被覆盖的，否则组会从旧的 offset 继续。")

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

		leader.behind.Store(true)
		leader.racing = true
		loads("The high watermark advanced between the read and the wait, and Load missed it. "+
			"Call Changed first, or the group stays stopped.",
			"高水位恰好在“读完”和“开始等待”之间前进，Load 错过了唤醒。应先调用 Changed，否则这个组会一直停着。")

		leader.deposed = true
		_, err = log.Load(ctx)
		check.Is(t, err, queue.ErrNotLeader, "Load must return the error of Read, or the group starts from the beginning.",
			"Load 应返回 Read 的错误，否则这个组会从头消费。")
		log.Partition = tp("missing", 0)
		_, err = log.Load(ctx)
		for _, err := range []error{err, log.Commit(ctx, want)} {
			check.Is(t, err, queue.ErrUnknownTopicOrPartition,
				"Load and Commit must return the partition's error, or offsets are lost silently.",
				"Load 和 Commit 应返回分区的错误，否则 offset 会悄悄丢失。")
		}
	})
}

// busyLeader runs a function after each Read.
//
// busyLeader 在每次 Read 之后运行一个函数。
type busyLeader struct {
	api.Partitions
	afterRead func()
}

func (l busyLeader) Read(tp queue.TopicPartition, offset int64, limit int) ([]queue.Message, error) {
	defer l.afterRead()
	return l.Partitions.Read(tp, offset, limit)
}

func TestOffsetLogStopsAtInitialEnd(t *testing.T) {
	ctx := check.Context(t)
	writer := cluster.OffsetLog{Partitions: api.NewSingle(nettest.Orders(t), "").Partitions, Partition: tp("orders", 0)}
	records := []cluster.OffsetRecord{{Group: "a", TopicPartition: tp("x", 0), Offset: 9}}
	check.OK(t, writer.Commit(ctx, records))
	const enough = 100
	reads := 0
	reader := writer
	reader.Partitions = busyLeader{Partitions: writer.Partitions, afterRead: func() {
		if reads++; reads < enough {
			_ = writer.Commit(ctx, records)
		}
	}}
	_, err := reader.Load(ctx)
	check.True(t, err == nil && reads < enough,
		"Load stops at the log end offset from the time of the call. While groups commit, it would never return.",
		"Load 读到调用那一刻的 LEO 就应停下，否则只要各个组还在提交，它就永远不会返回。",
		check.Want("a few calls of Read / 只调用几次 Read"), reads, err)
}
