package logstore

import (
	"errors"

	"minikafka/protocol"
)

// Contents holds an in-memory copy of a log's batches, used to populate a new log.
type Contents struct {
	Start int64
	// Batches holds chunks of batches in append order. Their leader epoch is 0, the initial epoch
	// of a new partition.
	Batches [][]byte
}

// copyChunkBytes is the maximum size of a chunk in Contents, similar to a follower fetch.
const copyChunkBytes = 1 << 20

// Contents returns a copy of the batches below offset end. No transaction may be open at that offset.
func (l *Log) Contents(end int64) (*Contents, error) {
	maxChunk := min(copyChunkBytes, int(l.config.Load().SegmentBytes))
	for {
		c := &Contents{Start: l.LogStartOffset()}
		err := l.Batches(c.Start, end, func(b protocol.Batch) error {
			last := len(c.Batches) - 1
			if last < 0 || len(c.Batches[last])+len(b) > maxChunk {
				c.Batches = append(c.Batches, nil)
				last++
			}
			pos := len(c.Batches[last])
			c.Batches[last] = append(c.Batches[last], b...)
			if b.Magic() == 2 {
				protocol.Batch(c.Batches[last][pos:]).SetLeaderEpoch(0)
			}
			return nil
		})
		// Retry only if retention deleted segments during the copy.
		if !errors.Is(err, ErrOffsetOutOfRange) || l.LogStartOffset() == c.Start {
			return c, err
		}
	}
}

// Populate fills a newly created log from c, preserving offsets and timestamps. It clears
// the producer state, so the original producers can continue with any sequence number.
func (l *Log) Populate(c *Contents) error {
	if c.Start > 0 {
		if err := l.TruncateFullyAndStartAt(c.Start); err != nil {
			return err
		}
	}
	for _, b := range c.Batches {
		if _, err := l.Append(b, 0, OriginReplication, -1); err != nil {
			return err
		}
	}
	l.SetHighWatermark(l.LogEndOffset())
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	return l.clearProducers()
}
