package faults

import (
	"log/slog"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/broker"
	"minikafka/internal/testutil/testclient"
	"minikafka/internal/testutil/testcluster"
	"minikafka/internal/testutil/vfstest"
)

// These tests list the syncs of a single node. A sync takes up to 20 ms on a laptop, so each one counts.

const (
	countedDir     = "/data"
	metadataLogDir = "__cluster_metadata-0"
	segmentFile    = "00000000000000000000.log"
	epochsFile     = "leader-epoch-checkpoint"
	journalFile    = ".journal-0"
)

// syncCountTest runs a node that flushes, on an in-memory disk that records its syncs.
type syncCountTest struct {
	*txnProducer
	disk *vfstest.Mem
	node *broker.Broker

	mu sync.Mutex
	// synced has the base names of the synced files. A SyncFS appears as the lock file.
	synced []string
}

func startSyncCountTest(t *testing.T) *syncCountTest {
	s := &syncCountTest{txnProducer: &txnProducer{t: t, isV2: true}}
	s.start(vfstest.NewMem())
	return s
}

func (s *syncCountTest) start(disk *vfstest.Mem) {
	s.take()
	s.disk = disk
	options := broker.Options{FS: vfstest.Faulty(disk, s.record), Logger: slog.New(slog.DiscardHandler)}
	var err error
	s.node, err = testcluster.TryStart(s.t, options, "log.dirs="+countedDir,
		"transaction.state.log.num.partitions=1", "offsets.topic.num.partitions=1",
		"replica.high.watermark.checkpoint.interval.ms=3600000", "log.flush.offset.checkpoint.interval.ms=3600000")
	require.NoError(s.t, err)
	s.connect(s.node.Endpoints()[0].Address())
	// The copy of meta.properties is written in the background.
	require.Eventually(s.t, func() bool {
		_, err := disk.CrashClone(vfstest.CrashOptions{}).Stat(countedDir + "/meta.properties.copy")
		return err == nil
	}, time.Minute, time.Millisecond)
}

func (s *syncCountTest) record(op vfstest.Op, name string, _ int) error {
	isSync := op == vfstest.OpSync || op == vfstest.OpSyncDir || op == vfstest.OpSyncFS
	if isSync && !strings.HasSuffix(name, ".probe") { // A timer starts the probes, and nothing waits for them.
		s.mu.Lock()
		defer s.mu.Unlock()
		s.synced = append(s.synced, path.Base(name))
	}
	return nil
}

// take returns the syncs since the last call.
func (s *syncCountTest) take() (synced []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	synced, s.synced = s.synced, nil
	return synced
}

func (s *syncCountTest) stop() {
	s.client.Close()
	require.NoError(s.t, s.node.Stop(s.t.Context()))
}

// laterStartSyncs lists what every start syncs. The batches are the leader change, the registration and the unfencing.
var laterStartSyncs = []string{"data", "quorum-state.tmp", metadataLogDir, segmentFile, segmentFile, segmentFile}

func TestSyncsOfStartAndStop(t *testing.T) {
	s := startSyncCountTest(t)
	first := []string{
		"/", "data", "00000000000000000000-0000000000.checkpoint.tmp", metadataLogDir, "meta.properties.tmp",
		"partition.metadata", segmentFile, // The bootstrap records.
		"meta.properties.copy.tmp", "data",
	}
	require.ElementsMatch(t, append(first, laterStartSyncs...), s.take())
	s.stop()
	require.Equal(t, []string{segmentFile, epochsFile, ".kafka_cleanshutdown.tmp", "data"}, s.take())
	s.start(s.disk.CrashClone(vfstest.CrashOptions{}))
	require.Equal(t, laterStartSyncs, s.take())
}

func TestSyncsOfManyPartitions(t *testing.T) {
	const partitions = 100
	s := startSyncCountTest(t)
	s.take()
	testclient.CreateTopic(t, s.client, "a", partitions)
	require.Equal(t, []string{segmentFile}, s.take())
	require.NoError(t, <-startProduceTo(t, s.node.Endpoints()[0].Address(), "a", partitions, -1, []byte("v")))
	killed := s.disk.CrashClone(vfstest.CrashOptions{Unsynced: vfstest.KeepAll})
	s.take()
	s.stop()
	require.Equal(t, []string{
		segmentFile, segmentFile, epochsFile, ".lock",
		"recovery-point-offset-checkpoint.tmp", "replication-offset-checkpoint.tmp", "data",
		".kafka_cleanshutdown.tmp", "data",
	}, s.take())

	// On Linux, the segments are also synced one by one, but concurrently.
	for isSelective, segments := range map[bool]int{false: partitions, true: 0} {
		disk := killed.CrashClone(vfstest.CrashOptions{Unsynced: vfstest.KeepAll})
		disk.IsSyncFSSelective = isSelective
		s.start(disk)
		ends, err := kadm.NewClient(s.client).ListEndOffsets(t.Context(), "a")
		require.NoError(t, err)
		require.NoError(t, ends.Error())
		ends.Each(func(end kadm.ListedOffset) { require.EqualValues(t, 1, end.Offset) })
		want := slices.Concat([]string{".lock"}, slices.Repeat([]string{segmentFile}, segments), laterStartSyncs)
		require.Equal(t, want, s.take())
		s.stop()
	}
}

// The first join of a cluster also creates __consumer_offsets, with one sync.
func TestSyncsOfFirstJoin(t *testing.T) {
	s := startSyncCountTest(t)
	s.take()
	join := kmsg.NewPtrJoinGroupRequest()
	join.Group, join.ProtocolType, join.SessionTimeoutMillis, join.RebalanceTimeoutMillis = "g", "c", 600_000, 600_000
	join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "p"}}
	joined, err := join.RequestWith(t.Context(), s.client)
	require.NoError(t, err)
	require.Equal(t, kerr.MemberIDRequired.Code, joined.ErrorCode)
	join.MemberID = joined.MemberID
	joined, err = join.RequestWith(t.Context(), s.client)
	require.NoError(t, err)
	assign := kmsg.NewPtrSyncGroupRequest()
	assign.Group, assign.MemberID, assign.Generation = "g", joined.MemberID, joined.Generation
	assign.ProtocolType, assign.Protocol = joined.ProtocolType, joined.Protocol
	assigned, err := assign.RequestWith(t.Context(), s.client)
	require.NoError(t, err)
	require.Zero(t, assigned.ErrorCode)
	require.Equal(t, []string{segmentFile, journalFile, journalFile}, s.take())
}

func TestSyncsOfTransaction(t *testing.T) {
	s := startSyncCountTest(t)
	testclient.CreateTopic(t, s.client, "a", 1)
	testclient.CreateTopic(t, s.client, "b", 1)
	s.init()
	s.commitOffset(0) // This creates __consumer_offsets.
	s.finish(true)
	for _, c := range []struct {
		name string
		work func()
		// want counts two syncs for each partition, and one each for the decision, all markers and the completion.
		// The completion shares its sync with the start of a transaction that is already waiting.
		want int
	}{
		{"one partition", func() { require.NoError(t, s.send("a", "v")) }, 2 + 3},
		{"with an offset", func() { require.NoError(t, s.send("a", "v")); s.commitOffset(1) }, 4 + 3},
		{"two partitions and an offset", func() { s.sendBoth("v"); s.commitOffset(2) }, 6 + 3},
	} {
		// The markers' flushes are requested one after another. If the host interrupts that, they need two syncs.
		var counts []int
		for len(counts) < 10 && !slices.Contains(counts, c.want) {
			s.take()
			c.work()
			s.finish(true)
			counts = append(counts, len(s.take()))
		}
		require.Equal(t, c.want, slices.Min(counts), c.name)
	}
}
