package brokertest_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/brokertest"
)

// consumeSlowly handles and commits one record at a time until the test ends, and counts the records.
func consumeSlowly(t *testing.T, consumer *kgo.Client, commit func() error) *atomic.Int32 {
	var handled atomic.Int32
	go func() {
		for t.Context().Err() == nil {
			if consumer.PollRecords(t.Context(), 1).NumRecords() > 0 {
				time.Sleep(10 * time.Millisecond) // A wait that ends too early sees a lower count.
				handled.Add(1)
				_ = commit() // After an error, the wait times out.
			}
		}
	}()
	return &handled
}

func TestOperationAwaitCaughtUp(t *testing.T) {
	t.Parallel()
	for name, group := range map[string][]kgo.Opt{
		"classic":  {kgo.ConsumerGroup("billing"), kgo.DisableAutoCommit()},
		"consumer": {kgo.ConsumerGroup("billing"), kgo.DisableAutoCommit(), kgo.ServerSideBalancer()},
		"share":    {kgo.ShareGroup("billing")},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := brokertest.Start(t)
			b.CreateTopic("orders", 2)
			b.AwaitCaughtUp("billing", "orders") // The topic is empty.
			b.Seed("orders", "tea", "milk")
			b.SeedCommitted(keyed("orders", "key", "committed"))
			startAtEarliest := kadm.AlterConfig{Name: "share.auto.offset.reset", Value: new("earliest")}
			alterGroupConfig(t, b.Client(), "billing", startAtEarliest)

			consumer := newApplicationClient(t, b.Addrs(), append(group, kgo.ConsumeTopics("orders"))...)
			handled := consumeSlowly(t, consumer, func() error {
				if name == "share" { // The next poll accepts the record.
					return nil
				}
				return consumer.CommitUncommittedOffsets(t.Context())
			})
			b.AwaitCaughtUp("billing")
			require.EqualValues(t, 3, handled.Load())

			b.Reset()
			b.AwaitCaughtUp("billing")
			b.SeedPartition("orders", 1, "next")
			b.AwaitCaughtUp("billing", "orders")
			require.EqualValues(t, 4, handled.Load())
		})
	}
}

func TestAwaitCaughtUpCoversOutputOfTransaction(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	b.CreateTopic("bills", 1)
	b.Seed("orders", "tea")
	session, err := kgo.NewGroupTransactSession(append(b.ClientOptions(),
		kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.TransactionalID("billing"))...)
	require.NoError(t, err)
	defer session.Close()
	ended := make(chan error, 1)
	go func() {
		session.PollFetches(t.Context())
		_ = session.Begin() // End reports the failure.
		session.Produce(t.Context(), keyed("bills", "key", "tea"), nil)
		_, err := session.End(t.Context(), kgo.TryCommit)
		ended <- err
	}()
	b.AwaitCaughtUp("billing")
	require.Len(t, b.Records("bills"), 1)
	require.NoError(t, <-ended)
}
