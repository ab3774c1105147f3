package base

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCheckerStopsEnclosingLoopsWhenBudgetIsSpent(t *testing.T) {
	var c *Checker[int]
	resumed := 0
	c = NewChecker(func(reader, _ int, _ *Path) Problems {
		c.Check(reader+1, 0, nil)
		resumed++
		return nil
	})
	found := c.Run(func() Problems { return c.Check(0, 0, nil) })
	require.Len(t, found, 1)
	require.Equal(t, "TOO_COMPLEX", found[0].Rule)
	require.Zero(t, resumed)
}

func TestCheckerReportsPanicAsIncompatible(t *testing.T) {
	found := NewChecker[int](nil).Run(func() Problems { panic([]string{"not comparable"}) })
	require.Len(t, found, 1)
	require.Equal(t, "INTERNAL_ERROR", found[0].Rule)
}
