package handlers

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// handleHeartbeat serves Heartbeat v0-v4. It succeeds while the coordinator is loading, because
// session timeouts start only after the load.
func (h *Handlers) handleHeartbeat(_ context.Context, r *Request, req *kmsg.HeartbeatRequest) Result {
	reject := func(e *kerr.Error) *kmsg.HeartbeatResponse {
		resp := kmsg.NewPtrHeartbeatResponse()
		if e != kerr.CoordinatorLoadInProgress {
			resp.ErrorCode = e.Code
		}
		return resp
	}
	if !r.Authorize(opRead, resourceGroup, req.Group) {
		return Result{Response: reject(kerr.GroupAuthorizationFailed)}
	}
	if req.Group == "" {
		return Result{Response: reject(kerr.InvalidGroupID)}
	}
	return groupCallResult(h.Groups.Heartbeat(h.memberClient(r, req.Group), req), reject)
}
