package admin

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/testcluster"
	"minikafka/internal/testtier"
)

func TestTransactionOfOfflineCoordinatorIsNotAbortedAsHanging(t *testing.T) {
	testtier.NoRace(t)
	t.Parallel()
	nodes := testcluster.WithoutTasksOrFsync().StartWithSingleController(t, 2)
	c := newHealthClient(t, nodes.Node(1).Addr)
	createTopicOn(t, c, "1", 1)
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{
		Topic: "__transaction_state", NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{2}}},
	}}
	resp, err := req.RequestWith(t.Context(), c.raw)
	require.NoError(t, err)
	require.Zero(t, resp.Topics[0].ErrorCode)
	producer, err := kgo.NewClient(kgo.SeedBrokers(nodes.Node(1).Addr), kgo.TransactionalID("payments"),
		kgo.TransactionTimeout(10*time.Minute),
		kgo.MetadataMinAge(10*time.Millisecond))
	require.NoError(t, err)
	t.Cleanup(producer.Close)
	require.NoError(t, producer.BeginTransaction())
	require.NoError(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr())

	nodes.StopNode(2)
	c = newHealthClient(t, nodes.Node(1).Addr)
	require.EventuallyWithT(t, func(collect *assert.CollectT) {
		_, err := c.HangingTransactions(t.Context(), 0, "t")
		assert.ErrorIs(collect, err, ErrUnavailable)
	}, time.Minute, 20*time.Millisecond)
	require.ErrorIs(t, c.AbortHangingTransaction(t.Context(), "t", 0, 0), ErrUnavailable)
}
