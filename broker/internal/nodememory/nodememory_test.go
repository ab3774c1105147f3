package nodememory

import (
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/membudget"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/health"
	"minikafka/logstore"
)

func TestFailoverFactorCoversFollowedPartitions(t *testing.T) {
	for name, c := range map[string]struct {
		replicas, leaders []int32
		want              float64
	}{
		"single node":           {[]int32{1}, []int32{1, 1}, 1},
		"balanced":              {[]int32{1, 2, 3}, []int32{1, 2, 3, 1, 2, 3}, 3},
		"after a failover":      {[]int32{1, 2, 3}, []int32{1, 2, 1, 1, 2, 2}, 2},
		"last broker":           {[]int32{1, 2, 3}, []int32{1, 1, 1}, 1},
		"before leaders return": {[]int32{1, 2, 3}, []int32{3, 2, 3, 2, 2, 3}, 3},
		"no replicas":           {[]int32{2, 3}, []int32{2, 3}, 1},
	} {
		topic := &metadata.Topic{}
		for _, leader := range c.leaders {
			topic.Partitions = append(topic.Partitions, metadata.Partition{Replicas: c.replicas, Leader: leader})
		}
		require.InDelta(t, c.want, (&Monitor{NodeID: 1}).failoverFactor(topic), 0.001, name)
	}
}

func TestHealthNamesExhaustedUseAndHolder(t *testing.T) {
	var n health.Node
	new(Monitor).CheckHealth(&n)
	m := Monitor{Pool: membudget.NewPool(1<<30, nil)}
	m.CheckHealth(&n)
	require.Empty(t, n.MemoryLimits)
	m.Pool.Account(membudget.Connections).RecordRejections(1, "host /10.0.0.1")
	m.CheckHealth(&n)
	require.Equal(t, []health.ExhaustedMemory{{Use: "connections", Holder: "host /10.0.0.1"}}, n.MemoryLimits)
}

func TestHealthReportsOnlySustainedBackpressure(t *testing.T) {
	m := Monitor{Pool: membudget.NewPool(1<<30, nil)}
	var n health.Node
	for range sustainedDelays {
		require.Empty(t, n.MemoryLimits)
		m.Pool.Account(membudget.Backpressure).RecordRejections(1, "")
		m.CheckHealth(&n)
	}
	require.Equal(t, []health.ExhaustedMemory{{Use: "requests"}}, n.MemoryLimits)
}

func TestApplyCountsLeadersOfEachFollower(t *testing.T) {
	records := []metadata.Record{&metadata.TopicRecord{Name: "t", TopicID: metadata.UUID{1}}}
	for i, replicas := range [][]int32{{1, 5, 6}, {1, 5, 2}, {2, 5, 6}, {3, 5, 6}, {4, 5, 1}} {
		records = append(records, &metadata.PartitionRecord{
			TopicID: metadata.UUID{1}, PartitionID: int32(i), Replicas: replicas, ISR: replicas, Leader: replicas[0],
			Directories: make([]metadata.UUID, len(replicas)),
		})
	}
	image, delta, err := metadata.Apply(metadata.Empty("c"), records, metadata.Position{Offset: 10, Epoch: 1})
	require.NoError(t, err)
	var followers []logstore.Follower
	m := Monitor{Pool: membudget.NewPool(1<<30, nil), NodeID: 1}
	m.SetFollowers = func(list []logstore.Follower) { followers = list }
	m.Apply(image, delta)
	first := logstore.TopicPartition{Topic: "t", Partition: 0}
	second := logstore.TopicPartition{Topic: "t", Partition: 1}
	require.ElementsMatch(t, []logstore.Follower{
		{Leaders: 4, Partitions: []logstore.TopicPartition{first, second}}, // Broker 5.
		{Leaders: 3, Partitions: []logstore.TopicPartition{first}},         // Broker 6.
		{Leaders: 1, Partitions: []logstore.TopicPartition{second}},        // Broker 2.
	}, followers)
}

func TestHealthMarksLoadedState(t *testing.T) {
	m := Monitor{Pool: membudget.NewPool(1<<30, nil)}
	m.Pool.Account(membudget.Groups).RecordRejections(1, membudget.LoadedState)
	var n health.Node
	m.CheckHealth(&n)
	want := health.ExhaustedMemory{Use: "groups", Holder: membudget.LoadedState, Loaded: true}
	require.Equal(t, []health.ExhaustedMemory{want}, n.MemoryLimits)
}

func TestHealthReportsFirstOversizedRequestAndUntrackedQuota(t *testing.T) {
	m := Monitor{Pool: membudget.NewPool(1<<30, nil)}
	m.Pool.Account(membudget.RequestSize).RecordRejections(1, "a request")
	m.Pool.Account(membudget.QuotaUsage).RecordRejections(1, "")
	var n health.Node
	m.CheckHealth(&n)
	want := []health.ExhaustedMemory{{Use: health.UseRequestSize, Holder: "a request"}, {Use: health.UseQuotas}}
	require.Equal(t, want, n.MemoryLimits)
}
