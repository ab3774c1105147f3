package nodememory

import (
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/health"
	"minikafka/internal/membudget"
	"minikafka/metadata"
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
