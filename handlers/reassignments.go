package handlers

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// handleAlterPartitionReassignments serves AlterPartitionReassignments v0-v1. The controller
// validates the partitions.
func (h *Handlers) handleAlterPartitionReassignments(
	ctx context.Context, r *Request, req *kmsg.AlterPartitionAssignmentsRequest,
) Result {
	resp := req.ResponseKind().(*kmsg.AlterPartitionAssignmentsResponse)
	resp.Topics = []kmsg.AlterPartitionAssignmentsResponseTopic{}
	if !r.authorizeCluster(opAlter) {
		rejectReassignments(req, resp, authorizationError(resourceCluster))
		return Result{Response: resp}
	}
	if len(req.Topics) == 0 {
		// Kafka returns an empty message in this case and null otherwise.
		resp.ErrorMessage = new(string)
		return Result{Response: resp}
	}
	controllerResp, failed := forwardUnlessExpired(ctx, h, r, req, req.TimeoutMillis)
	if failed != nil {
		rejectReassignments(req, resp, failed)
		return Result{Response: resp}
	}
	return Result{Response: controllerResp}
}

// rejectReassignments sets the error at the top level and on each partition.
func rejectReassignments(
	req *kmsg.AlterPartitionAssignmentsRequest, resp *kmsg.AlterPartitionAssignmentsResponse, r *apiError,
) {
	resp.ErrorCode = r.Code.Code
	resp.ErrorMessage = r.Message()
	for _, t := range req.Topics {
		results := kmsg.NewAlterPartitionAssignmentsResponseTopic()
		results.Topic = t.Topic
		for _, p := range t.Partitions {
			result := kmsg.NewAlterPartitionAssignmentsResponseTopicPartition()
			result.Partition = p.Partition
			result.ErrorCode = r.Code.Code
			result.ErrorMessage = r.Message()
			results.Partitions = append(results.Partitions, result)
		}
		resp.Topics = append(resp.Topics, results)
	}
}
