package sim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/testtier"
)

// testFaultPhase is long enough for a few dozen faults.
const testFaultPhase = 5 * time.Minute

func TestInvariantsHoldUnderRandomFaults(t *testing.T) {
	testtier.NoRace(t) // The simulation runs on one goroutine.
	seeds := []uint64{0}
	if testtier.AtLeast(t, testtier.Release) {
		seeds = append(seeds, 1, 2, 3, minFiveVoterSeed+3)
	}
	for _, seed := range seeds {
		r, err := Run(seed, testFaultPhase)
		require.NoError(t, err, "seed %d\n%s", seed, strings.Join(r.Trace, "\n"))
		require.Greater(t, r.Faults, 15)
		require.Greater(t, r.Acknowledged, 300)
		require.Greater(t, r.ControllerElections, 1)
		require.Greater(t, r.CoordinatorResponses, 100)
		require.Greater(t, r.ShardLoads, 5, "coordinator shards must be reloaded")
	}
}

func TestDurableClusterKeepsCommittedRecordsInOutages(t *testing.T) {
	testtier.Require(t, testtier.Release)
	testtier.NoRace(t) // The simulation runs on one goroutine.
	r, err := Run(MinDurableSeed+1, testFaultPhase)
	require.NoError(t, err, strings.Join(r.Trace, "\n"))
	require.Greater(t, r.Outages, 2)
	require.Greater(t, r.Acknowledged, 100)
	again, _ := Run(MinDurableSeed+1, testFaultPhase)
	require.Equal(t, r, again, "the run must be deterministic")
}

// One scenario may lack an event, and any change to the broker changes which.
func TestDurableScenariosCoverEachJournalEvent(t *testing.T) {
	testtier.Require(t, testtier.Release)
	testtier.NoRace(t) // The simulation runs on one goroutine.
	var counts JournalCounts
	for seed := uint64(MinDurableSeed); slices.Contains(counts[:], 0); seed++ {
		require.Less(t, seed, uint64(MinDurableSeed+6), "there are no %v", JournalEvent(slices.Index(counts[:], 0)))
		r, err := Run(seed, DefaultFaultPhase)
		require.NoError(t, err, "seed %d\n%s", seed, strings.Join(r.Trace, "\n"))
		counts.Add(r.Journal)
	}
}

func TestRunIsDeterministicForSeed(t *testing.T) {
	testtier.Require(t, testtier.Release)
	testtier.NoRace(t) // The simulation runs on one goroutine.
	first, _ := Run(7, testFaultPhase)
	second, _ := Run(7, testFaultPhase)
	other, _ := Run(8, testFaultPhase)
	require.Equal(t, first, second)
	require.NotEqual(t, first.Digest, other.Digest)
}
