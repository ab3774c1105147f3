package soak

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

const (
	// warmUp covers the retention periods of records, tombstones, producers and the console's history.
	warmUp = 20 * time.Minute
	// minWindowSamples is the minimum number of samples in each window of a level check.
	minWindowSamples = 5
	// tolerance is the relative growth that counts as level. Leaders, coordinators and background tasks
	// move between the nodes, so usage varies without a leak.
	tolerance = 0.15
)

// resource is a quantity that must not grow under a constant load.
type resource struct {
	name  string
	slack float64 // The absolute growth that is allowed in addition to tolerance.
}

// sample is the usage of a resource at a time since the start of the run.
type sample struct {
	at    time.Duration
	value float64
}

// checkLevel compares the lower quartiles of the first and the last third of the samples after the warm-up. It
// returns an error if the usage has grown, or if there are too few samples to tell.
func checkLevel(r resource, samples []sample) (early, late float64, err error) {
	var values []float64
	for _, s := range samples {
		if s.at >= warmUp {
			values = append(values, s.value)
		}
	}
	window := len(values) / 3
	if window < minWindowSamples {
		return 0, 0, fmt.Errorf("%s has only %d samples after the warm-up", r.name, len(values))
	}
	early, late = lowerQuartile(values[:window]), lowerQuartile(values[len(values)-window:])
	if limit := early*(1+tolerance) + r.slack; late > limit {
		err = fmt.Errorf("%s grew from %.1f to %.1f; the limit is %.1f", r.name, early, late, limit)
	}
	return early, late, err
}

// lowerQuartile ignores the peaks of temporary work, such as a compaction. A leak raises every sample.
func lowerQuartile(values []float64) float64 {
	return slices.Sorted(slices.Values(values))[len(values)/4]
}

var (
	severeLine = regexp.MustCompile(`level=ERROR|panic|^fatal error|invariant`)
	// expectedError matches the errors that faults cause. A background task logs each failed attempt. The
	// progress checks and the final health check show that it has recovered, and the report counts them.
	// Corruption is expected only in the partitions into which corruptSegment injects it.
	expectedError = regexp.MustCompile(`level=ERROR msg="(background task failed"|` +
		`found corrupt records[^"]*" topic=(tx-[abc]|copies|plain) partition=0 )`)
)

// unexpectedLogLines returns the panics and the errors in a node's output that no fault explains.
func unexpectedLogLines(output string) (lines []string) {
	for line := range strings.Lines(output) {
		if severeLine.MatchString(line) && !expectedError.MatchString(line) {
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	return lines
}
