// Package unittest tests a program that publishes events: first with one broker, then with three of which one dies. The
// brokers run inside the test, so nothing else has to be started.
//
//	go test ./unittest
package unittest

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/brokertest"
)

const events = "events"

// publish is what is tested. When it returns nil, all in-sync replicas have the events.
func publish(ctx context.Context, client *kgo.Client, texts ...string) error {
	records := make([]*kgo.Record, len(texts))
	for i, text := range texts {
		records[i] = &kgo.Record{Topic: events, Value: []byte(text)}
	}
	return client.ProduceSync(ctx, records...).FirstErr()
}

func TestEventsKeepTheirOrder(t *testing.T) {
	broker := brokertest.Start(t) // on a free port; it stops when the test ends
	client := connect(t, 1, broker.Addr)
	check(t, publish(t.Context(), client, "open", "close"))
	expect(t, client, "open", "close")
}

func TestEventsOutliveTheirLeader(t *testing.T) {
	cluster := brokertest.StartWithDedicatedController(t, 3) // three brokers, and a controller beside them
	client := connect(t, 3, cluster.Addrs()...)
	check(t, publish(t.Context(), client, "before"))
	topics, err := kadm.NewClient(client).ListTopics(t.Context(), events)
	check(t, err)

	cluster.KillNode(int(topics[events].Partitions[0].Leader))
	check(t, publish(t.Context(), client, "after"))
	expect(t, client, "before", "after")
}

// connect makes the topic, and returns a client that writes and reads.
func connect(t *testing.T, replicas int16, addrs ...string) *kgo.Client {
	t.Helper()
	client, err := kgo.NewClient(
		kgo.SeedBrokers(addrs...), kgo.ConsumeTopics(events),
		kgo.MetadataMinAge(50*time.Millisecond), // else it waits five seconds before it asks who leads now
	)
	check(t, err)
	t.Cleanup(client.Close)
	_, err = kadm.NewClient(client).CreateTopic(t.Context(), 1, replicas, nil, events)
	check(t, err)
	return client
}

// expect reads as many events as are wanted, and compares.
func expect(t *testing.T, client *kgo.Client, want ...string) {
	t.Helper()
	var got []string
	for len(got) < len(want) {
		fetches := client.PollFetches(t.Context())
		check(t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
	}
	if !slices.Equal(got, want) {
		t.Fatalf("the topic has %q, not %q", got, want)
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
