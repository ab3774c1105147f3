package controller

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestSoleVoterReportsBrokersWithAnotherHistoryUntilTheyRegister(t *testing.T) {
	o := testOptions(t, newDataDir(t))
	c := openController(t, o)
	defer func() { require.NoError(t, c.Close()) }()
	_, epoch := c.Leader()
	fetch := func(id int32, clusterID string, epoch int32) {
		req := kmsg.NewPtrFetchRequest()
		req.Version, req.ReplicaState.ID, req.ClusterID = 18, id, &clusterID
		p := kmsg.NewFetchRequestTopicPartition()
		p.CurrentLeaderEpoch, p.LastFetchedEpoch = epoch, 0
		req.Topics = []kmsg.FetchRequestTopic{{
			TopicID: metadataTopicID, Partitions: []kmsg.FetchRequestTopicPartition{p},
		}}
		c.Fetch(t.Context(), req, "")
	}
	fetch(10, o.ClusterID, 0)
	fetch(11, o.ClusterID, epoch)
	require.Empty(t, c.ForeignBrokers(), "new brokers")

	fetch(12, "other", epoch)
	fetch(13, o.ClusterID, epoch+1)
	require.Equal(t, []int32{12, 13}, c.ForeignBrokers())

	_, err := registerAndUnfence(c, 12)
	require.NoError(t, err)
	require.Equal(t, []int32{13}, c.ForeignBrokers(), "broker 12 has restarted with an empty disk")
}

func TestForeignBrokersAreBoundedAndExpire(t *testing.T) {
	var f foreignBrokers
	start := time.Unix(1, 0)
	for id := range int32(2 * maxForeignBrokers) {
		require.Equal(t, id < maxForeignBrokers, f.record(id, start))
	}
	require.False(t, f.record(3, start.Add(time.Second)), "a repeated fetch is not logged")
	require.Equal(t, []int32{3}, f.list(start.Add(foreignBrokerExpiry+time.Second)))
}
