package handlers

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/groupcoord"
	"minikafka/internal/spec/groupmember"
)

// handleDescribeGroups serves DescribeGroups v0-v6. Groups other than classic groups are reported
// as not found.
func (h *Handlers) handleDescribeGroups(_ context.Context, r *Request, req *kmsg.DescribeGroupsRequest) Result {
	allowed, denied := r.splitByAuthorization(opDescribe, resourceGroup, limitDuplicates(req.Groups, identityKey))
	rejected := appendGroupErrors(nil, denied, groupcoord.DescribeError, kerr.GroupAuthorizationFailed)
	describe := func(groups []string) *groupcoord.GroupCalls[kmsg.DescribeGroupsResponseGroup] {
		return h.Groups.Describe(groups, req.Version)
	}
	operations := req.IncludeAuthorizedOperations
	return Result{Async: func(ctx context.Context) kmsg.Response {
		resp := kmsg.NewPtrDescribeGroupsResponse()
		resp.Groups = appendDescribedGroups(ctx, h, rejected, allowed, describe, groupcoord.DescribeError)
		for i := range resp.Groups {
			g := &resp.Groups[i]
			g.AuthorizedOperations = authorizedOperationsOmitted
			if operations && g.ErrorCode == 0 {
				g.AuthorizedOperations = r.authorizedOperations(resourceGroup, g.Group, allGroupOperations)
			}
		}
		return resp
	}}
}

func authorizeDisconnectedMembers(c *extensionCall) *apiError {
	if !c.r.Authorize(opDescribe, resourceGroup, c.request.(string)) {
		return authorizationError(resourceGroup)
	}
	return nil
}

func serveDisconnectedMembers(c *extensionCall, group string) ([]groupmember.Disconnected, bool) {
	members, e := groupcoord.Wait[[]groupmember.Disconnected](c.ctx, c.h.Groups.DisconnectedMembers(group))
	bytes := 0
	for _, m := range members {
		bytes += listingEntryBytes + len(m.MemberID) + len(m.ClientID)
	}
	return members, e == nil && reserveResponse(c.ctx, bytes)
}

// selectDescribableGroups returns the IDs of the consumer, share or streams groups to look up, and
// the response entries of the other IDs. isEnabled reports whether the group protocol is enabled.
func selectDescribableGroups[A any](
	r *Request, ids []string, isEnabled bool, failed func(string, *kerr.Error) A,
) (named []string, rejected []A) {
	ids = limitDuplicates(ids, identityKey)
	if !isEnabled {
		return nil, appendGroupErrors(nil, ids, failed, kerr.UnsupportedVersion)
	}
	allowed, denied := r.splitByAuthorization(opDescribe, resourceGroup, ids)
	rejected = appendGroupErrors(nil, denied, failed, kerr.GroupAuthorizationFailed)
	named = slices.DeleteFunc(allowed, func(id string) bool { return id == "" })
	emptyIDs := make([]string, len(allowed)-len(named))
	return named, appendGroupErrors(rejected, emptyIDs, failed, kerr.InvalidGroupID)
}
