package soak

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

// activity describes the progress of one feature.
type activity struct {
	successes, failures int
	last                time.Time     // Time of the last success, or of the registration.
	maxGap              time.Duration // Longest time between two successes.
	gapLimit            time.Duration
	lastError           error
}

// progress tracks the features of a workload, so that a feature that has stopped working cannot pass
// for lack of wrong results. It is safe for concurrent use.
type progress struct {
	mu       sync.Mutex
	features map[string]activity
}

// expect registers a feature that must succeed at least once per gapLimit.
func (p *progress) expect(name string, gapLimit time.Duration, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.features == nil {
		p.features = map[string]activity{}
	}
	p.features[name] = activity{last: now, gapLimit: gapLimit}
}

// record notes the result of an operation. It ignores features that are not registered.
func (p *progress) record(name string, err error, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	a, ok := p.features[name]
	if !ok {
		return
	}
	if err != nil {
		a.failures++
		a.lastError = err
	} else {
		a.successes++
		a.maxGap = max(a.maxGap, now.Sub(a.last))
		a.last = now
	}
	p.features[name] = a
}

func (p *progress) snapshot() map[string]activity {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.features)
}

// checkGaps returns an error for each feature that has ever exceeded its gap limit.
func (p *progress) checkGaps(now time.Time) error {
	return p.check(func(_ string, a activity) bool { return max(a.maxGap, now.Sub(a.last)) > a.gapLimit }, now)
}

// checkSince returns an error for each feature that has not succeeded after a time. It checks only the
// named features, if there are any.
func (p *progress) checkSince(since, now time.Time, names ...string) error {
	return p.check(func(name string, a activity) bool {
		return (len(names) == 0 || slices.Contains(names, name)) && (a.successes == 0 || !a.last.After(since))
	}, now)
}

func (p *progress) check(isStalled func(string, activity) bool, now time.Time) error {
	var errs []error
	features := p.snapshot()
	for _, name := range slices.Sorted(maps.Keys(features)) {
		if a := features[name]; isStalled(name, a) {
			errs = append(errs, fmt.Errorf("%s made no progress for %v; last error: %s",
				name, max(a.maxGap, now.Sub(a.last)).Round(time.Second), fmt.Sprint(a.lastError)))
		}
	}
	return errors.Join(errs...)
}
