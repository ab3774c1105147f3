package api

import (
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/handlers"
	"minikafka/internal/testutil/testtier"
	"minikafka/protocol"
)

// Resource limits for a single request.
const (
	memoryOverIdle = 64 << 20
	cpuPerMegabyte = time.Second
	maxFrameBytes  = 8 << 20 // for all APIs except Produce, which allows larger frames
)

const (
	largeTopic      = "large"
	gzipTopic       = "gzip" // the broker recompresses batches for this topic
	largePartitions = 100
)

// startIdle starts a child broker and creates largeTopic. It returns the topic ID and the idle
// resident memory in bytes.
func startIdle(t *testing.T) (b *child, id [16]byte, idle int) {
	t.Helper()
	b = startChild(t)
	id = createLargeTopic(t, b.addr)
	b.awaitLogsOpen(t)
	b.resetPeakMemory(t)
	return b, id, b.memory(t, "VmRSS")
}

// Sends every array of every API with the maximum number of elements.
func TestLimitsBoundCostOfMaxSizeArrays(t *testing.T) {
	b, id, idle := startIdle(t)
	for _, api := range handlers.Table {
		t.Run(kmsg.NameForKey(api.Key), func(t *testing.T) {
			require.Positive(t, api.MaxElements)
			for _, h := range maxArrayRequests(api) {
				for _, h.same = range []bool{true, false} {
					frame, count := h.frame(t, id)
					b.checkRequestCost(t,
						fmt.Sprintf("v%d, %d %s, repeated: %v, %d bytes", h.version, count, h.name, h.same, len(frame)),
						idle, frame)
				}
				h.long = true
				frame, count := h.frame(t, id)
				b.checkRequestCost(t,
					fmt.Sprintf("v%d, %d %s, long names, %d bytes", h.version, count, h.name, len(frame)), idle, frame)
			}
		})
	}
}

// Sends many concurrent requests that are small on the wire but expensive to process.
func TestLimitsBoundMemoryAmplification(t *testing.T) {
	b, _, idle := startIdle(t)

	recompressed := encode(produceZeros(t, gzipTopic, 32<<20, 8<<20))
	b.checkRequestCost(t, "batches that decompress to 32 MiB", idle, slices.Repeat([][]byte{recompressed}, 16)...)
	usual := encode(produceZeros(t, largeTopic, 64<<20, 2<<20))
	b.checkRequestCost(t, "batches with a Java producer's window that decompress to 64 MiB", idle,
		slices.Repeat([][]byte{usual}, 100)...)
	for _, codec := range []protocol.Codec{protocol.CodecGzip, protocol.CodecLz4} {
		other := encode(newProduceRequest(largeTopic, batchOfZeros(t, codec, 32<<20)))
		b.checkRequestCost(t, fmt.Sprint("batches of ", codec, " that decompress to 32 MiB"), idle,
			slices.Repeat([][]byte{other}, 50)...)
	}

	create := kmsg.NewPtrCreateTopicsRequest()
	create.Version, create.TimeoutMillis, create.ValidateOnly = 7, 60_000, true
	for i := range 5000 {
		topic := kmsg.NewCreateTopicsRequestTopic()
		topic.Topic, topic.NumPartitions, topic.ReplicationFactor = fmt.Sprint("new-", i), 1, 1
		create.Topics = append(create.Topics, topic)
	}
	b.checkRequestCost(t, "validate-only creation of 5,000 topics", idle, encode(create))

	describe := kmsg.NewPtrDescribeConfigsRequest()
	describe.IncludeDocumentation, describe.IncludeSynonyms = true, true
	for _, kind := range []kmsg.ConfigResourceType{kmsg.ConfigResourceTypeBroker, kmsg.ConfigResourceTypeGroupConfig} {
		describe.Version = 4
		if kind == kmsg.ConfigResourceTypeBroker {
			describe.Version = 1 // In later versions the frame is too small for its decoded size.
		}
		describe.Resources = make([]kmsg.DescribeConfigsRequestResource, 49_000)
		for i := range describe.Resources {
			describe.Resources[i] = kmsg.DescribeConfigsRequestResource{ResourceType: kind, ResourceName: "1"}
			if kind == kmsg.ConfigResourceTypeGroupConfig { // The groups do not have to exist.
				describe.Resources[i].ResourceName = strconv.Itoa(i)
			}
		}
		b.checkRequestCost(t, "configurations of 49,000 resources of type "+kind.String(), idle, encode(describe))
	}

	describe.Resources = describe.Resources[:700]
	describe.Resources[0].ResourceName = strings.Repeat("n", 32_000)
	b.checkRequestCost(t, "configurations of 700 resources, the first with a long name", idle,
		slices.Repeat([][]byte{encode(describe)}, 16)...)
	describe.Resources = describe.Resources[:300]
	for i := range describe.Resources {
		describe.Resources[i] = kmsg.DescribeConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeBroker,
			ResourceName: fmt.Sprintf("%0*d", i, 1),
		}
	}
	const largest = "broker configs under 300 names: maximum-size responses"
	b.checkRequestCost(t, largest, idle, encode(describe))
	// One response is built while the previous one is sent, so memory does not grow with the number
	// of requests.
	b.checkWorkloadCost(t, largest+", 8 concurrent", idle, costs{8 * cpuPerMegabyte, 2 * memoryOverIdle}, func() {
		b.sendConcurrently(t, largest, slices.Repeat([][]byte{encode(describe)}, 8))
	})

	for _, pattern := range []string{
		"(?i)[" + strings.Repeat("B-\U0001E942", 5400) + "]", strings.Repeat(`\pL`, 10_900),
	} {
		list := kmsg.NewPtrListTransactionsRequest()
		list.Version, list.TransactionalIDPattern = 2, &pattern
		heartbeat := newConsumer("m")
		heartbeat.SubscribedTopicRegex = &pattern
		b.checkRequestCost(t, fmt.Sprintf("the pattern %.12s…", pattern), idle, encode(list), encode(heartbeat))
	}

	fetch := kmsg.NewPtrFetchRequest()
	fetch.Version, fetch.SessionEpoch = 12, 0
	fetch.Topics = []kmsg.FetchRequestTopic{{
		Topic:      "unknown",
		Partitions: make([]kmsg.FetchRequestTopicPartition, 59_000),
	}}
	for i := range fetch.Topics[0].Partitions {
		fetch.Topics[0].Partitions[i].Default()
		fetch.Topics[0].Partitions[i].Partition = int32(i)
	}
	b.checkRequestCost(t, "sessions of 59,000 unknown partitions", idle, slices.Repeat([][]byte{encode(fetch)}, 20)...)
	b.checkRequestCost(t, "59,000 unknown partitions added to each session", idle,
		b.incrementalFetches(t, fetch, 20)...)
}

// produceZeros returns a request with one record of zero bytes, compressed by zstd with the given
// window size in bytes.
func produceZeros(t *testing.T, topic string, zeros, window int) *kmsg.ProduceRequest {
	t.Helper()
	var batch kmsg.RecordBatch
	require.NoError(t, batch.ReadFrom(batchOfZeros(t, protocol.CodecNone, zeros)))
	encoder, err := zstd.NewWriter(nil, zstd.WithWindowSize(window))
	require.NoError(t, err)
	batch.Attributes, batch.Records = int16(protocol.CodecZstd), encoder.EncodeAll(batch.Records, nil)
	batch.Length = int32(protocol.BatchHeaderSize - protocol.LogOverhead + len(batch.Records))
	records := protocol.Batch(batch.AppendTo(nil))
	records.SetCRC()
	return newProduceRequest(topic, records)
}

func batchOfZeros(t *testing.T, codec protocol.Codec, zeros int) []byte {
	t.Helper()
	var builder protocol.Builder
	o := protocol.NoProducer()
	o.Codec = codec
	builder.Reset(o)
	builder.Append(time.Now().UnixMilli(), nil, make([]byte, zeros), nil)
	batch, err := builder.AppendTo(nil)
	require.NoError(t, err)
	return batch
}

func newProduceRequest(topic string, records []byte) *kmsg.ProduceRequest {
	produce := kmsg.NewPtrProduceRequest()
	produce.Acks, produce.TimeoutMillis, produce.Version = 1, 10_000, 9
	produce.Topics = []kmsg.ProduceRequestTopic{{
		Topic:      topic,
		Partitions: []kmsg.ProduceRequestTopicPartition{{Records: records}},
	}}
	return produce
}

// Coordinator responses are deferred, so the requests stay in memory until they complete.
func TestLimitsBoundMemoryOfCoordinatorRequests(t *testing.T) {
	b, _, idle := startIdle(t)

	for _, all := range []bool{true, false} {
		offsets := kmsg.NewPtrOffsetFetchRequest()
		offsets.Version, offsets.Groups = 8, make([]kmsg.OffsetFetchRequestGroup, 49_000)
		for i := range offsets.Groups {
			offsets.Groups[i].Group = fmt.Sprintf("group-%024d", i)
			if !all {
				offsets.Groups[i].Topics = []kmsg.OffsetFetchRequestGroupTopic{}
			}
		}
		b.checkRequestCost(t, fmt.Sprintf("offsets of 49,000 groups, all topics: %v", all), idle,
			slices.Repeat([][]byte{encode(offsets)}, 4)...)
	}

	names := make([]string, 49_000)
	for i := range names {
		names[i] = fmt.Sprintf("group-%024d", i)
	}
	describe := kmsg.NewPtrDescribeGroupsRequest()
	consumers := kmsg.NewPtrConsumerGroupDescribeRequest()
	transactions := kmsg.NewPtrDescribeTransactionsRequest()
	drop := kmsg.NewPtrDeleteGroupsRequest()
	describe.Version, describe.Groups, consumers.Groups, transactions.TransactionalIDs = 5, names, names, names
	drop.Version, drop.Groups = 2, names
	shares := &kmsg.ShareGroupDescribeRequest{Version: 1, GroupIDs: names}
	for _, req := range []kmsg.Request{describe, consumers, shares, transactions, drop} {
		b.checkRequestCost(t, "49,000 names in "+kmsg.NameForKey(req.Key()), idle,
			slices.Repeat([][]byte{encode(req)}, 4)...)
	}

	var joins [][]byte
	for i := range 16 {
		join := kmsg.NewPtrJoinGroupRequest()
		join.Version, join.Group, join.ProtocolType = 3, fmt.Sprint("group-", i), "consumer"
		join.SessionTimeoutMillis, join.RebalanceTimeoutMillis = 10_000, 10_000
		for p := range 60 {
			join.Protocols = append(join.Protocols, kmsg.JoinGroupRequestProtocol{
				Name: fmt.Sprint(p, strings.Repeat("n", 32_000)),
			})
		}
		joins = append(joins, encode(join))
	}
	b.checkRequestCost(t, "members with two megabytes of protocols", idle, joins...)
}

// incrementalFetches opens fetch sessions of one partition each and returns fetch encoded as the
// next request of each session.
func (c *child) incrementalFetches(t *testing.T, fetch *kmsg.FetchRequest, sessions int) (frames [][]byte) {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(c.addr))
	require.NoError(t, err)
	defer client.Close()
	first, next := *fetch, *fetch
	first.Topics = []kmsg.FetchRequestTopic{{Topic: largeTopic, Partitions: fetch.Topics[0].Partitions[:1]}}
	next.SessionEpoch = 1
	for range sessions {
		resp, err := client.Broker(1).Request(t.Context(), &first)
		require.NoError(t, err)
		next.SessionID = resp.(*kmsg.FetchResponse).SessionID
		require.NotZero(t, next.SessionID)
		frames = append(frames, encode(&next))
	}
	return frames
}

// One ListOffsets request looks up the timestamp of the last record in many highly compressed
// batches.
func TestLimitsBoundCostOfTimestampLookups(t *testing.T) {
	const batches = 80
	b := startChild(t)
	id := createLargeTopic(t, b.addr)
	client, err := kgo.NewClient(kgo.SeedBrokers(b.addr))
	require.NoError(t, err)
	defer client.Close()
	now := time.Now().UnixMilli()
	list := kmsg.NewPtrListOffsetsRequest()
	list.Version, list.Topics = 7, []kmsg.ListOffsetsRequestTopic{{Topic: largeTopic}}
	var batch protocol.Builder
	batch.Reset(protocol.BuilderOptions{
		Codec:         protocol.CodecZstd,
		ProducerID:    protocol.NoProducerID,
		ProducerEpoch: protocol.NoProducerEpoch,
		BaseSequence:  protocol.NoSequence,
	})
	batch.Append(now-1, nil, make([]byte, 128<<20), nil)
	batch.Append(now, nil, nil, nil)
	records, err := batch.AppendTo(nil)
	require.NoError(t, err)
	for i := range int32(batches) {
		produce := kmsg.NewPtrProduceRequest()
		produce.Acks, produce.TimeoutMillis, produce.Version = 1, 10_000, 9
		produce.Topics = []kmsg.ProduceRequestTopic{{
			TopicID:    id,
			Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: i, Records: records}},
		}}
		resp, err := client.Broker(1).Request(t.Context(), produce)
		require.NoError(t, err)
		require.Zero(t, resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode)
		partition := kmsg.NewListOffsetsRequestTopicPartition()
		partition.Partition, partition.Timestamp = i, now
		list.Topics[0].Partitions = append(list.Topics[0].Partitions, partition)
	}
	b.awaitLogsOpen(t)
	b.resetPeakMemory(t)
	b.checkRequestCost(t, "timestamp lookups in highly compressed batches", b.memory(t, "VmRSS"), encode(list))
}

// After a restart, thousands of clients request the metadata of all topics concurrently.
func TestLimitsBoundMemoryOfConcurrentLargeResponses(t *testing.T) {
	const concurrency = 100
	b := startChild(t)
	createLargeTopic(t, b.addr)
	createTopicsAndGroups(t, b.addr, 4000)
	b.awaitLogsOpen(t)
	b.resetPeakMemory(t)
	idle := b.memory(t, "VmRSS")

	topics := kmsg.NewPtrMetadataRequest()
	topics.Version = 9
	b.checkRequestCost(t, "all topics", idle, slices.Repeat([][]byte{encode(topics)}, concurrency)...)
	logs := kmsg.NewPtrDescribeLogDirsRequest()
	logs.Version = 4
	b.checkRequestCost(t, "all logs", idle, slices.Repeat([][]byte{encode(logs)}, concurrency)...)
	groups := kmsg.NewPtrListGroupsRequest()
	groups.Version = 4
	b.checkRequestCost(t, "all groups", idle, slices.Repeat([][]byte{encode(groups)}, concurrency)...)
}

// createTopicsAndGroups creates n single-partition topics and n groups.
func createTopicsAndGroups(t *testing.T, addr string, n int) {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(addr))
	require.NoError(t, err)
	defer client.Close()
	createTopics(t, client, n)
	for i := range n {
		join := kmsg.NewPtrJoinGroupRequest()
		join.Group, join.ProtocolType = fmt.Sprintf("one-of-the-groups-of-a-team-%d", i), "consumer"
		join.SessionTimeoutMillis, join.RebalanceTimeoutMillis = 10_000, 10_000
		join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range"}}
		// The member receives its ID and never rejoins.
		_, err := client.Broker(1).Request(t.Context(), join)
		require.NoError(t, err)
	}
}

// createTopics creates n single-partition topics.
func createTopics(t *testing.T, client *kgo.Client, n int) {
	t.Helper()
	const batchSize = 4000
	for first := 0; first < n; first += batchSize {
		create := kmsg.NewPtrCreateTopicsRequest()
		create.TimeoutMillis = 60_000
		for i := first; i < min(n, first+batchSize); i++ {
			topic := kmsg.NewCreateTopicsRequestTopic()
			topic.Topic = fmt.Sprintf("one-of-the-topics-of-a-team-%d", i)
			topic.NumPartitions = 1
			topic.ReplicationFactor = 1
			create.Topics = append(create.Topics, topic)
		}
		resp, err := create.RequestWith(t.Context(), client)
		require.NoError(t, err)
		require.Zero(t, resp.Topics[len(create.Topics)-1].ErrorCode)
	}
}

// awaitLogsOpen waits until the logs of new topics exist. They are created shortly after the
// response.
func (c *child) awaitLogsOpen(t *testing.T) {
	t.Helper()
	last, since := c.descriptors(t), time.Now()
	require.Eventually(t, func() bool {
		if now := c.descriptors(t); now != last {
			last, since = now, time.Now()
		}
		return time.Since(since) > time.Second
	}, time.Minute, 20*time.Millisecond)
}

// checkRequestCost sends the frames concurrently on separate connections and checks the broker's
// CPU and memory usage.
func (c *child) checkRequestCost(t *testing.T, description string, idle int, frames ...[]byte) {
	t.Helper()
	size := 0
	for _, frame := range frames {
		size += len(frame)
		requireWithinElementLimit(t, frame)
	}
	allowed := costs{cpuPerMegabyte * time.Duration(max(len(frames), size>>20)), memoryOverIdle}
	c.checkWorkloadCost(t, description, idle, allowed, func() { c.sendConcurrently(t, description, frames) })
}

func (c *child) sendConcurrently(t *testing.T, description string, frames [][]byte) {
	t.Helper()
	var clients sync.WaitGroup
	for _, frame := range frames {
		clients.Go(func() { assert.NoError(t, roundTrip(c.addr, frame), "response to: %s", description) })
	}
	clients.Wait()
}

// costs holds the CPU time of a workload and its peak memory above idle, in bytes.
type costs struct {
	cpu    time.Duration
	memory int
}

// checkWorkloadCost runs clients and checks the broker's usage against allowed. Machine load adds
// noise, so a run that exceeds a limit by less than 25% is repeated. Like latency, CPU time is
// checked only on an idle host.
func (c *child) checkWorkloadCost(t *testing.T, description string, idle int, allowed costs, clients func()) {
	t.Helper()
	isBenchmark := testtier.JudgesSpeed()
	if !isBenchmark {
		allowed.cpu = math.MaxInt64
	}
	var used costs
	for range 3 {
		used = c.measureCosts(t, description, idle, isBenchmark, clients)
		if used.cpu > allowed.cpu {
			// The CPU time includes the latency probes, which alone exceed the limit during a
			// JoinGroup that waits ten seconds.
			used.cpu = c.measureCosts(t, description, idle, false, clients).cpu
		}
		t.Logf("%6v %3d MiB  %s", used.cpu, used.memory>>20, description)
		over := max(float64(used.memory)/float64(allowed.memory), float64(used.cpu)/float64(allowed.cpu))
		if over <= 1 || over > 1.25 {
			break
		}
	}
	assert.LessOrEqual(t, used.memory, allowed.memory, "memory over idle: %s", description)
	assert.LessOrEqual(t, used.cpu, allowed.cpu, "CPU time: %s", description)
}

func (c *child) measureCosts(t *testing.T, description string, idle int, withProbes bool, clients func()) costs {
	t.Helper()
	c.resetPeakMemory(t)
	before, files := c.cpu(t), c.descriptors(t)
	stop := func() {}
	if withProbes {
		stop = c.startLatencyProbes(t, description)
	}
	clients()
	stop()
	used := costs{c.cpu(t) - before, c.memory(t, "VmHWM") - idle}
	assert.Eventually(t, func() bool { return c.descriptors(t) <= files }, time.Minute, time.Millisecond,
		"descriptors: %s", description)
	return used
}

// requireWithinElementLimit checks that the broker will process the frame. A rejected request is
// cheap and would make the test pass trivially.
func requireWithinElementLimit(t *testing.T, frame []byte) {
	t.Helper()
	h, body, err := protocol.ParseHeader(frame[4:])
	require.NoError(t, err)
	api, ok := handlers.Lookup(h.Key)
	require.True(t, ok)
	_, err = protocol.CheckRequest(h.Key, h.Version, body, api.MaxElements)
	require.NoError(t, err)
}

// roundTrip sends a frame on a new connection and discards the response.
func roundTrip(addr string, frame []byte) error {
	nc, err := net.Dial("tcp", addr)
	if err != nil {
		return err
	}
	defer func() { _ = nc.Close() }()
	if _, err := nc.Write(frame); err != nil {
		return err
	}
	var size [4]byte
	if _, err := io.ReadFull(nc, size[:]); err != nil {
		return err
	}
	_, err = io.CopyN(io.Discard, nc, int64(binary.BigEndian.Uint32(size[:])))
	return err
}

func createLargeTopic(t *testing.T, addr string) [16]byte {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(addr))
	require.NoError(t, err)
	defer client.Close()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = 10000
	large, gzip := kmsg.NewCreateTopicsRequestTopic(), kmsg.NewCreateTopicsRequestTopic()
	large.Topic, large.NumPartitions, large.ReplicationFactor = largeTopic, largePartitions, 1
	gzip.Topic, gzip.NumPartitions, gzip.ReplicationFactor = gzipTopic, 1, 1
	gzip.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "compression.type", Value: kmsg.StringPtr("gzip")}}
	req.Topics = append(req.Topics, large, gzip)
	resp, err := req.RequestWith(t.Context(), client)
	require.NoError(t, err)
	require.Zero(t, resp.Topics[0].ErrorCode)
	require.Zero(t, resp.Topics[1].ErrorCode)
	for _, kind := range []int8{0, 1, 2} {
		find := kmsg.NewPtrFindCoordinatorRequest()
		find.CoordinatorKey, find.CoordinatorType = "x:AAAAAAAAAAAAAAAAAAAAAQ:0", kind
		_, err := find.RequestWith(t.Context(), client)
		require.NoError(t, err)
	}
	// Coordinators load their logs on the first request.
	_, err = kmsg.NewPtrListGroupsRequest().RequestWith(t.Context(), client)
	require.NoError(t, err)
	_, err = kmsg.NewPtrListTransactionsRequest().RequestWith(t.Context(), client)
	require.NoError(t, err)
	return resp.Topics[0].TopicID
}
