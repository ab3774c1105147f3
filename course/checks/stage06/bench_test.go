package stage06

import (
	"bytes"
	"fmt"
	"sync"
	"testing"
	"time"

	"minikafka/course/batch"
	"minikafka/course/checks/check"
	"minikafka/course/checks/nettest"
	"minikafka/course/client"
	"minikafka/course/perf"
	"minikafka/course/queue"
	"minikafka/course/wire"
)

var orders = queue.TopicPartition{Topic: "orders"}

func events(n int) (messages []queue.Message) {
	for i := range n {
		value := fmt.Appendf(nil, `{"order":%d,"customer":"customer-%d","status":"shipped"}`, i*7919, i%97)
		messages = append(messages, queue.Message{Value: value})
	}
	return messages
}

// One operation is one message.
//
// 每次操作发送一条消息。
func BenchmarkBatching(b *testing.B) {
	for _, size := range []int{1, 100} {
		b.Run(fmt.Sprint("messages=", size), func(b *testing.B) {
			c := nettest.Client(b, nettest.Start(b, diskBroker(b)).Address)
			send := func(messages []queue.Message) (int64, error) { return c.Produce(b.Context(), orders, messages) }
			batcher := perf.NewBatcher(send, size, 5*time.Millisecond)
			defer batcher.Close()
			m := events(1)[0]
			var last <-chan perf.Result
			for range b.N {
				last = batcher.Add(m)
			}
			check.OK(b, (<-last).Err)
		})
	}
}

// One operation encodes one batch.
//
// 每次操作编码一个批次。
func BenchmarkCompression(b *testing.B) {
	for _, size := range []int{1, 100} {
		for i, codec := range []batch.Codec{batch.None, batch.Gzip, batch.Zstd} {
			b.Run(fmt.Sprintf("messages=%d/%s", size, []string{"none", "gzip", "zstd"}[i]), func(b *testing.B) {
				messages := events(size)
				for b.Loop() {
					data, err := batch.EncodeWith(0, messages, codec, perf.Compress)
					check.OK(b, err)
					b.ReportMetric(float64(len(data))/float64(size), "bytes/message")
				}
			})
		}
	}
}

// One operation fetches 1,000 messages.
//
// 每次操作拉取 1000 条消息。
func BenchmarkZeroCopy(b *testing.B) {
	for i, setup := range []func(*nettest.Server){func(*nettest.Server) {}, fast} {
		b.Run([]string{"before", "after"}[i], func(b *testing.B) {
			s := nettest.Start(b, diskBroker(b), setup)
			_, err := s.Broker.Append(orders, events(1000))
			check.OK(b, err)
			c := nettest.Client(b, s.Address)
			b.ReportAllocs()
			for b.Loop() {
				_, err := c.RoundTrip(b.Context(), client.FetchRequest(orders, 0, 0))
				check.OK(b, err)
			}
		})
	}
}

// One operation is eight concurrent long polls of 2 ms.
//
// 每次操作并发发起八个 2 毫秒的长轮询。
func BenchmarkConnPool(b *testing.B) {
	for _, size := range []int{1, 8} {
		b.Run(fmt.Sprint("connections=", size), func(b *testing.B) {
			s := nettest.Start(b, nettest.Orders(b))
			var conns []wire.RoundTripper
			for range size {
				conns = append(conns, nettest.Client(b, s.Address))
			}
			c := client.New(perf.NewConnPool(conns...))
			for b.Loop() {
				var wg sync.WaitGroup
				for range 8 {
					wg.Go(func() {
						if _, err := c.Fetch(b.Context(), orders, 0, 2*time.Millisecond); err != nil {
							b.Error(err)
						}
					})
				}
				wg.Wait()
			}
		})
	}
}

// One operation fills a buffer with 64 KiB.
//
// 每次操作向缓冲区写入 64 KiB。
func BenchmarkBufferPool(b *testing.B) {
	data := make([]byte, 64<<10)
	b.Run("before", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			new(bytes.Buffer).Write(data)
		}
	})
	b.Run("after", func(b *testing.B) {
		b.ReportAllocs()
		var pool perf.BufferPool
		for b.Loop() {
			buffer := pool.Get()
			buffer.Write(data)
			pool.Put(buffer)
		}
	})
}
