package registryspec

import (
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"uuid"
)

// Confluent's framing. A payload starts with magicID and a big-endian 4-byte schema ID. Alternatively, a
// header holds that prefix, or magicGUID and a 16-byte GUID. Protobuf's message indexes follow either.
const (
	magicID   = 0
	magicGUID = 1
	idBytes   = 4
	guidBytes = 16

	// KeySchemaHeader and ValueSchemaHeader name the record headers that can hold the prefix.
	KeySchemaHeader   = "__key_schema_id"
	ValueSchemaHeader = "__value_schema_id"
)

// Framed is a key or a value in Confluent's wire format.
type Framed struct {
	ID      int // Zero if GUID is set.
	GUID    string
	Prefix  []byte // The magic byte, and the ID or GUID.
	Payload []byte
}

// Frame returns payload with the prefix for a schema ID.
func Frame(id int, payload []byte) []byte {
	framed := append(make([]byte, 0, 1+idBytes+len(payload)), magicID)
	return append(binary.BigEndian.AppendUint32(framed, uint32(id)), payload...)
}

// FrameGUID returns the prefix for a schema's GUID, which only a header can hold.
func FrameGUID(guid []byte) []byte { return append([]byte{magicGUID}, guid...) }

// ParseFramed splits a key or a value. header is the value of its schema ID header, or nil. ok is false
// if data is null or not framed. The error reports an invalid header.
func ParseFramed(header, data []byte) (f Framed, ok bool, err error) {
	if data == nil {
		return f, false, nil
	}
	prefix := SchemaPrefix(header, data)
	switch {
	case prefix == nil && header != nil:
		return f, false, errors.New("invalid schema ID header")
	case prefix == nil:
		return f, false, nil
	case prefix[0] == magicGUID:
		f.GUID = FormatUUID(prefix[1:])
	case int32(binary.BigEndian.Uint32(prefix[1:])) > 0:
		f.ID = int(binary.BigEndian.Uint32(prefix[1:]))
	default:
		return f, false, nil
	}
	if header != nil {
		data = slices.Concat(header, data)
	}
	f.Prefix, f.Payload = data[:len(prefix)], data[len(prefix):]
	return f, true, nil
}

// SchemaPrefix returns the magic byte and the ID or GUID of a key or a value, or nil if it has none. header is the
// value of its schema ID header, or nil. It does not allocate.
func SchemaPrefix(header, data []byte) []byte {
	if len(header) > guidBytes && header[0] == magicGUID {
		return header[:1+guidBytes]
	}
	if header != nil {
		data = header
	}
	if len(data) > idBytes && data[0] == magicID {
		return data[:1+idBytes]
	}
	return nil
}

// FormatUUID returns the first 16 bytes of b in the standard text form of a UUID.
func FormatUUID(b []byte) string { return uuid.UUID(b).String() }

// TopicSubject returns the subject that serializers use by default for the keys or values of a topic.
func TopicSubject(topic string, isKey bool) string {
	if isKey {
		return topic + "-key"
	}
	return topic + "-value"
}

// IsTopicSubject reports whether subject has the form of a result of TopicSubject.
func IsTopicSubject(subject string) bool {
	return strings.HasSuffix(subject, "-key") || strings.HasSuffix(subject, "-value")
}
