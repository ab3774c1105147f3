package network

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/handlers"
)

func TestAllThatIsServedIsCounted(t *testing.T) {
	for _, a := range slices.Concat(handlers.Table, handlers.ControllerTable) {
		require.Less(t, int(a.Key), int(fetchFollower))
		require.Less(t, int(a.Max), countedVersions)
	}
}

// TestCountingTakesNoMemory: it is done for each request.
func TestCountingTakesNoMemory(t *testing.T) {
	var counts requestCounts
	s := counts.stripe()
	resp := kmsg.NewPtrProduceResponse()
	resp.Topics = []kmsg.ProduceResponseTopic{{Partitions: []kmsg.ProduceResponseTopicPartition{{}, {ErrorCode: 6}, {}}}}
	require.Zero(t, testing.AllocsPerRun(99, func() {
		of := counted{version: 9, begun: s.now()}
		s.begin(&of)
		s.end(&of, resp)
		s.took(of.api, responseSendTime, s.now()-of.ready)
	}))
	var of APIStats
	of.add(&counts, 0)
	require.EqualValues(t, 100, of.RequestsByVersion[9])
	require.EqualValues(t, 200, of.ErrorCounts[0+1])
	require.EqualValues(t, 100, of.ErrorCounts[6+1])
	require.EqualValues(t, 100, of.TotalTime().Count())
}

func TestQuantilesLieInTheirBuckets(t *testing.T) {
	s := LatencyHistogram{0: 50, 4: 40, LatencyBuckets - 1: 10}
	require.Equal(t, 16*time.Microsecond, s.Quantile(0.5))
	require.Equal(t, 192*time.Microsecond, s.Quantile(0.7), "half of those between 128 and 256 µs")
	require.Equal(t, 256*time.Microsecond, s.Quantile(0.9))
	require.Equal(t, BucketUpperBound(LatencyBuckets-2), s.Quantile(0.99))
	require.Zero(t, LatencyHistogram{}.Quantile(0.99))
}

// total is how many requests there were.
func (r *requestCounts) total() (n int64) {
	for api := range int16(countedAPIs) {
		var t APIStats
		t.add(r, api)
		for _, of := range t.RequestsByVersion {
			n += of
		}
	}
	return n
}
