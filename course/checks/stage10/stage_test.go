package stage10

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/course/checks/check"
	"minikafka/course/checks/grouptest"
	"minikafka/course/checks/nettest"
	"minikafka/course/client"
	"minikafka/course/coord"
	"minikafka/course/group"
	"minikafka/course/queue"
	"minikafka/course/wire"
)

const ttl = 10 * time.Second

var orders = queue.TopicPartition{Topic: "orders"}

func at(seconds int64) time.Time { return time.Unix(1_000_000+seconds, 0) }

func connect(t *testing.T, s *nettest.Server) coord.Partition {
	return coord.Partition{Client: nettest.Client(t, s.Address), TopicPartition: orders}
}

func produce(t *testing.T, s *nettest.Server, messages ...queue.Message) {
	_, err := s.Broker.Append(orders, messages)
	check.OK(t, err)
}

func TestLockFencesPausedHolder(t *testing.T) {
	ctx := check.Context(t)
	s := nettest.Start(t, nettest.Orders(t))
	a := &coord.Lock{Log: connect(t, s), Owner: "a"}
	b := &coord.Lock{Log: connect(t, s), Owner: "b"}
	var store coord.FencedStore
	first, err := a.Acquire(ctx, at(0), ttl)
	check.OK(t, err)
	check.OK(t, store.Write(first, "a1"))
	renewed, err := a.Acquire(ctx, at(8), ttl)
	check.True(t, err == nil && renewed == first, "Renewal keeps the token.", "续期不应改变 token。", err)
	check.Is(t, store.Write(first, "a2"), nil, "A holder writes many times with one token.", "持有者会用同一个 token 写很多次。")
	_, err = b.Acquire(ctx, at(15), ttl)
	check.Is(t, err, coord.ErrHeld, "Two owners hold the lock at once.", "两个竞争者同时持有了锁。")

	// Owner a pauses, as in a long garbage collection, and does not notice that its lease expires.
	// 持有者 a 暂停了（比如长时间的 GC），没察觉租约已经过期。
	second, err := b.Acquire(ctx, at(19), ttl)
	check.True(
		t, err == nil && second > first, "An expired lease must pass on with a larger token.", "租约过期后应能易主，且 token 更大。",
		err,
	)
	check.OK(t, store.Write(second, "b1"))
	check.Is(t, store.Write(first, "a3"), coord.ErrFenced, "The paused holder overwrote the new holder's data.",
		"暂停后醒来的旧持有者覆盖了新持有者的数据。")
	check.Equal(t, store.Value(), "b1", "A rejected write took effect.", "被拒绝的写入生效了。")
	check.OK(t, a.Release(ctx))
	_, err = a.Acquire(ctx, at(20), ttl)
	check.Is(t, err, coord.ErrHeld, "The old holder released the lease of the new one.", "旧持有者释放了别人的锁。")
	check.OK(t, b.Release(ctx))
	third, err := (&coord.Lock{Log: connect(t, s), Owner: "c"}).Acquire(ctx, at(21), ttl)
	check.True(
		t, err == nil && third > second, "A released lock is free, and tokens keep growing.",
		"释放之后应能立即获取，且 token 继续增大。", err,
	)
}

// interceptor runs a function in place of the first Produce request.
//
// interceptor 拦截第一个 Produce 请求，改为运行一个函数。
type interceptor struct {
	wire.RoundTripper
	once      sync.Once
	onProduce func(send func()) error
}

func (i *interceptor) RoundTrip(ctx context.Context, req kmsg.Request) (resp kmsg.Response, err error) {
	send := sync.OnceFunc(func() { resp, err = i.RoundTripper.RoundTrip(ctx, req) })
	var injected error
	if req.Key() == kmsg.Produce.Int16() {
		i.once.Do(func() { injected = i.onProduce(send) })
	}
	send()
	return resp, errors.Join(err, injected)
}

func intercept(p coord.Partition, onProduce func(send func()) error) coord.Partition {
	p.Client = client.New(&interceptor{RoundTripper: p.Client, onProduce: onProduce})
	return p
}

func TestLockRace(t *testing.T) {
	ctx := check.Context(t)
	s := nettest.Start(t, nettest.Orders(t))
	b := &coord.Lock{Log: connect(t, s), Owner: "b"}
	a := &coord.Lock{Owner: "a", Log: intercept(connect(t, s), func(func()) error {
		_, err := b.Acquire(ctx, at(0), ttl)
		return err
	})}
	_, err := a.Acquire(ctx, at(0), ttl)
	check.Is(t, err, coord.ErrHeld,
		"Another claim was appended just before this one, and both owners think that they won.",
		"另一个申请抢先一步写入了日志，结果双方都以为自己赢了。")
}

// newLeader reports a stale high watermark of 1 in the first ListOffsets response after a Produce.
//
// newLeader 在 Produce 之后的第一个 ListOffsets 响应里，返回偏低的高水位 1。
type newLeader struct {
	wire.RoundTripper
	stale bool
}

func (n *newLeader) RoundTrip(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	resp, err := n.RoundTripper.RoundTrip(ctx, req)
	switch resp := resp.(type) {
	case *kmsg.ProduceResponse:
		n.stale = true
	case *kmsg.ListOffsetsResponse:
		if p := &resp.Topics[0].Partitions[0]; n.stale {
			p.Offset = min(p.Offset, 1)
			n.stale = false
		}
	}
	return resp, err
}

func TestLockWithStaleHighWatermark(t *testing.T) {
	ctx := check.Context(t)
	s := nettest.Start(t, nettest.Orders(t))
	a := &coord.Lock{Log: connect(t, s), Owner: "a"}
	_, err := a.Acquire(ctx, at(0), ttl)
	check.OK(t, err)
	_, err = (&coord.Lock{Log: connect(t, s), Owner: "b"}).Acquire(ctx, at(11), ttl)
	check.OK(t, err)
	a.Log.Client = client.New(&newLeader{RoundTripper: a.Log.Client})
	_, err = a.Acquire(ctx, at(12), ttl)
	check.True(t, err != nil, "The replay ended before this claim and missed that the lock has another owner.",
		"还没重放到自己的申请就下了结论，没发现锁已经易主。")
}

func TestConfig(t *testing.T) {
	s := nettest.Start(t, nettest.Orders(t))
	var rejected []string
	w := &coord.ConfigWatcher{
		Log:      connect(t, s),
		Defaults: coord.Settings{"rate": "1"},
		Validate: func(_, value string) error { _, err := strconv.Atoi(value); return err },
		Rejected: func(key string, _ error) { rejected = append(rejected, key) },
	}
	set := func(key, value string) queue.Message { return queue.Message{Key: []byte(key), Value: []byte(value)} }
	produce(t, s, set("rate", "5"), set("rate", "fast"), set("burst", "9"))
	check.OK(t, w.Sync(check.Context(t)))
	before := w.Current()
	check.Equal(
		t, before, "map[burst:9 rate:5]", "An invalid value must neither apply nor block later ones.",
		"不合法的值既不能生效，也不能挡住后面的变更。",
	)
	produce(t, s, queue.Message{Key: []byte("rate")}, queue.Message{Key: []byte("burst")})
	check.OK(t, w.Sync(check.Context(t)))
	check.Equal(t, w.Current(), "map[rate:1]", "A tombstone restores the default.", "墓碑消息应恢复默认值。")
	check.Equal(t, before, "map[burst:9 rate:5]", "A reader would see half of an update.", "读者会看到改了一半的配置。")
	check.Equal(t, rejected, "[rate]", "Each invalid value is reported once.", "每个不合法的值应恰好报告一次。")
}

// trimmedLog is a log whose oldest messages have been deleted.
//
// trimmedLog 是最早的消息已被清理的日志。
type trimmedLog struct {
	queue.MemoryLog
	start int64
}

func (l *trimmedLog) Offsets() (start, end int64) {
	_, end = l.MemoryLog.Offsets()
	return l.start, end
}

func (l *trimmedLog) Read(offset int64, limit int) ([]queue.Message, error) {
	if offset < l.start {
		return nil, queue.ErrOffsetOutOfRange
	}
	return l.MemoryLog.Read(offset, limit)
}

func trimmedBroker(t *testing.T, start int64, values ...string) *queue.Broker {
	log := &trimmedLog{start: start}
	check.Append(t, log, values...)
	broker := queue.NewBroker(func(queue.TopicPartition) (queue.Log, error) { return log, nil })
	check.OK(t, broker.CreateTopic("orders", 1))
	return broker
}

func TestMirrorCopy(t *testing.T) {
	ctx := check.Context(t)
	east := nettest.Start(t, trimmedBroker(t, 2, "-", "-", "a", "b"))
	west := nettest.Start(t, nettest.Orders(t))
	lossy := intercept(connect(t, west), func(send func()) error { send(); return io.ErrUnexpectedEOF })
	// The write succeeds, but its response is lost.
	// 写入成功了，但响应丢了。
	_ = coord.Mirror{Source: connect(t, east), Target: lossy}.Copy(ctx)
	mirror := coord.Mirror{Source: connect(t, east), Target: connect(t, west)}
	check.OK(t, mirror.Copy(ctx))
	produce(t, west, check.Messages("local")...)
	produce(t, east, check.Messages("c")...)
	check.Is(t, mirror.Copy(ctx), nil, "The target's own messages are not copies.", "目标自己的消息不是镜像来的，不能用来推算进度。")
	copies, err := mirror.Target.ReadFrom(ctx, 0)
	check.OK(t, err)
	check.Equal(
		t,
		check.Entries(copies),
		"[0:a 1:b 2:local 3:c]",
		"Each source message must be copied exactly once.",
		"每条源消息应恰好复制一次。",
	)
	check.Equal(t, fmt.Sprintf("%s", copies[3].Headers), "[{source-offset 4}]", "The header is wrong.", "消息头不对。")
	for committed, want := range map[int64]int64{0: 0, 3: 1, 4: 3, 9: 4} {
		got, err := mirror.Translate(ctx, committed)
		check.OK(t, err)
		check.Equal(t, got, want, "After a failover, the group would skip or repeat messages.", "故障转移之后，这个组会漏掉或重复消费消息。")
	}
	mirror.Source = connect(t, nettest.Start(t, trimmedBroker(t, 6, "-", "-", "-", "-", "-", "-", "e")))
	check.Is(
		t,
		mirror.Copy(ctx),
		queue.ErrOffsetOutOfRange,
		"The copy would have a gap that no one notices.",
		"镜像里会出现无人察觉的缺口。",
	)
}

func TestMirrorCopiesWholeMessage(t *testing.T) {
	ctx := check.Context(t)
	east := nettest.Start(t, nettest.Orders(t))
	west := nettest.Start(t, nettest.Orders(t))
	// This message has already been mirrored from a third cluster.
	// 这条消息本身就是从第三个集群镜像来的。
	produce(t, east, queue.Message{
		Key:       []byte("alice"),
		Timestamp: 7,
		Headers:   []queue.Header{{Key: coord.SourceOffsetHeader, Value: []byte("50")}},
	})
	mirror := coord.Mirror{Source: connect(t, east), Target: connect(t, west)}
	check.OK(t, mirror.Copy(ctx))
	copies, err := mirror.Target.ReadFrom(ctx, 0)
	check.OK(t, err)
	check.Equal(t, len(copies), 1, "Each source message must be copied exactly once.", "每条源消息应恰好复制一次。")
	check.Equal(t, fmt.Sprintf("%s %d %s", copies[0].Key, copies[0].Timestamp, copies[0].Headers),
		"alice 7 [{source-offset 50} {source-offset 0}]",
		"After a failover, consumers need the original key, timestamp and headers.",
		"故障转移之后，消费者仍然需要原来的 key、时间戳和消息头。")
	resume, err := mirror.Translate(ctx, 1)
	check.OK(t, err)
	check.Equal(t, resume, 1, "Only the last header holds an offset of this source.", "只有最后一个消息头记录的才是这个源的 offset。")
}

func TestMirrorFailover(t *testing.T) {
	ctx := check.Context(t)
	east, _ := grouptest.Start(t, trimmedBroker(t, 2, "-", "-", "a", "b", "c"), filepath.Join(t.TempDir(), "east"))
	west, _ := grouptest.Start(t, nettest.Orders(t), filepath.Join(t.TempDir(), "west"))
	consumer := group.NewConsumer(grouptest.Session(t, east, "billing"))
	b, err := consumer.Poll(ctx, 1)
	check.OK(t, err)
	check.OK(t, consumer.Ack(ctx, b))

	// A real deployment repeats these two steps continuously.
	// 实际部署时，这两步会不停地重复。
	mirror := coord.Mirror{Source: connect(t, east), Target: connect(t, west)}
	check.OK(t, mirror.Copy(ctx))
	checkpoint, err := grouptest.Session(t, east, "billing").Committed(ctx)
	check.OK(t, err)
	produce(t, east, check.Messages("not copied")...)
	east.Stop()

	offset, err := mirror.Translate(ctx, checkpoint[0])
	check.Is(t, err, nil, "A failover must work without the source.", "故障转移不能依赖已经宕机的源集群。")
	session := grouptest.Session(t, west, "billing")
	check.OK(t, session.Commit(ctx, group.NoMembership, map[int32]int64{0: offset}))
	b, err = group.NewConsumer(session).Poll(ctx, 1)
	check.OK(t, err)
	check.Equal(
		t, check.Entries(b.Messages), "[1:b]", "The group must resume at its first unprocessed message.",
		"这个组应从第一条未处理的消息继续。",
	)
}
