package chaos

import (
	"bytes"
	"context"
	cryptorand "crypto/rand"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/testtier"
)

// repairMessages holds a part of each log line with which a node starts a repair or reports its cause.
func repairMessages() []string {
	return []string{
		"its replicas yield to healthy ones",
		"its replicas resign",
		"resigning replica",
		"reported replica availability to the controller",
		"removing a follower that delays commits",
		"do not respond on the inter-broker listener",
		"resigning as the active controller",
		"has stopped applying metadata",
		"closed client connections because",
		"unclean leader election",
		"found corrupt records",
		"records are missing",
		"replicating it again from the leader",
		"local log is lost",
		"log is corrupt",
		"log directory is offline",
		"the end of the log is lost",
		"deleting segments after an offset gap",
		"match the batches",
		"the log manifest",
		"truncated committed records",
		"giving up leadership",
		"partition is offline until",
		"asking the controller to raise the epoch",
		"leading without it",
		"records are lost",
		"log is lost",
		"local metadata log is corrupt",
		"wiped or restored from an old copy",
		"system clock is not trusted",
		"unclean shutdown detected",
	}
}

// faultCodes holds the health problems that neither load nor maintenance may cause. Saturated followers do
// delay commits, so slow_commits is not among them.
func faultCodes() []string {
	return []string{
		"disk_failed", "disk_full", "disk_slow", "corrupt_replica", "log_unavailable", "peer_unreachable",
		"hanging_transaction", "log_output_blocked", "records_set_aside", "clock_untrusted", "compaction_failed",
	}
}

const (
	retainedTopic = "retained"
	keyedTopic    = "keyed"
	// minFreeBytes is the free space below which the load pauses. Retention lags by many seconds on a
	// saturated disk, so its configs alone do not keep the disk from filling up.
	minFreeBytes = 1 << 30
)

// The heavy load test runs only at the endurance level, so this one reports a reworded message earlier.
func TestHeavyLoadCheckDetectsCurrentMessages(t *testing.T) { requireMessagesInBinary(t) }

// requireMessagesInBinary fails if the broker cannot emit one of the texts that the heavy load test rejects.
func requireMessagesInBinary(t *testing.T) {
	path, err := brokerproc.Binary()
	require.NoError(t, err)
	binary, err := os.ReadFile(path)
	require.NoError(t, err)
	missing := slices.DeleteFunc(slices.Concat(repairMessages(), faultCodes()), func(text string) bool {
		return bytes.Contains(binary, []byte(text))
	})
	require.Empty(t, missing, "the broker no longer has these texts")
}

func TestHeavyLoadCausesNoRepair(t *testing.T) {
	testtier.Require(t, testtier.Endurance)
	if !brokerproc.Isolate(t, brokerproc.PrivateNetworkAndMounts) {
		return
	}
	requireMessagesInBinary(t)
	c := newCluster(t, clusterOptions{nodes: 4, controllers: 3, replicas: 3, diskMegabytes: 2048},
		"offsets.topic.num.partitions=5", "transaction.state.log.num.partitions=5",
		"log.retention.check.interval.ms=2000", "log.initial.task.delay.ms=1000", "log.segment.delete.delay.ms=1000",
		"log.cleaner.backoff.ms=1000", "minikafka.log.scrub.interval.ms=15000")
	for _, x := range c.nodes {
		x.disk.EnableDiscard()
	}
	n := &faultInjector{cluster: c, monitor: new(availabilityMonitor), rng: rand.New(rand.NewPCG(*seed, 9))}
	var load saturatingLoad
	var restarts int
	n.runUnderCheckedLoad(t, func(ctx context.Context) (err error) {
		if err := n.createLoadTopics(ctx); err != nil {
			return err
		}
		var tasks sync.WaitGroup
		defer tasks.Wait()
		ctx, stop := context.WithTimeout(ctx, time.Hour)
		defer stop()
		// Large records saturate the disks, and small ones the CPUs.
		for topic, valueSize := range map[string]int{retainedTopic: 8 << 10, keyedTopic: 256} {
			client := c.Client(kgo.DefaultProduceTopic(topic), kgo.ProducerBatchCompression(kgo.NoCompression()),
				kgo.MaxBufferedBytes(32<<20))
			tasks.Go(func() { load.run(ctx, client, valueSize) })
		}
		tasks.Go(func() { load.watchFreeSpace(ctx, t, c.nodes) })
		tasks.Go(func() { n.rejectFaultCodes(ctx, t) })
		restarts, err = n.runMaintenance(ctx, t, &load)
		return err
	})
	t.Logf("%d MiB written, %d restarts; the load waited %v for disk space",
		load.written.Load()>>20, restarts, load.spaceWait)
	require.Positive(t, restarts)
	starts, err := c.admin.ListStartOffsets(t.Context(), retainedTopic)
	require.NoError(t, err)
	assert.Positive(t, starts[retainedTopic][0].Offset, "retention has run")
	for _, x := range c.nodes {
		checkpoint, err := os.ReadFile(x.dataDir() + "/cleaner-offset-checkpoint")
		require.NoError(t, err)
		assert.Contains(t, string(checkpoint), keyedTopic, "compaction has run on node %d", x.id)
		for line := range strings.Lines(x.Log()) {
			if slices.ContainsFunc(repairMessages(), func(m string) bool { return strings.Contains(line, m) }) {
				t.Errorf("node %d: %s", x.id, line)
			}
		}
	}
}

func (c *cluster) createLoadTopics(ctx context.Context) (err error) {
	for topic, configs := range map[string]map[string]*string{
		retainedTopic: {"retention.bytes": new("16777216")},
		keyedTopic:    {"cleanup.policy": new("compact,delete"), "retention.bytes": new("67108864")},
	} {
		configs["segment.bytes"] = new("4194304")
		configs["min.insync.replicas"] = new(strconv.Itoa(c.replicas - 1))
		_, createErr := c.admin.CreateTopic(ctx, 6, int16(c.replicas), configs, topic)
		err = errors.Join(err, createErr)
	}
	return err
}

type saturatingLoad struct {
	written atomic.Int64 // Acknowledged bytes.
	paused  atomic.Bool
	// lacksSpace also pauses the load. spaceWait is the total time for which it was set.
	lacksSpace atomic.Bool
	spaceWait  time.Duration
}

// watchFreeSpace pauses the load while a node has less than minFreeBytes, until ctx is done.
func (l *saturatingLoad) watchFreeSpace(ctx context.Context, t *testing.T, nodes []*node) {
	const interval = 250 * time.Millisecond
	for ; ctx.Err() == nil; time.Sleep(interval) {
		l.lacksSpace.Store(slices.ContainsFunc(nodes, func(x *node) bool {
			var stat syscall.Statfs_t
			assert.NoError(t, syscall.Statfs(x.disk.Dir, &stat))
			return stat.Bavail*uint64(stat.Bsize) < minFreeBytes
		}))
		if l.lacksSpace.Load() {
			l.spaceWait += interval
		}
	}
}

// run produces as fast as the cluster acknowledges, and closes client when ctx is done.
func (l *saturatingLoad) run(ctx context.Context, client *kgo.Client, valueSize int) {
	defer client.Close()
	value := make([]byte, valueSize)
	_, _ = cryptorand.Read(value) // It never fails.
	for i := int64(0); ctx.Err() == nil; i++ {
		for ctx.Err() == nil && (l.paused.Load() || l.lacksSpace.Load()) {
			time.Sleep(100 * time.Millisecond)
		}
		record := &kgo.Record{Key: strconv.AppendInt(nil, i%2000, 10), Value: value}
		client.Produce(ctx, record, func(_ *kgo.Record, err error) {
			if err == nil {
				l.written.Add(int64(len(value)))
			}
		})
	}
}

// rejectFaultCodes fails the test if health reports one of faultCodes before ctx is done.
func (n *faultInjector) rejectFaultCodes(ctx context.Context, t *testing.T) {
	for ctx.Err() == nil {
		sample := n.monitor.nextHealth()
		if slices.ContainsFunc(sample.codes, func(code string) bool { return slices.Contains(faultCodes(), code) }) {
			t.Errorf("health reports a fault: %s", sample.output)
			return
		}
	}
}

// runMaintenance alternates between a reassignment and the restart of the next node until ctx is done.
// Each step starts with all replicas in sync. The test fails if the active controller changes for another
// reason than its own restart.
func (n *faultInjector) runMaintenance(
	ctx context.Context, t *testing.T, load *saturatingLoad,
) (restarts int, err error) {
	const stepTime = 15 * time.Second
	// A replica outside the ISR does not slow the producers down, so it may never catch up with them.
	awaitFullISR := func() error {
		time.Sleep(stepTime)
		load.paused.Store(true)
		defer load.paused.Store(false)
		return n.awaitFullISR(context.WithoutCancel(ctx))
	}
	active := n.activeController()
	for ; ctx.Err() == nil; restarts++ {
		time.Sleep(2 * stepTime) // Long enough for a follower or a disk to be judged slow.
		if n.reassignPartitions(3, nil) != nil {
			return restarts, errors.New("reassignment rejected")
		}
		if err := awaitFullISR(); err != nil {
			return restarts, err
		}
		assert.Equal(t, active, n.activeController(), "active controller before restart %d", restarts+1)
		active = n.activeController()
		x := n.nodes[restarts%len(n.nodes)]
		if err := errors.Join(x.Stop(), x.Run(), awaitFullISR()); err != nil {
			return restarts, fmt.Errorf("restarting node %d: %w", x.id, err)
		}
		if active.id == x.id {
			active = n.activeController()
		}
		t.Logf("%s: restarted node %d; %d MiB written",
			time.Now().UTC().Format(time.TimeOnly), x.id, load.written.Load()>>20)
	}
	return restarts, nil
}

type leaderAndEpoch struct{ id, epoch int }

// activeController returns the leader of the quorum, or the zero value if there is none for maxOutage.
func (n *faultInjector) activeController() leaderAndEpoch {
	for start := time.Now(); time.Since(start) < maxOutage; time.Sleep(100 * time.Millisecond) {
		if quorum := n.describeQuorum(); quorum != nil && quorum.LeaderID > 0 {
			return leaderAndEpoch{id: int(quorum.LeaderID), epoch: int(quorum.LeaderEpoch)}
		}
	}
	return leaderAndEpoch{}
}
