package langs

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kgo"
)

// This file implements the role scan for the Go libraries.

// scanOptions describes one consumer of the role scan.
type scanOptions struct {
	addr            string
	group           string // It is also the client ID.
	topics          []string
	isReadCommitted bool
	onRecord        func(topic string, offset int64)
}

// inProcess returns a scanner.start that calls scan for each isolation level. scan must consume until
// its context is canceled.
func inProcess(scan func(context.Context, scanOptions) error) func(*testing.T, string, string, []string) *worker {
	return func(t *testing.T, name, addr string, topics []string) *worker {
		return startInProcessWorker(t, name, func(ctx context.Context, emit func(...any)) {
			var consumers sync.WaitGroup
			for _, level := range isolationLevels {
				consumers.Go(func() {
					err := scan(ctx, scanOptions{
						addr: addr, group: name + "." + level, topics: topics, isReadCommitted: level == readCommitted,
						onRecord: func(topic string, offset int64) { emit("record", level, topic, offset) },
					})
					if ctx.Err() == nil {
						emit("error", err)
					}
				})
			}
			consumers.Wait()
		})
	}
}

func scanWithFranz(ctx context.Context, o scanOptions) error {
	level := kgo.ReadUncommitted()
	if o.isReadCommitted {
		level = kgo.ReadCommitted()
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(o.addr), kgo.ClientID(o.group), kgo.ConsumerGroup(o.group),
		kgo.ConsumeTopics(o.topics...), kgo.FetchIsolationLevel(level), kgo.FetchMaxWait(500*time.Millisecond),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		return err
	}
	defer client.Close()
	for {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		fetches.EachRecord(func(r *kgo.Record) { o.onRecord(r.Topic, r.Offset) })
	}
}

func scanWithSarama(ctx context.Context, o scanOptions) error {
	config := sarama.NewConfig()
	config.ClientID = o.group
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	if o.isReadCommitted {
		config.Consumer.IsolationLevel = sarama.ReadCommitted
	}
	group, err := sarama.NewConsumerGroup([]string{o.addr}, o.group, config)
	if err != nil {
		return err
	}
	defer group.Close()
	return group.Consume(ctx, o.topics, saramaHandler(o.onRecord))
}

type saramaHandler func(topic string, offset int64)

func (saramaHandler) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (saramaHandler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (h saramaHandler) ConsumeClaim(_ sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for m := range claim.Messages() {
		h(m.Topic, m.Offset)
	}
	return nil
}

func scanWithKafkaGo(ctx context.Context, o scanOptions) error {
	config := kafka.ReaderConfig{
		Brokers: []string{o.addr}, GroupID: o.group, GroupTopics: o.topics, Dialer: &kafka.Dialer{ClientID: o.group},
	}
	if o.isReadCommitted {
		config.IsolationLevel = kafka.ReadCommitted
	}
	reader := kafka.NewReader(config)
	defer reader.Close()
	for {
		m, err := reader.FetchMessage(ctx)
		if err != nil {
			return err
		}
		o.onRecord(m.Topic, m.Offset)
	}
}
