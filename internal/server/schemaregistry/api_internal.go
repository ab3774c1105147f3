package schemaregistry

import (
	"context"
	"net/http"

	"minikafka/config"
	"minikafka/internal/server/coordinator"
	"minikafka/internal/spec/registryspec"
)

// The methods of the requests that brokers send on their own behalf.
const (
	methodForeignGroup   = "FOREIGN-GROUP"
	methodDeleteSubjects = "DELETE-SUBJECTS"
	methodSchemaSet      = "SCHEMA-SET"
)

// describeForeignGroup runs on the coordinator of foreignGroup, and responds with whether it has members.
func (c *call) describeForeignGroup(ctx context.Context) (any, error) {
	return c.service.o.HasMembers(ctx, foreignGroup)
}

// DeleteSubjects soft-deletes all subjects, and deletes all configs and modes. Schema IDs remain valid,
// because serializers cache them. The leader must have the test API enabled.
func (s *Service) DeleteSubjects(ctx context.Context) error {
	c, err := s.newCall(&registryspec.Request{Method: methodDeleteSubjects, URI: "/"})
	if err != nil {
		return err
	}
	if resp := s.attemptUntilDone(ctx, c); resp.Status != http.StatusOK {
		return responseError(resp)
	}
	return nil
}

func (c *call) deleteAllSubjects(ctx context.Context) (any, error) {
	if o := &c.service.o; !o.HasTestKit {
		return nil, newError(codeForbidden, "%s is false on broker %d.", config.HTTPTestAPIEnable.Name(), o.NodeID)
	}
	return struct{}{}, c.update(ctx, 0, func(m *Machine) ([]coordinator.Record, error) {
		return m.softResetRecords(), nil
	})
}
