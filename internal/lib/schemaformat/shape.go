package schemaformat

import "minikafka/internal/lib/schemaformat/internal/shape"

type (
	// Shape describes a field in the same terms for all formats: its type, its limits and its meaning.
	Shape = shape.Shape
	// ShapeKind is the type of the JSON values of a Shape.
	ShapeKind = shape.Kind
	// ShapeField is a member of an object.
	ShapeField = shape.Field
	// ShapeChoice is an alternative of a union.
	ShapeChoice = shape.Choice
	// Random is the source of the random values of a Shape.
	Random = shape.Random
)

// The kinds of shapes.
const (
	AnyKind     = shape.AnyKind
	NullKind    = shape.NullKind
	BoolKind    = shape.BoolKind
	IntegerKind = shape.IntegerKind
	NumberKind  = shape.NumberKind
	StringKind  = shape.StringKind
	EnumKind    = shape.EnumKind
	ArrayKind   = shape.ArrayKind
	MapKind     = shape.MapKind
	ObjectKind  = shape.ObjectKind
	UnionKind   = shape.UnionKind
)

// The formats that FormatOf recognizes.
const (
	UUIDFormat  = shape.UUID
	EmailFormat = shape.Email
	URIFormat   = shape.URI
	IPv4Format  = shape.IPv4
	IPv6Format  = shape.IPv6
)

// FormatOf returns the format that a string shows by itself, or "". Package timelayout recognizes times.
func FormatOf(text string) string { return shape.FormatOf(text) }

// DecimalPlaces returns the number of digits after the decimal point of a number without an exponent.
func DecimalPlaces(number string) int { return shape.DecimalPlaces(number) }

// NewShape returns a shape without bounds.
func NewShape(kind ShapeKind) *Shape { return shape.New(kind) }

// Shape describes the JSON that Encode accepts for a message.
func (s *Schema) Shape(message string) (_ *Shape, err error) {
	defer classifyError("schema", &err)
	return s.parsed.Shape(message)
}

// Shape is like Schema.Shape.
func (m Message) Shape() *Shape { return m.parsed.Shape() }
