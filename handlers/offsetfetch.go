package handlers

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/groupcoord"
	"minikafka/internal/server/metadata"
)

// First OffsetFetch versions with a group-level error code and with multiple groups.
const (
	offsetFetchGroupErrorVersion = 2 // Earlier versions repeat the error on each partition.
	offsetFetchBatchVersion      = 8
)

// groupOffsetFetch is the state of one group in an OffsetFetch request.
type groupOffsetFetch struct {
	req      *kmsg.OffsetFetchRequestGroup
	rejected []kmsg.OffsetFetchResponseGroupTopic // Unauthorized topics and unknown topic IDs.
	denied   bool                                 // The client may not describe the group.
	// awaitsRestore is true if the offsets of a requested topic are not restored yet. A consumer
	// would apply auto.offset.reset and skip records.
	awaitsRestore bool
	// awaitsCoordinator is true if FindCoordinator already names this broker, but the group's shard has not started.
	// After NOT_COORDINATOR, librdkafka would not ask again, and would never fetch the partitions.
	awaitsCoordinator bool
}

// handleOffsetFetch serves OffsetFetch v1-v10. v8 adds multiple groups and v10 topic IDs. An
// unknown topic name is not an error; it has no offsets.
func (h *Handlers) handleOffsetFetch(_ context.Context, r *Request, req *kmsg.OffsetFetchRequest) Result {
	groups := mergeBy(
		req.Groups, func(g *kmsg.OffsetFetchRequestGroup) string { return g.Group }, mergeOffsetFetchGroups,
	)
	if req.Version < offsetFetchBatchVersion {
		groups = []kmsg.OffsetFetchRequestGroup{fromLegacyOffsetFetch(req)}
	}

	fetches := make([]groupOffsetFetch, len(groups))
	var wanted []*groupcoord.Fetch // The coordinator requests of the authorized groups.
	var indexes []int              // The response index of each.
	for i := range groups {
		f := &fetches[i]
		f.req = &groups[i]
		f.denied = !r.Authorize(opDescribe, resourceGroup, groups[i].Group)
		if !f.denied {
			wanted = append(wanted, h.buildCoordinatorFetch(r, req, f))
			indexes = append(indexes, i)
		}
	}

	version := req.Version
	return Result{Async: func(ctx context.Context) kmsg.Response {
		resp := kmsg.NewPtrOffsetFetchResponse()
		resp.Topics = []kmsg.OffsetFetchResponseTopic{}
		resp.Groups = make([]kmsg.OffsetFetchResponseGroup, len(fetches))

		// Fetch as many groups as the response memory allows. The client retries the others.
		reserved := reserveEntries(ctx, wanted, h.Groups.OffsetFetchBytes)
		h.Groups.OffsetFetch(wanted[:reserved]).ForEach(ctx, func(index int, found kmsg.OffsetFetchResponseGroup) {
			resp.Groups[indexes[index]] = found
		})
		for _, i := range indexes[reserved:] {
			resp.Groups[i].Group = fetches[i].req.Group
			resp.Groups[i].ErrorCode = kerr.CoordinatorLoadInProgress.Code
		}

		for i := range fetches {
			fetches[i].finishResponse(r, &resp.Groups[i], version, h.Image())
			if fetches[i].req.Topics != nil {
				h.recordReadCommits(r, &resp.Groups[i])
			}
		}

		if version < offsetFetchBatchVersion {
			toLegacyOffsetFetchResponse(resp, version)
		}
		return resp
	}}
}

// mergeOffsetFetchGroups merges duplicate entries for a group. A null topic list means all topics.
func mergeOffsetFetchGroups(into, from *kmsg.OffsetFetchRequestGroup) {
	if into.Topics == nil || from.Topics == nil {
		into.Topics = nil
		return
	}
	into.Topics = append(into.Topics, from.Topics...)
}

// offsetFetchTopicKey identifies a topic by name or ID, depending on the request version.
type offsetFetchTopicKey struct {
	name string
	id   [16]byte
}

// mergeOffsetFetchTopics removes duplicate partitions, because their offset metadata can be large.
func mergeOffsetFetchTopics(topics []kmsg.OffsetFetchRequestGroupTopic) []kmsg.OffsetFetchRequestGroupTopic {
	key := func(t *kmsg.OffsetFetchRequestGroupTopic) offsetFetchTopicKey {
		return offsetFetchTopicKey{t.Topic, t.TopicID}
	}
	merged := mergeBy(topics, key, func(into, from *kmsg.OffsetFetchRequestGroupTopic) {
		into.Partitions = append(into.Partitions, from.Partitions...)
	})
	for i := range merged {
		merged[i].Partitions = distinct(merged[i].Partitions)
	}
	return merged
}

// fromLegacyOffsetFetch converts a single-group request to the v8 form.
func fromLegacyOffsetFetch(req *kmsg.OffsetFetchRequest) kmsg.OffsetFetchRequestGroup {
	g := kmsg.OffsetFetchRequestGroup{Group: req.Group, MemberEpoch: -1}
	if req.Topics == nil {
		return g
	}
	g.Topics = make([]kmsg.OffsetFetchRequestGroupTopic, 0, len(req.Topics))
	for _, t := range req.Topics {
		g.Topics = append(g.Topics, kmsg.OffsetFetchRequestGroupTopic{Topic: t.Topic, Partitions: t.Partitions})
	}
	return g
}

// buildCoordinatorFetch returns the coordinator request for a group and records its rejected topics
// in f. An unknown topic name is passed on; an unknown ID or an unauthorized topic is rejected.
func (h *Handlers) buildCoordinatorFetch(
	r *Request, req *kmsg.OffsetFetchRequest, f *groupOffsetFetch,
) *groupcoord.Fetch {
	g := f.req
	g.Topics = mergeOffsetFetchTopics(g.Topics)
	wanted := &groupcoord.Fetch{
		Group:         g.Group,
		MemberID:      g.MemberID,
		MemberEpoch:   g.MemberEpoch,
		RequireStable: req.RequireStable,
		All:           g.Topics == nil,
	}
	image := h.Image()
	f.awaitsCoordinator = h.Groups.IsStarting(image, g.Group)
	byID := req.Version >= offsetTopicIDVersion
	for _, requested := range g.Topics {
		known, e := authorizeAndResolveTopic(r, opDescribe, image, requested.Topic, requested.TopicID, byID)
		if e != nil && e != kerr.UnknownTopicOrPartition {
			f.rejected = append(f.rejected, offsetFetchTopicError(requested, e.Code))
			continue
		}

		t := groupcoord.FetchTopic{Topic: requested.Topic, TopicID: requested.TopicID, Partitions: requested.Partitions}
		if known != nil {
			t.Topic = known.Name
			t.TopicID = known.ID
			f.awaitsRestore = f.awaitsRestore || awaitsRestoredOffsets(image, known.Name)
		}
		wanted.Topics = append(wanted.Topics, t)
	}
	return wanted
}

func offsetFetchTopicError(requested kmsg.OffsetFetchRequestGroupTopic, code int16) kmsg.OffsetFetchResponseGroupTopic {
	none := ""
	t := kmsg.OffsetFetchResponseGroupTopic{Topic: requested.Topic, TopicID: requested.TopicID}
	for _, p := range requested.Partitions {
		t.Partitions = append(t.Partitions, kmsg.OffsetFetchResponseGroupTopicPartition{
			Partition: p, Offset: -1, LeaderEpoch: -1, Metadata: &none, ErrorCode: code,
		})
	}
	return t
}

// finishResponse applies authorization, topic IDs and local errors to the coordinator's result.
func (f *groupOffsetFetch) finishResponse(
	r *Request, g *kmsg.OffsetFetchResponseGroup, version int16, image *metadata.Image,
) {
	if f.denied {
		g.Group = f.req.Group
		g.ErrorCode = kerr.GroupAuthorizationFailed.Code
	}
	// Make the consumer retry. Without its offsets, it would apply auto.offset.reset.
	if f.awaitsRestore || f.awaitsCoordinator {
		g.Topics = nil
		g.ErrorCode = kerr.CoordinatorLoadInProgress.Code
	}
	if g.ErrorCode != 0 {
		if version < offsetFetchGroupErrorVersion {
			for _, t := range f.req.Topics {
				g.Topics = append(g.Topics, offsetFetchTopicError(t, g.ErrorCode))
			}
		}
		return
	}

	// The topics of a request for all offsets are known only now.
	isAllTopics := f.req.Topics == nil
	if isAllTopics && r.auth != nil {
		g.Topics = slices.DeleteFunc(g.Topics, func(t kmsg.OffsetFetchResponseGroupTopic) bool {
			return !r.authorizeUnaudited(opDescribe, resourceTopic, t.Topic)
		})
	}
	if isAllTopics && version >= offsetTopicIDVersion {
		g.Topics = withTopicIDs(g.Topics, image)
	}
	g.Topics = append(g.Topics, f.rejected...)
}

// withTopicIDs fills in topic IDs and drops deleted topics, which have none.
func withTopicIDs(
	topics []kmsg.OffsetFetchResponseGroupTopic, image *metadata.Image,
) []kmsg.OffsetFetchResponseGroupTopic {
	known := topics[:0]
	for _, t := range topics {
		if topic := image.TopicByName(t.Topic); topic != nil {
			t.TopicID = topic.ID
			known = append(known, t)
		}
	}
	return known
}

// toLegacyOffsetFetchResponse moves the single group's result to the pre-v8 fields.
func toLegacyOffsetFetchResponse(resp *kmsg.OffsetFetchResponse, version int16) {
	g := resp.Groups[0]
	resp.Groups = nil
	if version >= offsetFetchGroupErrorVersion {
		resp.ErrorCode = g.ErrorCode
	}
	for _, t := range g.Topics {
		old := kmsg.OffsetFetchResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			old.Partitions = append(old.Partitions, kmsg.OffsetFetchResponseTopicPartition(p))
		}
		resp.Topics = append(resp.Topics, old)
	}
}
