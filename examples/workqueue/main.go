// Command workqueue processes the topic "tasks" in a share group. Any number of instances can share
// one partition, and each task is acknowledged by itself.
//
// A task that starts with "flaky" fails on its first attempt and is delivered again. A task that
// starts with "bad" is rejected and moves to the dead-letter topic "dlq.tasks".
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const topic, deadLetterTopic, group = "tasks", "dlq.tasks", "workers"

func main() {
	broker := flag.String("broker", "localhost:9092", "bootstrap server (host:port)")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, *broker); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, broker string) error {
	if err := setUp(ctx, broker); err != nil {
		return err
	}
	client, err := kgo.NewClient(
		kgo.SeedBrokers(broker), kgo.ShareGroup(group), kgo.ConsumeTopics(topic),
		// Take one task at a time, so that idle workers get the others.
		kgo.ShareMaxRecords(1), kgo.ShareMaxRecordsStrict(),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			if err := results.Error(); err != nil {
				log.Printf("failed to acknowledge; the task will be delivered again: %v", err)
			}
		}),
	)
	if err != nil {
		return err
	}
	defer client.Close() // Sends the last acknowledgements and releases unprocessed tasks.
	for ctx.Err() == nil {
		fetches := client.PollFetches(ctx)
		fetches.EachRecord(func(task *kgo.Record) { task.Ack(process(task)) })
		if err := fetches.Err(); err != nil && ctx.Err() == nil {
			return err
		}
	}
	return nil
}

// process must be idempotent: a task is delivered again if its acknowledgement is lost.
func process(task *kgo.Record) kgo.AckStatus {
	name := string(task.Value)
	attempt := task.DeliveryCount()
	switch {
	case strings.HasPrefix(name, "bad"):
		fmt.Printf("%s: rejected\n", name)
		return kgo.AckReject
	case strings.HasPrefix(name, "flaky") && attempt == 1:
		fmt.Printf("%s: failed, will be retried\n", name)
		return kgo.AckRelease
	}
	fmt.Printf("%s: done on attempt %d\n", name, attempt)
	return kgo.AckAccept
}

// setUp creates the topics and configures the group. An operator would normally do this once.
func setUp(ctx context.Context, broker string) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(broker))
	if err != nil {
		return err
	}
	defer client.Close()
	for name, configs := range map[string]map[string]*string{
		topic:           nil,
		deadLetterTopic: {"errors.deadletterqueue.group.enable": new("true")},
	} {
		if _, err := kadm.NewClient(client).CreateTopic(ctx, 1, -1, configs, name); err != nil &&
			!errors.Is(err, kerr.TopicAlreadyExists) {
			return fmt.Errorf("creating topic %s: %w", name, err)
		}
	}
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "share.auto.offset.reset", Value: new("earliest")},
			{Name: "errors.deadletterqueue.topic.name", Value: new(deadLetterTopic)},
			{Name: "errors.deadletterqueue.copy.record.enable", Value: new("true")},
		},
	}}
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Resources[0].ErrorCode)
}
