package handlers

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/groupcoord"
)

// handleShareGroupDescribe serves ShareGroupDescribe v1.
func (h *Handlers) handleShareGroupDescribe(_ context.Context, r *Request, req *kmsg.ShareGroupDescribeRequest) Result {
	failed := groupcoord.ShareDescribeError
	named, rejected := selectDescribableGroups(r, req.GroupIDs, h.shareGroupsEnabled(), failed)
	return Result{Async: func(ctx context.Context) kmsg.Response {
		resp := kmsg.NewPtrShareGroupDescribeResponse()
		resp.Groups = appendDescribedGroups(ctx, h, rejected, named, h.Groups.ShareDescribe, failed)
		for i := range resp.Groups {
			g := &resp.Groups[i]
			if g.ErrorCode == kerr.NotCoordinator.Code {
				g.ErrorMessage = &kerr.NotCoordinator.Description
			}
			if g.ErrorCode != 0 {
				continue
			}
			if r.auth != nil && !r.canDescribeSharedTopics(g) {
				*g = groupcoord.ShareDescribeError(g.GroupID, kerr.TopicAuthorizationFailed)
				g.ErrorMessage = new("The group has described topic(s) that the client is not authorized to describe.")
				continue
			}
			if req.IncludeAuthorizedOperations {
				g.AuthorizedOperations = r.authorizedOperations(resourceGroup, g.GroupID, allGroupOperations)
			}
		}
		return resp
	}}
}

// canDescribeSharedTopics reports whether the client may describe every topic assigned in the
// group.
func (r *Request) canDescribeSharedTopics(g *kmsg.ShareGroupDescribeResponseGroup) bool {
	seen := map[string]bool{}
	for i := range g.Members {
		for _, t := range g.Members[i].Assignment.TopicPartitions {
			if !seen[t.Topic] && !r.authorizeUnaudited(opDescribe, resourceTopic, t.Topic) {
				return false
			}
			seen[t.Topic] = true
		}
	}
	return true
}
