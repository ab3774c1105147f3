package brokertest_test

import (
	"flag"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// On a busy machine every client waits, whatever the broker does. So waiting is only judged on demand: `make limits`.
var waitBound = flag.Duration("wait-bound", 0, "how long other clients may wait beside costly requests; 0: there are none")

// bystanders are ordinary clients that ask again and again until stop is called. No answer may take longer than -wait-bound.
func (c *child) bystanders(t *testing.T, what string) (stop func()) {
	t.Helper()
	if *waitBound == 0 {
		return func() {}
	}
	var clients sync.WaitGroup
	done := make(chan struct{})
	for _, req := range ordinaryRequests(t) {
		clients.Go(func() {
			frame, longest := encode(req), time.Duration(0)
			for {
				began := time.Now()
				assert.NoError(t, exchange(c.addr, frame))
				longest = max(longest, time.Since(began))
				select {
				case <-time.After(20 * time.Millisecond):
				case <-done:
					assert.LessOrEqual(t, longest, *waitBound, "another client's %s beside: %s", kmsg.NameForKey(req.Key()), what)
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

// ordinaryRequests use the same topic and group as the costly ones.
func ordinaryRequests(t *testing.T) []kmsg.Request {
	t.Helper()
	topic := kmsg.NewPtrMetadataRequest()
	topic.Version, topic.Topics = 9, []kmsg.MetadataRequestTopic{{Topic: kmsg.StringPtr(largeTopic)}}
	fetch := kmsg.NewPtrFetchRequest()
	partition := kmsg.NewFetchRequestTopicPartition()
	fetch.Version, fetch.Topics = 12, []kmsg.FetchRequestTopic{{Topic: largeTopic, Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
	beat := kmsg.NewPtrHeartbeatRequest()
	beat.Group, beat.MemberID = largeTopic, "bystander"
	return []kmsg.Request{topic, fetch, beat, produceZeros(t, largeTopic, 1000, 2<<20)}
}
