// Command orders is the example of stage 1. Three goroutines produce the orders of three customers
// concurrently, and each customer's orders are consumed in order.
//
// 第 1 阶段的示例：三个 goroutine 并发发送三位顾客的订单，每位顾客的订单都按顺序被消费。
package main

import (
	"context"
	"fmt"
	"log"
	"sync"

	"minikafka/course/queue"
)

const partitions = 3

func main() {
	ctx, cancel := context.WithCancel(context.Background())
	broker := queue.NewMemoryBroker()
	if err := broker.CreateTopic("orders", partitions); err != nil {
		log.Fatal(err)
	}

	customers := []string{"alice", "erin", "emma"}
	const ordersEach = 3
	producer := queue.NewProducer(broker, &queue.KeyHash{})
	var wg sync.WaitGroup
	for _, customer := range customers {
		wg.Go(func() {
			for i := range ordersEach {
				m := queue.Message{Key: []byte(customer), Value: fmt.Appendf(nil, "order %d", i+1)}
				if _, _, err := producer.Send(ctx, "orders", m); err != nil {
					log.Fatal(err)
				}
			}
		})
	}

	lines := make(chan string)
	for p := range int32(partitions) {
		consumer := queue.NewConsumer(broker, queue.TopicPartition{Topic: "orders", Partition: p})
		wg.Go(func() {
			for ctx.Err() == nil {
				messages, err := consumer.Poll(ctx, 10)
				if err != nil && ctx.Err() == nil {
					log.Fatal(err)
				}
				for _, m := range messages {
					lines <- fmt.Sprintf("partition %d offset %d: %s, %s", p, m.Offset, m.Key, m.Value)
				}
			}
		})
	}
	for range len(customers) * ordersEach {
		fmt.Println(<-lines)
	}
	cancel()
	wg.Wait()
}
