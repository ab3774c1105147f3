package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
)

// The source is killed with an open transaction and with records that were not copied. The
// destination takes over, and the old source then rejoins as a mirror and is promoted.
func TestFailbackSavesExactlyTheUncopiedTail(t *testing.T) {
	if !isolate(t) {
		return
	}
	east, west := startSite(t, 1), startSite(t, 1)
	east.createTopic("orders", 2)
	copied, tail, afterFailover := numbered("copied", 10_000), numbered("tail", 3), numbered("west", 5)
	east.produce("orders", copied...)
	east.commitOffset("billing", "orders", 7)

	west.mirror("create", mirrorName, "--from", east.Addr())
	west.awaitCommittedOffset("billing", "orders", 7)
	west.requireReadOnly("orders")
	east.beginTransaction("open", "orders", "uncommitted")
	awaitCopy(east, west, "orders")

	west.kill()
	east.produce("orders", tail...)
	east.kill()
	west.start()
	west.mirror("failover", mirrorName)
	west.produce("orders", afterFailover...)
	require.Equal(t, slices.Concat(copied, afterFailover), valuesOf(west.read("orders", readCommitted)))

	east.start()
	saveDir := t.TempDir()
	east.mirror("failback", mirrorName, "--from", west.Addr(), "--save", saveDir)
	require.Equal(t, tail, savedValues(t, saveDir))
	awaitCopy(west, east, "orders")
	east.awaitMetric("minikafka_mirror_bytes_total", 1, 1000) // Only the difference is transferred.

	east.mirror("promote", mirrorName)
	west.requireReadOnly("orders")
	east.produce("orders", "east")
}

// Both clusters assign producer ID 0 to their first producer, and the source has the higher leader
// epoch. Copying either unchanged would lose records or stall consumers after the failover.
func TestFailoverWithOpenTransactionAndCollidingIDs(t *testing.T) {
	if !isolate(t) {
		return
	}
	source, destination := startSource(t, 1), startSite(t, 1)
	source.createTopic("orders", 1)
	source.produce("orders", "first")
	requireProducerID(source, "orders", 0, 0)
	for range 3 {
		require.NoError(t, source.Nodes[0].Stop())
		source.start()
	}
	source.produce("orders", numbered("consumed", 20)...)
	groups := newConsumerGroups(t, "orders")
	groups.start(source)
	groups.awaitValues(valuesOf(source.read("orders", readCommitted)))
	destination.mirror("create", mirrorName, "--from", source.Addr())
	for _, g := range groups {
		destination.awaitCommittedOffset(g.name, "orders", 21)
	}
	groups.stop()
	source.produce("orders", numbered("unconsumed", 5)...)
	source.beginTransaction("open", "orders", "uncommitted")
	awaitCopy(source, destination, "orders")
	want := append(valuesOf(source.read("orders", readCommitted)), "new")
	sourceEpoch := leaderEpoch(source, "orders")
	source.kill()

	destination.mirror("failover", mirrorName, "--dry-run")
	start := time.Now()
	destination.mirror("failover", mirrorName)
	destination.produce("orders", "new")
	t.Logf("writable %v after the start of the failover", time.Since(start))
	destination.mirror("failover", mirrorName)
	require.Greater(t, sourceEpoch, leaderEpoch(destination, "orders"))
	records := destination.read("orders", readCommitted)
	require.Equal(t, want, valuesOf(records))
	requireProducerID(destination, "orders", records[len(records)-1].offset, 0)

	groups.start(destination)
	groups.awaitValues(want)
	groups.stop()
	for _, g := range groups {
		require.Equal(t, want, g.values(), "group %s must receive each record once", g.name)
	}

	t.Log("Apache Kafka opens the data directory")
	require.NoError(t, destination.Nodes[0].Stop())
	destination.Nodes[0].Implementation = brokerproc.ApacheKafka
	destination.start()
	require.NoError(t, compareRecords(records, destination.read("orders", readCommitted)))
}

func leaderEpoch(s *site, topic string) int32 {
	described, err := s.describeTopic(s.t.Context(), topic)
	require.NoError(s.t, err)
	return described.Partitions[0].LeaderEpoch
}

// requireProducerID checks the producer ID of a record in partition 0.
func requireProducerID(s *site, topic string, offset, want int64) {
	s.t.Helper()
	client := s.Client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().At(offset)}}))
	defer client.Close()
	ctx, cancel := context.WithTimeout(s.t.Context(), testTimeout)
	defer cancel()
	fetches := client.PollRecords(ctx, 1)
	require.NoError(s.t, fetches.Err())
	require.Equal(s.t, want, fetches.Records()[0].ProducerID)
}

// A pipeline's output topic is copied later than its input topic. The pipeline's offset must not
// advance on the destination past input whose output is missing there.
func TestPipelineSkipsNoInputAfterFailover(t *testing.T) {
	if !isolate(t) {
		return
	}
	source := startSource(t, 1)
	source.createTopic("input", 1)
	source.createTopic("output", 1)
	input := numbered("order", 20)
	process := func(s *site, end int64) {
		s.produce("output", input[s.committedOffsets("pipeline", "input")[0]:end]...)
		s.commitOffset("pipeline", "input", end)
	}
	source.produce("input", input...)
	process(source, 5)
	destination := startMirror(source, "input", "output")
	destination.awaitRPO(time.Minute) // The initial copy of both topics is complete.
	destination.awaitCommittedOffset("pipeline", "input", 5)

	destination.mirror("pause", mirrorName, "--topic", "output")
	process(source, 15)
	eventually(t, func(context.Context) error {
		// A stalled sync task also lets the RPO grow, before it has named the cause.
		d := destination.describe()
		if d.RPOSeconds == nil || *d.RPOSeconds < 5 || !strings.Contains(d.BlockedBy, "output") {
			return fmt.Errorf("the paused topic does not block the checkpoint: %+v", d)
		}
		return nil
	})
	source.kill()
	destination.mirror("failover", mirrorName)
	process(destination, 20)
	require.Equal(t, input, valuesOf(destination.read("output", readCommitted)))
}

func TestPromoteAndReverseUnderLoadLosesNothing(t *testing.T) {
	if !isolate(t) {
		return
	}
	sites := []*site{startSite(t, 3), startSite(t, 3)}
	sites[0].createTopic("orders", 3)
	sites[1].mirror("create", mirrorName, "--from", sites[0].Addr())
	sites[1].awaitRPO(time.Minute)

	var acked valueSet
	ctx, stop := context.WithCancel(t.Context())
	var producers sync.WaitGroup
	defer producers.Wait()
	defer stop()
	for partition := range int32(3) {
		producers.Go(func() { produceToWritableSite(ctx, sites, partition, &acked) })
	}
	for round := 1; round <= 10; round++ {
		acked.awaitMore(t, 100)
		start := time.Now()
		sites[round%2].mirror("promote", mirrorName, "--reverse", "--wait", "1m")
		t.Logf("round %d took %v", round, time.Since(start))
	}
	acked.awaitMore(t, 100)
	stop()
	producers.Wait()
	awaitCopy(sites[0], sites[1], "orders")
	stored := valuesOf(sites[0].read("orders", readCommitted))
	require.NoError(t, checkContains(stored, acked.values()))
	requireNoDuplicates(t, stored)
	t.Logf("%d acknowledged records", len(acked.values()))
}

// produceToWritableSite writes to one site until it rejects a record, and then restarts the
// producer on the other site, as an application does during a switchover.
func produceToWritableSite(ctx context.Context, sites []*site, partition int32, acked *valueSet) {
	for attempt := 0; ctx.Err() == nil; attempt++ {
		s := sites[attempt%2]
		client := s.Client()
		for i := 0; ctx.Err() == nil; i++ {
			values := numbered(fmt.Sprint(partition, "-", attempt, "-", i), 5)
			if err := tryProduce(ctx, client, "orders", partition, values...); err != nil {
				if ctx.Err() == nil && !errors.Is(err, kerr.PolicyViolation) {
					s.t.Errorf("unexpected produce error: %v", err)
				}
				break
			}
			acked.add(values...)
			time.Sleep(loadInterval)
		}
		client.Close()
		time.Sleep(pollInterval)
	}
}

// Apache Kafka cannot freeze a topic, so promote relies on its producers having stopped.
func TestPromoteCopiesFinalRecordsAndOffsets(t *testing.T) {
	if !isolate(t) {
		return
	}
	source := startSource(t, 1)
	source.createTopic("orders", 1)
	destination := startMirror(source, "orders")
	values := numbered("order", 100)
	source.produce("orders", values...)
	source.commitOffset("billing", "orders", 42)
	destination.mirror("promote", mirrorName, "--dry-run")
	destination.requireReadOnly("orders")
	destination.mirror("promote", mirrorName)
	require.Equal(t, values, valuesOf(destination.read("orders", readCommitted)))
	require.EqualValues(t, 42, destination.committedOffsets("billing", "orders")[0])
	destination.produce("orders", "new")
	destination.mirror("delete", mirrorName)
}

func TestFailoverFreezesRunningSourceOrStops(t *testing.T) {
	if !isolate(t) {
		return
	}
	source := startSource(t, 1)
	source.createTopic("orders", 1)
	source.produce("orders", "copied")
	destination := startMirror(source, "orders")
	if kafkaSource {
		out, status := destination.RunCLI("mirror", "failover", mirrorName)
		require.NotZero(t, status)
		require.Contains(t, out, "it is not Mini Kafka")
		destination.requireReadOnly("orders")
		destination.mirror("failover", mirrorName, "--allow-data-loss")
	} else {
		destination.mirror("failover", mirrorName)
		source.requireReadOnly("orders")
	}
	destination.produce("orders", "new")
}

// Each command is killed after increasing delays until one run completes.
func TestInterruptedSwitchoverCanBeRerun(t *testing.T) {
	if !isolate(t) {
		return
	}
	east := startSite(t, 1)
	east.createTopic("orders", 8)
	east.produce("orders", "copied")
	west := startMirror(east, "orders")
	runWithKills := func(s *site, args ...string) {
		for delay := 10 * time.Millisecond; ; delay += delay / 5 {
			cmd := s.CLI(append([]string{"mirror"}, args...)...)
			var out syncBuffer
			cmd.Stdout, cmd.Stderr = &out, &out
			require.NoError(t, cmd.Start())
			timer := time.AfterFunc(delay, func() { _ = cmd.Process.Kill() })
			err := cmd.Wait()
			timer.Stop()
			if cmd.ProcessState.Exited() {
				require.NoError(t, err, "mirror %v after a kill:\n%s", args, out.String())
				return
			}
			require.Less(t, delay, testTimeout, out.String())
		}
	}
	runWithKills(west, "failover", mirrorName)
	east.requireReadOnly("orders")
	east.mirror("unfreeze", "--topic", "orders")
	tail := numbered("tail", 1000)
	east.produce("orders", tail...)
	west.produce("orders", "west")
	saveDir := t.TempDir()
	runWithKills(east, "failback", mirrorName, "--from", west.Addr(), "--save", saveDir)
	require.NoError(t, checkContains(savedValues(t, saveDir), tail))
	runWithKills(east, "promote", mirrorName, "--reverse")
	east.produce("orders", "east")
	awaitCopy(east, west, "orders")
	require.Equal(t, []string{"copied", "west", "east"}, valuesOf(west.read("orders", readCommitted)))
}
