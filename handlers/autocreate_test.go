package handlers

import (
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/config"
)

func TestAutoCreateUsesOnlyDefaultsSetOnTheBroker(t *testing.T) {
	partitions, replicas := autoCreateDefaults(config.New(map[string]string{"num.partitions": "3"}))
	require.Equal(t, [2]int{3, -1}, [2]int{int(partitions), int(replicas)})
	partitions, replicas = autoCreateDefaults(config.New(map[string]string{"default.replication.factor": "1"}))
	require.Equal(t, [2]int{-1, 1}, [2]int{int(partitions), int(replicas)})
}
