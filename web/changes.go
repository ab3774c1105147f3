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

// maxBody is the largest request to change something.
const maxBody = 1 << 20

// changes is the table of what changes the cluster; Options.Change says who may.
func (c *Console) changes() map[string]answer {
	return map[string]answer{
		"POST /api/v1/topics":                  createTopic,
		"DELETE /api/v1/topics/{topic}":        deleteTopic,
		"POST /api/v1/topics/{topic}/messages": produce,
		"POST /api/v1/groups/{group}/reset":    resetGroup,
		"POST /api/v1/users":                   c.putUser,
		"DELETE /api/v1/users/{user}":          deleteUser,
		"POST /api/v1/acls":                    createRule,
		"DELETE /api/v1/acls":                  deleteRule,
		"POST /api/v1/quotas":                  changeQuota,
	}
}

// changing lets a change through for those who may.
func changing(do answer) answer {
	return func(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
		if c.fixed != nil {
			return nil, &problem{http.StatusForbidden, c.fixed.Error()}
		}
		return do(ctx, c, r)
	}
}

// body reads a request's JSON. Pages of other origins cannot send this type without being asked about.
func body(r *http.Request, into any) error {
	if kind, _, _ := strings.Cut(r.Header.Get("Content-Type"), ";"); kind != "application/json" {
		return problemf(http.StatusUnsupportedMediaType, "Content-Type has to be application/json")
	}
	d := json.NewDecoder(http.MaxBytesReader(nil, r.Body, maxBody))
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		return problemf(http.StatusBadRequest, "the request's JSON: %v", err)
	}
	return nil
}

type newTopicView struct {
	Name       string             `json:"name"`
	Partitions int32              `json:"partitions"` // 0: num.partitions
	Replicas   int16              `json:"replicas"`   // 0: default.replication.factor
	Configs    map[string]*string `json:"configs"`
}

func createTopic(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	var t newTopicView
	if err := body(r, &t); err != nil {
		return nil, err
	}
	if t.Partitions == 0 {
		t.Partitions = -1
	}
	if t.Replicas == 0 {
		t.Replicas = -1
	}
	made, err := c.CreateTopic(ctx, t.Partitions, t.Replicas, t.Configs, t.Name)
	if err != nil {
		return nil, admin.MutationError(err, made.ErrMessage)
	}
	return newTopicView{t.Name, made.NumPartitions, made.ReplicationFactor, t.Configs}, nil
}

type named struct {
	Name string `json:"name"`
}

func deleteTopic(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	t, err := c.FindTopic(ctx, r.PathValue("topic"))
	if err != nil {
		return nil, err
	}
	gone, err := c.DeleteTopic(ctx, t.Topic)
	return named{t.Topic}, admin.MutationError(err, gone.ErrMessage)
}

type newMessage struct {
	Key     *string           `json:"key"`   // null: none
	Value   *string           `json:"value"` // null: a tombstone
	Headers map[string]string `json:"headers"`
}

type produced struct {
	Partition int32 `json:"partition"`
	Offset    int64 `json:"offset"`
}

// produce writes one record. Its key chooses the partition, as with Java's producer.
func produce(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	t, err := c.FindTopic(ctx, r.PathValue("topic"))
	if err != nil {
		return nil, err
	}
	var m newMessage
	if err := body(r, &m); err != nil {
		return nil, err
	}
	record := &kgo.Record{Topic: t.Topic, Key: bytesOf(m.Key), Value: bytesOf(m.Value)}
	for name, value := range m.Headers {
		record.Headers = append(record.Headers, kgo.RecordHeader{Key: name, Value: []byte(value)})
	}
	slices.SortFunc(record.Headers, func(a, b kgo.RecordHeader) int { return strings.Compare(a.Key, b.Key) })
	if err := c.raw.ProduceSync(ctx, record).FirstErr(); err != nil {
		return nil, admin.MutationError(err, "")
	}
	return produced{record.Partition, record.Offset}, nil
}

func bytesOf(s *string) []byte {
	if s == nil {
		return nil
	}
	return []byte(*s)
}

type resetDone struct {
	Offsets []admin.Move `json:"offsets"`
	Done    bool         `json:"done"`
}

func resetGroup(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	var reset admin.Reset
	if err := body(r, &reset); err != nil {
		return nil, err
	}
	moves, err := c.ResetGroup(ctx, r.PathValue("group"), reset)
	return resetDone{moves, !reset.DryRun}, err
}
