package handlers

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/groupcoord"
)

// handleConsumerGroupHeartbeat serves ConsumerGroupHeartbeat v0-v1. In v1, clients generate their
// member IDs and may subscribe by regex.
func (h *Handlers) handleConsumerGroupHeartbeat(
	ctx context.Context, r *Request, req *kmsg.ConsumerGroupHeartbeatRequest,
) Result {
	reject := func(e *kerr.Error) *kmsg.ConsumerGroupHeartbeatResponse {
		return groupcoord.ConsumerHeartbeatError(e, "")
	}
	if !h.Groups.ConsumerProtocolEnabled() {
		return Result{Response: reject(kerr.UnsupportedVersion)}
	}
	if !r.Authorize(opRead, resourceGroup, req.Group) {
		return Result{Response: reject(kerr.GroupAuthorizationFailed)}
	}
	if _, denied := r.splitByAuthorization(opDescribe, resourceTopic, req.SubscribedTopicNames); len(denied) > 0 {
		return Result{Response: reject(kerr.TopicAuthorizationFailed)}
	}
	if errResp := h.Groups.CheckConsumerHeartbeat(req); errResp != nil {
		return Result{Response: errResp}
	}

	client := h.memberClient(r, req.Group)
	// Copy only the authorization context, because the callback outlives the request.
	if caller := (Request{auth: r.auth}); caller.auth != nil {
		client.CanDescribe = func(topic string) bool {
			return caller.authorizeUnaudited(opDescribe, resourceTopic, topic)
		}
	}
	return groupCallResult(h.Groups.ConsumerGroupHeartbeat(ctx, client, req), reject)
}
