package handlers

import (
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/coordinator"
	"minikafka/internal/spec/privatetag"
	"minikafka/internal/spec/topics"
)

// handleListGroups serves ListGroups v0-v5 for the groups that this broker coordinates, sorted by
// ID. A shard that is loading or may have been replaced fails the whole request. A shard that waits
// for a peer is omitted, like the leaderless partition that it would be in Apache Kafka.
func (h *Handlers) handleListGroups(_ context.Context, r *Request, req *kmsg.ListGroupsRequest) Result {
	mayDescribeAll := r.authorizeUnaudited(opDescribe, resourceCluster, clusterResourceName)
	calls := h.Groups.List(req.StatesFilter, req.TypesFilter)
	listsLocks := privatetag.ListLockGroups.IsSet(&req.UnknownTags)
	return Result{Async: func(ctx context.Context) kmsg.Response {
		resp := kmsg.NewPtrListGroupsResponse()
		groups, e := coordinator.WaitList[kmsg.ListGroupsResponseGroup](ctx, calls, coordinator.ErrAwaitingPeer)
		resp.Groups = slices.DeleteFunc(groups, func(g kmsg.ListGroupsResponseGroup) bool {
			if !listsLocks && strings.HasPrefix(g.Group, topics.LockGroupPrefix) {
				return true
			}
			return !mayDescribeAll && !r.authorizeUnaudited(opDescribe, resourceGroup, g.Group)
		})
		slices.SortFunc(resp.Groups, func(a, b kmsg.ListGroupsResponseGroup) int {
			return strings.Compare(a.Group, b.Group)
		})
		if e != nil {
			resp.ErrorCode = e.Code
			return resp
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
