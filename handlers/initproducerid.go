package handlers

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/lib/membudget"
	"minikafka/internal/server/txncoord"
)

// This file implements InitProducerId v0-v5. Without a transactional ID, the broker always assigns
// a new producer ID with epoch 0, so an idempotent producer restarts its sequences (KIP-360).
// Otherwise the transaction coordinator handles the request.

// producerIDTimeout limits the wait for a producer ID block, after which the client retries.
const producerIDTimeout = 10 * time.Second

func (h *Handlers) handleInitProducerID(
	ctx context.Context, r *Request, req *kmsg.InitProducerIDRequest,
) Result {
	version := req.Version
	resp := &kmsg.InitProducerIDResponse{Version: req.Version, ProducerID: -1, ProducerEpoch: -1}
	switch {
	case req.TransactionalID != nil && !r.Authorize(opWrite, resourceTransactionalID, *req.TransactionalID):
		resp.ErrorCode = kerr.TransactionalIDAuthorizationFailed.Code
	case req.TransactionalID == nil &&
		!r.authorizeUnaudited(opIdempotentWrite, resourceCluster, clusterResourceName) &&
		!r.authorizeWriteAnyTopic():
		resp.ErrorCode = kerr.ClusterAuthorizationFailed.Code
	case req.TransactionalID != nil && *req.TransactionalID == "":
		resp.ErrorCode = kerr.InvalidRequest.Code
	case (req.ProducerID == -1) != (req.ProducerEpoch == -1):
		resp.ErrorCode = kerr.InvalidRequest.Code // The producer ID and epoch must be set together.
	case req.TransactionalID != nil:
		if e := h.Transactions.ValidateTimeout(req.TransactionTimeoutMillis); e != nil {
			resp.ErrorCode = e.Code
			return Result{Response: resp}
		}
		init := txncoord.InitProducerIDRequest{
			TransactionalID: *req.TransactionalID,
			TimeoutMs:       req.TransactionTimeoutMillis,
			ProducerID:      req.ProducerID,
			Epoch:           req.ProducerEpoch,
			Client:          membudget.Client{Host: r.ClientHost, ID: r.ClientID},
		}
		return Result{Async: func(ctx context.Context) kmsg.Response {
			identity := h.Transactions.InitProducerID(ctx, init)
			resp.ErrorCode = errorCode(downgradeProducerFenced(identity.Code, version, 4))
			resp.ProducerID = identity.ProducerID
			resp.ProducerEpoch = identity.Epoch
			return resp
		}}
	default:
		h.newProducerID(ctx, resp)
	}
	return Result{Response: resp}
}

func (h *Handlers) newProducerID(ctx context.Context, resp *kmsg.InitProducerIDResponse) {
	ctx, cancel := context.WithTimeout(ctx, producerIDTimeout)
	defer cancel()
	id, err := h.ProducerIDs.Next(ctx)
	if err != nil {
		h.Logger.Warn("failed to allocate a producer ID", "error", err)
		// Like Kafka, return a retriable error.
		resp.ErrorCode = kerr.CoordinatorLoadInProgress.Code
		return
	}
	resp.ProducerID, resp.ProducerEpoch = id, 0
}
