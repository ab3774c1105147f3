package api

import (
	"encoding/binary"
	"io"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/testutil/testclient"
	"minikafka/internal/testutil/testcluster"
)

// sendPipelined sends all requests in one write on a new connection and returns the responses in
// order.
func sendPipelined(t *testing.T, addr string, requests ...kmsg.Request) []kmsg.Response {
	t.Helper()
	nc, err := net.Dial("tcp", addr)
	require.NoError(t, err)
	defer func() { _ = nc.Close() }()
	require.NoError(t, nc.SetDeadline(time.Now().Add(30*time.Second)))
	format := kmsg.NewRequestFormatter()
	var sent []byte
	for i, req := range requests {
		sent = append(sent, format.AppendRequest(nil, req, int32(i))...)
	}
	go func() { _, _ = nc.Write(sent) }()
	responses := make([]kmsg.Response, len(requests))
	for i, req := range requests {
		var head [8]byte
		_, err := io.ReadFull(nc, head[:])
		require.NoError(t, err)
		require.EqualValues(t, i, binary.BigEndian.Uint32(head[4:]), "responses must arrive in request order")
		body := make([]byte, binary.BigEndian.Uint32(head[:])-4)
		_, err = io.ReadFull(nc, body)
		require.NoError(t, err)
		responses[i] = req.ResponseKind()
		responses[i].SetVersion(req.GetVersion())
		if responses[i].IsFlexible() {
			body = body[1:] // Skip the header's empty tagged fields.
		}
		require.NoError(t, responses[i].ReadFrom(body))
	}
	return responses
}

func initProducerIDRequest(id string) *kmsg.InitProducerIDRequest {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.Version, req.TransactionalID, req.TransactionTimeoutMillis = 4, &id, 60000
	return req
}

func addPartitionsRequest(id string, producer int64, epoch int16) *kmsg.AddPartitionsToTxnRequest {
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	req.Version, req.TransactionalID, req.ProducerID, req.ProducerEpoch = 3, id, producer, epoch
	req.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "t", Partitions: []int32{int32(epoch) % 2}}}
	return req
}

func endTxnRequest(id string, producer int64, epoch int16, commit bool) *kmsg.EndTxnRequest {
	req := kmsg.NewPtrEndTxnRequest()
	req.Version, req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Commit = 5, id, producer, epoch, commit
	return req
}

// startWithCoordinators starts a broker and creates topic "t" and both coordinators' internal
// topics.
func startWithCoordinators(t *testing.T, properties ...string) *testcluster.Broker {
	t.Helper()
	b := starter().Start(t, properties...)
	c := testclient.New(t, b.Addr)
	testclient.CreateTopic(t, c, "t", 2)
	for _, kind := range []int8{0, 1} {
		req := kmsg.NewPtrFindCoordinatorRequest()
		req.CoordinatorType, req.CoordinatorKey, req.CoordinatorKeys = kind, "x", []string{"x"}
		resp, err := req.RequestWith(t.Context(), c)
		require.NoError(t, err)
		require.Zero(t, resp.Coordinators[0].ErrorCode)
	}
	return b
}

// Coordinators work asynchronously, but the pipelined requests of one connection must take effect
// in order. Each request here succeeds only if all earlier ones were applied.
func TestPipelinedTransactionRequestsApplyInOrder(t *testing.T) {
	t.Parallel()
	b := startWithCoordinators(t)
	got := sendPipelined(t, b.Addr, initProducerIDRequest("p"))[0].(*kmsg.InitProducerIDResponse)
	require.Zero(t, got.ErrorCode)
	producer := got.ProducerID
	const transactions = 100
	var requests []kmsg.Request
	for epoch := range int16(transactions) {
		requests = append(requests, addPartitionsRequest("p", producer, epoch),
			endTxnRequest("p", producer, epoch, epoch%3 != 0))
	}
	requests = append(requests,
		// Still open when the next InitProducerId arrives.
		addPartitionsRequest("p", producer, transactions),
		initProducerIDRequest("p"),
		endTxnRequest("p", producer, transactions, true), // Sent by the fenced producer.
		initProducerIDRequest("p"))
	responses := sendPipelined(t, b.Addr, requests...)
	for epoch := range transactions {
		for _, p := range responses[2*epoch].(*kmsg.AddPartitionsToTxnResponse).Topics[0].Partitions {
			require.Zero(t, p.ErrorCode, "transaction %d", epoch)
		}
		ended := responses[2*epoch+1].(*kmsg.EndTxnResponse)
		require.Zero(t, ended.ErrorCode, "transaction %d", epoch)
		require.EqualValues(t, epoch+1, ended.ProducerEpoch)
	}
	last := responses[2*transactions:]
	second := last[1].(*kmsg.InitProducerIDResponse)
	require.Zero(t, second.ErrorCode)
	require.Equal(t, kerr.ProducerFenced.Code, last[2].(*kmsg.EndTxnResponse).ErrorCode)
	require.Equal(t, second.ProducerEpoch+1, last[3].(*kmsg.InitProducerIDResponse).ProducerEpoch)
}

func TestPipelinedOffsetsAreCommittedInOrder(t *testing.T) {
	t.Parallel()
	b := startWithCoordinators(t)
	var requests []kmsg.Request
	for i := range 100 {
		commit := kmsg.NewPtrOffsetCommitRequest()
		commit.Version, commit.Group, commit.Generation = 8, "g", -1
		commit.Topics = []kmsg.OffsetCommitRequestTopic{{
			Topic:      "t",
			Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: int64(i)}},
		}}
		fetch := kmsg.NewPtrOffsetFetchRequest()
		fetch.Version, fetch.Group = 7, "g"
		requests = append(requests, commit, fetch)
	}
	responses := sendPipelined(t, b.Addr, requests...)
	for i := range 100 {
		require.Zero(t, responses[2*i].(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode)
		require.EqualValues(t, i, responses[2*i+1].(*kmsg.OffsetFetchResponse).Topics[0].Partitions[0].Offset)
	}
}
