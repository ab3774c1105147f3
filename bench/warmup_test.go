package main

import (
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestWarmupEndsWhenLevelWithinItsLimits(t *testing.T) {
	const minimum, maximum = 20 * time.Second, 60 * time.Second
	for name, c := range map[string]struct {
		p50Ms       func(seconds float64) float64
		wantSeconds float64
		wantLevel   bool
	}{
		"constant":           {func(float64) float64 { return 1 }, 21, true},
		"early plateau":      {func(s float64) float64 { return min(20, max(1, 48-2*s)) }, 28, true},
		"steady improvement": {func(s float64) float64 { return math.Pow(0.98, s) }, 60, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			level, err := repeatUntilLevel(2, minimum, maximum, func(i int) (metricValues, error) {
				time.Sleep(time.Second)
				if i == 0 {
					return metricValues{cpuPerGB: 1}, nil
				}
				return metricValues{p50: c.p50Ms(time.Since(start).Seconds())}, nil
			})
			if seconds := time.Since(start).Seconds(); err != nil || level != c.wantLevel || seconds != c.wantSeconds {
				t.Errorf("%s: got level %v after %v s and error %v, want %v after %v s",
					name, level, seconds, err, c.wantLevel, c.wantSeconds)
			}
		})
	}
}

func TestPlateauIsNotLevelWhileTheJVMCompiles(t *testing.T) {
	for cores, want := range map[float64]bool{0.05: true, 0.9: false} {
		runs := slices.Repeat([]metricValues{{p50: 2, compilerCores: cores}}, 2*levelRuns)
		if got := isLevel(runs); got != want {
			t.Errorf("with %v cores for the compilers: got level %v, want %v", cores, got, want)
		}
	}
}
