package handlers

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/groupcoord"
	"minikafka/internal/server/txncoord"
	"minikafka/logstore"
	"minikafka/replication"
)

// txnCommitTopicIDVersion is the first TxnOffsetCommit version that uses topic IDs.
const txnCommitTopicIDVersion = 6

// handleTxnOffsetCommit serves TxnOffsetCommit v0-v6. It validates the offsets like OffsetCommit
// and verifies the transaction like Produce.
func (h *Handlers) handleTxnOffsetCommit(_ context.Context, r *Request, req *kmsg.TxnOffsetCommitRequest) Result {
	version := req.Version
	commit := newTxnCommit(req)
	commit.Client = groupcoord.Client{ID: r.ClientID, Host: r.ClientHost}
	switch {
	case !r.Authorize(opWrite, resourceTransactionalID, req.TransactionalID):
		return Result{Response: toTxnCommitResponse(commit.ErrorResponse(kerr.TransactionalIDAuthorizationFailed))}
	case !r.Authorize(opRead, resourceGroup, req.Group):
		return Result{Response: toTxnCommitResponse(commit.ErrorResponse(kerr.GroupAuthorizationFailed))}
	case req.Group == "":
		return Result{Response: toTxnCommitResponse(commit.ErrorResponse(kerr.InvalidGroupID))}
	}

	rejected, known := validateCommitTopics(r, commit.Topics, version >= txnCommitTopicIDVersion, h.Image())
	if len(known) == 0 {
		return Result{Response: toTxnCommitResponse(rejected)}
	}

	commit.Topics = known
	txn := txnVerification{
		transactionalID:   req.TransactionalID,
		producerID:        req.ProducerID,
		epoch:             req.ProducerEpoch,
		implicitAdd:       version >= txnCommitImplicitAddVersion,
		supportsAbortable: version >= txnCommitAbortableVersion,
	}
	return Result{Async: func(ctx context.Context) kmsg.Response {
		resp, e := h.commitInTxn(ctx, txn, commit)
		if e != nil {
			resp = commit.ErrorResponse(txnCommitError(e, version, txn))
		}
		h.recordCommitted(r, commit, resp)
		return toTxnCommitResponse(mergeCommitResponses(rejected, resp))
	}}
}

// commitInTxn verifies that the group's __consumer_offsets partition belongs to the transaction,
// and then writes the offsets as pending. It blocks for both steps.
func (h *Handlers) commitInTxn(
	ctx context.Context, txn txnVerification, commit *groupcoord.Commit,
) (*kmsg.OffsetCommitResponse, error) {
	tp := txncoord.TopicPartition{Topic: groupcoord.Topic, Partition: h.Groups.PartitionFor(commit.Group)}
	p := h.Partitions.Partition(tp.Topic, tp.Partition)
	if p == nil || p.Log() == nil {
		return nil, kerr.NotCoordinator
	}
	verified := h.verifyTxnPartitions(ctx, txn, map[txncoord.TopicPartition]*replication.Partition{tp: p})[tp]
	if verified.err != nil {
		return nil, verified.err
	}

	producer := groupcoord.Producer{ID: txn.producerID, Epoch: txn.epoch, VerifiedSince: verified.verification.Since}
	call := h.Groups.TxnOffsetCommit(producer, commit)
	resp, e := groupcoord.Wait[*kmsg.OffsetCommitResponse](ctx, call)
	if e == nil {
		return resp, nil
	}

	// Wait has mapped the failure to a coordinator error. If the log rejected the producer, return
	// the log's error instead.
	_, err, ready := call.Poll()
	isProducerRejected := errors.Is(err, logstore.ErrProducerEpoch) || errors.Is(err, logstore.ErrTxnState)
	if ready && isProducerRejected {
		return nil, err
	}
	return nil, e
}

// txnCommitError maps err to an error that this TxnOffsetCommit version understands.
func txnCommitError(err error, version int16, txn txnVerification) *kerr.Error {
	var known *kerr.Error
	switch {
	case errors.Is(err, logstore.ErrProducerEpoch), errors.Is(err, kerr.ProducerFenced):
		return kerr.InvalidProducerEpoch
	case errors.Is(err, logstore.ErrTxnState):
		return kerr.InvalidTxnState
	case errors.Is(err, kerr.TransactionAbortable) && !txn.supportsAbortable:
		return kerr.InvalidTxnState
	case errors.Is(err, replication.ErrNotLeader):
		return kerr.NotCoordinator
	case errors.Is(err, kerr.NetworkException), errors.Is(err, kerr.CoordinatorLoadInProgress):
		if version < 2 {
			return kerr.CoordinatorNotAvailable
		}
		return kerr.CoordinatorLoadInProgress
	case errors.As(err, &known):
		return known
	}
	return kerr.UnknownServerError
}

// txnCommitMemberVersion is the first TxnOffsetCommit version with a member ID and generation.
const txnCommitMemberVersion = 3

func newTxnCommit(req *kmsg.TxnOffsetCommitRequest) *groupcoord.Commit {
	c := &groupcoord.Commit{
		Group:               req.Group,
		Generation:          -1,
		MemberID:            req.MemberID,
		InstanceID:          req.InstanceID,
		RetentionMs:         -1,
		SupportsMemberEpoch: req.Version >= txnCommitTopicIDVersion,
		Transactional:       true,
	}
	if req.Version >= txnCommitMemberVersion {
		c.Generation = req.Generation
	}
	for _, t := range req.Topics {
		topic := kmsg.OffsetCommitRequestTopic{Topic: t.Topic, TopicID: t.TopicID}
		for _, p := range t.Partitions {
			topic.Partitions = append(topic.Partitions, kmsg.OffsetCommitRequestTopicPartition{
				Partition: p.Partition, Offset: p.Offset, LeaderEpoch: p.LeaderEpoch, Metadata: p.Metadata,
			})
		}
		c.Topics = append(c.Topics, topic)
	}
	return c
}

func toTxnCommitResponse(c *kmsg.OffsetCommitResponse) *kmsg.TxnOffsetCommitResponse {
	resp := kmsg.NewPtrTxnOffsetCommitResponse()
	resp.Topics = []kmsg.TxnOffsetCommitResponseTopic{}
	for _, t := range c.Topics {
		topic := kmsg.TxnOffsetCommitResponseTopic{Topic: t.Topic, TopicID: t.TopicID}
		for _, p := range t.Partitions {
			topic.Partitions = append(topic.Partitions, kmsg.TxnOffsetCommitResponseTopicPartition{
				Partition: p.Partition,
				ErrorCode: p.ErrorCode,
			})
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return resp
}
