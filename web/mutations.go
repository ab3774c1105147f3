package web

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
)

// maxRequestBodyBytes is the size limit of a JSON request body.
const maxRequestBodyBytes = 1 << 20

// mutationRoutes returns the API handlers that modify the cluster, by URL pattern.
// Options.AuthorizeWrite controls anonymous access to them.
func (c *Console) mutationRoutes() map[string]handlerFunc {
	return map[string]handlerFunc{
		"POST /api/v1/topics":                  handleCreateTopic,
		"DELETE /api/v1/topics/{topic}":        handleDeleteTopic,
		"POST /api/v1/topics/{topic}/messages": handleProduce,
		"POST /api/v1/groups/{group}/reset":    handleResetOffsets,
		"POST /api/v1/users":                   c.handleUpsertUser,
		"DELETE /api/v1/users/{user}":          handleDeleteUser,
		"POST /api/v1/acls":                    handleCreateACL,
		"DELETE /api/v1/acls":                  handleDeleteACL,
		"POST /api/v1/quotas":                  handleAlterQuota,
	}
}

// requireWriteAccess wraps handle to reject read-only callers with status 403.
func requireWriteAccess(handle handlerFunc) handlerFunc {
	return func(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
		if c.readOnlyErr != nil {
			return nil, &httpError{http.StatusForbidden, c.readOnlyErr.Error()}
		}
		return handle(ctx, c, r)
	}
}

// decodeJSONBody decodes the request body into dst. Requiring application/json prevents CSRF: a
// cross-origin page cannot send that content type without a CORS preflight.
func decodeJSONBody(r *http.Request, dst any) error {
	if mediaType, _, _ := strings.Cut(r.Header.Get("Content-Type"), ";"); mediaType != "application/json" {
		return httpErrorf(http.StatusUnsupportedMediaType, "Content-Type must be application/json")
	}
	d := json.NewDecoder(http.MaxBytesReader(nil, r.Body, maxRequestBodyBytes))
	d.DisallowUnknownFields()
	if err := d.Decode(dst); err != nil {
		return httpErrorf(http.StatusBadRequest, "invalid request body: %v", err)
	}
	return nil
}

type topicSpec struct {
	Name string `json:"name"`
	// Partitions is the partition count, or 0 to use the broker's num.partitions.
	Partitions int32 `json:"partitions"`
	// ReplicationFactor is the replica count, or 0 to use the broker's default.replication.factor.
	ReplicationFactor int16              `json:"replicationFactor"`
	Configs           map[string]*string `json:"configs"`
}

func handleCreateTopic(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	var t topicSpec
	if err := decodeJSONBody(r, &t); err != nil {
		return nil, err
	}
	if t.Partitions == 0 {
		t.Partitions = -1
	}
	if t.ReplicationFactor == 0 {
		t.ReplicationFactor = -1
	}
	created, err := c.CreateTopic(ctx, t.Partitions, t.ReplicationFactor, t.Configs, t.Name)
	if err != nil {
		return nil, admin.MutationError(err, created.ErrMessage)
	}
	return topicSpec{t.Name, created.NumPartitions, created.ReplicationFactor, t.Configs}, nil
}

type resourceNameResponse struct {
	Name string `json:"name"`
}

func handleDeleteTopic(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	t, err := c.FindTopic(ctx, r.PathValue("topic"))
	if err != nil {
		return nil, err
	}
	deleted, err := c.DeleteTopic(ctx, t.Topic)
	return resourceNameResponse{t.Topic}, admin.MutationError(err, deleted.ErrMessage)
}

type produceRequest struct {
	Key     *string           `json:"key"`   // Key is nil for a record without a key.
	Value   *string           `json:"value"` // Value is nil for a tombstone.
	Headers map[string]string `json:"headers"`
}

type produceResponse struct {
	Partition int32 `json:"partition"`
	Offset    int64 `json:"offset"`
}

// handleProduce produces one record, partitioned by key like the Java producer.
func handleProduce(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	t, err := c.FindTopic(ctx, r.PathValue("topic"))
	if err != nil {
		return nil, err
	}
	var m produceRequest
	if err := decodeJSONBody(r, &m); err != nil {
		return nil, err
	}
	record := &kgo.Record{Topic: t.Topic, Key: nullableBytes(m.Key), Value: nullableBytes(m.Value)}
	for name, value := range m.Headers {
		record.Headers = append(record.Headers, kgo.RecordHeader{Key: name, Value: []byte(value)})
	}
	slices.SortFunc(record.Headers, func(a, b kgo.RecordHeader) int { return strings.Compare(a.Key, b.Key) })
	if err := c.raw.ProduceSync(ctx, record).FirstErr(); err != nil {
		return nil, admin.MutationError(err, "")
	}
	return produceResponse{record.Partition, record.Offset}, nil
}

func nullableBytes(s *string) []byte {
	if s == nil {
		return nil
	}
	return []byte(*s)
}

type resetOffsetsResponse struct {
	Offsets []admin.OffsetChange `json:"offsets"`
	Done    bool                 `json:"done"`
}

func handleResetOffsets(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	var reset admin.OffsetReset
	if err := decodeJSONBody(r, &reset); err != nil {
		return nil, err
	}
	changes, err := c.ResetGroupOffsets(ctx, r.PathValue("group"), reset)
	return resetOffsetsResponse{changes, !reset.DryRun}, err
}
