package api

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/testutil/testtier"
)

// Latency depends on machine load, so it is checked only by `make bench NAME=request-limits`.
const maxProbeLatency = 250 * time.Millisecond

// startLatencyProbes sends ordinary requests in a loop until stop is called, and fails the test if
// a response takes longer than maxProbeLatency.
func (c *child) startLatencyProbes(t *testing.T, description string) (stop func()) {
	t.Helper()
	if !testtier.JudgesSpeed() {
		return func() {}
	}
	var clients sync.WaitGroup
	done := make(chan struct{})
	for _, req := range ordinaryRequests(t) {
		clients.Go(func() {
			frame, maxLatency := encode(req), time.Duration(0)
			for {
				start := time.Now()
				assert.NoError(t, roundTrip(c.addr, frame))
				maxLatency = max(maxLatency, time.Since(start))
				select {
				case <-time.After(20 * time.Millisecond):
				case <-done:
					assert.LessOrEqual(t, maxLatency, maxProbeLatency, "latency of another client's %s during: %s",
						kmsg.NameForKey(req.Key()), description)
					return
				}
			}
		})
	}
	return func() {
		close(done)
		clients.Wait()
	}
}

// ordinaryRequests returns cheap requests for the same topic and group as the expensive ones.
func ordinaryRequests(t *testing.T) []kmsg.Request {
	t.Helper()
	topic := kmsg.NewPtrMetadataRequest()
	topic.Version, topic.Topics = 9, []kmsg.MetadataRequestTopic{{Topic: kmsg.StringPtr(largeTopic)}}
	fetch := kmsg.NewPtrFetchRequest()
	partition := kmsg.NewFetchRequestTopicPartition()
	fetch.Version = 12
	fetch.Topics = []kmsg.FetchRequestTopic{{
		Topic:      largeTopic,
		Partitions: []kmsg.FetchRequestTopicPartition{partition},
	}}
	heartbeat := kmsg.NewPtrHeartbeatRequest()
	heartbeat.Group, heartbeat.MemberID = largeTopic, "bystander"
	return []kmsg.Request{topic, fetch, heartbeat, produceZeros(t, largeTopic, 1000, 2<<20)}
}
