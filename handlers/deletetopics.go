package handlers

import (
	"context"
	"math/rand/v2"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/metadata"
)

// DeleteTopics v1-v6: by name, and from v6 by name or id. Topics that the request names more than once,
// in whatever way, are refused here and not deleted; whether the others exist is the controller's to
// say. Answers come in random order, so that nobody can read from it which names exist.

func (h *Handlers) deleteTopics(
	ctx context.Context, r *Request, req *kmsg.DeleteTopicsRequest,
) Answer {
	topics := topicsToDelete(req)
	if !config.Get(h.Config(), config.DeleteTopicEnable) {
		code := kerr.TopicDeletionDisabled
		if req.Version < 3 {
			code = kerr.InvalidRequest
		}
		return Answer{Now: refuseDeletions(req, topics, &refusal{Code: code})}
	}
	wanted, refused := admitDeletions(topics, h.Image())
	wanted, refused = r.allowDeletions(wanted, refused, h.Image())
	forwarded := forwardedDeletions(req.Version, wanted)
	forwarded.TimeoutMillis = req.TimeoutMillis
	answered := kmsg.NewPtrDeleteTopicsResponse()
	err := checkTimeout(req.TimeoutMillis)
	if err == nil && len(wanted) > 0 {
		answered, err = ask[*kmsg.DeleteTopicsResponse](r.with(ctx), h.Controller, forwarded)
	}
	if err != nil {
		return Answer{Now: refuseDeletions(req, topics, h.controllerError("DeleteTopics", err))}
	}
	resp := req.ResponseKind().(*kmsg.DeleteTopicsResponse)
	resp.ThrottleMillis = answered.ThrottleMillis
	resp.Topics = append(refused, answered.Topics...)
	//nolint:gosec // the order has to be no pattern, not a secret
	rand.Shuffle(len(resp.Topics), func(i, j int) { resp.Topics[i], resp.Topics[j] = resp.Topics[j], resp.Topics[i] })
	return Answer{Now: resp}
}

// forwardedDeletions is in the version of v6, unless the client's is so old that it knows no quota: then the controller must not refuse it
// for that.
func forwardedDeletions(version int16, topics []kmsg.DeleteTopicsRequestTopic) *kmsg.DeleteTopicsRequest {
	req := kmsg.NewPtrDeleteTopicsRequest()
	if version >= 5 {
		req.Version, req.Topics = 6, topics
		return req
	}
	req.Version = version
	for _, t := range topics {
		req.TopicNames = append(req.TopicNames, *t.Topic)
	}
	return req
}

// topicsToDelete is the request's list in the form of v6.
func topicsToDelete(req *kmsg.DeleteTopicsRequest) []kmsg.DeleteTopicsRequestTopic {
	if req.Version >= 6 {
		return req.Topics
	}
	topics := make([]kmsg.DeleteTopicsRequestTopic, 0, len(req.TopicNames))
	for _, name := range req.TopicNames {
		topics = append(topics, kmsg.DeleteTopicsRequestTopic{Topic: &name})
	}
	return topics
}

func refuseDeletions(req *kmsg.DeleteTopicsRequest, topics []kmsg.DeleteTopicsRequestTopic, r *refusal) *kmsg.DeleteTopicsResponse {
	resp := req.ResponseKind().(*kmsg.DeleteTopicsResponse)
	resp.Topics = make([]kmsg.DeleteTopicsResponseTopic, 0, len(topics))
	for _, t := range topics {
		resp.Topics = append(resp.Topics, refusedDeletion(t.Topic, t.TopicID, r))
	}
	return resp
}

func refusedDeletion(name *string, id metadata.UUID, r *refusal) kmsg.DeleteTopicsResponseTopic {
	t := kmsg.NewDeleteTopicsResponseTopic()
	t.Topic, t.TopicID, t.ErrorCode, t.ErrorMessage = name, id, r.Code.Code, r.Message()
	return t
}

// admitDeletions parts topics that are named once from those that are refused: a name or id that comes
// twice (refused once), both or neither given, and a name of a topic whose id came as well.
func admitDeletions(topics []kmsg.DeleteTopicsRequestTopic, image *metadata.Image) (
	wanted []kmsg.DeleteTopicsRequestTopic, refused []kmsg.DeleteTopicsResponseTopic,
) {
	names, ids, refused := countDeletions(topics)
	for name, n := range names {
		topic := image.TopicByName(name)
		if n != 1 || topic == nil || ids[topic.ID] == 0 {
			continue
		}
		names[name], ids[topic.ID] = 0, 0
		refused = append(refused, refusedDeletion(&name, topic.ID,
			invalidRequest("The provided topic name maps to an ID that was already supplied.")))
	}
	for _, t := range topics {
		if isByName(t) && names[*t.Topic] == 1 || isByID(t) && ids[t.TopicID] == 1 {
			wanted = append(wanted, t)
		}
	}
	return wanted, refused
}

// allowDeletions refuses what the client may not delete. Whether a name exists is told to those who may describe it.
func (r *Request) allowDeletions(topics []kmsg.DeleteTopicsRequestTopic, refused []kmsg.DeleteTopicsResponseTopic, image *metadata.Image) (
	wanted []kmsg.DeleteTopicsRequestTopic, _ []kmsg.DeleteTopicsResponseTopic,
) {
	if r.guard == nil {
		return topics, refused
	}
	all := r.sees(opDelete, onCluster, theCluster)
	denied := unauthorized(onTopic)
	for _, t := range topics {
		known := image.TopicByID(t.TopicID)
		if t.Topic != nil {
			known = image.TopicByName(*t.Topic)
		}
		switch {
		case t.Topic != nil && !all && !r.Allow(opDescribe, onTopic, *t.Topic):
			refused = append(refused, refusedDeletion(t.Topic, t.TopicID, denied))
		case known == nil && (all || t.Topic != nil && r.sees(opDelete, onTopic, *t.Topic)): // the controller says so
			wanted = append(wanted, t)
		case known == nil: // the controller may know a topic that is being made: do not ask it for a client that may not delete that
			refused = append(refused, refusedDeletion(t.Topic, t.TopicID, unknownTopic(t)))
		case r.allowHereOrAll(opDelete, known.Name):
			wanted = append(wanted, t)
		case t.Topic != nil:
			refused = append(refused, refusedDeletion(t.Topic, t.TopicID, denied))
		case r.sees(opDescribe, onTopic, known.Name):
			refused = append(refused, refusedDeletion(&known.Name, known.ID, denied))
		default:
			refused = append(refused, refusedDeletion(nil, t.TopicID, denied))
		}
	}
	return wanted, refused
}

func unknownTopic(t kmsg.DeleteTopicsRequestTopic) *refusal {
	if t.Topic == nil {
		return &refusal{Code: kerr.UnknownTopicID, Text: kerr.UnknownTopicID.Description}
	}
	return &refusal{Code: kerr.UnknownTopicOrPartition, Text: kerr.UnknownTopicOrPartition.Description}
}

func isByName(t kmsg.DeleteTopicsRequestTopic) bool {
	return t.Topic != nil && t.TopicID == metadata.UUID{}
}
func isByID(t kmsg.DeleteTopicsRequestTopic) bool {
	return t.Topic == nil && t.TopicID != metadata.UUID{}
}

// countDeletions counts how often each name and each id comes, and refuses what needs no look-up.
func countDeletions(topics []kmsg.DeleteTopicsRequestTopic) (
	names map[string]int, ids map[metadata.UUID]int, refused []kmsg.DeleteTopicsResponseTopic,
) {
	names, ids = map[string]int{}, map[metadata.UUID]int{}
	for _, t := range topics {
		text := ""
		switch {
		case isByName(t):
			if names[*t.Topic]++; names[*t.Topic] == 2 {
				text = duplicateTopicName
			}
		case isByID(t):
			if ids[t.TopicID]++; ids[t.TopicID] == 2 {
				text = "Duplicate topic id."
			}
		case t.Topic == nil:
			text = "Neither topic name nor id were specified."
		default:
			text = "You may not specify both topic name and topic id."
		}
		if text != "" {
			refused = append(refused, refusedDeletion(t.Topic, t.TopicID, invalidRequest(text)))
		}
	}
	return names, ids, refused
}
