package protobuf

import (
	"encoding/json/jsontext"
	"math"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"minikafka/internal/lib/schemaformat/internal/shape"
	"minikafka/internal/lib/timelayout"
)

// Shape describes the JSON that Encode accepts.
func (s *Schema) Shape(name string) (*shape.Shape, error) {
	m, err := s.Message(name)
	if err != nil {
		return nil, err
	}
	return m.Shape(), nil
}

// Shape describes the JSON that AppendEncoded accepts.
func (m Message) Shape() *shape.Shape { return shapeBuilder{}.message(m.descriptor) }

// shapeBuilder holds the shapes of the messages and enums that it has reached.
type shapeBuilder map[protoreflect.FullName]*shape.Shape

func (b shapeBuilder) message(message messageDescriptor) *shape.Shape {
	name, fields := message.FullName(), message.Fields()
	s := shape.New(shape.ObjectKind)
	switch {
	case b[name] != nil:
		return b[name]
	case isDecimal(message):
		return shape.New(shape.NumberKind)
	case name == "google.protobuf.Timestamp":
		return shape.NewTime(timelayout.ISO(timelayout.Instant, 0))
	case name == "google.protobuf.Duration":
		return shape.NewFormat(shape.Seconds)
	case name == valueName:
		return shape.New(shape.AnyKind)
	case name == anyName:
		s.IsOpen = true
		return s
	case name == "google.protobuf.FieldMask":
		return shape.NewFormat(shape.FieldMask)
	case specialMessage(name) != nil: // The wrappers, Struct and ListValue have the form of their only field.
		return b.field(fields.Get(0))
	}
	b[name] = s
	for i := range fields.Len() {
		field := fields.Get(i)
		f := shape.Field{
			Name: field.TextName(), Shape: b.field(field), IsOptional: field.Cardinality() != protoreflect.Required,
		}
		if text := field.Default().String(); field.HasDefault() && f.Shape.Kind < shape.StringKind &&
			jsontext.Value(text).IsValid() {
			f.Shape.Default = text
		}
		describeCommonField(f.Shape, field.FullName())
		if oneof := field.ContainingOneof(); oneof != nil {
			f.Oneof = string(oneof.Name())
		}
		s.Fields = append(s.Fields, f)
	}
	return s
}

func (b shapeBuilder) field(field fieldDescriptor) *shape.Shape {
	s := shape.New(shape.ArrayKind)
	switch {
	case field.IsMap():
		s.Kind, s.Keys, s.Items = shape.MapKind, b.value(field.MapKey()), b.value(field.MapValue())
	case field.IsList():
		s.Items = b.value(field)
	default:
		return b.value(field)
	}
	return s
}

func (b shapeBuilder) value(field fieldDescriptor) *shape.Shape {
	s, kind := shape.New(shape.IntegerKind), field.Kind()
	switch {
	case field.Message() != nil:
		return b.message(field.Message())
	case field.Enum() != nil && b[field.Enum().FullName()] != nil:
		return b[field.Enum().FullName()]
	case field.Enum() != nil:
		s.Kind, b[field.Enum().FullName()] = shape.EnumKind, s
		if !field.Enum().IsClosed() {
			s.Items = shape.New(shape.IntegerKind)
		}
		for i := range field.Enum().Values().Len() {
			s.Values = append(s.Values, `"`+string(field.Enum().Values().Get(i).Name())+`"`)
		}
	case kind == protoreflect.BytesKind:
		return shape.NewFormat(shape.Base64)
	case kind == protoreflect.StringKind:
		s.Kind = shape.StringKind
	case kind == protoreflect.BoolKind:
		s.Kind = shape.BoolKind
	case kind == protoreflect.FloatKind || kind == protoreflect.DoubleKind:
		s.Kind, s.HasNaN = shape.NumberKind, true
	case kind == protoreflect.Uint32Kind || kind == protoreflect.Fixed32Kind:
		s.Narrow(0, math.MaxUint32)
	case kind == protoreflect.Uint64Kind || kind == protoreflect.Fixed64Kind:
		s.Min = 0
	case strings.HasSuffix(kind.String(), "32"):
		s.Narrow(math.MinInt32, math.MaxInt32)
	}
	return s
}

// describeCommonField adds the limits that the messages in google.type state only in their comments. The days are those
// that every month has, so that any combination is a date.
func describeCommonField(s *shape.Shape, name protoreflect.FullName) {
	field, isCommon := strings.CutPrefix(string(name), "google.type.")
	if !isCommon {
		return
	}
	switch field {
	case "Date.year", "DateTime.year":
		s.Narrow(1900, 2099)
	case "Date.month", "DateTime.month":
		s.Narrow(1, 12)
	case "Date.day", "DateTime.day":
		s.Narrow(1, 28)
	case "TimeOfDay.hours", "DateTime.hours":
		s.Narrow(0, 23)
	case "TimeOfDay.minutes", "DateTime.minutes", "TimeOfDay.seconds", "DateTime.seconds":
		s.Narrow(0, 59)
	case "LatLng.latitude":
		s.Narrow(-90, 90)
	case "LatLng.longitude":
		s.Narrow(-180, 180)
	case "Color.red", "Color.green", "Color.blue", "Color.alpha":
		s.Narrow(0, 1)
	case "Decimal.value":
		s.Format = shape.Decimal
	}
}
