package handlers

import (
	"context"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/groupcoord"
)

// shareGroupsEnabled reports whether the share.version feature enables share groups.
func (h *Handlers) shareGroupsEnabled() bool { return h.Image().Features()["share.version"] > 0 }

// maxShareGroupMemberIDLength is the length of a UUID in Java's format.
const maxShareGroupMemberIDLength = 36

// handleShareGroupHeartbeat serves ShareGroupHeartbeat v1.
func (h *Handlers) handleShareGroupHeartbeat(_ context.Context, r *Request, req *kmsg.ShareGroupHeartbeatRequest) Result {
	reject := func(e *kerr.Error) *kmsg.ShareGroupHeartbeatResponse { return groupcoord.ShareHeartbeatError(e, "") }
	switch {
	case !h.shareGroupsEnabled():
		return Result{Response: reject(kerr.UnsupportedVersion)}
	case !r.Authorize(opRead, resourceGroup, req.GroupID):
		return Result{Response: reject(kerr.GroupAuthorizationFailed)}
	case req.MemberID == "" || utf8.RuneCountInString(req.MemberID) > maxShareGroupMemberIDLength:
		return Result{Response: reject(kerr.InvalidRequest)}
	}
	if _, denied := r.splitByAuthorization(opDescribe, resourceTopic, req.SubscribedTopicNames); len(denied) > 0 {
		return Result{Response: reject(kerr.TopicAuthorizationFailed)}
	}
	if errResp := groupcoord.CheckShareHeartbeat(req); errResp != nil {
		return Result{Response: errResp}
	}
	return groupCallResult(h.Groups.ShareGroupHeartbeat(groupcoord.Client{ID: r.ClientID, Host: r.ClientHost}, req), reject)
}
