package broker_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/brokertest"
)

// A broker is cut off from the others, which elect another leader and get more records. A consumer that has seen those comes to it: it must
// not be told that its offset does not exist, or it would read everything again.
func TestALeaderThatIsCutOffSendsNobodyBack(t *testing.T) {
	nodes := brokertest.Apart(t, 3, "broker.session.timeout.ms=1000", "broker.heartbeat.interval.ms=100")
	c := clusterClient(t, nodes)
	createOn(t, c, "t", 1, 2, 3)
	produceAll(t, c, "t", 0, 1)
	for _, other := range []int{2, 3, brokertest.ControllerID} {
		nodes.Partition(1, other)
	}
	others := clusterClient(t, nodes, kgo.SeedBrokers(nodes.Node(2).Addr, nodes.Node(3).Addr))
	see := func(topic string) *kmsg.MetadataResponse {
		req := kmsg.NewPtrMetadataRequest()
		req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
		resp, err := others.Broker(2).Request(t.Context(), req)
		require.NoError(t, err)
		return resp.(*kmsg.MetadataResponse)
	}
	look := func(topic string) kmsg.MetadataResponseTopic { return see(topic).Topics[0] }
	require.Eventually(t, func() bool { return look("t").Partitions[0].Leader > 1 }, 20*time.Second, 20*time.Millisecond)

	fetch := kmsg.NewPtrFetchRequest()
	fetch.MaxBytes, fetch.SessionEpoch = 1000, -1
	partition := kmsg.NewFetchRequestTopicPartition()
	partition.FetchOffset, partition.PartitionMaxBytes = 100, 1000
	fetch.Topics = []kmsg.FetchRequestTopic{{Topic: "t", TopicID: look("t").TopicID, Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
	ends := kmsg.NewPtrOffsetForLeaderEpochRequest()
	newer := kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
	newer.LeaderEpoch = 7
	ends.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{newer}}}
	ask := func() (fetched, ended int16) {
		resp, err := c.Broker(1).Request(t.Context(), fetch)
		require.NoError(t, err)
		fetched = resp.(*kmsg.FetchResponse).Topics[0].Partitions[0].ErrorCode
		resp, err = c.Broker(1).Request(t.Context(), ends)
		require.NoError(t, err)
		return fetched, resp.(*kmsg.OffsetForLeaderEpochResponse).Topics[0].Partitions[0].ErrorCode
	}
	fetched, ended := ask()
	require.Equal(t, kerr.NotLeaderForPartition.Code, fetched)
	require.Equal(t, kerr.NotLeaderForPartition.Code, ended)

	nodes.Heal()
	require.Eventually(t, func() bool { return len(see("t").Brokers) == 3 }, 20*time.Second, 20*time.Millisecond)
	createOn(t, c, "t2", 1)
	fetch.Topics[0].Topic, fetch.Topics[0].TopicID, ends.Topics[0].Topic = "t2", look("t2").TopicID, "t2"
	require.Eventually(t, func() bool { fetched, ended = ask(); return fetched == kerr.OffsetOutOfRange.Code && ended == 0 }, 20*time.Second, 20*time.Millisecond)
}

// After a restart of the controller the last record of the metadata is about the quorum. No subscriber is told of it, and the broker has it all the same.
func TestALeaderKeepsItsLeaseWhileTheMetadataRest(t *testing.T) {
	const session = time.Second
	nodes := brokertest.Apart(t, 1, "broker.session.timeout.ms=1000", "broker.heartbeat.interval.ms=100")
	c := clusterClient(t, nodes)
	createOn(t, c, "t", 1)
	nodes.StopNode(brokertest.ControllerID)
	nodes.StartNode(brokertest.ControllerID)
	time.Sleep(session) // what the controller answered in its last life counts no more
	ends := kmsg.NewPtrOffsetForLeaderEpochRequest()
	newer := kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
	newer.LeaderEpoch = 7
	ends.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{newer}}}
	require.Eventually(t, func() bool {
		resp, err := ends.RequestWith(t.Context(), c.Broker(1))
		return err == nil && resp.Topics[0].Partitions[0].ErrorCode == 0
	}, 20*time.Second, 20*time.Millisecond)
}
