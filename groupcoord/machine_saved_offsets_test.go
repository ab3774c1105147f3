package groupcoord

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/coordinator"
	"minikafka/internal/spec/deletedtopic"
)

const testRetention = 20 * time.Minute

func newSavingHarness() *machineHarness {
	s := newMachineHarness()
	s.settings.OffsetsRetention = 100 * time.Hour
	s.settings.DeletedTopicRetention = func(string) time.Duration { return testRetention }
	s.restart()
	return s
}

func (s *machineHarness) commitForTopic(id UUID, offset int64) {
	s.appendRecords(s.m.OffsetCommit(s.now, 1, &Commit{
		Group: "g", Generation: -1, RetentionMs: -1, Topics: []kmsg.OffsetCommitRequestTopic{{
			Topic: "t", TopicID: id,
			Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset, Metadata: new("m")}},
		}},
	}))
}

func (s *machineHarness) notifyDeleted(id UUID) {
	s.m.TopicsDeleted(s.now, 1, map[string]UUID{"t": id}, map[UUID]time.Duration{id: testRetention})
}

func (s *machineHarness) elapse(d time.Duration) { s.advanceClock(d, func(coordinator.Result) {}) }

func (s *machineHarness) query(id UUID, deletedAt time.Time) deletedtopic.OffsetQuery {
	return deletedtopic.OffsetQuery{
		Name: "t", ID: deletedtopic.ID(id), DeletedAtMs: deletedAt.UnixMilli(),
		IsWithinPeriod: s.now.Sub(deletedAt) < testRetention,
	}
}

func (s *machineHarness) savedFor(id UUID, deletedAt time.Time) string {
	result := s.m.DeletedTopicOffsets(s.now, 1, s.query(id, deletedAt)).Replies[0].Response.(deletedtopic.ShardOffsets)
	text := map[bool]string{true: "unknown"}[result.MayBeEvicted || result.MayHaveExpired]
	for _, o := range result.Offsets {
		text += fmt.Sprintf("%s=%d %s", o.Group, o.Offset, o.Metadata)
	}
	return text
}

// compact keeps the last record of each key, and then drops the tombstones.
func (s *machineHarness) compact() {
	last := map[string]int{}
	for i, r := range s.log {
		last[string(r.Key)] = i
	}
	var kept []coordinator.Record
	for i, r := range s.log {
		if last[string(r.Key)] == i && r.Value != nil {
			kept = append(kept, r)
		}
	}
	s.log = kept
}

// The notification may be lost, and the scan, a new topic's commit and a failover may follow in any order. The log may
// also end after any record.
func TestOffsetOfDeletedTopicSurvivesEveryOrderOfEvents(t *testing.T) {
	steps := []func(*machineHarness){
		func(s *machineHarness) { s.notifyDeleted(UUID{1}) },
		func(s *machineHarness) { s.elapse(0) },
		func(s *machineHarness) { s.commitForTopic(UUID{2}, 99) },
		func(s *machineHarness) { s.compact(); s.restart() },
	}
	for sequence := range 4 * 4 * 4 * 4 {
		s := newSavingHarness()
		s.commitForTopic(UUID{1}, 7)
		for i, n := 0, sequence; i < 4; i, n = i+1, n/4 {
			steps[n%4](s)
			require.Equal(t, "g=7 m", s.savedFor(UUID{1}, s.now), "sequence %d, step %d", sequence, i)
		}
		wasCompacted := slices.Contains([]int{sequence % 4, sequence / 4 % 4, sequence / 16 % 4, sequence / 64}, 3)
		for log := s.log; len(log) > 0 && !wasCompacted; {
			s.log, log = log, log[:len(log)-1]
			s.restart()
			require.Equal(t, "g=7 m", s.savedFor(UUID{1}, s.now), "sequence %d, %d records", sequence, len(s.log))
		}
	}
}

func TestSavedOffsetsAreInvisibleAndExpire(t *testing.T) {
	s := newSavingHarness()
	isClockTrusted := true
	s.settings.IsClockTrusted = func() bool { return isClockTrusted }
	s.restart()
	deletedAt := s.now
	for _, id := range []UUID{{1}, {2}} {
		s.commitForTopic(id, 7)
		s.notifyDeleted(id)
		s.elapse(0)
	}
	require.Empty(t, s.m.offsets.byGroup)
	require.Greater(t, s.m.measure(), s.m.saved.bytes)
	require.Positive(t, s.m.saved.bytes)
	for _, r := range s.log {
		if isSavedOffsetKey(r.Key) {
			_, err := parseKey(r.Key)
			require.ErrorIs(t, err, errUnknownRecord, "an earlier version must skip the record")
		}
	}

	for _, id := range []UUID{{2}, {3}} { // The third topic has no offsets.
		s.appendRecords(s.m.HoldSavedOffsets(s.now, 1, s.query(id, deletedAt)))
	}
	s.compact()
	s.restart()
	s.elapse(testRetention)
	require.Equal(t, "g=7 m", s.savedFor(UUID{1}, deletedAt))
	s.elapse(2 * s.settings.ExpiryInterval)
	s.appendRecords(s.m.HoldSavedOffsets(s.now, 1, s.query(UUID{1}, deletedAt)))
	require.Equal(t, "unknown", s.savedFor(UUID{1}, deletedAt), "a late hold must not vouch for expired offsets")
	require.Empty(t, s.savedFor(UUID{3}, deletedAt))
	isClockTrusted = false
	s.elapse(2 * deletedtopic.HoldPeriod)
	require.Equal(t, "g=7 m", s.savedFor(UUID{2}, deletedAt))
	isClockTrusted = true
	s.elapse(s.settings.ExpiryInterval)
	require.Zero(t, s.m.saved.bytes)
	s.compact()
	require.False(t, slices.ContainsFunc(s.log, func(r coordinator.Record) bool { return isSavedOffsetKey(r.Key) }))
}

func TestEvictedOffsetsAreReportedAsUnknown(t *testing.T) {
	const limit, topics = 8 * savedTopicBytes, 100
	s := newSavingHarness()
	s.settings.MaxSavedBytes = func() int { return limit }
	s.settings.savedMemory = &shardMemory{total: &memberMemory{}}
	s.restart()
	start := s.now
	for i := range byte(topics) {
		s.commitForTopic(UUID{i + 1}, 7)
		s.notifyDeleted(UUID{i + 1})
		s.elapse(time.Second)
		require.LessOrEqual(t, s.m.saved.bytes, limit)
	}
	s.compact()
	s.restart()
	require.Equal(t, "unknown", s.savedFor(UUID{1}, start))
	require.Equal(t, "g=7 m", s.savedFor(UUID{topics}, s.now))
	require.Empty(t, s.savedFor(UUID{topics + 1}, s.now.Add(time.Hour)))
}
