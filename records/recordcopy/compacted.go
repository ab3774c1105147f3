package recordcopy

import (
	"context"
	"encoding/binary"
	"iter"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/records/recordquery"
	"minikafka/records/recordreader"
)

// This file tells which copies the destination's compaction can have removed.

// hasGaps reports whether any offset from first up to the last record of a range has no record in it.
func hasGaps(ranges []recordreader.Range, first int64, chunks iter.Seq2[*recordreader.Chunk, error]) (bool, error) {
	next := make([]int64, len(ranges))
	for chunk, err := range chunks {
		if err != nil {
			return false, err
		}
		for _, r := range chunk.Records {
			if r.Offset != first+next[chunk.Index] {
				return true, nil
			}
			next[chunk.Index]++
		}
	}
	return false, nil
}

// lastingRecords has the positions of the records that no compaction removes: each has a value, and is the last one of
// its key in its partition.
type lastingRecords struct {
	positions recordquery.LatestPerKey
	cursor    *keyCursor
}

// positionOf returns bytes that sort as the records of a topic are read.
func positionOf(r *kgo.Record) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32(nil, uint32(r.Partition)), uint64(r.Offset))
}

// findLasting reads the source of t without the filters. The caller must close the result.
func (c *Copier) findLasting(ctx context.Context, t *Topic) (*lastingRecords, error) {
	latest := c.newKeySorter()
	defer latest.Close()
	if err := c.scanKeyed(ctx, t.selected, func(r *kgo.Record) error {
		entry := &kgo.Record{Offset: r.Offset, Key: append(binary.AppendVarint(nil, int64(r.Partition)), r.Key...)}
		if r.Value != nil {
			entry.Value = positionOf(r)
		}
		return latest.Add(entry)
	}); err != nil {
		return nil, err
	}
	positions := c.newKeySorter()
	if err := sortValues(latest, positions); err != nil {
		positions.Close()
		return nil, err
	}
	return &lastingRecords{positions, newKeyCursor(positions)}, nil
}

// sortValues adds each value of from as a key to sorted.
func sortValues(from, sorted recordquery.LatestPerKey) error {
	for entry, err := range from.All() {
		if err != nil {
			return err
		}
		if err := sorted.Add(&kgo.Record{Key: entry.Value, Value: []byte{}}); err != nil {
			return err
		}
	}
	return nil
}

// has reports whether r lasts, as a record without a key does. It must be called in the order of the records.
func (l *lastingRecords) has(r *kgo.Record) (bool, error) {
	entry, err := l.cursor.find(&kgo.Record{Key: positionOf(r)})
	return r.Key == nil || entry != nil, err
}

func (l *lastingRecords) close() {
	l.cursor.stop()
	l.positions.Close()
}
