package coordinator

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
)

// countingShard is a fake shard that counts its calls.
type countingShard struct {
	Handle[Machine]
	calls int
}

func (*countingShard) Stop() {}

func TestFanOutCallsEachShardOnceAndPreservesOrder(t *testing.T) {
	const partitions, items = 5, 1000
	shards := NewShards(ShardsOptions[*countingShard]{
		Partitions: partitions,
		Start:      func(int32, int32) (*countingShard, bool) { return &countingShard{}, true },
	})
	shards.UpdateLeadership([]int32{0, 0, NotLeaderEpoch, 0, 0})
	names := make([]string, items)
	for i := range names {
		names[i] = strconv.Itoa(i)
	}
	calls := FanOut(shards, names, FanOutSpec[*countingShard, string, string]{
		Key: func(name string) string { return name },
		Call: func(shard *countingShard, part []string) *Call {
			shard.calls++
			resps := make([]string, len(part))
			for i, name := range part {
				resps[i] = "found " + name
			}
			return CompletedCall(resps, nil)
		},
		Failed: func(name string, e *kerr.Error) string { return e.Message + " " + name },
	})
	got := make([]string, items)
	calls.ForEach(t.Context(), func(at int, resp string) { got[at] = resp })
	for i, name := range names {
		want := "found " + name
		if shards.PartitionFor(name) == 2 {
			want = "NOT_COORDINATOR " + name
		}
		require.Equal(t, want, got[i])
	}
	for _, shard := range shards.All() {
		require.Equal(t, 1, shard.calls)
	}
}
