package interbroker

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/txncoord"
)

func newPendingMarkers(
	producerID int64, got map[txncoord.TopicPartition]error, partitions ...txncoord.TopicPartition,
) *pendingMarkers {
	return &pendingMarkers{
		marker:     txncoord.Marker{ProducerID: producerID},
		partitions: partitions,
		stopCancel: func() bool { return true },
		onComplete: func() {},
		done:       func(tp txncoord.TopicPartition, err error) { got[tp] = err },
	}
}

func TestWriteTxnMarkersBatchesTransactions(t *testing.T) {
	first := map[txncoord.TopicPartition]error{}
	second := map[txncoord.TopicPartition]error{}
	canceledResults := map[txncoord.TopicPartition]error{}
	codes := map[int32]*kerr.Error{
		1: kerr.UnknownTopicOrPartition,
		2: kerr.NotLeaderForPartition,
		3: kerr.InvalidProducerEpoch,
		4: kerr.TransactionCoordinatorFenced,
		5: kerr.UnsupportedVersion,
		6: kerr.NotEnoughReplicas,
	}
	var all []txncoord.TopicPartition
	for p := range int32(8) {
		all = append(all, txncoord.TopicPartition{Topic: "t", Partition: p})
	}
	canceled := newPendingMarkers(7, canceledResults, all[0])
	canceled.complete(func(txncoord.TopicPartition) error { return errBrokerUnavailable })
	remaining := sendMarkerBatch(func(r kmsg.Request) (kmsg.Response, error) {
		req := r.(*kmsg.WriteTxnMarkersRequest)
		require.Len(t, req.Markers, 2, "completed markers must not be sent")
		resp := kmsg.NewPtrWriteTxnMarkersResponse()
		for _, m := range req.Markers {
			entry := kmsg.WriteTxnMarkersResponseMarker{
				ProducerID: m.ProducerID,
				Topics:     []kmsg.WriteTxnMarkersResponseMarkerTopic{{Topic: "t"}},
			}
			for _, p := range m.Topics[0].Partitions {
				if p == 7 {
					continue // Omit this partition from the response.
				}
				entry.Topics[0].Partitions = append(entry.Topics[0].Partitions,
					kmsg.WriteTxnMarkersResponseMarkerTopicPartition{Partition: p, ErrorCode: codeOrNone(codes[p])})
			}
			resp.Markers = append(resp.Markers, entry)
		}
		return resp, nil
	}, []*pendingMarkers{newPendingMarkers(5, first, all...), canceled, newPendingMarkers(6, second, all[0])})
	require.Empty(t, remaining)
	require.Equal(t, map[txncoord.TopicPartition]error{all[0]: nil}, second)
	require.Equal(t, map[txncoord.TopicPartition]error{all[0]: errBrokerUnavailable}, canceledResults)
	require.Len(t, first, len(all))
	for p, done := range map[int]bool{0: true, 1: false, 2: false, 3: false, 4: false, 5: true, 6: false, 7: false} {
		require.Equal(t, done, first[all[p]] == nil, "partition %d: %v", p, first[all[p]])
		require.Equal(t, p == 3 || p == 4, errors.Is(first[all[p]], txncoord.ErrMarkerFenced), "partition %d", p)
	}
}

func codeOrNone(e *kerr.Error) int16 {
	if e == nil {
		return 0
	}
	return e.Code
}

func TestAddPartitionsToTxnSendsEachTransactionalIDOncePerBatch(t *testing.T) {
	add := func(id string, partitions ...int32) *pendingAddPartitions {
		pending := &pendingAddPartitions{
			txncoord.AddPartitionsRequest{TransactionalID: id},
			make(chan partitionErrors, 1),
		}
		for _, p := range partitions {
			pending.Partitions = append(pending.Partitions, txncoord.TopicPartition{Topic: "t", Partition: p})
		}
		return pending
	}
	a, b, duplicate, omitted := add("a", 0), add("b", 0, 1), add("a", 1), add("c", 0)
	roundTrip := func(r kmsg.Request) (kmsg.Response, error) {
		resp := kmsg.NewPtrAddPartitionsToTxnResponse()
		for _, q := range r.(*kmsg.AddPartitionsToTxnRequest).Transactions {
			if q.TransactionalID == "c" {
				continue
			}
			topic := kmsg.AddPartitionsToTxnResponseTransactionTopic{Topic: "t"}
			for _, p := range q.Topics[0].Partitions {
				code := int16(0)
				if p == 1 {
					code = kerr.TransactionAbortable.Code
				}
				topic.Partitions = append(topic.Partitions, kmsg.AddPartitionsToTxnResponseTransactionTopicPartition{
					Partition: p,
					ErrorCode: code,
				})
			}
			resp.Transactions = append(resp.Transactions, kmsg.AddPartitionsToTxnResponseTransaction{
				TransactionalID: q.TransactionalID, Topics: []kmsg.AddPartitionsToTxnResponseTransactionTopic{topic},
			})
		}
		return resp, nil
	}
	remaining := sendAddPartitionsBatch(roundTrip, []*pendingAddPartitions{a, b, duplicate, omitted})
	require.Equal(t, []*pendingAddPartitions{duplicate}, remaining)
	require.Empty(t, <-a.result)
	require.Equal(t, partitionErrors{b.Partitions[1]: kerr.TransactionAbortable}, <-b.result)
	require.Equal(t, partitionErrors{omitted.Partitions[0]: kerr.NetworkException}, <-omitted.result)
	require.Empty(t, sendAddPartitionsBatch(roundTrip, remaining))
	require.Equal(t, partitionErrors{duplicate.Partitions[0]: kerr.TransactionAbortable}, <-duplicate.result)
}
