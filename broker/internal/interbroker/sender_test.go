package interbroker

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/txncoord"
)

func sentMarker(producerID int64, got map[txncoord.TopicPartition]error, on ...txncoord.TopicPartition) *sentMarkers {
	return &sentMarkers{
		marker: txncoord.Marker{ProducerID: producerID}, on: on, forget: func() bool { return true }, ended: func() {},
		done: func(tp txncoord.TopicPartition, err error) { got[tp] = err },
	}
}

func TestMarkersOfSeveralTransactionsGoInOneRequest(t *testing.T) {
	first, second, over := map[txncoord.TopicPartition]error{}, map[txncoord.TopicPartition]error{}, map[txncoord.TopicPartition]error{}
	codes := map[int32]*kerr.Error{
		1: kerr.UnknownTopicOrPartition, 2: kerr.NotLeaderForPartition, 3: kerr.InvalidProducerEpoch, 4: kerr.TransactionCoordinatorFenced,
		5: kerr.UnsupportedVersion, 6: kerr.NotEnoughReplicas,
	}
	var all []txncoord.TopicPartition
	for p := range int32(8) {
		all = append(all, txncoord.TopicPartition{Topic: "t", Partition: p})
	}
	gone := sentMarker(7, over, all[0])
	gone.end(func(txncoord.TopicPartition) error { return errNodeAway })
	rest := exchangeMarkers(func(r kmsg.Request) (kmsg.Response, error) {
		req := r.(*kmsg.WriteTxnMarkersRequest)
		require.Len(t, req.Markers, 2, "nobody waits for the third")
		resp := kmsg.NewPtrWriteTxnMarkersResponse()
		for _, m := range req.Markers {
			row := kmsg.WriteTxnMarkersResponseMarker{ProducerID: m.ProducerID, Topics: []kmsg.WriteTxnMarkersResponseMarkerTopic{{Topic: "t"}}}
			for _, p := range m.Topics[0].Partitions {
				if p == 7 {
					continue // it has no answer
				}
				row.Topics[0].Partitions = append(row.Topics[0].Partitions,
					kmsg.WriteTxnMarkersResponseMarkerTopicPartition{Partition: p, ErrorCode: codeOrNone(codes[p])})
			}
			resp.Markers = append(resp.Markers, row)
		}
		return resp, nil
	}, []*sentMarkers{sentMarker(5, first, all...), gone, sentMarker(6, second, all[0])})
	require.Empty(t, rest)
	require.Equal(t, map[txncoord.TopicPartition]error{all[0]: nil}, second)
	require.Equal(t, map[txncoord.TopicPartition]error{all[0]: errNodeAway}, over)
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

func TestAddsOfOneTransactionalIDGoOneAfterTheOther(t *testing.T) {
	add := func(id string, partitions ...int32) *sentAdd {
		one := &sentAdd{txncoord.Add{TransactionalID: id}, make(chan refusals, 1)}
		for _, p := range partitions {
			one.Partitions = append(one.Partitions, txncoord.TopicPartition{Topic: "t", Partition: p})
		}
		return one
	}
	a, b, again, unanswered := add("a", 0), add("b", 0, 1), add("a", 1), add("c", 0)
	ask := func(r kmsg.Request) (kmsg.Response, error) {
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
				topic.Partitions = append(topic.Partitions, kmsg.AddPartitionsToTxnResponseTransactionTopicPartition{Partition: p, ErrorCode: code})
			}
			resp.Transactions = append(resp.Transactions, kmsg.AddPartitionsToTxnResponseTransaction{
				TransactionalID: q.TransactionalID, Topics: []kmsg.AddPartitionsToTxnResponseTransactionTopic{topic},
			})
		}
		return resp, nil
	}
	rest := exchangeAdds(ask, []*sentAdd{a, b, again, unanswered})
	require.Equal(t, []*sentAdd{again}, rest)
	require.Empty(t, <-a.answer)
	require.Equal(t, refusals{b.Partitions[1]: kerr.TransactionAbortable}, <-b.answer)
	require.Equal(t, refusals{unanswered.Partitions[0]: kerr.NetworkException}, <-unanswered.answer)
	require.Empty(t, exchangeAdds(ask, rest))
	require.Equal(t, refusals{again.Partitions[0]: kerr.TransactionAbortable}, <-again.answer)
}
