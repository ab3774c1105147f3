package handlers

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/groupcoord"
)

// topologyDescriptionNotStored is the TopologyDescriptionStatus of a broker without a topology
// description plugin (KIP-1331). Mini Kafka cannot load one.
const topologyDescriptionNotStored = 1

// handleStreamsGroupDescribe serves StreamsGroupDescribe v0-v1.
func (h *Handlers) handleStreamsGroupDescribe(
	_ context.Context, r *Request, req *kmsg.StreamsGroupDescribeRequest,
) Result {
	failed := groupcoord.StreamsDescribeError
	named, rejected := selectDescribableGroups(r, req.Groups, h.Groups.StreamsProtocolEnabled(), failed)
	return Result{Async: func(ctx context.Context) kmsg.Response {
		resp := kmsg.NewPtrStreamsGroupDescribeResponse()
		resp.Groups = appendDescribedGroups(ctx, h, rejected, named, h.Groups.StreamsDescribe, failed)
		for i := range resp.Groups {
			g := &resp.Groups[i]
			if g.ErrorCode != 0 {
				continue
			}
			if !r.canDescribeTopology(g.Topology) {
				*g = groupcoord.StreamsDescribeError(g.Group, kerr.TopicAuthorizationFailed)
				g.ErrorMessage = new("The described group uses topics that the client is not authorized to describe.")
				continue
			}
			if req.IncludeAuthorizedOperations {
				g.AuthorizedOperations = r.authorizedOperations(resourceGroup, g.Group, allGroupOperations)
			}
			if req.IncludeTopologyDescription {
				g.TopologyDescriptionStatus = topologyDescriptionNotStored
			}
		}
		return resp
	}}
}

// canDescribeTopology reports whether the client may describe every topic of t, which may be nil.
func (r *Request) canDescribeTopology(t *kmsg.StreamsGroupDescribeResponseGroupTopology) bool {
	if t == nil || r.auth == nil {
		return true
	}
	for _, s := range t.Subtopologies {
		names := slices.Concat(s.SourceTopics, s.RepartitionSinkTopics)
		for _, topic := range slices.Concat(s.StateChangelogTopics, s.RepartitionSourceTopics) {
			names = append(names, topic.Topic)
		}
		for _, name := range names {
			if !r.authorizeUnaudited(opDescribe, resourceTopic, name) {
				return false
			}
		}
	}
	return true
}

// handleTopologyDescriptionUpdate serves StreamsGroupTopologyDescriptionUpdate v0 (KIP-1331) as
// Apache Kafka does without a plugin. Clients send it only if a heartbeat response asks for it.
func (h *Handlers) handleTopologyDescriptionUpdate(
	_ context.Context, r *Request, req *kmsg.StreamsGroupTopologyDescriptionUpdateRequest,
) Result {
	resp := kmsg.NewPtrStreamsGroupTopologyDescriptionUpdateResponse()
	switch {
	case !h.Groups.StreamsProtocolEnabled():
		resp.ErrorCode = kerr.UnsupportedVersion.Code
	case !r.Authorize(opRead, resourceGroup, req.Group):
		resp.ErrorCode = kerr.GroupAuthorizationFailed.Code
	default:
		resp.ErrorCode = kerr.UnsupportedVersion.Code
		resp.ErrorMessage = new("The broker has no streams group topology description plugin configured.")
	}
	return Result{Response: resp}
}
