package handlers

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// These admin requests are forwarded to the controller unchanged. A forwarding failure becomes the
// top-level error.

// handleForwarded serves the requests that the broker does not inspect.
func (h *Handlers) handleForwarded(ctx context.Context, r *Request, req kmsg.Request) Result {
	resp, err := h.Controller.Request(r.controllerContext(ctx), req)
	if err != nil {
		resp = req.ResponseKind()
		messageField(resp, "ErrorCode").SetInt(int64(h.controllerError(req, err).Code.Code))
	}
	return Result{Response: resp}
}

// handleQuorumChange serves the requests that change controller membership. An inactive controller
// returns NOT_LEADER_OR_FOLLOWER.
func (h *Handlers) handleQuorumChange(ctx context.Context, r *Request, req kmsg.Request) Result {
	resp, err := h.Controller.Request(r.controllerContext(ctx), req)
	if errors.Is(err, kerr.NotController) {
		resp = topLevelErrorResponse(req, kerr.NotLeaderForPartition, "")
	} else if err != nil {
		apiErr := h.controllerError(req, err)
		resp = topLevelErrorResponse(req, apiErr.Code, apiErr.Text)
	}
	return Result{Response: resp}
}
