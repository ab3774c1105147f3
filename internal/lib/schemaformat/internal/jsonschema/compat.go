package jsonschema

import (
	"cmp"
	"slices"

	"minikafka/internal/lib/schemaformat/internal/base"
	"minikafka/internal/lib/schemaformat/internal/jsontree"
)

// CanRead applies the rules that Confluent documents for JSON Schema: the reader may only loosen
// what the writer allows. As there, a newly required property is compatible if it has a default,
// and the alternatives of a oneOf are assumed not to overlap.
func CanRead(reader, writer *Schema) []base.Incompatibility {
	c := checker{anything: &node{keywords: &keywords{empty: true}}}
	c.Checker = base.NewChecker(c.compare)
	return c.Run(func() base.Problems { return c.check(reader.root, writer.root, nil) })
}

type checker struct {
	*base.Checker[*node]
	matcher
	anything *node
}

// check compares two subschemas. An absent subschema allows anything.
func (c *checker) check(r, w *node, path *base.Path) base.Problems {
	if r == nil {
		return nil
	}
	return c.Check(r.target(), cmp.Or(w.target(), c.anything), path)
}

func (c *checker) accepts(r, w *node, path *base.Path) bool { return len(c.check(r, w, path)) == 0 }

// target follows references that have no other keywords. The limit ends a cycle in a stored schema.
func (n *node) target() *node {
	for range 100 {
		if n != nil && n.resolved != nil {
			return n.resolved
		}
		if n == nil || n.operator != allOf || len(n.parts) != 1 || n.restrictsUnevaluated() {
			break
		}
		n = n.parts[0]
	}
	return n
}

func (n *node) allowsAnything() bool {
	n = n.target()
	if n == nil {
		return true
	}
	return n.operator == leaf && n.typ == "" && n.empty && !n.restrictsUnevaluated()
}

func (n *node) allowsNothing() bool {
	n = n.target()
	if n == nil {
		return false
	}
	negatesAnything := n.operator == leaf && n.not != nil && n.not.allowsAnything()
	return n.operator == never || negatesAnything
}

func (n *node) isUnion() bool { return n.operator == anyOf || n.operator == oneOf }

func (c *checker) compare(r, w *node, path *base.Path) base.Problems {
	if r.allowsAnything() || w.allowsNothing() {
		return nil
	}
	problems := c.compareUnevaluated(r, w, path)
	switch {
	case r.operator == never:
		return c.Problemf("SCHEMA_REMOVED", path, "the writer allows a value here, but the reader allows none; "+
			"keep the writer's schema for it")
	case r.operator == allOf:
		for i, part := range r.parts {
			// The part at the same position is the likely counterpart.
			if w.operator != allOf || i >= len(w.parts) || !c.accepts(part, w.parts[i], path) {
				problems.Add(c.check(part, w, path))
			}
		}
	case w.isUnion():
		problems.Add(c.compareWriterUnion(r, w, path))
	case w.operator == allOf:
		problems.Add(c.compareWriterParts(r, w, path))
	case r.isUnion():
		problems.Add(c.compareReaderUnion(r, w, path))
	default:
		problems.Add(c.compareLeaves(r, w, path))
	}
	return problems
}

func (c *checker) compareWriterUnion(r, w *node, path *base.Path) base.Problems {
	if r.operator == oneOf && w.operator == anyOf && len(r.parts) > 1 && !hasDisjointTypes(r) {
		return c.Problemf("COMBINED_TYPE_CHANGED", path, `the writer's "anyOf" allows a value that matches several `+
			`alternatives, but the reader's "oneOf" rejects it; use "anyOf" in the reader`)
	}
	var problems base.Problems
	for i, branch := range w.parts {
		if !r.isUnion() || i >= len(r.parts) || !c.accepts(r.parts[i], branch, path) {
			problems.Add(c.check(r, branch, path))
		}
	}
	return problems
}

// hasDisjointTypes reports whether no value has the type of two parts of n.
func hasDisjointTypes(n *node) bool {
	var seen [jsontree.Object + 1]bool
	for _, part := range n.parts {
		kind, typed := kindOfType(part.target().typ)
		if !typed || seen[kind] {
			return false
		}
		seen[kind] = true
	}
	return true
}

// compareWriterParts checks that one of the writer's constraints implies the reader's.
func (c *checker) compareWriterParts(r, w *node, path *base.Path) base.Problems {
	var closest base.Problems
	for _, part := range w.parts {
		problems := c.check(r, part, path)
		if len(problems) == 0 {
			return nil
		}
		isCloser := closest != nil && part.target().operator == r.operator && len(problems) < len(closest)
		if closest == nil || isCloser {
			closest = problems
		}
	}
	if r.isUnion() && slices.ContainsFunc(r.parts, func(branch *node) bool { return c.accepts(branch, w, path) }) {
		return nil
	}
	return closest
}

// compareReaderUnion checks that one alternative of the reader accepts the leaf w.
func (c *checker) compareReaderUnion(r, w *node, path *base.Path) base.Problems {
	var closest base.Problems
	candidates := 0
	for _, branch := range r.parts {
		c.Spend(1)
		if target := branch.target(); target.operator == leaf && !c.typesMatch(target, w) {
			continue
		}
		closest = c.check(branch, w, path)
		if len(closest) == 0 {
			return nil
		}
		candidates++
	}
	if candidates == 1 {
		return closest
	}
	return c.Problemf("SUM_TYPE_NARROWED", path, "the writer allows %s, which no alternative of the reader fully "+
		"accepts; keep each of the writer's alternatives, and only add new ones", w)
}

// typesMatch reports whether the type of the leaf r includes all values of the leaf w.
func (c *checker) typesMatch(r, w *node) bool {
	widensInteger := r.typ == "number" && w.typ == "integer"
	if r.typ == "" || r.typ == w.typ || widensInteger {
		return true
	}
	return w.enumSet != nil && !slices.ContainsFunc(w.enum, func(v *jsontree.Value) bool {
		c.Spend(1 + len(v.Text)/16)
		return hasType(v, w.typ) && !hasType(v, r.typ)
	})
}

// mayBe reports whether the type of the leaf n allows values of a kind.
func (n *node) mayBe(kind jsontree.Kind) bool {
	own, typed := kindOfType(n.typ)
	return !typed || own == kind
}

func (c *checker) compareLeaves(r, w *node, path *base.Path) base.Problems {
	if !c.typesMatch(r, w) {
		rule := "TYPE_CHANGED"
		narrowsNumber := w.typ == "number" && r.typ == "integer"
		if w.typ == "" || narrowsNumber {
			rule = "TYPE_NARROWED"
		}
		return c.Problemf(rule, path, "the writer allows %s, but the reader expects %s; keep the type, "+
			`or list both types in the reader's "type"`, w, r)
	}
	if r.empty {
		return nil
	}
	problems := c.compareEnums(r, w, path)
	problems.Add(c.compareBounds(r, w, path))
	problems.Add(c.compareConditions(r, w, path))
	if r.pattern != nil && w.mayBe(jsontree.String) {
		c.Spend(nameSteps(r.pattern.source))
		if w.pattern == nil || w.pattern.source != r.pattern.source {
			problems.Add(c.stricter("PATTERN", "pattern", w.pattern != nil, path))
		}
	}
	if r.multipleOf != nil && w.mayBe(jsontree.Number) {
		if w.multipleOf != nil {
			c.Spend(multipleSteps(r.multipleOf, len(w.multipleOf.value.Digits)))
		}
		if w.multipleOf == nil || !w.multipleOf.value.IsMultipleOf(r.multipleOf.value) {
			problems.Add(c.stricter("MULTIPLE_OF", "multipleOf", w.multipleOf != nil, path))
		}
	}
	if w.mayBe(jsontree.Array) {
		problems.Add(c.compareArrays(r, w, path))
	}
	if w.mayBe(jsontree.Object) {
		problems.Add(c.compareObjects(r, w, path))
	}
	return problems
}

// stricter reports a keyword that the reader has added or changed.
func (c *checker) stricter(rule, keyword string, inWriter bool, path *base.Path) base.Problems {
	if inWriter {
		return c.Problemf(rule+"_CHANGED", path, "the reader's %q may reject values that the writer's allows; "+
			"keep the writer's %[1]q, or remove the keyword", keyword)
	}
	return c.Problemf(rule+"_ADDED", path, "the reader has %q but the writer does not, so the reader may reject "+
		"the writer's values; remove the keyword from the reader", keyword)
}

func (c *checker) compareEnums(r, w *node, path *base.Path) base.Problems {
	if r.enumSet == nil {
		return nil
	}
	if w.enumSet == nil {
		return c.stricter("ENUM", "enum", false, path)
	}
	for _, value := range w.enum {
		key := canonical(value)
		c.Spend(2 + len(key)/4)
		if hasType(value, w.typ) && !r.enumSet[key] {
			return c.Problemf("ENUM_ARRAY_NARROWED", path, "the writer allows the value %s, but the reader does not; "+
				`add it to the reader's "enum"`, value)
		}
	}
	return nil
}

func (c *checker) compareBounds(r, w *node, path *base.Path) base.Problems {
	var problems base.Problems
	for i, limit := range r.bounds {
		keyword := boundKeywords[i]
		if limit == nil || !w.mayBe(keyword.kind) || impliesBound(w, keyword, limit) {
			continue
		}
		if w.bounds == nil || w.bounds[i] == nil {
			problems.Add(c.stricter(keyword.rule, keyword.name, false, path))
			continue
		}
		rule := keyword.rule + "_INCREASED"
		if keyword.sign > 0 {
			rule = keyword.rule + "_DECREASED"
		}
		problems.Add(c.Problemf(rule, path, "the reader's %q is %s but the writer's is %s, so the reader rejects some "+
			"of the writer's values; a limit may only be relaxed", keyword.name, limit.text, w.bounds[i].text))
	}
	return problems
}

// impliesBound reports whether all values of the leaf w are within a limit.
func impliesBound(w *node, keyword boundKeyword, limit *bound) bool {
	if keyword.kind != jsontree.Number && keyword.sign < 0 && limit.value.Sign() == 0 {
		return true
	}
	for i, own := range w.bounds {
		k := boundKeywords[i]
		if own == nil || k.kind != keyword.kind || k.sign != keyword.sign {
			continue
		}
		excludesLimit := k.exclusive && own.value == limit.value
		if keyword.allows(limit.value, own.value) || excludesLimit {
			return true
		}
	}
	return false
}

func (c *checker) compareConditions(r, w *node, path *base.Path) base.Problems {
	var problems base.Problems
	switch {
	case r.not == nil:
	case w.not == nil:
		problems = c.stricter("NOT", "not", false, path)
	case !c.accepts(w.not, r.not, path): // the reader must exclude no more than the writer
		problems = c.Problemf("NOT_TYPE_EXTENDED", path, `the reader's "not" excludes values that the writer allows; `+
			`keep the writer's "not", or exclude less`)
	}
	if r.then.allowsAnything() && r.otherwise.allowsAnything() {
		return problems
	}
	if w.condition == nil || !c.accepts(r.condition, w.condition, path) || !c.accepts(w.condition, r.condition, path) {
		problems.Add(c.stricter("CONDITION", "if", w.condition != nil, path))
	} else {
		problems.Add(c.check(r.then, w.then, path))
		problems.Add(c.check(r.otherwise, w.otherwise, path))
	}
	return problems
}

func (c *checker) compareArrays(r, w *node, path *base.Path) base.Problems {
	var problems base.Problems
	for i := range max(len(r.prefixItems), len(w.prefixItems)) {
		c.Spend(1)
		ri, wi := r.itemSchema(i), w.itemSchema(i)
		switch found := c.check(ri, wi, path.Index(i)); {
		case len(found) == 0:
		case i >= len(w.prefixItems) && wi.allowsAnything():
			problems.Add(c.Problemf("ITEM_ADDED_TO_OPEN_CONTENT_MODEL", path.Index(i), "the writer allows any value "+
				"at this position, but the reader restricts it; a position can be added only if the writer forbids "+
				"additional items"))
		case i >= len(r.prefixItems) && ri.allowsNothing():
			problems.Add(c.Problemf("ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL", path.Index(i), "the writer can write "+
				"an item at this position, but the reader forbids additional items; keep the position in the reader"))
		default:
			problems.Add(found)
		}
	}
	if r.items.allowsNothing() && !w.items.allowsNothing() {
		problems.Add(c.Problemf("ADDITIONAL_ITEMS_REMOVED", path, "the writer allows additional items, but the reader "+
			"forbids them; allow them in the reader"))
	} else {
		problems.Add(c.check(r.items, w.items, path.Items()))
	}
	if r.uniqueItems && !w.uniqueItems {
		problems.Add(c.stricter("UNIQUE_ITEMS", "uniqueItems", false, path))
	}
	if r.contains != nil && !c.impliesContains(r, w, path) {
		problems.Add(c.stricter("CONTAINS", "contains", w.contains != nil, path))
	}
	return problems
}

func (c *checker) impliesContains(r, w *node, path *base.Path) bool {
	if w.contains == nil || r.minContains > w.minContains || !c.accepts(r.contains, w.contains, path) {
		return false
	}
	if r.maxContains < 0 {
		return true
	}
	return w.maxContains >= 0 && w.maxContains <= r.maxContains && c.accepts(w.contains, r.contains, path)
}
