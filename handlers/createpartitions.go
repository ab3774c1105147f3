package handlers

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// handleCreatePartitions serves CreatePartitions v0-v3. Duplicate topics are rejected and listed
// first; the controller validates counts and assignments.
func (h *Handlers) handleCreatePartitions(
	ctx context.Context, r *Request, req *kmsg.CreatePartitionsRequest,
) Result {
	resp := req.ResponseKind().(*kmsg.CreatePartitionsResponse)
	unique, duplicates := splitDuplicateTopics(req.Topics)
	resp.Topics = []kmsg.CreatePartitionsResponseTopic{}
	for _, name := range duplicates {
		resp.Topics = append(resp.Topics, createPartitionsErrorEntry(name, invalidRequest(duplicateTopicMessage)))
	}

	wanted := unique[:0]
	for _, t := range unique {
		if denied := h.authorizePartitionCreation(r, t.Topic); denied != nil {
			resp.Topics = append(resp.Topics, createPartitionsErrorEntry(t.Topic, denied))
			continue
		}
		wanted = append(wanted, t)
	}
	if len(wanted) == 0 {
		return Result{Response: resp}
	}

	forwarded := *req
	forwarded.Topics = wanted
	controllerResp, failed := forwardUnlessExpired(ctx, h, r, &forwarded, req.TimeoutMillis)
	if failed != nil {
		for _, t := range wanted {
			resp.Topics = append(resp.Topics, createPartitionsErrorEntry(t.Topic, failed))
		}
		return Result{Response: resp}
	}

	resp.Topics = append(resp.Topics, controllerResp.Topics...)
	resp.ThrottleMillis = controllerResp.ThrottleMillis
	return Result{Response: resp}
}

// splitDuplicateTopics separates the topics that appear once from the duplicated names.
func splitDuplicateTopics(
	topics []kmsg.CreatePartitionsRequestTopic,
) (wanted []kmsg.CreatePartitionsRequestTopic, duplicates []string) {
	count := map[string]int{}
	for _, t := range topics {
		count[t.Topic]++
	}
	for _, t := range topics {
		switch {
		case count[t.Topic] > 1:
			duplicates = append(duplicates, t.Topic)
		case count[t.Topic] == 1:
			wanted = append(wanted, t)
		}
		count[t.Topic] = 0 // Skip the name's remaining entries.
	}
	return wanted, duplicates
}

func createPartitionsErrorEntry(name string, r *apiError) kmsg.CreatePartitionsResponseTopic {
	t := kmsg.NewCreatePartitionsResponseTopic()
	t.Topic = name
	t.ErrorCode = r.Code.Code
	t.ErrorMessage = r.Message()
	return t
}
