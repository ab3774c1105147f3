package handlers

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/server/txncoord"
	"minikafka/logstore"
	"minikafka/protocol"
	"minikafka/replication"
)

// This file verifies that partitions belong to a transaction before they are written (KIP-890), and
// holds helpers shared by the transactional APIs.

// transactionV2 is the transaction version that bumps the producer epoch on every transaction.
const transactionV2 = 2

// First versions of Produce and TxnOffsetCommit that add partitions to the transaction implicitly,
// and that support TRANSACTION_ABORTABLE.
const (
	produceImplicitAddVersion   = 12
	produceAbortableVersion     = 11
	txnCommitImplicitAddVersion = 5
	txnCommitAbortableVersion   = 4
)

// downgradeProducerFenced maps PRODUCER_FENCED to INVALID_PRODUCER_EPOCH for versions before
// minVersion.
func downgradeProducerFenced(e *kerr.Error, version, minVersion int16) *kerr.Error {
	if e == kerr.ProducerFenced && version < minVersion {
		return kerr.InvalidProducerEpoch
	}
	return e
}

// errorCode returns the wire code of e, or 0 if e is nil.
func errorCode(e *kerr.Error) int16 {
	if e == nil {
		return 0
	}
	return e.Code
}

// errPartitionNotInTxn is INVALID_TXN_STATE with the message that Kafka returns to old clients.
var errPartitionNotInTxn = fmt.Errorf("%w: %s", logstore.ErrTxnState, partitionNotInTxnMessage)

const partitionNotInTxnMessage = "Partition was not added to the transaction"

// txnVerification describes a transactional producer whose partitions must be verified before a
// write.
type txnVerification struct {
	transactionalID   string
	producerID        int64
	epoch             int16
	implicitAdd       bool // Add missing partitions instead of rejecting them.
	supportsAbortable bool // The client understands TRANSACTION_ABORTABLE.
}

// txnVerificationResult is the verification outcome for one partition.
type txnVerificationResult struct {
	verification logstore.TxnVerification
	err          error
}

// alwaysValidVerificationPoint is a logstore.TxnVerification.Since value that allows the append
// even if a transaction marker was written after the verification.
const alwaysValidVerificationPoint = math.MaxInt64

// verifyTxnPartitions verifies or adds the partitions at the transaction coordinator. It returns a
// result for each partition that has a local log. The coordinator is asked, in one request, only
// about the partitions in whose log the producer has no ongoing transaction.
func (h *Handlers) verifyTxnPartitions(
	ctx context.Context, txn txnVerification, partitions map[txncoord.TopicPartition]*replication.Partition,
) map[txncoord.TopicPartition]txnVerificationResult {
	results := make(map[txncoord.TopicPartition]txnVerificationResult, len(partitions))
	unverified := make([]txncoord.TopicPartition, 0, len(partitions))
	for tp, p := range partitions {
		if p == nil || p.Log() == nil {
			continue
		}
		if err := p.CheckEpoch(-1 /* any epoch */); err != nil { // The client must retry at the leader.
			results[tp] = txnVerificationResult{err: err}
			continue
		}
		if !txn.implicitAdd && !config.Get(h.Config(), config.TransactionPartitionVerificationEnable) {
			results[tp] = txnVerificationResult{verification: logstore.TxnVerification{
				Since: alwaysValidVerificationPoint,
			}}
			continue
		}

		// since counts the log's markers so far. The append fails if a later marker has ended the
		// verified transaction.
		since, ongoing, err := p.Log().VerificationPoint(txn.producerID, txn.epoch)
		// In transaction version 2, the epoch bump already fences writes that arrive after this
		// transaction's marker. The previous transaction's marker may be written while this request
		// waits, and must not invalidate the verification.
		if txn.implicitAdd {
			since = alwaysValidVerificationPoint
		}

		results[tp] = txnVerificationResult{logstore.TxnVerification{Needed: true, Since: since}, err}
		if err == nil && !ongoing {
			unverified = append(unverified, tp)
		}
	}

	if len(unverified) == 0 {
		return results
	}

	add := txncoord.AddPartitionsRequest{
		TransactionalID: txn.transactionalID,
		ProducerID:      txn.producerID,
		Epoch:           txn.epoch,
		VerifyOnly:      !txn.implicitAdd,
		Partitions:      unverified,
	}
	if txn.implicitAdd {
		add.Version = transactionV2
	}
	// AddPartitions returns only the partitions that must not be written.
	for tp, code := range h.TxnPartitionAdder.AddPartitions(ctx, add) {
		results[tp] = txnVerificationResult{err: code}
	}
	return results
}

// unverifiedTxnError is NOT_ENOUGH_REPLICAS for a retriable failure of the transaction coordinator.
// Every producer retries that code, without refreshing its metadata.
type unverifiedTxnError struct{ cause error }

// Error returns Kafka's message.
func (e *unverifiedTxnError) Error() string {
	name := e.cause.Error()
	var code *kerr.Error
	if errors.As(e.cause, &code) {
		name = code.Message
	}
	return "Unable to verify the partition has been added to the transaction. Underlying error: " + name
}

func (*unverifiedTxnError) Unwrap() error { return kerr.NotEnoughReplicas }

// toProduceError maps a transaction coordinator error to an error that the producer understands.
func (txn txnVerification) toProduceError(err error) error {
	switch {
	case errors.Is(err, kerr.ProducerFenced):
		return kerr.InvalidProducerEpoch
	case errors.Is(err, kerr.TransactionAbortable) && !txn.supportsAbortable:
		return errPartitionNotInTxn
	case errors.Is(err, kerr.ConcurrentTransactions) && txn.implicitAdd:
		return err
	case errors.Is(err, kerr.ConcurrentTransactions), errors.Is(err, kerr.CoordinatorLoadInProgress),
		errors.Is(err, kerr.CoordinatorNotAvailable), errors.Is(err, kerr.NotCoordinator),
		errors.Is(err, kerr.NetworkException):
		return &unverifiedTxnError{err}
	}
	return err
}

// verifyTransaction calls verifyTxnPartitions for the transactional batches of a Produce request,
// and stores the results in c.verified. It skips invalid partitions, which fail later with their
// own errors. If the batches have different producer IDs or epochs, it fails the whole request.
func (c *produceCall) verifyTransaction(ctx context.Context, req *kmsg.ProduceRequest) {
	partitions := map[txncoord.TopicPartition]*replication.Partition{}
	txn := txnVerification{
		transactionalID:   *req.TransactionID,
		implicitAdd:       c.version >= produceImplicitAddVersion,
		supportsAbortable: c.version >= produceAbortableVersion,
	}
	for t := range req.Topics {
		topic, err := c.resolveTopic(&c.resp.Topics[t])
		if err != nil {
			continue
		}

		for p := range req.Topics[t].Partitions {
			requested := &req.Topics[t].Partitions[p]
			b, _, err := protocol.NextBatch(requested.Records)
			if err != nil || !b.IsTransactional() || checkPartitionExists(topic, nil, requested.Partition) != nil {
				continue
			}
			isOtherProducer := txn.producerID != b.ProducerID() || txn.epoch != b.ProducerEpoch()
			if len(partitions) > 0 && isOtherProducer {
				c.requestErr = kerr.InvalidProducerIDMapping
				return
			}

			txn.producerID = b.ProducerID()
			txn.epoch = b.ProducerEpoch()
			tp := txncoord.TopicPartition{Topic: topic.Name, Partition: requested.Partition}
			partitions[tp] = c.h.Partitions.Partition(tp.Topic, tp.Partition)
		}
	}

	if len(partitions) == 0 {
		return
	}

	c.verified = c.h.verifyTxnPartitions(ctx, txn, partitions)
	for tp, result := range c.verified {
		if result.err != nil {
			result.err = txn.toProduceError(result.err)
			c.verified[tp] = result
		}
	}
}

// verificationResult returns a partition's verification outcome. A partition that became writable
// or authorized during the verification is not in the transaction, so it gets a retriable error.
func (c *produceCall) verificationResult(tp txncoord.TopicPartition, p *replication.Partition) txnVerificationResult {
	result, ok := c.verified[tp]
	if !ok && p.Log() != nil {
		result.err = replication.ErrNotLeader
	}
	return result
}
