package handlers

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/groupcoord"
	"minikafka/internal/server/metadata"
)

// An image is visible before the coordinator has applied it.
func TestOffsetFetchIsRetriedWhileCoordinatorStarts(t *testing.T) {
	id := metadata.UUID{7}
	image, _, err := metadata.Apply(metadata.Empty("c"), []metadata.Record{
		&metadata.TopicRecord{Name: groupcoord.Topic, TopicID: id},
		&metadata.PartitionRecord{
			TopicID: id, Replicas: []int32{1}, ISR: []int32{1}, Leader: 1,
			Directories: []metadata.UUID{metadata.UnassignedDirectory},
		},
	}, metadata.Position{Offset: 2, Epoch: 1})
	require.NoError(t, err)
	properties := config.DevDefaults("/data")
	properties["offsets.topic.num.partitions"] = "1"
	values, err := config.FromProperties(properties)
	require.NoError(t, err)

	for nodeID, want := range map[int32]*kerr.Error{1: kerr.CoordinatorLoadInProgress, 2: kerr.NotCoordinator} {
		h := &Handlers{
			NodeID: nodeID,
			Image:  func() *metadata.Image { return image },
			Groups: groupcoord.NewService(groupcoord.ServiceOptions{NodeID: nodeID, Config: values}),
		}
		req := kmsg.NewPtrOffsetFetchRequest()
		req.Version = offsetFetchBatchVersion
		req.Groups = []kmsg.OffsetFetchRequestGroup{{Group: "g"}}
		resp := h.handleOffsetFetch(t.Context(), &Request{}, req).Async(t.Context()).(*kmsg.OffsetFetchResponse)
		require.Equal(t, want.Code, resp.Groups[0].ErrorCode, "node %d", nodeID)
	}
}
