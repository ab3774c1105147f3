package jsonschema

import (
	"slices"

	"minikafka/internal/lib/schemaformat/internal/base"
	"minikafka/internal/lib/schemaformat/internal/jsontree"
)

// compareUnevaluated checks the reader's unevaluatedProperties and unevaluatedItems. They apply to
// what the writer leaves undeclared, and to what only the writer declares.
func (c *checker) compareUnevaluated(r, w *node, path *base.Path) base.Problems {
	if !r.restrictsUnevaluated() {
		return nil
	}
	// The branches of a union are compared one by one, unless the union itself has these keywords.
	if w.isUnion() && !w.restrictsUnevaluated() {
		return nil
	}
	var problems base.Problems
	read, written := c.leavesOf(r), c.leavesOf(w)
	if r.unevaluatedProperties != nil && w.mayBe(jsontree.Object) &&
		!slices.ContainsFunc(read, func(n *node) bool { return n.additionalProperties != nil }) {
		if !c.accepts(r.unevaluatedProperties, c.otherProperties(w), path) {
			problems = c.stricter("UNEVALUATED_PROPERTIES", "unevaluatedProperties", w.unevaluatedProperties != nil,
				path)
		}
		for _, leaf := range written {
			problems.Add(c.checkUndeclaredInReader(r.unevaluatedProperties, read, leaf, path))
		}
	}
	if r.unevaluatedItems != nil && w.mayBe(jsontree.Array) && !c.acceptsOtherItems(r, w, read, written, path) {
		problems.Add(c.stricter("UNEVALUATED_ITEMS", "unevaluatedItems", w.unevaluatedItems != nil, path))
	}
	return problems
}

func (c *checker) checkUndeclaredInReader(other *node, read []*node, w *node, path *base.Path) base.Problems {
	var problems base.Problems
	for _, name := range w.properties.names {
		declared := slices.ContainsFunc(read, func(n *node) bool {
			c.Spend(nameSteps(name))
			return n.memberSchemas(name, c.matches) != nil
		})
		if !declared && !c.accepts(other, w.properties.byName[name], path) {
			problems.Add(c.propertyRemoved(other, path.Field(name)))
		}
	}
	return problems
}

func (c *checker) acceptsOtherItems(r, w *node, read, written []*node, path *base.Path) bool {
	declared := 0
	for _, n := range read {
		if n.items != nil {
			return true
		}
		declared = max(declared, len(n.prefixItems))
	}
	rest := w.unevaluatedItems
	for _, n := range written {
		if n.items != nil {
			rest = n.items
		}
		for _, item := range n.prefixItems[min(declared, len(n.prefixItems)):] {
			if !c.accepts(r.unevaluatedItems, item, path) {
				return false
			}
		}
	}
	return c.accepts(r.unevaluatedItems, rest, path)
}

// leavesOf returns the leaves that may apply to the same value as root.
func (c *checker) leavesOf(root *node) []*node {
	var leaves []*node
	seen := map[*node]bool{nil: true}
	for queue := []*node{root}; len(queue) > 0; queue = queue[1:] {
		c.Spend(2)
		n := queue[0]
		if seen[n] {
			continue
		}
		seen[n] = true
		queue = append(queue, n.parts...)
		if n.operator == leaf {
			leaves = append(leaves, n)
			queue = append(queue, n.condition, n.then, n.otherwise)
			for _, name := range n.dependentSchemas.names {
				queue = append(queue, n.dependentSchemas.byName[name])
			}
		}
	}
	return leaves
}
