package replication

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/protocol"
)

func TestLeaderAcceptsRequestsWithTagsOnAllPartitions(t *testing.T) {
	fetch := &kmsg.FetchRequest{Version: 17, Topics: make([]kmsg.FetchRequestTopic, maxPartitionsPerRequest)}
	poll := &kmsg.ListOffsetsRequest{Version: 7, Topics: make([]kmsg.ListOffsetsRequestTopic, maxPartitionsPerRequest)}
	end := FollowerFetch{Replica: 2, BrokerEpoch: 3, Offset: 4, LastEpoch: 5}
	for i := range maxPartitionsPerRequest {
		fetch.Topics[i].Partitions = []kmsg.FetchRequestTopicPartition{kmsg.NewFetchRequestTopicPartition()}
		setRetainedRecords(&fetch.Topics[i].Partitions[0], 7)
		poll.Topics[i].Partitions = make([]kmsg.ListOffsetsRequestTopicPartition, 1)
		setReplicaLogEnd(&poll.Topics[i].Partitions[0], end)
		setReplicaHighWatermark(&poll.Topics[i].Partitions[0], CommittedEnd{Offset: 3, LastEpoch: 5})
	}
	for _, req := range []kmsg.Request{fetch, poll} {
		_, err := protocol.CheckRequest(req.Key(), req.GetVersion(), req.AppendTo(nil), math.MaxInt32)
		require.NoError(t, err)
	}
	require.EqualValues(t, 7, ParseRetainedRecords(&fetch.Topics[0].Partitions[0]))
	parsed, _ := ParseReplicaLogEnd(2, &poll.Topics[0].Partitions[0])
	require.Equal(t, end, parsed)
}
