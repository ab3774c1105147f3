package handlers

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/internal/server/txncoord"
	"minikafka/protocol"
)

// callbackTxnAdder accepts all partitions after running a callback.
type callbackTxnAdder func()

func (m callbackTxnAdder) AddPartitions(
	context.Context, txncoord.AddPartitionsRequest,
) map[txncoord.TopicPartition]*kerr.Error {
	m()
	return nil
}

// The broker becomes leader of a partition while verifying the others. The coordinator would never
// write a marker there, so an append would block read_committed consumers forever.
func TestTransactionalProduceRejectsUnverifiedPartition(t *testing.T) {
	n := newTestBroker(t)
	image, delta, err := n.replay.ApplyBatch([]metadata.Record{&metadata.PartitionRecord{
		TopicID:     metadata.UUID{7},
		PartitionID: 1,
		Replicas:    []int32{1},
		ISR:         []int32{1},
		Leader:      1,
		Directories: []metadata.UUID{metadata.UnassignedDirectory},
	}}, metadata.Position{Offset: 10, Epoch: 1})
	require.NoError(t, err)
	n.TxnPartitionAdder = callbackTxnAdder(func() { n.Partitions.Apply(image, delta) })

	var b protocol.Builder
	b.Reset(protocol.BuilderOptions{ProducerID: 5, Transactional: true})
	b.Append(time.Now().UnixMilli(), nil, []byte("value"), nil)
	batch, err := b.AppendTo(nil)
	require.NoError(t, err)
	req, id := produceRequest(12, 1, "t", 0, batch), "x"
	req.TransactionID = &id
	req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ProduceRequestTopicPartition{
		Partition: 1,
		Records:   batch,
	})
	entries := n.handleProduce(t.Context(), &Request{}, req).Response.(*kmsg.ProduceResponse).Topics[0].Partitions
	require.Zero(t, entries[0].ErrorCode)
	require.Equal(t, kerr.NotLeaderForPartition.Code, entries[1].ErrorCode, "the error must be retriable")
	require.Zero(t, n.Partitions.Partition("t", 1).Log().LogEndOffset())
}
