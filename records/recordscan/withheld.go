package recordscan

import (
	"context"
	"iter"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/records/recordfilter"
	"minikafka/records/recordreader"
)

// MayHaveCommitted reports whether an argument of OnBlocked has a record in the time range that was committed when
// the ranges were listed. It returns true if the range cannot be read.
func (s *Source) MayHaveCommitted(ctx context.Context, withheld recordreader.Range) bool {
	reader := s.NewReader()
	reader.Inspect = true
	rest := withheld
	rest.End = s.Bounds(withheld).End
	found, err := HasCommitted(reader.Read(ctx, []recordreader.Range{rest}), withheld.End, s.Times)
	return found || err != nil
}

// HasCommitted reports whether chunks have a committed record in times that precedes the offset end. They come from
// a read of one partition with recordreader.Reader.Inspect.
//
// Only the markers among the chunks count. If these end at the high watermark from when a reader started, a producer
// that keeps committing does not make the reader's result incomplete.
func HasCommitted(chunks iter.Seq2[*recordreader.Chunk, error], end int64, times recordfilter.TimeRange) (bool, error) {
	hasRecords := map[int64]bool{} // By producer ID, for its current transaction.
	for chunk, err := range chunks {
		if err != nil {
			return false, err
		}
		for _, r := range chunk.Records {
			switch {
			case r.Attrs.IsControl() && hasRecords[r.ProducerID] && isCommitMarker(r):
				return true, nil
			case r.Attrs.IsControl():
				delete(hasRecords, r.ProducerID)
			case r.Offset >= end || !times.Contains(r.Timestamp):
			case !r.Attrs.IsTransactional():
				return true, nil
			default:
				hasRecords[r.ProducerID] = true
			}
		}
		if chunk.Next >= end && len(hasRecords) == 0 {
			break
		}
	}
	return false, nil
}

func isCommitMarker(r *kgo.Record) bool {
	var key kmsg.ControlRecordKey
	return key.ReadFrom(r.Key) == nil && key.Type == kmsg.ControlRecordKeyTypeCommit
}
