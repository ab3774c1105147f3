package handlers

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/groupcoord"
)

// syncGroupProtocolVersion is the first SyncGroup version that requires the protocol type and name.
const syncGroupProtocolVersion = 5

// handleSyncGroup serves SyncGroup v0-v5.
func (h *Handlers) handleSyncGroup(_ context.Context, r *Request, req *kmsg.SyncGroupRequest) Result {
	namesProtocol := req.ProtocolType != nil && req.Protocol != nil
	switch {
	case req.Version >= syncGroupProtocolVersion && !namesProtocol:
		return Result{Response: groupcoord.SyncError(kerr.InconsistentGroupProtocol)}
	case !r.Authorize(opRead, resourceGroup, req.Group):
		return Result{Response: groupcoord.SyncError(kerr.GroupAuthorizationFailed)}
	case req.Group == "":
		return Result{Response: groupcoord.SyncError(kerr.InvalidGroupID)}
	}
	return groupCallResult(h.Groups.SyncGroup(h.memberClient(r, req.Group), req), groupcoord.SyncError)
}
