// Package unittest shows how to test an application with in-process brokers from brokertest, using
// a single broker and a three-broker cluster with a leader failover.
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

// publish is the code under test. It returns nil once all in-sync replicas have the events.
func publish(ctx context.Context, client *kgo.Client, texts ...string) error {
	records := make([]*kgo.Record, len(texts))
	for i, text := range texts {
		records[i] = &kgo.Record{Topic: events, Value: []byte(text)}
	}
	return client.ProduceSync(ctx, records...).FirstErr()
}

func TestPublishPreservesOrder(t *testing.T) {
	broker := brokertest.Start(t) // Listens on a free port and stops when the test ends.
	client := connect(t, 1, broker.Addr)
	requireNoError(t, publish(t.Context(), client, "open", "close"))
	requireEvents(t, client, "open", "close")
}

func TestLostResponseCausesNoDuplicate(t *testing.T) {
	b := brokertest.Start(t)
	client := connect(t, 1, b.Addr)
	b.LoseAck(events)

	requireNoError(t, publish(t.Context(), client, "open"))
	requireNoError(t, publish(t.Context(), client, "close"))
	requireEvents(t, client, "open", "close")
}

func TestEventsSurviveLeaderFailover(t *testing.T) {
	cluster := brokertest.StartCluster(t, 3)
	client := connect(t, 3, cluster.Addrs()...)
	requireNoError(t, publish(t.Context(), client, "before"))
	topics, err := kadm.NewClient(client).ListTopics(t.Context(), events)
	requireNoError(t, err)

	cluster.KillNode(int(topics[events].Partitions[0].Leader))
	requireNoError(t, publish(t.Context(), client, "after"))
	requireEvents(t, client, "before", "after")
}

// connect creates the topic and returns a client that produces to and consumes from it.
func connect(t *testing.T, replicas int16, addrs ...string) *kgo.Client {
	t.Helper()
	client, err := kgo.NewClient(
		kgo.SeedBrokers(addrs...), kgo.ConsumeTopics(events),
		// The default delays leader discovery by up to 5 s.
		kgo.MetadataMinAge(50*time.Millisecond),
	)
	requireNoError(t, err)
	t.Cleanup(client.Close)
	_, err = kadm.NewClient(client).CreateTopic(t.Context(), 1, replicas, nil, events)
	requireNoError(t, err)
	return client
}

// requireEvents consumes at least len(want) events and fails the test unless they equal want.
func requireEvents(t *testing.T, client *kgo.Client, want ...string) {
	t.Helper()
	var got []string
	for len(got) < len(want) {
		fetches := client.PollFetches(t.Context())
		requireNoError(t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
	}
	if !slices.Equal(got, want) {
		t.Fatalf("consumed %q, want %q", got, want)
	}
}

func requireNoError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
