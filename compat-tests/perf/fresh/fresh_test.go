// Package fresh measures first-use latency on a new broker: the first record of the first consumer
// group, which includes creating __consumer_offsets, and the creation of a topic with many
// partitions.
package fresh

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
)

var (
	brokerCount           = flag.Int("brokers", 3, "number of new brokers to measure sequentially")
	maxFirstRecordLatency = flag.Duration("bound", 5*time.Second,
		"maximum time for the first consumer group to receive a record")
	partitions       = flag.Int("partitions", 100, "partition count of each created topic")
	maxCreateLatency = flag.Duration("create-bound", 20*time.Second, "maximum time to create a topic")
)

// Each sample starts a new broker, produces one record and times a consumer group reading it.
func TestFirstConsumerGroupLatency(t *testing.T) {
	var elapsed []time.Duration
	for range *brokerCount {
		elapsed = append(elapsed, measureFirstRecordLatency(t))
	}
	slices.Sort(elapsed)
	t.Logf("time to first record over %d new brokers: p50 %s, max %s",
		len(elapsed), elapsed[len(elapsed)/2], elapsed[len(elapsed)-1])
	if maxLatency := elapsed[len(elapsed)-1]; maxLatency > *maxFirstRecordLatency {
		t.Errorf("maximum latency %s exceeds the limit of %s; samples: %v", maxLatency, *maxFirstRecordLatency, elapsed)
	}
}

func measureFirstRecordLatency(t *testing.T) time.Duration {
	b := brokerproc.Start(t, "group.initial.rebalance.delay.ms=0")
	defer func() {
		if err := b.Stop(); err != nil {
			t.Error(err)
		}
	}()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	producer, err := kgo.NewClient(kgo.SeedBrokers(b.Addr))
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	if _, err := kadm.NewClient(producer).CreateTopic(ctx, 1, 1, nil, "first"); err != nil {
		t.Fatal(err)
	}
	if err := producer.ProduceSync(ctx, &kgo.Record{Topic: "first", Value: []byte("record")}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	start := time.Now()
	member, err := kgo.NewClient(kgo.SeedBrokers(b.Addr), kgo.ConsumerGroup("group"), kgo.ConsumeTopics("first"),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		t.Fatal(err)
	}
	fetches := member.PollFetches(ctx)
	elapsed := time.Since(start)
	if err := fetches.Err(); err != nil || fetches.NumRecords() != 1 {
		t.Fatalf("got %d records and error %v, want 1 record", fetches.NumRecords(), err)
	}
	member.Close()
	return elapsed
}

// Three topics are created sequentially, and each creation must finish within -create-bound.
func TestCreateTopicLatencyWithManyPartitions(t *testing.T) {
	b := brokerproc.Start(t)
	ctx, cancel := context.WithTimeout(context.Background(), 60*time.Second)
	defer cancel()
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	for i := range 3 {
		start := time.Now()
		if _, err := kadm.NewClient(client).CreateTopic(
			ctx, int32(*partitions), 1, nil, fmt.Sprint("many-", i),
		); err != nil {
			t.Fatal(err)
		}
		elapsed := time.Since(start)
		t.Logf("created %d partitions in %s", *partitions, elapsed)
		if elapsed > *maxCreateLatency {
			t.Errorf("topic creation took longer than %s", *maxCreateLatency)
		}
	}
}
