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

// With BILLING=naive, the service does not recognize an order that it has billed, and the test fails.
var isNaive = os.Getenv("BILLING") == "naive"

// runBilling is the code under test. It writes a bill for each order until ctx ends.
func runBilling(ctx context.Context, servers []string) error {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(servers...), kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"),
		kgo.DisableAutoCommit(),
		kgo.HeartbeatInterval(100*time.Millisecond), // A member learns of an eviction from its next heartbeat.
	)
	if err != nil {
		return err
	}
	defer client.Close()

	billed := map[string]bool{} // A real service keeps these keys in its database.
	for ctx.Err() == nil {
		for _, order := range client.PollFetches(ctx).Records() {
			if isNaive {
				clear(billed)
			}
			if !billed[string(order.Key)] {
				bill := &kgo.Record{Topic: "bills", Key: order.Key, Value: order.Value}
				if err := client.ProduceSync(ctx, bill).FirstErr(); err != nil {
					return err
				}
				billed[string(order.Key)] = true
			}
			_ = client.CommitRecords(ctx, order) // After a failure, the order may be delivered again.
		}
	}
	return nil
}

// startBilling runs the service until the test ends.
func startBilling(t *testing.T, servers []string) {
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		if err := runBilling(t.Context(), servers); err != nil {
			t.Error(err)
		}
	})
}

func TestRedeliveredOrderIsBilledOnce(t *testing.T) {
	b := brokertest.Start(t)
	b.CreateTopic("bills", 1)
	b.SeedRecords(&kgo.Record{Topic: "orders", Key: []byte("1"), Value: []byte("a pen")})
	startBilling(t, b.Addrs())
	b.AwaitCaughtUp("billing")

	b.Redeliver("billing", "orders")
	b.AwaitCaughtUp("billing")

	if bills := b.Records("bills"); len(bills) != 1 {
		t.Errorf("got %d bills, want 1", len(bills))
	}
}
