package task

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestGroupPartitionMatchesKafka(t *testing.T) {
	// The Java hash codes are 99162322, -158198087 and math.MinInt32.
	partitions := map[string]int32{"hello": 22, "minikafka.lock.minikafka.balance": 37, "polygenelubricants": 0}
	for group, want := range partitions {
		require.Equal(t, want, groupPartition(group, 50), group)
	}
}
