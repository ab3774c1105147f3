package main

import "slices"

// A run at a fixed rate is saturated if it passes one of these limits. docs/performance.md states them.
const (
	minDeliveredPercent = 95
	maxHostUsagePercent = 85
	maxLatencyGrowth    = 2
)

// isSaturated reports whether the latency of a run at a fixed rate measures overload.
func isSaturated(v metricValues) bool {
	delivered, hasFixedRate := v[deliveredShare]
	if !hasFixedRate {
		return false
	}
	return delivered < minDeliveredPercent || v[hostUsage] > maxHostUsagePercent || v[latencyGrowth] > maxLatencyGrowth
}

// saturated reports whether the target was saturated in most of its runs. w may be nil.
func (w *workloadResult) saturated(targetName string) bool {
	runs := w.runsOf(targetName)
	total := len(runs)
	healthy := len(slices.DeleteFunc(runs, func(r runResult) bool { return isSaturated(r.Values) }))
	return 2*healthy < total
}
