package recordreader

import (
	"context"
	"iter"
)

// windowGrowth is the factor by which FindLast widens a window that had too few records.
const windowGrowth = 8

// FindLast returns, for each range, the offset from which Read yields its last n records, or its Start if it has
// fewer. Transaction markers, and aborted, withheld and compacted records, have offsets but do not count.
func (r *Reader) FindLast(ctx context.Context, ranges []Range, n int64) ([]int64, error) {
	starts := make([]int64, len(ranges))
	missing := make([]int64, len(ranges))
	for i, span := range ranges {
		starts[i], missing[i] = span.End, n
	}
	windows := make([]Range, len(ranges))
	for width, create := n, newTailFetcher; ; create = newFetcher {
		widest := int64(0)
		for i, span := range ranges {
			if starts[i]-span.Start <= missing[i] { // The rest cannot have too many, so it need not be read.
				starts[i] = span.Start
			}
			windows[i] = Range{span.Topic, span.Partition, starts[i], starts[i]}
			if missing[i] > 0 {
				windows[i].Start -= min(width, starts[i]-span.Start)
			}
			starts[i] = windows[i].Start
			widest = max(widest, windows[i].End-windows[i].Start)
		}
		if widest == 0 {
			return starts, nil
		}
		chunks := r.parse(ctx, windows, create(r, windows).run)
		if err := countWindows(chunks, windows, starts, missing); err != nil {
			return nil, err
		}
		width = max(widest, widest*windowGrowth) // The product can overflow.
	}
}

// countWindows subtracts the records of each window from missing. If a window has more, it sets the start to the
// first of those that were missing.
func countWindows(chunks iter.Seq2[*Chunk, error], windows []Range, starts, missing []int64) error {
	counts := make([]int64, len(windows))
	var last []int64 // The offsets of the current window's last records.
	for chunk, err := range chunks {
		if err != nil {
			return err
		}
		i := chunk.Index
		if counts[i] == 0 {
			last = last[:0]
		}
		counts[i] += int64(len(chunk.Records))
		if windows[i].End-windows[i].Start <= missing[i] { // It cannot have too many.
			continue
		}
		for _, record := range chunk.Records {
			last = append(last, record.Offset)
		}
		if surplus := int64(len(last)) - missing[i]; surplus >= 0 {
			last = last[surplus:]
			starts[i] = last[0]
		}
	}
	for i, count := range counts {
		missing[i] -= count
	}
	return nil
}
