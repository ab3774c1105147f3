package sim

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/testtier"
)

func TestMirroringInvariantsHoldAcrossTwoSites(t *testing.T) {
	testtier.Require(t, testtier.CI)
	testtier.NoRace(t) // The simulation runs on one goroutine.
	r, err := Run(MinTwoSiteSeed, testFaultPhase)
	require.NoError(t, err, strings.Join(r.Trace, "\n"))
	require.Greater(t, r.Faults, 30)
	require.Greater(t, r.SwitchOvers, 2)
	require.Positive(t, r.Resyncs)
	again, _ := Run(MinTwoSiteSeed, testFaultPhase)
	require.Equal(t, r, again, "the run must be deterministic")
}
