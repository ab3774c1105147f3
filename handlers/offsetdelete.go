package handlers

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
)

// handleOffsetDelete serves OffsetDelete v0. It rejects unknown topics and partitions before
// calling the coordinator.
func (h *Handlers) handleOffsetDelete(_ context.Context, r *Request, req *kmsg.OffsetDeleteRequest) Result {
	reject := func(e *kerr.Error) *kmsg.OffsetDeleteResponse {
		resp := kmsg.NewPtrOffsetDeleteResponse()
		resp.ErrorCode = e.Code
		resp.Topics = []kmsg.OffsetDeleteResponseTopic{}
		return resp
	}
	if !r.Authorize(opDelete, resourceGroup, req.Group) {
		return Result{Response: reject(kerr.GroupAuthorizationFailed)}
	}
	if req.Group == "" {
		return Result{Response: reject(kerr.InvalidGroupID)}
	}

	rejected, known := validateOffsetDeletes(r, req, h.Image())
	forwarded := *req
	forwarded.Topics = known
	result := groupCallResult(h.Groups.OffsetDelete(&forwarded), reject)
	return result.mapResponse(func(resp kmsg.Response) kmsg.Response { return mergeOffsetDeletes(rejected, resp) })
}

// validateOffsetDeletes splits the request into the errors for unknown or unauthorized partitions,
// and the partitions to pass to the coordinator.
func validateOffsetDeletes(r *Request, req *kmsg.OffsetDeleteRequest, image *metadata.Image) (
	rejected []kmsg.OffsetDeleteResponseTopic, known []kmsg.OffsetDeleteRequestTopic,
) {
	for _, requested := range req.Topics {
		topic, topicErr := authorizeAndResolveTopic(r, opRead, image, requested.Topic, metadata.UUID{}, false)
		invalid := kmsg.OffsetDeleteResponseTopic{Topic: requested.Topic}
		valid := kmsg.OffsetDeleteRequestTopic{Topic: requested.Topic}
		for _, p := range requested.Partitions {
			if topic != nil && p.Partition >= 0 && int(p.Partition) < len(topic.Partitions) {
				valid.Partitions = append(valid.Partitions, p)
				continue
			}
			code := kerr.UnknownTopicOrPartition.Code
			if topicErr != nil {
				code = topicErr.Code
			}
			invalid.Partitions = append(invalid.Partitions, kmsg.OffsetDeleteResponseTopicPartition{
				Partition: p.Partition,
				ErrorCode: code,
			})
		}

		if len(invalid.Partitions) > 0 {
			rejected = append(rejected, invalid)
		}
		if len(valid.Partitions) > 0 {
			known = append(known, valid)
		}
	}
	return rejected, known
}

// mergeOffsetDeletes merges the coordinator's response with the locally rejected partitions, unless
// it has a group-level error.
func mergeOffsetDeletes(
	rejected []kmsg.OffsetDeleteResponseTopic, coordinatorResp kmsg.Response,
) *kmsg.OffsetDeleteResponse {
	resp := coordinatorResp.(*kmsg.OffsetDeleteResponse)
	if resp.ErrorCode != 0 || len(rejected) == 0 {
		return resp
	}
	index := map[string]int{}
	for i := range rejected {
		index[rejected[i].Topic] = i
	}
	for _, t := range resp.Topics {
		if i, ok := index[t.Topic]; ok {
			rejected[i].Partitions = append(rejected[i].Partitions, t.Partitions...)
		} else {
			rejected = append(rejected, t)
		}
	}
	resp.Topics = rejected
	return resp
}
