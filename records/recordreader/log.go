package recordreader

import (
	"context"
	"iter"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Log returns some batches of a partition from an offset on, and the aborted transactions that overlap them. It
// returns no batch only if the partition has none from that offset on.
type Log func(offset int64) (batches []byte, aborted []kmsg.FetchResponseTopicPartitionAbortedTransaction, err error)

// ReadLog is like Read for one range of a log in this process, and needs neither Client nor Topics. With
// ReadCommitted, span must not exceed the last stable offset. Another goroutine calls log.
func (r *Reader) ReadLog(ctx context.Context, span Range, log Log) iter.Seq2[*Chunk, error] {
	return r.parse(ctx, []Range{span}, func(ctx context.Context, out chan<- segment) {
		for from := span.Start; from < span.End; {
			s := readSegment(log, span, from)
			if !send(ctx, out, s) || s.err != nil {
				return
			}
			from = s.to
		}
	})
}

func readSegment(log Log, span Range, from int64) segment {
	batches, aborted, err := log(from)
	if err != nil {
		return segment{err: err}
	}
	found, err := measureBatches(batches, from, span.End)
	to := min(found.next, span.End)
	if to == from {
		if err != nil {
			return segment{err: readError(span, from, err)}
		}
		to = span.End // Compaction has left no batch in the rest of the range.
	}
	return segment{from: from, to: to, batches: batches[:found.bytes], aborted: aborted, isLast: to == span.End}
}
