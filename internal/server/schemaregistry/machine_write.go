package schemaregistry

import (
	"encoding/json"
	"errors"
	"maps"
	"math"
	"slices"

	"minikafka/internal/server/coordinator"
)

// The methods of this file validate a change and return its records. They do not modify the state.

// errStaleBasis means that the state has changed since a registration was checked.
var errStaleBasis = errors.New("the subject changed concurrently")

// tombstones returns the records that delete every byte form of the keys. A form that kept its value would
// return once compaction has removed the tombstones of the others.
func (m *Machine) tombstones(keys ...recordKey) (records []coordinator.Record) {
	for _, key := range keys {
		for _, form := range m.liveKeyForms(key) {
			records = append(records, coordinator.Record{Key: []byte(form)})
		}
	}
	return records
}

// basis is the state on which the checks of a registration depend.
type basis struct {
	settings
	versions []*version // All versions of the subject.
	targets  []*version // The target of each reference. They cannot change without changing their referrers.
}

// basisOf returns the basis for a schema of subject. A reference may have latestNumber.
func (m *Machine) basisOf(subject string, references []reference) *basis {
	b := &basis{settings: m.settingsOf(subject), versions: slices.Clone(m.subjects[subject])}
	for _, r := range references {
		target, _ := m.findVersion(r.target(subject), r.Version != latestNumber) // nil if it does not exist.
		b.targets = append(b.targets, target)
	}
	return b
}

// registration is a checked request to add a version.
type registration struct {
	subject string
	schema  *schema
	basis   *basis
	// id is the requested ID, or -1. number is the requested version, or 0.
	id, number int32
	// printed is the textIdentity of the schema's printed form. mayReuseID lets an import replace the schema of a
	// permanently deleted ID.
	printed    digest
	mayReuseID bool
}

// register returns the new version and its records, or errStaleBasis.
func (m *Machine) register(r *registration) (*version, []coordinator.Record, error) {
	now := m.basisOf(r.subject, r.schema.References)
	if now.settings != r.basis.settings ||
		!slices.Equal(now.versions, r.basis.versions) || !slices.Equal(now.targets, r.basis.targets) {
		return nil, nil, errStaleBasis
	}
	v := &version{versionKey: versionKey{r.subject, 1}, schema: r.schema}
	if last := latestVersion(now.versions, true); last != nil {
		if last.number == math.MaxInt32 && r.number == 0 {
			return nil, nil, newError(codeInvalidVersion, "Subject %s has used all version numbers.", r.subject)
		}
		v.number = last.number + 1
	}
	assign := m.assignID
	if now.mode == modeImport {
		assign = m.importID
	}
	if err := assign(r, v); err != nil {
		return nil, nil, err
	}
	var records []coordinator.Record
	if context := contextOf(r.subject); context != "" && m.contexts[context] == nil {
		records = append(records, contextRecord(context))
	}
	return v, append(records, v.record()), nil
}

// assignID gives v the ID of an equal schema, or a new one.
func (m *Machine) assignID(r *registration, v *version) (err error) {
	if r.number != 0 && r.number != v.number {
		return newError(codeInvalidSchema, "Version %d is not the next version, which is %d.", r.number, v.number)
	}
	if equal := m.findEqualSchema(contextOf(r.subject), r.schema); equal != nil {
		v.id = equal.id
		v.schema = equal.schema
		return nil
	}
	v.id, err = m.nextID(contextOf(r.subject))
	return err
}

// importID gives v the requested ID and version, unless either stands for another schema.
func (m *Machine) importID(r *registration, v *version) error {
	v.id = r.id
	if r.number != 0 {
		v.number = r.number
	}
	if users := m.versionsWithID(contextOf(r.subject), r.id); len(users) > 0 {
		stored, isParsed := users[0].schema.parsedIdentity()
		requested, _ := r.schema.parsedIdentity()
		if users[0].schema.textIdentity != r.schema.textIdentity && (!isParsed || stored != requested) {
			return newError(codeNotPermitted, "Overwrite new schema with id %d is not permitted.", r.id)
		}
		v.schema = users[0].schema
	} else if deleted, ok := m.deletedIDs[contextID{contextOf(r.subject), r.id}]; ok && !r.mayReuseID &&
		deleted != r.schema.textIdentity && deleted != r.printed {
		return newError(codeNotPermitted, "The id %d belonged to another schema, which was permanently deleted. "+
			"Import into another context, or set force=true if no record uses that id.", r.id)
	}
	if old := m.version(v.versionKey); old != nil && old.id != r.id {
		return newError(codeNotPermitted,
			"Version %d of subject %s exists with id %d and cannot be overwritten.", v.number, v.subject, old.id)
	}
	return nil
}

// deleteVersion returns the number of the deleted version, and the records.
func (m *Machine) deleteVersion(key versionKey, permanent bool) (int32, []coordinator.Record, error) {
	live := filterVersions(m.subjects[key.subject], false)
	purgesDeletedSubject := len(live) == 0 && permanent
	v, err := m.findVersion(key, key.number != latestNumber || purgesDeletedSubject)
	switch {
	case err != nil:
		return 0, nil, err
	case v.deleted && !permanent:
		return 0, nil, newError(codeVersionSoftDeleted,
			"Subject '%s' Version %d was soft deleted. Set permanent=true to delete permanently.", v.subject, v.number)
	case !v.deleted && permanent:
		return 0, nil, newError(codeVersionNotSoftDeleted,
			"Subject '%s' Version %d was not deleted first before being permanently deleted.", v.subject, v.number)
	}
	if err := m.checkDeletable([]*version{v}, permanent); err != nil {
		return 0, nil, err
	}
	if permanent {
		return v.number, m.purgeRecords([]*version{v}), nil
	}
	deleted := *v
	deleted.deleted = true
	records := []coordinator.Record{deleted.record()}
	if len(live) == 1 {
		records = append(records, m.settingsTombstones(v.subject)...)
	}
	return v.number, records, nil
}

// deleteSubject returns the deleted versions, and the records.
func (m *Machine) deleteSubject(subject string, permanent bool) ([]*version, []coordinator.Record, error) {
	all := slices.Clone(m.subjects[subject])
	doomed := filterVersions(all, permanent)
	switch hasLive := latestVersion(all, false) != nil; {
	case len(all) == 0:
		return nil, nil, subjectNotFound(subject)
	case !hasLive && !permanent:
		return nil, nil, newError(codeSubjectSoftDeleted,
			"Subject '%s' was soft deleted. Set permanent=true to delete permanently.", subject)
	case hasLive && permanent:
		return nil, nil, newError(codeSubjectNotSoftDeleted,
			"Subject '%s' was not deleted first before being permanently deleted.", subject)
	}
	if err := m.checkDeletable(doomed, permanent); err != nil {
		return nil, nil, err
	}
	if permanent {
		return doomed, append(m.purgeRecords(doomed), m.settingsTombstones(subject)...), nil
	}
	return doomed, append([]coordinator.Record{m.softDeletionRecord(subject)}, m.settingsTombstones(subject)...), nil
}

// softDeletionRecord returns the record that soft-deletes an existing subject. It replaces any earlier one,
// so it also covers the versions that are already deleted.
func (m *Machine) softDeletionRecord(subject string) coordinator.Record {
	versions := m.subjects[subject]
	value := deleteSubjectValue{subject, versions[len(versions)-1].number}
	return recordKey{Type: keyDeleteSubject, Subject: subject}.record(value)
}

// checkDeletable returns an error if the versions, which have one subject and are sorted, are read-only or
// still needed. A soft-deleted referrer prevents only permanent deletion: its ID must remain decodable.
func (m *Machine) checkDeletable(doomed []*version, permanent bool) error {
	if err := m.settingsOf(doomed[0].subject).checkMutable(doomed[0].subject); err != nil {
		return err
	}
	for _, v := range doomed {
		for _, referrer := range m.referrers[v.versionKey] {
			i, found := searchVersion(doomed, referrer.number)
			if (permanent || !referrer.deleted) && (!found || doomed[i] != referrer) {
				return newError(codeReferenced,
					"One or more references exist to version %d of subject '%s', such as from the schema with id %d. "+
						"Delete the referencing schemas first, and permanently before a permanent deletion.",
					v.number, v.subject, referrer.id)
			}
		}
	}
	return nil
}

// purgeRecords returns the records that permanently delete versions of one subject. Each prefix of them is a
// valid state, because they may need several batches.
func (m *Machine) purgeRecords(doomed []*version) (records []coordinator.Record) {
	for _, v := range doomed {
		key := contextID{contextOf(v.subject), v.id}.deletedKey()
		records = append(records, key.record(deletedIDValue{v.schema.textIdentity[:]}))
	}
	subject := doomed[0].subject
	records = append(records, m.highestIDRecord(contextOf(subject)))
	for _, v := range slices.Backward(doomed) {
		records = append(records, m.tombstones(v.recordKey())...)
	}
	if len(doomed) == len(m.subjects[subject]) {
		records = append(records, m.tombstones(recordKey{Type: keyDeleteSubject, Subject: subject})...)
	}
	return records
}

func (m *Machine) settingsTombstones(scope string) []coordinator.Record {
	return m.tombstones(recordKey{Type: keyConfig, Subject: scope}, recordKey{Type: keyMode, Subject: scope})
}

// updateConfig returns the records that change the given fields of a scope's config. Null removes a field.
func (m *Machine) updateConfig(scope string, changes map[string]json.RawMessage) ([]coordinator.Record, error) {
	if err := m.settingsOf(scope).checkMutable(scope); err != nil {
		return nil, err
	}
	fields := map[string]json.RawMessage{}
	if old := m.configs[scope]; old != nil {
		maps.Copy(fields, old.fields)
	}
	maps.Copy(fields, changes)
	maps.DeleteFunc(fields, func(_ string, value json.RawMessage) bool { return string(value) == "null" })
	if len(fields) == 0 {
		return m.tombstones(recordKey{Type: keyConfig, Subject: scope}), nil
	}
	return []coordinator.Record{configRecord(scope, fields)}, nil
}

// setMode returns the record that sets the mode of a scope.
func (m *Machine) setMode(scope, mode string, force bool) ([]coordinator.Record, error) {
	if mode == modeImport && !force && m.settingsOf(scope).mode != modeImport {
		for subject, versions := range m.subjects {
			if isInScope(subject, scope) && latestVersion(versions, false) != nil {
				return nil, newError(codeNotPermitted,
					"Cannot import since found existing subjects. To import nevertheless, set force=true or run: %s",
					settingCommand("mode", scope, "--set IMPORT --force"))
			}
		}
	}
	return []coordinator.Record{modeRecord(scope, mode)}, nil
}

// softResetRecords returns records that soft-delete all subjects, and delete all configs and modes.
func (m *Machine) softResetRecords() (records []coordinator.Record) {
	for _, subject := range slices.Sorted(maps.Keys(m.subjects)) {
		if latestVersion(m.subjects[subject], false) != nil {
			records = append(records, m.softDeletionRecord(subject))
		}
	}
	for _, scope := range slices.Sorted(maps.Keys(m.configs)) {
		records = append(records, m.tombstones(recordKey{Type: keyConfig, Subject: scope})...)
	}
	for _, scope := range slices.Sorted(maps.Keys(m.modes)) {
		records = append(records, m.tombstones(recordKey{Type: keyMode, Subject: scope})...)
	}
	return records
}
