package schemaregistry

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"minikafka/internal/server/coordinator"
	"minikafka/internal/server/metadata"
)

// This file ensures that no ID is issued twice. A new ID is above both its context's highest ID and the floor.
//
//   - Compaction removes permanently deleted schemas. A keyNoop record therefore saves the highest ID of
//     their context first. Another saves a hash of each schema, so that an import cannot give its ID to another.
//   - The log can lose records, or be deleted or replaced. The registry therefore records each new ID in the
//     cluster metadata before it returns it. If the log falls short of that record, the floor rises to the
//     highest recorded ID.
//   - A copy in another cluster may lack IDs of which this cluster knows nothing. The floor then rises by a
//     large gap. Its size differs between copies, because one source can have several successors.
//   - A registry without IDs gets the same gap if its cluster has copied topics, whose records have foreign IDs.
//
// The claim record stores the floor. It precedes the first record that is written after such an event, so
// every prefix of the log that has a later ID also has the floor.

const (
	// claimSubject is the subject of the claim's keyNoop record, and highestIDPrefix precedes a context in
	// that of its highest ID. Other registries ignore the values of such records.
	claimSubject    = "minikafka.claim"
	highestIDPrefix = "minikafka.highest.id:"
	// deletedIDPrefix precedes "ID:context" in the subject of a permanently deleted ID.
	deletedIDPrefix = "minikafka.deleted.id:"
	// deletedIDOverhead estimates the memory of an entry of Machine.deletedIDs.
	deletedIDOverhead = 96

	// The gap after a copy is at least minGap and less than minGap+gapSpread. Two copies that each issue
	// n IDs overlap with a probability of about 2n/gapSpread. The IDs suffice for about 700 gaps in a row.
	minGap    = 1_000_000
	gapSpread = 1 << 22
)

// logOrigin is what the cluster metadata says about the log when its leader loads it.
type logOrigin struct {
	topicID string
	// stoppedMs identifies the failover or restore that made the topic writable. It is 0 if there is none.
	stoppedMs int64
	issued    metadata.IssuedSchemaIDs
	// hasCopiedTopics is true if the cluster has a mirrored or restored topic. It matters only until the first
	// ID or gap, and the leader keeps it current until then.
	hasCopiedTopics bool
}

// contextID is an ID with its context.
type contextID struct {
	context string
	id      int32
}

func (c contextID) deletedKey() recordKey {
	return recordKey{Type: keyNoop, Subject: deletedIDPrefix + strconv.Itoa(int(c.id)) + ":" + c.context}
}

func compareContextIDs(a, b contextID) int {
	return cmp.Or(cmp.Compare(a.context, b.context), cmp.Compare(a.id, b.id))
}

type deletedIDValue struct {
	Identity []byte `json:"identity"` // The schema's textIdentity.
}

// applyDeletedID applies the record whose subject has name after deletedIDPrefix.
func (m *Machine) applyDeletedID(name string, value []byte) error {
	number, context, _ := strings.Cut(name, ":")
	id, err := strconv.ParseInt(number, 10, 32)
	var decoded deletedIDValue
	if err == nil && value != nil {
		err = json.Unmarshal(value, &decoded)
	}
	if err != nil {
		return err
	}
	key := contextID{context, int32(id)}
	if _, ok := m.deletedIDs[key]; ok {
		m.memBytes -= deletedIDOverhead + len(name)
		delete(m.deletedIDs, key)
	}
	if len(decoded.Identity) == len(digest{}) {
		m.memBytes += deletedIDOverhead + len(name)
		m.deletedIDs[key] = digest(decoded.Identity)
	}
	return nil
}

// claim is the record with which the registry starts to write to a log.
type claim struct {
	// TopicID and StoppedMs are those of the writer's logOrigin. TopicID is empty if the log has no claim.
	TopicID   string `json:"topicId"`
	StoppedMs int64  `json:"stoppedMs,omitempty"`
	Floor     int32  `json:"floor,omitempty"`
	// LostUpTo and LostTotal are the highest HighestID and Total of metadata.IssuedSchemaIDs that the log has ever
	// fallen short of. IsLossAccepted is true if an operator has acknowledged the loss since.
	LostUpTo       int32 `json:"lostUpTo,omitempty"`
	LostTotal      int64 `json:"lostTotal,omitempty"`
	IsLossAccepted bool  `json:"lossAccepted,omitempty"`
}

type highestIDValue struct {
	HighestID int32 `json:"highestId"`
}

func (m *Machine) applyNoop(offset int64, subject string, value []byte) error {
	if name, ok := strings.CutPrefix(subject, deletedIDPrefix); ok {
		return m.applyDeletedID(name, value)
	}
	context, isHighestID := strings.CutPrefix(subject, highestIDPrefix)
	isReservedSubject := isHighestID || subject == claimSubject
	if value == nil || !isReservedSubject {
		return nil
	}
	var decoded struct {
		claim
		highestIDValue
	}
	if err := json.Unmarshal(value, &decoded); err != nil {
		return err
	}
	m.lastIDOffset = offset
	if isHighestID {
		m.raiseHighestID(context, decoded.HighestID)
		m.contexts[context].saved = decoded.HighestID
	} else {
		m.claim = decoded.claim
		m.highestID = max(m.highestID, m.claim.Floor)
	}
	return nil
}

func (m *Machine) raiseHighestID(context string, id int32) {
	space := m.idSpace(context)
	m.highestIDSum += int64(max(0, id-space.highest))
	space.highest = max(space.highest, id)
	m.highestID = max(m.highestID, id)
}

// issuedIDs returns the record of the IDs for which the log accounts.
func (m *Machine) issuedIDs() metadata.IssuedSchemaIDs {
	return metadata.IssuedSchemaIDs{
		TopicID: m.origin.topicID, Offset: m.lastIDOffset, HighestID: m.highestID,
		Total: m.highestIDSum + int64(m.claim.Floor),
	}
}

// hasLostIDs reports whether this cluster may have issued IDs that the log lacks.
func (m *Machine) hasLostIDs() bool {
	recorded := m.origin.issued.TopicID
	isTopicReplaced := recorded != "" && recorded != m.origin.topicID
	return isTopicReplaced || m.lacksRecords()
}

// lacksRecords reports whether the log falls short of the cluster metadata. A restored topic has another ID,
// but does not.
func (m *Machine) lacksRecords() bool {
	recorded := m.origin.issued
	stored := m.issuedIDs()
	if recorded.TopicID == "" {
		return false
	}
	hasFewerIDs := stored.HighestID < recorded.HighestID || stored.Total < recorded.Total
	hasShorterLog := stored.TopicID == recorded.TopicID && stored.Offset < recorded.Offset
	return hasFewerIDs || hasShorterLog
}

// hasLostSchemas reports whether the log has lost schemas that were neither imported again nor acknowledged.
//
// LostTotal is at least the number of IDs that had been issued, and later IDs are above LostUpTo. Nothing is
// therefore missing once the log accounts for LostTotal IDs up to LostUpTo. If the IDs had gaps, it never does.
func (m *Machine) hasLostSchemas() bool {
	c := m.requiredClaim()
	if c.IsLossAccepted || c.LostTotal <= m.recoveredTotal {
		return false
	}
	if int64(m.versionCount+len(m.deletedIDs)) < c.LostTotal || m.countIDs(c.LostUpTo) < c.LostTotal {
		return true
	}
	m.recoveredTotal = c.LostTotal
	return false
}

// countIDs counts the stored and the permanently deleted IDs from 1 to last, in all contexts.
func (m *Machine) countIDs(last int32) (count int64) {
	for _, space := range m.contexts {
		for id := range space.versions {
			if id > 0 && id <= last {
				count++
			}
		}
	}
	for key := range m.deletedIDs {
		if key.id > 0 && key.id <= last && len(m.versionsWithID(key.context, key.id)) == 0 {
			count++
		}
	}
	return count
}

// mayBeMissing reports whether an ID without versions may stand for a schema that was lost or not copied.
func (m *Machine) mayBeMissing(key contextID) bool {
	_, isDeleted := m.deletedIDs[key]
	return !isDeleted && key.id > 0 && key.id <= m.requiredClaim().Floor
}

// trackAmbiguity maintains ambiguousIDs after v has been added or removed.
func (m *Machine) trackAmbiguity(v *version) {
	key := contextID{contextOf(v.subject), v.id}
	users := m.versionsWithID(key.context, key.id)
	differs := func(other *version) bool { return other.schema.textIdentity != users[0].schema.textIdentity }
	switch {
	case len(users) > 0 && differs(users[len(users)-1]):
		m.ambiguousIDs[key] = true
	case m.ambiguousIDs[key] && !slices.ContainsFunc(users, differs):
		delete(m.ambiguousIDs, key)
	}
}

// isUnclaimedCopy reports whether the log is a copy to which the registry has not written yet. A claim of
// another topic reveals a copy that has no mirror state, such as one by MirrorMaker.
func (m *Machine) isUnclaimedCopy() bool {
	isStopUnclaimed := m.origin.stoppedMs != 0 && m.claim.StoppedMs != m.origin.stoppedMs
	isClaimOfOtherTopic := m.claim.TopicID != "" && m.claim.TopicID != m.origin.topicID
	return isStopUnclaimed || isClaimOfOtherTopic
}

// requiredClaim returns the claim that the log must have before the next write.
func (m *Machine) requiredClaim() claim {
	c := m.claim
	recorded := m.origin.issued
	c.TopicID = m.origin.topicID
	c.StoppedMs = m.origin.stoppedMs
	if m.hasLostIDs() {
		c.Floor = max(c.Floor, recorded.HighestID)
	}
	if m.lacksRecords() && (recorded.HighestID > c.LostUpTo || recorded.Total > c.LostTotal) {
		c.LostUpTo = max(c.LostUpTo, recorded.HighestID)
		c.LostTotal = max(c.LostTotal, recorded.Total)
		c.IsLossAccepted = false
	}
	hasTopicsWithoutSchemas := m.origin.hasCopiedTopics && m.highestID == 0
	if m.isUnclaimedCopy() || hasTopicsWithoutSchemas {
		seed := newDigest(c.TopicID, strconv.FormatInt(c.StoppedMs, 10))
		gap := minGap + int32(binary.BigEndian.Uint32(seed[:])%gapSpread)
		base := max(c.Floor, m.highestID, m.origin.issued.HighestID)
		c.Floor = base + min(gap, (math.MaxInt32-base)/2)
	}
	return c
}

func (c claim) record() coordinator.Record {
	return recordKey{Type: keyNoop, Subject: claimSubject}.record(c)
}

// acceptLossRecords returns the records that acknowledge a loss, or nil if there is none.
func (m *Machine) acceptLossRecords() []coordinator.Record {
	if !m.hasLostSchemas() {
		return nil
	}
	c := m.requiredClaim()
	c.IsLossAccepted = true
	return []coordinator.Record{c.record()}
}

// isClaimed reports whether the log has the required claim.
func (m *Machine) isClaimed() bool { return m.claim == m.requiredClaim() }

// claimRecords returns the records that must precede the next write. With a new claim, they also repair what
// another registry has left: they save the deleted IDs, and delete the keys that compaction would revive.
func (m *Machine) claimRecords() (records []coordinator.Record) {
	if !m.isClaimed() {
		records = append(records, m.requiredClaim().record())
	} else if m.isRepaired {
		return nil
	}
	for _, context := range slices.Sorted(maps.Keys(m.contexts)) {
		if s := m.contexts[context]; s.saved < s.highest && len(s.versions[s.highest]) == 0 {
			records = append(records, m.highestIDRecord(context))
		}
	}
	var orphans []recordKey
	for key := range m.keyForms {
		if !m.exists(key) {
			orphans = append(orphans, key)
		}
	}
	slices.SortFunc(orphans, func(a, b recordKey) int {
		return cmp.Or(cmp.Compare(a.Type, b.Type), cmp.Compare(a.Subject, b.Subject), cmp.Compare(a.Version, b.Version))
	})
	m.isRepaired = len(records)+len(orphans) == 0
	return append(records, m.tombstones(orphans...)...)
}

func (m *Machine) highestIDRecord(context string) coordinator.Record {
	key := recordKey{Type: keyNoop, Subject: highestIDPrefix + context}
	return key.record(highestIDValue{m.contexts[context].highest})
}

// nextID returns the ID for a new schema in a context.
func (m *Machine) nextID(context string) (int32, error) {
	last := m.requiredClaim().Floor
	if space := m.contexts[context]; space != nil {
		last = max(last, space.highest)
	}
	if last == math.MaxInt32 {
		return 0, newError(codeNotPermitted, "All IDs up to %d are used. Import the schema with an unused ID.", last)
	}
	return last + 1, nil
}
