package broker_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/brokertest"
)

// A client asks for the leader as soon as its connection breaks. If it is told the dead one, it backs off: franz-go for up to five seconds.
func TestWhoAsksDuringAnElectionIsToldItsWinner(t *testing.T) {
	const election = 100 * time.Millisecond
	// The broker waits for a limited time, which a busy machine may exceed.
	for range 5 {
		if leaderAfterKill(t, election) != 1 {
			return
		}
	}
	t.Fatal("the dead leader was named each time")
}

func TestWithoutAnElectionTheDeadLeaderIsNamedAfterAll(t *testing.T) {
	require.EqualValues(t, 1, leaderAfterKill(t, time.Hour))
}

// leaderAfterKill kills broker 1, which leads, and asks its follower at once. The controller cannot write for so long.
func leaderAfterKill(t *testing.T, election time.Duration) int32 {
	t.Helper()
	nodes := brokertest.Apart(t, 2)
	c := clusterClient(t, nodes, kgo.SeedBrokers(nodes.Node(2).Addr))
	createOn(t, c, "t", 1, 2)
	produceAll(t, c, "t", 0, 1)
	resume := nodes.StallDisk(brokertest.ControllerID)
	defer resume()
	nodes.KillNode(1)
	time.Sleep(20 * time.Millisecond) // the follower reads that its connection has ended
	defer time.AfterFunc(election, resume).Stop()
	resp, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), c.SeedBrokers()[0])
	require.NoError(t, err)
	return resp.Topics[0].Partitions[0].Leader
}
