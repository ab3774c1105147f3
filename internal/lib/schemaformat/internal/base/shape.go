package base

import (
	"math"
	"slices"
)

// ShapeKind is the type of the JSON values of a Shape.
type ShapeKind uint8

// The kinds of shapes.
const (
	AnyKind ShapeKind = iota
	NullKind
	BoolKind
	IntegerKind
	NumberKind
	StringKind
	EnumKind
	ArrayKind
	MapKind
	ObjectKind
	UnionKind
)

// Shape describes the JSON that a schema accepts, in the same terms for all formats. It can omit constraints, so only
// Encode decides whether a value is valid. Shapes can form cycles.
type Shape struct {
	Kind ShapeKind
	// Format refines a string. It is a format of JSON Schema, "local-time", "local-date-time", "seconds" or "base64".
	Format  string
	Pattern string
	// Min and Max bound a number, or the length of a string or an array. Step, unless 0, divides a number.
	// A time with a Step can also be a number, with that many units in a second.
	Min, Max, Step float64
	Values         []string // The values of an enum, as JSON.
	Keys, Items    *Shape   // Keys belongs to a map, and Items to a map or an array.
	Fields         []ShapeField
	IsOpen         bool // An object can have members besides Fields.
	Choices        []ShapeChoice
}

// ShapeField is a member of an object.
type ShapeField struct {
	Name       string
	Shape      *Shape
	IsOptional bool
	Oneof      string // At most one field with the same Oneof is set, unless that is empty.
}

// ShapeChoice is an alternative of a union. A value is written as {Tag: value}, unless Tag is empty.
type ShapeChoice struct {
	Tag   string
	Shape *Shape
}

// NewShape returns a shape without bounds.
func NewShape(kind ShapeKind) *Shape { return &Shape{Kind: kind, Min: math.Inf(-1), Max: math.Inf(1)} }

// NewFormatShape returns the shape of a string in a format.
func NewFormatShape(format string) *Shape {
	s := NewShape(StringKind)
	s.Format = format
	return s
}

// Alternatives returns the choices of s and of the unions among them, or else s as the only choice.
func (s *Shape) Alternatives() []ShapeChoice {
	choices := []ShapeChoice{{Shape: s}}
	isListed := map[*Shape]bool{s: true}
	for i := 0; i < len(choices); i++ {
		for _, choice := range choices[i].Shape.Choices {
			if !isListed[choice.Shape] {
				choices, isListed[choice.Shape] = append(choices, choice), true
			}
		}
	}
	return slices.DeleteFunc(choices, func(c ShapeChoice) bool { return c.Shape.Kind == UnionKind })
}

// Allows reports whether s, or one of its alternatives, has a kind or AnyKind.
func (s *Shape) Allows(kind ShapeKind) bool {
	return slices.ContainsFunc(s.Alternatives(), func(c ShapeChoice) bool {
		return c.Shape.Kind == kind || c.Shape.Kind == AnyKind
	})
}
