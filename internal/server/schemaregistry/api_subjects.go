package schemaregistry

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/coordinator"
	"minikafka/internal/spec/registryspec"
)

// versionResponse describes a version.
type versionResponse struct {
	Subject string `json:"subject,omitempty"`
	Version int32  `json:"version"`
	ID      int32  `json:"id"`
	schemaBody
	Deleted bool `json:"deleted,omitempty"`
}

func (c *call) renderVersion(ctx context.Context, v *version) (versionResponse, error) {
	body, err := c.render(ctx, v)
	return versionResponse{v.subject, v.number, v.id, body, v.deleted}, err
}

// describeVersion returns the response for a version that the caller may read.
func (c *call) describeVersion(ctx context.Context, v *version) (any, error) {
	c.cacheable = &registryspec.Cacheable{Context: contextOf(v.subject), ID: v.id, Subject: v.subject}
	return c.renderVersion(ctx, v)
}

// deletedFilter returns the predicate of the parameters "deleted" and "deletedOnly".
func (c *call) deletedFilter() func(isDeleted bool) bool {
	include := c.flag("deleted")
	only := c.flag("deletedOnly")
	return func(isDeleted bool) bool {
		if isDeleted {
			return include || only
		}
		return !only
	}
}

func (c *call) listSubjects(ctx context.Context) (any, error) {
	var subjects []string
	prefix := c.subjectParameter("subjectPrefix")
	isSelected := c.deletedFilter()
	err := c.read(ctx, func(m *Machine) error {
		for subject, versions := range m.subjects {
			if hasSubjectPrefix(subject, prefix) && isSelected(latestVersion(versions, false) == nil) {
				subjects = append(subjects, subject)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	subjects = slices.DeleteFunc(subjects, func(subject string) bool { return !c.mayRead(subject) })
	slices.Sort(subjects)
	return paginate(c, subjects)
}

// readVersions authorizes the request and returns the selected versions of its subject, at least one.
func (c *call) readVersions(ctx context.Context) ([]*version, error) {
	if err := c.authorizeSubject(ctx, kmsg.ACLOperationDescribe); err != nil {
		return nil, err
	}
	var versions []*version
	subject := c.subject
	includeDeleted := c.flag("deleted") || c.flag("deletedOnly")
	err := c.read(ctx, func(m *Machine) error {
		versions = filterVersions(m.subjects[subject], includeDeleted)
		if len(versions) == 0 {
			return subjectNotFound(subject)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return versions, nil
}

func (c *call) listVersions(ctx context.Context) (any, error) {
	versions, err := c.readVersions(ctx)
	if err != nil {
		return nil, err
	}
	isSelected := c.deletedFilter()
	return paginate(c, versionNumbers(slices.DeleteFunc(versions, func(v *version) bool {
		return !isSelected(v.deleted)
	})))
}

func versionNumbers(versions []*version) []int32 {
	numbers := make([]int32, len(versions))
	for i, v := range versions {
		numbers[i] = v.number
	}
	return numbers
}

// getVersionByMetadata returns the newest version whose metadata has each pair of the parameters "key" and "value".
func (c *call) getVersionByMetadata(ctx context.Context) (any, error) {
	versions, err := c.readVersions(ctx)
	if err != nil {
		return nil, err
	}
	keys := c.query["key"]
	values := c.query["value"]
	if len(keys) != len(values) {
		return nil, newError(codeBadRequest, "Each parameter key needs one parameter value.")
	}
	for _, v := range slices.Backward(versions) {
		properties := v.schema.properties()
		if slices.EqualFunc(keys, values, func(key, value string) bool { return properties[key] == value }) {
			return c.describeVersion(ctx, v)
		}
	}
	return nil, newError(codeSchemaNotFound, "Schema not found")
}

// readVersion returns a version of the authorized subject.
func (c *call) readVersion(ctx context.Context, number int32) (*version, error) {
	var v *version
	key := versionKey{c.subject, number}
	includeDeleted := c.flag("deleted")
	err := c.read(ctx, func(m *Machine) (err error) {
		v, err = m.findVersion(key, includeDeleted)
		return err
	})
	if err != nil {
		return nil, err
	}
	return v, nil
}

// readRequestedVersion authorizes the request and returns the version in its path. A caller who may not read
// the subject may still read a version that a readable schema references.
func (c *call) readRequestedVersion(ctx context.Context) (*version, error) {
	if !c.mayRead(c.subject) {
		var referenced *version
		key := versionKey{c.subject, c.number}
		includeDeleted := c.flag("deleted")
		err := c.read(ctx, func(m *Machine) error {
			v, _ := m.findVersion(key, includeDeleted) // A caller without the ACL must not learn why it is absent.
			if v != nil && m.findReadableSubject([]*version{v}, c.mayRead) != "" {
				referenced = v
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		if referenced != nil {
			return referenced, nil
		}
	}
	if err := c.authorizeSubject(ctx, kmsg.ACLOperationDescribe); err != nil {
		return nil, err
	}
	return c.readVersion(ctx, c.number)
}

func (c *call) getVersion(ctx context.Context) (any, error) {
	v, err := c.readRequestedVersion(ctx)
	if err != nil {
		return nil, err
	}
	return c.describeVersion(ctx, v)
}

func (c *call) getVersionText(ctx context.Context) (any, error) {
	v, err := c.readRequestedVersion(ctx)
	if err != nil {
		return nil, err
	}
	body, err := c.render(ctx, v)
	return []byte(body.Text), err
}

func (c *call) listReferrers(ctx context.Context) (any, error) {
	if err := c.authorizeSubject(ctx, kmsg.ACLOperationDescribe); err != nil {
		return nil, err
	}
	var referrers []*version
	key := versionKey{c.subject, c.number}
	includeDeleted := c.flag("deleted")
	err := c.read(ctx, func(m *Machine) error {
		v, err := m.findVersion(key, includeDeleted || key.number != latestNumber)
		if err == nil {
			referrers = filterVersions(m.referrers[v.versionKey], includeDeleted)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	var ids []int32
	for _, v := range referrers {
		if c.mayRead(v.subject) {
			ids = append(ids, v.id)
		}
	}
	slices.Sort(ids)
	return paginate(c, slices.Compact(ids))
}

func (c *call) deleteSubject(ctx context.Context) (any, error) {
	if err := c.authorizeSubject(ctx, kmsg.ACLOperationDelete); err != nil {
		return nil, err
	}
	var deleted []*version
	subject := c.subject
	permanent := c.flag("permanent")
	err := c.update(ctx, 0, func(m *Machine) (records []coordinator.Record, err error) {
		deleted, records, err = m.deleteSubject(subject, permanent)
		return records, err
	})
	if err != nil {
		return nil, err
	}
	c.audit("Deleted schema subject", "subject", subject, "permanent", permanent)
	return versionNumbers(deleted), nil
}

func (c *call) deleteVersion(ctx context.Context) (any, error) {
	if err := c.authorizeSubject(ctx, kmsg.ACLOperationDelete); err != nil {
		return nil, err
	}
	var number int32
	key := versionKey{c.subject, c.number}
	permanent := c.flag("permanent")
	err := c.update(ctx, 0, func(m *Machine) (records []coordinator.Record, err error) {
		number, records, err = m.deleteVersion(key, permanent)
		return records, err
	})
	if err != nil {
		return nil, err
	}
	c.audit("Deleted schema version", "subject", key.subject, "version", number, "permanent", permanent)
	return number, nil
}
