package schemaregistry

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/server/coordinator"
	"minikafka/internal/spec/registryspec"
)

// This file handles the requests that carry a schema: registration, lookup and the compatibility test.

const (
	// maxAnnotationBytes limits the metadata and the rule set of a schema, each.
	maxAnnotationBytes = 64 << 10
	// maxUnprivilegedID is the highest ID that can be imported without AlterConfigs on the cluster.
	maxUnprivilegedID = 1 << 30
	guidLength        = 36
)

// schemaRequest is the body of those requests.
type schemaRequest struct {
	schemaBody
	ID      *int32 `json:"id"`
	Version int32  `json:"version"`
	// visible, if not nil, lists the only versions of the subject that the request may match.
	visible []*version
}

// candidate is a requested schema, prepared against one state of its subject.
type candidate struct {
	request *schemaRequest
	basis   *basis
	// schema has the text to store, and the metadata and rules that the request has or inherits.
	schema *schema
	parsed *schemaformat.Schema
	// strictErr is the reason why the schema is invalid as a new one. It may still equal a stored one.
	strictErr error
	normalize bool
}

func (c *call) decodeSchemaRequest() (*schemaRequest, error) {
	r := new(schemaRequest)
	if err := c.decodeBody(r); err != nil {
		return nil, err
	}
	r.GUID = strings.ToLower(r.GUID)
	if len(r.GUID) != guidLength {
		r.GUID = ""
	}
	if c.route.api != apiRegister {
		r.ID = nil
		r.Version = 0
	}
	if r.ID != nil && *r.ID < 0 {
		r.ID = nil
	}
	for _, field := range []*json.RawMessage{&r.Metadata, &r.RuleSet} {
		switch {
		case len(*field) == 0 || string(*field) == "null":
			*field = nil
		case len(*field) > maxAnnotationBytes:
			return nil, newError(codeTooLarge, "The metadata or the rule set exceeds %d bytes.", maxAnnotationBytes)
		case (*field)[0] != '{':
			return nil, newError(codeInvalidSchema, "The metadata and the rule set must be JSON objects.")
		}
	}
	switch t := r.formatType(); {
	case t != schemaformat.Avro && t != schemaformat.Protobuf && t != schemaformat.JSON:
		return nil, newError(codeInvalidSchema, "Invalid schema type %q; use AVRO, PROTOBUF or JSON.", t)
	case strings.TrimSpace(r.Text) == "":
		return nil, newError(codeInvalidSchema, "Empty schema")
	case len(r.References) > maxReferences:
		return nil, newError(codeTooLarge, "The schema references more than %d schemas.", maxReferences)
	}
	return r, nil
}

// readBasis returns the basis of a request, after checking that the caller may read its references.
func (c *call) readBasis(ctx context.Context, r *schemaRequest) (*basis, error) {
	var b *basis
	subject := c.subject
	unreadable := ""
	err := c.read(ctx, func(m *Machine) error {
		b = m.basisOf(subject, r.References)
		isReadable := map[*version]bool{} // Each search can visit many referrers, so none is repeated.
		for i, target := range b.targets {
			name := r.References[i].target(subject).subject
			if isReadable[target] || c.mayRead(name) {
				continue
			}
			if target == nil || m.findReadableSubject([]*version{target}, c.mayRead) == "" {
				unreadable = name
				break
			}
			isReadable[target] = true
		}
		return nil
	})
	if err == nil && unreadable != "" {
		err = c.authorize(kmsg.ACLOperationDescribe, unreadable)
	}
	if err != nil {
		return nil, err
	}
	if i := slices.Index(b.targets, nil); i >= 0 {
		return nil, missingReference(r.References[i])
	}
	return b, nil
}

// prepare parses the requested schema.
func (c *call) prepare(ctx context.Context, r *schemaRequest) (*candidate, error) {
	b, err := c.readBasis(ctx, r)
	if err != nil {
		return nil, err
	}
	n := &candidate{request: r, basis: b, normalize: c.flag("normalize") || b.normalize}
	body := r.schemaBody
	body.References = slices.Clone(body.References)
	for i, target := range b.targets {
		body.References[i].Version = target.number
	}
	isImport := b.mode == modeImport && r.ID != nil
	if !isImport {
		body.GUID = ""
	}
	if latest := latestVersion(b.versions, false); latest != nil && !isImport {
		// A producer that registers a new version must not drop the subject's rules.
		if body.Metadata == nil {
			body.Metadata = latest.schema.Metadata
		}
		if body.RuleSet == nil {
			body.RuleSet = latest.schema.RuleSet
		}
	}
	if err := c.parseCandidate(ctx, n, &body); err != nil {
		return nil, err
	}
	// An import keeps the text that the other registry has served.
	if isImport && !n.normalize && !r.isDescriptor() {
		body.Text = r.Text
	}
	n.schema = newSchema(body)
	n.schema.keys.Store(newParsedKeys(n.parsed))
	return n, nil
}

// parseCandidate sets n.parsed and n.strictErr, and replaces the text of body by the form to store.
func (c *call) parseCandidate(ctx context.Context, n *candidate, body *schemaBody) error {
	source, err := c.resolveSource(ctx, c.subject, *body)
	if err != nil {
		return err
	}
	n.parsed, err = c.parse(ctx, source, schemaformat.Parse)
	if hasCode(err, codeInvalidSchema) {
		n.strictErr = err
		n.parsed, err = c.parse(ctx, source, schemaformat.ParseStored)
		if isUnparsable(err) {
			err = n.strictErr
		}
	}
	if err != nil {
		return err
	}
	body.Text = n.parsed.Text()
	if n.normalize {
		body.References, body.Text = sortedReferences(body.References), n.parsed.Normalized()
		// The key must be that of the text that is stored.
		normalized := &schemaformat.Source{Type: source.Type, Text: body.Text, References: source.References}
		n.parsed, err = c.parse(ctx, normalized, schemaformat.ParseStored)
	}
	return err
}

// findStoredText returns the newest of the versions that has exactly the requested text, or nil. It needs no
// parser, so it also finds a schema that only another registry can parse.
func findStoredText(r *schemaRequest, versions []*version) *version {
	requested := newSchema(r.schemaBody)
	for _, v := range slices.Backward(versions) {
		if v.schema.Text == r.Text && v.schema.references == requested.references &&
			r.hasAttributesOf(requested, v.schema) {
			return v
		}
	}
	return nil
}

// hasAttributesOf reports whether the requested schema and a stored one have the same type, metadata and rules.
// A request without metadata or rules matches any, because serializers send only the schema.
func (r *schemaRequest) hasAttributesOf(requested, stored *schema) bool {
	return requested.Type == stored.Type &&
		(r.Metadata == nil || requested.metadata == stored.metadata) &&
		(r.RuleSet == nil || requested.ruleSet == stored.ruleSet)
}

// findParsed returns the newest of the versions that have the parsed form and the references of n. If there is
// none, it returns the newest equivalent version, or nil. A subject can have both, from an import or from another
// registry, and the clients of each must keep their ID.
func (c *call) findParsed(ctx context.Context, n *candidate, versions []*version) (equivalent *version, _ error) {
	requested := n.schema.keys.Load()
	for _, v := range slices.Backward(versions) {
		hasSameReferences := v.schema.references == n.schema.references
		if !n.request.hasAttributesOf(n.schema, v.schema) {
			continue
		}
		if !hasSameReferences && !hasEquivalentReferences(n.schema, v.schema) {
			continue
		}
		if hasSameReferences && v.schema.Text == n.schema.Text {
			return v, nil
		}
		stored, err := c.parsedKeysOf(ctx, v)
		if err != nil {
			return nil, err
		}
		isEquivalent := stored.equivalent == requested.equivalent
		hasSameText := stored.equal == requested.equal || (isEquivalent && n.normalize)
		if hasSameReferences && hasSameText {
			return v, nil
		}
		if isEquivalent && equivalent == nil && n.request.ID == nil { // An import reproduces its source exactly.
			equivalent = v
		}
	}
	return equivalent, nil
}

// find returns the version of the subject that has the requested schema. If there is none, it returns the
// prepared schema instead.
func (c *call) find(ctx context.Context, r *schemaRequest, includeDeleted bool) (*version, *candidate, error) {
	b, err := c.readBasis(ctx, r)
	if err != nil {
		return nil, nil, err
	}
	if v := findStoredText(r, r.selectVersions(b, includeDeleted)); v != nil {
		return v, nil, nil
	}
	n, err := c.prepare(ctx, r)
	if err != nil {
		return nil, nil, err
	}
	v, err := c.findParsed(ctx, n, r.selectVersions(n.basis, includeDeleted))
	return v, n, err
}

// selectVersions returns the versions that can satisfy the request.
func (r *schemaRequest) selectVersions(b *basis, includeDeleted bool) []*version {
	versions := b.versions
	if r.visible != nil {
		versions = r.visible
	}
	return slices.DeleteFunc(filterVersions(versions, includeDeleted), func(v *version) bool {
		hasOtherID := r.ID != nil && v.id != *r.ID
		hasOtherNumber := r.Version > 0 && v.number != r.Version
		return hasOtherID || hasOtherNumber
	})
}

// findReferenced serves a caller who lacks op on the subject, but has it on a schema that references versions of
// the subject: Protobuf serializers look up or register each import. It returns the one of those versions that has
// the requested schema, which the caller could also GET. It returns nil in all other cases, so that the caller
// cannot probe the subject's other versions.
func (c *call) findReferenced(ctx context.Context, op kmsg.ACLOperation, includeDeleted bool) (*version, error) {
	isAllowed := func(subject string) bool { return c.isAllowed(op, subject) }
	if isAllowed(c.subject) {
		return nil, nil
	}
	var visible []*version
	subject := c.subject
	err := c.read(ctx, func(m *Machine) error {
		visible = m.referencedVersions(subject, isAllowed)
		return nil
	})
	if err != nil || len(visible) == 0 {
		return nil, err
	}
	r, err := c.decodeSchemaRequest()
	if err != nil {
		return nil, err
	}
	r.visible = visible
	v, _, err := c.find(ctx, r, includeDeleted)
	return v, err
}

func (c *call) lookUpSchema(ctx context.Context) (any, error) {
	v, err := c.findReferenced(ctx, kmsg.ACLOperationDescribe, c.flag("deleted"))
	if err == nil && v == nil {
		v, err = c.authorizeAndLookUp(ctx)
	}
	if err != nil {
		return nil, err
	}
	return c.describeVersion(ctx, v)
}

func (c *call) authorizeAndLookUp(ctx context.Context) (*version, error) {
	if err := c.authorizeSubject(ctx, kmsg.ACLOperationDescribe); err != nil {
		return nil, err
	}
	r, err := c.decodeSchemaRequest()
	if err != nil {
		return nil, err
	}
	if _, err := c.readVersion(ctx, latestNumber); err != nil {
		return nil, err
	}
	v, _, err := c.find(ctx, r, c.flag("deleted"))
	if err == nil && v == nil {
		err = newError(codeSchemaNotFound, "Schema not found")
	}
	return v, err
}

func (c *call) registerSchema(ctx context.Context) (any, error) {
	v, err := c.findReferenced(ctx, kmsg.ACLOperationWrite, false)
	if err == nil && v == nil {
		v, err = c.authorizeAndRegister(ctx)
	}
	if err != nil {
		return nil, err
	}
	body, err := c.render(ctx, v)
	c.cacheable = &registryspec.Cacheable{Context: contextOf(v.subject), ID: v.id, Subject: v.subject}
	return versionResponse{ID: v.id, Version: v.number, schemaBody: body}, err
}

func (c *call) authorizeAndRegister(ctx context.Context) (*version, error) {
	if err := c.authorizeSubject(ctx, kmsg.ACLOperationWrite); err != nil {
		return nil, err
	}
	r, err := c.decodeSchemaRequest()
	if err != nil {
		return nil, err
	}
	v, err := c.register(ctx, r)
	for errors.Is(err, errStaleBasis) { // Another change has succeeded, and ctx limits the attempts.
		v, err = c.register(ctx, r)
	}
	return v, err
}

// register returns the version that has the requested schema, and adds it if necessary.
func (c *call) register(ctx context.Context, r *schemaRequest) (*version, error) {
	v, n, err := c.find(ctx, r, false)
	switch {
	case err != nil:
		return nil, err
	case v != nil && (c.leadership.isRecorded(v.id, v.offset) || !c.leadership.hasClaim.Load()):
		return v, nil
	case v != nil: // An earlier attempt may have failed after its commit.
		return v, c.leadership.recordIssuedIDs(ctx)
	}
	if err := c.checkNewVersion(ctx, n); err != nil {
		return nil, err
	}
	reg := &registration{subject: c.subject, schema: n.schema, basis: n.basis, id: -1, number: max(r.Version, 0)}
	if r.ID != nil {
		reg.id, reg.printed, reg.mayReuseID = *r.ID, n.schema.identity(n.parsed.Text()), c.flag("force")
	}
	var added *version
	growth := n.schema.memoryBytes() + (&version{schema: n.schema}).memoryBytes() + len(c.subject)
	if contextOf(c.subject) != "" && len(n.basis.versions) == 0 {
		growth += contextOverhead
	}
	err = c.update(ctx, growth, func(m *Machine) (records []coordinator.Record, err error) {
		added, records, err = m.register(reg)
		return records, err
	})
	if err != nil {
		return nil, err
	}
	c.audit("Registered schema", "subject", added.subject, "version", added.number, "id", added.id)
	return added, c.leadership.recordIssuedIDs(ctx)
}

// checkNewVersion returns an error unless n may be added to its subject.
func (c *call) checkNewVersion(ctx context.Context, n *candidate) error {
	if err := validateScope(c.subject); err != nil {
		return err
	}
	if c.leadership != nil {
		if err := c.leadership.checkWritable(ctx); err != nil {
			return err
		}
	}
	if err := n.checkMode(c.subject); err != nil {
		return err
	}
	if err := c.checkTargets(ctx, n); err != nil {
		return err
	}
	if n.basis.mode == modeImport {
		// Any writer could otherwise use up the IDs of the whole context during an import, or reuse one.
		// With the GUID of another schema, it could read that schema or replace it for consumers.
		if *n.request.ID > maxUnprivilegedID || c.flag("force") || n.schema.GUID != n.schema.computeGUID() {
			if err := c.authorize(kmsg.ACLOperationAlterConfigs, globalScope); err != nil {
				return err
			}
		}
		return c.parseOwnerOfID(ctx, *n.request.ID)
	}
	if err := n.checkValid(c.subject); err != nil {
		return err
	}
	messages, err := c.findIncompatibilities(ctx, n, n.predecessors())
	if err != nil {
		return err
	}
	if len(messages) > 0 {
		return newError(codeIncompatible,
			"Schema being registered is incompatible with an earlier schema for subject %q, details: [%s]. "+
				"To skip this check, change the config compatibility: %s",
			c.subject, strings.Join(messages, "; "), settingCommand("config", c.subject, "--compatibility NONE"))
	}
	return c.indexContext(ctx, contextOf(c.subject), n.schema)
}

// checkValid returns an error if n has a defect that the subject's config forbids in a new version.
func (n *candidate) checkValid(subject string) error {
	if n.strictErr == nil || !n.basis.validateNewSchemas {
		return nil
	}
	return newError(codeInvalidSchema, "%v. To accept this schema, turn off the config validateNewSchemas: %s",
		n.strictErr, settingCommand("config", subject, "--validate-new-schemas false"))
}

// checkMode returns an error unless the subject's mode accepts the request.
func (n *candidate) checkMode(subject string) error {
	mode := n.basis.mode
	id := n.request.ID
	if err := n.basis.checkMutable(subject); err != nil {
		return err
	}
	// Another registry can have one text under several IDs, and an import of its versions must keep them all.
	importsVersion := mode == modeImport && n.request.Version > 0
	v := findStoredText(n.request, filterVersions(n.basis.versions, false))
	if id != nil && v != nil && v.id != *id && !importsVersion {
		return newError(codeIDMismatch, "Schema already registered with id %d instead of input id %d.", v.id, *id)
	}
	switch {
	case mode == modeImport && id == nil:
		return newError(codeNotPermitted,
			"Subject %s is not in read-write mode; an import needs an id. Once the import is complete, run: %s",
			subject, n.basis.readWriteCommand())
	case mode == modeReadWrite && id != nil:
		return newError(codeNotPermitted,
			"Subject %s is not in import mode, which a request with an id needs. To allow the request, run: %s",
			subject, settingCommand("mode", subject, "--set IMPORT"))
	}
	return nil
}

// checkTargets returns an error unless the caller may add references to the targets of n. That makes them
// readable for the readers of n, so it is not sufficient to reach them through a reference of another subject.
// A target that the subject already references is readable for those readers.
func (c *call) checkTargets(ctx context.Context, n *candidate) error {
	isReferenced := map[*version]bool{}
	subject := c.subject
	isOwnSubject := func(name string) bool { return name == subject }
	err := c.read(ctx, func(m *Machine) error {
		for _, target := range n.basis.targets {
			if isReferenced[target] || c.mayRead(target.subject) {
				continue
			}
			if m.findReadableSubject([]*version{target}, isOwnSubject) == "" {
				break // This target is denied below, and each further search could visit many referrers.
			}
			isReferenced[target] = true
		}
		return nil
	})
	if err != nil {
		return err
	}
	for i, target := range n.basis.targets {
		if !isReferenced[target] {
			if err := c.authorize(kmsg.ACLOperationDescribe, target.subject); err != nil {
				return err
			}
		}
		if target.deleted && n.basis.mode != modeImport {
			return missingReference(n.request.References[i])
		}
	}
	return nil
}

// parseOwnerOfID parses the schema that has an ID, if there is one, so that an import can compare with it.
func (c *call) parseOwnerOfID(ctx context.Context, id int32) error {
	var owner *version
	name := contextOf(c.subject)
	err := c.read(ctx, func(m *Machine) error {
		if users := m.versionsWithID(name, id); len(users) > 0 {
			owner = users[0]
		}
		return nil
	})
	if err == nil && owner != nil {
		_, err = c.parsedKeysOf(ctx, owner)
	}
	return err
}

// predecessors returns the versions with which the level requires n to be compatible, in ascending order.
func (n *candidate) predecessors() []*version {
	versions := filterVersions(n.basis.versions, false)
	if name := n.basis.compatibilityGroup; name != "" {
		group := n.schema.properties()[name]
		versions = slices.DeleteFunc(versions, func(v *version) bool { return v.schema.properties()[name] != group })
	}
	if _, _, transitive, _ := schemaformat.ParseLevel(n.basis.level); !transitive && len(versions) > 1 {
		return versions[len(versions)-1:]
	}
	return versions
}

// findIncompatibilities describes how n violates the level for the newest of the versions for which it does.
func (c *call) findIncompatibilities(ctx context.Context, n *candidate, versions []*version) ([]string, error) {
	level := n.basis.level
	backward, forward, _, ok := schemaformat.ParseLevel(level)
	if !ok {
		return nil, newError(codeInvalidLevel, "The stored compatibility level %q is unknown; set another: %s",
			level, settingCommand("config", c.subject, "--compatibility "+defaultLevel))
	}
	if !backward && !forward {
		return nil, nil
	}
	for _, v := range slices.Backward(versions) {
		if v.schema.Type != n.schema.Type {
			return []string{fmt.Sprintf("the schema type is %s, but that of version %d is %s (%s)",
				n.schema.formatType(), v.number, v.schema.formatType(), level)}, nil
		}
		old, err := c.parseStored(ctx, v)
		if err != nil {
			return nil, err
		}
		var messages []string
		err = c.compute(ctx, old.MemoryBytes()+n.parsed.MemoryBytes(), func() {
			messages = schemaformat.CheckLevel(level, n.parsed, old, fmt.Sprint("version ", v.number))
		})
		if err != nil || len(messages) > 0 {
			return messages, err
		}
	}
	return nil, nil
}

// testCompatibility checks a schema against one version, or against those that a registration would check.
func (c *call) testCompatibility(ctx context.Context) (any, error) {
	if err := c.authorizeSubject(ctx, kmsg.ACLOperationDescribe); err != nil {
		return nil, err
	}
	r, err := c.decodeSchemaRequest()
	if err != nil {
		return nil, err
	}
	var versions []*version
	if c.number != 0 {
		// As in Confluent's registry, any schema is compatible with the latest version of a new subject.
		if v, err := c.readVersion(ctx, c.number); err == nil {
			versions = append(versions, v)
		} else if c.number != latestNumber || !hasCode(err, codeSubjectNotFound) {
			return nil, err
		}
	}
	n, err := c.prepare(ctx, r)
	if err == nil && n.strictErr != nil { // A stored schema stays usable.
		var stored *version
		stored, err = c.findParsed(ctx, n, n.basis.versions)
		if err == nil && stored == nil {
			err = n.checkValid(c.subject)
		}
	}
	if err != nil {
		return nil, err
	}
	if c.number == 0 {
		versions = n.predecessors()
	}
	messages, err := c.findIncompatibilities(ctx, n, versions)
	resp := map[string]any{"is_compatible": len(messages) == 0}
	if c.flag("verbose") {
		resp["messages"] = append([]string{}, messages...)
	}
	return resp, err
}
