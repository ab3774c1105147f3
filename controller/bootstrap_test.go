package controller

import (
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"minikafka/controller/fsm"
	"minikafka/metadata"
)

// A controller that follows has formatted its own directory, as for a new cluster. What is true is what the log says, which it got from another.
func TestWhatANodeWasFormattedWithIsNotTheClusters(t *testing.T) {
	leading, following := newDataDir(t), newDataDir(t)
	o := testOptions(t, leading)
	o.Features = map[string]int16{fsm.FeatureELR: 0}
	c := open(t, o)
	boot(t, c)
	require.NoError(t, c.Close())
	want := contents(c.Image())

	o = testOptions(t, following)
	found, err := Inspect(o)
	require.NoError(t, err)
	require.NoError(t, found.Format(o))
	for _, name := range []string{"00000000000000000000.log", quorumStateName} {
		data, err := leading.ReadFile(filepath.Join(logDir, name))
		require.NoError(t, err)
		put(t, following, filepath.Join(logDir, name), data)
	}
	c = open(t, o)
	require.Equal(t, want, contents(c.Image()))
	require.NoError(t, c.Close())
}

// Apache Kafka's first controller ended within the transaction by which a cluster begins.
func TestBootstrapThatKafkaLeftOpenIsWrittenAnew(t *testing.T) {
	fsys := newDataDir(t)
	o := testOptions(t, fsys)
	found, err := Inspect(o)
	require.NoError(t, err)
	require.NoError(t, found.Format(o))
	half, err := encodeRecords(append([]metadata.Record{&metadata.BeginTransactionRecord{}}, fsm.DefaultFeatures()[:2]...), 33, 0)
	require.NoError(t, err)
	put(t, fsys, filepath.Join(logDir, "00000000000000000000.log"), stamped(half, 0, 1))
	for range 2 {
		c := open(t, o)
		require.Len(t, c.Image().Features(), len(fsm.DefaultFeatures()))
		require.NoError(t, c.Close())
	}
}

// In a new cluster the first active controller writes that it leads, and behind that which features and users there are. A node that went on in between
// would refuse others that log in.
func TestFirstImageOfANewClusterHasItsFeatures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, first, ended := newApplier(nil, metadata.Empty(""), 0), make(chan int64, 1), make(chan error, 1)
		first <- 1
		go func() { ended <- a.awaitImage(t.Context(), testOptions(t, nil), first) }()
		require.NoError(t, a.applyBatch(stamped(controlBatch(0, &metadata.LeaderChangeMessage{LeaderID: 1}), 0, 1)))
		synctest.Wait()
		require.Empty(t, ended)
		records, err := encodeRecords(fsm.DefaultFeatures(), 33, 0)
		require.NoError(t, err)
		require.NoError(t, a.applyBatch(stamped(records, 1, 1)))
		require.NoError(t, <-ended)
	})
}
