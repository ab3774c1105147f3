package handlers

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/internal/spec/topics"
)

// Otherwise any client could write markers into coordinator logs. Kafka returns this code
// regardless of ACLs.
func TestAddPartitionsToTxnRejectsInternalTopics(t *testing.T) {
	h := &Handlers{Image: func() *metadata.Image { return &metadata.Image{} }}
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	req.Version, req.TransactionalID = addPartitionsBatchVersion-1, "t"
	req.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: topics.TransactionState, Partitions: []int32{0}}}
	resp := h.handleAddPartitionsToTxn(t.Context(), &Request{}, req).Async(
		t.Context(),
	).(*kmsg.AddPartitionsToTxnResponse)
	require.Equal(t, kerr.TopicAuthorizationFailed.Code, resp.Topics[0].Partitions[0].ErrorCode)
}
