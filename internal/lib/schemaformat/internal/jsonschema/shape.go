package jsonschema

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"minikafka/internal/lib/schemaformat/internal/base"
	"minikafka/internal/lib/schemaformat/internal/jsontree"
)

// Shape describes the JSON that Encode accepts. It omits conditions and negations, and whatever exceeds its budget.
func (s *Schema) Shape(string) (*base.Shape, error) {
	b := shapeBuilder{known: map[string]*base.Shape{}, steps: base.MaxExampleCost}
	return b.build([]*node{s.root}, nil), nil
}

type shapeBuilder struct {
	known map[string]*base.Shape // By the arguments of build.
	steps int                    // Combinators can yield exponentially many shapes.
}

// build returns the shape of the values that satisfy all of pending and of applied, whose combinators are expanded.
func (b *shapeBuilder) build(pending, applied []*node) *base.Shape {
	var key strings.Builder
	for _, n := range slices.Concat(pending, []*node{nil}, applied) {
		fmt.Fprintf(&key, "%p", n)
	}
	if s := b.known[key.String()]; s != nil {
		return s
	}
	s := base.NewShape(base.AnyKind)
	b.known[key.String()] = s
	for b.steps -= base.ExampleValueCost + key.Len(); len(pending) > 0 && b.steps > 0; b.steps -= 1 + len(applied) {
		n := pending[0]
		if pending = pending[1:]; n == nil || slices.Contains(applied, n) {
			continue
		}
		applied = append(slices.Clip(applied), n)
		if n.operator == allOf {
			pending = slices.Concat(n.parts, pending)
		} else if n.operator != leaf { // A schema that allows nothing is a union without choices.
			s.Kind = base.UnionKind
			for i := 0; i < len(n.parts) && b.steps > 0; i++ {
				choice := b.build(slices.Concat(n.parts[i:i+1], pending), applied)
				s.Choices = append(s.Choices, base.ShapeChoice{Shape: choice})
			}
			return s
		}
	}
	if b.steps > 0 {
		b.merge(s, applied)
	}
	return s
}

// merge sets s to the intersection of the leaves in applied.
func (b *shapeBuilder) merge(s *base.Shape, applied []*node) {
	typ, impliedType := "", ""
	var leaves []*node
	for _, n := range applied {
		format, _ := n.json.GetString("format")
		s.Format = cmp.Or(s.Format, format)
		if n.operator != leaf {
			continue
		}
		leaves = append(leaves, n)
		if typ == "" || typ == "number" {
			typ = cmp.Or(n.typ, typ)
		}
		if len(n.properties.names)+len(n.required) > 0 {
			impliedType = "object"
		}
		if n.pattern != nil {
			s.Pattern, impliedType = n.pattern.source, "string"
		}
		if n.multipleOf != nil {
			s.Step, _ = strconv.ParseFloat(n.multipleOf.value.String(), 64)
		}
	}
	s.Kind = map[string]base.ShapeKind{
		"null": base.NullKind, "boolean": base.BoolKind, "integer": base.IntegerKind, "number": base.NumberKind,
		"string": base.StringKind, "array": base.ArrayKind, "object": base.ObjectKind,
	}[cmp.Or(typ, impliedType)]
	if i := slices.IndexFunc(leaves, func(n *node) bool { return n.enumSet != nil }); i >= 0 {
		s.Kind = base.EnumKind
		for _, value := range leaves[i].enum {
			s.Values = append(s.Values, string(value.Append(nil, jsontree.Style{})))
			b.steps -= len(s.Values[len(s.Values)-1])
		}
	}
	setBounds := func(lower, upper []string) {
		s.Min, s.Max = findLimit(leaves, math.Inf(-1), lower...), findLimit(leaves, math.Inf(1), upper...)
	}
	switch s.Kind { //nolint:exhaustive // the others have no parts or bounds
	case base.IntegerKind, base.NumberKind:
		setBounds([]string{"minimum", "exclusiveMinimum"}, []string{"maximum", "exclusiveMaximum"})
	case base.StringKind:
		setBounds([]string{"minLength"}, []string{"maxLength"})
	case base.ArrayKind:
		setBounds([]string{"minItems"}, []string{"maxItems"})
		b.mergeArray(s, leaves)
	case base.ObjectKind:
		b.mergeObject(s, leaves)
	}
}

// mergeArray gives a tuple a field for each position.
func (b *shapeBuilder) mergeArray(s *base.Shape, leaves []*node) {
	for i := 0; ; i++ {
		var schemas []*node
		isInTuple := false
		for _, n := range leaves {
			schemas, isInTuple = append(schemas, n.itemSchema(i)), isInTuple || i < len(n.prefixItems)
			if i < n.minContains && n.contains != nil {
				schemas, isInTuple = append(schemas, n.contains), true
			}
		}
		if !isInTuple || b.steps < 0 {
			s.Items = b.build(schemas, nil)
			return
		}
		b.steps -= base.ExampleValueCost
		s.Fields = append(s.Fields, base.ShapeField{Shape: b.build(schemas, nil)})
	}
}

func (b *shapeBuilder) mergeObject(s *base.Shape, leaves []*node) {
	var names []string
	var others []*node
	isRequired, isListed := map[string]bool{}, map[string]bool{}
	for _, n := range leaves {
		names, others = slices.Concat(names, n.properties.names, n.required), append(others, n.additionalProperties)
		for _, name := range n.required {
			isRequired[name] = true
		}
	}
	s.Keys, s.Items = base.NewShape(base.StringKind), b.build(others, nil)
	s.IsOpen = s.Items.Kind != base.UnionKind || len(s.Items.Choices) > 0
	if len(names) == 0 && s.IsOpen {
		s.Kind = base.MapKind
	}
	for _, name := range names {
		if b.steps -= len(leaves); isListed[name] || b.steps < 0 {
			continue
		}
		isListed[name] = true
		var schemas []*node
		for _, n := range leaves {
			schemas = append(schemas, n.properties.byName[name])
		}
		s.Fields = append(s.Fields,
			base.ShapeField{Name: name, Shape: b.build(schemas, nil), IsOptional: !isRequired[name]})
	}
}
