package groupcoord

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/coordinator"
	"minikafka/internal/spec/deletedtopic"
	"minikafka/protocol"
)

// The committed offsets of a deleted topic are saved for as long as the topic can be restored (ADR 0042). They
// belong to no group, so no Kafka API shows them.
//
// Invariant: until that period ends, each such offset is either still committed or saved, unless evictedThroughMs
// covers it. It is saved by an earlier record of the same step that removes or replaces it.

// Record types that Apache Kafka does not have. It skips them.
const (
	// keySavedOffset is followed by the topic ID, the partition (int32) and the group (string). The value has the
	// version (int16), the times of the saving and of the expiry in Unix ms, the offset (all int64) and the
	// metadata (compact string).
	keySavedOffset int16 = 10_000
	// keyEvictedOffsets is the whole key. The value has the version and savedOffsets.evictedThroughMs.
	keyEvictedOffsets int16 = 10_001
)

const (
	// Estimated memory in bytes, excluding the group and the metadata.
	savedTopicBytes, savedOffsetBytes = 600, 120
	// savedOffsetMargin allows for the difference between the times at which brokers apply a deletion.
	savedOffsetMargin = time.Minute
	// fairShareDivisor gives the fraction of the broker's limit up to which a shard evicts nothing.
	fairShareDivisor = 64
)

type savedKey struct {
	group     string
	partition int32
}

type savedOffset struct {
	offset   int64
	metadata string
}

// savedTopic holds the offsets of one deleted topic. Its times are the latest among their records.
type savedTopic struct {
	offsets                map[savedKey]savedOffset
	savedAtMs, expiresAtMs int64
	bytes                  int
}

// savedOffsets holds the offsets of deleted topics. Only Replay modifies its persistent fields.
type savedOffsets struct {
	topics map[UUID]*savedTopic
	bytes  int
	// evictedThroughMs is the latest savedAtMs of a topic whose offsets were dropped before they expired.
	evictedThroughMs int64
	// needsCheck is true if the next Tick must look for topics to expire or evict.
	needsCheck bool
}

func isSavedOffsetKey(key []byte) bool {
	if len(key) < 2 {
		return false
	}
	recordType := int16(binary.BigEndian.Uint16(key))
	return recordType == keySavedOffset || recordType == keyEvictedOffsets
}

func savedOffsetTombstone(topic UUID, k savedKey) coordinator.Record {
	key := append(kbin.AppendInt16(nil, keySavedOffset), topic[:]...)
	return coordinator.Record{Key: kbin.AppendString(kbin.AppendInt32(key, k.partition), k.group)}
}

func savedOffsetRecord(topic UUID, k savedKey, o savedOffset, savedAtMs, expiresAtMs int64) coordinator.Record {
	r := savedOffsetTombstone(topic, k)
	r.Value = kbin.AppendInt16(nil, 0)
	for _, n := range []int64{savedAtMs, expiresAtMs, o.offset} {
		r.Value = kbin.AppendInt64(r.Value, n)
	}
	r.Value = kbin.AppendCompactString(r.Value, o.metadata)
	return r
}

func evictedOffsetsRecord(throughMs int64) coordinator.Record {
	return coordinator.Record{
		Key: kbin.AppendInt16(nil, keyEvictedOffsets), Value: kbin.AppendInt64(kbin.AppendInt16(nil, 0), throughMs),
	}
}

func (m *Machine) replaySavedOffset(r coordinator.Record) error {
	key, value := kbin.Reader{Src: r.Key}, kbin.Reader{Src: r.Value}
	if r.Value != nil && value.Int16() != 0 {
		return fmt.Errorf("%w: unsupported version of a saved offset", protocol.ErrMalformedRecord)
	}
	if key.Int16() == keyEvictedOffsets {
		m.saved.evictedThroughMs = max(m.saved.evictedThroughMs, value.Int64())
		return nil
	}
	topic := UUID(key.Uuid())
	k := savedKey{partition: key.Int32(), group: key.String()}
	savedAtMs, expiresAtMs := value.Int64(), value.Int64()
	o := savedOffset{offset: value.Int64(), metadata: value.CompactString()}
	if !key.Ok() || r.Value != nil && !value.Ok() {
		return fmt.Errorf("%w: truncated record of a saved offset", protocol.ErrMalformedRecord)
	}
	if r.Value == nil {
		m.saved.remove(topic, k)
	} else {
		t := m.saved.put(topic, k, o)
		t.savedAtMs, t.expiresAtMs = max(t.savedAtMs, savedAtMs), max(t.expiresAtMs, expiresAtMs)
	}
	m.settings.savedMemory.setUsed(m.saved.bytes)
	m.saved.needsCheck = m.saved.needsCheck || r.Value != nil && m.savedBytesTarget() < m.saved.bytes
	return nil
}

func (s *savedOffsets) put(topic UUID, k savedKey, o savedOffset) *savedTopic {
	t := s.topics[topic]
	if t == nil {
		t = &savedTopic{offsets: map[savedKey]savedOffset{}}
		if s.topics == nil {
			s.topics = map[UUID]*savedTopic{}
		}
		s.topics[topic] = t
		s.addBytes(t, savedTopicBytes)
	}
	if old, exists := t.offsets[k]; exists {
		s.addBytes(t, len(o.metadata)-len(old.metadata))
	} else {
		s.addBytes(t, savedOffsetBytes+len(k.group)+len(o.metadata))
	}
	t.offsets[k] = o
	return t
}

func (s *savedOffsets) remove(topic UUID, k savedKey) {
	t := s.topics[topic]
	if t == nil {
		return
	}
	if old, exists := t.offsets[k]; exists {
		s.addBytes(t, -savedOffsetBytes-len(k.group)-len(old.metadata))
		delete(t.offsets, k)
	}
	if len(t.offsets) == 0 {
		s.addBytes(t, -savedTopicBytes)
		delete(s.topics, topic)
	}
}

func (s *savedOffsets) addBytes(t *savedTopic, n int) {
	t.bytes += n
	s.bytes += n
}

// saveOffset writes the record that saves o for the given period, and returns its size.
func (m *Machine) saveOffset(topic UUID, k savedKey, o *offsetAndMetadata, retention time.Duration) int {
	if retention <= 0 {
		return 0
	}
	nowMs := m.nowMs()
	expiresAtMs := nowMs + retention.Milliseconds() + savedOffsetMargin.Milliseconds()
	r := savedOffsetRecord(topic, k, savedOffset{o.offset, o.metadata}, nowMs, expiresAtMs)
	if !m.fitsInBatch(r) {
		r = evictedOffsetsRecord(nowMs)
	}
	m.appendRecord(r)
	return coordinator.RecordSize(r)
}

// saveDeletedOffset saves a partition's committed offset, which belongs to one of the deleted topics with its
// name, and returns the scan cost. The pending offsets of open transactions are not saved.
func (m *Machine) saveDeletedOffset(group, topic string, partition int32, deleted []deletedTopic) int {
	o, ok := m.offsets.get(group, topic, partition)
	i := slices.IndexFunc(deleted, func(t deletedTopic) bool { return t.matchesOffset(&o) })
	if !ok || i < 0 {
		return 0
	}
	return m.saveOffset(deleted[i].id, savedKey{group, partition}, &o, deleted[i].retention)
}

// saveReplacedOffset saves the entry of committed that a commit for t replaces, if it belongs to an earlier topic
// with that name. Such an offset remains if the shard was not running, or had not yet scanned it, at the deletion.
func (m *Machine) saveReplacedOffset(
	group string, t *kmsg.OffsetCommitRequestTopic, partition int32, committed map[int32]offsetAndMetadata,
) {
	old := committed[partition]
	isReplaced := old.topicID != t.TopicID && old.topicID != UUID{} && t.TopicID != UUID{}
	if isReplaced && m.settings.DeletedTopicRetention != nil {
		m.saveOffset(old.topicID, savedKey{group, partition}, &old, m.settings.DeletedTopicRetention(t.Topic))
	}
}

// savedBytesTarget returns the size to which this shard must reduce its saved offsets. Above the broker's limit it
// drops a quarter of them, so that a client that deletes topics in a loop causes few evictions.
func (m *Machine) savedBytesTarget() int {
	if m.settings.MaxSavedBytes == nil || m.settings.savedMemory == nil {
		return m.saved.bytes
	}
	limit := m.settings.MaxSavedBytes()
	if m.settings.savedMemory.total.used.Load() <= int64(limit) || m.saved.bytes <= limit/fairShareDivisor {
		return m.saved.bytes
	}
	return m.saved.bytes / 4 * 3
}

// removeSavedOffsets writes tombstones for the expired topics, and for the oldest topics if there are too many
// offsets. It never evicts the latest topic.
func (m *Machine) removeSavedOffsets() {
	s := &m.saved
	if !s.needsCheck {
		return
	}
	s.needsCheck = false
	isClockTrusted := m.settings.IsClockTrusted == nil || m.settings.IsClockTrusted()
	ids := slices.SortedFunc(maps.Keys(s.topics), func(a, b UUID) int {
		return cmp.Or(cmp.Compare(s.topics[a].savedAtMs, s.topics[b].savedAtMs), bytes.Compare(a[:], b[:]))
	})
	excess, cost := s.bytes-m.savedBytesTarget(), 0
	for i, id := range ids {
		t := s.topics[id]
		isExpired := isClockTrusted && m.now.UnixMilli() >= t.expiresAtMs
		if !isExpired && (excess <= 0 || i == len(ids)-1) {
			continue
		}
		if s.needsCheck = cost >= scanBudgetPerTick; s.needsCheck {
			return
		}
		if !isExpired {
			m.appendRecord(evictedOffsetsRecord(max(t.savedAtMs, s.evictedThroughMs)))
			m.out.Events = append(m.out.Events, coordinator.LogEvent{
				Message: "evicting the saved offsets of a deleted topic to limit memory; undelete cannot restore them",
				Args:    []any{"topicID", id.String()}, Warning: true,
			})
		}
		for k := range t.offsets {
			cost += m.appendTombstone(savedOffsetTombstone(id, k))
		}
		excess -= t.bytes
	}
}

// DeletedTopicOffsets replies with the deletedtopic.ShardOffsets of a deleted topic.
func (m *Machine) DeletedTopicOffsets(
	now time.Time, from coordinator.Token, q deletedtopic.OffsetQuery,
) coordinator.Result {
	return m.runEvent(now, func() {
		found := map[savedKey]savedOffset{}
		savedAtMs := q.DeletedAtMs - savedOffsetMargin.Milliseconds()
		t := m.saved.topics[UUID(q.ID)]
		if t != nil {
			found, savedAtMs = maps.Clone(t.offsets), t.savedAtMs
			delete(found, savedKey{partition: holdPartition})
		}
		for group, topics := range m.offsets.byGroup {
			for partition, o := range topics[q.Name] {
				if o.topicID == UUID(q.ID) || o.topicID == (UUID{}) && o.committedAt <= q.DeletedAtMs {
					found[savedKey{group, partition}] = savedOffset{o.offset, o.metadata}
				}
			}
		}
		result := deletedtopic.ShardOffsets{
			MayBeEvicted:   m.saved.evictedThroughMs >= max(savedAtMs, 1),
			MayHaveExpired: t == nil && !q.IsWithinPeriod,
		}
		for k, o := range found {
			result.Offsets = append(result.Offsets, deletedtopic.Offset{
				Group: []byte(k.group), Partition: k.partition, Offset: o.offset, Metadata: []byte(o.metadata),
			})
		}
		m.reply(from, result)
	})
}

// holdPartition is the partition of the saved offset that stands for a hold. It extends the topic's expiry, and
// shows that a shard without other offsets has lost none.
const holdPartition = -1

// HoldSavedOffsets keeps a deleted topic's offsets for at least deletedtopic.HoldPeriod, and replies with nil. It
// does nothing if they may have expired.
func (m *Machine) HoldSavedOffsets(
	now time.Time, from coordinator.Token, q deletedtopic.OffsetQuery,
) coordinator.Result {
	return m.runEvent(now, func() {
		m.reply(from, nil)
		untilMs := m.nowMs() + (deletedtopic.HoldPeriod + savedOffsetMargin).Milliseconds()
		savedAtMs := q.DeletedAtMs - savedOffsetMargin.Milliseconds() // An earlier eviction must remain evident.
		if t := m.saved.topics[UUID(q.ID)]; t != nil {
			savedAtMs = t.savedAtMs
		} else if !q.IsWithinPeriod {
			return
		}
		hold := savedKey{partition: holdPartition}
		m.appendRecord(savedOffsetRecord(UUID(q.ID), hold, savedOffset{}, savedAtMs, untilMs))
	})
}
