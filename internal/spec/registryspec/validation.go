package registryspec

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"uuid"
)

// This file defines which records a topic with schema validation accepts (docs/design/groups.md).

// The subject name strategies, by the names of Confluent's classes.
const (
	TopicNameStrategy       = "io.confluent.kafka.serializers.subject.TopicNameStrategy"
	RecordNameStrategy      = "io.confluent.kafka.serializers.subject.RecordNameStrategy"
	TopicRecordNameStrategy = "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy"
)

// The topic configs that enable the validation.
const (
	KeyValidationConfig   = "confluent.key.schema.validation"
	ValueValidationConfig = "confluent.value.schema.validation"
)

// SubjectRule selects the subjects whose schemas the keys, or the values, of a topic may have.
type SubjectRule struct {
	Topic    string `json:"topic"`
	IsKey    bool   `json:"isKey,omitempty"`
	Strategy string `json:"strategy"`
	// Context is the only context that counts. If it is empty, TopicNameStrategy applies to all contexts, and the
	// other strategies to the default one.
	Context string `json:"context,omitempty"`
}

// HeaderName returns the name of the header that can hold the schema ID.
func (r *SubjectRule) HeaderName() string {
	if r.IsKey {
		return KeySchemaHeader
	}
	return ValueSchemaHeader
}

// Explain returns the reason why a SchemaSet lacks a result of SchemaPrefix. It does not say whether another subject
// has the schema, because the producer may lack the permission to know that.
func (r *SubjectRule) Explain(prefix []byte) string {
	part, config := "value", ValueValidationConfig
	if r.IsKey {
		part, config = "key", KeyValidationConfig
	}
	subject := "the subject " + TopicSubject(r.Topic, r.IsKey)
	switch r.Strategy {
	case RecordNameStrategy:
		subject = "a subject that is its record name"
	case TopicRecordNameStrategy:
		subject = "a subject that is " + r.Topic + "- and its record name"
	}
	if r.Context != "" {
		subject += " in the context " + r.Context
	}
	if prefix == nil {
		return fmt.Sprintf("The %s has no schema ID, but %s requires a schema of %s", part, config, subject)
	}
	name := fmt.Sprint("ID ", binary.BigEndian.Uint32(prefix[1:]))
	if prefix[0] == magicGUID {
		name = "GUID " + FormatUUID(prefix[1:])
	}
	return fmt.Sprintf("The %s has the schema %s, but %s requires a schema of %s", part, name, config, subject)
}

// SchemaSet holds the schemas that a SubjectRule selects. It is immutable once it is sorted.
type SchemaSet struct {
	IDs   []int32     `json:"ids,omitempty"`
	GUIDs []uuid.UUID `json:"guids,omitempty"`
}

// Sort sorts s and removes duplicates, as Has requires.
func (s *SchemaSet) Sort() {
	slices.Sort(s.IDs)
	slices.SortFunc(s.GUIDs, compareGUIDs)
	s.IDs, s.GUIDs = slices.Compact(s.IDs), slices.Compact(s.GUIDs)
}

// Equal reports whether two sorted sets have the same schemas.
func (s *SchemaSet) Equal(other *SchemaSet) bool {
	return slices.Equal(s.IDs, other.IDs) && slices.Equal(s.GUIDs, other.GUIDs)
}

func compareGUIDs(a, b uuid.UUID) int { return bytes.Compare(a[:], b[:]) }

// Has reports whether s has the schema that a result of SchemaPrefix, which must not be nil, names.
func (s *SchemaSet) Has(prefix []byte) (found bool) {
	if prefix[0] == magicID {
		_, found = slices.BinarySearch(s.IDs, int32(binary.BigEndian.Uint32(prefix[1:])))
	} else {
		_, found = slices.BinarySearchFunc(s.GUIDs, uuid.UUID(prefix[1:]), compareGUIDs)
	}
	return found
}
