package stage06

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/course/api"
	"minikafka/course/batch"
	"minikafka/course/checks/check"
	"minikafka/course/checks/nettest"
	"minikafka/course/disklog"
	"minikafka/course/perf"
	"minikafka/course/queue"
)

func TestBatcher(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		var sent []string
		var end int64
		b := perf.NewBatcher(func(messages []queue.Message) (int64, error) {
			var values []byte
			for _, m := range messages {
				values = append(values, m.Value...)
			}
			sent = append(sent, fmt.Sprintf("%s@%v", values, time.Since(start)))
			if values[0] == 'g' {
				return 0, queue.ErrNotLeader
			}
			end += int64(len(messages))
			return end - int64(len(messages)), nil
		}, 3, 10*time.Second)
		var results []<-chan perf.Result
		for i, pause := range []int{1, 1, 1, 4, 20, 20, 1, 1} {
			results = append(results, b.Add(check.Messages(string(rune('a' + i)))[0]))
			time.Sleep(time.Duration(pause) * time.Second)
		}
		b.Close()
		check.Equal(t, sent, "[abc@2s de@13s f@37s gh@49s]",
			"A batch is sent when full, on Close, or linger after its first message. Otherwise latency is unbounded.",
			"批次应在攒满、Close 或距第一条消息满 linger 时发出，否则延迟没有上限。")
		for i, pending := range results {
			r := <-pending
			check.True(t, i < 6 && r == perf.Result{Offset: int64(i)} || i >= 6 && errors.Is(r.Err, queue.ErrNotLeader),
				"Each message needs its own offset, or the error of its batch. Otherwise a lost message looks stored.",
				"每条消息应得到自己的 offset，或所在批次的错误，否则丢失的消息会被当成已写入。",
				check.Want("offsets 0 to 5, then ErrNotLeader twice / offset 0 到 5，然后两次 ErrNotLeader"), i, r)
		}
		check.Is(t, (<-b.Add(queue.Message{})).Err, perf.ErrClosed, "The message would never be sent.", "这条消息永远不会被发出。")
	})
}

func TestBatcherContinuesAfterFailure(t *testing.T) {
	b := perf.NewBatcher(func(messages []queue.Message) (int64, error) {
		if string(messages[0].Value) == "a" {
			return 0, queue.ErrNotLeader
		}
		return 7, nil
	}, 1, time.Hour)
	<-b.Add(check.Messages("a")[0])
	check.Equal(t, <-b.Add(check.Messages("b")[0]), perf.Result{Offset: 7},
		"A failure affects only its own batch. Otherwise one election stops the producer permanently.",
		"一次失败只影响它自己的批次，否则一次选举就会让生产者永久失效。")
	b.Close()
}

// This test uses the real clock, because that of synctest stops while a goroutine waits for a mutex.
//
// 这个测试用真实时钟，因为有 goroutine 在等互斥锁时，synctest 的时钟不会前进。
func TestBatcherKeepsOrderWhenSendIsSlow(t *testing.T) {
	var log queue.MemoryLog
	b := perf.NewBatcher(func(messages []queue.Message) (int64, error) {
		if string(messages[0].Value) == "a" {
			time.Sleep(100 * time.Millisecond)
		}
		return log.Append(messages)
	}, 1, time.Second)
	for _, m := range check.Messages("a", "b", "c") {
		b.Add(m)
	}
	b.Close()
	check.Equal(t, check.Entries(check.ReadAll(t, &log)), "[0:a 1:b 2:c]",
		"A later batch overtook a slow one, or Close did not wait for it. Messages are reordered or lost.",
		"后面的批次超过了发得慢的批次，或者 Close 没有等它发完。消息会乱序或丢失。")
}

func TestBatcherIsSafeForConcurrentUse(t *testing.T) {
	var log queue.MemoryLog
	var sending, overlaps atomic.Int32
	started := make(chan bool, 100)
	b := perf.NewBatcher(func(messages []queue.Message) (int64, error) {
		if sending.Add(1) > 1 {
			overlaps.Add(1)
		}
		defer sending.Add(-1)
		started <- true
		time.Sleep(5 * time.Millisecond)
		return log.Append(messages)
	}, 2, time.Millisecond)
	check.Concurrently(4, func(int) { <-b.Add(queue.Message{}) })
	// Add and Close arrive while the linger timer sends a batch.
	// linger 定时器正在发送批次时，Add 和 Close 到来了。
	for _, next := range []func(){func() { <-b.Add(queue.Message{}) }, b.Close} {
		for len(started) > 0 {
			<-started
		}
		b.Add(queue.Message{})
		<-started
		next()
	}
	_, end := log.Offsets()
	check.Equal(t, fmt.Sprint(end, " sent, ", overlaps.Load(), " overlapping"), "7 sent, 0 overlapping",
		"Batches must be sent once and one at a time, or messages are duplicated, lost or reordered.",
		"每个批次只能发一次，且同一时刻只能发一个，否则消息会重复、丢失或乱序。")
}

func TestCompression(t *testing.T) {
	text := bytes.Repeat([]byte("order shipped "), 1000)
	for _, codec := range []batch.Codec{batch.Gzip, batch.Zstd} {
		check.Arguments(t, "codec=%v", codec)
		small, err := perf.Compress(codec, text)
		check.OK(t, err)
		got, err := batch.Decompress(codec, small)
		check.True(t, err == nil && bytes.Equal(got, text) && len(small) < len(text)/10,
			"The data must shrink and come back unchanged. Otherwise consumers cannot read it, or nothing is saved. "+
				"Is the writer closed before you take its output? A deferred Close runs too late.",
			"数据应当变小且能还原，否则消费者读不了，或者省不下空间。取结果之前关闭 Writer 了吗？用 defer 关闭就太晚了。",
			check.Want("under a tenth of the size, and reversible / 压缩到十分之一以下，且能还原"),
			len(small), "of", len(text), "bytes", err)
	}
	check.ClearArguments()
	for _, codec := range []batch.Codec{batch.None, batch.Snappy} {
		check.Arguments(t, "codec=%v", codec)
		_, err := perf.Compress(codec, text)
		check.Is(t, err, queue.ErrUnsupportedCompression,
			"Compress must fail for any other codec, or a batch would be labeled with a codec that it does not use.",
			"遇到其他算法时 Compress 应当报错，否则批次标注的算法与实际不符。")
	}
}

func TestCompressionKeepsEarlierResults(t *testing.T) {
	for _, codec := range []batch.Codec{batch.Gzip, batch.Zstd} {
		check.Arguments(t, "codec=%v", codec)
		var results [4][2][]byte
		check.Concurrently(len(results), func(worker int) {
			for i := range results[worker] {
				results[worker][i], _ = perf.Compress(codec, fmt.Append(nil, worker, i))
			}
		})
		for worker := range results {
			for i, result := range results[worker] {
				got, err := batch.Decompress(codec, result)
				check.Equal(t, []any{string(got), err}, []any{fmt.Sprint(worker, i), nil},
					"A later or concurrent call overwrote a result, so a batch has another batch's data. "+
						"Do the calls share a buffer or a writer?",
					"之后的或并发的调用覆盖了先前的结果，一个批次里会装着别的批次的数据。是不是共用了缓冲区或 Writer？")
			}
		}
	}
}

// socket records whether it was given a source with which a TCP connection would use sendfile.
//
// socket 记录传入的 Reader 能否让 TCP 连接用上 sendfile。
type socket struct {
	received bytes.Buffer
	sendfile bool
}

func (s *socket) Write(p []byte) (int, error) { return s.received.Write(p) }

func (s *socket) ReadFrom(r io.Reader) (int64, error) {
	if limited, ok := r.(*io.LimitedReader); ok {
		_, s.sendfile = limited.R.(*os.File)
	}
	return s.received.ReadFrom(r)
}

func TestZeroCopy(t *testing.T) {
	path := filepath.Join(t.TempDir(), "segment")
	check.OK(t, os.WriteFile(path, []byte("0123456789"), 0o644))
	send := func(position, size int64) (*socket, error) {
		region, err := disklog.OpenRegion(path, position, size)
		check.OK(t, err)
		defer region.Close()
		s := &socket{}
		return s, perf.SendRegion(s, region)
	}
	s, err := send(2, 5)
	check.OK(t, err)
	check.Equal(t, s.received.String(), "23456",
		"Exactly the region must be sent, or the client reads a corrupt response.", "应当恰好发送 region 中的字节，否则客户端会读到损坏的响应。")
	check.True(t, s.sendfile,
		"The bytes would be copied through user space. See which readers net.TCPConn.ReadFrom recognizes.",
		"数据仍会经过用户态。看看 net.TCPConn.ReadFrom 认得哪种 Reader。",
		check.Want("an io.LimitedReader of an os.File / 包着 os.File 的 io.LimitedReader"))
	_, err = send(8, 5)
	check.True(t, err != nil, "A short frame would desynchronize the connection.", "帧少了字节却不报错，连接上的后续数据会全部错位。")

	region, err := disklog.OpenRegion(path, 1, 2)
	check.OK(t, err)
	s = &socket{}
	check.OK(t, errors.Join(perf.SendRegion(s, region), perf.SendRegion(s, region)))
	check.Equal(t, s.received.String(), "1212",
		"Position counts from the start of the file, which must stay open. Otherwise consumers get the wrong bytes.",
		"Position 是从文件开头算起的，而且文件不能被关闭，否则消费者会收到错误的字节。")
	_, closed := io.Pipe()
	closed.Close()
	check.True(t, perf.SendRegion(closed, region) != nil,
		"A failed write must be reported, or the broker keeps using a broken connection.",
		"写入失败时应当报错，否则 Broker 会继续使用已经坏掉的连接。")
	region.Close()
	check.True(t, perf.SendRegion(s, region) != nil,
		"A file error must be reported, or the client waits for the bytes.",
		"文件出错时应当报错，否则客户端会一直等这些字节。")
}

// slowConn takes a second to fail.
//
// slowConn 要过一秒才返回错误。
type slowConn struct{}

func (slowConn) RoundTrip(context.Context, kmsg.Request) (kmsg.Response, error) {
	time.Sleep(time.Second)
	return nil, io.EOF
}

func TestPoolOfConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := perf.NewConnPool(&slowConn{}, &slowConn{})
		ctx := check.Context(t)
		start := time.Now()
		var wg sync.WaitGroup
		for range 6 {
			wg.Go(func() { _, _ = pool.RoundTrip(ctx, nil) })
		}
		synctest.Wait()
		short, cancel := context.WithTimeout(ctx, time.Millisecond)
		defer cancel()
		_, err := pool.RoundTrip(short, nil)
		wg.Wait()
		check.Equal(t, time.Since(start), "3s",
			"Two connections serve two requests at a time, and are returned after errors too. "+
				"Otherwise requests queue, or the pool runs empty.",
			"两条连接应同时处理两个请求；出错之后也要归还，否则连接池会被耗尽。")
		check.Is(t, err, context.DeadlineExceeded,
			"Waiting for a connection must respect ctx, or a busy pool blocks every caller.",
			"等待连接时也要响应 ctx，否则连接池一忙，所有调用方都会被卡住。")
	})
}

// pollingConn takes an hour for a Fetch, and a second for another request.
//
// pollingConn 处理 Fetch 要一小时，处理别的请求只要一秒。
type pollingConn struct{ busy atomic.Bool }

func (c *pollingConn) RoundTrip(_ context.Context, req kmsg.Request) (kmsg.Response, error) {
	if c.busy.Swap(true) {
		return nil, errors.New("connection is in use")
	}
	defer c.busy.Store(false)
	if req.Key() == kmsg.Fetch.Int16() {
		time.Sleep(time.Hour)
	}
	time.Sleep(time.Second)
	return req.ResponseKind(), nil
}

func TestPoolOfConnectionsAvoidsBusyOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := perf.NewConnPool(&pollingConn{}, &pollingConn{})
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() { _, _ = pool.RoundTrip(t.Context(), &kmsg.FetchRequest{}) })
		synctest.Wait()
		for range 3 {
			start := time.Now()
			resp, err := pool.RoundTrip(t.Context(), &kmsg.MetadataRequest{})
			check.Equal(t, fmt.Sprintf("%T %v after %v", resp, err, time.Since(start)),
				"*kmsg.MetadataResponse <nil> after 1s",
				"RoundTrip must use the idle connection and return its result, or requests queue behind a long poll.",
				"RoundTrip 应使用空闲的那条连接，并返回它的结果，否则请求会排在长轮询后面。")
		}
	})
}

// stalledConn fails when the ctx of its request ends, and otherwise after an hour.
//
// stalledConn 在请求的 ctx 结束时失败，否则一小时后才失败。
type stalledConn struct{}

func (stalledConn) RoundTrip(ctx context.Context, _ kmsg.Request) (kmsg.Response, error) {
	queue.Sleep(ctx, time.Hour)
	return nil, ctx.Err()
}

func TestPoolOfConnectionsPassesContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := perf.NewConnPool(stalledConn{}).RoundTrip(ctx, nil)
		check.Is(t, err, context.DeadlineExceeded,
			"RoundTrip must pass ctx to the connection and return its error, or a slow broker blocks the caller.",
			"RoundTrip 应把 ctx 传给连接，并返回连接的错误，否则 Broker 一慢，调用方就被卡住。")
	})
}

func TestPoolOfBuffers(t *testing.T) {
	var pool perf.BufferPool
	reused := 0
	for range 100 {
		b := pool.Get()
		check.Equal(t, b.Len(), 0, "One client would receive the data of another.", "一个客户端会收到另一个客户端的数据。")
		if b.Cap() >= 5000 {
			reused++
		}
		b.Write(make([]byte, 5000))
		pool.Put(b)
	}
	check.True(t, reused > 20,
		"Buffers are not reused. Each request adds work for the garbage collector.", "缓冲区没有被复用。每个请求都会加重 GC 的负担。",
		check.Want("over 20 of 100 buffers reused / 100 次中复用多于 20 次"), reused)
	pool.Get()
	pool.Put(bytes.NewBuffer(make([]byte, 0, 2*perf.MaxPooledBytes)))
	check.True(t, pool.Get().Cap() <= perf.MaxPooledBytes,
		"Put must drop a buffer whose capacity exceeds MaxPooledBytes, or one large request pins its memory.",
		"Put 应丢弃容量超过 MaxPooledBytes 的缓冲区，否则一次大请求的内存会被长期占住。",
		check.Want("no pooled buffer above MaxPooledBytes / 池中没有超过 MaxPooledBytes 的缓冲区"))
	// A sync.Pool may drop any buffer, so one success is enough.
	// sync.Pool 随时可能丢掉缓冲区，所以成功一次就够了。
	kept := false
	for i := 0; i < 100 && !kept; i++ {
		var empty perf.BufferPool
		empty.Put(bytes.NewBuffer(make([]byte, 0, perf.MaxPooledBytes)))
		kept = empty.Get().Cap() == perf.MaxPooledBytes
	}
	check.True(t, kept, "Put keeps a buffer of exactly MaxPooledBytes, or each request of that size allocates.",
		"容量恰好是 MaxPooledBytes 的缓冲区要保留，否则这么大的请求每次都得重新分配。",
		check.Want("a reused buffer / 复用了缓冲区"))
}

func TestPoolOfBuffersIsSafeForConcurrentUse(t *testing.T) {
	var pool perf.BufferPool
	var inUse sync.Map
	err := check.Overlap(4, func(int) error {
		b := pool.Get()
		if _, isShared := inUse.LoadOrStore(b, true); isShared {
			return errors.New("the buffer is in use; 缓冲区正在使用中")
		}
		time.Sleep(time.Millisecond)
		inUse.Delete(b)
		pool.Put(b)
		return nil
	})
	check.Is(t, err, nil, "Get gave one buffer to two callers. One client would receive the data of another.",
		"Get 把同一个缓冲区给了两个调用方。一个客户端会收到另一个客户端的数据。")
}

func diskBroker(t testing.TB) *queue.Broker {
	broker, err := disklog.OpenBroker(t.TempDir(), disklog.DefaultConfig())
	check.OK(t, err)
	check.OK(t, broker.CreateTopic("orders", 3))
	t.Cleanup(func() {
		for _, log := range disklog.Logs(broker) {
			check.OK(t, log.Close())
		}
	})
	return broker
}

func fast(s *nettest.Server) {
	perf.RegisterFetch(s.Router, s.Handlers.Partitions)
}

// uncommitted has a high watermark of 1, like a leader whose followers are behind.
//
// uncommitted 的高水位固定为 1，就像 Follower 还没追上的 Leader。
type uncommitted struct{ api.Partitions }

func (uncommitted) Offsets(queue.TopicPartition) (start, end int64, err error) { return 0, 1, nil }

func TestZeroCopyStopsAtHighWatermark(t *testing.T) {
	s := nettest.Start(t, diskBroker(t), func(s *nettest.Server) {
		perf.RegisterFetch(s.Router, uncommitted{s.Handlers.Partitions})
	})
	for _, value := range []string{"a", "b"} {
		_, err := s.Broker.Append(orders, check.Messages(value))
		check.OK(t, err)
	}
	for offset, want := range []string{"[0:a]", "[]"} {
		check.Arguments(t, "offset=%d", offset)
		messages, err := nettest.Client(t, s.Address).Fetch(check.Context(t), orders, int64(offset), 0)
		check.Equal(t, fmt.Sprint(check.Entries(messages), err), want+" <nil>",
			"A zero-copy Fetch must end at the high watermark, or consumers read messages that an election can remove.",
			"零拷贝的 Fetch 必须止于高水位，否则消费者会读到可能因选举而消失的消息。")
	}
}
