package replication

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/vfs"
	"minikafka/metadata"
)

// These tests interleave the opening of a log, or the broker's registration, with a metadata change.

func startNodeWithTornBatch(t *testing.T) *killedNode {
	t.Helper()
	return startKilledNode(t, func(disk *vfs.Mem) { resizeSegment(t, disk, len(testBatch(t, 2))+20) }, 2)
}

func TestReplicaElectedJustBeforeItsLogIsReplacedRestoresStrayLog(t *testing.T) {
	n := startNodeWithTornBatch(t)
	n.elect(2)
	topic := *n.lastImage.TopicByName("t")
	state := topic.Partitions[0]
	state.Leader = 1
	state.ISR = []int32{1}
	state.LeaderEpoch++
	state.PartitionEpoch++
	state.LeaderRecoveryState = leaderRecovering
	topic.Partitions = []metadata.Partition{state}

	p := n.findPartition("t", 0)
	require.True(t, p.NeedsLogOpen())
	updates := n.planReplicaUpdate(nil, n.topics["t"], &topic, 0, &p)
	n.openPartition(p)
	n.applyReplicaUpdate(&updates[0], leadershipChangeOptions{nodeID: 1, image: n.lastImage})
	n.openPartition(p)
	require.EqualValues(t, 2, p.Log().LogEndOffset())
}

func TestLogThatLosesItsLastPeerWhileLoadingTakesPartInComparison(t *testing.T) {
	n := startKilledNode(t, func(disk *vfs.Mem) {
		require.NoError(t, disk.Remove("/d/recovery-point-offset-checkpoint")) // The records were not flushed.
		resizeSegment(t, disk, len(testBatch(t, 2)))
	}, 2)
	require.NoError(t, n.store.Close(1))
	isArmed := false
	n.restartOn(vfs.Faulty(n.fs, func(op vfs.Op, name string, _ int) error {
		if isArmed && op == vfs.OpRead && strings.HasSuffix(name, ".log") {
			isArmed = false
			n.apply(&metadata.PartitionChangeRecord{
				TopicID: metadata.UUID{1}, Leader: ptr(metadata.NoLeader), ISR: []int32{},
				EligibleLeaderReplicas: []int32{}, LastKnownELR: []int32{2},
			})
		}
		return nil
	}))
	n.elect(2, 1)
	isArmed = true
	n.Partition("t", 0)
	require.False(t, isArmed)
	require.EqualValues(t, 2, n.logPositions(n.lastImage)[0].EndOffset)
}

func TestFollowerFetchesOnlyAfterItHasAppliedItsRegistration(t *testing.T) {
	n := newTestNode(t)
	n.apply(&metadata.RegisterBrokerRecord{BrokerID: 1, BrokerEpoch: 5})
	n.o.BrokerEpoch = func() int64 { return 9 }
	require.EqualValues(t, -1, n.fetchers.o.brokerEpoch())
	n.apply(&metadata.RegisterBrokerRecord{BrokerID: 1, BrokerEpoch: 9})
	require.EqualValues(t, 9, n.fetchers.o.brokerEpoch())
}
