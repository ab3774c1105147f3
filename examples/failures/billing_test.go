package orders

import (
	"context"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/brokertest"
)

// runBilling is the code under test. It writes a bill for each order until ctx ends.
func runBilling(ctx context.Context, opts []kgo.Opt) error {
	session, err := kgo.NewGroupTransactSession(append(opts, kgo.TransactionalID("billing-1"))...)
	if err != nil {
		return err
	}
	defer session.Close()

	for {
		orders := session.PollFetches(ctx).Records()
		if ctx.Err() != nil {
			return nil
		}
		if err := session.Begin(); err != nil {
			return err
		}
		written := session.ProduceSync(ctx, billsFor(orders)...)
		// End commits the bills and the offsets together. If it cannot, it aborts and rewinds the consumer.
		if _, err := session.End(ctx, written.FirstErr() == nil); err != nil && ctx.Err() == nil {
			return err
		}
	}
}

// runNaiveBilling commits after it has written the bills. With BILLING=naive, the test runs it, and fails.
func runNaiveBilling(ctx context.Context, opts []kgo.Opt) error {
	client, err := kgo.NewClient(append(opts, kgo.DisableAutoCommit())...)
	if err != nil {
		return err
	}
	defer client.Close()

	for ctx.Err() == nil {
		orders := client.PollFetches(ctx).Records()
		if err := client.ProduceSync(ctx, billsFor(orders)...).FirstErr(); err != nil {
			return err
		}
		_ = client.CommitRecords(ctx, orders...) // After a failure, the orders are delivered again.
	}
	return nil
}

func billsFor(orders []*kgo.Record) (bills []*kgo.Record) {
	for _, order := range orders {
		bills = append(bills, &kgo.Record{Topic: "bills", Key: order.Key, Value: order.Value})
	}
	return bills
}

// startBilling runs the service until the test ends.
func startBilling(t *testing.T, servers []string) {
	run := runBilling
	if os.Getenv("BILLING") == "naive" {
		run = runNaiveBilling
	}
	opts := []kgo.Opt{
		kgo.SeedBrokers(servers...), kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"),
		kgo.HeartbeatInterval(100 * time.Millisecond), // A member learns of an eviction from its next heartbeat.
	}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		if err := run(t.Context(), opts); err != nil {
			t.Error(err)
		}
	})
}

func TestOrderIsBilledOnceAfterFailedCommit(t *testing.T) {
	b := brokertest.Start(t)
	b.CreateTopic("orders", 1)
	b.CreateTopic("bills", 1)
	startBilling(t, b.Addrs())
	b.FailCommit("billing")

	b.Seed("orders", "a pen")
	b.AwaitCaughtUp("billing")

	if bills := b.Records("bills"); len(bills) != 1 {
		t.Errorf("got %d bills, want 1", len(bills))
	}
}
