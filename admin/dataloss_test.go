package admin_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/brokertest"
)

func TestInternalTopicKeepsReplicasAndRecordsWithoutForce(t *testing.T) {
	t.Parallel()
	const topic = "__minikafka_state"
	client, err := kgo.NewClient(kgo.SeedBrokers(brokertest.StartWithSingleController(t, 2).Addrs()...))
	require.NoError(t, err)
	defer client.Close()
	c, ctx := admin.NewCluster(client), t.Context()
	_, err = c.CreateTopic(ctx, 1, 2, nil, topic)
	require.ErrorIs(t, err, admin.ErrNeedsForce)
	_, err = c.WithForce().CreateTopic(ctx, 1, 2, nil, topic)
	require.NoError(t, err)
	require.Eventually(t, func() bool { return c.GuardReplicationFactor(ctx, topic, 2) == nil },
		time.Minute, 10*time.Millisecond)
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		require.ErrorIs(t, c.GuardReplicationFactor(ctx, topic, 1), admin.ErrNeedsForce)
	}, time.Minute, 10*time.Millisecond)
	require.NoError(t, c.WithForce().GuardReplicationFactor(ctx, topic, 1))
	require.ErrorIs(t, c.ApplyRecordDeletion(ctx, []admin.OffsetChange{{Topic: topic}}), admin.ErrNeedsForce)
	require.ErrorIs(t, c.WithForce().GrowTopic(ctx, topic, 2), admin.ErrRejected)
	_, err = c.DeleteTopic(ctx, topic)
	require.ErrorIs(t, err, admin.ErrNeedsForce)
	_, err = c.WithForce().DeleteTopic(ctx, topic)
	require.NoError(t, err)
}
