package api

import (
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/testutil/testclient"
	"minikafka/protocol"
)

// setQuota sets a quota for a client ID.
func setQuota(t *testing.T, c *kgo.Client, client, key string, value float64) {
	t.Helper()
	req := kmsg.NewPtrAlterClientQuotasRequest()
	req.Entries = []kmsg.AlterClientQuotasRequestEntry{{
		Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "client-id", Name: &client}},
		Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: key, Value: value}},
	}}
	resp, err := req.RequestWith(t.Context(), c)
	require.NoError(t, err)
	require.Zero(t, resp.Entries[0].ErrorCode)
}

// requesterWithClientID returns a function that sends requests with the given client ID over one
// connection.
func requesterWithClientID(t *testing.T, addr, id string) func(kmsg.Request) kmsg.Response {
	t.Helper()
	c := &protocol.Client{Address: addr, ID: id, Timeout: 30 * time.Second}
	t.Cleanup(c.Close)
	return func(req kmsg.Request) kmsg.Response {
		resp, err := c.Do(t.Context(), req)
		require.NoError(t, err)
		return resp
	}
}

// produceRequestOfSize returns a Produce request for topic "t" with one record of the given size.
func produceRequestOfSize(t *testing.T, size int, acks int16) *kmsg.ProduceRequest {
	t.Helper()
	var b protocol.Builder
	b.Reset(protocol.NoProducer())
	b.Append(time.Now().UnixMilli(), nil, make([]byte, size), nil)
	batch, err := b.AppendTo(nil)
	require.NoError(t, err)
	req := kmsg.NewPtrProduceRequest()
	req.Version, req.Acks, req.TimeoutMillis = 9, acks, 5000
	req.Topics = []kmsg.ProduceRequestTopic{{
		Topic:      "t",
		Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}},
	}}
	return req
}

// Muting of the throttled connection is tested with a manual clock in package network.
func TestProducerByteRateQuota(t *testing.T) {
	t.Parallel()
	addr := starter().Start(t, "quota.window.num=2", "quota.window.size.seconds=100").Addr
	c := testclient.New(t, addr)
	testclient.CreateTopic(t, c, "t", 1)
	setQuota(t, c, "slow", "producer_byte_rate", 1000)
	slow, other := requesterWithClientID(t, addr, "slow"), requesterWithClientID(t, addr, "other")
	for _, acks := range []int16{1, -1} {
		resp := slow(produceRequestOfSize(t, 100_000, acks)).(*kmsg.ProduceResponse)
		require.Zero(t, resp.Topics[0].Partitions[0].ErrorCode)
		require.Positive(t, resp.ThrottleMillis)
		if acks == 1 {
			require.Less(t, resp.ThrottleMillis, int32(1000))
			require.Zero(t, other(produceRequestOfSize(t, 100_000, acks)).(*kmsg.ProduceResponse).ThrottleMillis)
		}
	}
}

func TestConsumerByteRateQuota(t *testing.T) {
	t.Parallel()
	addr := starter().Start(t, "quota.window.num=2", "quota.window.size.seconds=100").Addr
	c := testclient.New(t, addr)
	testclient.CreateTopic(t, c, "t", 1)
	requesterWithClientID(t, addr, "any")(produceRequestOfSize(t, 70_000, 1))
	setQuota(t, c, "slow", "consumer_byte_rate", 1000)
	fetch := kmsg.NewPtrFetchRequest()
	fetch.Version, fetch.MaxBytes, fetch.MinBytes, fetch.MaxWaitMillis, fetch.SessionEpoch = 12, 1<<20, 1, 5000, -1
	partition := kmsg.NewFetchRequestTopicPartition()
	partition.PartitionMaxBytes = 1 << 20
	fetch.Topics = []kmsg.FetchRequestTopic{{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
	slow := requesterWithClientID(t, addr, "slow")
	first := slow(fetch).(*kmsg.FetchResponse)
	require.Zero(t, first.ThrottleMillis)
	require.Greater(t, len(first.Topics[0].Partitions[0].RecordBatches), 70_000)
	second := slow(fetch).(*kmsg.FetchResponse)
	require.Positive(t, second.ThrottleMillis)
	require.Zero(t, second.ErrorCode)
	require.Empty(t, second.Topics)
	require.Len(t, requesterWithClientID(t, addr, "other")(fetch).(*kmsg.FetchResponse).Topics, 1)
}

// As in Apache Kafka, the request that exhausts the mutation quota succeeds and later ones are
// throttled.
func TestControllerMutationRateQuota(t *testing.T) {
	t.Parallel()
	addr := starter().Start(t).Addr
	setQuota(t, testclient.New(t, addr), "slow", "controller_mutation_rate", 1)
	slow := requesterWithClientID(t, addr, "slow")
	create := func(name string, partitions int32, version int16) (int16, int32) {
		req := kmsg.NewPtrCreateTopicsRequest()
		req.Version, req.TimeoutMillis = version, 5000
		topic := kmsg.NewCreateTopicsRequestTopic()
		topic.Topic, topic.NumPartitions, topic.ReplicationFactor = name, partitions, 1
		req.Topics = append(req.Topics, topic)
		resp := slow(req).(*kmsg.CreateTopicsResponse)
		return resp.Topics[0].ErrorCode, resp.ThrottleMillis
	}
	code, wait := create("first", 100, 7)
	require.Zero(t, code)
	require.Zero(t, wait)
	slow = requesterWithClientID(t, addr, "slow")
	code, wait = create("second", 1, 7)
	require.Equal(t, kerr.ThrottlingQuotaExceeded.Code, code)
	require.Positive(t, wait)
	// Reconnect, because the previous connection is muted for about a minute.
	slow = requesterWithClientID(t, addr, "slow")
	code, wait = create("third", 1, 5)
	require.Zero(t, code, "CreateTopics v5 does not support THROTTLING_QUOTA_EXCEEDED")
	require.Positive(t, wait)
	for version, expected := range map[int16]int16{4: 0, 5: kerr.ThrottlingQuotaExceeded.Code} {
		req := kmsg.NewPtrDeleteTopicsRequest()
		req.Version = version
		req.TimeoutMillis = 5000
		req.TopicNames = []string{map[int16]string{4: "third", 5: "first"}[version]}
		resp := requesterWithClientID(t, addr, "slow")(req).(*kmsg.DeleteTopicsResponse)
		require.Equal(t, expected, resp.Topics[0].ErrorCode)
		require.Positive(t, resp.ThrottleMillis)
	}
}

func TestRequestPercentageQuota(t *testing.T) {
	t.Parallel()
	addr := starter().Start(t).Addr
	setQuota(t, testclient.New(t, addr), "slow", "request_percentage", 1e-9)
	req := kmsg.NewPtrMetadataRequest()
	req.Version = 9
	slow := requesterWithClientID(t, addr, "slow")
	throttle := slow(req).(*kmsg.MetadataResponse).ThrottleMillis
	// The clock of Windows advances in steps of up to 16 ms, so most requests have a measured time of zero.
	deadline := time.Now().Add(time.Minute)
	for runtime.GOOS == "windows" && throttle == 0 && time.Now().Before(deadline) {
		throttle = slow(req).(*kmsg.MetadataResponse).ThrottleMillis
	}
	require.Equal(t, int32(1000), throttle)
	require.Zero(t, requesterWithClientID(t, addr, "other")(req).(*kmsg.MetadataResponse).ThrottleMillis)
}
