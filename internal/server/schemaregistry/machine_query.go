package schemaregistry

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"

	"minikafka/internal/lib/schemaformat"
)

// The modes of a scope.
const (
	modeReadWrite        = "READWRITE"
	modeReadOnly         = "READONLY"
	modeReadOnlyOverride = "READONLY_OVERRIDE" // Also overrides the modes of the enclosed scopes.
	modeImport           = "IMPORT"
)

const (
	// latestNumber stands for the version "latest".
	latestNumber = -1
	defaultLevel = "BACKWARD"
	// maxReferences limits the versions that a schema references, directly or not.
	maxReferences = 1000
)

// version returns a version, even if it is soft-deleted, or nil.
func (m *Machine) version(key versionKey) *version {
	if i, ok := searchVersion(m.subjects[key.subject], key.number); ok {
		return m.subjects[key.subject][i]
	}
	return nil
}

// findVersion returns a version, whose number may be latestNumber, or the API error for its absence.
func (m *Machine) findVersion(key versionKey, includeDeleted bool) (*version, error) {
	latest := latestVersion(m.subjects[key.subject], includeDeleted)
	switch v := m.version(key); {
	case latest == nil:
		return nil, subjectNotFound(key.subject)
	case key.number == latestNumber:
		return latest, nil
	case v == nil, v.deleted && !includeDeleted:
		return nil, versionNotFound(key.number)
	default:
		return v, nil
	}
}

// versionsWithID returns the versions that have an ID. The caller must not retain or modify the slice.
func (m *Machine) versionsWithID(context string, id int32) []*version {
	if space := m.contexts[context]; space != nil {
		return space.versions[id]
	}
	return nil
}

// findID is like versionsWithID for the parameter "subject" of a request, which may be empty. A subject
// without a context selects the context in which it has the ID, preferring the default one.
func (m *Machine) findID(subject string, id int32) []*version {
	found := m.findContextID(subject, id)
	if len(found) > 0 && m.ambiguousIDs[contextID{contextOf(found[0].subject), id}] {
		// The order of the log changes with soft deletions and compaction, but the response must not.
		return slices.SortedFunc(slices.Values(found), compareVersions)
	}
	return found
}

func (m *Machine) findContextID(subject string, id int32) []*version {
	context, name := splitSubject(subject)
	found := m.versionsWithID(context, id)
	hasName := func(v *version) bool { return v.subject == joinSubject(contextOf(v.subject), name) }
	searchesOtherContexts := context == "" && name != ""
	isInOnlyContext := len(m.contexts) == 1 && len(found) > 0
	if !searchesOtherContexts || isInOnlyContext || slices.ContainsFunc(found, hasName) {
		return found
	}
	chosen := "" // The first of the contexts in which the subject has the ID.
	for other, space := range m.contexts {
		if (chosen == "" || other < chosen) && slices.ContainsFunc(space.versions[id], hasName) {
			chosen = other
			found = space.versions[id]
		}
	}
	return found
}

// findEqualSchema returns a version in a context whose schema is equal to s, or nil.
func (m *Machine) findEqualSchema(context string, s *schema) *version {
	space := m.contexts[context]
	if space == nil {
		return nil
	}
	parsed, _ := s.parsedIdentity()
	for _, identity := range []digest{s.textIdentity, parsed} {
		if id, ok := space.byIdentity[identity]; ok {
			return space.versions[id][0]
		}
	}
	return nil
}

// indexParsed adds the parsed identities of versions, all in one context, to the index.
func (m *Machine) indexParsed(context string, versions []*version) {
	for _, v := range versions {
		if users := m.versionsWithID(context, v.id); len(users) > 0 {
			m.contexts[context].index(users[0])
		}
	}
}

// unindexedVersions returns up to limit versions of a type that findEqualSchema finds only by their text.
func (m *Machine) unindexedVersions(context string, t schemaformat.Type, limit int) (versions []*version) {
	space := m.contexts[context]
	if space == nil {
		return nil
	}
	for id := range space.unindexed[t] {
		versions = append(versions, space.versions[id][0])
		if len(versions) == limit {
			break
		}
	}
	return versions
}

// findReadableSubject returns a subject that makes one of the versions readable: its own, or that of a
// version that references it, directly or not. It returns "" if there is none.
func (m *Machine) findReadableSubject(versions []*version, mayRead func(subject string) bool) string {
	var seen map[*version]bool
	for len(versions) > 0 {
		var referrers []*version
		for _, v := range versions {
			if mayRead(v.subject) {
				return v.subject
			}
			if seen == nil {
				seen = map[*version]bool{}
			}
			for _, referrer := range m.referrers[v.versionKey] {
				if !seen[referrer] {
					seen[referrer] = true
					referrers = append(referrers, referrer)
				}
			}
		}
		versions = referrers
	}
	return ""
}

// referencedVersions returns the versions of subject that a schema of an allowed subject references, directly or not.
func (m *Machine) referencedVersions(subject string, isAllowed func(subject string) bool) []*version {
	return slices.DeleteFunc(slices.Clone(m.subjects[subject]), func(v *version) bool {
		return m.findReadableSubject(m.referrers[v.versionKey], isAllowed) == ""
	})
}

// settings holds the config and the mode that apply to a scope.
type settings struct {
	mode, level, compatibilityGroup string
	normalize, validateNewSchemas   bool
	modeScope                       string // The scope that sets mode.
}

// readWriteCommand returns the command line that changes the mode to READWRITE.
func (s settings) readWriteCommand() string {
	return settingCommand("mode", s.modeScope, "--set "+modeReadWrite)
}

// checkMutable returns an error unless the mode allows changes to scope, to which s applies.
func (s settings) checkMutable(scope string) error {
	if s.mode == modeReadWrite || s.mode == modeImport {
		return nil
	}
	name := "Subject " + scope
	if scope == globalScope {
		name = "The registry"
	}
	return newError(codeNotPermitted, "%s is in read-only mode (%s). To allow changes, run: %s",
		name, s.mode, s.readWriteCommand())
}

// settingsOf takes each value from the most specific scope that sets it.
func (m *Machine) settingsOf(scope string) settings {
	s := settings{mode: modeReadWrite, level: defaultLevel, validateNewSchemas: true}
	scopes := enclosingScopes(scope)
	for _, scope := range slices.Backward(scopes[:]) {
		if s.mode != modeReadOnlyOverride && m.modes[scope] != "" {
			s.mode = m.modes[scope]
			s.modeScope = scope
		}
		if c := m.configs[scope]; c != nil {
			s.level = cmp.Or(c.Level, s.level)
			s.compatibilityGroup = cmp.Or(c.CompatibilityGroup, s.compatibilityGroup)
			s.normalize = *cmp.Or(c.Normalize, new(s.normalize))
			s.validateNewSchemas = *cmp.Or(c.ValidateNewSchemas, new(s.validateNewSchemas))
		}
	}
	return s
}

// describeConfig returns the fields of a scope's config, with those of the enclosing scopes if inherit is
// true. It always includes the level that applies.
func (m *Machine) describeConfig(scope string, inherit bool) map[string]json.RawMessage {
	fields := map[string]json.RawMessage{}
	scopes := enclosingScopes(scope)
	for _, s := range slices.Backward(scopes[:]) {
		if c := m.configs[s]; c != nil && (inherit || s == scope) {
			delete(fields, "alias")
			maps.Copy(fields, c.fields)
		}
	}
	fields["compatibilityLevel"] = marshal(m.settingsOf(scope).level)
	return fields
}

// resolveAlias returns the subject for which subject is an alias, or subject itself.
func (m *Machine) resolveAlias(subject string) string {
	if c := m.configs[subject]; c != nil && c.Alias != "" {
		return qualify(contextOf(subject), c.Alias)
	}
	return subject
}

// resolveSource returns the input of the parser for a schema of subject. It reads only the registry.
func (m *Machine) resolveSource(subject string, b *schemaBody) (*schemaformat.Source, error) {
	r := sourceResolver{m, map[versionKey]*schemaformat.Source{}}
	return r.resolve(subject, b)
}

type sourceResolver struct {
	machine *Machine
	// sources holds the versions that have been visited. The value is nil while one is being resolved.
	sources map[versionKey]*schemaformat.Source
}

func (r sourceResolver) resolve(subject string, b *schemaBody) (_ *schemaformat.Source, err error) {
	source := &schemaformat.Source{Type: b.formatType(), Text: b.Text}
	for _, ref := range b.References {
		key := ref.target(subject)
		target, isVisited := r.sources[key]
		switch v := r.machine.version(key); {
		case v == nil:
			return nil, missingReference(ref)
		case isVisited && target == nil:
			return nil, newError(codeInvalidSchema,
				"Invalid schema: version %d of subject '%s' references itself.", key.number, key.subject)
		case isVisited:
		case len(r.sources) == maxReferences:
			return nil, newError(codeTooLarge, "The schema references more than %d schemas.", maxReferences)
		default:
			r.sources[key] = nil
			target, err = r.resolve(key.subject, &v.schema.schemaBody)
			if err != nil {
				return nil, err
			}
			r.sources[key] = target
		}
		source.References = append(source.References, schemaformat.Reference{Name: ref.Name, Source: target})
	}
	return source, nil
}

func missingReference(r reference) error {
	return newError(codeInvalidSchema,
		"Invalid schema: reference %q names version %d of subject '%s', which does not exist.",
		r.Name, r.Version, r.Subject)
}
