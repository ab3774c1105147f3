package history

import "slices"

// Merge combines the series of several brokers into at most MaxSamples evenly spaced samples. It
// uses the longest interval of any broker. Latencies are the maximum of the known values, and other
// series are their sum. The lag is unknown if any broker failed to measure it or missed the sample.
// Results whose history is disabled or malformed are skipped.
func Merge(results []*Result) *Result {
	merged := &Result{Series: map[string][]*float32{}}
	var valid []*Result
	for _, r := range results {
		if r.IntervalMs > 0 {
			merged.IntervalMs = max(merged.IntervalMs, r.IntervalMs)
			if len(r.Times) > 0 {
				valid = append(valid, r)
			}
		}
	}
	if len(valid) == 0 {
		return merged
	}
	first, last := slotRange(valid, merged.IntervalMs)
	for slot := first; slot <= last; slot++ {
		merged.Times = append(merged.Times, slot*merged.IntervalMs)
	}
	for _, r := range valid {
		for name, values := range r.Series {
			if len(values) != len(r.Times) {
				continue
			}
			if merged.Series[name] == nil {
				merged.Series[name] = make([]*float32, len(merged.Times))
			}
			previous := first - 1
			for i, t := range r.Times {
				// A broker with a shorter interval contributes its first sample of each slot.
				if slot := t / merged.IntervalMs; slot > previous && slot <= last {
					merged.Series[name][slot-first] = combine(name, merged.Series[name][slot-first], values[i])
					previous = slot
				}
			}
		}
	}
	merged.clearIncompleteLag(valid)
	return merged
}

// clearIncompleteLag makes the lag of a merged result unknown wherever the share of a broker is.
func (r *Result) clearIncompleteLag(brokers []*Result) {
	for _, broker := range brokers {
		r.clearLag(broker.UnknownLag)
		r.clearLag(r.timesMissedBy(broker))
	}
}

// timesMissedBy returns the times of a merged result, after a broker's first sample, for which it has none.
func (r *Result) timesMissedBy(broker *Result) (missed []int64) {
	for _, t := range r.Times {
		i, _ := slices.BinarySearch(broker.Times, t)
		hasSample := i < len(broker.Times) && broker.Times[i] < t+r.IntervalMs
		if i > 0 && !hasSample {
			missed = append(missed, t)
		}
	}
	return missed
}

// clearLag makes the lag of a merged result unknown at the given times.
func (r *Result) clearLag(times []int64) {
	lag := r.Series[Lag.String()]
	for _, t := range times {
		if i, ok := slices.BinarySearch(r.Times, t-t%r.IntervalMs); ok && i < len(lag) {
			lag[i] = nil
			r.UnknownLag = append(r.UnknownLag, r.Times[i])
		}
	}
}

// slotRange returns the first and last slot to merge, where a slot is a time divided by intervalMs.
func slotRange(results []*Result, intervalMs int64) (first, last int64) {
	first = results[0].Times[0] / intervalMs
	for _, r := range results {
		first = min(first, r.Times[0]/intervalMs)
		last = max(last, r.Times[len(r.Times)-1]/intervalMs)
	}
	// Omit the newest slot while a broker has yet to sample it, because the sum would dip.
	for _, r := range results {
		if r.Times[len(r.Times)-1]/intervalMs == last-1 {
			last--
			break
		}
	}
	return max(first, last-MaxSamples+1), last
}

func combine(name string, a, b *float32) *float32 {
	switch {
	case a == nil:
		return b
	case b == nil:
		return a
	case name == ProduceP50Ms.String(), name == ProduceP99Ms.String(), name == FetchP99Ms.String():
		return new(max(*a, *b))
	}
	return new(*a + *b)
}
