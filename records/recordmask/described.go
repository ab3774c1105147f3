package recordmask

import (
	"slices"

	"github.com/tidwall/gjson"

	"minikafka/internal/lib/schemaformat"
	"minikafka/records/recordpath"
)

// This file finds what a schema says about the masked leaves of a key or a value.

// description is what the schema says about a leaf. The zero value describes a leaf without a schema.
type description struct {
	shape *schemaformat.Shape
	// symbols, unless nil, holds the only values that the leaf can have, as JSON. A declared name has only itself.
	symbols []string
	// isDistinct is true if the leaf must differ from its siblings, as the keys of a map do.
	isDistinct bool
}

// place holds the shapes that a value may have.
type place struct {
	all        []schemaformat.ShapeChoice
	matching   []schemaformat.ShapeChoice // Those of all whose enclosing alternatives accept the record.
	isEnclosed bool                       // The object that has the value is masked as a whole.
	isDistinct bool                       // See description.
}

// describe sets p.described.
func (p *part) describe(shape *schemaformat.Shape) {
	p.described = map[int]description{}
	choices := shape.Alternatives()
	p.describeValue(p.root, place{all: choices, matching: choices})
}

func (p *part) describeValue(value gjson.Result, at place) {
	if value.Type != gjson.JSON {
		p.described[value.Index] = describeLeaf(value, at)
		return
	}
	if name, content, branch := findBranch(at.matching, value); branch != nil {
		p.described[name.Index] = description{symbols: []string{name.Raw}}
		at.all, at.matching = branch.Alternatives(), branch.Alternatives()
		p.describeValue(content, at)
		return
	}
	at.matching = selectAccepting(at.matching, value)
	isUnique := slices.ContainsFunc(at.matching, func(c schemaformat.ShapeChoice) bool { return c.Shape.IsUnique })
	index := 0
	for name, child := range value.ForEach {
		if p.hasLeafWithin(child) || name.Type == gjson.String && p.hasLeafWithin(name) {
			inner := place{isEnclosed: at.isEnclosed, isDistinct: isUnique}
			inner.all, _ = findChild(at.all, name, index)
			var isDeclared bool
			inner.matching, isDeclared = findChild(at.matching, name, index)
			if name.Type == gjson.String {
				p.described[name.Index] = describeName(name, at.matching, isDeclared)
				inner.isEnclosed = p.hasLeafWithin(name)
			}
			if len(inner.all) > 0 {
				p.describeValue(child, inner)
			}
		}
		index++
	}
}

// findBranch returns the branch of an Avro union if value is the wrapper {"branch": content}, and else nil.
func findBranch(
	choices []schemaformat.ShapeChoice, value gjson.Result,
) (name, content gjson.Result, branch *schemaformat.Shape) {
	if len(choices) == 0 || choices[0].Branch == "" || !value.IsObject() {
		return name, content, nil
	}
	members := 0
	for name, content = range value.ForEach {
		if members++; members > 1 {
			return name, content, nil
		}
	}
	if i := slices.IndexFunc(choices, func(c schemaformat.ShapeChoice) bool { return c.Branch == name.Str }); i >= 0 {
		branch = choices[i].Shape
	}
	return name, content, branch
}

// hasLeafWithin reports whether a masked leaf starts within a value or a name.
func (p *part) hasLeafWithin(value gjson.Result) bool {
	i, _ := slices.BinarySearchFunc(p.leaves, leaf{Result: value}, compareLeaves)
	return i < len(p.leaves) && p.leaves[i].Index < value.Index+len(value.Raw)
}

// selectAccepting returns the choices that accept value. Nothing validates a stored record, so it returns all choices
// if none does.
func selectAccepting(choices []schemaformat.ShapeChoice, value gjson.Result) []schemaformat.ShapeChoice {
	if len(choices) < 2 {
		return choices
	}
	accepting := slices.DeleteFunc(slices.Clone(choices), func(c schemaformat.ShapeChoice) bool {
		return !hasKind(value, c.Shape) || !c.Shape.Accepts([]byte(value.Raw))
	})
	if len(accepting) == 0 {
		return choices
	}
	return accepting
}

func hasKind(value gjson.Result, s *schemaformat.Shape) bool {
	switch s.Kind { //nolint:exhaustive // The others have several kinds.
	case schemaformat.NullKind:
		return value.Type == gjson.Null
	case schemaformat.BoolKind:
		return value.IsBool()
	case schemaformat.IntegerKind, schemaformat.NumberKind:
		return value.Type == gjson.Number
	case schemaformat.StringKind:
		return value.Type == gjson.String
	case schemaformat.EnumKind:
		return indexOfSymbol(s.Values, value) >= 0
	case schemaformat.ArrayKind:
		return value.IsArray()
	case schemaformat.MapKind, schemaformat.ObjectKind:
		return value.IsObject()
	}
	return true
}

func indexOfSymbol(symbols []string, value gjson.Result) int {
	if i := slices.Index(symbols, value.Raw); i >= 0 {
		return i
	}
	return slices.IndexFunc(symbols, func(symbol string) bool { // It may have other escapes, or further zeros.
		other := gjson.Parse(symbol)
		return other.Type == value.Type && other.Str == value.Str && other.Num == value.Num
	})
}

func describeLeaf(value gjson.Result, at place) description {
	d := description{isDistinct: at.isDistinct}
	matching := slices.DeleteFunc(slices.Clone(at.matching), func(c schemaformat.ShapeChoice) bool {
		return c.Shape.Kind == schemaformat.NullKind
	})
	if matching = selectAccepting(matching, value); len(matching) == 0 {
		return d
	}
	switch d.shape = matching[0].Shape; {
	case d.shape.HasNaN && value.Type == gjson.String:
		d.symbols = []string{`"NaN"`, `"Infinity"`, `"-Infinity"`}
	case d.shape.Kind == schemaformat.EnumKind:
		// A constant would stay readable, so the constants of all alternatives form one enum. The exception is the
		// constant that selects the alternative of a masked object, whose fields show that alternative anyway.
		choices := at.all
		if at.isEnclosed {
			choices = at.matching
		}
		d.symbols = joinSymbols(choices)
	}
	return d
}

// joinSymbols returns the symbols of the enums among choices, each once.
func joinSymbols(choices []schemaformat.ShapeChoice) (symbols []string) {
	for _, c := range choices {
		if symbols == nil {
			symbols = slices.Clip(c.Shape.Values)
			continue
		}
		for _, symbol := range c.Shape.Values {
			if !slices.Contains(symbols, symbol) {
				symbols = append(symbols, symbol)
			}
		}
	}
	return symbols
}

// describeName describes the name of a member of an object that has one of choices.
func describeName(name gjson.Result, choices []schemaformat.ShapeChoice, isDeclared bool) description {
	if isDeclared {
		return description{symbols: []string{name.Raw}}
	}
	var keys []schemaformat.ShapeChoice
	for _, c := range choices {
		if c.Shape.Keys != nil {
			keys = append(keys, c.Shape.Keys.Alternatives()...)
		}
	}
	d := describeLeaf(name, place{all: keys, matching: keys, isDistinct: true})
	if d.shape != nil && d.shape.Kind == schemaformat.BoolKind {
		d.symbols = []string{`"false"`, `"true"`}
	}
	return d
}

// findChild returns the alternatives of a member, or of the item at an index. isDeclared is true for the name of a
// field, and false for the key of a map.
func findChild(
	choices []schemaformat.ShapeChoice, name gjson.Result, index int,
) (found []schemaformat.ShapeChoice, isDeclared bool) {
	for _, c := range choices {
		i := index
		if name.Type == gjson.String {
			i = indexOfField(c.Shape.Fields, name.Str)
		}
		child := c.Shape.Items
		if i >= 0 && i < len(c.Shape.Fields) {
			child, isDeclared = c.Shape.Fields[i].Shape, true
		}
		if child == nil || c.Shape.Kind == schemaformat.EnumKind {
			continue
		}
		for _, alternative := range child.Alternatives() {
			if !slices.Contains(found, alternative) {
				found = append(found, alternative)
			}
		}
	}
	return found, isDeclared
}

func indexOfField(fields []schemaformat.ShapeField, name string) int {
	if i := slices.IndexFunc(fields, func(f schemaformat.ShapeField) bool { return f.Name == name }); i >= 0 {
		return i
	}
	name = recordpath.NormalizeName(name) // A Protobuf field has two names.
	return slices.IndexFunc(fields, func(f schemaformat.ShapeField) bool {
		return recordpath.NormalizeName(f.Name) == name
	})
}
