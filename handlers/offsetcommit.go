package handlers

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/groupcoord"
	"minikafka/internal/server/metadata"
)

// offsetTopicIDVersion is the first version of OffsetCommit and OffsetFetch that uses topic IDs.
const offsetTopicIDVersion = 10

// handleOffsetCommit serves OffsetCommit v1-v10. It rejects unknown topics and partitions and
// passes the rest to the coordinator. It ignores the commit timestamps of v1, so that retention
// depends only on the broker's clock.
func (h *Handlers) handleOffsetCommit(_ context.Context, r *Request, req *kmsg.OffsetCommitRequest) Result {
	if !r.Authorize(opRead, resourceGroup, req.Group) {
		return Result{Response: groupcoord.NewCommit(req).ErrorResponse(kerr.GroupAuthorizationFailed)}
	}
	rejected, known := validateCommitTopics(r, req.Topics, req.Version >= offsetTopicIDVersion, h.Image())
	if len(known) == 0 {
		return Result{Response: rejected}
	}
	commit := groupcoord.NewCommit(req)
	commit.Topics = known
	commit.Client = groupcoord.Client{ID: r.ClientID, Host: r.ClientHost}
	if e := h.markRestoredCommit(r, req, commit); e != nil {
		return Result{Response: mergeCommitResponses(rejected, commit.ErrorResponse(e))}
	}
	result := groupCallResult(h.Groups.OffsetCommit(commit), commit.ErrorResponse)
	return result.mapResponse(func(resp kmsg.Response) kmsg.Response {
		h.recordCommitted(r, commit, resp.(*kmsg.OffsetCommitResponse))
		return mergeCommitResponses(rejected, resp)
	})
}

// validateCommitTopics returns the errors for unknown or unauthorized partitions, and the valid
// topics with both name and ID set.
func validateCommitTopics(r *Request, topics []kmsg.OffsetCommitRequestTopic, byID bool, image *metadata.Image) (
	*kmsg.OffsetCommitResponse, []kmsg.OffsetCommitRequestTopic,
) {
	rejected := kmsg.NewPtrOffsetCommitResponse()
	rejected.Topics = []kmsg.OffsetCommitResponseTopic{}
	known := make([]kmsg.OffsetCommitRequestTopic, 0, len(topics))
	for _, requested := range topics {
		topic, topicErr := authorizeAndResolveTopic(r, opRead, image, requested.Topic, requested.TopicID, byID)
		invalid := kmsg.OffsetCommitResponseTopic{Topic: requested.Topic, TopicID: requested.TopicID}
		if topic == nil {
			for _, p := range requested.Partitions {
				invalid.Partitions = append(invalid.Partitions, offsetCommitErrorEntry(p.Partition, topicErr))
			}
			rejected.Topics = append(rejected.Topics, invalid)
			continue
		}

		invalid.Topic = topic.Name
		valid := kmsg.OffsetCommitRequestTopic{Topic: topic.Name, TopicID: topic.ID}
		for _, p := range requested.Partitions {
			if p.Partition >= 0 && int(p.Partition) < len(topic.Partitions) {
				valid.Partitions = append(valid.Partitions, p)
			} else {
				invalid.Partitions = append(invalid.Partitions,
					offsetCommitErrorEntry(p.Partition, kerr.UnknownTopicOrPartition))
			}
		}

		if len(invalid.Partitions) > 0 {
			rejected.Topics = append(rejected.Topics, invalid)
		}
		if len(valid.Partitions) > 0 {
			known = append(known, valid)
		}
	}
	return rejected, known
}

// authorizeAndResolveTopic authorizes op on a topic and looks it up by name or ID, returning a
// Kafka error on failure.
func authorizeAndResolveTopic(
	r *Request, op kmsg.ACLOperation, image *metadata.Image, name string, id metadata.UUID, byID bool,
) (t *metadata.Topic, e *kerr.Error) {
	var err error
	if byID {
		t, err = r.authorizedTopicByID(op, image, id)
	} else {
		t, err = r.authorizedTopic(op, image, name)
	}
	switch {
	case errors.Is(err, ErrTopicAuthorization):
		return nil, kerr.TopicAuthorizationFailed
	case errors.Is(err, ErrUnknownTopicID):
		return nil, kerr.UnknownTopicID
	case err != nil:
		return nil, kerr.UnknownTopicOrPartition
	}
	return t, nil
}

func offsetCommitErrorEntry(partition int32, e *kerr.Error) kmsg.OffsetCommitResponseTopicPartition {
	return kmsg.OffsetCommitResponseTopicPartition{Partition: partition, ErrorCode: e.Code}
}

// mergeCommitResponses merges the coordinator's response with the locally rejected partitions, by
// topic.
func mergeCommitResponses(
	rejected *kmsg.OffsetCommitResponse, coordinatorResp kmsg.Response,
) *kmsg.OffsetCommitResponse {
	resp := coordinatorResp.(*kmsg.OffsetCommitResponse)
	if len(rejected.Topics) == 0 {
		return resp
	}

	index := map[string]int{}
	for i := range rejected.Topics {
		if rejected.Topics[i].Topic != "" {
			index[rejected.Topics[i].Topic] = i
		}
	}

	for _, t := range resp.Topics {
		if i, ok := index[t.Topic]; ok {
			rejected.Topics[i].Partitions = append(rejected.Topics[i].Partitions, t.Partitions...)
		} else {
			rejected.Topics = append(rejected.Topics, t)
		}
	}
	return rejected
}
