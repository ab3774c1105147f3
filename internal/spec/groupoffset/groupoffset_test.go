package groupoffset

import (
	"encoding/json"
	"fmt"
	"math"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSplitKeepsEveryPartitionWithinSizeLimit(t *testing.T) {
	whole := Query{}
	for i := range int32(10_000) {
		whole.Add("large", math.MaxInt32-i, math.MaxInt64)
		whole.Add(fmt.Sprintf("%0249d", i/10), i, math.MaxInt64)
	}
	merged := Query{}
	for _, part := range whole.Split() {
		encoded, err := json.Marshal(part)
		require.NoError(t, err)
		require.LessOrEqual(t, len(encoded), MaxQueryBytes)
		for topic, limits := range part {
			for partition, limit := range limits {
				merged.Add(topic, partition, limit)
			}
		}
	}
	require.Equal(t, whole, merged)
}
