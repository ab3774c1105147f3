// Package schemaformat parses, prints and compares Avro, Protobuf and JSON schemas, and converts records
// between their binary form and JSON. It follows the documented behavior of Confluent's Schema Registry.
//
// All input is treated as hostile: every function returns within bounded time and memory, does not
// panic, and accesses neither files nor the network. docs/design/groups.md explains the choice of libraries.
package schemaformat

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json/v2"
	"errors"
	"fmt"
	"strings"

	"minikafka/internal/lib/schemaformat/internal/avro"
	"minikafka/internal/lib/schemaformat/internal/base"
	"minikafka/internal/lib/schemaformat/internal/jsonschema"
	"minikafka/internal/lib/schemaformat/internal/protobuf"
	"minikafka/internal/lib/schemaformat/internal/shape"
)

// Type is the value of schemaType in the REST API.
type Type string

// The supported schema types.
const (
	Avro     Type = "AVRO"
	Protobuf Type = "PROTOBUF"
	JSON     Type = "JSON"
)

var (
	// ErrInvalid reports a malformed schema, or a record that does not match its schema.
	ErrInvalid = errors.New("invalid")
	// ErrTooLarge reports a schema or record that exceeds a limit on size, depth or complexity.
	ErrTooLarge = base.ErrTooLarge
)

// MissingReferenceError accompanies ErrInvalid for an import, a type or a $ref that no reference provides.
type MissingReferenceError = base.MissingReferenceError

// Schema is a parsed schema with its references. It is immutable and safe for concurrent use.
type Schema struct {
	typ         Type
	parsed      parsedSchema
	printed     base.Printed
	key         string
	equivalence string
	memoryBytes int64
	standalone  bool  // the schema has no references
	ruleErr     error // If not nil, it is the result of encoding any record. See WithRules.
}

// parsedSchema is implemented by each format.
type parsedSchema interface {
	Print() (base.Printed, error)
	Format(name string) (text string, supported bool, err error)
	Decode(payload []byte, maxBytes int) ([]byte, error)
	Encode(json []byte, message string) ([]byte, error)
	Shape(message string) (*shape.Shape, error)
}

// Parse parses a schema that is about to be registered. Errors match ErrInvalid or ErrTooLarge.
func Parse(src *Source) (*Schema, error) { return parse(src, true) }

// ParseStored parses a schema that a registry has already accepted. It has higher limits than Parse,
// and ignores defects that do not affect the encoding, such as invalid names.
func ParseStored(src *Source) (*Schema, error) { return parse(src, false) }

func parse(src *Source, strict bool) (_ *Schema, err error) {
	defer classifyError("schema", &err)
	files, err := flatten(src, strict)
	if err != nil {
		return nil, err
	}
	s := &Schema{typ: typeOf(src), standalone: len(files) == 1, memoryBytes: estimateMemory(typeOf(src), files)}
	switch s.typ {
	case Avro:
		s.parsed, err = avro.Parse(files, strict)
	case Protobuf:
		s.parsed, err = protobuf.Parse(files, strict)
	case JSON:
		s.parsed, err = jsonschema.Parse(files, strict)
	default:
		err = fmt.Errorf("unknown schema type %s; use AVRO, PROTOBUF or JSON", base.Quote(string(s.typ)))
	}
	if err != nil {
		return nil, err
	}
	s.printed, err = s.parsed.Print()
	if err != nil {
		return nil, err
	}
	// The printed forms are stored, and clients send them back.
	if n := max(len(s.printed.Text), len(s.printed.Normalized)); strict && n > MaxSchemaBytes {
		return nil, base.TooLargef("its printed form has %d bytes, and the limit is %d", n, MaxSchemaBytes)
	}
	s.key = s.hash(s.printed.Identity)
	s.equivalence = s.hash(cmp.Or(s.printed.Inlined, s.printed.Normalized))
	s.printed.Identity, s.printed.Inlined = "", ""
	return s, nil
}

func (s *Schema) hash(form string) string {
	sum := sha256.Sum256([]byte(string(s.typ) + "\n" + form))
	return hex.EncodeToString(sum[:])
}

// Type returns the schema's type.
func (s *Schema) Type() Type { return s.typ }

// Text returns the printed form, which a registry stores. It has no comments, and is equal for
// sources that differ only in formatting. A Protobuf descriptor is printed as a .proto file.
func (s *Schema) Text() string { return s.printed.Text }

// Normalized returns the form that is stored and compared under normalize=true. It sorts whatever
// has no significant order, such as properties, imports and options, and qualifies Protobuf type names.
func (s *Schema) Normalized() string { return s.printed.Normalized }

// Key returns the identity of the parsed form as 64 hexadecimal digits. A .proto file and its
// descriptor have the same key. The key does not cover the contents of references.
func (s *Schema) Key() string { return s.key }

// EquivalenceKey is like Key, but also equal for schemas that have the same Normalized form, and for Avro schemas
// that differ only in whether they define a type or reference it.
func (s *Schema) EquivalenceKey() string { return s.equivalence }

// IsOptionalReference reports whether two schemas with one EquivalenceKey are equivalent although only one has a
// reference of this name. The key covers the contents of Avro references, and some Protobuf files are built in.
func IsOptionalReference(typ Type, name string) bool {
	if typ == Protobuf {
		return protobuf.IsBuiltIn(name)
	}
	return typ == Avro
}

// MemoryBytes returns an upper estimate of the memory that the schema retains, with its references.
func (s *Schema) MemoryBytes() int64 { return s.memoryBytes }

// Format returns the schema in the form that the REST parameter "format" selects:
//
//   - "resolved" (Avro) includes the definitions of referenced types;
//   - "serialized" (Protobuf) is a FileDescriptorProto in base64.
//
// Any other name selects Text, because clients send one name for schemas of all types.
func (s *Schema) Format(name string) (_ string, err error) {
	defer classifyError("schema", &err)
	text, supported, err := s.parsed.Format(name)
	if !supported {
		return s.Text(), nil
	}
	return text, err
}

// Decode converts a record to compact JSON of at most maxBytes. payload is the part after the schema
// ID, and for Protobuf starts with the message indexes. Errors match ErrInvalid or ErrTooLarge.
//
// Avro unions are unwrapped unless that loses the branch; decimals are exact numbers; dates, times
// and timestamps are ISO 8601 strings; bytes are strings of the code points 0 to 255. Protobuf uses
// the standard JSON mapping, with the field names of the schema and with zero values. Fields that the
// schema does not declare appear in base64 as the member "@unknown", which Encode writes back.
// A JSON record is not validated, because its producer need not have validated it either.
func (s *Schema) Decode(payload []byte, maxBytes int) ([]byte, error) {
	return decode(s.parsed.Decode, payload, maxBytes)
}

// decode calls the Decode method of a format, enforces maxBytes, and classifies the error.
func decode(convert func([]byte, int) ([]byte, error), payload []byte, maxBytes int) (json []byte, err error) {
	defer classifyError("record", &err)
	json, err = convert(payload, maxBytes)
	if err == nil && len(json) > maxBytes {
		return nil, base.DecodedTooLarge(maxBytes)
	}
	return json, err
}

// Encode validates a JSON value and converts it to a payload for Decode. It accepts Decode's output
// and the format's standard JSON encoding. message is the full or unqualified name of a Protobuf
// message, or "" for the first message. Errors match ErrWriteRule, or else name the field
// and match ErrInvalid or ErrTooLarge.
func (s *Schema) Encode(json []byte, message string) (payload []byte, err error) {
	if s.ruleErr != nil {
		return nil, s.ruleErr
	}
	defer classifyError("record", &err)
	if err := checkRecordSize(json); err != nil {
		return nil, err
	}
	if message != "" && s.typ != Protobuf {
		return nil, fmt.Errorf("a message name applies only to Protobuf, and this schema is %s", s.typ)
	}
	return s.parsed.Encode(json, message)
}

// Reencode is like Encode for an edited form of the record original. The result has the same Protobuf message. A JSON
// record keeps its text wherever json has the same values.
func (s *Schema) Reencode(json, original []byte) (payload []byte, err error) {
	p, ok := s.parsed.(*jsonschema.Schema)
	if !ok {
		return s.Encode(json, s.MessageName(original))
	}
	if s.ruleErr != nil {
		return nil, s.ruleErr
	}
	defer classifyError("record", &err)
	if err := checkRecordSize(json); err != nil {
		return nil, err
	}
	return p.Reencode(json, original)
}

func checkRecordSize(json []byte) error {
	if len(json) > base.MaxRecordBytes {
		return base.TooLargef("it has %d bytes, and the limit is %d", len(json), base.MaxRecordBytes)
	}
	return nil
}

// Messages returns the full names of the Protobuf messages that Encode accepts, the default first.
// It returns nil for other types.
func (s *Schema) Messages() []string {
	if p, ok := s.parsed.(*protobuf.Schema); ok {
		return p.Messages()
	}
	return nil
}

// RecordNames returns the names that the record name strategies of serializers can take from the schema: the full name
// of an Avro type, the title of a JSON schema, or those of the Protobuf messages.
func (s *Schema) RecordNames() []string {
	switch p := s.parsed.(type) {
	case *avro.Schema:
		return []string{p.Name()}
	case *protobuf.Schema:
		return p.Messages()
	}
	var root struct {
		Title string `json:"title"`
	}
	if json.Unmarshal([]byte(s.Text()), &root) != nil || root.Title == "" { // A schema can also be a boolean.
		return nil
	}
	return []string{root.Title}
}

// MessageName returns the full name of the Protobuf message that a payload's indexes select.
// It returns "" for other types and for invalid indexes.
func (s *Schema) MessageName(payload []byte) string {
	defer classifyError("record", new(error))
	if p, ok := s.parsed.(*protobuf.Schema); ok {
		return p.MessageName(payload)
	}
	return ""
}

// Message converts between JSON and one Protobuf message, whose binary form has no message indexes.
type Message struct {
	parsed  protobuf.Message
	ruleErr error
}

// Message returns the Protobuf message that Encode selects for name. Errors match ErrInvalid or ErrTooLarge.
func (s *Schema) Message(name string) (_ Message, err error) {
	defer classifyError("schema", &err)
	p, ok := s.parsed.(*protobuf.Schema)
	if !ok {
		return Message{}, fmt.Errorf("its type is %s, not %s", s.typ, Protobuf)
	}
	parsed, err := p.Message(name)
	return Message{parsed, s.ruleErr}, err
}

// Name returns the full name of m.
func (m Message) Name() string { return m.parsed.Name() }

// Decode is like Schema.Decode.
func (m Message) Decode(data []byte, maxBytes int) ([]byte, error) {
	return decode(m.parsed.Decode, data, maxBytes)
}

// Encode is like Schema.Encode. The result is empty but not nil for a message without set fields.
func (m Message) Encode(json []byte) (data []byte, err error) {
	if m.ruleErr != nil {
		return nil, m.ruleErr
	}
	defer classifyError("record", &err)
	if err := checkRecordSize(json); err != nil {
		return nil, err
	}
	return m.parsed.AppendEncoded([]byte{}, json)
}

// Incompatibility is one reason why a reader cannot read a writer's records. Rule is a constant such
// as READER_FIELD_MISSING_DEFAULT_VALUE, Path locates the field, and Message explains the cause and
// the fix. String joins the three.
type Incompatibility = base.Incompatibility

// ParseLevel returns the directions that a compatibility level checks. ok is false for an unknown level.
func ParseLevel(level string) (backward, forward, transitive, ok bool) {
	direction, transitive := strings.CutSuffix(level, "_TRANSITIVE")
	backward = direction == "BACKWARD" || direction == "FULL"
	forward = direction == "FORWARD" || direction == "FULL"
	return backward, forward, transitive, backward || forward || level == "NONE"
}

// CheckLevel returns the reasons why a compatibility level does not admit next after old. They refer to old
// as oldName, such as "version 2".
func CheckLevel(level string, next, old *Schema, oldName string) (reasons []string) {
	check := func(reader, writer *Schema, readerName, writerName string) {
		for _, found := range CanRead(reader, writer) {
			reasons = append(reasons, fmt.Sprintf("%s (reader) cannot read data of %s (writer), which %s requires: %s",
				readerName, writerName, level, found))
		}
	}
	backward, forward, _, _ := ParseLevel(level)
	if backward {
		check(next, old, "the new schema", oldName)
	}
	if forward {
		check(old, next, oldName, "the new schema")
	}
	return reasons
}

// CanRead returns the reasons why a consumer with the schema reader cannot read all records that
// were written with the schema writer, or nil if it can. It returns at most 20 reasons.
// Schemas that are too complex to compare are incompatible, under the rule TOO_COMPLEX.
func CanRead(reader, writer *Schema) []Incompatibility {
	if reader.typ != writer.typ {
		return []Incompatibility{{Rule: "SCHEMA_TYPE_CHANGED", Message: fmt.Sprintf(
			"the reader is %s but the writer is %s; use a new subject for a different format", reader.typ, writer.typ)}}
	}
	isEquivalent := reader.key == writer.key && reader.standalone && writer.standalone
	if reader == writer || isEquivalent {
		return nil
	}
	switch r := reader.parsed.(type) {
	case *avro.Schema:
		return avro.CanRead(r, writer.parsed.(*avro.Schema))
	case *protobuf.Schema:
		return protobuf.CanRead(r, writer.parsed.(*protobuf.Schema))
	default:
		return jsonschema.CanRead(r.(*jsonschema.Schema), writer.parsed.(*jsonschema.Schema))
	}
}

// classifyError makes *err match ErrInvalid or ErrTooLarge, and bounds its length, since libraries
// quote their input. It must be deferred: it also converts a panic in a library to an error.
func classifyError(subject string, err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("internal error: %v", p)
	}
	if *err == nil {
		return
	}
	detail := base.Abbreviate((*err).Error(), 1000)
	if errors.Is(*err, ErrTooLarge) {
		*err = fmt.Errorf("%s is %w: %s", subject, ErrTooLarge, detail)
	} else if missing, ok := errors.AsType[*MissingReferenceError](*err); ok {
		*err = fmt.Errorf("%w %s: %w", ErrInvalid, subject, &MissingReferenceError{Name: missing.Name, Message: detail})
	} else {
		*err = fmt.Errorf("%w %s: %s", ErrInvalid, subject, detail)
	}
}
