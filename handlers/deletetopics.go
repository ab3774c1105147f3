package handlers

import (
	"context"
	"math/rand/v2"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/controller/fsm"
	"minikafka/internal/server/metadata"
)

// This file implements DeleteTopics v1-v6; v6 adds topic IDs. A topic referenced more than once is
// rejected and not deleted; the controller checks whether the others exist. Results are shuffled so
// that their order does not reveal which topics exist.

// handleDeleteTopics forwards the valid and authorized topics to the controller. If deletion is
// disabled or forwarding fails, every topic of the request gets that error.
func (h *Handlers) handleDeleteTopics(
	ctx context.Context, r *Request, req *kmsg.DeleteTopicsRequest,
) Result {
	topics := fsm.TopicsToDelete(req)
	if !config.Get(h.Config(), config.DeleteTopicEnable) {
		code := kerr.TopicDeletionDisabled
		if req.Version < 3 {
			code = kerr.InvalidRequest
		}
		return Result{Response: deleteTopicsErrorResponse(req, topics, &apiError{Code: code})}
	}

	wanted, rejected := validateTopicDeletions(topics, h.Image())
	wanted, rejected = r.authorizeTopicDeletions(wanted, rejected, h.Image())
	forwarded := buildDeleteTopicsRequest(req.Version, wanted)
	forwarded.TimeoutMillis = req.TimeoutMillis
	controllerResp := kmsg.NewPtrDeleteTopicsResponse()
	// A request without a positive timeout expires even if it has nothing to forward.
	if len(wanted) > 0 || req.TimeoutMillis <= 0 {
		var failed *apiError
		controllerResp, failed = forwardUnlessExpired(ctx, h, r, forwarded, req.TimeoutMillis)
		if failed != nil {
			return Result{Response: deleteTopicsErrorResponse(req, topics, failed)}
		}
	}

	resp := req.ResponseKind().(*kmsg.DeleteTopicsResponse)
	resp.ThrottleMillis = controllerResp.ThrottleMillis
	resp.Topics = append(rejected, controllerResp.Topics...)
	rand.Shuffle(len(resp.Topics), func(i, j int) {
		resp.Topics[i], resp.Topics[j] = resp.Topics[j], resp.Topics[i]
	})
	return Result{Response: resp}
}

// buildDeleteTopicsRequest builds the controller request as v6. Versions before 5 are preserved,
// because the controller must not reject them for exceeding the mutation quota.
func buildDeleteTopicsRequest(version int16, topics []kmsg.DeleteTopicsRequestTopic) *kmsg.DeleteTopicsRequest {
	req := kmsg.NewPtrDeleteTopicsRequest()
	if version >= 5 {
		req.Version = 6
		req.Topics = topics
		return req
	}
	req.Version = version
	for _, t := range topics {
		req.TopicNames = append(req.TopicNames, *t.Topic)
	}
	return req
}

func deleteTopicsErrorResponse(
	req *kmsg.DeleteTopicsRequest, topics []kmsg.DeleteTopicsRequestTopic, r *apiError,
) *kmsg.DeleteTopicsResponse {
	resp := req.ResponseKind().(*kmsg.DeleteTopicsResponse)
	resp.Topics = make([]kmsg.DeleteTopicsResponseTopic, 0, len(topics))
	for _, t := range topics {
		resp.Topics = append(resp.Topics, deleteTopicsErrorEntry(t.Topic, t.TopicID, r))
	}
	return resp
}

func deleteTopicsErrorEntry(name *string, id metadata.UUID, r *apiError) kmsg.DeleteTopicsResponseTopic {
	t := kmsg.NewDeleteTopicsResponseTopic()
	t.Topic = name
	t.TopicID = id
	t.ErrorCode = r.Code.Code
	t.ErrorMessage = r.Message()
	return t
}

// validateTopicDeletions rejects duplicate names and IDs (once each), entries with both or neither,
// and topics referenced by both name and ID. It returns the rest as wanted.
func validateTopicDeletions(topics []kmsg.DeleteTopicsRequestTopic, image *metadata.Image) (
	wanted []kmsg.DeleteTopicsRequestTopic, rejected []kmsg.DeleteTopicsResponseTopic,
) {
	names, ids, rejected := countTopicReferences(topics)

	// Reject the topics that are referenced once by name and also by ID.
	for name, count := range names {
		topic := image.TopicByName(name)
		if count != 1 || topic == nil || ids[topic.ID] == 0 {
			continue
		}
		names[name] = 0
		ids[topic.ID] = 0
		rejected = append(rejected, deleteTopicsErrorEntry(&name, topic.ID,
			invalidRequest("The provided topic name maps to an ID that was already supplied.")))
	}

	for _, t := range topics {
		isUniqueName := hasOnlyTopicName(t) && names[*t.Topic] == 1
		isUniqueID := hasOnlyTopicID(t) && ids[t.TopicID] == 1
		if isUniqueName || isUniqueID {
			wanted = append(wanted, t)
		}
	}
	return wanted, rejected
}

// authorizeTopicDeletions rejects the topics that the client may not delete. It reveals whether a
// name exists only to clients that may describe it.
//
// A topic that is unknown here is forwarded only if the client could delete it, because the
// controller may know a newly created topic. The controller then reports whether it exists.
func (r *Request) authorizeTopicDeletions(
	topics []kmsg.DeleteTopicsRequestTopic, rejected []kmsg.DeleteTopicsResponseTopic, image *metadata.Image,
) (
	wanted []kmsg.DeleteTopicsRequestTopic, _ []kmsg.DeleteTopicsResponseTopic,
) {
	if r.auth == nil {
		return topics, rejected
	}

	hasClusterACL := r.authorizeUnaudited(opDelete, resourceCluster, clusterResourceName)
	for _, t := range topics {
		name := t.Topic
		var apiErr *apiError
		if name != nil {
			apiErr = r.authorizeDeletionByName(image, *name, hasClusterACL)
		} else {
			name, apiErr = r.authorizeDeletionByID(image, t.TopicID, hasClusterACL)
		}

		if apiErr != nil {
			rejected = append(rejected, deleteTopicsErrorEntry(name, t.TopicID, apiErr))
			continue
		}
		wanted = append(wanted, t)
	}
	return wanted, rejected
}

// authorizeDeletionByName returns nil if the deletion of the named topic may be forwarded.
func (r *Request) authorizeDeletionByName(image *metadata.Image, name string, hasClusterACL bool) *apiError {
	if !hasClusterACL && !r.Authorize(opDescribe, resourceTopic, name) {
		return authorizationError(resourceTopic)
	}
	if image.TopicByName(name) == nil {
		if r.authorizeTopicOrClusterUnaudited(opDelete, name) {
			return nil
		}
		return &apiError{Code: kerr.UnknownTopicOrPartition, Text: kerr.UnknownTopicOrPartition.Description}
	}
	if !r.authorizeTopicOrCluster(opDelete, name) {
		return authorizationError(resourceTopic)
	}
	return nil
}

// authorizeDeletionByID returns a nil error if the deletion of a topic ID may be forwarded. With a
// denial, it returns the topic's name if the client may describe the topic.
func (r *Request) authorizeDeletionByID(
	image *metadata.Image, id metadata.UUID, hasClusterACL bool,
) (name *string, _ *apiError) {
	topic := image.TopicByID(id)
	if topic == nil {
		if hasClusterACL {
			return nil, nil
		}
		return nil, &apiError{Code: kerr.UnknownTopicID, Text: kerr.UnknownTopicID.Description}
	}
	if r.authorizeTopicOrCluster(opDelete, topic.Name) {
		return nil, nil
	}
	if r.authorizeUnaudited(opDescribe, resourceTopic, topic.Name) {
		name = &topic.Name
	}
	return name, authorizationError(resourceTopic)
}

func hasOnlyTopicName(t kmsg.DeleteTopicsRequestTopic) bool {
	return t.Topic != nil && t.TopicID == metadata.UUID{}
}

func hasOnlyTopicID(t kmsg.DeleteTopicsRequestTopic) bool {
	return t.Topic == nil && t.TopicID != metadata.UUID{}
}

// countTopicReferences counts each name and ID, and rejects the entries that are invalid without a
// metadata lookup. A duplicate is rejected once, at its second occurrence.
func countTopicReferences(topics []kmsg.DeleteTopicsRequestTopic) (
	names map[string]int, ids map[metadata.UUID]int, rejected []kmsg.DeleteTopicsResponseTopic,
) {
	names = map[string]int{}
	ids = map[metadata.UUID]int{}
	for _, t := range topics {
		text := ""
		switch {
		case hasOnlyTopicName(t):
			names[*t.Topic]++
			if names[*t.Topic] == 2 {
				text = duplicateTopicMessage
			}
		case hasOnlyTopicID(t):
			ids[t.TopicID]++
			if ids[t.TopicID] == 2 {
				text = "Duplicate topic id."
			}
		case t.Topic == nil:
			text = "Neither topic name nor id were specified."
		default:
			text = "You may not specify both topic name and topic id."
		}

		if text != "" {
			rejected = append(rejected, deleteTopicsErrorEntry(t.Topic, t.TopicID, invalidRequest(text)))
		}
	}
	return names, ids, rejected
}
