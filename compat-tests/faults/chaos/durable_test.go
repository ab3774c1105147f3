package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/faults/txncheck"
	"minikafka/compat-tests/faults/txncheck/history"
	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/testtier"
)

var errAcknowledgedWriteLost = errors.New("an acknowledged write is lost")

func TestDurableClusterSurvivesOutages(t *testing.T) {
	if !brokerproc.Isolate(t, brokerproc.PrivateNetworkAndMounts) {
		return
	}
	outages := testtier.Size{CI: 3, Endurance: 100}.Get(t)
	result, err := runOutages(t, outages)
	require.NoError(t, err)
	report := history.Check(result.History)
	t.Log(result.Summary(report))
	require.Empty(t, report.Anomalies[:min(len(report.Anomalies), 20)])
	require.GreaterOrEqual(t, report.Committed, outages)
	require.Positive(t, report.Copied)
}

// The test above is not vacuous. It takes more than one outage only if the kernel has just written back.
func TestClusterWithoutFlushesLosesWritesInOutages(t *testing.T) {
	if !brokerproc.Isolate(t, brokerproc.PrivateNetworkAndMounts) {
		return
	}
	_, err := runOutages(t, 20, brokerproc.NotDurable)
	require.ErrorIs(t, err, errAcknowledgedWriteLost)
	t.Log(err)
}

// outageTest cuts the power of all nodes while clients run transactions.
type outageTest struct {
	*cluster
	rng *rand.Rand
	// isDurable is true if the nodes flush every write.
	isDurable bool
	// Acknowledged transactions of the producers and of the consume-transform-produce group.
	producerCommits, processorCommits atomic.Int64
	// The probe's last acknowledged log end offset and committed offset. They are checked after each outage,
	// while the history of the transactional clients is checked once at the end.
	probeEnd, probeCommit atomic.Int64
}

const probeName = "probe" // The name of the probe's topic and group.

func runOutages(t *testing.T, count int, properties ...string) (*txncheck.Result, error) {
	seed := cmp.Or(*seed, rand.Uint64())
	t.Logf("seed %d", seed)
	properties = append(properties,
		fmt.Sprint("broker.session.timeout.ms=", brokerSessionTimeout.Milliseconds()),
		"broker.heartbeat.interval.ms=500", "min.insync.replicas=2",
		"group.consumer.min.heartbeat.interval.ms=1000", "group.consumer.heartbeat.interval.ms=1000",
		"offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3", "auto.create.topics.enable=false",
		"log.roll.ms=20000", "log.cleaner.backoff.ms=1000") // Outages also interrupt rolls and compaction.
	o := &outageTest{
		cluster: newCluster(t, clusterOptions{
			nodes:         3,
			controllers:   3,
			replicas:      3,
			diskMegabytes: 4096,
		}, properties...),
		rng:       rand.New(rand.NewPCG(seed, 9)),
		isDurable: !slices.Contains(properties, brokerproc.NotDurable),
	}
	o.recoveryTimeout = 5 * time.Minute
	return txncheck.Run(t.Context(), txncheck.Config{
		Broker:              o.cluster,
		Replicas:            3,
		Seed:                seed,
		Duration:            24 * time.Hour, // InjectFaults ends the run.
		Steady:              true,           // Clients with short timeouts make no progress on a busy host.
		Producers:           6,
		Processors:          2,
		IdempotentProducers: 1,
		Burst:               5,
		InjectFaults:        func(ctx context.Context) error { return o.run(ctx, count) },
		OnCommit:            o.countCommit,
		TxnTimeout:          time.Minute,
		TxnTimeoutGrace:     2 * time.Minute,
		Log:                 t.Logf,
	})
}

func (o *outageTest) countCommit(clientID string) {
	switch {
	case strings.HasPrefix(clientID, "txn-"):
		o.producerCommits.Add(1)
	case strings.HasPrefix(clientID, "copy-"):
		o.processorCommits.Add(1)
	}
}

func (o *outageTest) run(ctx context.Context, count int) error {
	if _, err := o.admin.CreateTopic(ctx, 1, 3, nil, probeName); err != nil {
		return err
	}
	for i := 1; i <= count; i++ {
		// The group may have to rebalance after an outage, so not every outage waits for it.
		if err := o.cutPowerUnderLoad(ctx, i%10 == 1); err != nil {
			return fmt.Errorf("before outage %d: %w", i, err)
		}
		if err := o.restartAndVerify(ctx); err != nil {
			return fmt.Errorf("after outage %d: %w", i, err)
		}
		o.log("outage %d: %d producer and %d processor transactions, %d probe writes", i,
			o.producerCommits.Load(), o.processorCommits.Load(), o.probeEnd.Load())
	}
	return nil
}

// await calls check until it succeeds or reports a loss.
func (o *outageTest) await(ctx context.Context, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, o.recoveryTimeout)
	defer cancel()
	for ; ; time.Sleep(100 * time.Millisecond) {
		if err := check(ctx); err == nil || errors.Is(err, errAcknowledgedWriteLost) || ctx.Err() != nil {
			return err
		}
	}
}

func (o *outageTest) cutPowerUnderLoad(ctx context.Context, awaitProcessor bool) error {
	producer := o.producerCommits.Load()
	processor := o.processorCommits.Load()
	probe := o.probeCommit.Load()
	stopProbe, err := o.startProbe(ctx)
	if err != nil {
		return err
	}
	defer stopProbe()
	err = o.await(ctx, func(context.Context) error {
		if o.producerCommits.Load() < producer+3 || o.probeCommit.Load() == probe ||
			awaitProcessor && o.processorCommits.Load() == processor {
			return fmt.Errorf("too little progress: %d producer and %d processor transactions, %d probe commits",
				o.producerCommits.Load()-producer, o.processorCommits.Load()-processor, o.probeCommit.Load()-probe)
		}
		return nil
	})
	if err != nil {
		return err
	}
	time.Sleep(time.Duration(o.rng.IntN(500)) * time.Millisecond)
	// The processes stop first. An fdatasync that races with CutPower can succeed without persisting its
	// data, and a running node would acknowledge that write.
	for _, x := range o.nodes {
		err = errors.Join(err, x.Signal(syscall.SIGKILL))
	}
	return errors.Join(err, brokerproc.ForEachConcurrently(o.nodes, func(x *node) error {
		return errors.Join(x.disk.CutPower(), x.Kill())
	}))
}

// startProbe alternately produces a record and commits an offset, until stop is called.
func (o *outageTest) startProbe(ctx context.Context) (stop func(), err error) {
	client, err := kgo.NewClient(kgo.SeedBrokers(o.Seeds...), kgo.ProducerLinger(0), kgo.DisableIdempotentWrite(),
		kgo.MetadataMinAge(100*time.Millisecond))
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	var probe sync.WaitGroup
	probe.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
			r := &kgo.Record{Topic: probeName}
			if client.ProduceSync(ctx, r).FirstErr() != nil {
				continue
			}
			o.probeEnd.Store(r.Offset + 1)
			var offsets kadm.Offsets
			offsets.AddOffset(probeName, 0, r.Offset+1, -1)
			if kadm.NewClient(client).CommitAllOffsets(ctx, probeName, offsets) == nil {
				o.probeCommit.Store(r.Offset + 1)
			}
		}
	})
	return func() {
		cancel()
		client.Close()
		probe.Wait()
	}, nil
}

// restartAndVerify starts the nodes, and requires them to become healthy without any other action.
func (o *outageTest) restartAndVerify(ctx context.Context) error {
	for _, x := range o.nodes {
		x.disk.Remount()
	}
	if err := o.Run(); err != nil {
		return err
	}
	if err := o.await(ctx, o.checkProbe); err != nil {
		return err
	}
	if err := o.awaitFullISR(ctx); err != nil {
		return err
	}
	for _, x := range o.nodes {
		for _, pattern := range []string{"*.truncated.log", "*-stray"} {
			if files, _ := filepath.Glob(filepath.Join(x.dataDir(), pattern)); len(files) > 0 {
				return fmt.Errorf("node %d has set aside %v", x.id, files)
			}
		}
	}
	return o.await(ctx, func(ctx context.Context) error {
		if err := o.acknowledgeExpectedLosses(); err != nil {
			return err
		}
		if sample := o.checkHealth(ctx); sample.status != statusHealthy {
			return fmt.Errorf("the cluster is not healthy: %s", sample.output)
		}
		return nil
	})
}

// acknowledgeExpectedLosses deletes the loss reports of a cluster that is not durable. Its other partitions can lose
// records in an outage that the probe survives, and health is degraded until the reports are deleted.
func (o *outageTest) acknowledgeExpectedLosses() (err error) {
	if o.isDurable {
		return nil
	}
	for _, x := range o.nodes {
		reports, _ := filepath.Glob(filepath.Join(x.dataDir(), "*.lost"))
		for _, path := range reports {
			err = errors.Join(err, os.Remove(path))
		}
	}
	return err
}

func (o *outageTest) checkProbe(ctx context.Context) error {
	// A new client has no backoff or cached metadata from before the outage.
	client, err := kgo.NewClient(kgo.SeedBrokers(o.Seeds...), kgo.RequestRetries(0))
	if err != nil {
		return err
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	ends, err := admin.ListEndOffsets(ctx, probeName)
	if err = cmp.Or(err, ends.Error()); err != nil {
		return err
	}
	end, ok := ends.Lookup(probeName, 0)
	if !ok {
		return errors.New("the probe's topic is not listed")
	}
	commits, err := admin.FetchOffsets(ctx, probeName)
	if err = cmp.Or(err, commits.Error()); err != nil {
		return err
	}
	commit, _ := commits.Lookup(probeName, 0)
	if end.Offset < o.probeEnd.Load() || commit.At < o.probeCommit.Load() {
		return fmt.Errorf("%w: the log ends at %d, want %d; the committed offset is %d, want %d",
			errAcknowledgedWriteLost, end.Offset, o.probeEnd.Load(), commit.At, o.probeCommit.Load())
	}
	return nil
}
