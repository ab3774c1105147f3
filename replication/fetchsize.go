package replication

import (
	"runtime/debug"
	"sync/atomic"
	"time"

	"minikafka/config"
)

// Fetch sizes in bytes.
const (
	// partitionMaxBytes is the default of replica.fetch.max.bytes and the initial adaptive size.
	partitionMaxBytes = 1 << 20
	// caughtUpPartitionMaxBytes is the minimum adaptive size for a partition on which this follower
	// is caught up. Producers may be waiting for it with up to five requests in flight, and with
	// partitionMaxBytes a response would hold only one 1 MB batch plus a partial batch that must be
	// fetched again.
	caughtUpPartitionMaxBytes = 4 << 20
	// maxAdaptiveBytes is the largest adaptive size.
	maxAdaptiveBytes = 32 << 20
	// maxFetchResponseBytes caps replica.fetch.response.max.bytes, so that a response with an
	// oversized first batch stays below the frame limit of protocol.Client.
	maxFetchResponseBytes = 128 << 20
)

// maxAdaptiveFetchTime is the response time above which fetches stop growing. A large response
// delays the other partitions of its connection.
const maxAdaptiveFetchTime = 500 * time.Millisecond

// fetchConfig holds the static replica.fetch.* and replica.socket.* configs.
type fetchConfig struct {
	maxWait, timeout, maxBackoff time.Duration
	minBytes                     int32
	// partitionBytes and responseBytes are adaptive unless the corresponding flag is set.
	partitionBytes, responseBytes           int32
	fixedPartitionBytes, fixedResponseBytes bool
	receiveBufferBytes                      int // Zero or negative leaves the size to the OS.
}

func newFetchConfig(v *config.Values) fetchConfig {
	c := fetchConfig{
		maxWait:             max(0, config.Get(v, config.ReplicaFetchWaitMaxMs)),
		maxBackoff:          max(minFetchBackoff, config.Get(v, config.ReplicaFetchBackoffMs)),
		minBytes:            config.Get(v, config.ReplicaFetchMinBytes),
		partitionBytes:      config.Get(v, config.ReplicaFetchMaxBytes),
		responseBytes:       min(config.Get(v, config.ReplicaFetchResponseMaxBytes), maxFetchResponseBytes),
		fixedPartitionBytes: v.IsSet(config.ReplicaFetchMaxBytes.Name()),
		fixedResponseBytes:  v.IsSet(config.ReplicaFetchResponseMaxBytes.Name()),
	}
	// Kafka allows a timeout equal to the max wait, with which every idle fetch would time out.
	c.timeout = max(config.Get(v, config.ReplicaSocketTimeoutMs), c.maxWait+c.maxWait/4+100*time.Millisecond)
	if v.IsSet(config.ReplicaSocketReceiveBufferBytes.Name()) {
		c.receiveBufferBytes = int(config.Get(v, config.ReplicaSocketReceiveBufferBytes))
	}
	return c
}

// fetchMemory limits the bytes by which all fetchers of a broker have grown their fetches.
type fetchMemory struct{ used atomic.Int64 }

// tryAcquire reserves bytes unless the total would exceed 64 MiB or a sixteenth of the Go memory
// limit.
func (m *fetchMemory) tryAcquire(bytes int32) bool {
	if m.used.Add(int64(bytes)) > min(2*maxAdaptiveBytes, debug.SetMemoryLimit(-1)/16) {
		m.release(bytes)
		return false
	}
	return true
}

func (m *fetchMemory) release(bytes int32) { m.used.Add(-int64(bytes)) }

// fetchSizer adapts one fetcher's fetch size to the bandwidth-delay product of its connection. With
// one request in flight, the connection is idle for one round trip per response. The size therefore
// doubles while responses are full and the round trip is a large part of the response time.
type fetchSizer struct {
	memory *fetchMemory
	growth int32 // Bytes added to the default sizes and reserved in memory.
	// baseline estimates the round-trip time: it is the shortest time of a full response since the
	// size last had its default.
	baseline time.Duration
	// fill is the largest fraction of a size limit that the current response has used.
	fill float64
}

// partitionLimit returns the fetch size for one partition. A throttled partition does not grow,
// because the replication throttle cannot split a response.
func (s *fetchSizer) partitionLimit(c *fetchConfig, caughtUp, throttled bool) int32 {
	limit := c.partitionBytes
	if c.fixedPartitionBytes {
		return limit
	}
	if !throttled {
		limit += s.growth
	}
	if caughtUp {
		return max(limit, caughtUpPartitionMaxBytes)
	}
	return limit
}

// responseLimit returns the size limit for a whole response. It exceeds the adaptive partition
// limit, so that one lagging partition leaves space for the others.
func (s *fetchSizer) responseLimit(c *fetchConfig) int32 {
	if c.fixedResponseBytes {
		return c.responseBytes
	}
	return c.responseBytes + s.growth
}

// recordFill notes that the current response has the given bytes under an adaptive limit.
func (s *fetchSizer) recordFill(bytes int, limit int32) {
	s.fill = max(s.fill, float64(bytes)/float64(max(limit, 1)))
}

// adapt updates the size after a response that took elapsed. The size doubles after a full and fast
// response, and halves after one that is nearly empty or slow.
func (s *fetchSizer) adapt(elapsed time.Duration) {
	size := partitionMaxBytes + s.growth
	fill := s.fill
	full := fill >= 0.5 // A response of whole batches rarely reaches its limit.
	s.fill = 0
	isNewBaseline := s.growth == 0 || elapsed < s.baseline
	if full && isNewBaseline {
		s.baseline = elapsed
	}
	isFast := elapsed < min(4*s.baseline, maxAdaptiveFetchTime)
	isSlow := elapsed > min(8*s.baseline, 2*maxAdaptiveFetchTime)
	isTooLarge := fill < 0.125 || isSlow
	switch {
	case full && isFast:
		if size < maxAdaptiveBytes && s.memory.tryAcquire(size) {
			s.growth += size
		}
	case s.growth > 0 && isTooLarge:
		s.growth -= size / 2
		s.memory.release(size / 2)
	}
}

// reset restores the default size.
func (s *fetchSizer) reset() {
	s.memory.release(s.growth)
	s.growth = 0
	s.fill = 0
}
