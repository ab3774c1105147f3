package handlers

import "minikafka/protocol"

// This file serves a consumer whose offset is among the records that the test kit's reset has deleted.

// minResetMarkerVersion is the first version of Fetch that gets a resetMarker. Some libraries that send an
// older one pass control records to the application.
const minResetMarkerVersion = 12

// skipResetRecords moves the offset of t past the records that a reset has deleted, and reports whether it
// has changed. The consumer then sees a gap, as after compaction.
func (c *fetchCall) skipResetRecords(t *fetchTarget) bool {
	if c.h.EndAtReset == nil || t.read.Offset < 0 {
		return false
	}
	end := c.h.EndAtReset(t.partition.TopicID(), t.partition.TopicPartition().Partition)
	if t.read.Offset >= end {
		return false
	}
	t.read.Offset = end
	t.read.LastFetchedEpoch = -1
	t.needsResetMarker = c.version >= minResetMarkerVersion
	return true
}

// resetMarker is a protocol.RecordSource with a commit marker at the last offset that a reset has deleted.
//
// A consumer advances its position only past a batch. If no record follows the gap, it would never reach
// the end offset, and Kafka Streams would wait forever for the restoration of a store. An empty batch would
// do as well, but librdkafka takes it for a record that exceeds its fetch size.
type resetMarker []byte

// newResetMarker returns the marker for a target whose offset skipResetRecords has moved.
func (c *fetchCall) newResetMarker(t *fetchTarget) resetMarker {
	batch := protocol.AppendMarker(nil, protocol.NoProducerID, protocol.NoProducerEpoch,
		protocol.Marker{Commit: true}, c.h.Clock.Now().UnixMilli())
	_, leaderEpoch, _ := t.partition.Leader()
	protocol.Batch(batch).SetBaseOffset(t.read.Offset - 1)
	protocol.Batch(batch).SetLeaderEpoch(leaderEpoch)
	return batch
}

// Size implements protocol.RecordSource.
func (m resetMarker) Size() int { return len(m) }

// AppendTo implements protocol.RecordSource.
func (m resetMarker) AppendTo(dst []byte) ([]byte, error) { return append(dst, m...), nil }

// FileRange implements protocol.RecordSource.
func (resetMarker) FileRange() (fd uintptr, position int64, ok bool) { return 0, 0, false }

// Release implements protocol.RecordSource.
func (resetMarker) Release() {}
