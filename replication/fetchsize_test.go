package replication

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/config"
)

func defaultFetchConfig() fetchConfig { return newFetchConfig(config.New(nil)) }

// catchUp simulates full responses on a link and returns the last one's size and response time.
func catchUp(s *fetchSizer, roundTrip time.Duration, bytesPerSecond float64) (size int32, elapsed time.Duration) {
	c := defaultFetchConfig()
	for range 20 {
		size = s.partitionLimit(&c, false, false)
		elapsed = roundTrip + time.Duration(float64(size)/bytesPerSecond*float64(time.Second))
		s.recordFill(int(size), size)
		s.adapt(elapsed)
	}
	return size, elapsed
}

func TestFetchSizerFillsLinkWithoutLongResponses(t *testing.T) {
	for _, c := range []struct {
		roundTrip       time.Duration
		bandwidth, want float64
		maxElapsed      time.Duration
	}{
		{30 * time.Millisecond, 1e9, 400e6, 100 * time.Millisecond},
		{30 * time.Millisecond, 125e6, 95e6, 400 * time.Millisecond},
		{200 * time.Microsecond, 1e9, 800e6, 20 * time.Millisecond},
		{100 * time.Millisecond, 1e6, 0.9e6, 1200 * time.Millisecond},
	} {
		size, elapsed := catchUp(&fetchSizer{memory: &fetchMemory{}}, c.roundTrip, c.bandwidth)
		require.Greater(t, float64(size)/elapsed.Seconds(), c.want, "%+v", c)
		require.Less(t, elapsed, c.maxElapsed, "%+v", c)
	}
}

func TestFetchSizersShareAndReleaseMemory(t *testing.T) {
	var memory fetchMemory
	sizers, total := make([]fetchSizer, 10), int64(0)
	for i := range sizers {
		sizers[i].memory = &memory
		catchUp(&sizers[i], 30*time.Millisecond, 1e9)
		total += int64(sizers[i].growth)
	}
	require.Equal(t, total, memory.used.Load())
	require.InDelta(t, 62<<20, total, 2<<20)
	sizers[0].reset()
	for i := range 5 * len(sizers) {
		sizers[i%len(sizers)].adapt(500 * time.Millisecond) // An idle fetch.
	}
	require.Zero(t, memory.used.Load())
}

func TestFetchSizerDoesNotGrowThrottledPartitions(t *testing.T) {
	s, c := fetchSizer{memory: &fetchMemory{}}, defaultFetchConfig()
	catchUp(&s, 30*time.Millisecond, 1e9)
	require.EqualValues(t, partitionMaxBytes, s.partitionLimit(&c, false, true))
}

func TestFetcherHonorsReplicaFetchConfigs(t *testing.T) {
	n := newTestNode(t)
	n.apply(topicLedByBroker2(1)...)
	o := n.fetcherFrom(2).o
	o.config = newFetchConfig(config.New(map[string]string{
		"replica.fetch.max.bytes": "16777216", "replica.fetch.response.max.bytes": "20000000", "replica.fetch.min.bytes": "7",
		"replica.fetch.wait.max.ms": "50", "replica.fetch.backoff.ms": "20", "replica.socket.timeout.ms": "4000",
	}))
	f := newFetcher(o, fetcherID{leader: 2, index: 3}, "")
	f.connected, f.sizer.growth = true, 31<<20
	f.addPartition(n.Partition("t", 0), 0)
	req := requireNextFetch(t, f, 0)
	require.Equal(t, []int32{16777216, 20000000, 7, 50}, []int32{
		req.Topics[0].Partitions[0].PartitionMaxBytes, req.MaxBytes, req.MinBytes, req.MaxWaitMillis,
	})
	require.Equal(t, 4*time.Second, f.client.Timeout)
	require.Equal(t, "broker-1-fetcher-3", f.client.ID)
	for range 10 {
		f.connBackoff.scheduleRetry(time.Time{})
	}
	require.Equal(t, 20*time.Millisecond, f.connBackoff.backoff)
}
