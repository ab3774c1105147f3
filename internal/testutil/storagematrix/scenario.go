package storagematrix

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/spec/topics"
)

// victim is the node whose files are damaged, unless those of all nodes are.
const victim = 1

// scenario is the run of one cell.
type scenario struct {
	cell
	t       *testing.T
	opts    *Options
	cluster Cluster
	// stale holds an earlier version of each node's files, by relative path.
	stale map[int]map[string][]byte
	// withoutSelfRepair sets minikafka.self.repair.enable=false.
	withoutSelfRepair bool
	// outcome is the result if the current step fails.
	outcome outcome

	// committed holds the values that a read_committed consumer may receive, by topic and offset.
	// required holds the offsets that it must receive: the others may be compacted or deleted.
	committed map[string]map[int64]string
	required  map[string]map[int64]bool
	sequence  int
	// groups, producers and schemas hold the acknowledged contents of the internal topics.
	groups    []string
	producers map[string]producer
	schemas   map[string]int32 // IDs by subject.
	// missing counts the records, offsets, transactional IDs and schemas that clients did not get after a shared fault.
	missing int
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
	transactionalID = "txn"
	committedOffset = 7
)

func userTopics() []string { return []string{plainTopic, compactedTopic, txnTopic, trimmedTopic} }

func (s *scenario) run() {
	s.populate()
	s.stopNodes()
	if !s.damageFiles() {
		s.outcome = outcomeUnchanged
		return
	}
	if s.role == roleAll {
		s.outcome = s.observeSharedFault()
		return
	}
	s.restart()
	s.checkRecords(plainTopic, compactedTopic) // trimmedTopic stays idle until the victim has led it.
	s.awaitEndOffsets()
	s.outcome = outcomeOperator
	s.awaitFullISR()
	// The damaged node leads, and then only the nodes that have followed it remain.
	s.outcome = outcomeUnavailable
	s.electPreferred(victim)
	s.awaitEndOffsets()
	s.checkRecords(plainTopic, compactedTopic, trimmedTopic)
	s.outcome = outcomeOperator
	s.awaitFullISR()
	s.eventually("waiting for a healthy cluster", s.checkHealthy)
	s.cluster.Kill(victim)
	s.awaitEndOffsets()
	s.checkRecords(plainTopic, compactedTopic, trimmedTopic)
	s.outcome = outcomeCorrect
}

func (s *scenario) context() context.Context {
	ctx, cancel := context.WithTimeout(s.t.Context(), s.opts.stepTimeout())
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
	var seeds []string
	for _, id := range s.nodes {
		seeds = append(seeds, s.cluster.Addr(id))
	}
	client, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(seeds...), kgo.MetadataMinAge(50 * time.Millisecond), kgo.ProducerLinger(0),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.UnknownTopicRetries(-1),
		kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }),
		kgo.RequestRetries(300), // The default of 20 would give a coordinator only 2 s to move.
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
		"log.roll.ms=1", "log.cleaner.min.cleanable.ratio=1", // See populateInternalTopics and compact.
		// A retention check would delete the first segment of trimmedTopic in some runs only, and the same cell
		// would then damage different records. RunPeriodicTasks can advance the clock by minutes.
		"log.initial.task.delay.ms=86400000",
		"minikafka.schema.registry.listeners=127.0.0.1:0",
		fmt.Sprint("minikafka.self.repair.enable=", !s.withoutSelfRepair),
	}
	if s.opts.NeverFlush {
		properties = append(properties, "log.flush.interval.messages="+config.NeverFlush)
	}
	// A dedicated controller lets the victim lead alone while the other brokers are down.
	s.cluster = s.opts.StartCluster(s.t, s.group.isMetadata(), properties)
	s.t.Cleanup(s.killAll)
}

func (s *scenario) createTopics(client *kgo.Client, names ...string) {
	req := kmsg.NewPtrCreateTopicsRequest()
	for _, name := range names {
		s.committed[name] = map[int64]string{}
		s.required[name] = map[int64]bool{}
		configs := map[string]string{"segment.ms": "600000", "segment.bytes": "1048576", "retention.ms": "-1"}
		if name == compactedTopic {
			configs["cleanup.policy"] = "compact"
		}
		replicas := []int32{victim, 2, 3}[:len(s.nodes)]
		topic := kmsg.CreateTopicsRequestTopic{
			Topic: name, NumPartitions: -1, ReplicationFactor: -1,
			ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: replicas}},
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
	client := s.newClient()
	txnClient := s.newClient(kgo.TransactionalID(transactionalID))
	defer client.Close()
	defer txnClient.Close()
	admin := kadm.NewClient(client)
	s.createTopics(client, plainTopic)
	s.populateInternalTopics(client)
	// A broker that has these topics also has the final configs of the internal topics.
	s.createTopics(client, compactedTopic, txnTopic, trimmedTopic)
	for segment := range 4 {
		// The timestamps exceed segment.ms, so each round rolls a segment.
		timestamp := time.Now().Add(time.Duration(segment) * 15 * time.Minute)
		for i := range 6 {
			s.write(client, timestamp, plainTopic, compactedTopic, trimmedTopic)
			if i == 2 && segment == 1 {
				s.awaitCheckpoints()
				s.saveStaleFiles(admin)
				s.bumpLeaderEpochs(admin)
			}
		}
		for _, commit := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
			s.writeTransaction(txnClient, timestamp, commit)
		}
	}
	s.saveStaleFiles(admin)
	s.write(client, time.Now(), plainTopic, compactedTopic, trimmedTopic)
	s.commitOffset(admin, consumerGroup)
	var offsets kadm.Offsets
	offsets.AddOffset(trimmedTopic, 0, trimmedLogStart, -1)
	deleted, err := admin.DeleteRecords(s.context(), offsets)
	require.NoError(s.t, errors.Join(err, deleted.Error()))
	maps.DeleteFunc(s.required[trimmedTopic], func(offset int64, _ bool) bool { return offset < trimmedLogStart })
	s.awaitFullISR()
	s.compact(admin)
	s.awaitCheckpoints()
}

func (s *scenario) setTopicConfig(admin *kadm.Client, topic, name, value string) {
	s.eventually("setting "+name, func(ctx context.Context) error {
		resp, err := admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: name, Value: &value}}, topic)
		if err != nil {
			return err
		}
		return resp[0].Err
	})
}

// compact runs one compaction pass. A pass after each roll would be the largest cost of a cell.
func (s *scenario) compact(admin *kadm.Client) {
	s.setTopicConfig(admin, compactedTopic, "min.cleanable.dirty.ratio", "0.01")
	s.eventually("compaction", func(context.Context) (err error) {
		for _, id := range s.damagedNodes() {
			err = errors.Join(err, s.checkCheckpoint(id, "cleaner-offset-checkpoint", compactedTopic, 18))
		}
		return err
	})
}

func (s *scenario) damagedNodes() []int {
	if s.role == roleAll {
		return s.nodes
	}
	return []int{victim}
}

// saveStaleFiles records the current version of the files that have no stale version yet.
func (s *scenario) saveStaleFiles(admin *kadm.Client) {
	if s.damage.name != "stale" {
		return
	}
	// Otherwise the same cell would lose a commit marker in some runs only.
	s.awaitTransactionMarkers(admin)
	for _, id := range s.damagedNodes() {
		files := readFiles(s.cluster.Dir(id))
		maps.Copy(files, s.stale[id])
		s.stale[id] = files
	}
}

// awaitTransactionMarkers waits until txnTopic has no open transaction. EndTxn responds before the marker is written.
func (s *scenario) awaitTransactionMarkers(admin *kadm.Client) {
	s.eventually("writing the transaction markers", func(ctx context.Context) error {
		stable, stableErr := admin.ListCommittedOffsets(ctx, txnTopic)
		end, endErr := admin.ListEndOffsets(ctx, txnTopic)
		if err := errors.Join(stableErr, stable.Error(), endErr, end.Error()); err != nil {
			return err
		}
		lastStableOffset, endOffset := stable[txnTopic][0].Offset, end[txnTopic][0].Offset
		if lastStableOffset < endOffset {
			return fmt.Errorf("the last stable offset is %d, want %d", lastStableOffset, endOffset)
		}
		return nil
	})
}

// bumpLeaderEpochs moves the leadership of the user topics away from the victim and back, or restarts a single node.
func (s *scenario) bumpLeaderEpochs(admin *kadm.Client) {
	if len(s.nodes) == 1 {
		s.cluster.Stop(victim)
		s.start(victim)
		return
	}
	for _, replicas := range [][]int32{{2, victim, 3}, {victim, 2, 3}} {
		var req kadm.AlterPartitionAssignmentsReq
		for _, topic := range userTopics() {
			req.Assign(topic, 0, replicas[:len(s.nodes)])
		}
		resp, err := admin.AlterPartitionAssignments(s.context(), req)
		require.NoError(s.t, errors.Join(err, resp.Error()))
		s.electPreferred(replicas[0])
	}
}

func (s *scenario) electPreferred(leader int32) {
	s.eventually("electing the preferred leader", func(ctx context.Context) error { return s.tryElect(ctx, leader) })
}

// tryElect requests a preferred election for the user topics, and fails unless they have the given leader.
func (s *scenario) tryElect(ctx context.Context, leader int32) error {
	client := s.newClient()
	defer client.Close()
	var partitions kadm.TopicsSet
	for _, topic := range userTopics() {
		partitions.Add(topic, 0)
	}
	if _, err := kadm.NewClient(client).ElectLeaders(ctx, kadm.ElectPreferredReplica, partitions); err != nil {
		return err
	}
	return s.checkPartitions(ctx, userTopics(), func(p partitionMetadata) bool { return p.Leader == leader })
}

type partitionMetadata = kmsg.MetadataResponseTopicPartition

// checkPartitions checks the victim's metadata of the topics, or of all topics if names is nil.
func (s *scenario) checkPartitions(ctx context.Context, names []string, wanted func(partitionMetadata) bool) error {
	client := s.newClient(kgo.SeedBrokers(s.cluster.Addr(victim)))
	defer client.Close()
	resp, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, client.SeedBrokers()[0])
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		if (names == nil || slices.Contains(names, *t.Topic)) && !wanted(t.Partitions[0]) {
			return fmt.Errorf("%s: %+v", *t.Topic, t.Partitions[0])
		}
	}
	return nil
}

func (s *scenario) awaitFullISR() { s.eventually("waiting for all replicas", s.checkFullISR) }

func (s *scenario) checkFullISR(ctx context.Context) error {
	return s.checkPartitions(ctx, nil, func(p partitionMetadata) bool {
		return len(p.ISR) == len(s.nodes) && len(p.OfflineReplicas) == 0
	})
}

// awaitCheckpoints waits until the nodes to be damaged have checkpointed the acknowledged records, so
// that all kinds of files exist and are current.
func (s *scenario) awaitCheckpoints() {
	s.eventually("checkpointing", func(context.Context) (err error) {
		for _, id := range s.damagedNodes() {
			err = errors.Join(err, s.checkCheckpoints(id))
		}
		if err != nil {
			s.cluster.RunPeriodicTasks()
			time.Sleep(100 * time.Millisecond)
		}
		return err
	})
}

func (s *scenario) checkCheckpoints(id int) (err error) {
	const file = "replication-offset-checkpoint"
	if slices.Contains(s.groups, consumerGroup) && !s.isKafka {
		_, noManifest := os.Stat(filepath.Join(s.cluster.Dir(id), topics.ConsumerOffsets+"-0", manifestName))
		_, noReserve := os.Stat(filepath.Join(s.cluster.Dir(id), reserveKind+"-15"))
		noCheckpoint := s.checkCheckpoint(id, file, topics.ConsumerOffsets, int64(len(s.groups)))
		err = errors.Join(noManifest, noReserve, noCheckpoint)
	}
	for _, topic := range userTopics() {
		end := slices.Max(slices.Collect(maps.Keys(s.committed[topic]))) + 1
		if topic == txnTopic {
			end++ // The commit marker.
		}
		err = errors.Join(err, s.checkCheckpoint(id, file, topic, end))
	}
	return err
}

// checkCheckpoint fails unless a checkpoint file has at least the given offset for a topic.
func (s *scenario) checkCheckpoint(id int, file, topic string, offset int64) error {
	data, err := fs.ReadFile(os.DirFS(s.cluster.Dir(id)), file)
	if err != nil {
		return err
	}
	_, entry, _ := strings.Cut(string(data), "\n"+topic+" 0 ")
	var checkpointed int64
	if _, err := fmt.Sscan(entry, &checkpointed); err != nil || checkpointed < offset {
		return fmt.Errorf("%s lacks offset %d of %s: %q", file, offset, topic, data)
	}
	return nil
}

func (s *scenario) newRecord(topic string, timestamp time.Time) *kgo.Record {
	s.sequence++
	r := &kgo.Record{Topic: topic, Timestamp: timestamp, Key: fmt.Append(nil, s.sequence)}
	r.Value = fmt.Appendf(nil, "%01500d", s.sequence)
	if topic == compactedTopic {
		switch n := len(s.committed[topic]); {
		case n%6 == 1 && n < 18:
			r.Value = append(r.Value, make([]byte, 530_000)...) // Keeps the cleaner from merging segments.
		case n%6 == 2:
			r.Key = []byte("overwritten")
		}
	}
	return r
}

// write appends one record to each topic with acks=all.
func (s *scenario) write(client *kgo.Client, timestamp time.Time, names ...string) {
	var records []*kgo.Record
	for _, topic := range names {
		records = append(records, s.newRecord(topic, timestamp))
	}
	// A context does not interrupt an idempotent produce request.
	defer context.AfterFunc(s.context(), client.Close)()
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
	defer context.AfterFunc(s.context(), client.Close)()
	require.NoError(s.t, client.BeginTransaction())
	require.NoError(s.t, client.ProduceSync(s.t.Context(), r).FirstErr())
	require.NoError(s.t, client.EndTransaction(s.context(), commit))
	s.producers[transactionalID] = producer{r.ProducerID, r.ProducerEpoch}
	if commit {
		s.recordCommitted(r)
	}
}

func (s *scenario) killAll() {
	for _, id := range s.nodes {
		s.cluster.Kill(id)
	}
}

// stopNodes stops the victim, and the other nodes if the cell says so.
func (s *scenario) stopNodes() {
	stop := s.cluster.Stop
	if s.crash {
		stop = s.cluster.Kill
	}
	if s.role == roleLeader && len(s.nodes) == 3 {
		s.cluster.Stop(3)
	}
	if s.group == groupJournal && !s.opts.NeverFlush {
		s.writeJournaledRecords()
	} else if s.crash && s.role != roleAll {
		// No checkpoint has these records. If node 3 has stopped, only node 2 shares them.
		client := s.newClient()
		s.write(client, time.Now(), plainTopic, compactedTopic, trimmedTopic)
		client.Close()
	}
	if s.role == roleAll && len(s.nodes) == 3 {
		stop(3)
	}
	switch {
	case s.role == roleFollower, len(s.nodes) == 1:
	case s.group.isMetadata():
		s.cluster.Kill(2) // A controlled shutdown would need the quorum that it breaks.
	default:
		stop(2)
	}
	stop(victim)
	if s.losesPower {
		s.dropJournaledWrites()
	}
	if s.needsMetadataShutdownFiles() {
		s.awaitMetadataShutdownFiles()
	}
}

// needsMetadataShutdownFiles reports whether the scenario lists or damages the files that a clean stop
// writes to the metadata log, and whether the damaged nodes can restart without the stopped ones.
func (s *scenario) needsMetadataShutdownFiles() bool {
	scope, file, _ := strings.Cut(s.group.kind(), "/")
	hasQuorum := scope == "observer" || scope == "metadata" && (s.role == roleFollower || len(s.nodes) == 1)
	return !s.crash && hasQuorum && slices.Contains([]string{"", ".snapshot", "leader-epoch-checkpoint"}, file)
}

// awaitMetadataShutdownFiles restarts each node to be damaged until its metadata log has a producer
// snapshot and a leader epoch checkpoint. A clean stop writes them only if records follow the latest
// metadata snapshot, and the records of the shutdown itself can trigger one.
func (s *scenario) awaitMetadataShutdownFiles() {
	for _, id := range s.damagedNodes() {
		dir := os.DirFS(filepath.Join(s.cluster.Dir(id), topics.ClusterMetadataDir))
		for ctx := s.context(); ; {
			snapshots, _ := fs.Glob(dir, "*.snapshot") // The pattern is valid.
			if _, err := fs.Stat(dir, "leader-epoch-checkpoint"); err == nil && len(snapshots) > 0 {
				break
			}
			files, _ := fs.Glob(dir, "*")
			require.NoError(s.t, ctx.Err(), "the metadata log of node %d has only %v", id, files)
			s.t.Logf("restarting node %d, whose metadata log has only %v", id, files)
			s.start(id)
			s.cluster.Stop(id)
		}
	}
}

// damageFiles applies the cell's damage and reports whether it had any effect.
func (s *scenario) damageFiles() (damaged bool) {
	for _, id := range s.damagedNodes() {
		dir := s.cluster.Dir(id)
		for _, name := range listFiles(s.t, dir, s.group.isMetadata())[s.group] {
			if path := filepath.Join(dir, name); s.damage.name == damageReadError {
				damaged = s.cluster.FailReads(id, path) || damaged
			} else {
				damaged = s.damage.apply(s.t, path, s.stale[id][name]) || damaged
			}
		}
	}
	return damaged
}

func (s *scenario) start(ids ...int) { require.NoError(s.t, s.cluster.Start(ids...)) }

// restart starts the stopped nodes. The replica that has missed records returns before the complete one.
func (s *scenario) restart() {
	s.outcome = outcomeOperator
	switch {
	case s.role == roleFollower:
		s.start(victim)
	case s.group.isMetadata():
		s.start(2, 3)
		s.start(victim)
	default:
		s.start(victim)
		if !s.crash { // The other cells leave the first read to the consumer.
			s.checkHealthNamesUnreadableReplicas()
		}
		s.start(3)
		s.start(2)
	}
}

func (s *scenario) newConsumer(opts ...kgo.Opt) *kgo.Client {
	partitions := map[string]map[int32]kgo.Offset{}
	for _, topic := range userTopics() {
		partitions[topic] = map[int32]kgo.Offset{0: kgo.NewOffset().AtStart()}
	}
	return s.newClient(append([]kgo.Opt{
		kgo.ConsumePartitions(partitions), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.FetchMaxWait(200 * time.Millisecond),
	}, opts...)...)
}

// awaitEndOffsets checks that an idle leader's high watermark reaches the end of its ISR: at both
// isolation levels, each user topic must end after its last acknowledged record. It must precede
// the next write, which would hide a violation.
func (s *scenario) awaitEndOffsets() {
	s.outcome = outcomeUnavailable
	client := s.newClient()
	defer client.Close()
	admin := kadm.NewClient(client)
	s.eventually("waiting for the high watermarks of idle topics", func(ctx context.Context) error {
		highWatermarks, err := admin.ListEndOffsets(ctx, userTopics()...)
		lastStables, stableErr := admin.ListCommittedOffsets(ctx, userTopics()...)
		if err := errors.Join(err, stableErr, highWatermarks.Error(), lastStables.Error()); err != nil {
			return err
		}
		for _, topic := range userTopics() {
			lastAcknowledged := slices.Max(slices.Collect(maps.Keys(s.committed[topic])))
			highWatermark := highWatermarks[topic][0].Offset
			lastStable := lastStables[topic][0].Offset
			if highWatermark <= lastAcknowledged || lastStable != highWatermark {
				return fmt.Errorf("%s has high watermark %d and last stable offset %d, but offset %d was acknowledged",
					topic, highWatermark, lastStable, lastAcknowledged)
			}
		}
		return nil
	})
}

// checkRecords writes to txnTopic and the named topics, reads all user topics from the start, and
// checks the internal topics.
func (s *scenario) checkRecords(names ...string) {
	s.outcome = outcomeUnavailable
	// The consumer starts first, so that it reads from the damaged node before any repair.
	client := s.newConsumer()
	defer client.Close()
	txnClient := s.newClient(kgo.TransactionalID(transactionalID))
	defer txnClient.Close()
	s.write(client, time.Now(), names...)
	s.checkInternalTopics(client)
	s.eventually("loading the transaction coordinator", func(ctx context.Context) error {
		_, _, err := txnClient.ProducerID(ctx)
		return err
	})
	s.writeTransaction(txnClient, time.Now(), kgo.TryCommit)
	s.consumeAll(client)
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
