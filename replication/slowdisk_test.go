package replication

import (
	"context"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/vfs"
	"minikafka/internal/server/metadata"
	"minikafka/internal/testutil/vfstest"
)

// These tests run in virtual time, in which only a sync of the journal and a network hop take any.

const (
	slowSync          = 10 * time.Millisecond
	networkHop        = 100 * time.Microsecond
	slowPartitions    = 6
	slowClusterWarmUp = 400 * time.Millisecond
	// A run must end before the store's first periodic task. That waits for a mutex during a sync, which stops
	// the virtual clock.
	slowClusterRun = time.Second
)

type slowJournalFS struct {
	vfs.FS
	sync func()
}

type slowJournalFile struct {
	vfs.File
	sync func()
}

func (s slowJournalFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := s.FS.OpenFile(name, flag, perm)
	if err != nil || !strings.HasPrefix(filepath.Ext(name), ".journal") {
		return f, err
	}
	return slowJournalFile{f, s.sync}, nil
}

func (f slowJournalFile) Sync() error {
	f.sync()
	return f.File.Sync()
}

// slowCluster is a set of nodes that replicate one topic. Node i leads the partitions that equal i modulo the
// number of nodes. Each node has the ID 1 in its own metadata.
type slowCluster struct {
	t     *testing.T
	nodes []*testNode
}

func newSlowCluster(t *testing.T, size int, sync func()) *slowCluster {
	c := &slowCluster{t: t, nodes: make([]*testNode, size)}
	replicas := []int32{1, 2, 3}[:size]
	for i := range size {
		c.nodes[i] = newTestNodeWithFS(t, func(mem *vfstest.Mem) vfs.FS { return slowJournalFS{mem, sync} })
		records := topicRecords("t", 7, slowPartitions, 1)
		for index, record := range records[1:] {
			p := record.(*metadata.PartitionRecord)
			p.Replicas, p.ISR, p.Leader = replicas, replicas, c.idOf(index%size, i)
			p.Directories = slices.Repeat(p.Directories, size)
		}
		c.nodes[i].apply(append(records, flushMessages("t", "1"))...)
		for index := range int32(slowPartitions) {
			awaitHighWatermark(t, c.nodes[i].Partition("t", index), 0)
		}
	}
	return c
}

func (c *slowCluster) idOf(node, viewer int) int32 {
	return int32(1 + (node-viewer+len(c.nodes))%len(c.nodes))
}

// replicate acts as the fetcher of follower, and as the leader's delayed fetch.
func (c *slowCluster) replicate(ctx context.Context, follower, leader int) {
	wake := make(chan struct{}, 1)
	var copies []*Partition
	for index := leader; index < slowPartitions; index += len(c.nodes) {
		copies = append(copies, c.nodes[follower].Partition("t", int32(index)))
		defer c.nodes[leader].Partition("t", int32(index)).Watch(wake)()
	}
	original := func(p *Partition) *Partition { return c.nodes[leader].Partition("t", p.tp.Partition) }
	for ctx.Err() == nil {
		time.Sleep(networkHop)
		for _, p := range copies {
			assert.NoError(c.t, original(p).UpdateFollowerState(FollowerFetch{
				Replica: c.idOf(follower, leader), BrokerEpoch: -1, Offset: p.log.LogEndOffset(), LastEpoch: -1,
			}, 0))
		}
		fetched := map[*Partition][]byte{}
		for len(fetched) == 0 {
			select {
			case <-ctx.Done():
				return
			case <-wake:
			}
			for _, p := range copies {
				if batches := readAsFollower(c.t, original(p), p.log.LogEndOffset()); len(batches) > 0 {
					fetched[p] = batches
				}
			}
		}
		time.Sleep(networkHop)
		var flushes flushBatch
		for p, batches := range fetched {
			assert.NoError(c.t, p.appendAsFollower(p.currentFetchPosition(0), batches, 0, 0))
			flushes.add(p, batches)
		}
		flushes.start()
		AwaitFlushes(ctx, copies, time.Minute)
		ChanWaiter(wake).Wake() // A new fetch reads before it waits.
	}
}

func readAsFollower(t *testing.T, p *Partition, offset int64) []byte {
	result, err := p.Read(ReadRequest{Offset: offset, MaxBytes: 1 << 20, Isolation: ReadLogEnd, LastFetchedEpoch: -1})
	if !assert.NoError(t, err) || result.Records == nil {
		return nil
	}
	defer result.Records.Release()
	batches, err := result.Records.AppendTo(nil)
	assert.NoError(t, err)
	return batches
}

// produce sends one request to the partitions, which must have one leader, and waits for its response.
func (c *slowCluster) produce(partitions ...int) {
	time.Sleep(networkHop)
	var actions ActionQueue
	offsets := map[*Partition]int64{}
	for _, index := range partitions {
		p := c.nodes[index%len(c.nodes)].Partition("t", int32(index))
		r, err := p.Append(AppendRequest{Batch: testBatch(c.t, 1), Acks: -1, ProduceVersion: 9, Actions: &actions})
		assert.NoError(c.t, err)
		offsets[p] = r.LastOffset
	}
	actions.StartFlushes()
	for p, offset := range offsets {
		assert.NoError(c.t, awaitCommit(c.t.Context(), p, offset, 0))
	}
	time.Sleep(networkHop)
}

// slowWorkload describes clients that wait for each response.
type slowWorkload struct {
	nodes, clients int
	sync           time.Duration
	pause          time.Duration // The longest time between a response and the client's next request.
	partitions     func(client int, random *rand.Rand) []int
	isDiskShared   bool // All nodes use one disk, which performs one sync at a time.
}

// latencies returns the sorted latencies after the warm-up.
func (w slowWorkload) latencies(t *testing.T) (latencies []time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		disk := make(chan struct{}, 1)
		c := newSlowCluster(t, w.nodes, func() {
			if w.isDiskShared {
				disk <- struct{}{}
				defer func() { <-disk }()
			}
			time.Sleep(w.sync)
		})
		ctx, cancel := context.WithCancel(t.Context())
		var fetchers, clients sync.WaitGroup
		for follower := range w.nodes {
			for leader := range w.nodes {
				if follower != leader {
					fetchers.Go(func() { c.replicate(ctx, follower, leader) })
				}
			}
		}
		var mu sync.Mutex
		start := time.Now()
		for client := range w.clients {
			clients.Go(func() {
				random := rand.New(rand.NewPCG(1, uint64(client)))
				time.Sleep(time.Duration(random.Int64N(int64(3 * w.sync))))
				for time.Since(start) < slowClusterRun {
					sent := time.Now()
					c.produce(w.partitions(client, random)...)
					mu.Lock()
					if sent.Sub(start) > slowClusterWarmUp {
						latencies = append(latencies, time.Since(sent))
					}
					mu.Unlock()
					time.Sleep(time.Duration(random.Int64N(int64(w.pause))))
				}
			})
		}
		clients.Wait()
		cancel()
		fetchers.Wait()
	})
	slices.Sort(latencies)
	return latencies
}

func firstPartition(int, *rand.Rand) []int           { return []int{0} }
func ownPartition(client int, _ *rand.Rand) []int    { return []int{client % slowPartitions} }
func randomPartition(_ int, random *rand.Rand) []int { return []int{random.IntN(slowPartitions)} }

func TestConcurrentClientsWaitForOneSlowSync(t *testing.T) {
	choices := map[string]func(int, *rand.Rand) []int{
		"first": firstPartition, "own": ownPartition, "random": randomPartition,
	}
	for cluster, c := range map[string]struct {
		slowWorkload
		limit time.Duration
	}{
		"one node":    {slowWorkload{nodes: 1}, slowSync * 13 / 10},
		"three disks": {slowWorkload{nodes: 3}, (slowSync + 4*networkHop) * 16 / 10},
		"shared disk": {slowWorkload{nodes: 3, isDiskShared: true}, (3*slowSync + 4*networkHop) * 16 / 10},
	} {
		for _, clients := range []int{2, 16} {
			for name, partitions := range choices {
				t.Run(fmt.Sprintf("%s/clients=%d/%s", cluster, clients, name), func(t *testing.T) {
					w := c.slowWorkload
					w.clients, w.sync, w.pause, w.partitions = clients, slowSync, time.Millisecond, partitions
					latencies := w.latencies(t)
					require.LessOrEqual(t, latencies[len(latencies)/2], c.limit)
				})
			}
		}
	}
}

func TestLoneClientWaitsForNoWindow(t *testing.T) {
	somePartitions := func(_ int, random *rand.Rand) []int { return random.Perm(slowPartitions)[random.IntN(5):] }
	partitionsOfOneLeader := func(_ int, random *rand.Rand) []int {
		leader := random.IntN(3)
		return []int{leader, leader + 3}[random.IntN(2):]
	}
	for _, w := range []slowWorkload{
		{nodes: 1, partitions: randomPartition},
		{nodes: 1, partitions: somePartitions},
		{nodes: 3, partitions: randomPartition},
		{nodes: 3, partitions: partitionsOfOneLeader},
	} {
		w.clients, w.sync, w.pause = 1, slowSync, time.Millisecond
		latencies := w.latencies(t)
		// With or without a window, a round or a fetch occasionally takes only the first partition of a request.
		require.LessOrEqual(t, latencies[len(latencies)*8/10], slowSync+4*networkHop, "%d nodes", w.nodes)
	}
}

func TestAcksOneClientWaitsForNoStoppedFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSlowCluster(t, 3, func() { time.Sleep(slowSync) })
		send := func(index int32, acks int16) []*Partition {
			var actions ActionQueue
			p := c.nodes[0].Partition("t", index)
			_, err := p.Append(AppendRequest{Batch: testBatch(t, 1), Acks: acks, ProduceVersion: 9, Actions: &actions})
			assert.NoError(t, err)
			actions.StartFlushes()
			return []*Partition{p}
		}
		start := time.Now()
		var others sync.WaitGroup
		others.Go(func() {
			for ; time.Since(start) < slowClusterRun; time.Sleep(slowSync / 3) {
				send(0, -1)
			}
			AwaitFlushes(t.Context(), send(0, -1), time.Minute)
		})
		var latencies []time.Duration
		for ; time.Since(start) < slowClusterRun; time.Sleep(networkHop) {
			sent := time.Now()
			AwaitFlushes(t.Context(), send(3, 1), time.Minute)
			latencies = append(latencies, time.Since(sent))
		}
		others.Wait()
		slices.Sort(latencies)
		require.LessOrEqual(t, latencies[len(latencies)/2], slowSync*5/2)
	})
}

// A stalled round ends no window, so only the timer can release the records.
func TestFollowerReadsWithheldRecordsDuringStalledSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var isStalled atomic.Bool
		c := newSlowCluster(t, 3, func() {
			time.Sleep(slowSync)
			for isStalled.Load() {
				time.Sleep(slowSync)
			}
		})
		p := c.nodes[0].Partition("t", 0)
		sendFor := func(d time.Duration) {
			for start := time.Now(); time.Since(start) < d; time.Sleep(time.Millisecond) {
				var actions ActionQueue
				_, err := p.Append(AppendRequest{Batch: testBatch(t, 1), Acks: 1, ProduceVersion: 9, Actions: &actions})
				require.NoError(t, err)
				actions.StartFlushes()
			}
		}
		sendFor(7 * slowSync)
		isStalled.Store(true)
		defer isStalled.Store(false)
		sendFor(slowSync * 3 / 2)

		last := p.log.LogEndOffset() - 1
		wake := make(chan struct{}, 1)
		defer p.Watch(wake)()
		require.Empty(t, readAsFollower(t, p, last))
		require.NotEmpty(t, readAsFollower(t, p, 0), "a follower that lags must not wait")
		start := time.Now()
		<-wake
		require.LessOrEqual(t, time.Since(start), 4*slowSync)
		require.NotEmpty(t, readAsFollower(t, p, last))
		isStalled.Store(false)
		AwaitFlushes(t.Context(), []*Partition{p}, time.Minute)
	})
}
