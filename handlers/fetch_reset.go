package handlers

import (
	"minikafka/protocol"
	"minikafka/replication"
)

// This file serves a consumer whose offset is among the records that the test kit's reset has deleted.

// minResetMarkerVersion is the first version of Fetch that gets a resetMarker. Some libraries that send an
// older one pass control records to the application.
const minResetMarkerVersion = 12

// endAtReset returns the offset below which a reset has deleted the records of t, or 0.
func (c *fetchCall) endAtReset(t *fetchTarget) int64 {
	if c.h.EndAtReset == nil {
		return 0
	}
	return c.h.EndAtReset(t.partition.TopicID(), t.partition.TopicPartition().Partition)
}

// readAfterReset reads from end instead of the requested offset. The consumer then sees a gap, as after
// compaction. It changes only a copy of t.read, which appending goroutines read while the fetch waits.
func (t *fetchTarget) readAfterReset(end int64) (replication.ReadResult, error) {
	t.resetEnd = end
	read := t.read
	read.Offset = end
	read.LastFetchedEpoch = -1
	return t.partition.Read(read)
}

// readOffset returns the offset from which t was last read.
func (t *fetchTarget) readOffset() int64 {
	if t.resetEnd > 0 {
		return t.resetEnd
	}
	return t.read.Offset
}

// needsResetMarker reports whether a response without records must have a resetMarker for t.
func (c *fetchCall) needsResetMarker(t *fetchTarget) bool {
	return t.resetEnd > 0 && t.err == nil && c.version >= minResetMarkerVersion
}

// resetMarker is a protocol.RecordSource with a commit marker at the last offset that a reset has deleted.
//
// A consumer advances its position only past a batch. If no record follows the gap, it would never reach
// the end offset, and Kafka Streams would wait forever for the restoration of a store. An empty batch would
// do as well, but librdkafka takes it for a record that exceeds its fetch size.
type resetMarker []byte

// newResetMarker returns the marker for a target that readAfterReset has read.
func (c *fetchCall) newResetMarker(t *fetchTarget) resetMarker {
	batch := protocol.AppendMarker(nil, protocol.NoProducerID, protocol.NoProducerEpoch,
		protocol.Marker{Commit: true}, c.h.Clock.Now().UnixMilli())
	_, leaderEpoch, _ := t.partition.Leader()
	protocol.Batch(batch).SetBaseOffset(t.resetEnd - 1)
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
