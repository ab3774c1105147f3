// Command producer sends each line of its input as a message, with your Producer. For each
// acknowledgement it prints the partition, the offset and the value. Later stages add flags.
//
// 用你写的 Producer 把输入的每一行作为一条消息发送。每得到一次确认，就打印分区、offset 和内容。后续阶段会添加参数。
package main

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"log"
	"os"

	"minikafka/course/client"
	"minikafka/course/queue"
)

var (
	brokers = flag.String("brokers", "127.0.0.1:9092", "comma-separated addresses")
	topic   = flag.String("topic", "orders", "topic, which is created if necessary")
	key     = flag.String("key", "", "key of all messages; without one, they go to each partition in turn")

	produce = oneByOne // replaced by stages 6 and 10; 会被第 6、10 阶段替换
)

func main() {
	flag.Parse()
	ctx := context.Background()
	cluster, err := client.Dial(ctx, *brokers)
	exitOn(err)
	partitions, err := client.New(cluster).EnsureTopic(ctx, *topic)
	exitOn(err)
	produce(ctx, cluster, partitions)
}

// lines returns the messages of the input.
//
// lines 逐条返回输入中的消息。
func lines(yield func(queue.Message) bool) {
	input := bufio.NewScanner(os.Stdin)
	for input.Scan() {
		m := queue.Message{Value: []byte(input.Text())}
		if *key != "" {
			m.Key = []byte(*key)
		}
		if !yield(m) {
			return
		}
	}
	exitOn(input.Err())
}

func exitOn(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func oneByOne(ctx context.Context, cluster *client.Cluster, _ int32) {
	producer := client.NewProducer(client.New(cluster), &queue.KeyHash{})
	for m := range lines {
		partition, offset, err := producer.Send(ctx, *topic, m)
		exitOn(err)
		fmt.Println(partition, offset, string(m.Value))
	}
}
