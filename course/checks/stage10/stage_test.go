package stage10

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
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

func TestLockExample(t *testing.T) {
	ctx := check.Context(t)
	s := nettest.Start(t, nettest.Orders(t))
	a := &coord.Lock{Log: connect(t, s), Owner: "a"}
	b := &coord.Lock{Log: connect(t, s), Owner: "b"}
	first, err := a.Acquire(ctx, at(0), ttl)
	check.OK(t, err)
	check.True(t, first > 0, "A token is positive, or a resource cannot tell it from no token.",
		"token 应是正数，否则资源分不清它和“没有 token”。", check.Want("a positive token / 正的 token"), first)
	renewed, err := a.Acquire(ctx, at(8), ttl)
	check.True(t, err == nil && renewed == first,
		"Renewal keeps the token. Otherwise the holder's writes in progress are rejected.",
		"续期不应改变 token，否则持有者正在进行的写入会被拒绝。",
		check.Want("the same token / 相同的 token"), first, "then", renewed, err)
	_, err = b.Acquire(ctx, at(15), ttl)
	check.Is(t, err, coord.ErrHeld,
		"Owner a has renewed its lease until 18 s, so Acquire must fail. Otherwise two owners hold the lock at once.",
		"a 已把租约续到第 18 秒，所以 Acquire 应当失败，否则两个竞争者会同时持有锁。")

	// Owner a pauses, as in a long garbage collection, and does not notice that its lease expires.
	// 持有者 a 暂停了（比如长时间的 GC），没察觉租约已经过期。
	second, err := b.Acquire(ctx, at(19), ttl)
	check.True(t, err == nil && second > first,
		"An expired lease must pass on with a larger token, or a crashed holder blocks the lock or is not fenced.",
		"租约过期后应能易主，且 token 更大，否则崩溃的持有者会一直占着锁，或者拦不住它。",
		check.Want("a larger token / 更大的 token"), first, "then", second, err)
	check.OK(t, a.Release(ctx))
	_, err = a.Acquire(ctx, at(20), ttl)
	check.Is(t, err, coord.ErrHeld,
		"The old holder released the lease of the new one. Two owners can now work at once.", "旧持有者释放了别人的锁。两个竞争者会同时工作。")
	check.OK(t, b.Release(ctx))
	third, err := (&coord.Lock{Log: connect(t, s), Owner: "c"}).Acquire(ctx, at(21), ttl)
	check.True(t, err == nil && third > second,
		"A released lock is free, and tokens keep growing. Otherwise the next owner waits or is fenced.",
		"释放之后应能立即获取，且 token 继续增大，否则下一个持有者要白等，或被拦下。",
		check.Want("a larger token / 更大的 token"), second, "then", third, err)
}

func TestLockLease(t *testing.T) {
	ctx := check.Context(t)
	partition := coord.Partition{Client: client.New(nettest.NewDirect(nettest.Orders(t))), TopicPartition: orders}
	a := &coord.Lock{Log: partition, Owner: "a"}
	b := &coord.Lock{Log: partition, Owner: "b"}
	first, err := a.Acquire(ctx, at(0), ttl)
	check.OK(t, err)
	second, err := a.Acquire(ctx, at(11), ttl)
	check.True(t, err == nil && second > first,
		"A lease that has expired is a new one, and needs a larger token. "+
			"Otherwise late writes of the old lease are accepted.", "过期之后再获取就是新的租约，token 必须更大，否则旧租约迟到的写入会被接受。",
		check.Want("a larger token / 更大的 token"), first, "then", second, err)
	_, err = b.Acquire(ctx, at(20), ttl)
	check.Is(t, err, coord.ErrHeld,
		"Two owners hold the lock at once. They would overwrite each other's data.", "两个竞争者同时持有了锁。它们会互相覆盖数据。")
	_, err = b.Acquire(ctx, at(22), ttl)
	check.Is(t, err, nil, "A rejected claim must not extend the lease, or the lock is never free.",
		"被拒绝的申请不能延长租约，否则锁永远空不出来。")
	check.OK(t, b.Release(ctx))
	third, err := b.Acquire(ctx, at(23), ttl)
	check.OK(t, err)
	check.OK(t, b.Release(ctx))
	fourth, err := b.Acquire(ctx, at(23), ttl)
	check.True(t, err == nil && fourth > third,
		"After Release, the same owner also needs a larger token, or late writes of the old lease are accepted.",
		"释放之后，同一个持有者再获取也要拿到更大的 token，否则旧租约迟到的写入会被接受。",
		check.Want("a larger token / 更大的 token"), third, "then", fourth, err)
}

func TestLockExpiresOnTime(t *testing.T) {
	ctx := check.Context(t)
	partition := direct(nettest.NewDirect(nettest.Orders(t)))
	_, err := (&coord.Lock{Log: partition, Owner: "a"}).Acquire(ctx, at(0), ttl)
	check.OK(t, err)
	b := &coord.Lock{Log: partition, Owner: "b"}
	_, err = b.Acquire(ctx, at(9), time.Second)
	check.Is(t, err, coord.ErrHeld,
		"A lease lasts for the ttl of its own claim, not that of a later one. Otherwise two owners hold the lock.",
		"租约的时长取决于它自己那条申请的 ttl，与后来者的无关，否则两个竞争者会同时持有锁。")
	_, err = b.Acquire(ctx, at(10), time.Second)
	check.Is(t, err, nil, "A lease has expired if now equals its expiry. Otherwise the lock is held for too long.",
		"now 恰好等于到期时间时，租约就已过期，否则锁会被多占一会儿。")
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
		"Another claim was appended just before this one, and both owners think that they won. "+
			"Append the claim first, and then replay the log up to it.",
		"另一个申请抢先一步写入了日志，结果双方都以为自己赢了。应先追加申请，再把日志重放到这一条。")
}

func TestLockStopsAtOwnClaim(t *testing.T) {
	ctx := check.Context(t)
	partition := direct(nettest.NewDirect(nettest.Orders(t)))
	var later int64
	a := &coord.Lock{Owner: "a", Log: intercept(partition, func(send func()) (err error) {
		send()
		later, err = (&coord.Lock{Log: partition, Owner: "b"}).Acquire(ctx, at(20), ttl)
		return err
	})}
	token, err := a.Acquire(ctx, at(0), ttl)
	check.True(t, err == nil && token < later,
		"The lock was free just before this claim, so Acquire succeeds, whatever follows it in the log. "+
			"Stop the replay at the own claim, or the contenders disagree about who held the lock.",
		"这条申请之前锁是空闲的，所以不管后面还有什么，Acquire 都应成功。重放到自己的申请就要停下，否则各方对谁持有过锁的结论不一致。",
		check.Want("a token below that of the later lease / 比后一份租约更小的 token"), token, later, err)
}

// newLeader reports a stale high watermark in the first ListOffsets response after a Produce.
//
// newLeader 在 Produce 之后的第一个 ListOffsets 响应里，返回偏低的高水位。
type newLeader struct {
	wire.RoundTripper
	highWatermark int64
	stale         bool
}

func (n *newLeader) RoundTrip(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	resp, err := n.RoundTripper.RoundTrip(ctx, req)
	switch resp := resp.(type) {
	case *kmsg.ProduceResponse:
		n.stale = true
	case *kmsg.ListOffsetsResponse:
		if p := &resp.Topics[0].Partitions[0]; n.stale {
			p.Offset = min(p.Offset, n.highWatermark)
			n.stale = false
		}
	}
	return resp, err
}

func TestLockWithStaleHighWatermark(t *testing.T) {
	for _, highWatermark := range []int64{1, 2} {
		check.Arguments(t, "highWatermark=%d", highWatermark)
		acquireWithStaleHighWatermark(t, highWatermark)
	}
}

func acquireWithStaleHighWatermark(t *testing.T, highWatermark int64) {
	ctx := check.Context(t)
	s := nettest.Start(t, nettest.Orders(t))
	a := &coord.Lock{Log: connect(t, s), Owner: "a"}
	_, err := a.Acquire(ctx, at(0), ttl)
	check.OK(t, err)
	_, err = (&coord.Lock{Log: connect(t, s), Owner: "b"}).Acquire(ctx, at(11), ttl)
	check.OK(t, err)
	a.Log.Client = client.New(&newLeader{RoundTripper: a.Log.Client, highWatermark: highWatermark})
	_, err = a.Acquire(ctx, at(12), ttl)
	check.True(t, err != nil,
		"The replay ended before this claim and missed that the lock has another owner. Two owners would work at once.",
		"还没重放到自己的申请就下了结论，没发现锁已经易主。两个竞争者会同时工作。")
}

// faultyRun is one attempt of failEachRequest. A call may retry a failed request, but must not report
// success without its effect.
//
// faultyRun 是 failEachRequest 的一轮尝试。调用可以重试失败的请求，但不能在没生效时报告成功。
type faultyRun struct {
	t      *testing.T
	fault  func(kmsg.Request) error
	failed func() string
}

func failEachRequest(t *testing.T, attempt func(r faultyRun)) {
	nettest.FailEachRequest(func(fault func(kmsg.Request) error, failed func() string) {
		attempt(faultyRun{t: t, fault: fault, failed: failed})
	})
}

func direct(transport *nettest.Direct) coord.Partition {
	return coord.Partition{Client: client.New(transport), TopicPartition: orders}
}

// faulty returns a partition whose requests can fail.
//
// faulty 返回一个请求可能失败的分区。
func (r faultyRun) faulty(transport *nettest.Direct) coord.Partition {
	return direct(&nettest.Direct{Router: transport.Router, Fault: r.fault})
}

// retry repeats a call that has reported the injected failure.
//
// retry 在调用报告了注入的故障之后，再调用一次。
func (r faultyRun) retry(call func() error) {
	r.t.Helper()
	before := r.failed()
	err := call()
	if err != nil && before != r.failed() {
		err = call()
	}
	check.OK(r.t, err)
}

func (r faultyRun) effect(got, want any) {
	r.t.Helper()
	check.Equal(r.t, got, want,
		"A call that returns nil must have its effect, or data is lost. "+
			"Was the error of a failed "+r.failed()+" ignored?",
		"返回 nil 的调用必须已经生效，否则数据会丢失。是不是忽略了 "+r.failed()+" 的错误？")
}

func TestLockReportsFailedRequest(t *testing.T) {
	ctx := t.Context()
	failEachRequest(t, func(r faultyRun) {
		transport := nettest.NewDirect(nettest.Orders(t))
		lock := &coord.Lock{Log: r.faulty(transport), Owner: "a"}
		other := &coord.Lock{Log: direct(transport), Owner: "b"}
		r.retry(func() error { _, err := lock.Acquire(ctx, at(0), ttl); return err })
		_, err := other.Acquire(ctx, at(1), ttl)
		r.effect(errors.Is(err, coord.ErrHeld), true)
		r.retry(func() error { return lock.Release(ctx) })
		_, err = other.Acquire(ctx, at(2), ttl)
		r.effect(err, nil)
	})
}

func TestFencedStore(t *testing.T) {
	var store coord.FencedStore
	check.OK(t, store.Write(1, "a1"))
	check.Is(t, store.Write(1, "a2"), nil,
		"A holder writes many times with one token. Rejecting an equal token stops the rightful holder.",
		"持有者会用同一个 token 写很多次。拒绝相等的 token 会挡住合法的持有者。")
	check.OK(t, store.Write(4, "b1"))
	for range 2 {
		check.Is(t, store.Write(1, "a3"), coord.ErrFenced,
			"Write must reject a token below the largest accepted one, or a paused holder overwrites newer data.",
			"token 小于已接受的最大值时，Write 应当拒绝，否则暂停后醒来的旧持有者会覆盖新数据。")
		check.Equal(t, store.Value(), "b1",
			"The store must hold the last accepted value, or the new holder's data is lost.",
			"保存的应是最后一次被接受的值，否则新持有者的数据就丢了。")
	}
}

func TestFencedStoreIsSafeForConcurrentUse(t *testing.T) {
	var store coord.FencedStore
	const workers = 4
	for round := range 200 {
		check.Concurrently(workers, func(worker int) {
			token := int64(round*workers + (round+worker)%workers + 1)
			_ = store.Write(token, fmt.Sprint("from token ", token))
		})
		check.Equal(t, store.Value(), fmt.Sprint("from token ", (round+1)*workers),
			"Write must compare and store in one critical section, or a stale holder overwrites newer data in between.",
			"Write 的比较和保存要在同一个临界区里完成，否则旧持有者会趁两步之间覆盖新数据。")
	}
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
	check.Is(t, w.Sync(check.Context(t)), nil,
		"Sync must pass an invalid value to Rejected and continue, or every node stops at that message.",
		"遇到不合法的值，Sync 应调用 Rejected 然后继续，否则所有节点都会卡在这条消息上。")
	before := w.Current()
	check.Equal(
		t, before, "map[burst:9 rate:5]",
		"An invalid value must neither apply nor block later ones. Otherwise one typo breaks the configuration.",
		"不合法的值既不能生效，也不能挡住后面的变更，否则一处笔误就会毁掉配置。",
	)
	produce(t, s, queue.Message{Key: []byte("rate")}, queue.Message{Key: []byte("burst")})
	check.OK(t, w.Sync(check.Context(t)))
	check.Equal(t, w.Current(), "map[rate:1]",
		"A tombstone restores the default. Otherwise a setting can never be undone.", "墓碑消息应恢复默认值，否则配置永远无法撤销。")
	check.Equal(t, before, "map[burst:9 rate:5]", "A reader would see half of an update.", "读者会看到改了一半的配置。")
	check.Equal(t, rejected, "[rate]",
		"Each invalid value is reported once. Otherwise the operator misses it or is flooded.",
		"每个不合法的值应恰好报告一次，否则运维人员要么不知道，要么被刷屏。")
	produce(t, s, set("burst", "2"))
	for range 2 {
		check.OK(t, w.Sync(check.Context(t)))
		check.Equal(t, w.Current(), "map[burst:2 rate:1]",
			"Sync must keep the other settings, or each change resets them.",
			"Sync 应保留其他配置项，否则每次变更都会把它们清掉。")
	}
	produce(t, s, set("burst", ""))
	check.OK(t, w.Sync(check.Context(t)))
	check.Equal(t, w.Current(), "map[burst:2 rate:1]",
		"Only a nil value is a tombstone. An empty one goes to Validate, or a typo resets a setting.",
		"只有 nil 才是墓碑。空的值要交给 Validate，否则一处笔误就会重置配置。")
}

func TestConfigCenter(t *testing.T) {
	ctx := check.Context(t)
	s := nettest.Start(t, nettest.Orders(t))
	check.OK(t, s.Broker.CreateTopic(coord.ConfigTopic, 1))
	operator := coord.BrokerConfig(nettest.Client(t, s.Address))
	other := coord.BrokerConfig(nettest.Client(t, s.Address))
	for _, c := range [][2]string{{"max.message.bytes=5", "5"}, {"max.message.bytes=", "1048576"}} {
		err := operator.Set(ctx, c[0])
		check.OK(t, other.Sync(ctx))
		check.Equal(t, []any{other.Current()[coord.MaxMessageBytes], err}, []any{c[1], nil},
			"After Set("+c[0]+"), another watcher must get this value, or the brokers disagree.",
			"Set("+c[0]+") 之后，别的跟踪者应得到这个值，否则各 Broker 的配置不一致。")
	}
	for _, change := range []string{"max.message.bytes=big", "max.mesage.bytes=", "max.message.bytes"} {
		err := operator.Set(ctx, change)
		_, end, _ := s.Broker.Offsets(operator.Log.TopicPartition)
		check.True(t, err != nil && end == 2,
			"Set("+change+") must fail and publish nothing, or the operator believes that it is in effect.",
			"Set("+change+") 应报错且不发布，否则运维人员会误以为它已生效。",
			check.Want("an error, and still log end offset 2 / 返回错误，LEO 仍为 2"), err, end)
	}
}

func TestConfigChangesTakeEffectTogether(t *testing.T) {
	ctx := check.Context(t)
	w := &coord.ConfigWatcher{
		Log:      direct(nettest.NewDirect(nettest.Orders(t))),
		Defaults: coord.Settings{"filter": "none", "rate": "1"},
	}
	var seen []string
	w.Validate = func(string, string) error {
		seen = append(seen, fmt.Sprint(w.Current()))
		return nil
	}
	const defaults = "map[filter:none rate:1]"
	check.OK(t, w.Set(ctx, "filter= a=b "))
	check.OK(t, w.Set(ctx, "rate=5"))
	check.Equal(t, w.Current(), defaults,
		"Set only appends. If it also changes Current, this node applies changes in another order than the rest.",
		"Set 只负责追加消息。如果它还改了 Current，这个节点应用变更的顺序就和别的节点不一样了。")
	check.OK(t, w.Sync(ctx))
	check.Equal(t, slices.Compact(seen), []string{defaults},
		"Sync publishes its changes once, at the end, and leaves Defaults alone. Otherwise readers see half of them.",
		"Sync 应在最后一次性发布所有变更，也不能改动 Defaults，否则读者会看到改了一半的配置。")
	check.Equal(t, fmt.Sprintf("%q", w.Current()["filter"]), `" a=b "`,
		"Set splits at the first = and trims nothing, or nodes get another value than the operator gave.",
		"Set 只在第一个 = 处切分，也不去掉空白，否则各节点拿到的值与运维人员给的不一样。")
}

func TestConfigReportsFailedRequest(t *testing.T) {
	failEachRequest(t, func(r faultyRun) {
		watcher := coord.BrokerConfig(nil)
		watcher.Log = r.faulty(nettest.NewDirect(nettest.Orders(t)))
		r.retry(func() error { return watcher.Set(t.Context(), coord.MaxMessageBytes+"=5") })
		r.retry(func() error { return watcher.Sync(t.Context()) })
		r.effect(watcher.Current()[coord.MaxMessageBytes], "5")
	})
}

func trimmedBroker(t *testing.T, start int64, values ...string) *queue.Broker {
	log := &check.TrimmedLog{Start: start}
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
	check.Is(t, coord.Mirror{Source: connect(t, east), Target: lossy}.Copy(ctx), io.ErrUnexpectedEOF,
		"Copy returns a write error without retrying. The write may have succeeded, and a retry would repeat it.",
		"写入出错时，Copy 应直接返回错误，不要重试：那次写入可能已经成功，重试会造成重复。")
	mirror := coord.Mirror{Source: connect(t, east), Target: connect(t, west)}
	check.OK(t, mirror.Copy(ctx))
	produce(t, west, check.Messages("local")...)
	produce(t, east, check.Messages("c")...)
	check.Is(t, mirror.Copy(ctx), nil,
		"The target's own messages are not copies. Counting them makes the mirror skip messages.",
		"目标自己的消息不是镜像来的，不能用来推算进度，否则镜像会漏掉消息。")
	copies, err := mirror.Target.ReadFrom(ctx, 0)
	check.OK(t, err)
	check.Equal(
		t,
		check.Entries(copies),
		"[0:a 1:b 2:local 3:c]",
		"Each source message must be copied exactly once, or a failover loses or repeats messages.",
		"每条源消息应恰好复制一次，否则故障转移会丢失或重复消息。",
	)
	check.Equal(t, fmt.Sprintf("%s", copies[3].Headers),
		"[{source-offset 4}]", "The header is wrong. Offsets would be translated wrongly.", "消息头不对。offset 会被换算错。")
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
	check.Equal(t, len(copies), 1,
		"Each source message must be copied exactly once, or a failover loses or repeats messages.",
		"每条源消息应恰好复制一次，否则故障转移会丢失或重复消息。")
	check.Equal(t, fmt.Sprintf("%s %d %s", copies[0].Key, copies[0].Timestamp, copies[0].Headers),
		"alice 7 [{source-offset 50} {source-offset 0}]",
		"After a failover, consumers need the original key, timestamp and headers, or they process different data.",
		"故障转移之后，消费者仍然需要原来的 key、时间戳和消息头，否则它们处理的数据就变了。")
}

func withHeaders(value string, pairs ...string) queue.Message {
	m := queue.Message{Value: []byte(value)}
	for pair := range slices.Chunk(pairs, 2) {
		m.Headers = append(m.Headers, queue.Header{Key: pair[0], Value: []byte(pair[1])})
	}
	return m
}

func TestMirrorCopyResumesAfterLastCopy(t *testing.T) {
	ctx := check.Context(t)
	east := nettest.Start(t, trimmedBroker(t, 0, append(make([]string, 10), "a", "b", "c", "d")...))
	west := nettest.Start(t, trimmedBroker(t, 1, "-"))
	produce(t, west, withHeaders("b", coord.SourceOffsetHeader, "3", coord.SourceOffsetHeader, "11"))
	produce(t, west, withHeaders("local", "trace", "12"))
	mirror := coord.Mirror{Source: connect(t, east), Target: connect(t, west)}
	const (
		en = "Copy reads the target from its start offset, and copies everything after the source offset in the " +
			"last SourceOffsetHeader, which is decimal. Otherwise a failover loses or repeats messages."
		zh = "Copy 应从目标的起始 offset 读起，找到最后一个 SourceOffsetHeader（十进制），复制源里在它之后的全部消息，" +
			"否则故障转移会丢失或重复消息。"
	)
	check.Is(t, mirror.Copy(ctx), nil, en, zh)
	copies, err := mirror.Target.ReadFrom(ctx, 3)
	check.OK(t, err)
	check.Equal(t, check.Entries(copies), "[3:c 4:d]", en, zh)
	check.Equal(t, fmt.Sprintf("%s", copies[0].Headers), "[{source-offset 12}]",
		"The header must be decimal, or other tools translate offsets wrongly.", "消息头应是十进制，否则别的工具会换算错。")

	produce(t, west, withHeaders("?", coord.SourceOffsetHeader, "x"))
	err = mirror.Copy(ctx)
	check.True(t, err != nil,
		"A header that does not parse is an error. Taking it for offset 0 makes the mirror start over.",
		"解析不了的消息头应当报错。把它当成 offset 0，镜像就会从头再来。")
}

func TestMirrorCopyReportsFailedRequest(t *testing.T) {
	failEachRequest(t, func(r faultyRun) {
		east := nettest.NewDirect(trimmedBroker(t, 2, "-", "-", "a", "b"))
		west := nettest.NewDirect(nettest.Orders(t))
		mirror := coord.Mirror{Source: r.faulty(east), Target: r.faulty(west)}
		for range 2 {
			r.retry(func() error { return mirror.Copy(t.Context()) })
			copies, _ := direct(west).ReadFrom(t.Context(), 0)
			r.effect(check.Entries(copies), "[0:a 1:b]")
		}
	})
}

func TestMirrorTranslate(t *testing.T) {
	ctx := check.Context(t)
	east := nettest.Start(t, trimmedBroker(t, 2, "-", "-", "a", "b"))
	west := nettest.Start(t, nettest.Orders(t))
	mirror := coord.Mirror{Source: connect(t, east), Target: connect(t, west)}
	check.OK(t, mirror.Copy(ctx))
	produce(t, west, check.Messages("local")...)
	produce(t, east, check.Messages("c")...)
	check.OK(t, mirror.Copy(ctx))
	for committed, want := range map[int64]int64{0: 0, 3: 1, 4: 3, 9: 4} {
		check.Arguments(t, "committed=%d", committed)
		got, err := mirror.Translate(ctx, committed)
		check.OK(t, err)
		check.Equal(t, got, want, "After a failover, the group would skip or repeat messages.", "故障转移之后，这个组会漏掉或重复消费消息。")
	}
}

func TestMirrorTranslateWithoutCopies(t *testing.T) {
	mirror := coord.Mirror{
		Source: direct(nettest.NewDirect(nettest.Orders(t))),
		Target: direct(nettest.NewDirect(trimmedBroker(t, 2, "-", "-", "local"))),
	}
	got, err := mirror.Translate(check.Context(t), 7)
	check.Equal(t, []any{got, err}, "[2 <nil>]",
		"Without copies, Translate returns the target's start offset. Offset 0 may be deleted, and the end skips "+
			"the target's own messages.",
		"目标里还没有镜像来的消息时，Translate 应返回目标的起始 offset。offset 0 可能已被删除，而返回末尾会漏掉目标自己的消息。")
}

func TestMirrorTranslatesLastHeader(t *testing.T) {
	ctx := check.Context(t)
	east := nettest.Start(t, nettest.Orders(t))
	produce(t, east, queue.Message{Headers: []queue.Header{{Key: coord.SourceOffsetHeader, Value: []byte("50")}}})
	mirror := coord.Mirror{Source: connect(t, east), Target: connect(t, nettest.Start(t, nettest.Orders(t)))}
	check.OK(t, mirror.Copy(ctx))
	resume, err := mirror.Translate(ctx, 1)
	check.OK(t, err)
	check.Equal(t, resume, 1,
		"Only the last header holds an offset of this source. Using another makes the group skip or repeat messages.",
		"只有最后一个消息头记录的才是这个源的 offset。用错了，这个组会漏掉或重复消息。")
}

func TestMirrorIgnoresOtherHeaders(t *testing.T) {
	ctx := check.Context(t)
	east := nettest.Start(t, trimmedBroker(t, 10, slices.Repeat([]string{"a"}, 12)...))
	west := nettest.Start(t, nettest.Orders(t))
	mirror := coord.Mirror{Source: connect(t, east), Target: connect(t, west)}
	check.OK(t, mirror.Copy(ctx))
	produce(t, west, queue.Message{Headers: []queue.Header{{Key: "trace", Value: []byte("3")}}})
	for committed, want := range map[int64]int64{11: 1, 12: 2} {
		check.Arguments(t, "committed=%d", committed)
		got, err := mirror.Translate(ctx, committed)
		check.Equal(t, []any{got, err}, []any{want, nil},
			"Only SourceOffsetHeader marks a copy. If none matches, the result is the offset after the last copy, "+
				"not the target's end. Otherwise the group skips or repeats messages.",
			"只有带 SourceOffsetHeader 的消息才是副本。没有符合的副本时，应返回最后一个副本之后的 offset，而不是目标的末尾，"+
				"否则这个组会漏掉或重复消息。")
	}
	check.ClearArguments()
	produce(t, west, queue.Message{Headers: []queue.Header{{Key: coord.SourceOffsetHeader, Value: []byte("x")}}})
	got, err := mirror.Translate(ctx, 12)
	check.True(t, err != nil || got == 2,
		"An invalid header must not count as a copy, or the mirror starts over.", "不合法的消息头不能算作副本，否则镜像会从头再来。",
		check.Want("an error, or offset 2 / 返回错误，或 offset 2"), got)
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
	check.Is(t, err, nil, "A failover must work without the source, or it fails just when it is needed.",
		"故障转移不能依赖已经宕机的源集群，否则最需要它的时候它却用不了。")
	session := grouptest.Session(t, west, "billing")
	check.OK(t, session.Commit(ctx, group.NoMembership, map[int32]int64{0: offset}))
	b, err = group.NewConsumer(session).Poll(ctx, 1)
	check.OK(t, err)
	check.Equal(
		t, check.Entries(b.Messages), "[1:b]",
		"The group must resume at its first unprocessed message, or it skips or repeats messages.",
		"这个组应从第一条未处理的消息继续，否则它会漏掉或重复消息。",
	)
}

func TestMirrorSyncGroup(t *testing.T) {
	ctx := check.Context(t)
	east, _ := grouptest.Start(t, trimmedBroker(t, 2, "-", "-", "a", "b", "c"), filepath.Join(t.TempDir(), "east"))
	west, coordinator := grouptest.Start(t, nettest.Orders(t), filepath.Join(t.TempDir(), "west"))
	mirror := coord.Mirror{Source: connect(t, east), Target: connect(t, west)}
	check.OK(t, mirror.Copy(ctx))
	syncs := func(want, en, zh string) {
		t.Helper()
		err := mirror.SyncGroup(ctx, "billing")
		check.Equal(t, fmt.Sprint(coordinator.Committed()["billing"], err), want+" <nil>", en, zh)
	}
	commit := func(s *nettest.Server, offset int64) {
		check.OK(t, grouptest.Session(t, s, "billing").Commit(ctx, group.NoMembership, map[int32]int64{0: offset}))
	}
	syncs("map[]", "Without a source offset, SyncGroup must commit nothing, or it invents a position.",
		"源上没有 offset 时 SyncGroup 不应提交，否则就是凭空捏造进度。")
	commit(east, 3)
	syncs("map[orders-0:1]", "SyncGroup must commit the translated offset, or a failover skips or repeats messages.",
		"SyncGroup 应提交换算后的 offset，否则故障转移会漏掉或重复消息。")
	commit(east, 4)
	syncs("map[orders-0:2]", "SyncGroup must follow the source, or a failover repeats more and more messages.",
		"SyncGroup 应跟上源的进度，否则故障转移时重复的消息会越来越多。")
	commit(west, 3)
	syncs("map[orders-0:3]", "SyncGroup must not lower the offset, or a group that has failed over repeats messages.",
		"SyncGroup 不能让 offset 倒退，否则已经切换过去的组会重复消费。")
}

func TestMirrorSyncGroupToOtherPartition(t *testing.T) {
	ctx := check.Context(t)
	east, _ := grouptest.Direct(t, nettest.Orders(t))
	broker := queue.NewMemoryBroker()
	check.OK(t, broker.CreateTopic("east.orders", 2))
	west, coordinator := grouptest.Direct(t, broker)
	mirror := coord.Mirror{Source: direct(east), Target: direct(west)}
	mirror.Target.TopicPartition = queue.TopicPartition{Topic: "east.orders", Partition: 1}
	source := &group.Session{Client: mirror.Source.Client, Group: "billing", Topic: "orders"}
	check.OK(t, source.Commit(ctx, group.NoMembership, map[int32]int64{0: 0}))
	check.OK(t, mirror.SyncGroup(ctx, "billing"))
	check.Equal(t, coordinator.Committed()["billing"], "map[east.orders-1:0]",
		"SyncGroup commits for the target's topic and partition, and a commit of 0 is still a commit. "+
			"Otherwise the group has no position after a failover.",
		"SyncGroup 应为目标的 Topic 和分区提交；offset 为 0 的提交也是提交。否则故障转移之后，这个组没有位置可用。")

	_, err := (&group.Session{Client: mirror.Target.Client, Group: "billing", Topic: "east.orders"}).Join(ctx)
	check.OK(t, err)
	check.Is(t, mirror.SyncGroup(ctx, "billing"), nil,
		"The target already has this offset, so SyncGroup commits nothing. "+
			"Otherwise it keeps failing once the group has failed over.",
		"目标上已经是这个 offset，SyncGroup 不应再提交，否则这个组切换过去之后，它会一直报错。")
}

func TestMirrorSyncGroupReportsFailedRequest(t *testing.T) {
	ctx := t.Context()
	failEachRequest(t, func(r faultyRun) {
		east, _ := grouptest.Direct(t, trimmedBroker(t, 2, "-", "-", "a", "b"))
		west, coordinator := grouptest.Direct(t, nettest.Orders(t))
		check.OK(t, coord.Mirror{Source: direct(east), Target: direct(west)}.Copy(ctx))
		mirror := coord.Mirror{Source: r.faulty(east), Target: r.faulty(west)}
		source := &group.Session{Client: client.New(east), Group: "billing", Topic: "orders"}
		check.OK(t, source.Commit(ctx, group.NoMembership, map[int32]int64{0: 3}))
		r.retry(func() error { return mirror.SyncGroup(ctx, "billing") })
		r.effect(coordinator.Committed()["billing"], "map[orders-0:1]")

		// The group has failed over and moved on.
		// 这个组已经切换过去，并且有了新的进度。
		target := &group.Session{Client: client.New(west), Group: "billing", Topic: "orders"}
		check.OK(t, target.Commit(ctx, group.NoMembership, map[int32]int64{0: 2}))
		r.retry(func() error { return mirror.SyncGroup(ctx, "billing") })
		r.effect(coordinator.Committed()["billing"], "map[orders-0:2]")
	})
}

func TestAssignSticky(t *testing.T) {
	type owned = map[string][]int32
	for _, c := range []struct {
		owned      owned
		partitions int32
		stay       int
	}{
		{owned{"a": nil, "b": nil}, 3, 0},
		{owned{"a": nil, "b": {0, 1, 2}, "c": {3, 4, 5}}, 6, 4},
		{owned{"a": {0, 5}, "c": {2, 3}}, 6, 4},
		{owned{"a": {0, 1}, "b": {2, 3}, "c": nil}, 4, 3},
		{owned{"a": {4}, "b": {3}, "c": {0, 1, 2}}, 5, 4},
		{owned{"a": nil, "b": nil, "c": {0}}, 1, 1},
		{owned{"a": {0, 1}, "b": {1, 2, 9}}, 4, 3},
		{owned{"a": {-1, 0}, "b": {4, 1}}, 4, 2},
		{owned{"a": {0, 8, 9}, "b": {1, 2}}, 3, 3},
	} {
		call := fmt.Sprintf("AssignSticky(%v, %d)", c.owned, c.partitions)
		check.Arguments(t, "owned=%v partitions=%d", c.owned, c.partitions)
		got := coord.AssignSticky(c.owned, c.partitions)
		check.Equal(t, fmt.Sprintf("AssignSticky(%v, %d)", c.owned, c.partitions), call,
			"AssignSticky must not modify owned, or the caller cannot tell what has moved.",
			"AssignSticky 不能修改 owned，否则调用方无从知道哪些分区迁移了。")
		var all, want []int32
		var counts []int
		stayed := 0
		for id, before := range c.owned {
			all = append(all, got[id]...)
			counts = append(counts, len(got[id]))
			for _, p := range got[id] {
				if slices.Contains(before, p) {
					stayed++
				}
			}
		}
		for p := range c.partitions {
			want = append(want, p)
		}
		slices.Sort(all)
		check.Equal(t, all, want, call+" must assign each partition once, or it is consumed twice or never.",
			call+" 应把每个分区恰好分配一次，否则会重复消费或无人消费。")
		check.True(t, slices.Max(counts)-slices.Min(counts) <= 1,
			call+" must return counts that differ by at most 1, or a new member takes no load.",
			call+" 分给各成员的个数相差不能超过 1，否则新成员分担不了负载。",
			check.Want("counts that differ by at most 1 / 个数至多差 1"), got)
		check.Equal(t, stayed, c.stay, call+" must leave this many partitions in place, or members lose their state.",
			call+" 应让这么多分区留在原处，否则成员会白白丢掉本地状态。")
	}
}

func TestAssignStickyInGroup(t *testing.T) {
	s, _ := grouptest.Start(t, nettest.Orders(t), filepath.Join(t.TempDir(), "offsets"))
	session := grouptest.Session(t, s, "billing")
	var claims [][]int32
	assign := func(owned map[string][]int32, partitions int32) map[string][]int32 {
		claims = append(claims, slices.Sorted(slices.Values(owned[session.Membership.MemberID])))
		return coord.AssignSticky(owned, partitions)
	}
	session.Assignor = &group.Assignor{Name: "course-sticky", Assign: assign}
	for range 2 {
		_, err := session.Join(check.Context(t))
		check.OK(t, err)
	}
	check.Equal(t, claims, "[[] [0 1 2]]", "Join must report the owned partitions, or no assignment is sticky.",
		"Join 应上报原有的分区，否则分配不可能有粘性。")
}

func TestScaler(t *testing.T) {
	scaler := coord.Scaler{LagPerMember: 100, Cooldown: time.Minute}
	for _, c := range []struct {
		second, lag int64
		want        int
		en, zh      string
	}{
		{0, 0, 1, "no one reads the next message", "下一条消息没人读"},
		{1, 100, 1, "a member is wasted", "会多开一个成员"},
		{2, 101, 2, "the lag keeps growing", "积压会继续增长"},
		{3, 9000, 4, "members have no partition", "多出来的成员分不到分区"},
		{50, 400, 4, "the lag keeps growing", "积压会继续增长"},
		{109, 0, 4, "every short pause causes two rebalances", "每次短暂的空闲都会引起两次 Rebalance"},
		{110, 150, 2, "the group never shrinks", "这个组永远不会缩容"},
		{111, 0, 2, "the group rebalances again at once", "刚缩容完又要 Rebalance"},
	} {
		call := fmt.Sprintf("Members(second %d, lag %d, 4 partitions)", c.second, c.lag)
		check.Equal(t, scaler.Members(at(c.second), c.lag, 4), c.want, call+" must return this count, or "+c.en+".",
			call+" 返回的成员数不对，"+c.zh+"。")
	}
}
