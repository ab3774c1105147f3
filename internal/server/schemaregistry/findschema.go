package schemaregistry

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"minikafka/internal/server/registryapi"
	"minikafka/internal/spec/registryspec"
)

// FindSchema returns a parsed schema and its ID for the test kit. It applies no ACLs, and works only on
// the registry's leader. The error matches registryapi.ErrNoSchema if the schema is missing or cannot be
// parsed. After any other error, a retry can succeed.
func (s *Service) FindSchema(ctx context.Context, q registryapi.SchemaQuery) (int, registryapi.Schema, error) {
	l, isLoaded := s.shards.ForPartition(0)
	if !isLoaded {
		return 0, nil, fmt.Errorf("broker %d has not loaded the schema registry", s.o.NodeID)
	}
	c := &call{service: s, leadership: l}
	var found *version
	err := c.read(ctx, func(m *Machine) error {
		found = m.findQueried(q)
		return nil
	})
	if err != nil {
		return 0, nil, err
	}
	if found == nil {
		return 0, nil, registryapi.ErrNoSchema
	}

	parsed, err := c.parseStored(ctx, found)
	switch {
	case isUnparsable(err):
		return 0, nil, fmt.Errorf("%w: %w", registryapi.ErrNoSchema, err)
	case err != nil:
		return 0, nil, err
	}
	return int(found.id), parsed.WithRules(found.schema.RuleSet), nil
}

// findQueried returns a version with the schema that q selects, or nil.
func (m *Machine) findQueried(q registryapi.SchemaQuery) *version {
	subject := qualify("", q.Subject)
	var versions []*version
	switch {
	case q.GUID != "":
		versions = m.byGUID[q.GUID]
	case q.ID != 0:
		versions = m.findID(subject, int32(q.ID))
		hasClaim := func(v *version) bool {
			_, name := splitSubject(v.subject)
			return max(registryspec.ClaimOf(name, q.Subject), registryspec.ClaimOf(name, q.OriginSubject)) >= q.MinClaim
		}
		if !slices.ContainsFunc(versions, hasClaim) {
			return nil
		}
	default:
		// A reset soft-deletes all subjects, and a running serializer does not register its schema again.
		all := m.subjects[m.resolveAlias(subject)]
		return cmp.Or(latestVersion(all, false /* includeDeleted */), latestVersion(all, true /* includeDeleted */))
	}
	if len(versions) == 0 {
		return nil
	}
	return versions[0]
}
