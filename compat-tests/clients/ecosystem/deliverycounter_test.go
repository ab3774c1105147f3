package ecosystem

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDeliveryCounterDetectsLossAndDuplicates(t *testing.T) {
	var c deliveryCounter
	for _, n := range []int{0, 1, 3, 1, 3, 3, 7} {
		c.add(n)
	}
	require.Equal(t, []int{2, 4}, c.missing(5))
	require.Equal(t, []int{7}, c.unexpected(5))
	require.Equal(t, 3, c.duplicates)
}
