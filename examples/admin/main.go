// Command admin creates a topic, sets its retention to one hour, and prints the lag of every
// consumer group.
//
//	go run ./admin -topic rooms
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	broker := flag.String("broker", "localhost:9092", "bootstrap server (host:port)")
	topic := flag.String("topic", "rooms", "topic to create")
	flag.Parse()
	client, err := kgo.NewClient(kgo.SeedBrokers(*broker))
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	ctx := context.Background()
	if err := createTopic(ctx, admin, *topic); err != nil {
		log.Fatal(err)
	}
	if err := printLags(ctx, admin); err != nil {
		log.Fatal(err)
	}
}

func createTopic(ctx context.Context, admin *kadm.Client, topic string) error {
	const partitions, replicas = 3, -1 // -1 selects default.replication.factor.
	_, err := admin.CreateTopic(ctx, partitions, replicas, nil, topic)
	if err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
		return err
	}
	hour := "3600000"
	changed, err := admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "retention.ms", Value: &hour}}, topic)
	if err != nil {
		return err
	}
	if _, err := changed.On(topic, func(r *kadm.AlterConfigsResponse) error { return r.Err }); err != nil {
		return err
	}
	topics, err := admin.ListTopics(ctx, topic)
	if err != nil {
		return err
	}
	for _, p := range topics[topic].Partitions.Sorted() {
		fmt.Printf("%s-%d: leader %d, replicas %v, ISR %v\n", topic, p.Partition, p.Leader, p.Replicas, p.ISR)
	}
	return nil
}

func printLags(ctx context.Context, admin *kadm.Client) error {
	lags, err := admin.Lag(ctx)
	if err != nil {
		return err
	}
	for _, group := range lags.Sorted() {
		if err := group.Error(); err != nil {
			return err
		}
		fmt.Printf("group %s: lag %d\n", group.Group, group.Lag.Total())
	}
	return nil
}
