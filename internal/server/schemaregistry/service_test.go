package schemaregistry

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/config"
	"minikafka/internal/lib/clock"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/registryapi"
	"minikafka/internal/spec/registryspec"
	"minikafka/internal/spec/topics"
)

func TestFirstWriteAwaitsLeaderAfterSlowTopicCreation(t *testing.T) {
	id := metadata.UUID{1}
	withTopic, _, err := metadata.Apply(metadata.Empty(""), []metadata.Record{
		&metadata.RegisterBrokerRecord{
			BrokerID: 2, Features: []metadata.BrokerFeature{{Name: metadata.SchemaRegistryFeature}},
		},
		&metadata.TopicRecord{Name: topics.Schemas, TopicID: id},
		&metadata.PartitionRecord{TopicID: id, Replicas: []int32{2}, ISR: []int32{2}, Leader: 2},
	}, metadata.Position{})
	require.NoError(t, err)
	const creationTime = retryWindow + time.Second
	for name, c := range map[string]struct {
		creationErr        error
		loadedAt, duration time.Duration // From the start of the request.
		status             int
	}{
		"leader loads":    {nil, creationTime + time.Second, creationTime + time.Second, http.StatusOK},
		"leader is stuck": {nil, time.Hour, writeTimeout, http.StatusInternalServerError},
		"creation fails":  {errors.New("too few brokers"), 0, creationTime, http.StatusInternalServerError},
	} {
		synctest.Test(t, func(t *testing.T) {
			start, image, values := time.Now(), metadata.Empty(""), config.New(nil)
			s := NewService(registryapi.Options{
				NodeID: 1, Clock: clock.Real(), Logger: slog.New(slog.DiscardHandler),
				Config: func() *config.Values { return values }, Image: func() *metadata.Image { return image },
				ConfirmMetadata: func() bool { return true },
				CreateTopic: func(context.Context) error {
					time.Sleep(creationTime)
					if c.creationErr == nil {
						image = withTopic
					}
					return c.creationErr
				},
				Forward: func(context.Context, int32, *registryspec.Request) (*registryspec.Response, error) {
					if time.Since(start) < c.loadedAt {
						return errorResponse(retriableError(codeNoLeader, "loading")), nil
					}
					return &registryspec.Response{Status: http.StatusOK, Body: []byte(`{"id":1}`)}, nil
				},
			})
			s.Start()
			defer s.Close()
			resp := send(s, http.MethodPost, "/subjects/s/versions", `{"schema":"\"int\""}`)
			require.Equal(t, c.status, resp.Status, "%s: %s", name, resp.Body)
			require.WithinDuration(t, start.Add(c.duration), time.Now(), maxRetryBackoff, name)
		})
	}
}
