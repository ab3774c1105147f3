package protobuf

import (
	"errors"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"minikafka/schemaregistry/format/internal/base"
)

// measurer skips over a message before the library decodes it, to bound its depth and decoded size.
// Two bytes can stand for a message whose JSON lists thousands of zero values, and the library's
// recursion limit starts again in each google.protobuf.Any.
type measurer struct {
	budget           *base.DecodeBudget
	types            *dynamicpb.Types // resolves extensions and Any; may be nil
	memoryOnly       bool             // the message is not converted to JSON
	sawAny, sawMerge bool
	nameLength       map[protoreflect.EnumDescriptor]int
}

// Estimates of the memory that the library allocates, in bytes.
const (
	valueMemory   = 48
	messageMemory = 400
)

// measure checks a whole record.
func (m *measurer) measure(data []byte, message messageDescriptor) error {
	err := m.skipMessage(data, message, nil, 0)
	// Repeated occurrences of a singular message are merged. That can combine the type of one Any with
	// the value of another, which has then not been measured. Serializers do not write such records.
	if err == nil && m.sawAny && m.sawMerge {
		return errors.New("a record that contains google.protobuf.Any must not repeat a singular message field")
	}
	return err
}

func (m *measurer) skipMessage(data []byte, message messageDescriptor, path *base.Path, depth int) error {
	if depth > maxNesting {
		return base.TooDeep(maxNesting)
	}
	if err := m.chargeMessage(message); err != nil {
		return err
	}
	var typeURL, packed []byte
	singular := map[protowire.Number]bool{}
	for len(data) > 0 {
		number, wireType, tagLength := protowire.ConsumeTag(data)
		if tagLength < 0 {
			return path.Errorf("the record is truncated or has a malformed field number")
		}
		field, fieldPath := m.findField(message, number), path
		if field != nil {
			fieldPath = path.Field(string(field.Name()))
			m.noteOccurrence(field, singular)
		}
		content, length := consumeValue(number, wireType, data[tagLength:])
		if length < 0 {
			return fieldPath.Errorf("the value of field number %d is truncated or malformed", number)
		}
		data = data[tagLength+length:]
		if err := m.skipValue(content, field, fieldPath, depth); err != nil {
			return err
		}
		if number == 1 && wireType == protowire.BytesType {
			typeURL = content
		} else if number == 2 && wireType == protowire.BytesType {
			packed = content
		}
	}
	if message.FullName() == "google.protobuf.Any" && !m.memoryOnly {
		return m.skipAny(string(typeURL), packed, path, depth)
	}
	return nil
}

func (m *measurer) noteOccurrence(field fieldDescriptor, singular map[protowire.Number]bool) {
	if field.Message() != nil && field.Cardinality() != protoreflect.Repeated {
		m.sawMerge = m.sawMerge || singular[field.Number()]
		singular[field.Number()] = true
	}
}

func (m *measurer) skipAny(typeURL string, value []byte, path *base.Path, depth int) error {
	m.sawAny = true
	if typ, _ := m.types.FindMessageByURL(typeURL); typ != nil {
		return m.skipMessage(value, typ.Descriptor(), path, depth+1)
	}
	return nil
}

// consumeValue returns the content of a length-delimited value or a group, and the value's length.
// protowire limits the nesting of groups.
func consumeValue(number protowire.Number, wireType protowire.Type, data []byte) ([]byte, int) {
	switch wireType { //nolint:exhaustive // the other types have no content
	case protowire.BytesType:
		return protowire.ConsumeBytes(data)
	case protowire.StartGroupType:
		return protowire.ConsumeGroup(number, data)
	default:
		return nil, protowire.ConsumeFieldValue(number, wireType, data)
	}
}

func (m *measurer) findField(message messageDescriptor, number protowire.Number) fieldDescriptor {
	field := message.Fields().ByNumber(number)
	if field == nil && m.types != nil && message.ExtensionRanges().Has(number) {
		if extension, err := m.types.FindExtensionByNumber(message.FullName(), number); err == nil {
			return extension.TypeDescriptor()
		}
	}
	return field
}

// chargeMessage charges for the fields that are printed even if they are absent. The library also
// visits the other fields, so each of those counts as memory.
func (m *measurer) chargeMessage(message messageDescriptor) error {
	fields, output := message.Fields(), 0
	// Map entries and well-known types are printed without field names.
	if !m.memoryOnly && !message.IsMapEntry() && message.ParentFile().Package() != "google.protobuf" &&
		message.FullName() != decimalName {
		for i := range fields.Len() {
			if field := fields.Get(i); !field.HasPresence() {
				output += len(field.Name()) + 5
			}
		}
	}
	return m.budget.Charge(output, messageMemory+4*fields.Len())
}

func (m *measurer) skipValue(content []byte, field fieldDescriptor, path *base.Path, depth int) error {
	output, memory := 0, len(content)
	switch {
	case field == nil:
	case field.Message() != nil && content != nil:
		if err := m.budget.Charge(0, len(field.TextName())); err != nil {
			return err
		}
		return m.skipMessage(content, field.Message(), path, depth+1)
	case field.Kind() == protoreflect.StringKind && !m.memoryOnly && !utf8.Valid(content):
		return path.Errorf("the string is not valid UTF-8")
	case field.Kind() == protoreflect.StringKind && !m.memoryOnly:
		output = len(content) / 2 // a field mask loses its underscores
	case encodingGroup(field.Kind()) != protoreflect.BytesKind:
		memory = m.measureNumbers(content, field)
	}
	if field != nil {
		memory += valueMemory + len(field.TextName())
	}
	return m.budget.Charge(output, memory)
}

// measureNumbers estimates the memory of one number or a packed list. An enum is printed by name.
func (m *measurer) measureNumbers(content []byte, field fieldDescriptor) int {
	switch group := encodingGroup(field.Kind()); {
	case field.Enum() != nil:
		return max(len(content), 1) * (valueMemory + m.longestName(field.Enum()))
	case group == protoreflect.Int64Kind || group == protoreflect.Sint64Kind:
		return len(content) * valueMemory
	}
	return len(content) / 4 * valueMemory
}

func (m *measurer) longestName(enum protoreflect.EnumDescriptor) int {
	if m.nameLength == nil {
		m.nameLength = map[protoreflect.EnumDescriptor]int{}
	}
	if m.nameLength[enum] == 0 {
		for i := range enum.Values().Len() {
			m.nameLength[enum] = max(m.nameLength[enum], len(enum.Values().Get(i).Name()))
		}
	}
	return m.nameLength[enum]
}
