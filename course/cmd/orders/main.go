// Command orders is the example of stage 1. Three goroutines produce the orders of three customers
// concurrently, and each customer's orders are consumed in order.
//
// 第 1 阶段的示例：三个 goroutine 并发发送三位顾客的订单，每位顾客的订单都按顺序被消费。
package main

import (
	"context"
	"fmt"
	"log"

	"minikafka/course/queue"
)

const partitions = 3

func main() {
	ctx := context.Background()
	broker := queue.NewMemoryBroker()
	exitOn(broker.CreateTopic("orders", partitions))

	lines := make(chan string)
	for p := range int32(partitions) {
		consumer := queue.NewConsumer(broker, queue.TopicPartition{Topic: "orders", Partition: p})
		go func() {
			for {
				messages, err := consumer.Poll(ctx, 10)
				exitOn(err)
				for _, m := range messages {
					lines <- fmt.Sprintf("partition %d offset %d: %s, %s", p, m.Offset, m.Key, m.Value)
				}
			}
		}()
	}

	customers := []string{"alice", "erin", "emma"}
	const ordersEach = 3
	producer := queue.NewProducer(broker, &queue.KeyHash{})
	for _, customer := range customers {
		go func() {
			for i := range ordersEach {
				m := queue.Message{Key: []byte(customer), Value: fmt.Appendf(nil, "order %d", i+1)}
				_, _, err := producer.Send(ctx, "orders", m)
				exitOn(err)
			}
		}()
	}
	for range len(customers) * ordersEach {
		fmt.Println(<-lines)
	}
}

func exitOn(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
