package broker_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/brokertest"
	"minikafka/protocol"
)

// setQuota sets a quota of a client id.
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

// requestAs sends one request with a client id, on a connection that stays open.
func requestAs(t *testing.T, addr, id string) func(kmsg.Request) kmsg.Response {
	t.Helper()
	c := &protocol.Client{Address: addr, ID: id, Timeout: 30 * time.Second}
	t.Cleanup(c.Close)
	return func(req kmsg.Request) kmsg.Response {
		resp, err := c.Do(t.Context(), req)
		require.NoError(t, err)
		return resp
	}
}

// produceSized is a request for topic t with a record of so many bytes.
func produceSized(t *testing.T, size int, acks int16) *kmsg.ProduceRequest {
	t.Helper()
	var b protocol.Builder
	b.Reset(protocol.NoProducer())
	b.Append(time.Now().UnixMilli(), nil, make([]byte, size), nil)
	batch, err := b.AppendTo(nil)
	require.NoError(t, err)
	req := kmsg.NewPtrProduceRequest()
	req.Version, req.Acks, req.TimeoutMillis = 9, acks, 5000
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}}}
	return req
}

// That its connection is then left alone for that time is shown where time stands still (TestAClientOverItsQuotaIsAnsweredAndThenRests).
func TestQuotaOfAProducer(t *testing.T) {
	addr := brokertest.Start(t, "quota.window.num=2", "quota.window.size.seconds=100").Addr
	c := client(t, addr)
	createTopic(t, c, "t", 1)
	setQuota(t, c, "slow", "producer_byte_rate", 1000)
	slow, other := requestAs(t, addr, "slow"), requestAs(t, addr, "other")
	for _, acks := range []int16{1, -1} {
		resp := slow(produceSized(t, 100_000, acks)).(*kmsg.ProduceResponse)
		require.Zero(t, resp.Topics[0].Partitions[0].ErrorCode)
		require.Positive(t, resp.ThrottleMillis)
		if acks == 1 {
			require.Less(t, resp.ThrottleMillis, int32(1000))
			require.Zero(t, other(produceSized(t, 100_000, acks)).(*kmsg.ProduceResponse).ThrottleMillis)
		}
	}
}

func TestQuotaOfAConsumer(t *testing.T) {
	addr := brokertest.Start(t, "quota.window.num=2", "quota.window.size.seconds=100").Addr
	c := client(t, addr)
	createTopic(t, c, "t", 1)
	requestAs(t, addr, "any")(produceSized(t, 70_000, 1))
	setQuota(t, c, "slow", "consumer_byte_rate", 1000)
	fetch := kmsg.NewPtrFetchRequest()
	fetch.Version, fetch.MaxBytes, fetch.MinBytes, fetch.MaxWaitMillis, fetch.SessionEpoch = 12, 1<<20, 1, 5000, -1
	partition := kmsg.NewFetchRequestTopicPartition()
	partition.PartitionMaxBytes = 1 << 20
	fetch.Topics = []kmsg.FetchRequestTopic{{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
	slow := requestAs(t, addr, "slow")
	first := slow(fetch).(*kmsg.FetchResponse)
	require.Zero(t, first.ThrottleMillis)
	require.Greater(t, len(first.Topics[0].Partitions[0].RecordBatches), 70_000)
	second := slow(fetch).(*kmsg.FetchResponse)
	require.Positive(t, second.ThrottleMillis)
	require.Zero(t, second.ErrorCode)
	require.Empty(t, second.Topics)
	require.Len(t, requestAs(t, addr, "other")(fetch).(*kmsg.FetchResponse).Topics, 1)
}

// At 1 a second 13 partitions pass, and the next topic has to wait, as in Apache Kafka.
func TestQuotaOfChangesToTopics(t *testing.T) {
	addr := brokertest.Start(t).Addr
	setQuota(t, client(t, addr), "slow", "controller_mutation_rate", 1)
	slow := requestAs(t, addr, "slow")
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
	slow = requestAs(t, addr, "slow")
	code, wait = create("second", 1, 7)
	require.Equal(t, kerr.ThrottlingQuotaExceeded.Code, code)
	require.Positive(t, wait)
	slow = requestAs(t, addr, "slow") // the connection before is not read for a minute
	code, wait = create("third", 1, 5)
	require.Zero(t, code, "this version knows no such error")
	require.Positive(t, wait)
	for version, expected := range map[int16]int16{4: 0, 5: kerr.ThrottlingQuotaExceeded.Code} {
		req := kmsg.NewPtrDeleteTopicsRequest()
		req.Version, req.TimeoutMillis, req.TopicNames = version, 5000, []string{map[int16]string{4: "third", 5: "first"}[version]}
		resp := requestAs(t, addr, "slow")(req).(*kmsg.DeleteTopicsResponse)
		require.Equal(t, expected, resp.Topics[0].ErrorCode)
		require.Positive(t, resp.ThrottleMillis)
	}
}

func TestQuotaOfWork(t *testing.T) {
	addr := brokertest.Start(t).Addr
	setQuota(t, client(t, addr), "slow", "request_percentage", 1e-9)
	req := kmsg.NewPtrMetadataRequest()
	req.Version = 9
	require.Equal(t, int32(1000), requestAs(t, addr, "slow")(req).(*kmsg.MetadataResponse).ThrottleMillis)
	require.Zero(t, requestAs(t, addr, "other")(req).(*kmsg.MetadataResponse).ThrottleMillis)
}
