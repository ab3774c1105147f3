package undelete

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker/brokertasks"
	"minikafka/brokertest"
	"minikafka/brokertest/mirrortest"
	"minikafka/internal/admin"
	"minikafka/internal/admin/mirror"
	"minikafka/internal/admin/restore"
	"minikafka/internal/kclient"
	"minikafka/internal/spec/deletedtopic"
	"minikafka/internal/spec/topics"
	"minikafka/internal/testutil/testcluster"
)

const (
	testTimeout = 90 * time.Second
	retainHour  = "minikafka.deleted.topic.retention.ms=3600000"
	// fewOffsetPartitions keeps the coordinators' topics small.
	fewOffsetPartitions = "offsets.topic.num.partitions=3"
)

// site is a client of one cluster.
type site struct {
	*testing.T
	ctx    context.Context
	seeds  []string
	client *kgo.Client
	admin  *kadm.Client
}

func connect(t *testing.T, seeds ...string) *site {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	s := &site{T: t, ctx: ctx, seeds: seeds}
	s.client = s.newClient()
	s.admin = kadm.NewClient(s.client)
	return s
}

func (s *site) newClient(opts ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(s.seeds...), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(10 * time.Millisecond), kgo.ProducerLinger(0), kgo.UnknownTopicRetries(-1),
	}, opts...)...)
	require.NoError(s, err)
	s.Cleanup(client.Close)
	return client
}

func (s *site) eventually(check func(c *assert.CollectT)) {
	s.Helper()
	require.EventuallyWithT(s, check, testTimeout, 20*time.Millisecond)
}

// create creates a topic with one partition for each replica list.
func (s *site) create(topic string, configs map[string]string, replicas ...[]int32) {
	s.Helper()
	entry := kmsg.CreateTopicsRequestTopic{Topic: topic, NumPartitions: -1, ReplicationFactor: -1}
	for partition, list := range replicas {
		entry.ReplicaAssignment = append(entry.ReplicaAssignment,
			kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(partition), Replicas: list})
	}
	for name, value := range configs {
		entry.Configs = append(entry.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{entry}
	resp, err := kclient.Send(s.ctx, s.client, req)
	require.NoError(s, err)
	require.NoError(s, kclient.ResponseError(resp.Topics[0].ErrorCode, resp.Topics[0].ErrorMessage))
}

// produce writes each value in a batch of its own, with a new client that knows no deleted topic.
func (s *site) produce(topic string, partition int32, values string, opts ...kgo.Opt) {
	s.Helper()
	client := s.newClient(opts...)
	defer client.Close()
	s.produceWith(client, topic, partition, values)
}

func (s *site) produceWith(client *kgo.Client, topic string, partition int32, values string) {
	s.Helper()
	for value := range strings.FieldsSeq(values) {
		record := &kgo.Record{Topic: topic, Partition: partition, Key: []byte(value), Value: []byte(value)}
		require.NoError(s, client.ProduceSync(s.ctx, record).FirstErr())
	}
}

// delete deletes a topic and returns its ID once no running broker has it in its metadata. The controller waits for
// that only briefly. The brokers may still be processing the logs.
func (s *site) delete(topic string) string {
	s.Helper()
	resp, err := s.admin.DeleteTopic(s.ctx, topic)
	require.NoError(s, err)
	s.eventually(func(c *assert.CollectT) {
		brokers, err := admin.RegisteredBrokers(s.ctx, s.client)
		require.NoError(c, err)
		hasTopic, _ := kclient.EachBroker(s.ctx, s.client, unfenced(brokers), testTimeout, // A killed broker fails.
			func(ctx context.Context, _ int32, broker kmsg.Requestor) (bool, error) {
				m, err := kclient.Send(ctx, broker, kmsg.NewPtrMetadataRequest())
				return err == nil && slices.ContainsFunc(m.Topics, func(t kmsg.MetadataResponseTopic) bool {
					return t.TopicID == resp.ID
				}), err
			})
		require.NotEmpty(c, hasTopic)
		for id, has := range hasTopic {
			require.False(c, has, "broker %d", id)
		}
	})
	return FormatID(resp.ID)
}

// read appends a sentinel to a partition, and returns the committed records before it as "offset=value".
func (s *site) read(topic string, partition int32) string {
	s.Helper()
	s.produce(topic, partition, "sentinel")
	client := s.newClient(kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(100*time.Millisecond),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {partition: kgo.NewOffset().AtStart()}}))
	defer client.Close()
	var records []string
	for {
		require.NoError(s, s.ctx.Err())
		for r := range client.PollFetches(s.ctx).RecordsAll() {
			if string(r.Value) == "sentinel" {
				return strings.Join(records, " ")
			}
			records = append(records, fmt.Sprintf("%d=%s", r.Offset, r.Value))
		}
	}
}

func (s *site) commit(group, topic string, offset int64) {
	s.Helper()
	offsets := kadm.Offsets{}
	offsets.Add(kadm.Offset{Topic: topic, At: offset, LeaderEpoch: -1, Metadata: "note"})
	s.eventually(func(c *assert.CollectT) {
		require.NoError(c, kadm.NewClient(s.newClient()).CommitAllOffsets(s.ctx, group, offsets))
	})
}

// committed returns a group's offsets of partition 0, as "topic=offset metadata".
func (s *site) committed(group string) (list []string) {
	s.Helper()
	offsets, err := s.admin.FetchOffsets(s.ctx, group)
	require.NoError(s, err)
	for _, o := range offsets.Sorted() {
		if o.At >= 0 {
			list = append(list, fmt.Sprintf("%s=%d %s", o.Topic, o.At, o.Metadata))
		}
	}
	return list
}

func (s *site) undelete(o Options) (*Source, *restore.Plan, error) {
	source, err := Prepare(s.ctx, s.client, o)
	if err != nil {
		return nil, nil, err
	}
	plan, err := restore.NewPlan(s.ctx, s.client, source, source.Options)
	if err == nil {
		err = plan.Run(s.ctx)
	}
	source.Close(s.ctx, err == nil)
	return source, plan, err
}

func (s *site) mustUndelete(o Options) (*Source, *restore.Plan) {
	s.Helper()
	source, plan, err := s.undelete(o)
	require.NoError(s, err)
	return source, plan
}

// awaitListed waits until n brokers are reported as gaps, and returns the deleted topics.
func (s *site) awaitListed(n int) (list []*DeletedTopic) {
	s.Helper()
	s.eventually(func(c *assert.CollectT) {
		found, gaps, err := List(s.ctx, s.client, "")
		require.NoError(c, err)
		require.Len(c, gaps, n)
		list = found
	})
	return list
}

// awaitISR waits until every partition of a topic has the given number of in-sync replicas.
func (s *site) awaitISR(topic string, n int) {
	s.Helper()
	s.eventually(func(c *assert.CollectT) {
		m, err := kadm.NewClient(s.newClient()).Metadata(s.ctx, topic)
		require.NoError(c, err)
		require.NotEmpty(c, m.Topics[topic].Partitions)
		for _, p := range m.Topics[topic].Partitions {
			require.Len(c, p.ISR, n)
		}
	})
}

func glob(t require.TestingT, dir, pattern string) []string {
	paths, err := filepath.Glob(filepath.Join(dir, pattern))
	require.NoError(t, err)
	return paths
}

// starter starts brokers that run the background tasks and skip fsync, which can take longer than
// catchUpTimeout on a busy disk.
func starter() testcluster.Starter {
	return testcluster.Starter{NewTasks: brokertasks.New, SkipFsync: true}
}

func startCluster(t *testing.T) (*testcluster.Cluster, *site) {
	t.Helper()
	c := starter().StartWithDedicatedController(t, 3, retainHour, fewOffsetPartitions, "min.insync.replicas=2")
	return c, connect(t, c.Addrs()...)
}

func TestUndeleteRestoresRecordsConfigsAndOffsetsAfterRestartAndNameReuse(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	properties := []string{
		retainHour, fewOffsetPartitions, "transaction.state.log.num.partitions=1",
		"share.coordinator.state.topic.num.partitions=2",
	}
	b := starter().StartIn(t, dir, properties...)
	s := connect(t, b.Addr)
	s.create("orders", map[string]string{"retention.ms": "123456789", "leader.replication.throttled.replicas": "0:1"},
		[]int32{1}, []int32{1})
	s.produce("orders", 0, "trimmed a")
	txn := s.newClient(kgo.TransactionalID("txn"))
	for _, outcome := range []string{"committed", "aborted", "open"} {
		require.NoError(t, txn.BeginTransaction())
		if s.produceWith(txn, "orders", 0, outcome); outcome != "open" {
			require.NoError(t, txn.EndTransaction(s.ctx, outcome == "committed"))
		}
	}
	s.produce("orders", 0, "b")
	_, err := s.admin.DeleteRecords(s.ctx, kadm.OffsetsList{{Topic: "orders", At: 1}}.Offsets())
	require.NoError(t, err)
	s.commit("billing", "orders", 3)
	s.eventually(func(c *assert.CollectT) {
		req := &kmsg.AlterShareGroupOffsetsRequest{
			GroupID: "workers",
			Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{
				Topic: "orders", Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{StartOffset: 2}},
			}},
		}
		resp, err := kclient.Send(s.ctx, s.client, req)
		require.NoError(c, err)
		require.Zero(c, resp.ErrorCode)
		require.Zero(c, resp.Topics[0].Partitions[0].ErrorCode)
	})
	id := s.delete("orders")
	s.eventually(func(c *assert.CollectT) { require.Empty(c, s.committed("billing")) })
	before := s.awaitListed(0)

	s.create("orders", nil, []int32{1})
	s.produce("orders", 0, "new")
	s.commit("billing", "orders", 1)
	require.NoError(t, b.Stop(s.ctx))
	s = connect(t, starter().StartIn(t, dir, properties...).Addr)
	after := s.awaitListed(0)
	require.Len(t, after, 1)
	require.Equal(t, id, after[0].ID)
	require.True(t, after[0].Complete)
	require.WithinDuration(t, before[0].ExpiresAt, after[0].ExpiresAt, 10*time.Second)

	_, _, err = s.undelete(Options{Names: []string{"orders"}})
	require.ErrorContains(t, err, "never overwrites records")
	o := Options{Names: []string{"orders"}, Restore: restore.Options{As: "old"}}
	source, plan := s.mustUndelete(o)
	require.Empty(t, source.Warnings)
	require.Equal(t, map[string]string{"retention.ms": "123456789"}, plan.Topics[0].Configs)
	require.Len(t, plan.Topics[0].Partitions, 2)
	require.Equal(t, "1=a 2=committed 7=b", s.read("old", 0))
	require.Empty(t, s.read("old", 1))
	require.Equal(t, "0=new", s.read("orders", 0))
	require.Equal(t, []string{"old=3 note", "orders=1 note"}, s.committed("billing"))
	require.Contains(t, source.topics[0].groups, restore.Group{
		Name: "workers", IsShare: true, Offsets: []restore.GroupOffset{{Topic: "orders", Offset: 2}},
	})
	require.Len(t, plan.Groups, 2)
	_, plan = s.mustUndelete(o)
	require.Equal(t, restore.Complete, plan.Topics[0].Action)

	second := s.delete("orders")
	_, _, err = s.undelete(Options{Names: []string{"orders"}})
	require.ErrorIs(t, err, admin.ErrInvalidArgument)
	require.ErrorContains(t, err, "--id="+id)
	s.mustUndelete(Options{Names: []string{"orders"}, ID: second})
	require.Equal(t, "0=new", s.read("orders", 0))
	require.NotEqual(t, second, s.delete("orders"), "the restored topic must have a new ID")
}

// Each broker leads one partition and follows the others, so every case covers a leader and a follower.
func TestUndeleteWithBrokerDown(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ duringDeletion, duringUndelete int }{{1, 0}, {0, 1}, {1, 1}, {1, 2}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			t.Parallel()
			cluster, s := startCluster(t)
			s.create("t", nil, []int32{1, 2, 3}, []int32{2, 3, 1}, []int32{3, 1, 2})
			for partition := range int32(3) {
				s.produce("t", partition, "a b")
			}
			s.commit("g", "t", 1)
			if c.duringDeletion != 0 {
				cluster.KillNode(c.duringDeletion)
				s.awaitISR("t", 2)
			}
			for partition := range int32(3) {
				s.produce("t", partition, "c") // The followers' high watermarks are still behind this record.
			}
			s.delete("t")
			if c.duringDeletion != 0 && c.duringDeletion != c.duringUndelete {
				cluster.StartNode(c.duringDeletion)
				s.awaitISR(topics.ConsumerOffsets, 3)
			}
			if c.duringUndelete != 0 && c.duringUndelete != c.duringDeletion {
				cluster.KillNode(c.duringUndelete)
			}
			s = connect(t, cluster.Addrs()...)
			s.mustUndelete(Options{Names: []string{"t"}})
			for partition := range int32(3) {
				require.Equal(t, "0=a 1=b 2=c", s.read("t", partition))
			}
			require.Equal(t, []string{"t=1 note"}, s.committed("g"))
		})
	}
}

func TestStaleReplicaNeedsFlagUntilCompleteOneReturns(t *testing.T) {
	t.Parallel()
	cluster, s := startCluster(t)
	s.create("t", map[string]string{"min.insync.replicas": "1"}, []int32{1, 2})
	s.produce("t", 0, "a b")
	cluster.StopNode(2)
	s.awaitISR("t", 1)
	s.produce("t", 0, "c")
	cluster.StopNode(1)
	s = connect(t, cluster.Addrs()...)
	s.delete("t")
	s.create("t", nil, []int32{3}) // The brokers that return find the name in use.
	_, _, err := s.undelete(Options{Names: []string{"t"}})
	require.ErrorIs(t, err, admin.ErrUnavailable, "a topic on stopped brokers is not reported as unknown")

	cluster.StartNode(2)
	require.False(t, s.awaitListed(1)[0].Complete)
	o := Options{Names: []string{"t"}, Restore: restore.Options{As: "partial"}}
	_, _, err = s.undelete(o)
	require.ErrorIs(t, err, admin.ErrRejected)
	require.ErrorContains(t, err, "broker 2 may be behind, because it was not in sync; start or repair broker 1")
	o.AllowIncomplete = true
	source, _ := s.mustUndelete(o)
	require.NotEmpty(t, source.Warnings)
	require.Regexp(t, "^0=a( 1=b)?$", s.read("partial", 0))

	cluster.StartNode(1)
	require.True(t, s.awaitListed(0)[0].Complete)
	s.mustUndelete(Options{Names: []string{"t"}, Restore: restore.Options{As: "complete"}})
	require.Equal(t, "0=a 1=b 2=c", s.read("complete", 0))
	require.Empty(t, glob(t, cluster.Node(1).Dir, "*-stray"))
}

func TestUndeleteOmitsUncommittedRecords(t *testing.T) {
	t.Parallel()
	cluster, s := startCluster(t)
	s.create("t", nil, []int32{1, 2})
	s.produce("t", 0, "a")
	cluster.StopNode(2)
	s.awaitISR("t", 1)
	s.produce("t", 0, "uncommitted", kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
	s.delete("t")
	source, _ := s.mustUndelete(Options{Names: []string{"t"}})
	require.Equal(t, []string{"partition 0: offsets 1 to 1 are omitted, because they were never committed"},
		source.Warnings)
	require.Equal(t, "0=a", s.read("t", 0))
}

func TestUnknownGroupOffsetsNeedFlag(t *testing.T) {
	t.Parallel()
	cluster := starter().StartWithSingleController(t, 2, retainHour)
	s := connect(t, cluster.Addrs()...)
	s.create(topics.ConsumerOffsets, map[string]string{"cleanup.policy": "compact"}, []int32{2})
	s.create("t", nil, []int32{1})
	s.produce("t", 0, "a b")
	s.commit("g", "t", 2)
	cluster.StopNode(2)
	s.delete("t")
	_, _, err := s.undelete(Options{Names: []string{"t"}, Restore: restore.Options{Timeout: time.Millisecond}})
	require.ErrorContains(t, err, "the offsets of some groups are unknown")
	require.ErrorContains(t, err, "--skip-groups")

	// The coordinator has missed the deletion, and a new topic's offset replaces the old one.
	cluster.StartNode(2)
	s.create("t", nil, []int32{1})
	s.commit("g", "t", 0)
	s.mustUndelete(Options{Names: []string{"t"}, Restore: restore.Options{As: "old"}})
	require.Equal(t, []string{"old=2 note", "t=0 note"}, s.committed("g"))
}

// corruptValue changes a record in a broker's retained log of topic t.
func corruptValue(t *testing.T, cluster *testcluster.Cluster, broker int, value string) {
	t.Helper()
	path := glob(t, cluster.Node(broker).Dir, "t-0.*-delete/*.log")[0]
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	corrupted := strings.Replace(string(data), value, strings.ToUpper(value), 1)
	require.NoError(t, os.WriteFile(path, []byte(corrupted), 0o600))
}

func TestUndeleteReadsAroundCorruption(t *testing.T) {
	t.Parallel()
	cluster, s := startCluster(t)
	s.create("t", nil, []int32{1, 2})
	s.produce("t", 0, "first second third")
	s.delete("t")
	s.awaitListed(0)
	corruptValue(t, cluster, 1, "second")
	corruptValue(t, cluster, 2, "third")
	s.mustUndelete(Options{Names: []string{"t"}, Restore: restore.Options{As: "merged"}})
	require.Equal(t, "0=first 1=second 2=third", s.read("merged", 0))

	corruptValue(t, cluster, 2, "second")
	_, _, err := s.undelete(Options{Names: []string{"t"}})
	require.ErrorContains(t, err, "partition 0: offsets 1 to 2 cannot be read")
	require.Empty(t, glob(t, cluster.Node(1).Dir, "t-0"), "nothing may be created")
	s.mustUndelete(Options{Names: []string{"t"}, AllowIncomplete: true})
	require.Equal(t, "0=first", s.read("t", 0))
}

func TestCompactedPartitionIsReadFromOneReplica(t *testing.T) {
	t.Parallel()
	cluster, s := startCluster(t)
	s.create("t", map[string]string{"cleanup.policy": "compact"}, []int32{1, 2})
	s.produce("t", 0, "first second third")
	s.delete("t")
	s.awaitListed(0)
	corruptValue(t, cluster, 1, "second")
	source, _ := s.mustUndelete(Options{Names: []string{"t"}, Restore: restore.Options{As: "intact"}})
	require.Len(t, source.topics[0].topic.plans[0].sources, 1)
	require.Equal(t, "0=first 1=second 2=third", s.read("intact", 0))
	corruptValue(t, cluster, 2, "third")
	_, _, err := s.undelete(Options{Names: []string{"t"}})
	require.ErrorContains(t, err, "partition 0: offsets 2 to 2 cannot be read")
}

func TestHoldOutlastsRetentionAndInterruptedUndeleteResumes(t *testing.T) {
	t.Parallel()
	b := starter().Start(t, "minikafka.deleted.topic.retention.ms=600000", fewOffsetPartitions)
	s := connect(t, b.Addr)
	for _, topic := range []string{"held", "expired"} {
		s.create(topic, nil, []int32{1})
		s.produce(topic, 0, "a b")
		s.commit("g", topic, 1)
		s.delete(topic)
	}
	ctx, interrupt := context.WithCancel(s.ctx)
	defer interrupt()
	source, err := Prepare(ctx, s.client, Options{Names: []string{"held"}, Restore: restore.Options{
		OnProgress: func(p restore.Progress) {
			if p.Phase == restore.Copying {
				interrupt()
			}
		},
	}})
	require.NoError(t, err)
	plan, err := restore.NewPlan(ctx, s.client, source, source.Options)
	require.NoError(t, err)
	require.ErrorIs(t, plan.Run(ctx), context.Canceled)
	source.Close(ctx, false)

	b.Clock().Advance(30 * time.Minute)
	s.eventually(func(c *assert.CollectT) { require.Empty(c, glob(c, b.Dir, "expired-*")) })
	_, _, err = s.undelete(Options{Names: []string{"expired"}})
	require.ErrorIs(t, err, admin.ErrNotFound)
	source, _ = s.mustUndelete(Options{Names: []string{"held"}, DryRun: true, Restore: restore.Options{As: "other"}})
	require.Len(t, source.topics[0].groups, 1)
	_, plan = s.mustUndelete(Options{Names: []string{"held"}})
	require.Equal(t, restore.Resume, plan.Topics[0].Action)
	require.Equal(t, "0=a 1=b", s.read("held", 0))
	s.eventually(func(c *assert.CollectT) { require.Empty(c, glob(c, b.Dir, "*-delete")) })
}

func TestRetentionPeriod(t *testing.T) {
	t.Parallel()
	const delay = "log.segment.delete.delay.ms=7200000"
	for name, c := range map[string]struct {
		properties []string
		configs    map[string]string
		want       time.Duration
	}{
		"none in brokertest":        {nil, nil, 0},
		"explicit delay":            {[]string{delay}, nil, 2 * time.Hour},
		"retention overrides delay": {[]string{delay, retainHour}, nil, time.Hour},
		"topic overrides both":      {[]string{delay, retainHour}, map[string]string{"file.delete.delay.ms": "0"}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := starter().Start(t, c.properties...)
			s := connect(t, b.Addr)
			s.create("t", c.configs, slices.Repeat([][]int32{{1}}, 20)...) // Most logs are not created yet.
			s.delete("t")
			list := s.awaitListed(0)
			if c.want == 0 {
				require.Empty(t, list)
				s.eventually(func(c *assert.CollectT) { require.Empty(c, glob(c, b.Dir, "t-*")) })
				return
			}
			require.True(t, list[0].Complete, "%v", list[0].Problems)
			require.WithinDuration(t, list[0].DeletedAt.Add(c.want), list[0].ExpiresAt, time.Minute)
		})
	}
}

func TestReassignedReplicasAndInternalTopicsAreNotRetained(t *testing.T) {
	t.Parallel()
	cluster, s := startCluster(t)
	s.create("t", nil, []int32{1})
	s.produce("t", 0, "a")
	s.commit("g", "t", 1)
	_, err := s.admin.AlterPartitionAssignments(s.ctx, kadm.AlterPartitionAssignmentsReq{"t": {0: {2}}})
	require.NoError(t, err)
	s.eventually(func(c *assert.CollectT) { require.Len(c, glob(c, cluster.Node(1).Dir, "t-0.*-delete"), 1) })
	s.delete(topics.ConsumerOffsets)
	require.Empty(t, s.awaitListed(0))
}

func TestFullDiskEvictsAndRemoveDeletesAtOnce(t *testing.T) {
	t.Parallel()
	cluster, s := startCluster(t)
	s.create("t", nil, []int32{1, 2})
	s.produce("t", 0, "a")
	id := s.delete("t")
	s.awaitListed(0)
	cluster.FillDisk(1)
	s.eventually(func(c *assert.CollectT) { require.Empty(c, glob(c, cluster.Node(1).Dir, "t-*")) })
	require.True(t, s.awaitListed(0)[0].Complete, "the other replica suffices")

	for _, dryRun := range []bool{true, false} {
		require.Len(t, glob(t, cluster.Node(2).Dir, "t-*"), 1)
		removed, gaps, err := Remove(s.ctx, s.client, "t", id, dryRun)
		require.NoError(t, err)
		require.Empty(t, gaps)
		require.Len(t, removed, 1)
	}
	require.Empty(t, glob(t, cluster.Node(2).Dir, "t-*"))
}

func TestEachOperationNeedsItsACL(t *testing.T) {
	t.Parallel()
	b := starter().Start(t, retainHour, "allow.everyone.if.no.acl.found=true",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
	s := connect(t, b.Addr)
	s.create("t", map[string]string{"retention.ms": "123456789"}, []int32{1})
	s.produce("t", 0, "secret")
	id, err := parseID(s.delete("t"))
	require.NoError(t, err)
	grant := func(acls *kadm.ACLBuilder) {
		results, err := s.admin.CreateACLs(s.ctx, acls.ResourcePatternType(kadm.ACLPatternLiteral))
		require.NoError(t, err)
		require.NoError(t, results[0].Err)
	}
	const anyone = "User:*"
	grant(kadm.NewACLs().Topics("*").Allow(anyone).Operations(kadm.OpRead, kadm.OpDescribe))
	grant(kadm.NewACLs().Clusters().Allow(anyone).Operations(kadm.OpDescribe))

	broker := kclient.Broker(s.client, 1)
	request := func(operation deletedtopic.Operation) deletedtopic.Request {
		return deletedtopic.Request{Operation: operation, Name: "t", ID: id, Read: deletedtopic.ReadRange{End: 1}}
	}
	listed, _, err := send(s.ctx, broker, request(deletedtopic.List))
	require.NoError(t, err)
	require.Empty(t, listed.Logs[0].Topic.Configs)
	continued := request(deletedtopic.Read)
	continued.Read.From.Position = 1
	for _, req := range []deletedtopic.Request{
		request(deletedtopic.Describe), request(deletedtopic.FetchOffsets), request(deletedtopic.Read), continued,
		request(deletedtopic.Hold), request(deletedtopic.Release), request(deletedtopic.Remove),
	} {
		resp, batches, err := send(s.ctx, broker, req)
		require.True(t, admin.IsAuthorizationError(err), "%s: %v", req.Operation, err)
		require.Empty(t, batches)
		require.Empty(t, resp.Logs)

		// The API that needs only Describe serves no other operation.
		carrier := &kmsg.DescribeLogDirsRequest{Topics: []kmsg.DescribeLogDirsRequestTopic{}, UnknownTags: newTags(req)}
		described, err := kclient.Send(s.ctx, broker, carrier)
		require.NoError(t, err)
		_, _, err = parseResponse(&described.UnknownTags)
		require.ErrorIs(t, err, kerr.InvalidRequest)
	}
	_, _, err = s.undelete(Options{Names: []string{"t"}})
	require.ErrorContains(t, err, "Alter ACL on the cluster")
	require.Len(t, s.awaitListed(0), 1)
}

func TestOwnerOfNameRemovesOnlyKnownDeletionThatIsNotHeld(t *testing.T) {
	t.Parallel()
	b := starter().Start(t, retainHour, "allow.everyone.if.no.acl.found=true",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
	s := connect(t, b.Addr)
	s.create("t", nil, []int32{1})
	id := s.delete("t")
	source, err := Prepare(s.ctx, s.client, Options{Names: []string{"t"}})
	require.NoError(t, err)
	_, err = s.admin.CreateACLs(s.ctx, kadm.NewACLs().Clusters().Allow("User:*").Operations(kadm.OpAlter).
		ResourcePatternType(kadm.ACLPatternLiteral))
	require.NoError(t, err)
	for id, want := range map[string]string{"": "without a topic ID", id: "an undelete holds"} {
		_, _, err = Remove(s.ctx, s.client, "t", id, false)
		require.ErrorContains(t, err, want)
	}
	topicID := source.topics[0].topic.definition.ID
	_, _, err = send(s.ctx, kclient.Broker(s.client, 1), deletedtopic.Request{
		Operation: deletedtopic.Remove, Name: "t", ID: topicID, After: &deletedtopic.LogKey{ID: topicID, Partition: 1},
	})
	require.ErrorContains(t, err, "an undelete holds", "an empty page must not hide the hold")
	source.Close(s.ctx, true)
	removed, _, err := Remove(s.ctx, s.client, "t", id, false)
	require.NoError(t, err)
	require.Empty(t, removed[0].replicas[0].Dir)
}

func TestRemovalIsRejectedByControllersAndIfDeletionIsDisabled(t *testing.T) {
	t.Parallel()
	cluster := starter().StartWithDedicatedController(t, 1, "delete.topic.enable=false")
	s := connect(t, cluster.Addrs()...)
	_, _, err := Remove(s.ctx, s.client, "t", "", false)
	require.ErrorIs(t, err, kerr.TopicDeletionDisabled)
	controller := connect(t, cluster.Node(brokertest.ControllerID).Addr).client.SeedBrokers()[0]
	_, _, err = send(s.ctx, controller, deletedtopic.Request{Operation: deletedtopic.Remove, Name: "t"})
	require.ErrorIs(t, err, kerr.InvalidRequest)
}

func TestListingNeedsDescribeOnCluster(t *testing.T) {
	t.Parallel()
	b := starter().Start(t, retainHour, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
	s := connect(t, b.Addr)
	_, _, err := List(s.ctx, s.client, "")
	require.ErrorIs(t, err, kerr.ClusterAuthorizationFailed)
}

func TestUndeleteOfMirroredTopic(t *testing.T) {
	t.Parallel()
	east := connect(t, starter().Start(t, retainHour, fewOffsetPartitions).Addr)
	west := connect(t, starter().Start(t, retainHour, fewOffsetPartitions).Addr)
	for _, topic := range []string{"source", "copy"} {
		east.create(topic, nil, []int32{1})
		east.produce(topic, 0, "a b")
	}
	mirrortest.Start(t, "dr", east.seeds, west.seeds).AwaitCheckpoint()

	west.delete("copy")
	_, plan := west.mustUndelete(Options{Names: []string{"copy"}, Restore: restore.Options{As: "writable"}})
	require.Empty(t, plan.Topics[0].Configs, "the mirror state must not be restored")
	require.Equal(t, "0=a 1=b", west.read("writable", 0))

	east.delete("source")
	east.mustUndelete(Options{Names: []string{"source"}})
	require.Equal(t, "0=a 1=b", east.read("source", 0))
	mirrors := mirror.NewSharedAdmin(west.client)
	west.eventually(func(c *assert.CollectT) {
		d, err := mirrors.Describe(west.ctx, "dr")
		require.NoError(c, err)
		require.Contains(c, fmt.Sprintf("%+v", d.Topics), "recreated")
	})
}

// The only replica is down during the deletion, so the way in which its broker had stopped decides.
func TestSoleReplicaThatMissedDeletion(t *testing.T) {
	t.Parallel()
	for _, stop := range []string{"clean stop", "kill", "power failure", "clean stop for two hours"} {
		t.Run(stop, func(t *testing.T) {
			t.Parallel()
			cluster := starter().StartWithSingleController(t, 2, retainHour)
			s := connect(t, cluster.Node(1).Addr)
			s.create("t", map[string]string{"retention.ms": "-1"}, []int32{2})
			s.produce("t", 0, "a b")
			dir := cluster.Node(2).Dir
			if strings.HasPrefix(stop, "clean") {
				cluster.StopNode(2)
			} else {
				cluster.KillNode(2)
			}
			if stop == "power failure" {
				require.NoError(t, os.RemoveAll(filepath.Join(dir, ".running")))
			}
			s.delete("t")
			if strings.HasSuffix(stop, "hours") {
				cluster.Clock().Advance(2 * time.Hour)
				cluster.StartNode(2)
				require.Empty(t, s.awaitListed(0))
				require.Len(t, glob(t, dir, "t-0.*-stray"), 1)
				return
			}
			// Without the marker of a fast recovery, a kill cannot be distinguished from a power failure.
			isProvable := stop == "clean stop" || len(glob(t, dir, ".running")) > 0
			cluster.StartNode(2)
			listed := s.awaitListed(0)[0]
			require.Equal(t, isProvable, listed.Complete, "%v", listed.Problems)
			_, plan := s.mustUndelete(Options{Names: []string{"t"}, AllowIncomplete: !isProvable})
			require.Equal(t, "-1", plan.Topics[0].Configs["retention.ms"])
			require.Equal(t, "0=a 1=b", s.read("t", 0))
		})
	}
}

func TestUndeleteOfTopicThatWasBeingMoved(t *testing.T) {
	t.Parallel()
	cluster := starter().StartWithSingleController(t, 2, retainHour, "log.dirs={dir}/a,{dir}/b")
	s := connect(t, cluster.Node(1).Addr)
	s.create("t", nil, []int32{1})
	s.produce("t", 0, "a b")
	cluster.StopNode(2) // The reassignment cannot complete.
	_, err := s.admin.AlterPartitionAssignments(s.ctx, kadm.AlterPartitionAssignmentsReq{"t": {0: {2}}})
	require.NoError(t, err)
	dir := cluster.Node(1).Dir
	other := map[string]string{"a": "b", "b": "a"}[filepath.Base(filepath.Dir(glob(t, dir, "*/t-0")[0]))]
	move := kadm.AlterReplicaLogDirsReq{filepath.Join(dir, other): {"t": {0: {}}}}
	_, err = s.admin.AlterBrokerReplicaLogDirs(s.ctx, 1, move)
	require.NoError(t, err)
	s.delete("t")
	cluster.StartNode(2)
	s.awaitListed(0)
	_, plan := s.mustUndelete(Options{Names: []string{"t"}})
	require.EqualValues(t, 1, plan.Topics[0].ReplicationFactor)
	require.Equal(t, "0=a 1=b", s.read("t", 0))
	require.Empty(t, glob(t, dir, "*/*-future"))
}

func TestRetentionThatWouldHaveAppliedAnywayNeedsNoFlag(t *testing.T) {
	t.Parallel()
	s := connect(t, starter().Start(t, retainHour).Addr)
	s.create("t", map[string]string{"retention.bytes": "1"}, []int32{1})
	s.produce("t", 0, "a b")
	s.delete("t")
	changed := restore.Options{Configs: map[string]string{"retention.bytes": "0"}}
	_, _, err := s.undelete(Options{Names: []string{"t"}, Restore: changed})
	require.ErrorContains(t, err, "--allow-data-loss")
	s.mustUndelete(Options{Names: []string{"t"}})
}

func TestRestoredTopicIsNotReportedAsLostMetadata(t *testing.T) {
	t.Parallel()
	cluster, s := startCluster(t)
	s.create("t", nil, []int32{1, 2})
	s.produce("t", 0, "a b")
	dirs := []string{cluster.Node(1).Dir, cluster.Node(2).Dir}
	cluster.StopNode(2)
	s.awaitISR("t", 1)
	s.delete("t")
	cluster.StartNode(2)
	s.awaitListed(0)
	s.mustUndelete(Options{Names: []string{"t"}})
	for _, id := range []int{1, 2} {
		cluster.StopNode(id)
		cluster.StartNode(id)
	}
	require.Equal(t, "0=a 1=b", s.read("t", 0))
	for _, dir := range dirs {
		require.Empty(t, glob(t, dir, "*-stray"))
	}
}

func TestUndeleteOfSeveralTopicsChecksAllFirstAndResumes(t *testing.T) {
	t.Parallel()
	s := connect(t, starter().Start(t, retainHour, fewOffsetPartitions).Addr)
	ids := map[string]string{}
	for _, topic := range []string{"a", "b", "c", "taken"} {
		s.create(topic, nil, []int32{1})
		s.produce(topic, 0, topic+"1 "+topic+"2")
		s.commit("g", topic, 1)
		ids[topic] = s.delete(topic)
	}
	s.create("taken", nil, []int32{1})
	s.produce("taken", 0, "new")
	_, _, err := s.undelete(Options{Names: []string{"a", "taken"}})
	require.ErrorContains(t, err, "#merge-with-a-recreated-topic, which starts with: "+
		"minikafka topic undelete taken --id="+ids["taken"]+" --as taken-old")
	existing, err := s.admin.ListTopics(s.ctx)
	require.NoError(t, err)
	require.Equal(t, []string{"taken"}, existing.Names())

	ctx, interrupt := context.WithCancel(s.ctx)
	defer interrupt()
	source, err := Prepare(ctx, s.client, Options{Names: []string{"b", "a", "b"}, Restore: restore.Options{
		OnProgress: func(p restore.Progress) {
			if p.Phase == restore.Copying {
				interrupt()
			}
		},
	}})
	require.NoError(t, err)
	plan, err := restore.NewPlan(ctx, s.client, source, source.Options)
	require.NoError(t, err)
	require.Equal(t, []*restore.GroupPlan{{Name: "g", Offsets: 2}}, plan.Groups)
	require.ErrorIs(t, plan.Run(ctx), context.Canceled)
	source.Close(ctx, false)

	s.mustUndelete(Options{Names: []string{"a"}})
	_, plan = s.mustUndelete(Options{Names: []string{"a", "b", "c"}})
	for i, action := range []restore.Action{restore.Complete, restore.Resume, restore.Create} {
		topic := plan.Topics[i].Name
		require.Equal(t, action, plan.Topics[i].Action, topic)
		require.Equal(t, "0="+topic+"1 1="+topic+"2", s.read(topic, 0))
	}
	require.Equal(t, []string{"a=1 note", "b=1 note", "c=1 note"}, s.committed("g"))
}

// librdkafka ignores metadata with a lower leader epoch than it has seen, and its consumers then stall.
func TestUndeletedTopicHasHigherLeaderEpochsThanDeletedOne(t *testing.T) {
	t.Parallel()
	s := connect(t, starter().Start(t, retainHour, fewOffsetPartitions).Addr)
	leaderEpoch := func() int32 {
		found, err := kadm.NewClient(s.newClient()).ListTopics(s.ctx, "t")
		require.NoError(t, err)
		return found["t"].Partitions[0].LeaderEpoch
	}
	s.create("t", nil, []int32{1})
	s.produce("t", 0, "a")
	for range 2 { // The second round starts with an epoch above 0.
		before := leaderEpoch()
		s.mustUndelete(Options{Names: []string{"t"}, ID: s.delete("t")})
		require.Greater(t, leaderEpoch(), before)
	}
	require.Equal(t, "0=a", s.read("t", 0))
}
