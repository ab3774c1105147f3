package faults

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker"
	"minikafka/internal/lib/vfs"
	"minikafka/internal/testutil/testclient"
	"minikafka/internal/testutil/testcluster"
	"minikafka/internal/testutil/testtier"
	"minikafka/internal/testutil/vfstest"
	"minikafka/logstore"
)

// killPoint is the disk that a kill just before a file system operation would leave.
type killPoint struct {
	name string
	disk *vfstest.Mem
}

// recordKillPoints runs work on a broker, and returns a kill point for each of its changes to the disk. The points
// lack the running marker, as on a file system whose mount cannot be identified.
func recordKillPoints(t *testing.T, disk *vfstest.Mem, properties []string, work func(*broker.Broker)) []killPoint {
	var mu sync.Mutex
	var points []killPoint
	record := func(op vfstest.Op, name string, n int) error {
		isChange := op == vfstest.OpWrite || op == vfstest.OpTruncate || op == vfstest.OpRename ||
			op == vfstest.OpRemove || op == vfstest.OpMkdir
		if isChange {
			clone := disk.CrashClone(vfstest.CrashOptions{Unsynced: vfstest.KeepAll})
			_ = clone.Remove("/a/.running") // It may not exist.
			mu.Lock()
			defer mu.Unlock()
			points = append(points, killPoint{fmt.Sprintf("%s %d of %s", op, n, name), clone})
		}
		return nil
	}
	options := broker.Options{FS: vfstest.Faulty(disk, record), Logger: slog.New(slog.DiscardHandler)}
	b, err := testcluster.TryStart(t, options, properties...)
	require.NoError(t, err)
	work(b)
	require.NoError(t, b.Stop(t.Context()))
	mu.Lock()
	defer mu.Unlock()
	return points
}

func requireNoLossReportAfterRestart(t *testing.T, p killPoint, properties []string) {
	options := broker.Options{FS: p.disk, Logger: slog.New(slog.DiscardHandler)}
	b, err := testcluster.TryStart(t, options, properties...)
	require.NoError(t, err)
	client := testclient.New(t, b.Endpoints()[0].Address())
	defer client.Close()
	// An application may recreate the topic only after the restart. It may also exist already.
	_, _ = kadm.NewClient(client).CreateTopic(t.Context(), 1, 1, nil, "t")
	awaitPartitionServed(t, client)
	require.NoError(t, b.Stop(t.Context()))
	for path, content := range readTree(t, p.disk, "/a") {
		require.False(t, logstore.IsLossFile(path), "after a kill before %s: %s", p.name, content)
	}
}

// The checkpoint files name partitions without their topic IDs, so their entries can outlive a topic.
func TestKillWhileTopicIsRecreatedGivesNoLossReport(t *testing.T) {
	testtier.Require(t, testtier.CI)
	t.Parallel()
	for name, properties := range map[string][]string{
		"deleted logs are kept":    {"log.segment.delete.delay.ms=60000", testcluster.NotDurable},
		"deleted logs are removed": {"log.segment.delete.delay.ms=0"},
	} {
		t.Run(name, func(t *testing.T) {
			properties = append(properties, "log.dirs=/a", "log.initial.task.delay.ms=0",
				"replica.high.watermark.checkpoint.interval.ms=50", "log.flush.offset.checkpoint.interval.ms=50",
				"log.flush.start.offset.checkpoint.interval.ms=50")
			disk := vfstest.NewMem()
			points := recordKillPoints(t, disk, properties, func(b *broker.Broker) {
				recreateTopicWithFewerRecords(t, b, disk)
			})
			// The ci level checks only the kills just after the directory of a new log was created.
			checksAll := testtier.AtLeast(t, testtier.Release)
			for _, p := range points {
				if checksAll || strings.HasSuffix(p.name, "/t-0/partition.metadata") {
					requireNoLossReportAfterRestart(t, p, properties)
				}
			}
		})
	}
}

// recreateTopicWithFewerRecords runs three incarnations of topic "t", each until its records are checkpointed.
func recreateTopicWithFewerRecords(t *testing.T, b *broker.Broker, disk vfs.FS) {
	client := testclient.New(t, b.Endpoints()[0].Address())
	admin := kadm.NewClient(client)
	for records := 3; records > 0; records-- {
		testclient.CreateTopic(t, client, "t", 1)
		producer := testclient.New(t, b.Endpoints()[0].Address())
		for range records {
			require.NoError(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr())
		}
		trimmed := kadm.Offsets{}
		trimmed.AddOffset("t", 0, int64(records-1), -1)
		deleted, err := admin.DeleteRecords(t.Context(), trimmed)
		require.NoError(t, errors.Join(err, deleted.Error()))
		require.Eventually(t, func() bool {
			checkpoint, _ := disk.ReadFile("/a/replication-offset-checkpoint")
			return strings.Contains(string(checkpoint), fmt.Sprintf("t 0 %d\n", records))
		}, testclient.Timeout, time.Millisecond)
		_, err = admin.DeleteTopic(t.Context(), "t")
		require.NoError(t, err)
		client.PurgeTopicsFromClient("t")
	}
}

func awaitPartitionServed(t *testing.T, client *kgo.Client) {
	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID = -1
	req.Topics = []kmsg.ListOffsetsRequestTopic{{
		Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: -1}},
	}}
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		resp, err := req.RequestWith(t.Context(), client.SeedBrokers()[0])
		require.NoError(c, err)
		require.Zero(c, resp.Topics[0].Partitions[0].ErrorCode)
	}, testclient.Timeout, time.Millisecond)
}
