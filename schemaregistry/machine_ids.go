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

	"minikafka/coordinator"
	"minikafka/metadata"
)

// This file ensures that no ID is issued twice. A new ID is above both its context's highest ID and the floor.
//
//   - Compaction removes permanently deleted schemas. A keyNoop record therefore saves the highest ID of
//     their context first.
//   - The log can lose records, or be deleted or replaced. The registry therefore records each new ID in the
//     cluster metadata before it returns it. If the log falls short of that record, the floor rises to the
//     highest recorded ID.
//   - A copy in another cluster may lack IDs of which this cluster knows nothing. The floor then rises by a
//     large gap. Its size differs between copies, because one source can have several successors.
//
// The claim record stores the floor. It precedes the first record that is written after such an event, so
// every prefix of the log that has a later ID also has the floor.

const (
	// claimSubject is the subject of the claim's keyNoop record, and highestIDPrefix precedes a context in
	// that of its highest ID. Other registries ignore the values of such records.
	claimSubject    = "minikafka.claim"
	highestIDPrefix = "minikafka.highest.id:"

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
}

// claim is the record with which the registry starts to write to a log.
type claim struct {
	// TopicID and StoppedMs are those of the writer's logOrigin. TopicID is empty if the log has no claim.
	TopicID   string `json:"topicId"`
	StoppedMs int64  `json:"stoppedMs,omitempty"`
	Floor     int32  `json:"floor,omitempty"`
	// LostUpTo is the highest ID whose record this cluster may have lost. An absent ID up to it is not known
	// to be unused or deleted.
	LostUpTo int32 `json:"lostUpTo,omitempty"`
}

type highestIDValue struct {
	HighestID int32 `json:"highestId"`
}

func (m *Machine) applyNoop(offset int64, subject string, value []byte) error {
	context, isHighestID := strings.CutPrefix(subject, highestIDPrefix)
	if value == nil || !isHighestID && subject != claimSubject {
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
	recorded, stored := m.origin.issued, m.issuedIDs()
	return recorded.TopicID != "" && (stored.TopicID != recorded.TopicID || stored.Offset < recorded.Offset ||
		stored.HighestID < recorded.HighestID || stored.Total < recorded.Total)
}

// isUnclaimedCopy reports whether the log is a copy to which the registry has not written yet. A claim of
// another topic reveals a copy that has no mirror state, such as one by MirrorMaker.
func (m *Machine) isUnclaimedCopy() bool {
	return m.origin.stoppedMs != 0 && m.claim.StoppedMs != m.origin.stoppedMs ||
		m.claim.TopicID != "" && m.claim.TopicID != m.origin.topicID
}

// requiredClaim returns the claim that the log must have before the next write.
func (m *Machine) requiredClaim() claim {
	c := claim{TopicID: m.origin.topicID, StoppedMs: m.origin.stoppedMs, Floor: m.claim.Floor, LostUpTo: m.claim.LostUpTo}
	if m.hasLostIDs() {
		c.Floor = max(c.Floor, m.origin.issued.HighestID)
		c.LostUpTo = max(c.LostUpTo, m.origin.issued.HighestID)
	}
	if m.isUnclaimedCopy() {
		seed := newDigest(c.TopicID, strconv.FormatInt(c.StoppedMs, 10))
		gap := minGap + int32(binary.BigEndian.Uint32(seed[:])%gapSpread)
		base := max(c.Floor, m.highestID, m.origin.issued.HighestID)
		c.Floor = base + min(gap, (math.MaxInt32-base)/2)
	}
	return c
}

// isClaimed reports whether the log has the required claim.
func (m *Machine) isClaimed() bool { return m.claim == m.requiredClaim() }

// claimRecords returns the records that must precede the next write. With a new claim, they also repair what
// another registry has left: they save the deleted IDs, and delete the keys that compaction would revive.
func (m *Machine) claimRecords() (records []coordinator.Record) {
	if !m.isClaimed() {
		records = append(records, recordKey{Type: keyNoop, Subject: claimSubject}.record(m.requiredClaim()))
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
