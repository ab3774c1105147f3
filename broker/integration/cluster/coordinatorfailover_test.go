package cluster

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"minikafka/internal/testutil/testclient"
)

const txnCommittedOffset = 5

// coordinatorRequests builds the requests of a transaction that commits a group's offsets.
type coordinatorRequests struct {
	transactionalID, group string
	id                     int64
	epoch                  int16
}

func (p coordinatorRequests) initProducerID() *kmsg.InitProducerIDRequest {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionalID, req.TransactionTimeoutMillis = &p.transactionalID, 60_000
	return req
}

func (p coordinatorRequests) addOffsets() *kmsg.AddOffsetsToTxnRequest {
	return &kmsg.AddOffsetsToTxnRequest{
		TransactionalID: p.transactionalID,
		ProducerID:      p.id,
		ProducerEpoch:   p.epoch,
		Group:           p.group,
	}
}

func (p coordinatorRequests) endTxn() *kmsg.EndTxnRequest {
	return &kmsg.EndTxnRequest{
		TransactionalID: p.transactionalID,
		ProducerID:      p.id,
		ProducerEpoch:   p.epoch,
		Commit:          true,
	}
}

func (p coordinatorRequests) txnOffsetCommit() *kmsg.TxnOffsetCommitRequest {
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Group = p.transactionalID, p.id, p.epoch, p.group
	req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{
		Topic:      "t",
		Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: txnCommittedOffset}},
	}}
	return req
}

// offsetCommit returns a request that commits an offset outside of the transaction.
func (p coordinatorRequests) offsetCommit(offset int64) *kmsg.OffsetCommitRequest {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group = p.group
	req.Topics = []kmsg.OffsetCommitRequestTopic{{
		Topic:      "t",
		Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset}},
	}}
	return req
}

// offsetFetch returns a request for the group's stable committed offsets.
func (p coordinatorRequests) offsetFetch() *kmsg.OffsetFetchRequest {
	req := kmsg.NewPtrOffsetFetchRequest()
	req.RequireStable = true
	group := kmsg.NewOffsetFetchRequestGroup()
	group.Group = p.group
	req.Groups = append(req.Groups, group)
	return req
}

// errorCodeFromNode sends req to the given node, whether or not it is the coordinator, and returns
// the error code. For OffsetFetch it returns -1 if the expected offset is missing.
func errorCodeFromNode(t *testing.T, c *kgo.Client, node int, req kmsg.Request) int16 {
	t.Helper()
	resp, err := c.Broker(node).Request(t.Context(), req)
	require.NoError(t, err)
	switch r := resp.(type) {
	case *kmsg.InitProducerIDResponse:
		return r.ErrorCode
	case *kmsg.AddOffsetsToTxnResponse:
		return r.ErrorCode
	case *kmsg.EndTxnResponse:
		return r.ErrorCode
	case *kmsg.OffsetFetchResponse:
		if g := r.Groups[0]; len(g.Topics) == 0 || g.Topics[0].Partitions[0].Offset != txnCommittedOffset {
			return -1
		}
		return r.Groups[0].Topics[0].Partitions[0].ErrorCode
	case *kmsg.OffsetCommitResponse:
		return r.Topics[0].Partitions[0].ErrorCode
	case *kmsg.TxnOffsetCommitResponse:
		return r.Topics[0].Partitions[0].ErrorCode
	}
	require.FailNow(t, "unsupported request type")
	return -1
}

// findCoordinator returns the coordinator for key according to the given node, or -1 if there is
// none yet.
func findCoordinator(t *testing.T, c *kgo.Client, node int, kind int8, key string) int {
	t.Helper()
	req := kmsg.NewPtrFindCoordinatorRequest()
	req.CoordinatorType, req.CoordinatorKeys = kind, []string{key}
	resp, err := c.Broker(node).Request(t.Context(), req)
	require.NoError(t, err)
	return int(resp.(*kmsg.FindCoordinatorResponse).Coordinators[0].NodeID)
}

// keyCoordinatedBy returns a group ID or transactional ID whose coordinator is node.
func keyCoordinatedBy(t *testing.T, c *kgo.Client, kind int8, node int) (key string) {
	t.Helper()
	require.Eventually(t, func() bool {
		for i := range 50 {
			key = fmt.Sprint("key-", i)
			if findCoordinator(t, c, 1, kind, key) == node {
				return true
			}
		}
		return false
	}, 20*time.Second, 10*time.Millisecond)
	return key
}

// requireCoordinatorAccepts retries req, rediscovering the coordinator like a client, until it
// succeeds.
func requireCoordinatorAccepts(t *testing.T, c *kgo.Client, kind int8, key string, req kmsg.Request) {
	t.Helper()
	last := int16(0)
	require.Eventually(t, func() bool {
		node := findCoordinator(t, c, 1, kind, key)
		if node < 0 {
			return false
		}
		last = errorCodeFromNode(t, c, node, req)
		return last == 0
	}, 20*time.Second, 10*time.Millisecond, "%T", req)
	require.Zero(t, last)
}

// A transaction continues after its transaction and group coordinators fail over. Other brokers
// respond with NOT_COORDINATOR.
func TestTransactionSurvivesCoordinatorFailover(t *testing.T) {
	t.Parallel()
	nodes := starter().StartWithSingleController(
		t, 3, "transaction.state.log.num.partitions=3", "offsets.topic.num.partitions=3",
	)
	c := testclient.ForCluster(t, nodes, kgo.MaxVersions(kversion.V3_8_0()))
	testclient.CreateReplicatedTopic(t, c, "t", 1)
	const groupKeyType, txnKeyType = 0, 1
	p := coordinatorRequests{
		transactionalID: keyCoordinatedBy(t, c, txnKeyType, 2),
		group:           keyCoordinatedBy(t, c, groupKeyType, 3),
	}
	for node := 1; node <= 3; node++ {
		require.Equal(t, 2, findCoordinator(t, c, node, txnKeyType, p.transactionalID))
		for _, req := range []kmsg.Request{p.initProducerID(), p.addOffsets(), p.endTxn()} {
			require.Equal(t, node != 2, errorCodeFromNode(t, c, node, req) == kerr.NotCoordinator.Code, "%T at node %d",
				req, node)
		}
		require.Equal(t, node != 3, errorCodeFromNode(t, c, node, p.txnOffsetCommit()) == kerr.NotCoordinator.Code,
			"node %d", node)
	}
	resp, err := c.Broker(2).Request(t.Context(), p.initProducerID())
	require.NoError(t, err)
	p.id, p.epoch = resp.(*kmsg.InitProducerIDResponse).ProducerID, resp.(*kmsg.InitProducerIDResponse).ProducerEpoch
	require.Zero(t, errorCodeFromNode(t, c, 2, p.addOffsets()))
	require.Zero(t, errorCodeFromNode(t, c, 3, p.txnOffsetCommit()))

	nodes.StopNode(2)
	requireCoordinatorAccepts(t, c, txnKeyType, p.transactionalID, p.endTxn())
	nodes.StartNode(2)
	require.Eventually(t, func() bool { return testclient.SmallestISR(t, c, "__consumer_offsets") == 3 },
		20*time.Second,
		10*time.Millisecond)
	nodes.StopNode(3)
	requireCoordinatorAccepts(t, c, groupKeyType, p.group, p.offsetFetch())
}

// librdkafka gives up a commit after a few hundred milliseconds of errors. Kafka instead delays its
// response while the offsets topic is under min ISR, as it briefly is during a rolling restart.
func TestOffsetCommitWaitsForRestartingFollower(t *testing.T) {
	t.Parallel()
	nodes := starter().StartWithSingleController(t, 3, "min.insync.replicas=3", "offsets.topic.num.partitions=3",
		"offsets.topic.replication.factor=3", "offsets.commit.timeout.ms=120000")
	c := testclient.ForCluster(t, nodes,
		kgo.MaxVersions(kversion.V3_8_0()), kgo.RequestTimeoutOverhead(5*time.Minute))
	testclient.CreateReplicatedTopic(t, c, "t", 1)
	const groupKeyType = 0
	p := coordinatorRequests{group: keyCoordinatedBy(t, c, groupKeyType, 1)}
	requireCoordinatorAccepts(t, c, groupKeyType, p.group, p.offsetCommit(txnCommittedOffset-1))

	nodes.StopNode(2)
	var resp *kmsg.OffsetCommitResponse
	done := make(chan error, 1)
	go func() {
		var err error
		resp, err = p.offsetCommit(txnCommittedOffset).RequestWith(t.Context(), c.Broker(1))
		done <- err
	}()
	nodes.StartNode(2)
	require.NoError(t, <-done)
	require.NoError(t, kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
	require.Zero(t, errorCodeFromNode(t, c, 1, p.offsetFetch()))
}
