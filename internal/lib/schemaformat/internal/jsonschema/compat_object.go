package jsonschema

import (
	"slices"

	"minikafka/internal/lib/schemaformat/internal/base"
)

// An object's content model is open if it allows any undeclared property, which is the default,
// closed if it allows none, and partially open if it restricts them.

func (c *checker) compareObjects(r, w *node, path *base.Path) base.Problems {
	var problems base.Problems
	for _, name := range r.properties.names {
		problems.Add(c.compareProperty(name, r, w, path))
	}
	for _, name := range w.properties.names {
		c.Spend(nameSteps(name))
		if r.properties.byName[name] == nil {
			problems.Add(c.compareProperty(name, r, w, path))
		}
	}
	problems.Add(c.compareUndeclared(r, w, path))
	problems.Add(c.compareRequired(r, w, path))
	problems.Add(c.compareDependencies(r, w, path))
	if !c.accepts(r.propertyNames, w.propertyNames, path) {
		problems.Add(c.stricter("PROPERTY_NAMES", "propertyNames", w.propertyNames != nil, path))
	}
	return problems
}

// otherProperties returns the schema of the properties that n does not declare, or nil for any value.
func (*checker) otherProperties(n *node) *node {
	if n.operator == leaf && n.additionalProperties != nil {
		return n.additionalProperties
	}
	return n.unevaluatedProperties
}

func (c *checker) matches(p *pattern, name string) bool {
	matched, err := c.match(p, name, func(steps int) bool {
		c.Spend(steps)
		return true
	})
	if err != nil {
		c.Abort()
	}
	return matched
}

// schemasOf returns the schemas of the leaf n that apply to a property. There is at least one.
func (c *checker) schemasOf(n *node, name string) []*node {
	schemas := n.memberSchemas(name, c.matches)
	if schemas == nil {
		return []*node{n.unevaluatedProperties}
	}
	return schemas
}

func (c *checker) compareProperty(name string, r, w *node, path *base.Path) base.Problems {
	c.Spend(nameSteps(name))
	path = path.Field(name)
	written := c.schemasOf(w, name)
	for _, schema := range c.schemasOf(r, name) {
		if slices.ContainsFunc(written, func(other *node) bool { return c.accepts(schema, other, path) }) {
			continue
		}
		inReader, inWriter := r.properties.byName[name] != nil, w.properties.byName[name] != nil
		switch {
		case inReader && inWriter:
			return c.check(schema, written[0], path)
		case inReader && written[0].allowsAnything():
			return c.Problemf("PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", path, "the writer does not declare this "+
				"property but allows undeclared ones, so its records may hold any value here, which the reader "+
				`would reject; a property can be added only if the writer has "additionalProperties": false, so `+
				"set that from the first version on, or use the compatibility level FORWARD")
		case inReader:
			return c.Problemf("PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", path, "the writer's "+
				`"additionalProperties" or "patternProperties" allows values here that the reader rejects; `+
				"give the reader's property a schema that accepts them")
		}
		return c.propertyRemoved(schema, path)
	}
	return nil
}

// propertyRemoved reports a property of the writer that the reader's schema for undeclared ones rejects.
func (c *checker) propertyRemoved(schema *node, path *base.Path) base.Problems {
	if schema.allowsNothing() {
		return c.Problemf("PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", path, "the writer can write this property, "+
			"but the reader does not declare it and forbids undeclared ones; keep the property in the reader, "+
			`or remove "additionalProperties": false from the reader`)
	}
	return c.Problemf("PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", path, "the reader does not "+
		`declare this property, and its "additionalProperties" or "patternProperties" rejects the writer's `+
		"values; keep the property in the reader")
}

// compareUndeclared compares the schemas of the properties that neither side declares. Patterns are
// matched by their text, and different patterns of the two sides are assumed not to overlap.
func (c *checker) compareUndeclared(r, w *node, path *base.Path) base.Problems {
	var problems base.Problems
	readerOther, writerOther := c.otherProperties(r), c.otherProperties(w)
	written := map[string]*node{}
	for _, p := range w.patternProperties {
		c.Spend(nameSteps(p.pattern.source))
		written[p.pattern.source] = p.schema
	}
	for _, p := range r.patternProperties {
		c.Spend(nameSteps(p.pattern.source))
		if schema := written[p.pattern.source]; schema != nil {
			problems.Add(c.check(p.schema, schema, path.Field("/"+base.Abbreviate(p.pattern.source, 60)+"/")))
			delete(written, p.pattern.source)
		} else if !c.accepts(p.schema, writerOther, path) {
			problems.Add(c.stricter("PATTERN_PROPERTIES", "patternProperties", len(w.patternProperties) > 0, path))
		}
	}
	for _, p := range w.patternProperties {
		if written[p.pattern.source] != nil && !c.accepts(readerOther, p.schema, path) {
			problems.Add(c.Problemf("PATTERN_PROPERTIES_REMOVED", path, "the writer allows properties that match %q, "+
				`but the reader rejects them; keep the pattern in "patternProperties"`, p.pattern.source))
		}
	}
	switch {
	case c.accepts(r.additionalProperties, writerOther, path.Items()):
	case r.additionalProperties.allowsNothing():
		problems.Add(c.Problemf("ADDITIONAL_PROPERTIES_REMOVED", path, "the writer allows undeclared properties, but "+
			`the reader forbids them; remove "additionalProperties": false from the reader`))
	default:
		problems.Add(c.Problemf("ADDITIONAL_PROPERTIES_NARROWED", path, `the reader's "additionalProperties" rejects `+
			"values that the writer allows in undeclared properties; keep the writer's schema for them"))
		if !writerOther.allowsAnything() {
			problems.Add(c.check(r.additionalProperties, writerOther, path.Items()))
		}
	}
	return problems
}

func (c *checker) nameSet(names []string) map[string]bool {
	set := map[string]bool{}
	for _, name := range names {
		c.Spend(nameSteps(name))
		set[name] = true
	}
	return set
}

func (c *checker) compareRequired(r, w *node, path *base.Path) base.Problems {
	var problems base.Problems
	required := c.nameSet(w.required)
	for _, name := range r.required {
		c.Spend(nameSteps(name))
		property := r.properties.byName[name]
		if required[name] {
			continue
		}
		hasDefault := func(n *node) bool {
			return n.json.Get("default") != nil || n.target().json.Get("default") != nil
		}
		if property != nil && hasDefault(property) {
			continue
		}
		rule := "REQUIRED_ATTRIBUTE_ADDED"
		if property != nil && w.properties.byName[name] == nil && !c.otherProperties(w).allowsAnything() {
			rule = "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL"
		}
		problems.Add(c.Problemf(rule, path.Field(name), "the reader requires this property, but the writer may omit "+
			`it; remove it from the reader's "required", or give it a "default"`))
	}
	return problems
}

func (c *checker) compareDependencies(r, w *node, path *base.Path) base.Problems {
	var problems base.Problems
	written := map[string][]string{}
	for _, d := range w.dependentRequired {
		c.Spend(nameSteps(d.name))
		written[d.name] = d.required
	}
	for _, d := range r.dependentRequired {
		c.Spend(nameSteps(d.name) + len(d.required))
		required := c.nameSet(written[d.name])
		if i := slices.IndexFunc(d.required, func(name string) bool { return !required[name] }); i >= 0 {
			problems.Add(c.Problemf("DEPENDENCY_ARRAY_EXTENDED", path.Field(d.name), "with this property the reader "+
				"also requires %q, but the writer does not; remove the dependency from the reader", d.required[i]))
		}
	}
	for _, name := range r.dependentSchemas.names {
		schema, other := r.dependentSchemas.byName[name], w.dependentSchemas.byName[name]
		c.Spend(nameSteps(name))
		if other != nil {
			problems.Add(c.check(schema, other, path))
		} else if !schema.allowsAnything() {
			problems.Add(c.stricter("DEPENDENCY_SCHEMA", "dependencies", false, path.Field(name)))
		}
	}
	return problems
}
