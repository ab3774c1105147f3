package testcluster_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/testcluster"
	"minikafka/internal/testtier"
)

// The storage fault matrix (docs/operations/fault-model.md) follows Ganesan et al., "Redundancy Does
// Not Imply Fault Tolerance" (FAST 2017). Each cell starts three nodes, writes to four kinds of
// topics, stops node 1, damages one group of its files and starts it again.

var (
	matrixEvery = flag.Uint("matrix.every", 0,
		"run one in this many cells of the storage matrix; 0 runs the regression cells")
	matrixReport  = flag.String("matrix.report", "", "write the results of the storage matrix to this Markdown file")
	matrixTimeout = flag.Duration("matrix.timeout", time.Minute, "time limit of each step of a cell")
)

// regressionCells each failed once, or cover a mechanism that no other cell in this list covers.
var regressionCells = []string{
	"metadata/.checkpoint/last/flip-middle/follower/clean",
	"metadata/quorum-state/emptied/follower/crash",
	"partition/.log/first/deleted/follower/clean",
	"partition/.log/last/emptied/leader/crash",
	"partition/.log/middle/flip-start/leader/clean",
	"partition/.txnindex/last/deleted/leader/clean",
	"partition/leader-epoch-checkpoint/flip-end/leader/clean",
	"partition/partition.metadata/flip-middle/leader/clean",
	"root/log-start-offset-checkpoint/flip-end/leader/clean",
	"root/meta.properties/zeroed/follower/clean",
}

// victim is the node whose files are damaged.
const victim = 1

// outcome is the result of a cell.
type outcome string

const (
	outcomeCorrect outcome = "correct"
	// outcomeUnchanged means that the file does not exist in this scenario, or the damage left it as
	// it was.
	outcomeUnchanged outcome = "not applicable"
	// outcomeDiskFailed means that the node treated a read error as a failed disk and stopped. All
	// other checks passed after the disk was replaced.
	outcomeDiskFailed  outcome = "disk replaced"
	outcomeWrong       outcome = "wrong or lost records"
	outcomeUnavailable outcome = "unavailable"
	outcomeOperator    outcome = "needs an operator"
	outcomeSetupFailed outcome = "setup failed"
)

type cell struct {
	group      fileGroup
	damage     damage
	lastLeader bool // The victim stops after the other nodes. Otherwise they keep running.
	crash      bool
}

func (c cell) String() string {
	role, stop := "follower", "clean"
	if c.lastLeader {
		role = "leader"
	}
	if c.crash {
		stop = "crash"
	}
	return strings.Join([]string{string(c.group), c.damage.name, role, stop}, "/")
}

func (c cell) isSelected() bool {
	if *matrixEvery == 0 {
		return slices.Contains(regressionCells, c.String())
	}
	return uint(crc32.ChecksumIEEE([]byte(c.String())))%*matrixEvery == 0
}

func TestStorageFaultMatrix(t *testing.T) {
	testtier.Slow(t)
	testtier.NoRace(t)
	var mu sync.Mutex
	results := map[string]outcome{}
	cells := discoverCells(t)
	t.Cleanup(func() { writeReport(t, len(cells), results) })
	if *matrixEvery == 0 {
		require.Len(t, slices.DeleteFunc(slices.Clone(cells), func(c cell) bool { return !c.isSelected() }),
			len(regressionCells), "a regression cell is not in the matrix")
	}
	for _, c := range cells {
		if !c.isSelected() {
			continue
		}
		t.Run(strings.ReplaceAll(c.String(), "/", ","), func(t *testing.T) {
			t.Parallel()
			s := &scenario{t: t, cell: c, outcome: outcomeSetupFailed}
			defer func() {
				mu.Lock()
				defer mu.Unlock()
				results[c.String()] = s.outcome
			}()
			s.run()
		})
	}
}

// discoverCells lists the files of a stopped voter and a killed broker, and returns the full product.
func discoverCells(t *testing.T) (cells []cell) {
	t.Helper()
	groups := map[fileGroup][]string{}
	for _, c := range []cell{{group: "metadata/"}, {group: "observer/", crash: true}} {
		s := &scenario{t: t, cell: c}
		s.populate()
		s.stopVictim()
		maps.Copy(groups, listFiles(t, s.dir, c.group.isMetadata()))
		s.kill(2)
		s.kill(3)
	}
	for _, group := range slices.Sorted(maps.Keys(groups)) {
		for _, d := range damages {
			for i := range 4 {
				cells = append(cells, cell{group: group, damage: d, lastLeader: i&1 != 0, crash: i&2 != 0})
			}
		}
	}
	return cells
}

// scenario is the run of one cell.
type scenario struct {
	cell
	t       *testing.T
	cluster *testcluster.Cluster
	dir     string // The victim's directory.
	running map[int]bool
	stale   map[string][]byte // The victim's files halfway through the workload.
	// outcome is the result if the current step fails.
	outcome outcome

	// committed holds the values that a read_committed consumer may receive, by topic and offset.
	// required holds the offsets that it must receive: the others may be compacted or deleted.
	committed map[string]map[int64]string
	required  map[string]map[int64]bool
	sequence  int

	hasCommittedOffset bool
}

const (
	plainTopic     = "plain"
	compactedTopic = "compacted"
	txnTopic       = "txn"
	// trimmedTopic has a log start offset inside its second segment. Its name sorts last, so that a
	// flipped bit at the end of the log start offset checkpoint changes that offset.
	trimmedTopic    = "zz-trimmed"
	trimmedLogStart = 10
	consumerGroup   = "group"
	committedOffset = 7
)

var userTopics = []string{plainTopic, compactedTopic, txnTopic, trimmedTopic}

func (s *scenario) run() {
	s.populate()
	s.stopVictim()
	if !s.damageFiles() {
		s.outcome = outcomeUnchanged
		return
	}
	success := s.restart()
	s.checkRecords()
	s.outcome = outcomeOperator
	s.awaitFullISR()
	// The damaged node leads, and then only the nodes that have followed it remain.
	s.outcome = outcomeUnavailable
	s.electVictim()
	s.checkRecords()
	s.outcome = outcomeOperator
	s.awaitFullISR()
	s.kill(victim)
	s.checkRecords()
	s.outcome = success
}

func (s *scenario) context() context.Context {
	ctx, cancel := context.WithTimeout(s.t.Context(), *matrixTimeout)
	s.t.Cleanup(cancel)
	return ctx
}

// eventually retries step until it returns nil.
func (s *scenario) eventually(description string, step func(context.Context) error) {
	s.t.Helper()
	for ctx := s.context(); ; time.Sleep(100 * time.Millisecond) {
		err := step(ctx)
		if err == nil {
			return
		}
		require.NoError(s.t, ctx.Err(), "%s: %v", description, err)
	}
}

func (s *scenario) newClient(opts ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(s.cluster.Addrs()...), kgo.MetadataMinAge(50 * time.Millisecond), kgo.ProducerLinger(0),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.UnknownTopicRetries(-1),
		kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }),
	}, opts...)...)
	require.NoError(s.t, err)
	s.t.Cleanup(client.Close)
	return client
}

func (s *scenario) startCluster() {
	properties := []string{
		"min.insync.replicas=2", "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1",
		"transaction.state.log.min.isr=2", "log.cleaner.backoff.ms=100", "log.cleaner.dedupe.buffer.size=2000000",
		"metadata.log.max.record.bytes.between.snapshots=2048", "log.dir.failure.timeout.ms=20000",
	}
	// A dedicated controller lets the victim lead alone while the other brokers are down.
	if s.group.isMetadata() {
		s.cluster = testcluster.WithoutTasks().StartStaticQuorum(s.t, 3, properties...)
	} else {
		s.cluster = testcluster.WithoutTasks().StartWithDedicatedController(s.t, 3, properties...)
	}
	s.running = map[int]bool{1: true, 2: true, 3: true}
	s.dir = s.cluster.Node(victim).Dir
	s.t.Cleanup(func() {
		for id := range s.running {
			s.kill(id)
		}
	})
}

func (s *scenario) createTopics(client *kgo.Client) {
	s.committed = map[string]map[int64]string{}
	s.required = map[string]map[int64]bool{}
	req := kmsg.NewPtrCreateTopicsRequest()
	for _, name := range userTopics {
		s.committed[name] = map[int64]string{}
		s.required[name] = map[int64]bool{}
		configs := map[string]string{"segment.ms": "600000", "segment.bytes": "1048576", "retention.ms": "-1"}
		if name == compactedTopic {
			configs["cleanup.policy"] = "compact"
			configs["min.cleanable.dirty.ratio"] = "0.01"
		}
		topic := kmsg.CreateTopicsRequestTopic{
			Topic: name, NumPartitions: -1, ReplicationFactor: -1,
			ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{victim, 2, 3}}},
		}
		for key, value := range configs {
			topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
		}
		req.Topics = append(req.Topics, topic)
	}
	resp, err := req.RequestWith(s.context(), client)
	require.NoError(s.t, err)
	for _, topic := range resp.Topics {
		require.Zero(s.t, topic.ErrorCode, topic.Topic)
	}
}

// populate starts the cluster and writes four segments and two leader epochs to each user topic.
func (s *scenario) populate() {
	s.startCluster()
	client, txnClient := s.newClient(), s.newClient(kgo.TransactionalID("txn"))
	defer client.Close()
	defer txnClient.Close()
	admin := kadm.NewClient(client)
	s.createTopics(client)
	for segment := range 4 {
		// The timestamps exceed segment.ms, so each round rolls a segment.
		timestamp := time.Now().Add(time.Duration(segment) * 15 * time.Minute)
		for i := range 6 {
			s.write(client, timestamp, plainTopic, compactedTopic, trimmedTopic)
			if i == 2 && segment == 1 {
				s.awaitCheckpoints()
				s.stale = readFiles(s.dir)
				s.bumpLeaderEpochs(admin)
			}
		}
		for _, commit := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
			s.writeTransaction(txnClient, timestamp, commit)
		}
	}
	var offsets kadm.Offsets
	offsets.AddOffset(plainTopic, 0, committedOffset, -1)
	s.eventually("committing an offset", func(ctx context.Context) error {
		return admin.CommitAllOffsets(ctx, consumerGroup, offsets)
	})
	s.hasCommittedOffset = true
	offsets = nil
	offsets.AddOffset(trimmedTopic, 0, trimmedLogStart, -1)
	deleted, err := admin.DeleteRecords(s.context(), offsets)
	require.NoError(s.t, errors.Join(err, deleted.Error()))
	maps.DeleteFunc(s.required[trimmedTopic], func(offset int64, _ bool) bool { return offset < trimmedLogStart })
	s.awaitFullISR()
	s.eventually("compaction", func(context.Context) error {
		return s.checkCheckpoint("cleaner-offset-checkpoint", compactedTopic, 18)
	})
	s.awaitCheckpoints()
}

// bumpLeaderEpochs moves the leadership of the user topics away from the victim and back.
func (s *scenario) bumpLeaderEpochs(admin *kadm.Client) {
	for _, replicas := range [][]int32{{2, victim, 3}, {victim, 2, 3}} {
		var req kadm.AlterPartitionAssignmentsReq
		for _, topic := range userTopics {
			req.Assign(topic, 0, replicas)
		}
		resp, err := admin.AlterPartitionAssignments(s.context(), req)
		require.NoError(s.t, errors.Join(err, resp.Error()))
		s.electPreferred(admin, replicas[0])
	}
}

func (s *scenario) electPreferred(admin *kadm.Client, leader int32) {
	var partitions kadm.TopicsSet
	for _, topic := range userTopics {
		partitions.Add(topic, 0)
	}
	s.eventually("electing the preferred leader", func(ctx context.Context) error {
		if _, err := admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, partitions); err != nil {
			return err
		}
		return s.checkPartitions(ctx, userTopics, func(p kmsg.MetadataResponseTopicPartition) bool {
			return p.Leader == leader
		})
	})
}

func (s *scenario) electVictim() {
	client := s.newClient()
	defer client.Close()
	s.electPreferred(kadm.NewClient(client), victim)
}

// checkPartitions checks the victim's metadata of the topics, or of all topics if topics is nil.
func (s *scenario) checkPartitions(
	ctx context.Context, topics []string, wanted func(kmsg.MetadataResponseTopicPartition) bool,
) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(s.cluster.Node(victim).Addr))
	if err != nil {
		return err
	}
	defer client.Close()
	resp, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, client.SeedBrokers()[0])
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		if (topics == nil || slices.Contains(topics, *t.Topic)) && !wanted(t.Partitions[0]) {
			return fmt.Errorf("%s: %+v", *t.Topic, t.Partitions[0])
		}
	}
	return nil
}

func (s *scenario) awaitFullISR() {
	s.eventually("waiting for all replicas", func(ctx context.Context) error {
		return s.checkPartitions(ctx, nil, func(p kmsg.MetadataResponseTopicPartition) bool {
			return len(p.ISR) == 3 && len(p.OfflineReplicas) == 0
		})
	})
}

// awaitCheckpoints runs the periodic tasks until the victim has checkpointed the acknowledged
// records. Until then it has no evidence of them, which is a documented exception.
func (s *scenario) awaitCheckpoints() {
	s.eventually("checkpointing", func(context.Context) (err error) {
		if s.hasCommittedOffset {
			_, err = os.Stat(filepath.Join(s.dir, "__consumer_offsets-0", manifestName))
			err = errors.Join(err, s.checkCheckpoint("replication-offset-checkpoint", "__consumer_offsets", 1))
		}
		for _, topic := range userTopics {
			end := slices.Max(slices.Collect(maps.Keys(s.committed[topic]))) + 1
			if topic == txnTopic {
				end++ // The commit marker.
			}
			err = errors.Join(err, s.checkCheckpoint("replication-offset-checkpoint", topic, end))
		}
		if err != nil {
			s.cluster.Clock().Advance(5 * time.Second)
			time.Sleep(100 * time.Millisecond)
		}
		return err
	})
}

func (s *scenario) checkCheckpoint(file, topic string, offset int64) error {
	data, err := os.ReadFile(filepath.Join(s.dir, file))
	if err == nil && !strings.Contains(string(data), fmt.Sprintf("\n%s 0 %d\n", topic, offset)) {
		err = fmt.Errorf("%s lacks offset %d of %s: %q", file, offset, topic, data)
	}
	return err
}

func (s *scenario) newRecord(topic string, timestamp time.Time) *kgo.Record {
	s.sequence++
	r := &kgo.Record{Topic: topic, Timestamp: timestamp, Key: fmt.Append(nil, s.sequence)}
	r.Value = fmt.Appendf(nil, "%01500d", s.sequence)
	if topic == compactedTopic {
		switch len(s.committed[topic]) % 6 {
		case 1:
			r.Value = fmt.Appendf(nil, "%0600000d", s.sequence) // Keeps the cleaner from merging segments.
		case 2:
			r.Key = []byte("overwritten")
		}
	}
	return r
}

// write appends one record to each topic with acks=all.
func (s *scenario) write(client *kgo.Client, timestamp time.Time, topics ...string) {
	var records []*kgo.Record
	for _, topic := range topics {
		records = append(records, s.newRecord(topic, timestamp))
	}
	// A context does not interrupt an idempotent produce request.
	stop := context.AfterFunc(s.context(), client.Close)
	defer stop()
	require.NoError(s.t, client.ProduceSync(s.t.Context(), records...).FirstErr())
	for _, r := range records {
		s.recordCommitted(r)
	}
}

func (s *scenario) recordCommitted(r *kgo.Record) {
	if _, reused := s.committed[r.Topic][r.Offset]; reused {
		s.outcome = outcomeWrong
		s.t.Fatalf("%s: offset %d was acknowledged twice", r.Topic, r.Offset)
	}
	s.committed[r.Topic][r.Offset] = string(r.Value)
	if string(r.Key) != "overwritten" {
		s.required[r.Topic][r.Offset] = true
	}
}

func (s *scenario) writeTransaction(client *kgo.Client, timestamp time.Time, commit kgo.TransactionEndTry) {
	r := s.newRecord(txnTopic, timestamp)
	stop := context.AfterFunc(s.context(), client.Close)
	defer stop()
	require.NoError(s.t, client.BeginTransaction())
	require.NoError(s.t, client.ProduceSync(s.t.Context(), r).FirstErr())
	require.NoError(s.t, client.EndTransaction(s.context(), commit))
	if commit {
		s.recordCommitted(r)
	}
}

func (s *scenario) kill(id int) {
	s.cluster.KillNode(id)
	delete(s.running, id)
}

func (s *scenario) stop(id int) {
	s.cluster.StopNode(id)
	delete(s.running, id)
}

func (s *scenario) stopVictim() {
	switch {
	case s.lastLeader && s.group.isMetadata():
		s.stop(3)
		s.kill(2) // A controlled shutdown would need the quorum that it breaks.
	case s.lastLeader:
		s.stop(3)
		s.stop(2)
	}
	if s.crash {
		s.kill(victim)
	} else {
		s.stop(victim)
	}
}

// damageFiles applies the cell's damage and reports whether it had any effect.
func (s *scenario) damageFiles() (damaged bool) {
	for _, name := range listFiles(s.t, s.dir, s.group.isMetadata())[s.group] {
		path := filepath.Join(s.dir, name)
		if s.damage.name != damageReadError {
			damaged = s.damage.apply(s.t, path, s.stale[name]) || damaged
			continue
		}
		info, err := os.Stat(path)
		require.NoError(s.t, err)
		s.cluster.FailReads(victim, info)
		damaged = true
	}
	return damaged
}

// restart starts the stopped nodes, and returns the outcome of the cell if all checks pass.
func (s *scenario) restart() outcome {
	if s.lastLeader && s.group.isMetadata() {
		s.cluster.StartNodes(2, 3)
		s.running[2] = true
		s.running[3] = true
	}
	s.outcome = outcomeOperator
	success := outcomeCorrect
	if s.damage.name == damageReadError {
		success = s.startWithReadError()
	} else {
		require.NoError(s.t, s.cluster.TryStartNode(victim))
	}
	s.running[victim] = true
	for _, id := range []int{3, 2} {
		if !s.running[id] {
			s.cluster.StartNode(id)
			s.running[id] = true
		}
	}
	return success
}

// startWithReadError starts the victim and replaces its disk. A read error can stop the node at any
// later time, so the cell does not distinguish whether it has done so yet.
func (s *scenario) startWithReadError() outcome {
	if s.cluster.TryStartNode(victim) == nil {
		time.Sleep(time.Second) // Let the node load its logs and act on the error.
		s.cluster.KillNode(victim)
	}
	require.NoError(s.t, os.RemoveAll(s.dir))
	require.NoError(s.t, s.cluster.TryStartNode(victim))
	return outcomeDiskFailed
}

// checkRecords writes to each topic and reads it from the start, and checks the internal topics.
func (s *scenario) checkRecords() {
	s.outcome = outcomeUnavailable
	partitions := map[string]map[int32]kgo.Offset{}
	for _, topic := range userTopics {
		partitions[topic] = map[int32]kgo.Offset{0: kgo.NewOffset().AtStart()}
	}
	// The consumer starts first, so that it reads from the damaged node before any repair.
	client := s.newClient(kgo.ConsumePartitions(partitions), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.FetchMaxWait(200*time.Millisecond))
	defer client.Close()
	txnClient := s.newClient(kgo.TransactionalID("txn"))
	defer txnClient.Close()
	s.write(client, time.Now(), plainTopic, compactedTopic, trimmedTopic)
	s.eventually("loading the transaction coordinator", func(ctx context.Context) error {
		_, _, err := txnClient.ProducerID(ctx)
		return err
	})
	s.writeTransaction(txnClient, time.Now(), kgo.TryCommit)
	s.consumeAll(client)
	s.eventually("fetching the committed offset", func(ctx context.Context) error {
		offsets, err := kadm.NewClient(client).FetchOffsets(ctx, consumerGroup)
		if err = errors.Join(err, offsets.Error()); err != nil {
			return err
		}
		if offset, _ := offsets.Lookup(plainTopic, 0); offset.At != committedOffset {
			s.outcome = outcomeWrong
			s.t.Fatalf("the committed offset is %d, want %d", offset.At, committedOffset)
		}
		return nil
	})
}

// consumeAll fails if the consumer skips a required record or receives one that was not committed.
func (s *scenario) consumeAll(client *kgo.Client) {
	pending := map[string][]int64{}
	for topic, offsets := range s.required {
		pending[topic] = slices.Sorted(maps.Keys(offsets))
	}
	for ctx := s.context(); len(pending) > 0; {
		fetches := client.PollFetches(ctx)
		require.NoError(s.t, ctx.Err(), "unread offsets: %v", pending)
		for _, r := range fetches.Records() {
			next := pending[r.Topic]
			if len(next) == 0 {
				continue
			}
			if s.committed[r.Topic][r.Offset] != string(r.Value) || r.Offset > next[0] {
				s.outcome = outcomeWrong
				s.t.Fatalf("%s: received key %s at offset %d; the next required offset is %d",
					r.Topic, r.Key, r.Offset, next[0])
			}
			if r.Offset == next[0] {
				pending[r.Topic] = next[1:]
			}
		}
		maps.DeleteFunc(pending, func(_ string, offsets []int64) bool { return len(offsets) == 0 })
	}
}

// writeReport writes the number of cells by file group and outcome, and the cells that failed.
func writeReport(t *testing.T, total int, results map[string]outcome) {
	t.Helper()
	if *matrixReport == "" {
		return
	}
	counts := map[string]map[outcome]int{"**All**": {}}
	var failed strings.Builder
	for _, name := range slices.Sorted(maps.Keys(results)) {
		parts := strings.Split(name, "/")
		kind := parts[0] + " `" + parts[1] + "`"
		if counts[kind] == nil {
			counts[kind] = map[outcome]int{}
		}
		result := results[name]
		if result != outcomeCorrect && result != outcomeUnchanged && result != outcomeDiskFailed {
			fmt.Fprintf(&failed, "- `%s`: %s\n", name, result)
			result = "failed"
		}
		counts[kind][result]++
		counts["**All**"][result]++
	}
	report := fmt.Appendf(nil, "%d of %d cells ran.\n\n", len(results), total)
	report = append(report, "| File | Correct | Disk replaced | Not applicable | Failed |\n|---|--:|--:|--:|--:|\n"...)
	for _, kind := range slices.Sorted(maps.Keys(counts)) {
		n := counts[kind]
		report = fmt.Appendf(report, "| %s | %d | %d | %d | %d |\n",
			kind, n[outcomeCorrect], n[outcomeDiskFailed], n[outcomeUnchanged], n["failed"])
	}
	require.NoError(t, os.WriteFile(*matrixReport, fmt.Appendf(report, "\n%s", &failed), 0o600))
}
