package schemaregistry

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/server/coordinator"
)

const (
	// scopeOverhead estimates the memory of a map entry for a config, a mode or a key.
	scopeOverhead = 256
	// contextOverhead estimates the memory of an idSpace.
	contextOverhead = 1536
)

// Machine is the state of the registry. It implements coordinator.Machine.
type Machine struct {
	origin logOrigin

	subjects map[string][]*version // Sorted by number, and never empty.
	contexts map[string]*idSpace
	configs  map[string]*scopeConfig // By scope.
	modes    map[string]string       // By scope.
	byGUID   map[string][]*version
	// referrers holds the versions that reference a version, whether or not that one exists.
	referrers map[versionKey][]*version
	// deletedSubjects holds the subjects that have a keyDeleteSubject record.
	deletedSubjects map[string]bool
	// keyForms lists the byte forms of a key that have a value in the log. A key has no entry if that is at
	// most the canonical form, and exists agrees with the log.
	keyForms map[recordKey][]string
	// unreadable holds the offsets of the records that may assign an ID but cannot be decoded, by raw key.
	unreadable map[string]int64

	// deletedIDs holds the textIdentity of each ID of which this registry has permanently deleted a version.
	deletedIDs map[contextID]digest
	// ambiguousIDs holds the IDs that another registry has given to several schemas.
	ambiguousIDs map[contextID]bool

	claim claim
	// recoveredTotal is the claim.LostTotal for which hasLostSchemas has found all IDs. It saves counting again.
	recoveredTotal int64
	// highestID is the highest ID of any context, including the IDs that were deleted or skipped.
	highestID int32
	// highestIDSum is the sum of idSpace.highest over all contexts.
	highestIDSum int64
	// lastIDOffset is the offset of the last record that accounts for an ID, or -1.
	lastIDOffset int64
	// isRepaired is true once claimRecords has found nothing to repair. It saves repeating the search.
	isRepaired bool

	nextOffset                      int64 // The offset after the last record.
	versionCount, skipped, memBytes int
}

// idSpace holds the IDs of one context.
type idSpace struct {
	// versions lists the versions that have an ID, never none. The first determines the ID's schema.
	versions map[int32][]*version
	// highest is the highest ID that the context has ever had, and saved the one in its keyNoop record.
	highest, saved int32
	// byIdentity finds an ID by schema.textIdentity and schema.parsedIdentity.
	byIdentity map[digest]int32
	// unindexed holds, by type, the IDs whose parsed identity is not in byIdentity yet.
	unindexed map[schemaformat.Type]map[int32]struct{}
}

func newMachine(origin logOrigin) *Machine {
	return &Machine{
		origin: origin, lastIDOffset: -1,
		subjects: map[string][]*version{}, contexts: map[string]*idSpace{},
		configs: map[string]*scopeConfig{}, modes: map[string]string{},
		byGUID: map[string][]*version{}, referrers: map[versionKey][]*version{},
		deletedSubjects: map[string]bool{}, keyForms: map[recordKey][]string{}, unreadable: map[string]int64{},
		deletedIDs: map[contextID]digest{}, ambiguousIDs: map[contextID]bool{},
	}
}

// Replay implements coordinator.Machine. It parses no schema. Like Confluent's registry, it ignores
// transactions.
func (m *Machine) Replay(offset, _ int64, r coordinator.Record) error {
	m.nextOffset = offset + 1
	if _, ok := m.unreadable[string(r.Key)]; ok {
		delete(m.unreadable, string(r.Key))
		m.memBytes -= scopeOverhead + len(r.Key)
	}
	var key storedKey
	err := json.Unmarshal(r.Key, &key)
	if err == nil {
		err = m.applyRecord(offset, key, r)
	}
	if err == nil {
		return nil
	}
	// Skipping a record that assigns an ID would allow that ID to be issued again.
	isUntypedWithID := key.Type == "" && bytes.Contains(r.Value, []byte(`"id"`))
	mayAssignID := key.Type == keySchema || key.Type == keyNoop || isUntypedWithID
	if mayAssignID && r.Value != nil {
		m.unreadable[string(r.Key)] = offset
		m.memBytes += scopeOverhead + len(r.Key)
	} else {
		m.skipped++
	}
	return err
}

func (m *Machine) applyRecord(offset int64, key storedKey, r coordinator.Record) error {
	if key.Type != keySchema {
		key.Version = 0
	}
	var apply func(offset int64, key storedKey, value []byte) error
	switch key.Type {
	case keySchema:
		apply = m.applySchema
	case keyConfig:
		apply = m.applyConfig
	case keyMode:
		apply = m.applyMode
	case keyDeleteSubject:
		apply = m.applyDeleteSubject
	case keyClearSubject:
		m.applyClearSubject(key.Subject, r.Value)
		return nil
	case keyNoop:
		return m.applyNoop(offset, key.Subject, r.Value)
	case keyContext:
		return nil // A context exists while it has versions.
	default:
		return fmt.Errorf("unknown key type %q", key.Type)
	}
	m.trackKeyForm(key.recordKey, r)
	return apply(offset, key, r.Value)
}

// exists reports whether the state has a value for a key.
func (m *Machine) exists(key recordKey) bool {
	switch key.Type {
	case keySchema:
		return m.version(versionKey{key.Subject, key.Version}) != nil
	case keyConfig:
		return m.configs[key.Subject] != nil
	case keyMode:
		return m.modes[key.Subject] != ""
	}
	return m.deletedSubjects[key.Subject]
}

// liveKeyForms returns the byte forms of key that have a value in the log. The result is a new slice.
func (m *Machine) liveKeyForms(key recordKey) []string {
	if forms, ok := m.keyForms[key]; ok || !m.exists(key) {
		return slices.Clone(forms)
	}
	return []string{string(key.encode())}
}

// trackKeyForm maintains keyForms. It must run before r is applied.
func (m *Machine) trackKeyForm(key recordKey, r coordinator.Record) {
	if _, ok := m.keyForms[key]; !ok && bytes.Equal(r.Key, key.encode()) {
		return
	}
	forms := slices.DeleteFunc(m.liveKeyForms(key), func(form string) bool { return form == string(r.Key) })
	if r.Value != nil {
		forms = append(forms, string(r.Key))
	}
	m.setKeyForms(key, forms)
}

func (m *Machine) setKeyForms(key recordKey, forms []string) {
	for _, form := range m.keyForms[key] {
		m.memBytes -= scopeOverhead + len(form)
	}
	for _, form := range forms {
		m.memBytes += scopeOverhead + len(form)
	}
	m.keyForms[key] = forms
	if len(forms) == 0 {
		delete(m.keyForms, key)
	}
}

func (m *Machine) applySchema(offset int64, key storedKey, value []byte) error {
	old := m.version(versionKey{key.Subject, key.Version})
	if value == nil {
		m.removeVersion(old)
		return nil
	}
	v, err := decodeVersion(key.recordKey, value)
	if err != nil {
		return err
	}
	v.offset, m.lastIDOffset = offset, offset
	m.raiseHighestID(contextOf(v.subject), v.id)
	// A copy of the topic may have other offsets, so a wrong Seq counts only if the record also conflicts.
	if key.Seq != nil && *key.Seq != offset {
		users := m.versionsWithID(contextOf(v.subject), v.id)
		changesID := old != nil && old.id != v.id
		reusesID := len(users) > 0 && users[0].schema.textIdentity != v.schema.textIdentity
		if changesID || reusesID {
			return nil
		}
	}
	m.replaceVersion(old, v)
	return nil
}

func (m *Machine) applyConfig(_ int64, key storedKey, value []byte) (err error) {
	var next *scopeConfig
	if value != nil {
		next, err = decodeConfig(value)
		if err != nil {
			return err
		}
	}
	if old := m.configs[key.Subject]; old != nil {
		m.memBytes -= scopeOverhead + len(key.Subject) + old.bytes
		delete(m.configs, key.Subject)
	}
	if next != nil {
		m.memBytes += scopeOverhead + len(key.Subject) + next.bytes
		m.configs[key.Subject] = next
	}
	return nil
}

func (m *Machine) applyMode(_ int64, key storedKey, value []byte) error {
	var next modeValue
	if value != nil {
		if err := json.Unmarshal(value, &next); err != nil {
			return err
		}
	}
	setScopeEntry(m, m.modes, key.Subject, next.Mode)
	return nil
}

// setScopeEntry stores a value, or deletes the entry if the value is zero.
func setScopeEntry[V comparable](m *Machine, entries map[string]V, scope string, value V) {
	var zero V
	if entries[scope] != zero {
		m.memBytes -= scopeOverhead + len(scope)
		delete(entries, scope)
	}
	if value != zero {
		m.memBytes += scopeOverhead + len(scope)
		entries[scope] = value
	}
}

func (m *Machine) applyDeleteSubject(_ int64, key storedKey, value []byte) error {
	var upTo deleteSubjectValue
	if value != nil {
		if err := json.Unmarshal(value, &upTo); err != nil {
			return err
		}
	}
	setScopeEntry(m, m.deletedSubjects, key.Subject, value != nil)
	for _, v := range filterVersions(m.subjects[key.Subject], false) {
		deletesAll := value != nil && upTo.Version == 0 // Redpanda omits the version.
		if v.number <= upTo.Version || deletesAll {
			deleted := *v
			deleted.deleted = true
			m.replaceVersion(v, &deleted)
		}
	}
	return nil
}

// applyClearSubject forgets the soft-deleted versions in a scope. Their records remain in the log until
// claimRecords deletes them.
func (m *Machine) applyClearSubject(scope string, value []byte) {
	for subject, versions := range m.subjects {
		if value == nil || !isInScope(subject, scope) {
			continue
		}
		for _, v := range slices.Clone(versions) {
			if v.deleted {
				m.setKeyForms(v.recordKey(), m.liveKeyForms(v.recordKey()))
				m.removeVersion(v)
			}
		}
	}
}

func (m *Machine) idSpace(context string) *idSpace {
	if m.contexts[context] == nil {
		m.memBytes += contextOverhead + len(context)
		m.contexts[context] = &idSpace{
			versions: map[int32][]*version{}, byIdentity: map[digest]int32{},
			unindexed: map[schemaformat.Type]map[int32]struct{}{},
		}
	}
	return m.contexts[context]
}

func searchVersion(versions []*version, number int32) (int, bool) {
	return slices.BinarySearchFunc(versions, number, func(v *version, n int32) int { return cmp.Compare(v.number, n) })
}

// replaceVersion adds v in place of old, which may be nil.
func (m *Machine) replaceVersion(old, v *version) {
	if old != nil && old.schema.textIdentity == v.schema.textIdentity && old.schema.GUID == v.schema.GUID {
		v.schema = old.schema
	}
	m.removeVersion(old)
	i, _ := searchVersion(m.subjects[v.subject], v.number)
	m.subjects[v.subject] = slices.Insert(m.subjects[v.subject], i, v)
	space := m.idSpace(contextOf(v.subject))
	users := space.versions[v.id]
	if len(users) > 0 && users[0].schema.textIdentity == v.schema.textIdentity {
		v.schema = users[0].schema
	}
	if !sharesSchema(users, v) {
		m.memBytes += v.schema.memoryBytes()
	}
	space.versions[v.id] = append(users, v)
	if len(users) == 0 {
		space.index(v)
	}
	m.byGUID[v.schema.GUID] = append(m.byGUID[v.schema.GUID], v)
	for _, r := range v.schema.References {
		m.referrers[r.target(v.subject)] = append(m.referrers[r.target(v.subject)], v)
	}
	m.trackAmbiguity(v)
	m.versionCount++
	m.memBytes += v.memoryBytes()
}

// removeVersion removes v, which may be nil.
func (m *Machine) removeVersion(v *version) {
	if v == nil {
		return
	}
	removeEntry(m.subjects, v.subject, v)
	space := m.contexts[contextOf(v.subject)]
	wasFirst := space.versions[v.id][0] == v
	removeEntry(space.versions, v.id, v)
	users := space.versions[v.id]
	if wasFirst && (len(users) == 0 || users[0].schema != v.schema) {
		space.unindex(v)
		if len(users) > 0 {
			space.index(users[0])
		}
	}
	if !sharesSchema(users, v) {
		m.memBytes -= v.schema.memoryBytes()
	}
	removeEntry(m.byGUID, v.schema.GUID, v)
	for _, r := range v.schema.References {
		removeEntry(m.referrers, r.target(v.subject), v)
	}
	m.trackAmbiguity(v)
	m.versionCount--
	m.memBytes -= v.memoryBytes()
}

func sharesSchema(versions []*version, v *version) bool {
	return slices.ContainsFunc(versions, func(other *version) bool { return other.schema == v.schema })
}

// removeEntry removes v from the list of key, and the list if it becomes empty.
func removeEntry[K comparable](lists map[K][]*version, key K, v *version) {
	if i := slices.Index(lists[key], v); i >= 0 {
		lists[key] = slices.Delete(lists[key], i, i+1)
	}
	if len(lists[key]) == 0 {
		delete(lists, key)
	}
}

// index makes the ID of v findable by its schema, as far as that has been parsed.
func (s *idSpace) index(v *version) {
	s.addIdentity(v.schema.textIdentity, v.id)
	pending := s.unindexed[v.schema.Type]
	if identity, ok := v.schema.parsedIdentity(); ok {
		s.addIdentity(identity, v.id)
		if delete(pending, v.id); len(pending) == 0 {
			delete(s.unindexed, v.schema.Type) // An emptied map would stay slow to iterate over.
		}
		return
	}
	if pending == nil {
		pending = map[int32]struct{}{}
		s.unindexed[v.schema.Type] = pending
	}
	pending[v.id] = struct{}{}
}

// addIdentity prefers the lowest ID, so that the result does not depend on the order of parsing.
func (s *idSpace) addIdentity(identity digest, id int32) {
	if other, ok := s.byIdentity[identity]; !ok || id < other {
		s.byIdentity[identity] = id
	}
}

func (s *idSpace) unindex(v *version) {
	parsed, _ := v.schema.parsedIdentity()
	for _, identity := range []digest{v.schema.textIdentity, parsed} {
		if s.byIdentity[identity] == v.id {
			delete(s.byIdentity, identity)
		}
	}
	delete(s.unindexed[v.schema.Type], v.id)
}

// ReplayMarker implements coordinator.Machine.
func (*Machine) ReplayMarker(int64, bool) {}

// OnLoaded implements coordinator.Machine. It writes nothing: the topic stays as it is until a client
// changes the registry.
func (m *Machine) OnLoaded(time.Time) (r coordinator.Result) {
	if err := m.checkReadable(); err != nil {
		r.Events = append(r.Events, coordinator.LogEvent{
			Message: "schema registry is read-only", Args: []any{"reason", err}, Warning: true,
		})
	}
	return r
}

// Tick implements coordinator.Machine.
func (*Machine) Tick(time.Time) coordinator.Result { return coordinator.Result{} }

// NextDeadline implements coordinator.Machine.
func (*Machine) NextDeadline() time.Time { return time.Time{} }

var errUnreadable = errors.New("cannot decode a record that may assign an ID")

// checkReadable returns an errUnreadable that names the first unreadable record, if there is one.
func (m *Machine) checkReadable() error {
	if len(m.unreadable) == 0 {
		return nil
	}
	firstKey := ""
	firstOffset := m.nextOffset
	for key, offset := range m.unreadable {
		if offset < firstOffset {
			firstKey = key
			firstOffset = offset
		}
	}
	return fmt.Errorf("%w, at offset %d with the key %.200q", errUnreadable, firstOffset, firstKey)
}
