package sharecoord

import "cmp"

// combineBatches returns batches as a sorted, disjoint list without the offsets below start. It
// drops empty ranges and does not modify its input. See mergeBatches for overlaps.
func combineBatches(batches []StateBatch, start int64) []StateBatch {
	for i := 1; i < len(batches); i++ {
		if batches[i].FirstOffset <= max(batches[i-1].FirstOffset, batches[i-1].LastOffset) {
			half := len(batches) / 2
			return mergeBatches(combineBatches(batches[:half], start), combineBatches(batches[half:], start), start)
		}
	}
	return mergeBatches(batches, nil, start)
}

// mergeBatches merges two sorted, disjoint lists into a new one without the offsets below start,
// like Kafka's PersisterStateBatchCombiner. Where the lists overlap, the higher delivery count
// wins, and then the higher state, so the result does not depend on the order of writes.
func mergeBatches(a, b []StateBatch, start int64) []StateBatch {
	var merged []StateBatch
	// next is the lowest offset that has not been merged.
	for next := max(start, 0); ; {
		a = skipBatchesBelow(a, next)
		b = skipBatchesBelow(b, next)
		continuesWithB := len(a) == 0 || (len(b) > 0 && takesPrecedence(b[0], a[0], next))
		if continuesWithB {
			a, b = b, a
		}
		if len(a) == 0 {
			return merged
		}
		run := a[0]
		run.FirstOffset = max(run.FirstOffset, next)
		if len(b) > 0 && b[0].FirstOffset > run.FirstOffset {
			run.LastOffset = min(run.LastOffset, b[0].FirstOffset-1)
		} else if len(b) > 0 {
			run.LastOffset = min(run.LastOffset, b[0].LastOffset)
		}
		merged = AppendBatch(merged, run)
		next = run.LastOffset + 1
		if next < 0 { // The run ends at the maximum offset.
			return merged
		}
	}
}

func skipBatchesBelow(batches []StateBatch, offset int64) []StateBatch {
	for len(batches) > 0 && batches[0].LastOffset < max(offset, batches[0].FirstOffset) {
		batches = batches[1:]
	}
	return batches
}

// takesPrecedence reports whether a rather than b determines the first offset at or above from that
// either covers.
func takesPrecedence(a, b StateBatch, from int64) bool {
	return cmp.Or(
		cmp.Compare(max(b.FirstOffset, from), max(a.FirstOffset, from)),
		cmp.Compare(a.DeliveryCount, b.DeliveryCount),
		cmp.Compare(a.State, b.State),
	) > 0
}

// AppendBatch appends b, or extends the last batch if b continues it.
func AppendBatch(batches []StateBatch, b StateBatch) []StateBatch {
	if n := len(batches); n > 0 {
		last := &batches[n-1]
		if last.LastOffset+1 == b.FirstOffset && last.State == b.State && last.DeliveryCount == b.DeliveryCount {
			last.LastOffset = b.LastOffset
			return batches
		}
	}
	return append(batches, b)
}
