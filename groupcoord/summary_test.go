package groupcoord

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSummaryOmitsGroupsAboveEntryLimit(t *testing.T) {
	fx := newServiceFixture(t, nil)
	fx.leadPartitions(0, 1, 2) // partition 3 is led by another broker
	groups := []string{fx.groupForPartition(0), fx.groupForPartition(1), fx.groupForPartition(2)}
	for i, g := range groups {
		require.Nil(t, fx.commit(t, g, "t", int64(i)))
	}
	require.Nil(t, fx.commit(t, groups[0], "u", 7))

	const entriesPerGroup = 2 // one entry for the group and one for its offset
	s := fx.s.Summary(t.Context(), 3*entriesPerGroup+1)
	require.False(t, s.LimitExceeded())
	require.Equal(t, map[string]int{"Empty": 3}, s.States)
	require.Len(t, s.Groups, 3)
	for _, g := range s.Groups {
		if g.Group == groups[0] {
			require.ElementsMatch(t, []Position{{"t", 0, 0}, {"u", 0, 7}}, g.Committed)
		} else {
			require.Len(t, g.Committed, 1)
		}
	}

	s = fx.s.Summary(t.Context(), 3*entriesPerGroup)
	require.True(t, s.LimitExceeded())
	require.Equal(t, map[string]int{"Empty": 3}, s.States)
	require.Empty(t, s.Groups)
}
