package handlers

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/groupcoord"
)

// handleListGroups serves ListGroups v0-v5 for the groups that this broker coordinates. A loading
// shard fails the whole request.
func (h *Handlers) handleListGroups(_ context.Context, r *Request, req *kmsg.ListGroupsRequest) Result {
	all := r.authorizeUnaudited(opDescribe, resourceCluster, clusterResourceName)
	calls := h.Groups.List(req.StatesFilter, req.TypesFilter)
	return Result{Async: func(ctx context.Context) kmsg.Response {
		resp := kmsg.NewPtrListGroupsResponse()
		resp.Groups = []kmsg.ListGroupsResponseGroup{}
		for _, c := range calls {
			groups, e := groupcoord.Wait[[]kmsg.ListGroupsResponseGroup](ctx, c)
			switch {
			case e == kerr.NotCoordinator: // The shard has moved to another broker.
			case e != nil:
				resp.ErrorCode = e.Code
				resp.Groups = []kmsg.ListGroupsResponseGroup{}
				return resp
			default:
				for _, g := range groups {
					if all || r.authorizeUnaudited(opDescribe, resourceGroup, g.Group) {
						resp.Groups = append(resp.Groups, g)
					}
				}
			}
		}
		bytes := 0
		for i := range resp.Groups {
			bytes += listingEntryBytes + len(resp.Groups[i].Group) + len(resp.Groups[i].ProtocolType)
		}
		if !reserveResponse(ctx, bytes) {
			resp.ErrorCode = kerr.CoordinatorLoadInProgress.Code
			resp.Groups = []kmsg.ListGroupsResponseGroup{}
		}
		return resp
	}}
}
