package schemaregistry

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/lib/humanize"
	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/spec/registryspec"
	"minikafka/internal/spec/topics"
)

// apiVersion is the version of Confluent Schema Registry whose API this package implements.
const apiVersion = "8.0.0"

// foundSchema is the result of a lookup by ID or GUID.
type foundSchema struct {
	version *version   // The version that determines the schema.
	all     []*version // All versions with that ID or GUID, if requested.
	// readableBy is a subject that makes the schema readable for the caller.
	readableBy string
}

// readSchema returns the schema of the versions that find selects, if the caller may read one of them.
func (c *call) readSchema(ctx context.Context, needsAll bool, find func(*Machine) []*version) (*foundSchema, error) {
	found := new(foundSchema)
	l := c.leadership
	err := c.read(ctx, func(m *Machine) error {
		versions := find(m)
		if len(versions) == 0 {
			return c.schemaNotFound(l, m)
		}
		found.version, found.readableBy = versions[0], m.findReadableSubject(versions, c.mayRead)
		if needsAll {
			found.all = slices.Clone(versions)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if found.readableBy == "" {
		// This audits the denial. The response must not name the subject.
		_ = c.authorize(kmsg.ACLOperationDescribe, found.version.subject)
		return nil, newError(codeForbidden,
			"%s is denied access to the schema, which needs the ACL DESCRIBE on the topic of one of its subjects.",
			c.client.Principal)
	}
	return found, nil
}

// schemaNotFound returns 404 only if the schema cannot exist. A consumer gives up on a record after that status.
func (c *call) schemaNotFound(l *leadership, m *Machine) error {
	key := contextID{contextOf(c.subjectParameter("subject")), c.id}
	space := m.contexts[key.context]
	mayBeNew := c.guid != "" || space == nil || c.id > space.highest
	if err := m.checkReadable(); err != nil {
		return newError(codeStorage, "The schema is unknown, and the registry %v.", err)
	}
	if l != nil && l.mirror.State.IsCopy() && mayBeNew {
		return newError(codeStorage, "The schema is not in the topic %s, but mirror %s may not have copied it yet.",
			topics.Schemas, l.mirror.Mirror)
	}
	mayLackID := c.guid == "" && m.mayBeMissing(key)
	mayLackGUID := c.guid != "" && m.requiredClaim().Floor > 0
	if mayLackID || mayLackGUID {
		return newError(codeStorage, "Schema %s may have been lost, or not copied from another cluster. %s",
			cmp.Or(c.guid, strconv.Itoa(int(c.id))), recoveryAdvice(l != nil))
	}
	if c.guid != "" {
		return newError(codeSchemaNotFound, "Schema %s not found", c.guid)
	}
	return newError(codeSchemaNotFound, "Schema %d not found", c.id)
}

func (c *call) readID(ctx context.Context, needsAll bool) (*foundSchema, error) {
	subject := c.subjectParameter("subject")
	return c.readSchema(ctx, needsAll, func(m *Machine) []*version { return m.findID(subject, c.id) })
}

func (c *call) getSchemaByID(ctx context.Context) (any, error) {
	found, err := c.readID(ctx, false)
	if err != nil {
		return nil, err
	}
	c.cacheable = &registryspec.Cacheable{
		Context: contextOf(found.version.subject), ID: c.id, Subject: found.readableBy,
	}
	return c.render(ctx, found.version)
}

func (c *call) getSchemaTextByID(ctx context.Context) (any, error) {
	found, err := c.readID(ctx, false)
	if err != nil {
		return nil, err
	}
	body, err := c.render(ctx, found.version)
	return []byte(body.Text), err
}

func (c *call) getSchemaByGUID(ctx context.Context) (any, error) {
	found, err := c.readSchema(ctx, false, func(m *Machine) []*version { return m.byGUID[c.guid] })
	if err != nil {
		return nil, err
	}
	return c.render(ctx, found.version)
}

// listIDsOfGUID lists the IDs that a schema has in the contexts in which the caller may read it.
func (c *call) listIDsOfGUID(ctx context.Context) (any, error) {
	type entry struct {
		Context string `json:"context"`
		ID      int32  `json:"id"`
	}
	found, err := c.readSchema(ctx, true, func(m *Machine) []*version { return m.byGUID[c.guid] })
	if hasCode(err, codeSchemaNotFound) {
		return []entry{}, nil
	} else if err != nil {
		return nil, err
	}
	var entries []entry
	for _, v := range found.all {
		if c.mayRead(v.subject) {
			entries = append(entries, entry{cmp.Or(contextOf(v.subject), "."), v.id})
		}
	}
	slices.SortFunc(entries, func(a, b entry) int {
		return cmp.Or(cmp.Compare(a.Context, b.Context), cmp.Compare(a.ID, b.ID))
	})
	return paginate(c, slices.Compact(entries))
}

func compareVersions(a, b *version) int {
	return cmp.Or(cmp.Compare(a.subject, b.subject), cmp.Compare(a.number, b.number))
}

// readableVersions sorts the versions, and removes those that the caller may not read or has not selected.
func (c *call) readableVersions(versions []*version) []*version {
	isSelected := c.deletedFilter()
	versions = slices.DeleteFunc(versions, func(v *version) bool {
		return !isSelected(v.deleted) || !c.mayRead(v.subject)
	})
	slices.SortFunc(versions, compareVersions)
	return versions
}

func (c *call) listSubjectsOfID(ctx context.Context) (any, error) {
	found, err := c.readID(ctx, true)
	if err != nil {
		return nil, err
	}
	var subjects []string
	for _, v := range c.readableVersions(found.all) {
		subjects = append(subjects, v.subject)
	}
	return paginate(c, slices.Compact(subjects))
}

func (c *call) listVersionsOfID(ctx context.Context) (any, error) {
	found, err := c.readID(ctx, true)
	if err != nil {
		return nil, err
	}
	type entry struct {
		Subject string `json:"subject"`
		Version int32  `json:"version"`
	}
	var entries []entry
	for _, v := range c.readableVersions(found.all) {
		entries = append(entries, entry{v.subject, v.number})
	}
	return paginate(c, entries)
}

func (c *call) listSchemas(ctx context.Context) (any, error) {
	var versions []*version
	prefix := c.subjectParameter("subjectPrefix")
	latestOnly := c.flag("latestOnly")
	includeDeleted := c.flag("deleted") || c.flag("deletedOnly")
	err := c.read(ctx, func(m *Machine) error {
		for subject, all := range m.subjects {
			switch latest := latestVersion(all, includeDeleted); {
			case latest == nil || !hasSubjectPrefix(subject, prefix):
			case latestOnly:
				versions = append(versions, latest)
			default:
				versions = append(versions, all...)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if ruleType := c.query.Get("ruleType"); ruleType != "" {
		versions = slices.DeleteFunc(versions, func(v *version) bool { return !hasRule(v.schema.RuleSet, ruleType) })
	}
	page, err := paginate(c, c.readableVersions(versions))
	if err != nil {
		return nil, err
	}
	return c.encodeVersions(ctx, page)
}

// hasRule reports whether a rule set has a rule of the given type.
func hasRule(ruleSet json.RawMessage, ruleType string) bool {
	type rule struct{ Type string }
	var set struct{ MigrationRules, DomainRules, EncodingRules []rule }
	_ = json.Unmarshal(ruleSet, &set) // Most schemas have none.
	return slices.Contains(slices.Concat(set.MigrationRules, set.DomainRules, set.EncodingRules), rule{ruleType})
}

// encodeVersions returns a JSON array. It fails instead of truncating a list that is too large.
func (c *call) encodeVersions(ctx context.Context, versions []*version) ([]byte, error) {
	const entryOverhead = 128
	s := c.service
	size := 0
	entries := []versionResponse{}
	for _, v := range versions {
		entry, err := c.renderVersion(ctx, v)
		if err != nil {
			return nil, err
		}
		size += entryOverhead + len(v.subject) + len(entry.Text) + len(v.schema.references) +
			len(entry.Metadata) + len(entry.RuleSet)
		entries = append(entries, entry)
		if size > s.limits.list && len(entries) > 1 {
			return nil, newError(codeTooLarge, "The list of %d schemas exceeds %s. Request it with offset and limit.",
				len(versions), humanize.Bytes(int64(s.limits.list)))
		}
	}
	return marshal(entries), nil
}

// listContexts lists the default context, and those in which the caller may read a subject.
func (c *call) listContexts(ctx context.Context) (any, error) {
	var subjects []string
	err := c.read(ctx, func(m *Machine) error {
		for subject := range m.subjects {
			if contextOf(subject) != "" {
				subjects = append(subjects, subject)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	contexts := []string{"."}
	for _, subject := range subjects {
		if c.mayRead(subject) {
			contexts = append(contexts, contextOf(subject))
		}
	}
	prefix := c.query.Get("contextPrefix")
	contexts = slices.DeleteFunc(contexts, func(name string) bool { return !strings.HasPrefix(name, prefix) })
	slices.Sort(contexts)
	return paginate(c, slices.Compact(contexts))
}

// deleteContext succeeds if a context is empty. It has nothing to remove, because only versions make a context exist.
func (c *call) deleteContext(ctx context.Context) (any, error) {
	if err := c.authorize(kmsg.ACLOperationAlterConfigs, globalScope); err != nil {
		return nil, err
	}
	name := c.context
	return struct{}{}, c.read(ctx, func(m *Machine) error {
		if space := m.contexts[name]; space != nil && len(space.versions) > 0 {
			return newError(codeContextNotEmpty, "The context '%s' is not empty; delete its subjects permanently.",
				cmp.Or(name, "."))
		}
		return nil
	})
}

func (*call) listTypes(context.Context) (any, error) {
	return []schemaformat.Type{schemaformat.JSON, schemaformat.Protobuf, schemaformat.Avro}, nil
}

func (*call) getRoot(context.Context) (any, error) { return struct{}{}, nil }

func (c *call) getClusterID(context.Context) (any, error) {
	clusters := map[string]string{
		"kafka-cluster": c.service.o.Image().ClusterID, "schema-registry-cluster": foreignGroup,
	}
	return map[string]any{"scope": map[string]any{"path": []string{}, "clusters": clusters}}, nil
}

func (*call) getAPIVersion(context.Context) (any, error) {
	return map[string]string{"version": apiVersion, "commitId": "minikafka"}, nil
}
