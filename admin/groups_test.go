package admin

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/internal/testcluster"
	"minikafka/internal/topics"
)

func TestGroupInCorruptPartitionIsNotReportedAsMissing(t *testing.T) {
	t.Parallel()
	const onePartition = "offsets.topic.num.partitions=1"
	dir := t.TempDir()
	b := testcluster.WithoutTasks().StartIn(t, dir, onePartition)
	b.CreateTopic("t", 1)
	c := newHealthClient(t, b.Addr)
	var offsets kadm.Offsets
	offsets.AddOffset("t", 0, 0, -1)
	require.EventuallyWithT(t, func(collect *assert.CollectT) {
		assert.NoError(collect, c.CommitAllOffsets(t.Context(), "g", offsets))
	}, time.Minute, 20*time.Millisecond)
	_, err := c.Group(t.Context(), "other")
	require.ErrorIs(t, err, ErrNotFound)
	require.NoError(t, b.Stop(t.Context()))

	require.NoError(t, os.Truncate(filepath.Join(dir, topics.ConsumerOffsets+"-0", "00000000000000000000.log"), 0))
	c = newHealthClient(t, testcluster.WithoutTasks().StartIn(t, dir, onePartition).Addr)
	require.EventuallyWithT(t, func(collect *assert.CollectT) {
		_, err := c.Group(t.Context(), "g")
		assert.ErrorIs(collect, err, ErrUnavailable)
		assert.ErrorContains(collect, err, "failed to list the groups in __consumer_offsets-0")
	}, time.Minute, 20*time.Millisecond)
}
