package sharecoord

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"time"

	"minikafka/internal/server/coordinator"
	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/deletedtopic"
)

// The state of a deleted topic is removed only once the topic can no longer be restored (ADR 0042). Requests
// cannot reach it meanwhile, because they name an unknown topic ID. The log has no deadline, so a shard that is
// loaded treats each such deletion as missed.

// maxDeletedPartitions limits a shard's share partitions of deleted topics, except for those of the latest topic.
const maxDeletedPartitions = 512

// deletedTopics tracks the deleted topics that have state.
type deletedTopics struct {
	topics     map[metadata.UUID]deletedTopic
	partitions int // The number of their share partitions.
	// evictedThrough is the latest deletedAt of a topic whose state was removed before it expired.
	evictedThrough time.Time
	// heldUntil has the end of each hold that began before the topic's state could expire.
	heldUntil map[metadata.UUID]time.Time
}

type deletedTopic struct{ deletedAt, expiresAt time.Time }

func (d *deletedTopics) add(id metadata.UUID, now time.Time, retention time.Duration) {
	if d.topics == nil {
		d.topics = map[metadata.UUID]deletedTopic{}
	}
	d.topics[id] = deletedTopic{now, now.Add(retention)}
}

// TopicsDeleted replies with nil and schedules the removal of the deleted topics' state after their periods.
func (m *Machine) TopicsDeleted(
	now time.Time, from coordinator.Token, retention map[metadata.UUID]time.Duration,
) coordinator.Result {
	if len(m.partitions) > 0 {
		m.topicsDeletedAt = now
		for id, period := range retention {
			m.deleted.add(id, now, period)
		}
	}
	return coordinator.Result{Replies: []coordinator.Reply{{Token: from}}}
}

// removeDeletedTopics writes tombstones for the state of the deleted topics that have expired or are too many,
// and schedules the next expiry.
func (m *Machine) removeDeletedTopics(now time.Time) (out coordinator.Result) {
	d := &m.deleted
	keys := m.keysOfDeletedTopics(now)
	ids := slices.SortedFunc(maps.Keys(keys), func(a, b metadata.UUID) int {
		return cmp.Or(d.topics[a].deletedAt.Compare(d.topics[b].deletedAt), bytes.Compare(a[:], b[:]))
	})
	m.topicsDeletedAt = time.Time{}
	for i, id := range ids {
		t := d.topics[id]
		if now.Before(t.expiresAt) {
			if d.partitions <= maxDeletedPartitions || i == len(ids)-1 {
				if m.topicsDeletedAt.IsZero() || t.expiresAt.Before(m.topicsDeletedAt) {
					m.topicsDeletedAt = t.expiresAt
				}
				continue
			}
			d.evictedThrough = t.deletedAt
			out.Events = append(out.Events, coordinator.LogEvent{
				Message: "evicting the share state of a deleted topic to limit memory; undelete cannot restore it",
				Args:    []any{"topicID", id.String()}, Warning: true,
			})
		}
		for _, key := range keys[id] {
			out.Records = append(out.Records, coordinator.Record{Key: encodeKey(keySnapshot, key)})
		}
		d.partitions -= len(keys[id])
		delete(d.topics, id)
		m.meter.MarkChanged()
	}
	return out
}

// keysOfDeletedTopics returns the sorted keys of each deleted topic that has state, and makes m.deleted track
// exactly these topics.
func (m *Machine) keysOfDeletedTopics(now time.Time) map[metadata.UUID][]Key {
	d, image := &m.deleted, m.settings.Image()
	keys := map[metadata.UUID][]Key{}
	d.partitions = 0
	for _, key := range m.sortedKeys() {
		if image.TopicByID(key.TopicID) != nil || !m.fitsInBatch(key, 0) {
			continue
		}
		keys[key.TopicID] = append(keys[key.TopicID], key)
		d.partitions++
		if _, isKnown := d.topics[key.TopicID]; isKnown {
			continue
		}
		var retention time.Duration
		if m.settings.DeletedTopicRetention != nil {
			retention = m.settings.DeletedTopicRetention()
		}
		d.add(key.TopicID, now, retention)
	}
	maps.DeleteFunc(d.topics, func(id metadata.UUID, _ deletedTopic) bool { return keys[id] == nil })
	return keys
}

// deletedTopicOffsets returns the start offsets of a deleted topic.
func (m *Machine) deletedTopicOffsets(now time.Time, q deletedtopic.OffsetQuery) (result deletedtopic.ShardOffsets) {
	id := metadata.UUID(q.ID)
	for key, p := range m.partitions {
		if key.TopicID == id && p.StartOffset >= 0 {
			result.Offsets = append(result.Offsets, deletedtopic.Offset{
				Group: []byte(key.Group), Partition: key.Partition, Offset: p.StartOffset,
			})
		}
	}
	if len(result.Offsets) == 0 {
		// Brokers apply a deletion at slightly different times.
		result.MayBeEvicted = m.deleted.evictedThrough.After(time.UnixMilli(q.DeletedAtMs).Add(-time.Minute))
		result.MayHaveExpired = !q.IsWithinPeriod && !m.deleted.heldUntil[id].After(now)
	}
	return result
}

// holdDeletedTopic keeps a deleted topic's state for at least deletedtopic.HoldPeriod, unless it may have expired.
func (m *Machine) holdDeletedTopic(now time.Time, q deletedtopic.OffsetQuery) {
	d, id, until := &m.deleted, metadata.UUID(q.ID), now.Add(deletedtopic.HoldPeriod)
	if t, ok := d.topics[id]; ok && t.expiresAt.Before(until) {
		t.expiresAt = until
		d.topics[id] = t
	}
	maps.DeleteFunc(d.heldUntil, func(_ metadata.UUID, t time.Time) bool { return !t.After(now) })
	if d.heldUntil == nil {
		d.heldUntil = map[metadata.UUID]time.Time{}
	}
	if _, isHeld := d.heldUntil[id]; isHeld || q.IsWithinPeriod && len(d.heldUntil) < maxDeletedPartitions {
		d.heldUntil[id] = until
	}
}
