// Command testcontainers starts the image with the unmodified Kafka module of testcontainers-go,
// then produces and consumes a record.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/modules/kafka"
	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	startTime := time.Now()
	container, err := kafka.Run(ctx, os.Getenv("IMAGE"), kafka.WithClusterID("test-cluster"),
		testcontainers.WithTmpfs(map[string]string{"/var/lib/kafka/data": "mode=1777"}))
	must(err)
	started := time.Since(startTime)
	brokers, err := container.Brokers(ctx)
	must(err)
	client, err := kgo.NewClient(
		kgo.SeedBrokers(brokers...), kgo.AllowAutoTopicCreation(), kgo.ConsumeTopics("greetings"),
	)
	must(err)
	defer client.Close()
	must(client.ProduceSync(ctx, &kgo.Record{Topic: "greetings", Value: []byte("hello")}).FirstErr())
	fetches := client.PollFetches(ctx)
	must(fetches.Err())
	if got := string(fetches.Records()[0].Value); got != "hello" {
		log.Fatalf("consumed %q, want hello", got)
	}
	startTime = time.Now()
	must(container.Terminate(ctx))
	fmt.Printf("RESULT go modules/kafka|%d|%d\n", started.Milliseconds(), time.Since(startTime).Milliseconds())
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
