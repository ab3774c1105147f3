package api

import (
	"flag"
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/testutil/testtier"
	"minikafka/protocol"
)

// These requests are expensive because of their content or the client's behavior, not their element
// count.

var patternTopics = flag.Int("pattern-topics", 1000, "number of topics that the regex .* matches")

func TestLimitsReleaseResourcesOnDisconnect(t *testing.T) {
	b, _, idle := startIdle(t)
	fetch := fetchUnknown(0).(*kmsg.FetchRequest)
	// More than the latency probes produce.
	fetch.Topics, fetch.MinBytes, fetch.MaxBytes = fetch.Topics[:1], 1<<20, 1<<20
	frames := append(encode(fetch), encode(kmsg.NewPtrApiVersionsRequest())...)
	b.checkWorkloadCost(t, "500 Fetches with a 24-day wait, a pipelined request and a disconnect", idle,
		costs{cpuPerMegabyte, memoryOverIdle}, func() {
			files := b.descriptors(t)
			for range 500 {
				nc, err := net.Dial("tcp", b.addr)
				require.NoError(t, err)
				_, err = nc.Write(frames)
				require.NoError(t, err)
				require.NoError(t, nc.Close())
			}
			// A response implies that the earlier connections were accepted.
			require.NoError(t, roundTrip(b.addr, encode(kmsg.NewPtrApiVersionsRequest())))
			assert.Eventually(t, func() bool { return b.descriptors(t) <= files }, time.Minute, time.Millisecond)
		})
}

// newConsumer returns a member's first heartbeat for the group that the latency probes use.
func newConsumer(id string) *kmsg.ConsumerGroupHeartbeatRequest {
	heartbeat := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	heartbeat.Version, heartbeat.Group, heartbeat.MemberID, heartbeat.RebalanceTimeoutMillis = 1, largeTopic, id, 60_000
	heartbeat.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	return heartbeat
}

// A subscription whose records exceed the batch size must not make the shard reload all its groups.
func TestLimitsBoundCostOfLargeSubscriptions(t *testing.T) {
	b := startChild(t)
	createLargeTopic(t, b.addr)
	client, err := kgo.NewClient(kgo.SeedBrokers(b.addr))
	require.NoError(t, err)
	defer client.Close()
	createTopics(t, client, *patternTopics)
	ordinary := newConsumer("honest")
	ordinary.SubscribedTopicNames = []string{largeTopic}
	joined, err := ordinary.RequestWith(t.Context(), client)
	require.NoError(t, err)
	require.Zero(t, joined.ErrorCode)
	b.awaitLogsOpen(t)
	b.awaitIdle(t)
	b.resetPeakMemory(t)
	idle := b.memory(t, "VmRSS")

	names := newConsumer("names")
	for i := range 30_000 {
		names.SubscribedTopicNames = append(names.SubscribedTopicNames, fmt.Sprintf("%040d", i))
	}
	b.checkRequestCost(t, "a heartbeat with 1.2 MB of topics", idle, encode(names))

	join := kmsg.NewPtrJoinGroupRequest()
	join.Version = 3
	join.Group = largeTopic
	join.ProtocolType = "consumer"
	join.SessionTimeoutMillis = 10_000
	join.RebalanceTimeoutMillis = 10_000
	for _, size := range []int{900 << 10, 7 << 20} { // Only the first size fits in a record.
		empty := kmsg.ConsumerMemberMetadata{Version: 1, Topics: make([]string, size/2)}
		owned := kmsg.ConsumerMemberMetadata{
			Version:         1,
			OwnedPartitions: make([]kmsg.ConsumerMemberMetadataOwnedPartition, size/6),
		}
		counted := owned.AppendTo(nil)
		copy(counted[10:], []byte{0, byte(size >> 16), 0, 0}) // Claim one owned partition per byte.
		for i, subscription := range [][]byte{empty.AppendTo(nil), owned.AppendTo(nil), counted} {
			join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription}}
			b.checkRequestCost(t, fmt.Sprintf("a JoinGroup with hostile subscription %d of %d bytes", i, size), idle,
				encode(join))
		}
	}

	all := newConsumer("all")
	all.SubscribedTopicRegex = kmsg.StringPtr(".*")
	b.checkRequestCost(t, fmt.Sprintf("the pattern .* over %d topics", *patternTopics), idle, encode(all))

	ordinary.MemberEpoch, ordinary.Topics = joined.MemberEpoch, nil
	b.checkWorkloadCost(t, "the next heartbeat in that group", idle, costs{cpuPerMegabyte, memoryOverIdle}, func() {
		resp, err := client.Broker(1).Request(t.Context(), ordinary)
		require.NoError(t, err)
		require.Zero(t, resp.(*kmsg.ConsumerGroupHeartbeatResponse).ErrorCode)
	})
}

// The broker reads very large requests sequentially, but does not wait for slow clients. On a
// loaded machine these clients look slow, and then only queued.max.request.bytes bounds the memory.
func TestLimitsBoundCostOfLargeProduceRequests(t *testing.T) {
	allowed := memoryOverIdle
	if !testtier.JudgesSpeed() { // The machine may be loaded.
		allowed = 2 * 256 << 20 // Allow for outgrown buffers that await garbage collection.
	}
	b, _, idle := startIdle(t)
	produce := newProduceRequest(largeTopic, batchOfZeros(t, protocol.CodecNone, 1_000_000))
	partitions := slices.Repeat(produce.Topics[0].Partitions, 17)
	for i := range partitions {
		partitions[i].Partition = int32(i)
	}
	produce.Topics[0].Partitions = partitions
	frames := slices.Repeat([][]byte{encode(produce)}, 15)
	require.Greater(t, len(frames[0]), 16<<20)
	const description = "15 Produces above 16 MiB"
	b.checkWorkloadCost(t, description, idle, costs{15 * cpuPerMegabyte, allowed}, func() {
		b.sendConcurrently(t, description, frames)
	})
}
