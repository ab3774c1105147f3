package protobuf

import (
	"math"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"minikafka/internal/lib/schemaformat/internal/base"
)

// Shape describes the JSON that Encode accepts.
func (s *Schema) Shape(name string) (*base.Shape, error) {
	m, err := s.Message(name)
	if err != nil {
		return nil, err
	}
	return m.Shape(), nil
}

// Shape describes the JSON that AppendEncoded accepts.
func (m Message) Shape() *base.Shape { return shapeBuilder{}.message(m.descriptor) }

// shapeBuilder holds the shapes of the messages and enums that it has reached.
type shapeBuilder map[protoreflect.FullName]*base.Shape

func (b shapeBuilder) message(message messageDescriptor) *base.Shape {
	name, fields := message.FullName(), message.Fields()
	s := base.NewShape(base.ObjectKind)
	switch {
	case b[name] != nil:
		return b[name]
	case isDecimal(message):
		return base.NewShape(base.NumberKind)
	case name == "google.protobuf.Timestamp":
		return base.NewFormatShape("date-time")
	case name == "google.protobuf.Duration":
		return base.NewFormatShape("seconds")
	case name == valueName:
		return base.NewShape(base.AnyKind)
	case name == anyName:
		s.IsOpen = true
		return s
	case name == "google.protobuf.FieldMask":
		s.Kind, s.Pattern = base.StringKind, "^[a-z]{4,8}$"
		return s
	case specialMessage(name) != nil: // The wrappers, Struct and ListValue have the form of their only field.
		return b.field(fields.Get(0))
	}
	b[name] = s
	for i := range fields.Len() {
		field := fields.Get(i)
		f := base.ShapeField{
			Name: field.TextName(), Shape: b.field(field), IsOptional: field.Cardinality() != protoreflect.Required,
		}
		if oneof := field.ContainingOneof(); oneof != nil {
			f.Oneof = string(oneof.Name())
		}
		s.Fields = append(s.Fields, f)
	}
	return s
}

func (b shapeBuilder) field(field fieldDescriptor) *base.Shape {
	s := base.NewShape(base.ArrayKind)
	switch {
	case field.IsMap():
		s.Kind, s.Keys, s.Items = base.MapKind, b.value(field.MapKey()), b.value(field.MapValue())
	case field.IsList():
		s.Items = b.value(field)
	default:
		return b.value(field)
	}
	return s
}

func (b shapeBuilder) value(field fieldDescriptor) *base.Shape {
	s, kind := base.NewShape(base.IntegerKind), field.Kind()
	switch {
	case field.Message() != nil:
		return b.message(field.Message())
	case field.Enum() != nil && b[field.Enum().FullName()] != nil:
		return b[field.Enum().FullName()]
	case field.Enum() != nil:
		s.Kind, b[field.Enum().FullName()] = base.EnumKind, s
		for i := range field.Enum().Values().Len() {
			s.Values = append(s.Values, `"`+string(field.Enum().Values().Get(i).Name())+`"`)
		}
	case kind == protoreflect.BytesKind:
		return base.NewFormatShape("base64")
	case kind == protoreflect.StringKind:
		s.Kind = base.StringKind
	case kind == protoreflect.BoolKind:
		s.Kind = base.BoolKind
	case kind == protoreflect.FloatKind || kind == protoreflect.DoubleKind:
		s.Kind = base.NumberKind
	case strings.HasSuffix(kind.String(), "32"):
		s.Max = math.MaxInt32
	}
	return s
}
