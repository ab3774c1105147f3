// Package testtier assigns tests to the tiers described in CONTRIBUTING.md. A test that calls
// neither [Slow] nor [NoRace] runs in all of them: `make test`, `make test-full` and `make race`.
package testtier

import (
	"os"
	"testing"
)

// Slow excludes a test from `make test` by skipping it under -short. Use it for stress tests and
// for any test that takes more than 2 CPU-seconds or 5 seconds.
func Slow(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("slow test: runs in `make test-full`")
	}
}

// ShortOr returns short in `make test`, and full otherwise. Use it for the seeds or sizes of a test.
func ShortOr[T any](short, full T) T {
	if testing.Short() {
		return short
	}
	return full
}

// NoRace excludes a test from `make race` by skipping it under -race, unless the environment has
// ALL=1. Use it for exhaustive tests that the race detector makes too slow.
func NoRace(t testing.TB) {
	t.Helper()
	if RaceEnabled && os.Getenv("ALL") != "1" {
		t.Skip("too slow with the race detector: runs in `make test-full` and `make race ALL=1`")
	}
}
