package brokertest_test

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

	"minikafka/protocol"
)

// Requests that are costly by what they say or by how their clients behave, not by their number of elements.

var patternTopics = flag.Int("pattern-topics", 1000, "how many topics the pattern .* matches")

func TestClientsThatHangUpLeaveNothing(t *testing.T) {
	if withoutRaceDetector(t) {
		return
	}
	b, _, idle := startIdle(t)
	fetch := fetchUnknown(0).(*kmsg.FetchRequest)
	fetch.Topics, fetch.MinBytes, fetch.MaxBytes = fetch.Topics[:1], 1<<20, 1<<20 // more than bystanders write
	asked := append(encode(fetch), encode(kmsg.NewPtrApiVersionsRequest())...)
	b.endureWithin(t, "500 Fetches that wait 24 days, one more request, hang-up", idle, costs{cpuPerMegabyte, memoryOverIdle}, func() {
		files := b.descriptors(t)
		for range 500 {
			nc, err := net.Dial("tcp", b.addr)
			require.NoError(t, err)
			_, err = nc.Write(asked)
			require.NoError(t, err)
			require.NoError(t, nc.Close())
		}
		require.NoError(t, exchange(b.addr, encode(kmsg.NewPtrApiVersionsRequest()))) // those before it are accepted
		assert.Eventually(t, func() bool { return b.descriptors(t) <= files }, time.Minute, time.Millisecond)
	})
}

// newConsumer is a member's first heartbeat, in the group of the bystanders.
func newConsumer(id string) *kmsg.ConsumerGroupHeartbeatRequest {
	beat := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	beat.Version, beat.Group, beat.MemberID, beat.RebalanceTimeoutMillis = 1, largeTopic, id, 60_000
	beat.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	return beat
}

// TestLargeSubscriptionsHoldUpNobody: their records did not fit into a batch, and all groups of the shard were loaded anew.
func TestLargeSubscriptionsHoldUpNobody(t *testing.T) {
	if withoutRaceDetector(t) {
		return
	}
	b := startChild(t)
	createLarge(t, b.addr)
	client, err := kgo.NewClient(kgo.SeedBrokers(b.addr))
	require.NoError(t, err)
	defer client.Close()
	createTopics(t, client, *patternTopics)
	honest := newConsumer("honest")
	honest.SubscribedTopicNames = []string{largeTopic}
	joined, err := honest.RequestWith(t.Context(), client)
	require.NoError(t, err)
	require.Zero(t, joined.ErrorCode)
	b.settle(t)
	b.calm(t)
	b.rest(t)
	idle := b.memory(t, "VmRSS")

	names := newConsumer("names")
	for i := range 30_000 {
		names.SubscribedTopicNames = append(names.SubscribedTopicNames, fmt.Sprintf("%040d", i))
	}
	b.endure(t, "a heartbeat with 1.2 MB of topics", idle, encode(names))

	join := kmsg.NewPtrJoinGroupRequest()
	join.Version, join.Group, join.ProtocolType, join.SessionTimeoutMillis, join.RebalanceTimeoutMillis = 3, largeTopic, "consumer", 10_000, 10_000
	for _, size := range []int{900 << 10, 7 << 20} { // one fits into a record
		empty := kmsg.ConsumerMemberMetadata{Version: 1, Topics: make([]string, size/2)}
		owned := kmsg.ConsumerMemberMetadata{Version: 1, OwnedPartitions: make([]kmsg.ConsumerMemberMetadataOwnedPartition, size/6)}
		counted := owned.AppendTo(nil)
		copy(counted[10:], []byte{0, byte(size >> 16), 0, 0}) // it says that it owns one for each byte
		for i, subscription := range [][]byte{empty.AppendTo(nil), owned.AppendTo(nil), counted} {
			join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription}}
			b.endure(t, fmt.Sprintf("a JoinGroup with hostile subscription %d of %d bytes", i, size), idle, encode(join))
		}
	}

	all := newConsumer("all")
	all.SubscribedTopicRegex = kmsg.StringPtr(".*")
	b.endure(t, fmt.Sprintf("the pattern .* over %d topics", *patternTopics), idle, encode(all))

	honest.MemberEpoch, honest.Topics = joined.MemberEpoch, nil
	b.endureWithin(t, "the next heartbeat in that group", idle, costs{cpuPerMegabyte, memoryOverIdle}, func() {
		still, err := client.Broker(1).Request(t.Context(), honest)
		require.NoError(t, err)
		require.Zero(t, still.(*kmsg.ConsumerGroupHeartbeatResponse).ErrorCode)
	})
}

// TestVeryLargeProducesHoldUpNobody: the broker reads them one after the other. On a busy machine these clients look like slow ones, for whom
// nobody waits: then their requests take the memory that they bring, as far as queued.max.request.bytes lets them in.
func TestVeryLargeProducesHoldUpNobody(t *testing.T) {
	if withoutRaceDetector(t) {
		return
	}
	allowed := memoryOverIdle
	if *waitBound == 0 { // the machine may be busy
		allowed = 2 * 256 << 20 // buffers that were outgrown are garbage, and come on top
	}
	b, _, idle := startIdle(t)
	produce := produceOf(largeTopic, batchOfZeros(t, protocol.CodecNone, 1_000_000))
	partitions := slices.Repeat(produce.Topics[0].Partitions, 17)
	for i := range partitions {
		partitions[i].Partition = int32(i)
	}
	produce.Topics[0].Partitions = partitions
	frames := slices.Repeat([][]byte{encode(produce)}, 15)
	require.Greater(t, len(frames[0]), 16<<20)
	const what = "15 Produces above 16 MiB"
	b.endureWithin(t, what, idle, costs{15 * cpuPerMegabyte, allowed}, func() { b.sendAtOnce(t, what, frames) })
}
