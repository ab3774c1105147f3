package admin

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/kclient"
)

func TestTimestampSearchFindsHighestOfUnorderedRecords(t *testing.T) {
	t.Parallel()
	now := time.UnixMilli(1_800_000_000_000)
	const unavailable, empty, future = 0, 1, 2
	logs := [][]int64{unavailable: {5}, empty: {}, future: {7, math.MaxInt64, 9}}
	rng := rand.New(rand.NewPCG(1, 2))
	for range 100 {
		log := make([]int64, 1+rng.IntN(50))
		for i := range log {
			log[i] = now.UnixMilli() - rng.Int64N(1<<rng.IntN(41))
		}
		logs = append(logs, log)
	}
	var partitions []kclient.TopicPartition
	for i := range logs {
		partitions = append(partitions, kclient.TopicPartition{Partition: int32(i)})
	}
	rounds := 0
	lookUp := func(queries timestampsByPartition) timestampsByPartition {
		rounds++
		found := timestampsByPartition{}
		for p, queried := range queries {
			log := logs[p.Partition]
			found[p] = -1
			if i := slices.IndexFunc(log, func(millis int64) bool { return millis >= queried }); i >= 0 {
				found[p] = log[i]
			}
		}
		delete(found, partitions[unavailable])
		return found
	}
	highest := searchHighestTimestamps(partitions, now, lookUp)
	require.LessOrEqual(t, rounds, 33)
	require.NotContains(t, highest, partitions[unavailable])
	require.EqualValues(t, -1, highest[partitions[empty]])
	for _, p := range partitions[future:] {
		require.Contains(t, logs[p.Partition], highest[p])
		require.LessOrEqual(t, slices.Max(logs[p.Partition])-highest[p], int64(searchPrecisionMs))
	}

	// Each round is a round trip of a plain topic list.
	const busy = future
	logs[busy], rounds = []int64{7, now.UnixMilli() - 60_000, now.UnixMilli() - 5}, 0
	highest = searchHighestTimestamps(partitions[:busy+1], now, lookUp)
	require.Equal(t, now.UnixMilli()-5, highest[partitions[busy]])
	require.Equal(t, 2, rounds)
}
