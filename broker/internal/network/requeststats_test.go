package network

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/handlers"
)

func TestCountersCoverAllAPIKeysAndVersions(t *testing.T) {
	for _, a := range slices.Concat(handlers.Table, handlers.ControllerTable) {
		require.Less(t, int(a.Key), int(followerFetchPseudoAPIKey))
		require.Less(t, int(a.Max), apiVersionSlots)
	}
}

// The counters are updated for every request, so they must not allocate.
func TestRequestCountersDoNotAllocate(t *testing.T) {
	var counts requestCounters
	s := counts.nextStripe()
	resp := kmsg.NewPtrProduceResponse()
	resp.Topics = []kmsg.ProduceResponseTopic{{Partitions: []kmsg.ProduceResponseTopicPartition{
		{},
		{ErrorCode: 6},
		{},
	}}}
	require.Zero(t, testing.AllocsPerRun(99, func() {
		timing := requestTiming{version: 9, start: s.now()}
		s.recordRequest(&timing)
		s.recordResponse(&timing, resp)
		s.recordLatency(timing.api, responseSendTime, s.now()-timing.ready)
	}))
	var stats APIStats
	stats.addCounters(&counts, 0)
	require.EqualValues(t, 100, stats.RequestsByVersion[9])
	require.EqualValues(t, 200, stats.ErrorCounts[0+1])
	require.EqualValues(t, 100, stats.ErrorCounts[6+1])
	require.EqualValues(t, 100, stats.TotalTime().Count())
}

func TestLatencyHistogramInterpolatesQuantiles(t *testing.T) {
	s := LatencyHistogram{0: 50, 4: 40, LatencyBuckets - 1: 10}
	require.Equal(t, 16*time.Microsecond, s.Quantile(0.5))
	require.Equal(t, 192*time.Microsecond, s.Quantile(0.7), "midpoint of the 128-256 µs bucket")
	require.Equal(t, 256*time.Microsecond, s.Quantile(0.9))
	require.Equal(t, BucketUpperBound(LatencyBuckets-2), s.Quantile(0.99))
	require.Zero(t, LatencyHistogram{}.Quantile(0.99))
}

// total returns the number of requests across all APIs.
func (r *requestCounters) total() (n int64) {
	for api := range int16(apiKeySlots) {
		var t APIStats
		t.addCounters(r, api)
		for _, count := range t.RequestsByVersion {
			n += count
		}
	}
	return n
}
