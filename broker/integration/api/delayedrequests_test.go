package api

import (
	"bytes"
	"fmt"
	"io"
	"math"
	"net"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Opens many connections, each with a large request that is delayed or leaves state behind. Each
// request class has one memory pool, so together they must stay within the limit for a single
// request.
func TestDelayedRequestsShareMemoryLimit(t *testing.T) {
	for _, tc := range []struct {
		name        string
		connections int
		request     func(i int) kmsg.Request
	}{
		{"JoinGroup of one group", 100, func(int) kmsg.Request { return largeJoinGroup("g") }},
		{"JoinGroup of many groups", 100, func(i int) kmsg.Request { return largeJoinGroup(strconv.Itoa(i)) }},
		{"ConsumerGroupHeartbeat", 40, largeSubscription},
		{"ShareGroupHeartbeat", 20, largeShareSubscription},
		{"Fetch of unknown partitions", 40, fetchUnknown},
	} {
		t.Run(tc.name, func(t *testing.T) {
			b := startChild(t)
			createLargeTopic(t, b.addr)
			b.awaitLogsOpen(t)
			b.resetPeakMemory(t)
			idle, files := b.memory(t, "VmRSS"), b.descriptors(t)
			var peers []net.Conn
			for i := range tc.connections {
				p, err := net.Dial("tcp", b.addr)
				require.NoError(t, err)
				peers = append(peers, p)
				_, err = p.Write(encode(tc.request(i)))
				require.NoError(t, err)
				go func() { _, _ = io.Copy(io.Discard, p) }()
			}
			b.awaitIdle(t)
			held := 0
			assert.Eventually(t, func() bool {
				b.resetPeakMemory(t)
				held = b.memory(t, "VmRSS") - idle
				return held <= memoryOverIdle
			}, 30*time.Second, time.Second, "memory over idle")
			t.Logf("%d MiB", held>>20)
			for _, p := range peers {
				_ = p.Close()
			}
			assert.Eventually(t, func() bool { return b.descriptors(t) <= files }, time.Minute, time.Millisecond,
				"descriptors")
		})
	}
}

// awaitIdle waits until the broker has used almost no CPU for a second.
func (c *child) awaitIdle(t *testing.T) {
	t.Helper()
	last, since := c.cpu(t), time.Now()
	require.Eventually(t, func() bool {
		if now := c.cpu(t); now > last+20*time.Millisecond {
			last, since = now, time.Now()
		}
		return time.Since(since) > time.Second
	}, time.Minute, 20*time.Millisecond)
}

// largeJoinGroup returns a 7 MiB JoinGroup request that waits indefinitely for the other members.
func largeJoinGroup(group string) kmsg.Request {
	req := kmsg.NewPtrJoinGroupRequest()
	req.Version, req.Group, req.ProtocolType = 3, group, "other"
	req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = 1_800_000, math.MaxInt32
	req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "p", Metadata: bytes.Repeat([]byte{1}, 7<<20)}}
	return req
}

// largeSubscription returns a heartbeat with about as many topic names as fit in a record.
func largeSubscription(i int) kmsg.Request {
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Group, req.MemberID, req.RebalanceTimeoutMillis = strconv.Itoa(i), "m", 1_000
	req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	for name := range 99_000 {
		req.SubscribedTopicNames = append(req.SubscribedTopicNames, fmt.Sprint(name))
	}
	return req
}

// fetchUnknown returns a Fetch that waits on one existing partition and lists 59,000 unknown ones.
func fetchUnknown(int) kmsg.Request {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.MaxWaitMillis, req.MinBytes = 12, math.MaxInt32, 1
	req.Topics = make([]kmsg.FetchRequestTopic, 2)
	req.Topics[0].Topic, req.Topics[1].Topic = largeTopic, "unknown"
	req.Topics[0].Partitions = make([]kmsg.FetchRequestTopicPartition, 1)
	req.Topics[1].Partitions = make([]kmsg.FetchRequestTopicPartition, 59_000)
	for _, topic := range req.Topics {
		for i := range topic.Partitions {
			topic.Partitions[i].Default()
			topic.Partitions[i].Partition, topic.Partitions[i].PartitionMaxBytes = int32(i), 1
		}
	}
	return req
}
