package schemaformat

import "minikafka/internal/lib/schemaformat/internal/base"

type (
	// Shape describes the JSON that a schema accepts, in the same terms for all formats.
	Shape = base.Shape
	// ShapeKind is the type of the JSON values of a Shape.
	ShapeKind = base.ShapeKind
	// ShapeField is a member of an object.
	ShapeField = base.ShapeField
	// ShapeChoice is an alternative of a union.
	ShapeChoice = base.ShapeChoice
)

// The kinds of shapes.
const (
	AnyKind     = base.AnyKind
	NullKind    = base.NullKind
	BoolKind    = base.BoolKind
	IntegerKind = base.IntegerKind
	NumberKind  = base.NumberKind
	StringKind  = base.StringKind
	EnumKind    = base.EnumKind
	ArrayKind   = base.ArrayKind
	MapKind     = base.MapKind
	ObjectKind  = base.ObjectKind
	UnionKind   = base.UnionKind
)

// NewShape returns a shape without bounds.
func NewShape(kind ShapeKind) *Shape { return base.NewShape(kind) }

// Shape describes the JSON that Encode accepts for a message.
func (s *Schema) Shape(message string) (_ *Shape, err error) {
	defer classifyError("schema", &err)
	return s.parsed.Shape(message)
}

// Shape is like Schema.Shape.
func (m Message) Shape() *Shape { return m.parsed.Shape() }
