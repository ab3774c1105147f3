package handlers

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// handleElectLeaders serves ElectLeaders v0-v2. The controller validates the partitions.
func (h *Handlers) handleElectLeaders(ctx context.Context, r *Request, req *kmsg.ElectLeadersRequest) Result {
	if !r.authorizeCluster(opAlter) {
		return Result{Response: electLeadersErrorResponse(req, authorizationError(resourceCluster))}
	}
	if req.ElectionType != 0 && req.ElectionType != 1 {
		apiErr := invalidRequest(fmt.Sprintf("Unknown election type %d", req.ElectionType))
		return Result{Response: electLeadersErrorResponse(req, apiErr)}
	}
	resp, failed := forwardUnlessExpired(ctx, h, r, req, req.TimeoutMillis)
	if failed != nil {
		resp = electLeadersErrorResponse(req, failed)
	}
	return Result{Response: resp}
}

// electLeadersErrorResponse sets the error at the top level and on each partition, because v0 has
// no top-level code.
func electLeadersErrorResponse(req *kmsg.ElectLeadersRequest, r *apiError) *kmsg.ElectLeadersResponse {
	resp := req.ResponseKind().(*kmsg.ElectLeadersResponse)
	resp.ErrorCode = r.Code.Code
	resp.Topics = []kmsg.ElectLeadersResponseTopic{}
	for _, t := range req.Topics {
		results := kmsg.ElectLeadersResponseTopic{
			Topic:      t.Topic,
			Partitions: []kmsg.ElectLeadersResponseTopicPartition{},
		}
		for _, p := range t.Partitions {
			results.Partitions = append(results.Partitions, kmsg.ElectLeadersResponseTopicPartition{
				Partition:    p,
				ErrorCode:    r.Code.Code,
				ErrorMessage: r.Message(),
			})
		}
		resp.Topics = append(resp.Topics, results)
	}
	return resp
}
