package schemaregistry

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/clock"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/registryapi"
	"minikafka/internal/spec/registryspec"
	"minikafka/internal/spec/topics"
)

func TestUnknownIDsShareRequestsAndOutageDelaysOnce(t *testing.T) {
	id := metadata.UUID{1}
	image, _, err := metadata.Apply(metadata.Empty(""), []metadata.Record{
		&metadata.RegisterBrokerRecord{BrokerID: 2, Features: []metadata.BrokerFeature{
			{Name: metadata.SchemaRegistryFeature}, {Name: metadata.SchemaRegistryListenerFeature},
		}},
		&metadata.TopicRecord{Name: topics.Schemas, TopicID: id},
		&metadata.PartitionRecord{TopicID: id, Replicas: []int32{2}, ISR: []int32{2}, Leader: 2},
	}, metadata.Position{})
	require.NoError(t, err)
	synctest.Test(t, func(t *testing.T) {
		var requests atomic.Int64
		var isDown atomic.Bool
		s := NewService(registryapi.Options{
			NodeID: 1, Clock: clock.Real(), Logger: slog.New(slog.DiscardHandler),
			Image: func() *metadata.Image { return image },
			Forward: func(context.Context, int32, *registryspec.Request) (*registryspec.Response, error) {
				requests.Add(1)
				if isDown.Load() {
					return nil, errors.New("connection refused")
				}
				body := []byte(`{"state":"s","schemas":{"ids":[1]}}`)
				return &registryspec.Response{Status: http.StatusOK, Body: body}, nil
			},
		})
		defer s.Close()
		rule, start := &registryspec.SubjectRule{Topic: "orders"}, time.Now()
		var producers sync.WaitGroup
		for range 50 {
			producers.Go(func() {
				for ; time.Since(start) < time.Second; time.Sleep(time.Millisecond) {
					_, err := s.ConfirmedSchemas(rule, time.Now())
					assert.NoError(t, err)
				}
			})
		}
		producers.Wait()
		require.InDelta(t, int64(time.Second/confirmInterval), requests.Load(), 2)

		isDown.Store(true)
		time.Sleep(schemaSetTTL)
		start = time.Now()
		for _, topic := range []string{"a", "b", "c"} {
			_, err := s.ConfirmedSchemas(&registryspec.SubjectRule{Topic: topic}, start)
			require.ErrorContains(t, err, "Failed to forward")
		}
		require.Equal(t, []int32{1}, s.RecentSchemas(rule).IDs)
		require.Equal(t, confirmTimeout, time.Since(start))
	})
}
