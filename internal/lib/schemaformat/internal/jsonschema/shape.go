package jsonschema

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"minikafka/internal/lib/schemaformat/internal/jsontree"
	"minikafka/internal/lib/schemaformat/internal/shape"
)

// Combinators can yield exponentially many shapes, so they share a budget. Each byte costs about one step.
const maxShapeSteps, stepsPerShape = 4 << 20, 32

// Shape describes the JSON that Encode accepts. It omits negations, and whatever exceeds its budget.
func (s *Schema) Shape(string) (*shape.Shape, error) {
	b := shapeBuilder{
		known: map[string]*shape.Shape{}, steps: maxShapeSteps,
		parts:  &partValidator{tracksEvaluation: s.tracksEvaluation},
		prober: validator{tracksEvaluation: s.tracksEvaluation, steps: maxValidationSteps},
	}
	root := b.build([]*node{s.root}, nil, 0)
	for i := 0; i < len(b.deferred) && b.steps > 0; i++ {
		b.deferred[i]()
	}
	return root, nil
}

type shapeBuilder struct {
	known    map[string]*shape.Shape // By the arguments of build.
	steps    int
	deferred []func() // They add the cases of conditions, which must not use up the budget of the other shapes.
	parts    *partValidator
	prober   validator // It matches patterns while the shapes are built.
}

// build returns the shape of the values that satisfy all of pending and of applied, whose combinators are expanded. The
// conditions of the first decided nodes of applied get no cases.
func (b *shapeBuilder) build(pending, applied []*node, decided int) *shape.Shape {
	pending = slices.DeleteFunc(pending, func(n *node) bool { return n == nil })
	for i := range pending { // All references to a definition share its shape.
		for ; pending[i].isPlainReference() && b.steps > 0; b.steps-- {
			pending[i] = pending[i].parts[0]
		}
	}
	var key strings.Builder
	for _, n := range slices.Concat(pending, []*node{nil}, applied) {
		fmt.Fprintf(&key, "%p", n)
	}
	key.WriteString("/" + strconv.Itoa(decided))
	if s := b.known[key.String()]; s != nil {
		return s
	}
	s := shape.New(shape.AnyKind)
	b.known[key.String()] = s
	for b.steps -= stepsPerShape + key.Len(); len(pending) > 0 && b.steps > 0; b.steps -= 1 + len(applied) {
		n := pending[0]
		if pending = pending[1:]; slices.Contains(applied, n) {
			continue
		}
		applied = append(slices.Clip(applied), n)
		if value := n.json.Get("default"); value != nil && s.Default == "" {
			s.Default = string(value.Append(nil, jsontree.Style{}))
			b.steps -= len(s.Default)
		}
		if n.operator == allOf {
			pending = slices.Concat(n.parts, pending)
		} else if n.operator != leaf { // A schema that allows nothing is a union without choices.
			s.Kind, s.Check = shape.UnionKind, b.parts.bind(slices.Concat(applied, pending))
			for i := 0; i < len(n.parts) && b.steps > 0; i++ {
				choice := b.build(slices.Concat(n.parts[i:i+1], pending), applied, decided)
				s.Choices = append(s.Choices, shape.Choice{Shape: choice})
			}
			return s
		}
	}
	s.Check = b.parts.bind(slices.Concat(applied, pending))
	if b.steps > 0 {
		b.merge(s, applied)
		b.deferred = append(b.deferred, func() { b.addCases(s, applied, decided) })
	}
	return s
}

// isPlainReference reports whether n adds nothing to the shape of its only part.
func (n *node) isPlainReference() bool {
	isSet := func(keyword string) bool { return n.json.Get(keyword) != nil }
	return n.operator == allOf && len(n.parts) == 1 && n.dynamicAnchor == "" && !n.restrictsUnevaluated() &&
		!slices.ContainsFunc([]string{"format", "default", "title", "contentEncoding"}, isSet)
}

// addCases adds a shape for each branch of each condition, but none for their combinations.
func (b *shapeBuilder) addCases(s *shape.Shape, applied []*node, decided int) {
	add := func(branch ...*node) { s.Cases = append(s.Cases, b.build(branch, applied, len(applied))) }
	for _, n := range applied[decided:] {
		if n.operator != leaf {
			continue
		}
		if n.condition != nil {
			add(n.condition, n.then)
		}
		if n.condition != nil && n.otherwise != nil {
			add(n.otherwise)
		}
		for _, name := range n.dependentSchemas.names {
			add(n.dependentSchemas.byName[name])
		}
	}
}

// merge sets s to the intersection of the leaves in applied.
func (b *shapeBuilder) merge(s *shape.Shape, applied []*node) {
	leaves := slices.DeleteFunc(slices.Clone(applied), func(n *node) bool { return n.operator != leaf })
	typ, impliedType := "", ""
	for _, n := range applied {
		format, _ := n.json.GetString("format")
		s.Format = cmp.Or(s.Format, format)
	}
	for _, n := range leaves {
		if typ == "" || typ == "number" {
			typ = cmp.Or(n.typ, typ)
		}
		impliedType = cmp.Or(n.impliedType(), impliedType)
	}
	s.Kind = map[string]shape.Kind{
		"null": shape.NullKind, "boolean": shape.BoolKind, "integer": shape.IntegerKind, "number": shape.NumberKind,
		"string": shape.StringKind, "array": shape.ArrayKind, "object": shape.ObjectKind,
	}[cmp.Or(typ, impliedType)]
	if i := slices.IndexFunc(leaves, func(n *node) bool { return n.enumSet != nil }); i >= 0 {
		b.mergeEnum(s, leaves[i].enum, leaves)
	}
	switch s.Kind { //nolint:exhaustive // the others have no parts or bounds
	case shape.IntegerKind, shape.NumberKind:
		mergeNumber(s, leaves)
	case shape.StringKind, shape.AnyKind:
		b.mergeString(s, applied, leaves)
	case shape.ArrayKind:
		b.mergeArray(s, leaves)
	case shape.ObjectKind:
		b.mergeObject(s, leaves)
	}
	for _, n := range applied {
		s.ApplyConnectName(n.json, "title")
	}
}

// impliedType returns the type to which the keywords of a leaf apply, or "".
func (n *node) impliedType() string {
	switch {
	case len(n.properties.names)+len(n.required)+len(n.patternProperties) > 0:
		return "object"
	case n.items != nil || len(n.prefixItems) > 0:
		return "array"
	case n.pattern != nil:
		return "string"
	}
	return ""
}

func (b *shapeBuilder) mergeEnum(s *shape.Shape, values []*jsontree.Value, leaves []*node) {
	s.Kind = shape.EnumKind
	for _, value := range values {
		text := string(value.Append(nil, jsontree.Style{}))
		b.steps -= len(text)
		if b.prober.validateAll(leaves, value, nil, nil) == nil || b.prober.abort != nil {
			s.Values = append(s.Values, text)
		}
	}
}

// narrow applies the bounds that leaves set for a kind of value.
func narrow(s *shape.Shape, leaves []*node, kind jsontree.Kind) {
	for _, n := range leaves {
		for i, limit := range n.bounds {
			keyword := boundKeywords[i]
			if limit == nil || keyword.kind != kind {
				continue
			}
			value, _ := strconv.ParseFloat(limit.value.String(), 64) // It is infinite if it is out of range.
			if keyword.exclusive {
				value = math.Nextafter(value, math.Inf(-keyword.sign))
			}
			if keyword.sign > 0 {
				s.Max = min(s.Max, value)
			} else {
				s.Min = max(s.Min, value)
			}
		}
	}
}

func mergeNumber(s *shape.Shape, leaves []*node) {
	narrow(s, leaves, jsontree.Number)
	for _, n := range leaves {
		if n.multipleOf != nil {
			s.Step, _ = strconv.ParseFloat(n.multipleOf.value.String(), 64)
		}
	}
}

// mergeArray gives a tuple a field for each position, and adds the items that the array must contain. Those of
// different leaves can exclude each other, so they get different positions if there is room.
func (b *shapeBuilder) mergeArray(s *shape.Shape, leaves []*node) {
	narrow(s, leaves, jsontree.Array)
	s.IsUnique = slices.ContainsFunc(leaves, func(n *node) bool { return n.uniqueItems })
	for i := 0; ; i++ {
		var schemas []*node
		isInTuple, taken := false, 0
		for _, n := range leaves {
			schemas, isInTuple = append(schemas, n.itemSchema(i)), isInTuple || i < len(n.prefixItems)
			if n.contains == nil {
				continue
			}
			if float64(taken+n.minContains) > s.Max {
				taken = 0
			}
			if i >= taken && i < taken+n.minContains {
				schemas, isInTuple = append(schemas, n.contains), true
			}
			taken += n.minContains
			s.Min = max(s.Min, float64(taken))
		}
		if !isInTuple || b.steps < 0 {
			s.Items = b.build(schemas, nil, 0)
			return
		}
		b.steps -= stepsPerShape
		s.Fields = append(s.Fields, shape.Field{Shape: b.build(schemas, nil, 0)})
	}
}

func (b *shapeBuilder) mergeObject(s *shape.Shape, leaves []*node) {
	narrow(s, leaves, jsontree.Object)
	var names []string
	isRequired, isListed := map[string]bool{}, map[string]bool{}
	for _, n := range leaves {
		names = slices.Concat(names, n.properties.names, n.required)
		for _, name := range n.required {
			isRequired[name] = true
		}
	}
	b.mergeOtherMembers(s, leaves)
	if len(names) == 0 && s.IsOpen {
		s.Kind = shape.MapKind
	}
	for _, name := range names {
		if b.steps -= len(leaves); isListed[name] || b.steps < 0 {
			continue
		}
		isListed[name] = true
		var schemas []*node
		for _, n := range leaves {
			schemas = append(schemas, n.memberSchemas(name, b.prober.matches)...)
		}
		s.Fields = append(s.Fields,
			shape.Field{Name: name, Shape: b.build(schemas, nil, 0), IsOptional: !isRequired[name]})
	}
}

// mergeOtherMembers describes the members that no property names. If patterns are their only source, it does not
// record which pattern belongs to which value.
func (b *shapeBuilder) mergeOtherMembers(s *shape.Shape, leaves []*node) {
	keys, values := []*node{{typ: "string", keywords: &keywords{}}}, []*node{}
	for _, n := range leaves {
		keys = append(keys, n.propertyNames)
		isClosed := n.additionalProperties != nil && n.additionalProperties.operator == never
		if !isClosed || len(n.patternProperties) == 0 {
			values = append(values, n.additionalProperties)
			continue
		}
		anyKey, anyValue := &node{operator: anyOf}, &node{operator: anyOf}
		for _, p := range n.patternProperties {
			anyKey.parts = append(anyKey.parts, &node{keywords: &keywords{pattern: p.pattern}})
			anyValue.parts = append(anyValue.parts, p.schema)
		}
		keys, values = append(keys, anyKey), append(values, anyValue)
	}
	s.Keys, s.Items = shape.New(shape.StringKind), b.build(values, nil, 0)
	if slices.ContainsFunc(keys[1:], func(n *node) bool { return n != nil }) {
		s.Keys = b.build(keys, nil, 0)
	}
	s.IsOpen = s.Items.Kind != shape.UnionKind || len(s.Items.Choices) > 0
}
