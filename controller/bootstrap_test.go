package controller

import (
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"minikafka/controller/fsm"
	"minikafka/internal/server/metadata"
)

// A follower formats its own directory as if for a new cluster, but the replicated log is
// authoritative.
func TestReplicatedLogOverridesLocalBootstrapRecords(t *testing.T) {
	leaderDisk, followerDisk := newDataDir(t), newDataDir(t)
	o := testOptions(t, leaderDisk)
	o.Features = map[string]int16{fsm.FeatureELR: 0}
	c := openController(t, o)
	startBroker1(t, c)
	require.NoError(t, c.Close())
	want := imageRecords(c.Image())

	o = testOptions(t, followerDisk)
	inspection, err := Inspect(o)
	require.NoError(t, err)
	require.NoError(t, inspection.Format(o))
	for _, name := range []string{"00000000000000000000.log", quorumStateFileName} {
		data, err := leaderDisk.ReadFile(filepath.Join(logDir, name))
		require.NoError(t, err)
		writeFile(t, followerDisk, filepath.Join(logDir, name), data)
	}
	c = openController(t, o)
	require.Equal(t, want, imageRecords(c.Image()))
	require.NoError(t, c.Close())
}

// Apache Kafka's first controller crashed in the middle of the bootstrap transaction.
func TestIncompleteBootstrapTransactionIsRewritten(t *testing.T) {
	fsys := newDataDir(t)
	o := testOptions(t, fsys)
	inspection, err := Inspect(o)
	require.NoError(t, err)
	require.NoError(t, inspection.Format(o))
	partial, err := encodeRecords(
		append([]metadata.Record{&metadata.BeginTransactionRecord{}}, fsm.DefaultFeatures()[:2]...), 33, 0,
	)
	require.NoError(t, err)
	writeFile(t, fsys, filepath.Join(logDir, "00000000000000000000.log"), withOffsetAndEpoch(partial, 0, 1))
	for range 2 {
		c := openController(t, o)
		require.Len(t, c.Image().Features(), len(fsm.DefaultFeatures()))
		require.NoError(t, c.Close())
	}
}

// The first leader writes LeaderChange before the features and credentials. A node that finished
// starting between the two batches would reject valid authentication attempts.
func TestInitialImageWaitsForBootstrapRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, first, done := newMetadataLoader(nil, metadata.Empty(""), 0), make(chan int64, 1), make(chan error, 1)
		first <- 1
		go func() { done <- a.awaitInitialImage(t.Context(), testOptions(t, nil), first) }()
		require.NoError(t,
			a.applyBatch(withOffsetAndEpoch(encodeControlBatch(0, &metadata.LeaderChangeMessage{LeaderID: 1}), 0, 1)))
		synctest.Wait()
		require.Empty(t, done)
		records, err := encodeRecords(fsm.DefaultFeatures(), 33, 0)
		require.NoError(t, err)
		require.NoError(t, a.applyBatch(withOffsetAndEpoch(records, 1, 1)))
		require.NoError(t, <-done)
	})
}
