package schemaregistry

import (
	"bytes"
	"cmp"
	"crypto/md5" //nolint:gosec // The API defines a GUID as an MD5 hash. Identity uses SHA-256.
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"minikafka/internal/lib/schemaformat"
)

// reference names a version that a schema imports. Subject is relative to the context of that schema.
type reference struct {
	Name    string `json:"name"`
	Subject string `json:"subject"`
	Version int32  `json:"version"`
}

// schemaBody holds the fields that describe a schema, in requests, responses and records alike.
type schemaBody struct {
	Type       schemaformat.Type `json:"schemaType,omitempty"` // Empty for Avro.
	References []reference       `json:"references,omitempty"`
	Metadata   json.RawMessage   `json:"metadata,omitempty"`
	RuleSet    json.RawMessage   `json:"ruleSet,omitempty"`
	Text       string            `json:"schema"`
	GUID       string            `json:"guid,omitempty"` // It must be last; see omitNewMembers.
}

func (b *schemaBody) formatType() schemaformat.Type { return cmp.Or(b.Type, schemaformat.Avro) }

// isDescriptor reports whether Text is a Protobuf descriptor in base64 instead of a .proto file.
func (b *schemaBody) isDescriptor() bool {
	return b.Type == schemaformat.Protobuf && !strings.ContainsAny(b.Text, " \n;")
}

// digest is a truncated SHA-256 hash.
type digest [16]byte

func newDigest(parts ...string) digest {
	h := sha256.New()
	for _, part := range parts {
		_, _ = h.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(part))), part...))
	}
	return digest(h.Sum(nil))
}

// schema is the content that an ID stands for. The versions with that ID share it. It is immutable, except
// for keys and recordNames.
type schema struct {
	schemaBody
	// references, metadata and ruleSet are canonical forms of those fields, or empty.
	references, metadata, ruleSet string
	// textIdentity is equal for schemas with the same type, text, references, metadata and rules.
	textIdentity digest
	// keys is nil until the text has been parsed.
	keys atomic.Pointer[parsedKeys]
	// recordNames is nil until the validation of a topic has needed it.
	recordNames atomic.Pointer[[]string]
}

// parsedKeys holds the hashes of Key and EquivalenceKey of a schemaformat.Schema.
type parsedKeys struct{ equal, equivalent digest }

func newParsedKeys(parsed *schemaformat.Schema) *parsedKeys {
	return &parsedKeys{newDigest(parsed.Key()), newDigest(parsed.EquivalenceKey())}
}

// newSchema computes the canonical forms, and the GUID unless b has one.
func newSchema(b schemaBody) *schema {
	if b.Type == schemaformat.Avro {
		b.Type = ""
	}
	s := &schema{schemaBody: b, metadata: canonicalJSON(b.Metadata), ruleSet: canonicalJSON(b.RuleSet)}
	if s.metadata == "" {
		s.Metadata = nil
	}
	if s.ruleSet == "" {
		s.RuleSet = nil
	}
	if len(b.References) > 0 {
		s.references = string(marshal(sortedReferences(b.References)))
	}
	s.textIdentity = s.identity(s.Text)
	if s.GUID == "" {
		s.GUID = s.computeGUID()
	}
	return s
}

func sortedReferences(references []reference) []reference {
	return slices.SortedStableFunc(slices.Values(references), func(a, b reference) int {
		return strings.Compare(a.Name, b.Name)
	})
}

// identity returns the hash of the schema, with form in place of its text.
func (s *schema) identity(form string) digest {
	return newDigest(string(s.Type), form, s.references, s.metadata, s.ruleSet)
}

// parsedIdentity is like textIdentity for the parsed form. ok is false if the text has not been parsed.
func (s *schema) parsedIdentity() (_ digest, ok bool) {
	keys := s.keys.Load()
	if keys == nil {
		return digest{}, false
	}
	return s.identity(string(keys.equal[:])), true
}

// hasEquivalentReferences reports whether one schema has all references of the other, and the rest are optional.
// Replacing a reference is always a change, because it changes which version is protected from deletion.
func hasEquivalentReferences(a, b *schema) bool {
	if len(a.References) < len(b.References) {
		a, b = b, a
	}
	rest := map[reference]bool{}
	for _, r := range b.References {
		rest[r] = true
	}
	for _, r := range a.References {
		if !rest[r] && !schemaformat.IsOptionalReference(a.formatType(), r.Name) {
			return false
		}
		delete(rest, r)
	}
	return len(rest) == 0
}

func (s *schema) computeGUID() string {
	data := []byte(s.Text)
	for _, r := range s.References {
		data = binary.BigEndian.AppendUint32(append(append(data, r.Name...), r.Subject...), uint32(r.Version))
	}
	h := md5.Sum(append(append(data, s.metadata...), s.ruleSet...)) //nolint:gosec // See the import.
	return fmt.Sprintf("%x-%x-%x-%x-%x", h[:4], h[4:6], h[6:8], h[8:10], h[10:])
}

// properties returns the strings in the schema's metadata.properties.
func (s *schema) properties() map[string]string {
	var metadata struct {
		Properties map[string]string `json:"properties"`
	}
	_ = json.Unmarshal(s.Metadata, &metadata) // It skips the values of other types.
	return metadata.Properties
}

// memoryBytes estimates the memory of the schema and of its entries in the indexes.
func (s *schema) memoryBytes() int {
	const overhead, textSlackDivisor = 512, 8 // The allocator rounds sizes up by at most an eighth.
	return overhead + len(s.Text) + len(s.Text)/textSlackDivisor +
		2*(len(s.Metadata)+len(s.RuleSet)) + 3*len(s.references)
}

// canonicalJSON returns a form that does not depend on formatting, on the order of keys, or on whether a
// client spells out default values. It returns "" for an empty or invalid value.
func canonicalJSON(raw json.RawMessage) string {
	if len(raw) == 0 {
		return ""
	}
	var value any
	decoder := json.NewDecoder(bytes.NewReader(raw))
	decoder.UseNumber()
	if decoder.Decode(&value) != nil || pruneDefaults(value) {
		return ""
	}
	return string(marshal(value))
}

// pruneDefaults removes null, false and empty members from the objects in value, and reports whether value
// is then itself such a value. The decoder has limited its depth.
func pruneDefaults(value any) (isDefault bool) {
	switch v := value.(type) {
	case map[string]any:
		maps.DeleteFunc(v, func(_ string, member any) bool { return pruneDefaults(member) })
		return len(v) == 0
	case []any:
		for _, element := range v {
			pruneDefaults(element)
		}
		return len(v) == 0
	}
	return value == nil || value == false
}

// marshal encodes a value of this package, which cannot fail. Like Java, it does not escape HTML.
func marshal(value any) []byte {
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(value)
	return bytes.TrimSuffix(b.Bytes(), []byte{'\n'})
}

// versionKey identifies a version.
type versionKey struct {
	subject string
	number  int32
}

// version is a schema's registration under a subject. It is immutable, so that requests can use it outside
// the event loop: a change replaces it.
type version struct {
	versionKey
	id      int32
	deleted bool // The version is soft-deleted.
	schema  *schema
	offset  int64 // The offset of its record.
	// unknownFields holds the fields of its record that this package does not interpret. It may be nil.
	unknownFields map[string]json.RawMessage
}

// target returns the version that a reference of subject names.
func (r reference) target(subject string) versionKey {
	return versionKey{qualify(contextOf(subject), r.Subject), r.Version}
}

// memoryBytes estimates the memory of the version without its schema.
func (v *version) memoryBytes() int {
	const overhead, referenceOverhead, fieldOverhead = 320, 128, 160
	n := overhead + len(v.subject) + referenceOverhead*len(v.schema.References)
	for name, value := range v.unknownFields {
		n += fieldOverhead + len(name) + len(value)
	}
	return n
}

// filterVersions returns the versions that are not soft-deleted, or all if includeDeleted is true. The
// result is a new slice.
func filterVersions(versions []*version, includeDeleted bool) []*version {
	return slices.DeleteFunc(slices.Clone(versions), func(v *version) bool { return v.deleted && !includeDeleted })
}

// latestVersion returns the last of the versions that filterVersions selects, or nil.
func latestVersion(versions []*version, includeDeleted bool) *version {
	for _, v := range slices.Backward(versions) {
		if includeDeleted || !v.deleted {
			return v
		}
	}
	return nil
}
