package coordinator

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
)

// asks counts how often a shard is asked.
type asks struct {
	Handle[Machine]
	calls int
}

func (*asks) Stop() {}

func TestAskCallsEachShardOnceAndKeepsTheOrder(t *testing.T) {
	const partitions, things = 5, 1000
	shards := NewShards(ShardsOptions[*asks]{Partitions: partitions, Start: func(int32, int32) (*asks, bool) { return &asks{}, true }})
	shards.Lead([]int32{0, 0, NotLed, 0, 0})
	names := make([]string, things)
	for i := range names {
		names[i] = strconv.Itoa(i)
	}
	asked := Ask(shards, names, Asking[*asks, string, string]{
		Key: func(name string) string { return name },
		Call: func(shard *asks, part []string) *Call {
			shard.calls++
			answers := make([]string, len(part))
			for i, name := range part {
				answers[i] = "found " + name
			}
			return Answered(answers, nil)
		},
		Failed: func(name string, e *kerr.Error) string { return e.Message + " " + name },
	})
	got := make([]string, things)
	asked.Each(t.Context(), func(at int, answer string) { got[at] = answer })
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
