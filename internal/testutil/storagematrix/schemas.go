package storagematrix

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/kclient"
	"minikafka/internal/spec/registryspec"
)

// schemaOf returns the only schema of a subject.
func schemaOf(subject string) string {
	return fmt.Sprintf(`{"type":"fixed","name":"F","doc":%q,"size":1}`, subject)
}

// callRegistry returns the registry's response if its status is 200 or 404.
func callRegistry(ctx context.Context, client *kgo.Client, req *registryspec.Request) (*registryspec.Response, error) {
	described, err := kclient.NewRegistryCall(req).RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}
	resp, err := kclient.ParseRegistryResponse(described)
	if err == nil && resp.Status != http.StatusOK && resp.Status != http.StatusNotFound {
		return nil, fmt.Errorf("%s %s: %s", req.Method, req.URI, resp.Body)
	}
	return resp, err
}

// registerSchema returns the ID of schemaOf(subject).
func registerSchema(ctx context.Context, client *kgo.Client, subject string) (int32, error) {
	resp, err := callRegistry(ctx, client, &registryspec.Request{
		Method: http.MethodPost, URI: "/subjects/" + subject + "/versions",
		Body: fmt.Appendf(nil, `{"schema":%q}`, schemaOf(subject)),
	})
	if err != nil {
		return 0, err
	}
	var registered struct{ ID int32 }
	err = json.Unmarshal(resp.Body, &registered)
	return registered.ID, err
}

// findLostSchemas is a coordinatorCheck. It also registers a schema, which must not get an acknowledged ID even if
// that ID's schema is lost.
func (s *scenario) findLostSchemas(ctx context.Context, client *kgo.Client) (lost []string, err error) {
	subject := fmt.Sprint("new-", len(s.schemas))
	newID, err := registerSchema(ctx, client, subject)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(s.schemas)) {
		id := s.schemas[name]
		if id == newID {
			return nil, fmt.Errorf("%w: the schema ID %d was issued twice", errWrongData, id)
		}
		resp, err := callRegistry(ctx, client, &registryspec.Request{
			Method: http.MethodGet, URI: fmt.Sprint("/schemas/ids/", id, "/schema"),
		})
		var schema struct{ Doc string }
		if err != nil && strings.Contains(err.Error(), "may have been lost") {
			lost = append(lost, "schema "+name)
		} else if err != nil {
			return nil, err
		} else if resp.Status == http.StatusNotFound { // Only a loss of the metadata too can cause that.
			lost = append(lost, "schema "+name)
		} else if json.Unmarshal(resp.Body, &schema) != nil || schema.Doc != name {
			return nil, fmt.Errorf("%w: the schema ID %d of %s stands for %s", errWrongData, id, name, resp.Body)
		}
	}
	s.schemas[subject] = newID
	return lost, nil
}
