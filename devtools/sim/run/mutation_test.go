package main

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/invariant"
)

// `make sim` is too slow to run on every change, so this test catches stale mutants early.
func TestMutantsMatchCurrentSource(t *testing.T) {
	_, err := applyMutants("../../..")
	require.NoError(t, err)
	for _, m := range mutants {
		require.Contains(t, m.new, "mutantEnabled", "mutant %s would always be enabled", m.name)
	}
}

func TestUnexpectedPanicDoesNotCountAsDetection(t *testing.T) {
	const runtimePanic = "panic: runtime error: index out of range [3] with length 3\n\ngoroutine 1 [running]:\n"
	for _, c := range []struct {
		name, wantPanic, out string
		detected             bool
	}{
		{"checker violation", "", "  1.000s  all faults healed\n\nVIOLATION: two leaders\n", true},
		{"invariant panic", "", "panic: " + invariant.Prefix + "log end offset decreased\n", true},
		{"unexpected panic", "", runtimePanic, false},
		{"expected panic", "index out of range", runtimePanic, true},
		{"different panic", "nil pointer", runtimePanic, false},
		{"runtime crash", "", "fatal error: out of memory\n", false},
	} {
		_, detected := (&mutant{wantPanic: c.wantPanic}).findViolation(c.out)
		require.Equal(t, c.detected, detected, c.name)
	}
}

func TestViolationWithoutMutantDoesNotCountAsDetection(t *testing.T) {
	for _, originalFails := range []bool{false, true} {
		report, detected := (&mutant{name: "m"}).searchSeeds(func(mutantName string, seed int) (string, error) {
			if seed == 3 && (mutantName == "m" || originalFails) {
				return violationPrefix + "two leaders\n", errors.New("exit status 1")
			}
			return "", nil
		})
		require.Equal(t, !originalFails, detected, report)
		require.Contains(t, report, "seed 3")
	}
}
