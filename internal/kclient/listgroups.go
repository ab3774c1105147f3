package kclient

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/spec/privatetag"
)

// NewListGroupsRequest returns a request for all groups, including those of locks, which Mini Kafka otherwise omits.
func NewListGroupsRequest() *kmsg.ListGroupsRequest {
	req := kmsg.NewPtrListGroupsRequest()
	privatetag.ListLockGroups.Set(&req.UnknownTags)
	return req
}
