package handlers

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/groupcoord"
)

// handleConsumerGroupDescribe serves ConsumerGroupDescribe v0-v1 for consumer protocol groups
// (KIP-848). v1 adds each member's protocol type.
func (h *Handlers) handleConsumerGroupDescribe(
	_ context.Context, r *Request, req *kmsg.ConsumerGroupDescribeRequest,
) Result {
	failed := groupcoord.ConsumerDescribeError
	named, rejected := selectDescribableGroups(r, req.Groups, h.Groups.ConsumerProtocolEnabled(), failed)
	return Result{Async: func(ctx context.Context) kmsg.Response {
		resp := kmsg.NewPtrConsumerGroupDescribeResponse()
		resp.Groups = appendDescribedGroups(ctx, h, rejected, named, h.Groups.ConsumerDescribe, failed)
		for i := range resp.Groups {
			g := &resp.Groups[i]
			if g.ErrorCode != 0 {
				continue
			}
			if req.IncludeAuthorizedOperations {
				g.AuthorizedOperations = r.authorizedOperations(resourceGroup, g.Group, allGroupOperations)
			}
			if r.auth != nil && !r.canDescribeAssignedTopics(g) {
				text := "The group has described topic(s) that the client is not authorized to describe."
				*g = groupcoord.ConsumerDescribeError(g.Group, kerr.TopicAuthorizationFailed)
				g.ErrorMessage = &text
			}
		}
		return resp
	}}
}

// canDescribeAssignedTopics reports whether the client may describe every topic assigned in the
// group.
func (r *Request) canDescribeAssignedTopics(g *kmsg.ConsumerGroupDescribeResponseGroup) bool {
	seen := map[string]bool{}
	for i := range g.Members {
		m := &g.Members[i]
		for _, topics := range [][]kmsg.AssignmentTopicPartition{
			m.Assignment.TopicPartitions, m.TargetAssignment.TopicPartitions,
		} {
			for _, t := range topics {
				if !seen[t.Topic] && !r.authorizeUnaudited(opDescribe, resourceTopic, t.Topic) {
					return false
				}
				seen[t.Topic] = true
			}
		}
	}
	return true
}
