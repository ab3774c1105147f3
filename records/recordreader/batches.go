package recordreader

import (
	"encoding/binary"
	"errors"

	"minikafka/protocol"
)

const (
	// magicPosition is the position of the format version in a batch, and in a message of an older format.
	magicPosition = 16
	// minMessageBytes is the size of an empty message in the oldest format.
	minMessageBytes = 26
)

// isLegacy reports whether data starts with a message in a format from before Kafka 0.11. Apache Kafka returns
// these as it has stored them.
func isLegacy(data []byte) bool { return len(data) > magicPosition && data[magicPosition] < 2 }

// nextBatch returns the first batch or legacy message of data, and the offset that follows it. Its errors are those
// of protocol.NextBatch.
func nextBatch(data []byte) (batch []byte, next int64, err error) {
	if !isLegacy(data) {
		b, _, err := protocol.NextBatch(data)
		if err != nil {
			return nil, 0, err
		}
		return b, b.NextOffset(), nil
	}
	size := int64(protocol.Batch(data).Length()) + protocol.LogOverhead
	switch {
	case size < minMessageBytes:
		return nil, 0, protocol.ErrCorrupt
	case size > int64(len(data)):
		return nil, 0, protocol.ErrShortBatch
	}
	// A compressed message has the offset of its last record.
	return data[:size], int64(binary.BigEndian.Uint64(data)) + 1, nil
}

// extent describes the leading batches of a response.
type extent struct {
	bytes, count int
	first, next  int64 // The offsets that they cover, including those that compaction has removed.
}

// measureBatches returns the extent of the complete batches that a read of [start, end) needs. With an error, it is
// that of the batches before the malformed one.
func measureBatches(data []byte, start, end int64) (extent, error) {
	e := extent{first: start, next: start}
	for e.next < end {
		batch, next, err := nextBatch(data[e.bytes:])
		if errors.Is(err, protocol.ErrShortBatch) {
			break
		}
		if err != nil {
			return e, err
		}
		e.bytes += len(batch)
		e.count++
		e.first = min(e.first, protocol.Batch(batch).BaseOffset())
		e.next = max(e.next, next)
	}
	return e, nil
}
