package handlers

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// These admin requests are forwarded to the controller unchanged. A forwarding failure becomes the
// top-level error.

// handleDescribeQuorum serves DescribeQuorum v0-v2.
func (h *Handlers) handleDescribeQuorum(ctx context.Context, r *Request, req *kmsg.DescribeQuorumRequest) Result {
	resp, err := callController[*kmsg.DescribeQuorumResponse](r.controllerContext(ctx), h.Controller, req)
	if err != nil {
		apiErr := h.controllerError("DescribeQuorum", err)
		resp = req.ResponseKind().(*kmsg.DescribeQuorumResponse)
		resp.ErrorCode, resp.ErrorMessage = apiErr.Code.Code, apiErr.Message()
	}
	return Result{Response: resp}
}

// handleUnregisterBroker serves UnregisterBroker v0.
func (h *Handlers) handleUnregisterBroker(ctx context.Context, r *Request, req *kmsg.UnregisterBrokerRequest) Result {
	resp, err := callController[*kmsg.UnregisterBrokerResponse](r.controllerContext(ctx), h.Controller, req)
	if err != nil {
		apiErr := h.controllerError("UnregisterBroker", err)
		resp = req.ResponseKind().(*kmsg.UnregisterBrokerResponse)
		resp.ErrorCode, resp.ErrorMessage = apiErr.Code.Code, apiErr.Message()
	}
	return Result{Response: resp}
}

// handleQuorumChange serves the requests that change controller membership. An inactive controller
// returns NOT_LEADER_OR_FOLLOWER.
//
//nolint:revive // h comes first because methods cannot be generic
func handleQuorumChange[Req kmsg.Request](h *Handlers, ctx context.Context, r *Request, req Req) Result {
	resp, err := h.Controller.Request(r.controllerContext(ctx), req)
	if errors.Is(err, kerr.NotController) {
		resp = topLevelErrorResponse(req, kerr.NotLeaderForPartition, "")
	} else if err != nil {
		apiErr := h.controllerError(kmsg.NameForKey(req.Key()), err)
		resp = topLevelErrorResponse(req, apiErr.Code, apiErr.Text)
	}
	return Result{Response: resp}
}

// handleUpdateFeatures serves UpdateFeatures v0-v2.
func (h *Handlers) handleUpdateFeatures(ctx context.Context, r *Request, req *kmsg.UpdateFeaturesRequest) Result {
	resp, err := callController[*kmsg.UpdateFeaturesResponse](r.controllerContext(ctx), h.Controller, req)
	if err != nil {
		apiErr := h.controllerError("UpdateFeatures", err)
		resp = req.ResponseKind().(*kmsg.UpdateFeaturesResponse)
		resp.ErrorCode, resp.ErrorMessage = apiErr.Code.Code, apiErr.Message()
	}
	return Result{Response: resp}
}
