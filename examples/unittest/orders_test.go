package unittest

import (
	"os"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"minikafka/brokertest"
)

// shared is a broker for all tests of the package.
var shared *brokertest.Broker

func TestMain(m *testing.M) {
	os.Exit(brokertest.Main(m, func(t testing.TB) { shared = brokertest.Start(t) }))
}

// startBilling runs the code under test until the test ends. It writes an invoice for each order.
func startBilling(t *testing.T, addrs []string, opts ...kgo.Opt) {
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(addrs...), kgo.ConsumeTopics("orders"),
		kgo.ConsumerGroup("billing"), kgo.DisableAutoCommit())...)
	requireNoError(t, err)
	var running sync.WaitGroup
	t.Cleanup(func() { running.Wait(); client.Close() })
	running.Go(func() {
		for ctx := t.Context(); ctx.Err() == nil; {
			for _, order := range client.PollFetches(ctx).Records() {
				if client.ProduceSync(ctx, &kgo.Record{Topic: "invoices", Value: order.Value}).FirstErr() == nil {
					_ = client.CommitRecords(ctx, order) // The order is billed again after a failure.
				}
			}
		}
	})
}

func TestOrderIsBilled(t *testing.T) {
	b := brokertest.Start(t)
	b.CreateTopic("invoices", 1)
	b.Seed("orders", "tea")

	startBilling(t, b.Addrs()) // The code under test.

	if got := string(b.AwaitRecords("invoices", 1)[0].Value); got != "tea" {
		t.Errorf("billed %q, want tea", got)
	}
	b.AwaitCaughtUp("billing", "orders")
}

func TestSharedBroker(t *testing.T) {
	b := shared.For(t)
	b.Seed(t.Name(), "tea") // Each test uses its own topics.
	b.AwaitRecords(t.Name(), 1)
}

func TestBillingAuthenticates(t *testing.T) {
	b := brokertest.Start(t, "listeners=SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=SCRAM-SHA-512",
		"security.inter.broker.protocol=SASL_PLAINTEXT", "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512",
		"listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config="+
			`org.apache.kafka.common.security.scram.ScramLoginModule required username="broker" password="unused";`,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
	b.CreateUser("billing", "secret")
	b.Allow("User:billing", "orders", "invoices")
	b.CreateTopic("invoices", 1)
	b.Seed("orders", "tea")

	startBilling(t, b.Addrs(), kgo.SASL(scram.Auth{User: "billing", Pass: "secret"}.AsSha512Mechanism()))
	b.AwaitCaughtUp("billing", "orders")
}
