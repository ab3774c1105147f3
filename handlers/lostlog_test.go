package handlers

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/internal/lib/clock"
	"minikafka/internal/server/metadata"
	"minikafka/replication"
)

// The leader's log directory was missing at startup. The fetch must still get a response, because
// other partitions share the connection.
func TestFetchFromLostLogReturnsStorageError(t *testing.T) {
	n := newTestBroker(t)
	n.Partitions = replication.NewManager(replication.Options{
		Store:  n.Store,
		NodeID: 1,
		Clock:  clock.Real(),
		Logger: n.Logger,
		Config: n.Config,
	})
	n.apply(&metadata.TopicRecord{Name: "u", TopicID: metadata.UUID{8}},
		&metadata.PartitionRecord{
			TopicID:     metadata.UUID{8},
			Replicas:    []int32{1, 2},
			ISR:         []int32{1, 2},
			Leader:      1,
			Directories: []metadata.UUID{{9}, {2}},
		})
	req := fetchRequest(0, 60000)
	req.Topics[0].Topic = "u"
	entry := decodeFetchResponse(t, n.handleFetch(context.Background(), &Request{}, req).Response).
		Topics[0].Partitions[0]
	require.Equal(t, kerr.KafkaStorageError.Code, entry.ErrorCode)
}
