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

// Example returns a value that is valid, except that its strings need not match their patterns.
func (s *Schema) Example(string) ([]byte, error) {
	g := exampleGenerator{validator: validator{tracksEvaluation: s.tracksEvaluation, steps: base.MaxExampleCost}}
	g.placeholders = map[*jsontree.Value][]*node{}
	if value := g.find([]*node{s.root}, nil); value != nil {
		return value.Append(nil, jsontree.Style{}), nil
	}
	return nil, base.ErrNoExample
}

// exampleGenerator proposes values until its validator accepts one. Both spend the validator's steps.
type exampleGenerator struct {
	validator
	enclosing [][]*node // the leaves of each object or array that is being generated
}

// find returns a value that satisfies all schemas and whose canonical form is not in taken, or nil.
func (g *exampleGenerator) find(schemas []*node, taken []string) (found *jsontree.Value) {
	g.search(schemas, nil, func(proposed *jsontree.Value, leaves []*node) bool {
		if proposed == nil || !g.spend(len(taken)) {
			return false
		}
		value := new(*proposed) // The caller sets its Key, and a default belongs to the schema.
		g.placeholders[value] = leaves
		isTaken := slices.Contains(taken, g.canonical(value))
		if !isTaken && g.validateAll(schemas, value, nil, nil) == nil && g.abort == nil {
			found = value
		}
		return found != nil
	})
	return found
}

// search expands pending into leaves in every way, and proposes values until accept returns true.
func (g *exampleGenerator) search(pending, leaves []*node, accept func(*jsontree.Value, []*node) bool) bool {
	if !g.spend(base.ExampleValueCost + len(pending) + len(leaves)) {
		return false
	}
	if len(pending) == 0 {
		return g.propose(leaves, func(value *jsontree.Value) bool { return accept(value, leaves) })
	}
	n := pending[0]
	with := func(parts ...*node) bool { return g.search(slices.Concat(parts, pending[1:]), leaves, accept) }
	switch {
	case n == nil:
		return with()
	case accept(n.json.Get("default"), nil) || accept(formatExample(n), nil):
		return true
	case n.operator == allOf:
		return with(n.parts...)
	case n.operator == leaf:
		leaves = append(slices.Clip(leaves), n)
		if with() {
			return true
		}
		if n.condition == nil {
			return false
		}
		return with(n.condition, n.then) || with(n.otherwise)
	}
	// Null comes last, because it shows nothing of the schema.
	return slices.ContainsFunc(n.parts, func(part *node) bool { return part.typ != "null" && with(part) }) ||
		slices.ContainsFunc(n.parts, func(part *node) bool { return part.typ == "null" && with(part) })
}

// formatExample returns a string in the format that n names, or nil.
func formatExample(n *node) *jsontree.Value {
	format, _ := n.json.GetString("format")
	text, ok := map[string]string{
		"date-time": "1970-01-01T00:00:00Z", "date": "1970-01-01", "time": "00:00:00Z", "email": "user@example.com",
		"uri": "https://example.com", "uuid": "00000000-0000-0000-0000-000000000000",
	}[format]
	if !ok {
		return nil
	}
	return &jsontree.Value{Kind: jsontree.String, Text: text}
}

// propose passes values that may satisfy all leaves to accept, until it returns true.
func (g *exampleGenerator) propose(leaves []*node, accept func(*jsontree.Value) bool) bool {
	typ := ""
	for _, n := range leaves {
		typ = cmp.Or(typ, n.typ)
		if n.enumSet != nil {
			return slices.ContainsFunc(n.enum, accept)
		}
	}
	isRecursive := slices.ContainsFunc(g.enclosing, func(other []*node) bool { return slices.Equal(other, leaves) })
	if !isRecursive && len(g.enclosing) < base.MaxExampleDepth {
		g.enclosing = append(g.enclosing, leaves)
		defer func() { g.enclosing = g.enclosing[:len(g.enclosing)-1] }()
		allowsObject := typ == "" || typ == "object"
		allowsArray := typ == "" || typ == "array"
		for _, isFull := range []bool{base.MaxExampleCost-g.steps < base.FullExampleCost, false} {
			if allowsObject && accept(g.generateObject(leaves, isFull)) {
				return true
			}
			if allowsArray && accept(g.generateArray(leaves, isFull)) {
				return true
			}
		}
	}
	return slices.ContainsFunc(scalarLiterals(leaves), func(literal string) bool {
		value, _ := jsontree.ParseRecord([]byte(literal)) // nil for an infinite number
		return accept(value)
	})
}

// findLimit returns the strictest of absent and the bounds of leaves with the given keywords.
func findLimit(leaves []*node, absent float64, names ...string) float64 {
	for _, n := range leaves {
		for i, limit := range n.bounds {
			if keyword := boundKeywords[i]; limit != nil && slices.Contains(names, keyword.name) {
				value, _ := strconv.ParseFloat(limit.value.String(), 64) // infinite if out of range
				absent = float64(keyword.sign) * min(float64(keyword.sign)*absent, float64(keyword.sign)*value)
			}
		}
	}
	return absent
}

// scalarLiterals returns values near the bounds of leaves. It has several of each type, for "uniqueItems" and "not".
func scalarLiterals(leaves []*node) []string {
	lower := findLimit(leaves, math.Inf(-1), "minimum", "exclusiveMinimum")
	upper := findLimit(leaves, math.Inf(1), "maximum", "exclusiveMaximum")
	length, step := int(min(findLimit(leaves, 0, "minLength"), 1024)), 1.0
	for _, n := range leaves {
		if n.multipleOf != nil {
			step, _ = strconv.ParseFloat(n.multipleOf.value.String(), 64)
		}
	}
	literals := []string{strconv.Quote(strings.Repeat("a", length))}
	for i, offset := range []float64{0, 1, 2, 3, 4, -1, -2} {
		number := (math.Ceil(min(max(0, lower), upper)/step) + offset) * step
		literals = append(literals, fmt.Sprintf("%.15g", number), fmt.Sprintf(`"%0*d"`, length, i))
	}
	return append(literals, fmt.Sprint((lower+upper)/2), "false", "true", "null")
}

// generateObject returns an object with the required properties and, if isFull, the optional ones.
// It returns nil if no steps are left.
func (g *exampleGenerator) generateObject(leaves []*node, isFull bool) *jsontree.Value {
	const minMemberBytes = len(`"":0,`)
	var names []string
	for _, n := range leaves {
		if !g.spend(minMemberBytes * (len(n.properties.names) + len(n.required))) {
			return nil
		}
		if isFull {
			names = append(names, n.properties.names...)
		}
		names = append(names, n.required...)
	}
	for minCount := min(findLimit(leaves, 0, "minProperties"), 100); float64(len(names)) < minCount; {
		names = append(names, "key"+strconv.Itoa(len(names)))
	}
	object := &jsontree.Value{Kind: jsontree.Object}
	for _, name := range names {
		if !g.spend(len(name)+len(leaves)) || object.Get(name) != nil {
			continue
		}
		var schemas []*node
		for _, n := range leaves {
			schemas = append(schemas, n.memberSchemas(name, g.matches)...)
		}
		if member := g.find(schemas, nil); member != nil {
			object.SetMember(name, member)
		}
	}
	return object
}

// generateArray returns an array with the required items and, if isFull, one for each item schema.
func (g *exampleGenerator) generateArray(leaves []*node, isFull bool) *jsontree.Value {
	array, minCount := &jsontree.Value{Kind: jsontree.Array}, findLimit(leaves, 0, "minItems")
	var taken []string
	for i := 0; ; i++ {
		var schemas []*node
		isWanted, isUnique := float64(i) < minCount, false
		for _, n := range leaves {
			schemas = append(schemas, n.itemSchema(i))
			if i < n.minContains {
				schemas = append(schemas, n.contains)
			}
			showsItemSchema := isFull && i < max(len(n.prefixItems), 1)
			isWanted = isWanted || i < n.minContains || showsItemSchema
			isUnique = isUnique || n.uniqueItems
		}
		if !isWanted {
			return array
		}
		item := g.find(schemas, taken)
		if item == nil {
			return array
		}
		array.Items = append(array.Items, item)
		if isUnique {
			taken = append(taken, canonical(item))
		}
	}
}
