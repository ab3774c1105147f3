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
// How long a broker waits is tested in replication.
func TestWhoAsksDuringAnElectionIsToldItsWinner(t *testing.T) {
	for name, ask := range map[string]func(kmsg.Requestor) int32{
		"Metadata": func(b kmsg.Requestor) int32 {
			resp, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), b)
			require.NoError(t, err)
			return resp.Topics[0].Partitions[0].Leader
		},
		"FindCoordinator": func(b kmsg.Requestor) int32 {
			resp, err := (&kmsg.FindCoordinatorRequest{CoordinatorKeys: []string{"g"}}).RequestWith(t.Context(), b)
			require.NoError(t, err)
			return resp.Coordinators[0].NodeID
		},
	} {
		var named int32
		for try := 0; try < 5 && named != 2; try++ { // on a busy machine the election may take longer than a broker waits
			named = leaderAfterKill(t, ask)
		}
		require.EqualValues(t, 2, named, name)
	}
}

// leaderAfterKill kills broker 1, which leads, and asks its follower at once. The controller cannot write for a moment.
func leaderAfterKill(t *testing.T, ask func(kmsg.Requestor) int32) int32 {
	t.Helper()
	nodes := brokertest.Apart(t, 2, "offsets.topic.num.partitions=1")
	c := clusterClient(t, nodes, kgo.SeedBrokers(nodes.Node(2).Addr))
	createOn(t, c, "__consumer_offsets", 1, 2)
	createOn(t, c, "t", 1, 2)
	produceAll(t, c, "t", 0, 1)
	require.EqualValues(t, 1, ask(c.SeedBrokers()[0]))
	resume := nodes.StallDisk(brokertest.ControllerID)
	defer resume()
	nodes.KillNode(1)
	time.Sleep(20 * time.Millisecond) // the follower reads that its connection has ended
	defer time.AfterFunc(100*time.Millisecond, resume).Stop()
	return ask(c.SeedBrokers()[0])
}
