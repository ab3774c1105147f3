package sharecoord

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/deletedtopic"
)

func TestStateOfDeletedTopicIsKeptForItsPeriodOrHold(t *testing.T) {
	for _, period := range []time.Duration{20 * time.Minute, deletedtopic.HoldPeriod} {
		h := newMachineHarness(t)
		h.mustSend(Initialize, testKey(0), State{StartOffset: 7})
		h.image = metadata.Empty("")
		h.m.TopicsDeleted(h.now, 1, map[metadata.UUID]time.Duration{{1}: 20 * time.Minute})
		if period == deletedtopic.HoldPeriod {
			h.m.holdDeletedTopic(h.now, deletedtopic.OffsetQuery{ID: deletedtopic.ID{1}, IsWithinPeriod: true})
		}
		h.advanceClock(period - time.Second)
		query := deletedtopic.OffsetQuery{ID: deletedtopic.ID{1}}
		require.Equal(t, deletedtopic.ShardOffsets{Offsets: []deletedtopic.Offset{{Group: []byte("g"), Offset: 7}}},
			h.m.deletedTopicOffsets(h.now, query))
		require.Equal(t, Summary{}, h.m.summarize(10), "metrics must not show the state")
		h.advanceClock(time.Second)
		require.Empty(t, h.m.partitions)
		require.True(t, h.m.deletedTopicOffsets(h.now, query).MayHaveExpired)
	}
}

func TestStateOfOldestDeletedTopicsIsEvicted(t *testing.T) {
	h := newMachineHarness(t)
	start := h.now
	for id := range byte(3) {
		topic := metadata.UUID{id + 2}
		for partition := range int32(maxDeletedPartitions / 2) {
			record := encodeRecord(keySnapshot, Key{"g", topic, partition}, &recordValue{})
			require.NoError(t, h.m.Replay(int64(len(h.log)), -1, record))
			h.log = append(h.log, record)
		}
		h.m.TopicsDeleted(h.now, 1, map[metadata.UUID]time.Duration{topic: time.Hour})
		h.advanceClock(time.Second)
	}
	require.Len(t, h.m.partitions, maxDeletedPartitions)
	offsets := func(id byte) deletedtopic.ShardOffsets {
		return h.m.deletedTopicOffsets(h.now,
			deletedtopic.OffsetQuery{ID: deletedtopic.ID{id}, DeletedAtMs: start.UnixMilli(), IsWithinPeriod: true})
	}
	require.Equal(t, deletedtopic.ShardOffsets{MayBeEvicted: true}, offsets(2))
	require.False(t, offsets(3).MayBeEvicted)
}
