package admin

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/testutil/testclient"
	"minikafka/internal/testutil/testcluster"
)

func TestLastStableOffsetIsLowerOnlyInOpenTransaction(t *testing.T) {
	t.Parallel()
	b := testcluster.WithoutTasksOrFsync().Start(t)
	c := newHealthClient(t, b.Addr)
	testclient.CreateTopic(t, c.raw, "orders", 1)
	write := func(producer *kgo.Client) {
		require.NoError(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
	}
	for range 3 {
		write(c.raw)
	}
	topic, err := c.FindTopic(t.Context(), "orders")
	require.NoError(t, err)
	align := func(lastStable, highWatermark int64) int64 {
		key := partitionKey{"orders", 0}
		stable := map[partitionKey]int64{key: lastStable}
		c.alignLastStableOffsets(t.Context(), kadm.TopicDetails{"orders": topic}, stable,
			map[partitionKey]int64{key: highWatermark})
		return stable[key]
	}
	require.EqualValues(t, 2, align(1, 2), "the last stable offset was read first")
	require.EqualValues(t, 2, align(3, 2), "the high watermark was read first")

	transactional, err := kgo.NewClient(kgo.SeedBrokers(b.Addr), kgo.TransactionalID("shop"))
	require.NoError(t, err)
	defer transactional.Close()
	require.NoError(t, transactional.BeginTransaction())
	write(transactional)
	require.EqualValues(t, 3, align(2, 4))
}
