package controller

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/controller/fsm"
	"minikafka/internal/lib/vfs"
	"minikafka/internal/server/metadata"
	"minikafka/internal/testutil/testtier"
	"minikafka/internal/testutil/vfstest"
)

// openOnDisk opens a controller on the real file system.
func openOnDisk(t testing.TB, dir string) *Controller {
	t.Helper()
	o := testOptions(t, vfs.OS())
	o.Dir = dir
	c, err := Open(t.Context(), o)
	require.NoError(t, err)
	return c
}

func TestCloseDoesNotLeakGoroutines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // synctest fails the test if a goroutine leaks.
		c := openController(t, testOptions(t, newDataDir(t)))
		c.Subscribe("test", func(*metadata.Image, *metadata.Delta) {})
		startBroker1(t, c)
		c.waitForSnapshot(t)
		require.NoError(t, c.Close())
		require.NoError(t, c.Close(), "Close must be idempotent")
	})
}

func TestConcurrentWritesShareOneFsync(t *testing.T) {
	mem := newDataDir(t)
	syncs, flushes := 0, 0
	fsys := vfstest.Faulty(mem, func(op vfstest.Op, name string, n int) error {
		if op == vfstest.OpSync {
			if syncs++; strings.HasSuffix(name, ".log") {
				flushes++
			}
			time.Sleep(2 * time.Millisecond)
		}
		return nil
	})
	c := openController(t, testOptions(t, fsys))
	startBroker1(t, c)
	before := syncs
	entries, _ := c.replica.quorum.store.LastIndex()
	flushes = 0
	const topics = 100
	var wg sync.WaitGroup
	for i := range topics {
		wg.Go(func() {
			if code, err := createTopic(c, fmt.Sprint("t", i), 1); code != 0 || err != nil {
				t.Errorf("topic %d: %d %v", i, code, err)
			}
		})
	}
	wg.Wait()
	require.NoError(t, c.Close())
	require.Equal(t, topics, c.Image().TopicCount())
	require.Less(t, syncs-before, topics/4)
	after, _ := c.replica.quorum.store.LastIndex()
	require.Equal(t, flushes, int(after-entries),
		"each flush must cover exactly one batch, so that a crash can tear only the last")
	t.Logf("%d topics, %d flushes", topics, syncs-before)
}

func TestSubscribersSeeEveryChangeOnceAndInOrder(t *testing.T) {
	c := openController(t, testOptions(t, newDataDir(t)))
	seen := map[string]bool{}
	last := int64(-1)
	c.Subscribe("test", func(i *metadata.Image, d *metadata.Delta) {
		require.Greater(t, i.Offset, last)
		last = i.Offset
		for _, topic := range d.Topics {
			require.False(t, seen[topic.Name])
			seen[topic.Name] = true
		}
	})
	startBroker1(t, c)
	var wg sync.WaitGroup
	for i := range 50 {
		wg.Go(func() {
			name := fmt.Sprint("t", i)
			_, _ = createTopic(c, name, 1)
			if c.Image().TopicByName(name) == nil {
				t.Errorf("%s was acknowledged before it was published", name)
			}
		})
	}
	wg.Wait()
	require.NoError(t, c.Close())
	require.Len(t, seen, 50)
}

func TestRequestCanceledWhileQueuedWritesNothing(t *testing.T) {
	c := openController(t, testOptions(t, newDataDir(t)))
	startBroker1(t, c)
	blocked, release := make(chan struct{}), make(chan struct{})
	//nolint:errcheck // only blocks the active controller
	go c.commit(context.Background(), func(fsm.View) ([]metadata.Record, error) {
		close(blocked)
		<-release
		return nil, nil
	})
	<-blocked
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "late", NumPartitions: 1, ReplicationFactor: 1}}
	_, err := c.Request(ctx, req)
	require.ErrorIs(t, err, context.Canceled)
	req.TimeoutMillis = 1
	_, err = c.Request(t.Context(), req)
	require.ErrorIs(t, err, ErrTimedOut)
	close(release)
	require.NoError(t, c.Close())
	require.Nil(t, c.Image().TopicByName("late"))
}

// Leadership may be lost between two batches of a split event. The caller must get an error.
func TestMultiBatchWriteFailsOnLeadershipLoss(t *testing.T) {
	c := openController(t, testOptions(t, newDataDir(t)))
	var a *activeController
	// A nil permit simulates a batch in flight.
	c.loader.runExclusive(func() { a = c.newActiveController(c.active.epoch, fsm.NoBroker, nil) })
	deposed := make(chan struct{})
	close(deposed)
	a.deposed = deposed
	large := &writeEvent{
		splittable: true,
		done:       make(chan error, 1),
		generate: func(fsm.View) (records []metadata.Record, _ error) {
			return slices.Repeat([]metadata.Record{&metadata.NoOpRecord{}}, maxRecordsPerBatch+1), nil
		},
	}
	a.processEvent(large)
	require.Len(t, large.done, 1)
	require.ErrorIs(t, <-large.done, kerr.NotController)
	require.NoError(t, c.Close())
}

func TestActivationCompletesPartiallyWrittenUnfence(t *testing.T) {
	fsys := newDataDir(t)
	c := openController(t, testOptions(t, fsys))
	_, err := registerAndUnfence(c, 2)
	require.NoError(t, err)
	_, err = createTopic(c, "a", 1)
	require.NoError(t, err)
	require.NoError(t, c.commit(t.Context(), func(v fsm.View) ([]metadata.Record, error) {
		return fsm.FenceBroker(v, v.Image.Broker(2)), nil
	}))
	require.NoError(t, c.commit(t.Context(), func(v fsm.View) ([]metadata.Record, error) {
		return []metadata.Record{&metadata.BrokerRegistrationChangeRecord{
			BrokerID:    2,
			BrokerEpoch: v.Image.Broker(2).Epoch,
			Fenced:      metadata.ChangeUnfence,
		}}, nil
	}))
	require.EqualValues(t, metadata.NoLeader, c.Image().TopicByName("a").Partitions[0].Leader)
	require.NoError(t, c.Close())
	c = openController(t, testOptions(t, fsys))
	require.EqualValues(t, 2, c.Image().TopicByName("a").Partitions[0].Leader)
	require.NoError(t, c.Close())
}

func TestTopicCreationScalesToTenThousandTopics(t *testing.T) {
	testtier.Require(t, testtier.Release)
	testtier.NoRace(t)
	dir := t.TempDir()
	start := time.Now()
	c := openOnDisk(t, dir)
	t.Logf("startup with an empty directory took %v", time.Since(start))
	startBroker1(t, c)
	createRange := func(from, to int) (elapsed time.Duration, allocated uint64) {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		start := time.Now()
		for i := from; i < to; i++ {
			code, err := createTopic(c, fmt.Sprintf("topic-%d", i), 1)
			require.NoError(t, err)
			require.Zero(t, code)
		}
		runtime.ReadMemStats(&after)
		return time.Since(start), after.TotalAlloc - before.TotalAlloc
	}
	first, firstBytes := createRange(0, 1000)
	var wg sync.WaitGroup
	start = time.Now()
	for worker := range 8 {
		wg.Go(func() { createRange(1000*(worker+1), 1000*(worker+2)) })
	}
	wg.Wait()
	concurrent := time.Since(start)
	last, lastBytes := createRange(9000, 10_000)
	require.Equal(t, 10_000, c.Image().TopicCount())
	t.Logf("1,000 topics one by one: %v, %d KiB; 8,000 from 8 callers: %v; 1,000 more: %v, %d KiB",
		first, firstBytes>>10, concurrent, last, lastBytes>>10)
	require.Less(t, lastBytes, 5*firstBytes, "allocated bytes per topic must not grow much with the number of topics")
	require.NoError(t, c.Close())

	c = nil
	runtime.GC()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	start = time.Now()
	c = openOnDisk(t, dir)
	t.Logf("startup with 10,000 topics took %v", time.Since(start))
	runtime.GC()
	runtime.ReadMemStats(&after)
	t.Logf("10,000 topics take %d KiB", (int64(after.HeapAlloc)-int64(before.HeapAlloc))/1024)
	require.Equal(t, 10_000, c.Image().TopicCount())
	start = time.Now()
	startBroker1(t, c)
	t.Logf("registered and unfenced after %v", time.Since(start))
	require.NoError(t, c.Close())
}

func BenchmarkCommit(b *testing.B) {
	for _, callers := range []int{1, 256} {
		b.Run(fmt.Sprint(callers), func(b *testing.B) {
			c := openOnDisk(b, b.TempDir())
			epoch := startBroker1(b, c)
			b.SetParallelism(callers)
			b.ResetTimer()
			var wg sync.WaitGroup
			for w := range callers {
				wg.Go(func() {
					for i := w; i < b.N; i += callers {
						if _, _, err := allocateProducerIDs(c, epoch); err != nil {
							b.Error(err)
						}
					}
				})
			}
			wg.Wait()
			b.StopTimer()
			if err := c.Close(); err != nil {
				b.Error(err)
			}
		})
	}
}

func TestSegmentsBelowASnapshotAreRemoved(t *testing.T) {
	testtier.Require(t, testtier.CI)
	fsys := newDataDir(t)
	o := testOptions(t, fsys)
	o.Config = config.New(map[string]string{
		"metadata.log.segment.bytes": "8388608", "metadata.log.max.record.bytes.between.snapshots": "3000000",
	})
	c := openController(t, o)
	startBroker1(t, c)
	value := strings.Repeat("x", 30_000)
	for i := range 700 {
		value := fmt.Sprint(i, value)
		req := kmsg.NewPtrIncrementalAlterConfigsRequest()
		req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeBroker,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{
				Name:  fmt.Sprint("custom.", i%5),
				Value: &value,
			}},
		}}
		resp, err := sendRequest[*kmsg.IncrementalAlterConfigsResponse](c, req)
		require.NoError(t, err)
		require.Zero(t, resp.Resources[0].ErrorCode)
	}
	require.NoError(t, c.Close())
	before := imageRecords(c.Image())

	bases, err := segmentBaseOffsets(fsys, logDir)
	require.NoError(t, err)
	require.Positive(t, bases[0], "the first segment must be deleted")
	entries, err := fsys.ReadDir(logDir)
	require.NoError(t, err)
	for _, e := range entries {
		require.False(t, strings.HasSuffix(e.Name(), ".deleted"), e.Name())
	}
	ids, err := listSnapshots(fsys, logDir)
	require.NoError(t, err)
	require.Len(t, ids, 1)

	c = openController(t, o)
	require.Equal(t, before, imageRecords(c.Image()))
	startBroker1(t, c)
	require.NoError(t, c.Close())
}

// A development broker may be restarted many times a day and never run for a full snapshot
// interval.
func TestSnapshotSizeThresholdAccumulatesAcrossRestarts(t *testing.T) {
	fsys := newDataDir(t)
	o := testOptions(t, fsys)
	o.Config = config.New(map[string]string{"metadata.log.max.record.bytes.between.snapshots": "5000"})
	for range 30 {
		c := openController(t, o)
		startBroker1(t, c)
		require.NoError(t, c.Close())
	}
	ids, err := listSnapshots(fsys, logDir)
	require.NoError(t, err)
	require.Positive(t, ids[len(ids)-1].EndOffset, "expected a snapshot other than the bootstrap snapshot")
}

func TestPeriodicSnapshotRequiresNewRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fsys := newDataDir(t)
		c := openController(t, testOptions(t, fsys))
		startBroker1(t, c)
		time.Sleep(time.Hour + time.Minute)
		ids, err := listSnapshots(fsys, logDir)
		require.NoError(t, err)
		require.Equal(t, []snapshotID{{c.Image().Offset + 1, 1}}, ids)
		time.Sleep(2 * time.Hour)
		again, err := listSnapshots(fsys, logDir)
		require.NoError(t, err)
		require.Equal(t, ids, again, "no snapshot is expected without new records")
		require.NoError(t, c.Close())
	})
}

func TestLargeBrokerRegistrationIsSplitIntoBatches(t *testing.T) {
	testtier.Require(t, testtier.CI)
	testtier.NoRace(t)
	fsys := newDataDir(t)
	c := openController(t, testOptions(t, fsys))
	startBroker1(t, c)
	for i := range 3 {
		code, err := createTopic(c, fmt.Sprint("t", i), 9_000)
		require.NoError(t, err)
		require.Zero(t, code)
	}
	require.NoError(t, c.Close())

	c = openController(t, testOptions(t, fsys))
	entries, _ := c.replica.quorum.store.LastIndex()
	deltas, offset := 0, c.Image().Offset
	c.Subscribe("test", func(i *metadata.Image, _ *metadata.Delta) {
		require.GreaterOrEqual(t, i.Offset, offset)
		offset = i.Offset
		deltas++
	})
	startBroker1(t, c)
	require.NoError(t, c.Close())
	after, _ := c.replica.quorum.store.LastIndex()
	require.Equal(t, uint64(6), after-entries, "two events of 27,001 records must be split into batches of 10,000")
	require.Equal(t, 1+6, deltas, "each batch must be published")
	for topic := range c.Image().Topics() {
		for _, p := range topic.Partitions {
			require.Equal(t, []int32{1, 2}, []int32{p.Leader, p.LeaderEpoch})
		}
	}
}

func TestPanicInWriteEventFailsOnlyThatRequest(t *testing.T) {
	c := openController(t, testOptions(t, newDataDir(t)))
	startBroker1(t, c)
	err := c.commit(t.Context(), func(fsm.View) ([]metadata.Record, error) { panic("injected panic") })
	require.ErrorIs(t, err, kerr.UnknownServerError)
	_, err = createTopic(c, "t", 1)
	require.NoError(t, err)
	require.NoError(t, c.Close())
}
