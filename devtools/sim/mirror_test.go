package sim

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/testtier"
)

func TestMirroringInvariantsHoldAcrossTwoSites(t *testing.T) {
	testtier.Require(t, testtier.Release)
	testtier.NoRace(t) // The simulation runs on one goroutine.
	// Any change to a node's I/O changes the schedules, so no single seed always has a resync.
	const maxSeeds = 8
	for i := range maxSeeds {
		seed := MinTwoSiteSeed + uint64(i)
		r, err := Run(seed, testFaultPhase)
		require.NoError(t, err, strings.Join(r.Trace, "\n"))
		require.Greater(t, r.Faults, 30)
		if r.SwitchOvers > 2 && r.Resyncs > 0 {
			again, _ := Run(seed, testFaultPhase)
			require.Equal(t, r, again, "the run must be deterministic")
			return
		}
	}
	t.Fatalf("none of %d seeds has had three switchovers and a resync", maxSeeds)
}
