package jsonschema

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"minikafka/internal/lib/schemaformat/internal/base"
	"minikafka/internal/lib/schemaformat/internal/jsontree"
)

// compiler builds the nodes that are reachable from the root. It uses a queue, so that a long chain
// of references does not become deep recursion.
type compiler struct {
	schema     *Schema
	strict     bool
	anything   *node
	documents  []*document
	resourceOf map[*jsontree.Value]*resource // subschemas with $id
	identified map[string]*resource          // by $id or reference name, in all documents
	nodes      map[*jsontree.Value]*node
	queue      []*jsontree.Value
	patterns   map[string]*pattern
	uriBytes   int
	// extraBytes counts patterns and enum values, which may be compiled repeatedly or expand.
	extraBytes int
}

// Parse parses the last file. $ref can name the other files by their reference name or their $id.
func Parse(files []base.File, strict bool) (*Schema, error) {
	c := compiler{
		schema: &Schema{}, strict: strict, anything: &node{keywords: &keywords{empty: true}},
		resourceOf: map[*jsontree.Value]*resource{}, identified: map[string]*resource{},
		nodes: map[*jsontree.Value]*node{}, patterns: map[string]*pattern{},
	}
	budget := base.MaxTokens
	for _, file := range files {
		root, err := jsontree.Parse(file.Text, &budget)
		if err == nil {
			err = c.addDocument(file, root)
		}
		if err != nil {
			return nil, file.WrapError(err)
		}
		c.schema.json = root
	}
	c.schema.root = c.schedule(c.schema.json, c.documents[len(files)-1].root)
	for i := 0; i < len(c.queue); i++ {
		v := c.queue[i]
		b := builder{compiler: &c, json: v, node: c.nodes[v], resource: c.nodes[v].resource}
		b.build()
		if b.err != nil {
			return nil, b.resource.document.file.WrapError(b.err)
		}
	}
	if strict && c.hasCycle() {
		return nil, errors.New("a $ref leads back to itself without entering a property or an item, " +
			"so validation would never end")
	}
	for _, v := range slices.Backward(c.queue) { // a target usually follows its references
		c.nodes[v].resolved = c.nodes[v].target()
	}
	return c.schema, nil
}

// schedule returns the node of the schema v, which may not have been built yet.
func (c *compiler) schedule(v *jsontree.Value, r *resource) *node {
	if c.nodes[v] == nil {
		c.nodes[v] = &node{resource: cmp.Or(c.resourceOf[v], r)}
		c.queue = append(c.queue, v)
	}
	return c.nodes[v]
}

// hasCycle reports whether combinators and references form a cycle. It uses Kahn's algorithm: in an
// acyclic graph, repeatedly removing the nodes without parents removes all nodes.
func (c *compiler) hasCycle() bool {
	parents := map[*node]int{}
	var all []*node
	add := func(n *node) {
		if _, seen := parents[n]; !seen && len(n.parts) > 0 && n.dynamicAnchor == "" {
			parents[n] = 0
			all = append(all, n)
		}
	}
	for _, v := range c.queue {
		add(c.nodes[v])
	}
	for i := 0; i < len(all); i++ {
		for _, part := range all[i].parts {
			add(part)
			parents[part]++
		}
	}
	remaining := len(all)
	free := slices.DeleteFunc(all, func(n *node) bool { return parents[n] > 0 })
	for ; len(free) > 0; remaining-- {
		n := free[len(free)-1]
		free = free[:len(free)-1]
		for _, part := range n.parts {
			parents[part]--
			if parents[part] == 0 && len(part.parts) > 0 && part.dynamicAnchor == "" {
				free = append(free, part)
			}
		}
	}
	return remaining > 0
}

// builder builds one node. Unless it is strict, it ignores keywords with invalid values.
type builder struct {
	*compiler
	json     *jsontree.Value
	node     *node
	resource *resource
	used     int // number of keywords found
	err      error
}

func (b *builder) fail(err error) {
	isFatal := b.strict || errors.Is(err, base.ErrTooLarge)
	if b.err == nil && isFatal {
		b.err = err
	}
}

func (b *builder) invalid(v *jsontree.Value, expected string) {
	location := ""
	if b.json.Key != "" && v != b.json {
		location = " in " + base.Quote(b.json.Key)
	}
	name := "a schema"
	if v.Key != "" {
		name = base.Quote(v.Key)
	}
	b.fail(fmt.Errorf("%s%s must be %s, not %s", name, location, expected, v))
}

// keyword returns a keyword's value, or nil if it is absent, invalid or newer than the draft.
func (b *builder) keyword(name string, since int, expected string, kinds ...jsontree.Kind) *jsontree.Value {
	v := b.json.Get(name)
	if v == nil || b.resource.draft < since {
		return nil
	}
	if len(kinds) > 0 && !slices.Contains(kinds, v.Kind) {
		b.invalid(v, expected)
		return nil
	}
	b.used++
	return v
}

func (b *builder) subschema(name string, since int) *node {
	if v := b.keyword(name, since, "a schema", jsontree.Object, jsontree.Bool); v != nil {
		return b.schedule(v, b.resource)
	}
	return nil
}

func (b *builder) subschemas(name string, since int) []*node {
	v := b.keyword(name, since, "an array of schemas", jsontree.Array)
	if v == nil {
		return nil
	}
	nodes := []*node{}
	for _, item := range v.Items {
		nodes = append(nodes, b.schedule(item, b.resource))
	}
	return nodes
}

func (b *builder) members(name string, since int) []*jsontree.Value {
	if v := b.keyword(name, since, "an object", jsontree.Object); v != nil {
		return v.Items
	}
	return nil
}

func (b *builder) build() {
	n := b.node
	if b.json.Kind != jsontree.Object {
		n.keywords = b.anything.keywords
		if b.json.Kind != jsontree.Bool {
			b.invalid(b.json, `an object such as {"type": "string"}`)
		} else if b.json.Text == "false" {
			n.operator = never
		}
		return
	}
	n.json = b.json
	parts := b.buildReferences()
	if len(parts) == 0 || b.resource.draft > draft7 {
		if own := b.buildLeaf(); own.operator != leaf || own.typ != "" || !own.empty {
			parts = append([]*node{own}, parts...)
		}
		parts = append(parts, b.buildCombinators()...)
		n.unevaluatedProperties = b.subschema("unevaluatedProperties", draft2019)
		n.unevaluatedItems = b.subschema("unevaluatedItems", draft2019)
		b.schema.tracksEvaluation = b.schema.tracksEvaluation || n.restrictsUnevaluated()
	}
	switch {
	case len(parts) == 0:
		n.keywords = b.anything.keywords
	case len(parts) == 1 && parts[0].resource == nil && parts[0].dynamicAnchor == "":
		// The part is not shared with another schema, so it needs no wrapper.
		n.operator, n.parts, n.typ, n.keywords = parts[0].operator, parts[0].parts, parts[0].typ, parts[0].keywords
	default:
		n.operator, n.parts = allOf, parts
	}
}

func (n *node) restrictsUnevaluated() bool {
	return n.unevaluatedProperties != nil || n.unevaluatedItems != nil
}

func (b *builder) buildReferences() []*node {
	var parts []*node
	for i, name := range []string{"$ref", "$recursiveRef", "$dynamicRef"} {
		v := b.keyword(name, []int{draft4, draft2019, draft2020}[i], "a string", jsontree.String)
		if v == nil {
			continue
		}
		target, anchor, err := b.resolveRef(v.Text, b.resource)
		if err != nil {
			b.fail(err)
			continue
		}
		if name == "$recursiveRef" {
			anchor = recursiveAnchor
		}
		if name != "$ref" && target.resource != nil && target.resource.dynamic[anchor] == target {
			target = &node{operator: allOf, parts: []*node{target}, dynamicAnchor: anchor}
		}
		parts = append(parts, target)
	}
	return parts
}

func (b *builder) buildCombinators() []*node {
	parts := b.subschemas("allOf", draft4)
	if branches := b.subschemas("anyOf", draft4); branches != nil {
		parts = append(parts, &node{operator: anyOf, parts: branches})
	}
	if branches := b.subschemas("oneOf", draft4); branches != nil {
		parts = append(parts, &node{operator: oneOf, parts: branches})
	}
	return parts
}

// buildLeaf returns the schema's own assertions: a leaf, or an anyOf with a leaf for each type.
func (b *builder) buildLeaf() *node {
	types := b.parseTypes()
	b.used = 0
	k := keywords{}
	b.parseEnum(&k)
	b.parseBounds(&k)
	b.parseArrayKeywords(&k)
	b.parseObjectKeywords(&k)
	if v := b.keyword("pattern", draft4, "a string", jsontree.String); v != nil {
		k.pattern = b.parsePattern(v.Text)
	}
	k.not = b.subschema("not", draft4)
	k.condition = b.subschema("if", draft7)
	if k.condition != nil {
		k.then, k.otherwise = b.subschema("then", draft7), b.subschema("else", draft7)
	}
	shared := b.anything.keywords
	if b.used > 0 {
		shared = new(k)
	}
	if len(types) == 1 {
		return &node{typ: types[0], keywords: shared}
	}
	union := &node{operator: anyOf}
	for _, typ := range types {
		union.parts = append(union.parts, &node{typ: typ, keywords: shared})
	}
	return union
}

// parseTypes returns the distinct types, or "" for any type.
func (b *builder) parseTypes() []string {
	const expected = "null, boolean, integer, number, string, array or object"
	v := b.keyword("type", draft4, expected, jsontree.String, jsontree.Array)
	if v == nil {
		return []string{""}
	}
	names := v.Items
	if v.Kind == jsontree.String {
		names = []*jsontree.Value{v}
	}
	var types []string
	for _, name := range names {
		if _, ok := kindOfType(name.Text); !ok || name.Kind != jsontree.String {
			b.invalid(&jsontree.Value{Key: "type", Kind: name.Kind, Text: name.Text}, expected)
			return []string{""}
		}
		if !slices.Contains(types, name.Text) {
			types = append(types, name.Text)
		}
	}
	return types
}

func (b *builder) chargeBytes(bytes int) bool {
	b.extraBytes += bytes
	if b.extraBytes > 16<<20 {
		b.fail(base.TooLargef("its patterns and enums are too large"))
	}
	return b.err == nil
}

func (b *builder) parseEnum(k *keywords) {
	setValues := func(values []*jsontree.Value) {
		previous := k.enumSet
		k.enum, k.enumSet = nil, map[string]bool{}
		for _, value := range values {
			key := canonical(value)
			isAllowed := previous == nil || previous[key]
			if b.chargeBytes(len(key)) && isAllowed {
				k.enum = append(k.enum, value)
				k.enumSet[key] = true
			}
		}
	}
	if v := b.keyword("enum", draft4, "an array", jsontree.Array); v != nil {
		setValues(v.Items)
	}
	if v := b.keyword("const", draft6, ""); v != nil {
		setValues([]*jsontree.Value{v})
	}
}

func (b *builder) parseNumber(name string, since int, isCount bool) *bound {
	v := b.keyword(name, since, "a number", jsontree.Number)
	if v == nil {
		return nil
	}
	value := jsontree.ParseDecimal(v.Text)
	if len(value.Digits) > jsontree.MaxDigits {
		b.fail(base.TooLargef("%q has more than %d digits", name, jsontree.MaxDigits))
		return nil
	}
	isWholeNumber := !value.Negative && value.IsInteger()
	if isCount && !isWholeNumber {
		b.invalid(v, "a whole number that is not negative")
		return nil
	}
	return &bound{value, v.String()}
}

func (b *builder) parseBounds(k *keywords) {
	bounds := make([]*bound, len(boundKeywords))
	for i, keyword := range boundKeywords {
		// In draft 4 this is a flag on the inclusive bound, which precedes it in the table.
		if flag := b.json.Get(keyword.name); i > 0 && keyword.exclusive && flag.Is(jsontree.Bool) {
			if flag.Text == "true" {
				bounds[i-1], bounds[i] = nil, bounds[i-1] //nolint:gosec // i > 0
			}
			continue
		}
		bounds[i] = b.parseNumber(keyword.name, draft4, keyword.kind != jsontree.Number)
	}
	if slices.ContainsFunc(bounds, func(limit *bound) bool { return limit != nil }) {
		k.bounds = bounds
	}
	k.multipleOf = b.parseNumber("multipleOf", draft4, false)
	if k.multipleOf != nil && k.multipleOf.value.Sign() <= 0 {
		b.invalid(b.json.Get("multipleOf"), "greater than 0")
		k.multipleOf = nil
	}
}

func (b *builder) parseArrayKeywords(k *keywords) {
	if b.json.Get("items").Is(jsontree.Array) {
		k.prefixItems, k.items = b.subschemas("items", draft4), b.subschema("additionalItems", draft4)
	} else {
		k.prefixItems, k.items = b.subschemas("prefixItems", draft2020), b.subschema("items", draft4)
	}
	if v := b.keyword("uniqueItems", draft4, "true or false", jsontree.Bool); v != nil {
		k.uniqueItems = v.Text == "true"
	}
	count := func(name string, absent int) int {
		limit := b.parseNumber(name, draft2019, true)
		if limit == nil {
			return absent
		}
		if n := limit.value.Unscaled(0, 9); n != nil {
			return int(n.Int64())
		}
		return 1e9 // more than a record can hold
	}
	k.contains = b.subschema("contains", draft6)
	if k.contains != nil {
		k.minContains, k.maxContains = count("minContains", 1), count("maxContains", -1)
	}
}

func (b *builder) parseObjectKeywords(k *keywords) {
	for _, member := range b.members("properties", draft4) {
		k.properties.add(member.Key, b.schedule(member, b.resource))
	}
	for _, member := range b.members("patternProperties", draft4) {
		if p := b.parsePattern(member.Key); p != nil {
			k.patternProperties = append(k.patternProperties, patternSchema{p, b.schedule(member, b.resource)})
		}
	}
	k.additionalProperties = b.subschema("additionalProperties", draft4)
	k.propertyNames = b.subschema("propertyNames", draft6)
	if v := b.keyword("required", draft4, "an array of property names", jsontree.Array); v != nil {
		k.required = b.parseNames(v)
	}
	for _, member := range slices.Concat(b.members("dependencies", draft4),
		b.members("dependentRequired", draft2019), b.members("dependentSchemas", draft2019)) {
		if member.Kind == jsontree.Array {
			k.dependentRequired = append(k.dependentRequired, dependency{member.Key, b.parseNames(member)})
		} else {
			k.dependentSchemas.add(member.Key, b.schedule(member, b.resource))
		}
	}
}

func (b *builder) parseNames(list *jsontree.Value) []string {
	var names []string
	for _, item := range list.Items {
		if item.Kind == jsontree.String {
			names = append(names, item.Text)
		} else {
			b.invalid(&jsontree.Value{Key: list.Key, Kind: item.Kind, Text: item.Text}, "a list of property names")
		}
	}
	return names
}

func (s *namedSchemas) add(name string, n *node) {
	if s.byName == nil {
		s.byName = map[string]*node{}
	}
	s.names, s.byName[name] = append(s.names, name), n
}

func (b *builder) parsePattern(source string) *pattern {
	if p := b.patterns[source]; p != nil {
		return p
	}
	if !b.chargeBytes(patternCost(source)) {
		return nil
	}
	p, err := parsePattern(source)
	if err != nil {
		b.fail(err)
		return nil
	}
	b.patterns[source] = p
	return p
}
