package schemaregistry

import (
	"context"
	"encoding/json"
	"net/http"

	"minikafka/config"
	"minikafka/internal/server/coordinator"
	"minikafka/internal/spec/registryspec"
)

// The methods of the requests that brokers send on their own behalf.
const (
	methodForeignGroup   = "FOREIGN-GROUP"
	methodExport         = "EXPORT"
	methodReplace        = "REPLACE"
	methodDeleteSubjects = "DELETE-SUBJECTS"
)

// describeForeignGroup runs on the coordinator of foreignGroup, and responds with whether it has members.
func (c *call) describeForeignGroup(ctx context.Context) (any, error) {
	return c.service.o.HasMembers(ctx, foreignGroup)
}

// Export returns the versions, configs and modes, for a snapshot of the test API.
func (s *Service) Export(ctx context.Context) (state []byte, err error) {
	return s.serveInternal(ctx, methodExport, nil)
}

// Replace deletes all versions, configs and modes, and recreates those in state, which is nil or a result of
// Export on this broker. The deleted IDs are not issued again. The leader must have the test API enabled.
func (s *Service) Replace(ctx context.Context, state []byte) error {
	defer s.ids.clear()
	_, err := s.serveInternal(ctx, methodReplace, state)
	return err
}

// DeleteSubjects soft-deletes all subjects, and deletes all configs and modes. Schema IDs remain valid,
// because serializers cache them. The leader must have the test API enabled.
func (s *Service) DeleteSubjects(ctx context.Context) error {
	_, err := s.serveInternal(ctx, methodDeleteSubjects, nil)
	return err
}

func (s *Service) serveInternal(ctx context.Context, method string, body []byte) ([]byte, error) {
	c, err := s.newCall(&registryspec.Request{Method: method, URI: "/"})
	if err != nil {
		return nil, err
	}
	c.request.Body = body // It is not subject to the limit for clients.
	resp := s.attemptUntilDone(ctx, c)
	if resp.Status != http.StatusOK {
		return nil, responseError(resp)
	}
	return resp.Body, nil
}

func (c *call) checkTestAPI() error {
	if !c.service.o.HasTestKit {
		return newError(codeForbidden, "%s is false on broker %d.", config.HTTPTestAPIEnable.Name(), c.service.o.NodeID)
	}
	return nil
}

func (c *call) exportState(ctx context.Context) (any, error) {
	if err := c.checkTestAPI(); err != nil {
		return nil, err
	}
	var records []coordinator.Record
	if err := c.read(ctx, func(m *Machine) error { records = m.exportRecords(); return nil }); err != nil {
		return nil, err
	}
	return records, nil
}

func (c *call) replaceState(ctx context.Context) (any, error) {
	if err := c.checkTestAPI(); err != nil {
		return nil, err
	}
	var records []coordinator.Record
	if len(c.request.Body) > 0 {
		if err := json.Unmarshal(c.request.Body, &records); err != nil {
			return nil, err
		}
	}
	return struct{}{}, c.update(ctx, 0, func(m *Machine) ([]coordinator.Record, error) {
		return append(m.resetRecords(), records...), nil
	})
}

func (c *call) deleteAllSubjects(ctx context.Context) (any, error) {
	if err := c.checkTestAPI(); err != nil {
		return nil, err
	}
	return struct{}{}, c.update(ctx, 0, func(m *Machine) ([]coordinator.Record, error) {
		return m.softResetRecords(), nil
	})
}
