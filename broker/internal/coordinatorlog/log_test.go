package coordinatorlog

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/config"
	"minikafka/internal/clock"
	"minikafka/internal/vfs"
	"minikafka/logstore"
	"minikafka/metadata"
	"minikafka/protocol"
	"minikafka/replication"
)

// A coordinator that started at the lost records would never finish loading.
func TestCoordinatorLogStartsAfterLostFirstSegment(t *testing.T) {
	fs := vfs.NewMem()
	options := logstore.Options{FS: fs, Dirs: []string{"/d"}, NodeID: 1, Lazy: true}
	store, err := logstore.Open(t.Context(), options)
	require.NoError(t, err)
	var b protocol.Builder
	b.Reset(protocol.NoProducer())
	b.Append(1000, []byte("key"), []byte("value"), nil)
	batch, err := b.AppendTo(nil)
	require.NoError(t, err)
	log, err := store.Create(
		logstore.TopicPartition{Topic: "t"}, logstore.UUID{1}, logstore.Config{SegmentBytes: int32(len(batch))},
	)
	require.NoError(t, err)
	for range 2 {
		_, err = log.Append(batch, 0, logstore.OriginCoordinator, -1)
		require.NoError(t, err)
	}
	require.NoError(t, store.Close(1))
	require.NoError(t, fs.Remove("/d/t-0/00000000000000000000.log"))

	store, err = logstore.Open(t.Context(), options)
	require.NoError(t, err)
	defer func() { require.NoError(t, store.Close(1)) }()
	values, err := config.FromProperties(config.DevDefaults("/d"))
	require.NoError(t, err)
	partitions := replication.NewManager(replication.Options{
		Store: store, NodeID: 1, Clock: clock.Real(), Logger: slog.New(slog.DiscardHandler),
		Config: func() *config.Values { return values },
	})
	defer partitions.Close()
	image, delta, err := metadata.Apply(metadata.Empty("c"), []metadata.Record{
		&metadata.TopicRecord{Name: "t", TopicID: metadata.UUID{1}},
		&metadata.PartitionRecord{
			TopicID: metadata.UUID{1}, Replicas: []int32{1}, ISR: []int32{1}, Leader: 1, LeaderEpoch: 1,
			Directories: []metadata.UUID{metadata.UnassignedDirectory},
		},
	}, metadata.Position{Offset: 2, Epoch: 1})
	require.NoError(t, err)
	partitions.Apply(image, delta)

	l := Open(partitions, "t", 0, 1)
	require.NoError(t, l.CheckWritable())
	require.EqualValues(t, 1, l.LogStartOffset())
	records, err := l.Read(l.LogStartOffset(), 1000)
	require.NoError(t, err)
	require.NotEmpty(t, records)
}
