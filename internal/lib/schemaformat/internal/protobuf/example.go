package protobuf

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"minikafka/internal/lib/schemaformat/internal/base"
)

// Example returns the payload of an example of the named message.
func (s *Schema) Example(name string) ([]byte, error) {
	descriptor, err := s.findMessage(name)
	err = cmp.Or(s.recordErr, err)
	if err != nil {
		return nil, err
	}
	message := dynamicpb.NewMessage(descriptor)
	fillExample(message, nil, new(0))
	// This fails if a limit has left a required field unset.
	return proto.MarshalOptions{}.MarshalAppend(appendIndexes(nil, descriptor), message)
}

// fillExample sets the fields of m, and the first of each oneof. It omits optional fields that are recursive.
func fillExample(m protoreflect.Message, enclosing []messageDescriptor, cost *int) {
	descriptor, fields := m.Descriptor(), m.Descriptor().Fields()
	switch {
	case isDecimal(descriptor):
		m.Set(fields.ByName("value"), protoreflect.ValueOfBytes([]byte{0}))
	case descriptor.FullName() == "google.protobuf.Value": // The other well-known types are valid when empty.
		m.Set(fields.ByNumber(1), protoreflect.ValueOfEnum(0))
	case specialMessage(descriptor.FullName()) == nil && len(enclosing) < base.MaxExampleDepth:
		for i := 0; i < fields.Len() && *cost < base.MaxExampleCost; i++ {
			fillField(m, fields.Get(i), append(enclosing, descriptor), cost)
		}
	}
}

func fillField(m protoreflect.Message, field fieldDescriptor, enclosing []messageDescriptor, cost *int) {
	*cost += base.ExampleValueCost + len(field.Name()) + len(field.Default().String())
	message := cmp.Or(field.MapValue(), field).Message()
	isUnwanted := *cost > base.FullExampleCost || slices.Contains(enclosing, message)
	value := m.NewField(field)
	switch oneof := field.ContainingOneof(); {
	case isUnwanted && field.Cardinality() != protoreflect.Required:
		return
	case oneof != nil && m.WhichOneof(oneof) != nil: // This scans the oneof, so it comes second.
		return
	case field.IsMap():
		value = value.Map().NewValue()
		m.Mutable(field).Map().Set(field.MapKey().Default().MapKey(), value)
	case field.IsList():
		value = value.List().NewElement()
		m.Mutable(field).List().Append(value)
	default:
		m.Set(field, value)
	}
	if message != nil {
		fillExample(value.Message(), enclosing, cost)
	}
}
