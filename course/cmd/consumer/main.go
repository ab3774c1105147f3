// Command consumer prints the partition, offset and value of each message of a topic, with your
// Consumer. Later stages add flags.
//
// 用你写的 Consumer 打印一个 Topic 中每条消息的分区、offset 和内容。后续阶段会添加参数。
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"sync"
	"time"

	"minikafka/course/api"
	"minikafka/course/client"
	"minikafka/course/queue"
)

var (
	brokers = flag.String("brokers", "127.0.0.1:9092", "comma-separated addresses")
	topic   = flag.String("topic", "orders", "topic, which is created if necessary")
	runTime = flag.Duration("for", 0, "exit after this time instead of at Ctrl-C")
	delay   = flag.Duration("delay", 0, "time that processing one message takes")

	consume = readAll // replaced by stages 5 and 10; 会被第 5、10 阶段替换
	seeds   []string
)

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	cluster, err := client.Dial(ctx, *brokers)
	if stopped(ctx, err) {
		return
	}
	seeds = cluster.Seeds
	partitions, err := client.New(cluster).EnsureTopic(ctx, *topic)
	if *runTime > 0 {
		time.AfterFunc(*runTime, stop)
	}
	if !stopped(ctx, err) {
		consume(ctx, partitions)
	}
}

// newClient returns a client with connections of its own, because a waiting request occupies one.
//
// newClient 返回独占连接的客户端，因为挂起的请求会一直占着连接。
func newClient() *client.Client { return client.New(&client.Cluster{Seeds: seeds}) }

// stopped reports whether ctx is done. Otherwise an error ends the program.
//
// stopped 判断 ctx 是否已结束；没结束却有错误时，退出程序。
func stopped(ctx context.Context, err error) bool {
	if ctx.Err() == nil && err != nil {
		log.Fatal(err)
	}
	return ctx.Err() != nil
}

// pollLimit returns the number of messages that take 100 ms to process. Poll fetches what exceeds
// its limit again, so a small limit is slow. A batch that takes long delays heartbeats and Ctrl-C.
//
// pollLimit 返回 100 毫秒能处理的消息数。超出 limit 的消息，Poll 下次还要重新拉取，所以 limit 太小就很慢；
// 而一批处理得太久，又会耽误心跳和 Ctrl-C。
func pollLimit() int { return max(1, int(100*time.Millisecond/max(*delay, time.Microsecond))) }

func process(partition int32, messages []queue.Message) {
	for _, m := range messages {
		time.Sleep(*delay)
		fmt.Println(partition, m.Offset, string(m.Value))
	}
}

func readAll(ctx context.Context, partitions int32) {
	var wg sync.WaitGroup
	for p := range partitions {
		wg.Go(func() {
			c := newClient()
			tp := queue.TopicPartition{Topic: *topic, Partition: p}
			start, err := c.ListOffset(ctx, tp, api.Earliest)
			consumer := client.NewConsumer(c, tp)
			consumer.SeekTo(start)
			for !stopped(ctx, err) {
				var messages []queue.Message
				messages, err = consumer.Poll(ctx, pollLimit())
				process(p, messages)
			}
		})
	}
	wg.Wait()
}
