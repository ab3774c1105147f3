package faults

import (
	"context"
	"errors"
	"io"
	"net/http"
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

	"minikafka/broker/brokermetrics"
	"minikafka/internal/spec/health"
	"minikafka/internal/spec/topics"
	"minikafka/internal/testutil/storagematrix"
	"minikafka/internal/testutil/testcluster"
	"minikafka/internal/testutil/testtier"
)

// storageTest is a cluster of three brokers and a dedicated controller, with a client.
type storageTest struct {
	*testcluster.Cluster
	t      *testing.T
	client *kgo.Client
	admin  *kadm.Client
}

func startStorageTest(t *testing.T, properties ...string) *storageTest {
	t.Helper()
	return startStorageTestAt(t, testtier.Release, properties...)
}

// startStorageTestAt is startStorageTest for a test with the given lowest level.
func startStorageTestAt(t *testing.T, lowest testtier.Level, properties ...string) *storageTest {
	t.Helper()
	testtier.Require(t, lowest)
	t.Parallel()
	starter := testcluster.WithoutTasksOrFsync()
	starter.Metrics = brokermetrics.New
	properties = append(properties,
		longSessions, "log.retention.check.interval.ms=100", "log.dir.failure.timeout.ms=10000")
	c := startOnHosts(t, starter, func(s testcluster.Starter) *testcluster.Cluster {
		return s.StartWithDedicatedController(t, 3, properties...)
	})
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Addrs()...), kgo.MetadataMinAge(50*time.Millisecond),
		kgo.UnknownTopicRetries(-1), kgo.ProducerBatchCompression(kgo.NoCompression()))
	require.NoError(t, err)
	t.Cleanup(client.Close)
	return &storageTest{c, t, client, kadm.NewClient(client)}
}

// await retries check until it succeeds.
func (s *storageTest) await(check func(context.Context, *assert.CollectT)) {
	s.t.Helper()
	require.EventuallyWithT(s.t, func(c *assert.CollectT) {
		ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Second)
		defer cancel()
		check(ctx, c)
	}, 2*time.Minute, 50*time.Millisecond)
}

// createTopic creates a partition with the replicas 1, 2 and 3, and appends two records to it.
func (s *storageTest) createTopic(name string, configs ...string) {
	topic := kmsg.CreateTopicsRequestTopic{
		Topic: name, NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{1, 2, 3}}},
	}
	for _, config := range configs {
		key, value, _ := strings.Cut(config, "=")
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, topic)
	resp, err := req.RequestWith(s.t.Context(), s.client)
	require.NoError(s.t, err)
	require.Zero(s.t, resp.Topics[0].ErrorCode)
	s.produce(name)
	s.produce(name)
}

func (s *storageTest) produce(topic string) {
	require.NoError(s.t, s.client.ProduceSync(s.t.Context(), &kgo.Record{Topic: topic, Value: []byte("v")}).FirstErr())
}

func (s *storageTest) awaitPartition(topic string, leader int32, isrSize int) {
	s.t.Helper()
	s.await(func(ctx context.Context, c *assert.CollectT) {
		req := kmsg.NewPtrMetadataRequest()
		req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
		resp, err := req.RequestWith(ctx, s.client.Broker(int(leader)))
		require.NoError(c, err)
		require.Len(c, resp.Topics[0].Partitions, 1)
		require.Equal(c, leader, resp.Topics[0].Partitions[0].Leader)
		require.Len(c, resp.Topics[0].Partitions[0].ISR, isrSize)
	})
}

func (s *storageTest) awaitProblem(id int, code health.Code, want bool) {
	s.t.Helper()
	addr := s.Node(id).Addr
	s.await(func(ctx context.Context, c *assert.CollectT) {
		report, err := storagematrix.Health(ctx, addr)
		require.NoError(c, err)
		hasCode := func(p health.Problem) bool { return p.Code == code }
		require.Equal(c, want, slices.ContainsFunc(report.Problems, hasCode), "%+v", report.Problems)
	})
}

func (s *storageTest) firstSegment(id int, topic string) string {
	return filepath.Join(s.Node(id).Dir, topic+"-0", "00000000000000000000.log")
}

func (s *storageTest) awaitFirstSegmentDeleted(id int, topic string) {
	s.t.Helper()
	path := s.firstSegment(id, topic)
	s.await(func(_ context.Context, c *assert.CollectT) { require.NoFileExists(c, path) })
}

func TestLeaderWithWrongClockSuspendsOnlyTimeBasedRetention(t *testing.T) {
	const skew = 30 * 24 * time.Hour
	s := startStorageTest(t)
	restart := func(skew time.Duration) {
		s.StopNode(1)
		skewClock(s.Cluster, 1, skew)
		s.StartNode(1)
	}
	// Each of these topics is created after the previous one was emptied, so at least one complete
	// retention check runs with the wrong clock.
	checkRetention := func(prefix string) {
		s.awaitProblem(1, health.ClockUntrusted, true)
		for _, topic := range []string{prefix + "1", prefix + "2", prefix + "3"} {
			s.createTopic(topic, "retention.bytes=0")
			s.awaitFirstSegmentDeleted(1, topic)
		}
		for id := 1; id <= 3; id++ {
			require.FileExists(t, s.firstSegment(id, "week"))
		}
	}
	s.createTopic("week")
	s.awaitPartition("week", 1, 3)
	skewClock(s.Cluster, 1, skew)
	checkRetention("jump")
	restart(skew)
	checkRetention("restart")
	s.awaitProblem(2, health.ClockUntrusted, false)

	restart(0)
	s.awaitProblem(1, health.ClockUntrusted, false)
	s.createTopic("expired", "retention.ms=1")
	s.awaitPartition("expired", 1, 3) // The leader follows no other replica's log start offset.
	s.awaitFirstSegmentDeleted(1, "expired")
}

func TestDedicatedControllerDistrustsClockThatHasJumped(t *testing.T) {
	s := startStorageTest(t, "minikafka.http.listeners=127.0.0.1:0")
	url := "http://" + s.Node(testcluster.ControllerID).HTTPAddress() + "/metrics"
	for _, step := range []struct {
		skew     time.Duration
		problems string
	}{{30 * 24 * time.Hour, "1"}, {0, "0"}} {
		skewClock(s.Cluster, testcluster.ControllerID, step.skew)
		s.await(func(ctx context.Context, c *assert.CollectT) {
			req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
			require.NoError(c, err)
			resp, err := http.DefaultClient.Do(req)
			require.NoError(c, err)
			text, err := io.ReadAll(resp.Body)
			require.NoError(c, errors.Join(err, resp.Body.Close()))
			series := `minikafka_health_problems{code="clock_untrusted"} ` + step.problems + "\n"
			require.True(c, strings.Contains(string(text), series), "missing %s", series)
		})
	}
}

func TestShiftWallClockKeepsMonotonicReading(t *testing.T) {
	now := time.Now()
	shifted := shiftWallClock(now, -time.Hour)
	require.Zero(t, shifted.Sub(now))
	require.Equal(t, -time.Hour, shifted.Round(0).Sub(now))
}

func TestLeaderWithWrongClockAcceptsRecordsAndDoesNotBackdateThem(t *testing.T) {
	const skew = 30 * 24 * time.Hour
	s := startStorageTest(t)
	s.createTopic("created", "message.timestamp.before.max.ms=3600000")
	s.createTopic("appended", "message.timestamp.type=LogAppendTime")
	for _, skew := range []time.Duration{-skew, skew} {
		skewClock(s.Cluster, 1, skew)
		s.await(func(ctx context.Context, c *assert.CollectT) {
			// A comparison with the other brokers can time out on an overloaded machine.
			require.NoError(c, s.client.ProduceSync(ctx, &kgo.Record{Topic: "created"}).FirstErr())
		})
		outOfRange := &kgo.Record{Topic: "created", Timestamp: time.Now().Add(2 * skew)}
		require.ErrorIs(t, s.client.ProduceSync(t.Context(), outOfRange).FirstErr(), kerr.InvalidTimestamp)
		s.produce("appended")
	}
	s.awaitPartition("appended", 1, 3)
	consumer, err := kgo.NewClient(kgo.SeedBrokers(s.Addrs()...), kgo.ConsumeTopics("appended"))
	require.NoError(t, err)
	defer consumer.Close()
	ctx, cancel := context.WithTimeout(t.Context(), faultTimeout)
	defer cancel()
	for count := 0; count < 4; {
		for _, r := range consumer.PollFetches(ctx).Records() {
			require.Less(t, time.Since(r.Timestamp), skew/2, "age of offset %d", r.Offset)
			count++
		}
		require.NoError(t, ctx.Err())
	}
}

func TestFollowerSetsAsideCommittedRecordsThatLeaderLacks(t *testing.T) {
	s := startStorageTest(t, "unclean.leader.election.enable=true")
	s.createTopic("t")
	s.StopNode(3)
	s.produce("t")
	s.StopNode(2)
	segment := s.firstSegment(1, "t")
	s.StopNode(1)
	before, err := os.ReadFile(segment)
	require.NoError(t, err)
	s.StartNode(3)
	s.awaitPartition("t", 3, 1)
	s.StartNode(1)
	s.awaitPartition("t", 3, 2)
	s.StopNode(1)
	s.StartNode(1)
	s.awaitProblem(1, health.RecordsSetAside, true)

	entries, err := os.ReadDir(s.Node(1).Dir)
	require.NoError(t, err)
	i := slices.IndexFunc(entries, func(e os.DirEntry) bool { return strings.HasSuffix(e.Name(), ".truncated.log") })
	path := filepath.Join(s.Node(1).Dir, entries[i].Name())
	setAside, err := os.ReadFile(path)
	require.NoError(t, err)
	after, err := os.ReadFile(segment)
	require.NoError(t, err)
	require.NotEmpty(t, setAside)
	require.Equal(t, before, append(after, setAside...))
	reports, err := filepath.Glob(filepath.Join(s.Node(1).Dir, "*.lost"))
	require.NoError(t, err)
	require.Len(t, reports, 1)
	require.NoError(t, os.Remove(reports[0])) // Deleting the report by hand also acknowledges the loss.
	s.Clock().Advance(5 * time.Second)
	s.awaitProblem(1, health.RecordsSetAside, false)
}

func TestDeleteRecordsFreesFullDiskOfFollower(t *testing.T) {
	s := startStorageTest(t)
	s.createTopic("t")
	defer s.FillDisk(3)()
	s.awaitPartition("t", 1, 2)
	s.produce("t")
	var offsets kadm.Offsets
	offsets.AddOffset("t", 0, 3, -1)
	s.await(func(ctx context.Context, c *assert.CollectT) {
		deleted, err := s.admin.DeleteRecords(ctx, offsets)
		require.NoError(c, err)
		require.NoError(c, deleted.Error())
	})
	s.awaitFirstSegmentDeleted(3, "t")
}

func TestDedicatedControllerRestoresMetaProperties(t *testing.T) {
	s := startStorageTest(t)
	path := filepath.Join(s.Node(testcluster.ControllerID).Dir, "meta.properties")
	s.await(func(_ context.Context, c *assert.CollectT) { require.FileExists(c, path+".copy") })
	s.StopNode(testcluster.ControllerID)
	require.NoError(t, os.WriteFile(path, make([]byte, 10), 0o600))
	s.StartNode(testcluster.ControllerID)
	s.createTopic("t")
}

func TestHealthReportsTopicThatMetadataLogHasLost(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	c := testcluster.WithoutTasksOrFsync().StartStaticQuorum(t, 3, longSessions)
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Addrs()...), kgo.MetadataMinAge(50*time.Millisecond),
		kgo.UnknownTopicRetries(-1))
	require.NoError(t, err)
	t.Cleanup(client.Close)
	s := &storageTest{c, t, client, kadm.NewClient(client)}
	s.createTopic("deleted")
	s.await(func(_ context.Context, c *assert.CollectT) { require.FileExists(c, s.firstSegment(3, "deleted")) })

	// A deletion that a node has missed is no loss.
	s.StopNode(3)
	s.await(func(ctx context.Context, c *assert.CollectT) {
		if _, err := s.admin.DeleteTopic(ctx, "deleted"); !errors.Is(err, kerr.UnknownTopicOrPartition) {
			require.NoError(c, err)
		}
	})
	s.StartNode(3)
	s.await(func(ctx context.Context, c *assert.CollectT) {
		report, err := storagematrix.Health(ctx, s.Node(3).Addr)
		require.NoError(c, err)
		require.Empty(c, report.Problems)
		require.Len(c, report.Notices, 1)
		require.Equal(c, health.StrayLogsFound, report.Notices[0].Code)
	})

	// All logs are truncated at the same position, which precedes the creation of the topic.
	before, err := os.Stat(s.firstSegment(3, topics.ClusterMetadata))
	require.NoError(t, err)
	s.createTopic("lost")
	var segments []string
	for id := 1; id <= 3; id++ {
		s.await(func(_ context.Context, c *assert.CollectT) { require.FileExists(c, s.firstSegment(id, "lost")) })
		segments = append(segments, s.firstSegment(id, topics.ClusterMetadata))
	}
	for id := 1; id <= 3; id++ {
		s.KillNode(id)
	}
	for _, segment := range segments {
		require.NoError(t, os.Truncate(segment, before.Size()))
	}
	s.StartNodes(1, 2, 3)
	s.awaitProblem(1, health.StrayLogsFound, true)

	s.StopNode(1)
	s.StartNode(1)
	s.awaitProblem(1, health.StrayLogsFound, true)
}
