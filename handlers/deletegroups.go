package handlers

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/groupcoord"
)

// handleDeleteGroups serves DeleteGroups v0-v3. Only empty groups can be deleted; duplicate IDs are
// ignored.
func (h *Handlers) handleDeleteGroups(_ context.Context, r *Request, req *kmsg.DeleteGroupsRequest) Result {
	allowed, denied := r.splitByAuthorization(opDelete, resourceGroup, distinct(req.Groups))
	rejected := appendGroupErrors(nil, denied, groupcoord.DeleteError, kerr.GroupAuthorizationFailed)
	calls := h.Groups.Delete(allowed)
	return Result{Async: func(ctx context.Context) kmsg.Response {
		ctx, cancel := context.WithTimeout(ctx, shareAdminTimeout)
		defer cancel()
		resp := kmsg.NewPtrDeleteGroupsResponse()
		resp.Groups = appendGroupResults(ctx, rejected, calls, len(allowed))
		return resp
	}}
}

// appendGroupErrors appends an entry with error e for each group.
func appendGroupErrors[A any](results []A, groups []string, failed func(string, *kerr.Error) A, e *kerr.Error) []A {
	for _, group := range groups {
		results = append(results, failed(group, e))
	}
	return results
}

// appendGroupResults waits for the coordinator calls and appends their results in request order.
func appendGroupResults[A any](ctx context.Context, results []A, calls *groupcoord.GroupCalls[A], groups int) []A {
	base := len(results)
	results = append(results, make([]A, groups)...)
	calls.ForEach(ctx, func(index int, result A) { results[base+index] = result })
	return results
}
