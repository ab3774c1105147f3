package admin

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/testcluster"
)

// listOffsetsHook is a client hook that runs after each ListOffsets response is read.
type listOffsetsHook func()

func (h listOffsetsHook) OnBrokerRead(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == kmsg.ListOffsets.Int16() {
		h()
	}
}

func TestRecordDeletionByTimeKeepsConcurrentlyProducedRecords(t *testing.T) {
	t.Parallel()
	b := testcluster.WithoutTasksOrFsync().Start(t)
	producer := newHealthClient(t, b.Addr).raw
	for response, topic := range []string{"after-first", "after-second", "after-third"} {
		b.CreateTopic(topic, 1)
		b.SeedRecords(&kgo.Record{Topic: topic, Timestamp: time.Now().Add(-2 * time.Hour)})
		var responses atomic.Int64
		client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr), kgo.WithHooks(listOffsetsHook(func() {
			if responses.Add(1) == int64(response)+1 {
				assert.NoError(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: topic}).FirstErr())
			}
		})))
		require.NoError(t, err)
		t.Cleanup(client.Close)
		before := time.Now().Add(-time.Hour).Format(time.RFC3339)
		plan, err := NewCluster(client).PlanRecordDeletion(t.Context(), topic, nil, before)
		require.NoError(t, err)
		require.Greater(t, responses.Load(), int64(response))
		require.EqualValues(t, 1, plan[0].To, topic)
	}
}
