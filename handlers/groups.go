package handlers

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/groupcoord"
)

// This file holds helpers shared by the group APIs.

// allGroupOperations is the bit field of READ, DELETE, DESCRIBE, DESCRIBE_CONFIGS and
// ALTER_CONFIGS.
const allGroupOperations = 1<<3 | 1<<6 | 1<<8 | 1<<10 | 1<<11

// memberClient returns the sender of a JoinGroup, SyncGroup or heartbeat request, with its
// connection.
func (h *Handlers) memberClient(r *Request, group string) groupcoord.Client {
	connection := h.Groups.TrackConnection(r.GroupConnection, group)
	return groupcoord.Client{ID: r.ClientID, Host: r.ClientHost, Connection: connection}
}

// groupCallResult converts a group coordinator call to a Result. It blocks for up to 1 ms before
// falling back to an async response, which saves a goroutine for fast calls; the connection handles
// no other request in the meantime anyway. reject builds the response for a failed call.
func groupCallResult[R kmsg.Response](call *groupcoord.Call, reject func(*kerr.Error) R) Result {
	finish := func(ctx context.Context) kmsg.Response {
		resp, e := groupcoord.Wait[R](ctx, call)
		if e != nil {
			return reject(e)
		}
		if !reserveResponse(ctx, memberResponseBytes(resp)) {
			return reject(kerr.CoordinatorNotAvailable) // Clients retry this error for every group API.
		}
		return resp
	}
	resp, _, ready := call.WaitBriefly()
	if ready && memberResponseBytes(resp) < measuredResponseBytes {
		return Result{Response: finish(context.Background())}
	}
	return Result{Async: finish}
}
