package protobuf

import (
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"minikafka/internal/lib/schemaformat/internal/base"
)

// measurer skips over a message before the library decodes it, to bound its depth and memory.
// The value of a google.protobuf.Any is bytes here; it is measured when it is decoded in turn.
type measurer struct {
	budget     *base.DecodeBudget
	types      *dynamicpb.Types // resolves extensions and Any; may be nil
	descriptor bool             // the message is a descriptor, whose strings need not be UTF-8
	scanCost   int              // charged for each value; see shapes.scanWidth
	sawUnknown bool             // a field is undeclared or has the wrong wire type
}

// Estimates of the memory that the library allocates, in bytes.
const (
	valueMemory   = 48
	messageMemory = 400
)

func (m *measurer) skipMessage(data []byte, message messageDescriptor, path *base.Path, depth int) error {
	if depth > maxNesting {
		return base.TooDeep(maxNesting)
	}
	if err := m.budget.Charge(0, messageMemory+4*message.Fields().Len()); err != nil {
		return err
	}
	for len(data) > 0 {
		number, wireType, tagLength := protowire.ConsumeTag(data)
		if tagLength < 0 {
			return path.Errorf("the record is truncated or has a malformed field number")
		}
		field, fieldPath := m.findField(message, number), path
		if field != nil {
			fieldPath = path.Field(string(field.Name()))
		}
		m.sawUnknown = m.sawUnknown || field == nil || !acceptsWireType(field, wireType)
		content, length := consumeValue(number, wireType, data[tagLength:])
		if length < 0 {
			return fieldPath.Errorf("the value of field number %d is truncated or malformed", number)
		}
		data = data[tagLength+length:]
		if err := m.skipValue(content, field, fieldPath, depth); err != nil {
			return err
		}
	}
	return nil
}

func acceptsWireType(field fieldDescriptor, wireType protowire.Type) bool {
	if wireType == wireTypeOf(field.Kind()) {
		return true
	}
	return field.IsList() && wireType == protowire.BytesType && field.Kind() != protoreflect.GroupKind // It is packed.
}

// wireTypeOf returns the wire type of one value.
func wireTypeOf(kind protoreflect.Kind) protowire.Type {
	switch encodingGroup(kind) { //nolint:exhaustive // the other groups are varints
	case protoreflect.GroupKind:
		return protowire.StartGroupType
	case protoreflect.BytesKind, protoreflect.MessageKind:
		return protowire.BytesType
	case protoreflect.Fixed32Kind, protoreflect.FloatKind:
		return protowire.Fixed32Type
	case protoreflect.Fixed64Kind, protoreflect.DoubleKind:
		return protowire.Fixed64Type
	}
	return protowire.VarintType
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

func (m *measurer) skipValue(content []byte, field fieldDescriptor, path *base.Path, depth int) error {
	memory := len(content)
	switch {
	case field == nil:
	case field.Message() != nil && content != nil:
		if err := m.budget.Charge(0, m.scanCost); err != nil {
			return err
		}
		return m.skipMessage(content, field.Message(), path, depth+1)
	case field.Kind() == protoreflect.StringKind && !m.descriptor && !utf8.Valid(content):
		return path.Errorf("the string is not valid UTF-8")
	case field.Enum() != nil: // printed by name, so fewer values than of a number fit the output
		memory = len(content) * 2 * valueMemory
	case acceptsWireType(field, protowire.VarintType): // a packed list has at most one value in each byte
		memory = len(content) * valueMemory
	case encodingGroup(field.Kind()) != protoreflect.BytesKind:
		memory = len(content) / 4 * valueMemory
	}
	return m.budget.Charge(0, memory+valueMemory+m.scanCost)
}
