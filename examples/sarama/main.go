// Command sarama produces and consumes three records with sarama.
//
//	go run ./sarama
package main

import (
	"flag"
	"fmt"
	"log"

	"github.com/IBM/sarama"
)

const topic = "greetings"

func main() {
	broker := flag.String("broker", "localhost:9092", "bootstrap server (host:port)")
	flag.Parse()
	greetings := []string{"hello", "world", "how are you"}
	if err := produce(*broker, greetings); err != nil {
		log.Fatal(err)
	}
	if err := consume(*broker, len(greetings)); err != nil {
		log.Fatal(err)
	}
}

// produce sends the greetings and waits for the broker to acknowledge them.
func produce(broker string, greetings []string) error {
	config := sarama.NewConfig()
	config.Producer.Return.Successes = true // Required by SyncProducer.
	producer, err := sarama.NewSyncProducer([]string{broker}, config)
	if err != nil {
		return err
	}
	for _, greeting := range greetings {
		if _, _, err := producer.SendMessage(&sarama.ProducerMessage{
			Topic: topic,
			Value: sarama.StringEncoder(greeting),
		}); err != nil {
			return err
		}
	}
	return producer.Close()
}

// consume prints the first n records of partition 0.
func consume(broker string, n int) error {
	consumer, err := sarama.NewConsumer([]string{broker}, nil)
	if err != nil {
		return err
	}
	partition, err := consumer.ConsumePartition(topic, 0, sarama.OffsetOldest)
	if err != nil {
		return err
	}
	for range n {
		r := <-partition.Messages()
		fmt.Printf("offset %d: %s\n", r.Offset, r.Value)
	}
	if err := partition.Close(); err != nil {
		return err
	}
	return consumer.Close()
}
