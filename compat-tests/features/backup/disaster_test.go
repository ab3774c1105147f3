package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testtier"
)

const testTimeout = 3 * time.Minute

// site is one cluster.
type site struct {
	*brokerproc.Cluster
	t     *testing.T
	admin *kadm.Client
}

func startSite(t *testing.T, impl brokerproc.Implementation, n int) *site {
	t.Helper()
	replicas := min(n, 3)
	spec := brokerproc.CombinedNodes(impl, n,
		fmt.Sprint("default.replication.factor=", replicas), fmt.Sprint("min.insync.replicas=", (replicas+1)/2),
		"offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3", "auto.create.topics.enable=false",
		"log.cleaner.backoff.ms=200", "log.initial.task.delay.ms=0", "group.initial.rebalance.delay.ms=0",
		"log.flush.start.offset.checkpoint.interval.ms=500", brokerproc.FrequentScrubs,
		"minikafka.log.scrub.bytes.per.second=100000000")
	spec.NodeTimeout, spec.AwaitTimeout = testTimeout, testTimeout
	spec.ClientOptions = []kgo.Opt{
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MetadataMinAge(10 * time.Millisecond),
		kgo.UnknownTopicRetries(-1), kgo.ProducerLinger(0), kgo.FetchMaxWait(200 * time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }),
	}
	s := &site{Cluster: brokerproc.StartCluster(t, spec), t: t}
	s.admin = kadm.NewClient(s.Client())
	return s
}

// restartNode kills a random node, starts it again and waits until all replicas are in sync.
func (s *site) restartNode() {
	s.t.Helper()
	node := s.Nodes[rand.IntN(len(s.Nodes))]
	require.NoError(s.t, node.Kill())
	require.NoError(s.t, node.Run())
	s.AwaitUnfenced(s.Nodes...)
	s.Await("a full ISR", func(ctx context.Context) error { return brokerproc.CheckFullISR(ctx, s.admin) })
}

// command is a CLI command that runs in the background.
type command struct {
	kill   func() error
	output bytes.Buffer // Valid once done is closed.
	err    error
	done   chan struct{}
}

func (s *site) startCLI(args ...string) *command {
	s.t.Helper()
	cmd, c := s.CLI(args...), &command{done: make(chan struct{})}
	cmd.Stdout, cmd.Stderr = &c.output, &c.output
	require.NoError(s.t, cmd.Start())
	c.kill = cmd.Process.Kill
	go func() {
		defer close(c.done)
		c.err = cmd.Wait()
	}()
	return c
}

func (c *command) wait() error {
	if <-c.done; c.err != nil {
		return fmt.Errorf("%w:\n%s", c.err, &c.output)
	}
	return nil
}

// requireOnlyExpectedGaps requires that a command succeeds, or fails only because the copy of markerTopic has taken
// longer than its delete.retention.ms of 1 ms.
func requireOnlyExpectedGaps(t *testing.T, c *command) {
	t.Helper()
	err := c.wait()
	if err == nil {
		return
	}
	require.ErrorContains(t, err, "is in the state has-gaps")
	for line := range strings.Lines(c.output.String()) {
		if strings.HasPrefix(line, "warning: the backup has gaps: ") {
			require.Contains(t, line, "copying compacted partition "+markerTopic+"-")
		}
	}
}

func (s *site) mustRunCLI(args ...string) string {
	s.t.Helper()
	out, status := s.RunCLI(args...)
	require.Zero(s.t, status, "minikafka %s:\n%s", strings.Join(args, " "), out)
	return out
}

// size returns the size of the matching files. It skips those that are deleted meanwhile.
func size(dir string, match func(path string) bool) (total int64) {
	_ = filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() && match(path) {
			if info, err := entry.Info(); err == nil {
				total += info.Size()
			}
		}
		return nil
	})
	return total
}

func TestDisasterRestoresIntoClustersOfAnySize(t *testing.T) {
	checkDisaster(t, brokerproc.MiniKafka, testtier.Size{CI: 1, Endurance: 6}.Get(t))
}

func TestDisasterOfApacheKafkaRestoresIntoClustersOfAnySize(t *testing.T) {
	prereq.Need(t, prereq.Kafka)
	checkDisaster(t, brokerproc.ApacheKafka, testtier.Size{CI: 1, Endurance: 2}.Get(t))
}

// checkDisaster backs up a cluster of the source implementation. kills is the number of backups,
// and of restore attempts, during which a broker is killed.
func checkDisaster(t *testing.T, source brokerproc.Implementation, kills int) {
	url := t.TempDir()
	l, g, bytes := backUpAndErase(t, source, url, kills)
	for _, n := range []int{1, 5} {
		t.Run(fmt.Sprint(n, "-nodes"), func(t *testing.T) {
			s := startSite(t, brokerproc.MiniKafka, n)
			consumer := s.restoreUnderKills(url, bytes, kills)
			s.restartNode()
			v := s.produceAndRead()
			require.NoError(t, l.check(g, v))
			t.Logf("%d guaranteed and %d visible records", len(g.committed), len(v.records))

			// The group joined during the restore, and receives everything above its offsets.
			want := slices.DeleteFunc(slices.Clone(v.records), func(r record) bool {
				return r.topic != transactionalTopic || r.offset < v.positions[r.topicPartition]
			})
			require.NotEmpty(t, want, "the group had no lag")
			got := s.pollUntilNew(consumer, transactionalTopic)
			require.Equal(t, sortedIDs(want), slices.Compact(sortedIDs(got)))

			for _, node := range s.Nodes[:min(n, 2)] {
				node.AwaitScrubbedAndHealthy(t)
			}
			for _, node := range s.Nodes {
				require.Empty(t, node.StorageRepairs())
			}
			// The checker notices if the restored cluster lacks its last guaranteed record.
			last := g.committed[len(g.committed)-1]
			v.records = slices.DeleteFunc(v.records, func(r record) bool {
				return r.topicPartition == last.topicPartition && r.offset >= last.offset
			})
			require.ErrorContains(t, l.check(g, v), "committed record is missing")
		})
	}
}

func sortedIDs(records []record) (ids []string) {
	for _, r := range records {
		ids = append(ids, r.id)
	}
	slices.Sort(ids)
	return ids
}

// backUpAndErase backs up three nodes under load and kills, and deletes their disks. It returns the guarantee of the
// last backup and the size of one replica of its topics.
func backUpAndErase(t *testing.T, impl brokerproc.Implementation, url string, kills int) (*ledger, guarantee, int64) {
	s, l := startSite(t, impl, 3), newLedger()
	s.createTopic(transactionalTopic, nil)
	s.createTopic(idempotentTopic, nil)
	compaction := map[string]*string{
		"cleanup.policy": new("compact"), "segment.ms": new("300"), "min.cleanable.dirty.ratio": new("0.01"),
	}
	s.createTopic(compactedTopic, compaction)
	compaction["delete.retention.ms"] = new("1")
	s.createTopic(markerTopic, compaction)
	stop := s.startLoad(l)
	s.awaitCommits(l, 600)
	starts := s.deleteOldRecords(l)
	s.awaitCompaction()

	logBytes := func() int64 { return size(s.Nodes[0].Dir, isTopicSegment) }
	var g guarantee
	for range kills {
		g = l.guarantee(starts)
		backup := s.startCLI("backup", "create", "--url", url, "--rate", fmt.Sprint(logBytes()/2))
		time.Sleep(rand.N(500 * time.Millisecond)) // Any moment is valid.
		s.restartNode()
		requireOnlyExpectedGaps(t, backup)
		s.awaitCommits(l, 100)
	}
	require.Len(t, g.positions, partitions)
	if impl == brokerproc.ApacheKafka {
		out, status := s.RunCLI("backup", "restore", "latest", "--url", url, "--topic", compactedTopic, "--as", "copy")
		require.NotZero(t, status)
		require.Contains(t, out, "the cluster does not support restores")
	}
	bytes := logBytes()
	require.NoError(t, s.Kill())
	stop()
	for _, node := range s.Nodes {
		require.NoError(t, node.Erase())
	}
	return l, g, bytes
}

// isTopicSegment reports whether a file is a segment of a topic that is not compacted.
func isTopicSegment(path string) bool {
	dir := filepath.Base(filepath.Dir(path))
	return strings.HasSuffix(path, ".log") &&
		(strings.HasPrefix(dir, transactionalTopic+"-") || strings.HasPrefix(dir, idempotentTopic+"-"))
}

func (s *site) createTopic(topic string, configs map[string]*string) {
	s.Await("the creation of "+topic, func(ctx context.Context) error {
		_, err := s.admin.CreateTopic(ctx, partitions, -1, configs, topic)
		if !errors.Is(err, kerr.TopicAlreadyExists) {
			return err
		}
		return nil
	})
}

func (s *site) awaitCommits(l *ledger, n int) {
	s.t.Helper()
	want := len(l.guarantee(nil).committed) + n
	for got := want - n; got < want; { // Only a stall is a failure, whatever the speed of the machine.
		s.Await("the load to progress", func(context.Context) error {
			before := got
			if got = len(l.guarantee(nil).committed); got == before {
				return fmt.Errorf("%d of %d records are committed", got, want)
			}
			return nil
		})
	}
}

// deleteOldRecords moves the log start offsets of two partitions, one of them into a transaction's batch, once the
// group has passed them.
func (s *site) deleteOldRecords(l *ledger) map[topicPartition]int64 {
	starts := map[topicPartition]int64{{idempotentTopic, 0}: 5}
	s.Await("the group to progress", func(context.Context) error {
		g := l.guarantee(nil)
		for _, r := range g.committed {
			if r.topicPartition == (topicPartition{transactionalTopic, 0}) &&
				r.offset+1 < g.positions[r.topicPartition] &&
				len(g.positions) == partitions {
				starts[r.topicPartition] = r.offset + 1
				return nil
			}
		}
		return fmt.Errorf("its offsets are %v", g.positions)
	})
	var offsets kadm.Offsets
	for tp, offset := range starts {
		offsets.AddOffset(tp.topic, tp.partition, offset, -1)
	}
	s.Await("the deletion of records", func(ctx context.Context) error {
		resp, err := s.admin.DeleteRecords(ctx, offsets)
		return errors.Join(err, resp.Error())
	})
	// A kill could undo the deletion until it is checkpointed.
	for _, node := range s.Nodes {
		s.Await("the checkpoint of the log start offsets", func(context.Context) error {
			data, err := os.ReadFile(filepath.Join(node.Dir, "data", "log-start-offset-checkpoint"))
			for tp, offset := range starts {
				if err == nil && !strings.Contains(string(data), fmt.Sprintln(tp.topic, tp.partition, offset)) {
					err = fmt.Errorf("node %d has %q", node.ID, data)
				}
			}
			return err
		})
	}
	return starts
}

// awaitCompaction waits until the first offsets of a compacted partition have a gap.
func (s *site) awaitCompaction() {
	s.Await("compaction", func(ctx context.Context) error {
		consumer := s.Client(kgo.KeepControlRecords(),
			kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{compactedTopic: {0: kgo.NewOffset().AtStart()}}))
		defer consumer.Close()
		for i, r := range consumer.PollFetches(ctx).Records() {
			if r.Offset > int64(i) {
				return nil
			}
		}
		return errors.New("no record was removed")
	})
}

// restoreUnderKills restores the latest backup. It kills a broker during each attempt, and the command during all
// but the last. It returns a member of the group that has joined after the first attempt.
func (s *site) restoreUnderKills(url string, bytes int64, kills int) (consumer *kgo.Client) {
	requireOnlyExpectedGaps(s.t, s.startCLI("backup", "verify", "latest", "--url", url))
	s.mustRunCLI("backup", "restore", "latest", "--url", url, "--dry-run")
	restored := func() (total int64) {
		for _, node := range s.Nodes {
			total += size(node.Dir, isTopicSegment)
		}
		return total
	}
	start := func(duration time.Duration) *command {
		before := restored()
		c := s.startCLI("backup", "restore", "latest", "--url", url, "--rate",
			fmt.Sprint(bytes/int64(duration.Seconds())))
		s.Await("the restore to progress", func(context.Context) error {
			if restored() >= before+bytes/100 {
				return nil
			}
			select {
			case <-c.done:
				require.Fail(s.t, "the restore has ended early", "%v\n%s", c.err, &c.output)
			default:
			}
			return errors.New("no batch has arrived")
		})
		return c
	}
	for range kills {
		c := start(time.Duration(kills) * 30 * time.Second)
		node := s.Nodes[rand.IntN(len(s.Nodes))]
		require.NoError(s.t, node.Kill())
		require.NoError(s.t, c.kill())
		require.Error(s.t, c.wait())
		require.NoError(s.t, node.Run())
		s.AwaitUnfenced(s.Nodes...)
		s.Await("topic show to explain the incomplete restore", func(context.Context) error {
			out, _ := s.RunCLI("topic", "show", transactionalTopic)
			if !strings.Contains(out, "minikafka backup restore") {
				return errors.New(out)
			}
			return nil
		})
		if consumer == nil {
			consumer = s.Client(kgo.ConsumerGroup(group), kgo.ConsumeTopics(transactionalTopic),
				kgo.DisableAutoCommit(),
				kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()))
		}
	}
	c := start(4 * time.Second)
	s.restartNode()
	require.NoError(s.t, c.wait())
	return consumer
}

const newIDPrefix = "new."

// produceAndRead writes to each partition with new idempotent producers and a new transaction, checks that all of
// these records are visible, and returns the others.
func (s *site) produceAndRead() view {
	ctx, cancel := context.WithTimeout(s.t.Context(), testTimeout)
	defer cancel()
	var produced []record
	for i, opts := range [][]kgo.Opt{nil, nil, nil, nil, {kgo.TransactionalID("transactions0")}} {
		var records []*kgo.Record
		for _, topic := range allTopics() {
			for p := range int32(partitions) {
				r := newRecord(topic, p, fmt.Sprint(newIDPrefix, i, topic, p))
				r.Key, records = r.Headers[0].Value, append(records, r)
			}
		}
		producer := s.Client(opts...)
		if opts != nil {
			require.NoError(s.t, producer.BeginTransaction())
		}
		require.NoError(s.t, producer.ProduceSync(ctx, records...).FirstErr())
		if opts != nil {
			require.NoError(s.t, producer.EndTransaction(ctx, kgo.TryCommit))
		}
		produced = append(produced, describeRecords(records...)...)
	}
	consumer := s.Client(kgo.ConsumeTopics(allTopics()...), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	v := view{positions: map[topicPartition]int64{}}
	var received []record
	for len(received) < len(produced) {
		fetches := consumer.PollFetches(ctx)
		require.NoError(s.t, ctx.Err(), "received %d of %d new records", len(received), len(produced))
		for _, r := range describeRecords(fetches.Records()...) {
			if strings.HasPrefix(r.id, newIDPrefix) {
				received = append(received, r)
			} else {
				v.records = append(v.records, r)
			}
		}
	}
	require.ElementsMatch(s.t, produced, received)
	s.Await("the group's offsets", func(ctx context.Context) error {
		offsets, err := s.admin.FetchOffsets(ctx, group)
		offsets.Each(func(o kadm.OffsetResponse) { v.positions[topicPartition{o.Topic, o.Partition}] = o.At })
		return errors.Join(err, offsets.Error())
	})
	return v
}

// pollUntilNew returns the restored records that consumer receives before a new record in each partition of topic.
func (s *site) pollUntilNew(consumer *kgo.Client, topic string) (records []record) {
	ctx, cancel := context.WithTimeout(s.t.Context(), testTimeout)
	defer cancel()
	for ended := map[int32]bool{}; len(ended) < partitions; {
		fetches := consumer.PollFetches(ctx)
		require.NoError(s.t, ctx.Err(), "the group has not reached the end of %s", topic)
		for _, r := range describeRecords(fetches.Records()...) {
			if strings.HasPrefix(r.id, newIDPrefix) {
				ended[r.partition] = true
			} else {
				records = append(records, r)
			}
		}
	}
	return records
}
