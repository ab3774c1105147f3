package testtier

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSizeFallsBackToNearestLevel(t *testing.T) {
	if RaceEnabled {
		t.Skip("the race detector limits sizes")
	}
	size := Size{CI: 15, Endurance: 200}
	for name, want := range map[string]int{"": 15, "quick": 15, "ci": 15, "release": 15, "endurance": 200} {
		t.Setenv(Variable, name)
		require.Equal(t, want, size.Get(t), "level %q", name)
	}
}

func TestRequireSkipsOnlyBelowLevel(t *testing.T) {
	for name, want := range map[string]bool{"": !testing.Short(), "ci": false, "release": true, "endurance": true} {
		t.Setenv(Variable, name)
		ran := false
		t.Run(name, func(t *testing.T) {
			Require(t, Release)
			ran = true
		})
		require.Equal(t, want, ran, "level %q", name)
	}
}

func TestParseRejectsUnknownLevel(t *testing.T) {
	_, err := Parse("full")
	require.ErrorContains(t, err, "use quick, ci, release or endurance")
}

func TestSizedAcceptsSlices(t *testing.T) {
	t.Setenv(Variable, "ci")
	require.Equal(t, []int{1, 2}, Sized[[]int]{Quick: []int{1}, CI: []int{1, 2}}.Get(t))
}

func checkOwnName(t *testing.T) {
	require.Equal(t, "TestRunNamesSubtestsAfterFunctions/checkOwnName", t.Name())
}

func TestRunNamesSubtestsAfterFunctions(t *testing.T) {
	t.Setenv(Variable, "ci")
	Run(t, CI, checkOwnName)
	Run(t, Release, func(t *testing.T) { t.Error("the subtest ran below its level") })
}
