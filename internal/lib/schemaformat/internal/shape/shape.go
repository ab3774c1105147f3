// Package shape describes a field in the same terms for all formats: its type, its limits and its meaning. The
// description yields valid values, and reads the values that people type.
package shape

import (
	"math"
	"regexp/syntax"
	"slices"

	"minikafka/internal/lib/timelayout"
)

// Kind is the type of the JSON values of a Shape.
type Kind uint8

// The kinds of shapes.
const (
	AnyKind Kind = iota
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

// Shape describes the JSON that a schema accepts. It can omit constraints, so only Encode decides whether a record is
// valid. Shapes can form cycles. They are safe for concurrent use.
type Shape struct {
	Kind Kind
	// Format is the meaning of a string that is no time: one of the constants of this package, or one that only the
	// schema knows.
	Format string
	// Time describes a string or an integer that is a date or a time.
	Time timelayout.Layout
	// Min and Max bound a number, or the length of a string, an array or an object. They are inclusive.
	Min, Max float64
	Step     float64  // It divides a number, unless it is 0.
	Values   []string // The symbols of an enum, as JSON.
	Default  string   // The value that the schema suggests, as JSON, or "".
	// Keys and Items describe the members of a map, and those of an open object besides Fields. Items also describes
	// the items of an array after Fields, and the values that an open enum has besides Values.
	Keys, Items *Shape
	Fields      []Field
	IsOpen      bool // An object can have members besides Fields.
	HasNaN      bool // A number can be "NaN", "Infinity" or "-Infinity".
	IsUnique    bool // The items of an array differ.
	Choices     []Choice
	// Cases holds narrower shapes, each of which also satisfies one branch of a condition.
	Cases []*Shape
	// Pattern is a regular expression that a string contains. Set it with SetPattern.
	Pattern string
	// Check, unless nil, reports whether the schema's validator accepts JSON in this place.
	Check func(json []byte) bool

	patternTree func() *syntax.Regexp
}

// Field is a member of an object, or an item of a tuple.
type Field struct {
	Name       string
	Shape      *Shape
	IsOptional bool
	HasDefault bool   // Encode stores a default value if the field is omitted.
	Oneof      string // At most one field with the same Oneof is set, unless that is empty.
}

// Choice is an alternative of a union. A value is written as {Tag: value}, unless Tag is empty.
type Choice struct {
	Tag   string
	Shape *Shape
	// Branch is the name of an Avro branch. Even if Tag is empty, Decode writes it as a tag to prevent an ambiguity.
	Branch string
}

// New returns a shape without bounds.
func New(kind Kind) *Shape { return &Shape{Kind: kind, Min: math.Inf(-1), Max: math.Inf(1)} }

// NewFormat returns the shape of a string in a format.
func NewFormat(format string) *Shape {
	s := New(StringKind)
	s.Format = format
	return s
}

// NewTime returns the shape of a time that is text.
func NewTime(layout timelayout.Layout) *Shape {
	s := New(StringKind)
	s.Time = layout
	return s
}

// Narrow limits s to a range.
func (s *Shape) Narrow(low, high float64) { s.Min, s.Max = max(s.Min, low), min(s.Max, high) }

// Alternatives returns the choices of s and of the unions among them, or else s as the only choice.
func (s *Shape) Alternatives() []Choice {
	choices := []Choice{{Shape: s}}
	if s.Kind != UnionKind {
		return choices
	}
	isListed := map[*Shape]bool{s: true}
	for i := 0; i < len(choices); i++ {
		for _, choice := range choices[i].Shape.Choices {
			if !isListed[choice.Shape] {
				choices, isListed[choice.Shape] = append(choices, choice), true
			}
		}
	}
	return slices.DeleteFunc(choices, func(c Choice) bool { return c.Shape.Kind == UnionKind })
}

// Allows reports whether s, or one of its alternatives, has a kind or AnyKind.
func (s *Shape) Allows(kind Kind) bool {
	return slices.ContainsFunc(s.Alternatives(), func(c Choice) bool {
		return c.Shape.Kind == kind || c.Shape.Kind == AnyKind
	})
}

// Accepts reports whether Check, if s has one, accepts JSON.
func (s *Shape) Accepts(json []byte) bool { return s.Check == nil || s.Check(json) }
