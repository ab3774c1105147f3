// Command franz produces and consumes three records with franz-go.
//
//	go run ./franz
package main

import (
	"context"
	"flag"
	"fmt"
	"log"

	"github.com/twmb/franz-go/pkg/kgo"
)

const topic = "greetings"

func main() {
	broker := flag.String("broker", "localhost:9092", "bootstrap server (host:port)")
	flag.Parse()
	ctx := context.Background()
	greetings := []string{"hello", "world", "how are you"}
	if err := produce(ctx, *broker, greetings); err != nil {
		log.Fatal(err)
	}
	if err := consume(ctx, *broker, len(greetings)); err != nil {
		log.Fatal(err)
	}
}

// produce sends the greetings and waits for the broker to acknowledge them.
func produce(ctx context.Context, broker string, greetings []string) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(broker), kgo.DefaultProduceTopic(topic), kgo.AllowAutoTopicCreation())
	if err != nil {
		return err
	}
	defer client.Close()
	records := make([]*kgo.Record, len(greetings))
	for i, greeting := range greetings {
		records[i] = kgo.StringRecord(greeting)
	}
	return client.ProduceSync(ctx, records...).FirstErr()
}

// consume prints the first n records of the topic.
func consume(ctx context.Context, broker string, n int) error {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(broker), kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
	)
	if err != nil {
		return err
	}
	defer client.Close()
	for n > 0 {
		fetches := client.PollRecords(ctx, n)
		if err := fetches.Err(); err != nil {
			return err
		}
		fetches.EachRecord(func(r *kgo.Record) { fmt.Printf("offset %d: %s\n", r.Offset, r.Value) })
		n -= fetches.NumRecords()
	}
	return nil
}
