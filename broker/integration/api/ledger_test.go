package api

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/kclient"
	"minikafka/internal/testutil/testcluster"
	"minikafka/internal/testutil/testtier"
	"minikafka/protocol"
)

const (
	modelTopic         = "orders"
	modelDeliveryLimit = 2
)

// The kinds of offset in a modelLog.
const (
	plainRecord = iota
	abortedRecord
	markerOffset
	removedOffset // Compaction has removed it, and the rest of its batch.
	hiddenGap     // Compaction has removed it, but not its whole batch. The broker reads only headers.
)

type modelLog struct {
	leader string // The address.
	start  int64
	kinds  []int // By offset.
	open   int64 // The number of records in the open transaction, which ends the log.
	// wasAborted holds the offsets of the aborted records that compaction has removed.
	wasAborted map[int64]bool
}

func (l *modelLog) isRemoved(offset int64) bool {
	return l.kinds[offset] == removedOffset || l.kinds[offset] == hiddenGap
}

func (l *modelLog) end() int64 { return int64(len(l.kinds)) }

// ledgerModel is a topic with one partition for each node, and its readers.
type ledgerModel struct {
	t           *testing.T
	rng         *rand.Rand
	cluster     *testcluster.Cluster
	fixtures    testcluster.Fixtures
	adminClient *kgo.Client
	admin       *kadm.Client
	// plain and transactional are the producers.
	plain, transactional *kgo.Client
	topicID              [16]byte
	logs                 []*modelLog
	readers              []*modelReader
	isCompacted          bool
	// hasLostBroker is true once the history lacks the events of a broker.
	hasLostBroker bool
}

// Random readers seek, restart and are reset, while the topic gets transactions, is compacted, loses old records and
// is recreated, and a broker is decommissioned.
func TestLedgerEqualsWhatClientsReceived(t *testing.T) {
	t.Parallel()
	steps := testtier.Size{Quick: 120, Endurance: 300}.Get(t)
	for seed := range (testtier.Size{Quick: 2, CI: 4, Endurance: 100}).Get(t) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			m := newLedgerModel(t, uint64(seed), 1+seed%2*2, seed%3 == 0)
			isDestructive := seed%4 != 2
			for step := range steps {
				p := m.rng.Int32N(int32(len(m.logs)))
				switch n := m.rng.IntN(60); {
				case seed%4 == 1 && step == steps/3: // Its loss then leaves a gap in the middle of the history.
					m.movePartitions(1, 3)
				case seed%4 == 1 && step == steps*2/3:
					m.stopLastBroker()
				case seed%4 == 1 && step == steps*3/4:
					m.unregisterLastBroker()
				case n == 0 && isDestructive:
					m.recreateTopic()
				case n <= 2 && isDestructive:
					m.deleteRecords(p)
				case n <= 5 && m.isCompacted:
					m.compact()
				case n <= 15:
					m.write(p, true)
				default:
					m.readers[m.rng.IntN(len(m.readers))].act(p)
				}
				if step%6 == 5 {
					m.check()
				}
			}
		})
	}
}

func newLedgerModel(t *testing.T, seed uint64, nodes int, isCompacted bool) *ledgerModel {
	cluster := starter().StartWithSingleController(t, nodes, append([]string{
		enableActivity, "group.initial.rebalance.delay.ms=0", "offsets.topic.replication.factor=1",
		"transaction.state.log.num.partitions=1", "transaction.state.log.replication.factor=1",
		"transaction.state.log.min.isr=1", "share.coordinator.state.topic.replication.factor=1",
		"log.cleaner.backoff.ms=3600000", "log.cleaner.dedupe.buffer.size=2097152",
		"share.coordinator.state.topic.min.isr=1", fmt.Sprint("group.share.delivery.count.limit=", modelDeliveryLimit),
	}, smallShareTopics...)...)
	m := &ledgerModel{
		t: t, rng: rand.New(rand.NewPCG(seed, 0)), fixtures: cluster.Fixtures, logs: make([]*modelLog, nodes),
		cluster: cluster, isCompacted: isCompacted,
	}
	m.adminClient = newNamedClient(t, m.fixtures, "adminclient-1", kgo.MetadataMinAge(10*time.Millisecond))
	m.admin = kadm.NewClient(m.adminClient)
	for i := range 4 {
		r := &modelReader{
			ledgerModel: m, group: fmt.Sprint("group", i), isShare: i == 3, mayChoose: i%2 == 1,
			readsCommitted: m.rng.IntN(2) == 0, resetPolicy: activity.Latest,
			connections: map[string]*protocol.Client{},
		}
		if i > 0 && m.rng.IntN(2) == 0 {
			r.resetPolicy = activity.Earliest
		}
		if r.isShare && r.readsCommitted {
			r.setShareIsolation()
		}
		t.Cleanup(r.disconnect)
		m.readers = append(m.readers, r)
	}
	m.createTopic()
	return m
}

func (r *modelReader) setShareIsolation() {
	resp, err := (&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: r.group,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "share.isolation.level", Value: new("read_committed")},
		},
	}}}).RequestWith(r.t.Context(), r.adminClient)
	require.NoError(r.t, err)
	require.Zero(r.t, resp.Resources[0].ErrorCode)
}

func (m *ledgerModel) await(what string, condition func() bool) {
	m.t.Helper()
	for deadline := time.Now().Add(time.Minute); !condition(); time.Sleep(5 * time.Millisecond) {
		require.True(m.t, time.Now().Before(deadline), "timed out waiting for %s", what)
	}
}

func (m *ledgerModel) partitions() (ids []int32) {
	for p := range int32(len(m.logs)) {
		ids = append(ids, p)
	}
	return ids
}

func (m *ledgerModel) createTopic() {
	var configs []string
	if m.isCompacted {
		configs = []string{"cleanup.policy=compact,delete", "delete.retention.ms=0"}
	}
	m.fixtures.CreateTopic(modelTopic, int32(len(m.logs)), configs...)
	for p := range m.logs {
		m.logs[p] = &modelLog{wasAborted: map[int64]bool{}}
	}
	m.findLeaders()
	manual := kgo.RecordPartitioner(kgo.ManualPartitioner())
	m.plain = newNamedClient(m.t, m.fixtures, "shop", manual, kgo.ProducerLinger(0))
	m.transactional = newNamedClient(m.t, m.fixtures, "till", manual,
		kgo.ProducerLinger(0), kgo.TransactionalID("till"))
	for _, r := range m.readers {
		r.forgetTopic()
	}
}

func (m *ledgerModel) findLeaders() {
	req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new(modelTopic)}}}
	resp, err := req.RequestWith(m.t.Context(), m.adminClient)
	require.NoError(m.t, err)
	m.topicID = resp.Topics[0].TopicID
	for _, p := range resp.Topics[0].Partitions {
		m.logs[p.Partition].leader = m.cluster.Node(int(p.Leader)).Addr
	}
}

// movePartitions includes those of the internal topics.
func (m *ledgerModel) movePartitions(from, to int32) {
	ctx := m.t.Context()
	m.await("the reassignments", func() bool {
		metadata, err := (&kmsg.MetadataRequest{}).RequestWith(ctx, m.adminClient)
		require.NoError(m.t, err)
		var moves kadm.AlterPartitionAssignmentsReq
		for _, t := range metadata.Topics {
			for _, p := range t.Partitions {
				if slices.Contains(p.Replicas, from) {
					moves.Assign(*t.Topic, p.Partition, []int32{to})
				}
			}
		}
		_, err = m.admin.AlterPartitionAssignments(ctx, moves)
		require.NoError(m.t, err)
		return len(moves) == 0
	})
	m.await("the new leaders and coordinators", func() bool {
		s, err := kclient.ReadActivity(ctx, m.adminClient)
		return err == nil && len(s.Missing) == 0 && len(s.Topics[modelTopic].Logs) == len(m.logs)
	})
	m.findLeaders()
}

func (m *ledgerModel) stopLastBroker() {
	m.movePartitions(int32(len(m.logs)), 1)
	m.cluster.StopNode(len(m.logs))
	m.forgetReceipts()
}

func (m *ledgerModel) forgetReceipts() {
	m.hasLostBroker = true
	for _, r := range m.readers {
		for _, v := range r.views {
			clear(v.recent)
		}
	}
}

func (m *ledgerModel) unregisterLastBroker() {
	resp, err := (&kmsg.UnregisterBrokerRequest{BrokerID: int32(len(m.logs))}).RequestWith(m.t.Context(), m.adminClient)
	require.NoError(m.t, err)
	require.Zero(m.t, resp.ErrorCode)
	m.await("the unregistration", func() bool {
		s, err := kclient.ReadActivity(m.t.Context(), m.adminClient)
		return err == nil && len(s.Missing) == 0
	})
	m.forgetReceipts()
}

// recreateTopic writes to the new topic before the running consumers continue at their old positions.
func (m *ledgerModel) recreateTopic() {
	m.plain.Close()
	m.transactional.Close()
	_, err := m.admin.DeleteTopic(m.t.Context(), modelTopic)
	require.NoError(m.t, err)
	m.await("the deletion", func() bool {
		s, err := kclient.ReadActivity(m.t.Context(), m.adminClient)
		hasOffsets := func(g activity.Group) bool { return len(g.Offsets) > 0 }
		isCurrent := func(e activity.Event) bool { return e.Kind == activity.Produced && !e.IsStale }
		return err == nil && s.Topics[modelTopic].Partitions == 0 && !slices.ContainsFunc(s.Groups, hasOffsets) &&
			!slices.ContainsFunc(s.Events, isCurrent)
	})
	m.createTopic()
	for _, p := range m.partitions() {
		m.write(p, false)
		for _, r := range m.readers {
			if r.member != "" {
				r.poll(p)
			}
		}
	}
}

// write appends a few records, perhaps in a transaction that it commits or aborts. Readers may act before that.
func (m *ledgerModel) write(p int32, mayInterleave bool) {
	ctx, log := m.t.Context(), m.logs[p]
	isTransaction, isAborted := m.rng.IntN(2) == 0, m.rng.IntN(2) == 0
	producer := m.plain
	if isTransaction {
		producer = m.transactional
		require.NoError(m.t, producer.BeginTransaction())
	}
	var records []*kgo.Record
	for range 1 + m.rng.IntN(4) {
		record := &kgo.Record{Topic: modelTopic, Partition: p}
		if m.isCompacted {
			record.Key = []byte{byte(m.rng.IntN(6))}
			record.Value = [][]byte{{1}, {2}, nil}[m.rng.IntN(3)]
		}
		records = append(records, record)
		log.kinds = append(log.kinds, plainRecord)
	}
	require.NoError(m.t, producer.ProduceSync(ctx, records...).FirstErr())
	if !isTransaction {
		return
	}
	if log.open = int64(len(records)); mayInterleave && m.rng.IntN(2) == 0 {
		for _, r := range m.readers {
			r.act(p)
		}
		m.check()
	}
	for ; log.open > 0; log.open-- {
		if isAborted {
			log.kinds[log.end()-log.open] = abortedRecord
		}
	}
	require.NoError(m.t, producer.EndTransaction(ctx, kgo.TransactionEndTry(!isAborted)))
	log.kinds = append(log.kinds, markerOffset)
	entry := kmsg.ListOffsetsRequestTopicPartition{Partition: p, CurrentLeaderEpoch: -1, Timestamp: activity.Latest}
	m.await("the marker", func() bool {
		resp, err := (&kmsg.ListOffsetsRequest{
			ReplicaID: -1, IsolationLevel: 1,
			Topics: []kmsg.ListOffsetsRequestTopic{
				{Topic: modelTopic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{entry}},
			},
		}).RequestWith(ctx, m.adminClient)
		return err == nil && resp.Topics[0].Partitions[0].Offset == log.end()
	})
}

// compact runs the cleaner, and reads the logs to learn what it has removed.
func (m *ledgerModel) compact() {
	m.fixtures.Call("/compact", testcluster.Fields{"topic": modelTopic}, nil)
	for p, log := range m.logs {
		hasRecord, hasBatch := m.readLog(int32(p))
		for offset := log.start; offset < log.end(); offset++ {
			if hasRecord[offset] {
				continue
			}
			log.wasAborted[offset] = log.wasAborted[offset] || log.kinds[offset] == abortedRecord
			log.kinds[offset] = removedOffset
			if hasBatch[offset] {
				log.kinds[offset] = hiddenGap
			}
		}
	}
}

// readLog returns the offsets that have a record or a marker, and those in the batches that have one.
func (m *ledgerModel) readLog(p int32) (hasRecord, hasBatch map[int64]bool) {
	hasRecord, hasBatch = map[int64]bool{}, map[int64]bool{}
	log := m.logs[p]
	client := &protocol.Client{Address: log.leader, ID: activity.SetupClientID, Timeout: time.Minute}
	defer client.Close()
	for next := log.start; next < log.end(); {
		raw, err := client.Do(m.t.Context(), newModelFetch(p, next, 1<<20))
		require.NoError(m.t, err)
		resp := raw.(*kmsg.FetchResponse).Topics[0].Partitions[0]
		require.NotEmpty(m.t, resp.RecordBatches)
		options := kgo.ProcessFetchPartitionOpts{KeepControlRecords: true}
		fetched, _ := kgo.ProcessFetchPartition(options, &resp, kgo.DefaultDecompressor(), nil)
		for _, record := range fetched.Records {
			hasRecord[record.Offset] = true
		}
		for rest := resp.RecordBatches; len(rest) > 0; {
			var batch protocol.Batch
			batch, rest, err = protocol.NextBatch(rest)
			require.NoError(m.t, err)
			for next = batch.BaseOffset(); next < batch.NextOffset(); next++ {
				hasBatch[next] = batch.Count() > 0
			}
		}
	}
	return hasRecord, hasBatch
}

// deleteRecords moves the log start offset, as retention also does.
func (m *ledgerModel) deleteRecords(p int32) {
	log := m.logs[p]
	log.start += m.rng.Int64N(log.end() - log.start + 1)
	m.await("the deletion", func() bool {
		deleted, err := m.admin.DeleteRecords(m.t.Context(),
			kadm.Offsets{modelTopic: {p: {Partition: p, At: log.start}}})
		return err == nil && deleted.Error() == nil
	})
	for _, r := range m.readers {
		r.hasAccident = true
	}
}

// visible returns the offsets from first up to end that are in the log, and have a record for the reader.
func (r *modelReader) visible(p int32, first, end int64) (offsets []int64) {
	log := r.logs[p]
	for offset := max(first, log.start); offset < end; offset++ {
		if kind := log.kinds[offset]; kind == plainRecord || (kind == abortedRecord && !r.readsCommitted) {
			offsets = append(offsets, offset)
		}
	}
	return offsets
}

// readableEnd returns the offset up to which the reader can fetch.
func (r *modelReader) readableEnd(p int32) int64 {
	if r.readsCommitted {
		return r.logs[p].end() - r.logs[p].open
	}
	return r.logs[p].end()
}
