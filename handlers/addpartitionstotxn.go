package handlers

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/groupcoord"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/txncoord"
	"minikafka/internal/spec/topics"
)

// addPartitionsBatchVersion is the first AddPartitionsToTxn version that is sent by brokers and
// batches several transactions.
const addPartitionsBatchVersion = 4

// addPartitionsResults holds the per-partition error codes of one transaction.
type addPartitionsResults []kmsg.AddPartitionsToTxnResponseTransactionTopic

// handleAddPartitionsToTxn serves AddPartitionsToTxn v0-v5. If any partition of a transaction does
// not exist, none is added.
func (h *Handlers) handleAddPartitionsToTxn(_ context.Context, r *Request, req *kmsg.AddPartitionsToTxnRequest) Result {
	version, image := req.Version, h.Image()
	transactions := req.Transactions
	if version < addPartitionsBatchVersion {
		txn := kmsg.AddPartitionsToTxnRequestTransaction{
			TransactionalID: req.TransactionalID, ProducerID: req.ProducerID, ProducerEpoch: req.ProducerEpoch,
		}
		for _, t := range req.Topics {
			txn.Topics = append(txn.Topics, kmsg.AddPartitionsToTxnRequestTransactionTopic{
				Topic:      t.Topic,
				Partitions: t.Partitions,
			})
		}
		transactions = []kmsg.AddPartitionsToTxnRequestTransaction{txn}
	}
	if version >= addPartitionsBatchVersion && !r.authorizeCluster(opClusterAction) {
		resp := kmsg.NewPtrAddPartitionsToTxnResponse()
		resp.ErrorCode = kerr.ClusterAuthorizationFailed.Code
		return Result{Response: resp}
	}
	results := make([]func(context.Context) addPartitionsResults, 0, len(transactions))
	for i := range transactions {
		results = append(results, h.submitAddPartitions(r, &transactions[i], version, image))
	}
	return Result{Async: func(ctx context.Context) kmsg.Response {
		resp := kmsg.NewPtrAddPartitionsToTxnResponse()
		if version >= addPartitionsBatchVersion {
			resp.Transactions = []kmsg.AddPartitionsToTxnResponseTransaction{}
			for i, result := range results {
				resp.Transactions = append(resp.Transactions, kmsg.AddPartitionsToTxnResponseTransaction{
					TransactionalID: transactions[i].TransactionalID, Topics: result(ctx),
				})
			}
			return resp
		}
		resp.Topics = []kmsg.AddPartitionsToTxnResponseTopic{}
		for _, t := range results[0](ctx) {
			old := kmsg.AddPartitionsToTxnResponseTopic{Topic: t.Topic}
			for _, p := range t.Partitions {
				old.Partitions = append(old.Partitions, kmsg.AddPartitionsToTxnResponseTopicPartition(p))
			}
			resp.Topics = append(resp.Topics, old)
		}
		return resp
	}}
}

// submitAddPartitions submits one transaction and returns a function that awaits the result. Its
// strings are copies, because an async response outlives the request buffer.
func (h *Handlers) submitAddPartitions(
	r *Request, t *kmsg.AddPartitionsToTxnRequestTransaction, version int16, image *metadata.Image,
) func(context.Context) addPartitionsResults {
	add := txncoord.AddPartitionsRequest{
		TransactionalID: t.TransactionalID, ProducerID: t.ProducerID, Epoch: t.ProducerEpoch, VerifyOnly: t.VerifyOnly,
	}
	if version >= addPartitionsBatchVersion {
		add.Version, add.NoWait = transactionV2, true
	}
	rejected := map[txncoord.TopicPartition]*kerr.Error{}
	denied := version < addPartitionsBatchVersion && !r.Authorize(opWrite, resourceTransactionalID, t.TransactionalID)
	for _, topic := range t.Topics {
		known, err := findTopic(image, topic.Topic)
		// From v4 on, the request comes from a broker that has already authorized its client.
		if version < addPartitionsBatchVersion && !denied {
			known, err = r.authorizedTopic(opWrite, image, topic.Topic)
			if topics.Lookup(topic.Topic).KafkaInternal { // Clients may not add internal topics directly.
				err = ErrTopicAuthorization
			}
		}
		for _, p := range topic.Partitions {
			tp := txncoord.TopicPartition{Topic: topic.Topic, Partition: p}
			add.Partitions = append(add.Partitions, tp)
			switch {
			case denied:
				rejected[tp] = kerr.TransactionalIDAuthorizationFailed
			case errors.Is(err, ErrTopicAuthorization):
				rejected[tp] = kerr.TopicAuthorizationFailed
			case checkPartitionExists(known, err, p) != nil:
				rejected[tp] = kerr.UnknownTopicOrPartition
			}
		}
	}
	if len(rejected) > 0 {
		entries := buildAddPartitionsResults(add.Partitions, func(tp txncoord.TopicPartition) *kerr.Error {
			if e := rejected[tp]; e != nil {
				return e
			}
			return kerr.OperationNotAttempted
		})
		return func(context.Context) addPartitionsResults { return entries }
	}
	call := h.Transactions.AddPartitions(add)
	return func(ctx context.Context) addPartitionsResults {
		added, e := txncoord.Wait[txncoord.AddPartitionsResult](ctx, call)
		if e == nil {
			e = added.Code
		}
		e = downgradeProducerFenced(e, version, 2)
		return buildAddPartitionsResults(add.Partitions, func(tp txncoord.TopicPartition) *kerr.Error {
			if e == nil && added.Missing[tp] {
				return kerr.TransactionAbortable
			}
			return e
		})
	}
}

// buildAddPartitionsResults returns each partition's error code, grouped by topic.
func buildAddPartitionsResults(
	partitions []txncoord.TopicPartition, code func(txncoord.TopicPartition) *kerr.Error,
) addPartitionsResults {
	topics := addPartitionsResults{}
	index := map[string]int{}
	for _, tp := range partitions {
		i, ok := index[tp.Topic]
		if !ok {
			i = len(topics)
			index[tp.Topic] = i
			topics = append(topics, kmsg.AddPartitionsToTxnResponseTransactionTopic{Topic: tp.Topic})
		}
		topics[i].Partitions = append(topics[i].Partitions, kmsg.AddPartitionsToTxnResponseTransactionTopicPartition{
			Partition: tp.Partition, ErrorCode: errorCode(code(tp)),
		})
	}
	return topics
}

// handleAddOffsetsToTxn serves AddOffsetsToTxn v0-v4. It adds the group's __consumer_offsets
// partition to the transaction.
func (h *Handlers) handleAddOffsetsToTxn(_ context.Context, r *Request, req *kmsg.AddOffsetsToTxnRequest) Result {
	version := req.Version
	reject := func(e *kerr.Error) Result {
		resp := kmsg.NewPtrAddOffsetsToTxnResponse()
		resp.ErrorCode = e.Code
		return Result{Response: resp}
	}
	switch {
	case !r.Authorize(opWrite, resourceTransactionalID, req.TransactionalID):
		return reject(kerr.TransactionalIDAuthorizationFailed)
	case !r.Authorize(opRead, resourceGroup, req.Group):
		return reject(kerr.GroupAuthorizationFailed)
	}
	call := h.Transactions.AddPartitions(txncoord.AddPartitionsRequest{
		TransactionalID: req.TransactionalID, ProducerID: req.ProducerID, Epoch: req.ProducerEpoch,
		Partitions: []txncoord.TopicPartition{{Topic: groupcoord.Topic, Partition: h.Groups.PartitionFor(req.Group)}},
	})
	return Result{Async: func(ctx context.Context) kmsg.Response {
		added, e := txncoord.Wait[txncoord.AddPartitionsResult](ctx, call)
		if e == nil {
			e = added.Code
		}
		resp := kmsg.NewPtrAddOffsetsToTxnResponse()
		resp.ErrorCode = errorCode(downgradeProducerFenced(e, version, 2))
		return resp
	}}
}
