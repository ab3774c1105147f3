package faults

import (
	"bufio"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/brokertest/mirrortest"
	"minikafka/internal/admin"
	"minikafka/internal/cli"
	"minikafka/internal/testutil/testclient"
	"minikafka/internal/testutil/testcluster"
	"minikafka/internal/testutil/testtier"
)

// groupLossTest has a topic t with 30 records, whose only replica can lose the last 20.
type groupLossTest struct {
	*testcluster.Cluster
	t         *testing.T
	client    *kgo.Client
	leader    int
	keptBytes int64
}

// startGroupLossTest starts the given number of nodes. With two, the groups' coordinator is not the leader of t.
func startGroupLossTest(t *testing.T, nodes int) *groupLossTest {
	t.Parallel()
	s := &groupLossTest{t: t, leader: nodes}
	s.Cluster = testcluster.WithoutTasksOrFsync().StartWithSingleController(t, nodes, "min.insync.replicas=1")
	s.client = testclient.ForCluster(t, s.Cluster, kgo.DisableIdempotentWrite())
	testclient.CreateAssignedTopic(t, s.client, "__consumer_offsets",
		map[string]string{"cleanup.policy": "compact"}, []int32{1})
	testclient.CreateAssignedTopic(t, s.client, "t", nil, []int32{int32(s.leader)})
	testclient.ProduceRange(t, s.client, "t", 0, 10)
	segment, err := os.Stat(s.segmentPath())
	require.NoError(t, err)
	s.keptBytes = segment.Size()
	testclient.ProduceRange(t, s.client, "t", 10, 30)
	return s
}

func (s *groupLossTest) segmentPath() string {
	return filepath.Join(s.Node(s.leader).Dir, "t-0", "00000000000000000000.log")
}

// failPower restarts the leader without the last 20 records, and without a checkpoint that has seen them.
func (s *groupLossTest) failPower() {
	dir := s.Node(s.leader).Dir
	segment := s.segmentPath()
	s.KillNode(s.leader)
	require.NoError(s.t, os.RemoveAll(filepath.Join(dir, ".running")))
	require.NoError(s.t, os.RemoveAll(filepath.Join(dir, "replication-offset-checkpoint")))
	require.NoError(s.t, os.Truncate(segment, s.keptBytes))
	s.StartNode(s.leader)
}

func (s *groupLossTest) admin() *admin.Cluster { return admin.NewCluster(s.client) }

func (s *groupLossTest) commit(group string, offset int64) {
	offsets := kadm.Offsets{}
	offsets.Add(kadm.Offset{Topic: "t", At: offset, LeaderEpoch: -1})
	require.NoError(s.t, s.admin().CommitAllOffsets(s.t.Context(), group, offsets))
}

// awaitLosses waits until there are n losses, and returns them.
func (s *groupLossTest) awaitLosses(n int) (losses []admin.Loss) {
	s.t.Helper()
	require.EventuallyWithT(s.t, func(c *assert.CollectT) {
		var err error
		losses, err = s.admin().Losses(s.t.Context())
		require.NoError(c, err)
		require.Len(c, losses, n)
	}, time.Minute, 20*time.Millisecond)
	return losses
}

// requireNoLoss fails the test if a loss is reported within the time of several checks.
func (s *groupLossTest) requireNoLoss() {
	s.t.Helper()
	for range 6 {
		time.Sleep(50 * time.Millisecond)
		losses, err := s.admin().Losses(s.t.Context())
		require.NoError(s.t, err)
		require.Empty(s.t, losses)
	}
}

// awaitFinding waits until the group's first finding has the given problem, and returns it with the group.
func (s *groupLossTest) awaitFinding(group, problem string) (g *admin.GroupDetail, first admin.Finding) {
	s.t.Helper()
	require.EventuallyWithT(s.t, func(c *assert.CollectT) {
		var err error
		g, err = s.admin().Group(s.t.Context(), group)
		require.NoError(c, err)
		findings, err := s.admin().DiagnoseGroup(s.t.Context(), g)
		require.NoError(c, err)
		require.NotEmpty(c, findings)
		first = findings[0]
		require.Equal(c, problem, first.Problem)
	}, time.Minute, 20*time.Millisecond)
	return g, first
}

func TestGroupBeyondRecoveredLogEndIsReportedUntilItGoesBack(t *testing.T) {
	for name, nodes := range map[string]int{"single node": 1, "remote coordinator": 2} {
		t.Run(name, func(t *testing.T) {
			s := startGroupLossTest(t, nodes)
			s.commit("behind", 10)
			for _, group := range []string{"reset", "deleted", "acknowledged"} {
				s.commit(group, 30)
			}
			s.failPower()
			testclient.ProduceRange(t, s.client, "t", 30, 55) // The log ends at offset 35.
			s.commit("behind", 35)

			s.awaitLosses(3)
			const command = "minikafka group reset reset --topic t --partition 0 --to 10"
			_, finding := s.awaitFinding("reset", "t-0: the group will skip the new records at offsets 10 to 29")
			require.Contains(t, finding.Remedy, command)

			s.commit("reset", 35)
			s.StopNode(s.leader)
			s.StartNode(s.leader)
			s.awaitFinding("reset", "t-0: the group may have skipped the new records at offsets 10 to 29")
			s.awaitLosses(3)

			_, err := s.admin().ResetGroupOffsets(t.Context(), "reset", admin.OffsetReset{To: "10"})
			require.NoError(t, err)
			s.awaitLosses(2)
			require.NoError(t, s.admin().DeleteInactiveGroup(t.Context(), "deleted"))
			last := s.awaitLosses(1)[0]
			require.Contains(t, last.Cause, "minikafka group reset acknowledged --topic t --partition 0 --to 10")
			_, err = s.admin().AcknowledgeLosses(t.Context(), []string{last.ID}, false)
			require.NoError(t, err)
			s.awaitFinding("acknowledged", "No active consumers: lag is 5")
		})
	}
}

func TestConsumeCommandContinuesAfterLostEnd(t *testing.T) {
	s := startGroupLossTest(t, 1)
	reader, writer := io.Pipe()
	root := &cobra.Command{Use: "minikafka"}
	cli.AddCommands(root)
	root.SetOut(writer)
	root.SetErr(io.Discard)
	root.SetContext(t.Context())
	args := []string{"consume", "t", "--from-beginning", "--follow", "-n", "35", "-o", "value", "-b", s.Addrs()[0]}
	go func() { writer.CloseWithError(cli.Execute(root, args)) }()
	lines := bufio.NewScanner(reader)
	requireLines := func(n int) {
		for range n {
			require.True(t, lines.Scan(), "the command has ended: %v", lines.Err())
		}
	}

	requireLines(30)
	s.failPower()
	testclient.ProduceRange(t, s.client, "t", 30, 35) // These reuse the offsets 10 to 14.
	requireLines(5)
	require.False(t, lines.Scan())
	require.NoError(t, lines.Err())
}

func TestConsumerThatCommitsItsOldPositionIsReported(t *testing.T) {
	s := startGroupLossTest(t, 1)
	s.commit("g", 5)
	s.failPower()
	s.commit("g", 30)
	s.awaitLosses(1)

	// The report must end although no periodic check may see the reset.
	testclient.ProduceRange(t, s.client, "t", 30, 55)
	s.commit("g", 10)
	s.commit("g", 35)
	s.awaitLosses(0)
}

// After a clean stop, only a read finds a corrupt last batch, so the log loses its end while the broker runs.
func TestGroupIsReportedIfRunningBrokerSalvagesLogEnd(t *testing.T) {
	s := startGroupLossTest(t, 1)
	testclient.ProduceValues(t, s.client, "t", "the last record")
	s.commit("g", 31)
	segment := s.segmentPath()
	s.StopNode(1)
	corruptText(t, segment, "the last record")
	s.StartNode(1)
	s.requireNoLoss()

	testclient.ConsumeValues(t, s.Cluster, "t", 30)
	s.awaitFinding("g", "t-0: the group will skip the new records at offsets 30 to 30")
}

func TestFutureOffsetIsNoLossAfterKillOrCleanRestart(t *testing.T) {
	s := startGroupLossTest(t, 1)
	s.commit("g", 100)
	for _, stop := range []func(int){s.StopNode, s.KillNode} {
		require.Eventually(t, func() bool {
			_, err := os.Stat(filepath.Join(s.Node(1).Dir, ".running"))
			return err == nil
		}, time.Minute, 20*time.Millisecond)
		stop(1)
		s.StartNode(1)
		g, _ := s.awaitFinding("g", "t-0: offset 100 is beyond the log end offset 30")
		require.EqualValues(t, -1, g.Lag)
		s.requireNoLoss()
	}
}

func TestGroupIsReportedIfLogIsLostWithoutOtherEvidence(t *testing.T) {
	s := startGroupLossTest(t, 1)
	s.commit("g", 30)
	dir := s.Node(1).Dir
	s.KillNode(1)
	for _, name := range []string{".running", "replication-offset-checkpoint", "t-0"} {
		require.NoError(t, os.RemoveAll(filepath.Join(dir, name)))
	}
	s.StartNode(1)
	s.awaitFinding("g", "t-0: the group will skip the new records at offsets 0 to 29")
}

func TestGroupAheadOfMirrorIsNotReported(t *testing.T) {
	testtier.Require(t, testtier.CI)
	t.Parallel()
	source := starter().Start(t)
	sourceClient := testclient.New(t, source.Addr)
	testclient.CreateTopic(t, sourceClient, "t", 1)
	s := &groupLossTest{t: t}
	s.Cluster = starter().StartWithSingleController(t, 1, "offsets.topic.replication.factor=1", "min.insync.replicas=1")
	s.client = testclient.ForCluster(t, s.Cluster)
	mirrortest.Start(t, "dr", []string{source.Addr}, s.Addrs())
	s.commit("g", 30)
	dir := s.Node(1).Dir
	s.KillNode(1)
	require.NoError(t, os.RemoveAll(filepath.Join(dir, ".running")))
	s.StartNode(1)

	require.EventuallyWithT(t, func(c *assert.CollectT) {
		g, err := s.admin().Group(t.Context(), "g")
		require.NoError(c, err)
		require.Zero(c, g.Offsets[0].HighWatermark)
		findings, err := s.admin().DiagnoseGroup(t.Context(), g)
		require.NoError(c, err)
		require.Empty(c, findings)
	}, time.Minute, 20*time.Millisecond)
	s.requireNoLoss()
}
