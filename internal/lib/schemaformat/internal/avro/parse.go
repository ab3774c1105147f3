// Package avro implements Avro schemas with the behavior of Apache Avro 1.12 for Java.
//
// github.com/twmb/avro validates schemas. This package adds what that library lacks: Java's printed form and
// leniency, a report of all incompatibilities, and conversion between records and readable JSON within limits.
package avro

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/avro"

	"minikafka/internal/lib/schemaformat/internal/base"
	"minikafka/internal/lib/schemaformat/internal/jsontree"
)

// Schema is a parsed Avro schema.
type Schema struct {
	root *node
	// imported holds the named types that only references define.
	imported map[*node]bool
	named    map[string]*node // by full name
	// tagged is set if a union has several branches besides null. Decode then names each branch that its JSON does
	// not imply.
	tagged bool
}

// Name returns the full name of the schema's type, or the kind of a type without a name.
func (s *Schema) Name() string { return s.root.tag() }

// node is a type. All uses of a named type share one node.
type node struct {
	kind    string // a primitive type, record, enum, fixed, array, map or union; "" until defined
	name    string // full name of a record, enum or fixed
	aliases []string
	json    *jsontree.Value // nil for a primitive without attributes

	fields   []*field
	element  *node // of an array or map
	branches []*node
	symbols  []string
	size     int
	// members maps the names of fields, symbols or branches to their indexes.
	members map[string]int
	// preferring counts the branches of a union by their usual kind of JSON value.
	preferring [jsontree.Object + 1]int32
	logical    logicalType
}

type field struct {
	name         string
	typ          *node
	aliases      []string
	defaultValue *jsontree.Value // nil if there is none; not validated
	json         *jsontree.Value
}

// tag returns the name that identifies n among the branches of a union.
func (n *node) tag() string {
	if n.name != "" {
		return n.name
	}
	return n.kind
}

// String describes n briefly, for messages.
func (n *node) String() string {
	switch {
	case n.kind == "union":
		var tags []string
		for _, branch := range n.branches[:min(len(n.branches), 8)] {
			tags = append(tags, branch.tag())
		}
		if len(tags) < len(n.branches) {
			tags = append(tags, "...")
		}
		return "[" + strings.Join(tags, ", ") + "]"
	case n.name != "":
		return n.kind + " " + n.name
	}
	return n.kind
}

func isPrimitive(name string) bool {
	return slices.Contains([]string{"null", "boolean", "int", "long", "float", "double", "bytes", "string"}, name)
}

// splitName returns the namespace and the unqualified part of a full name.
func splitName(name string) (namespace, short string) {
	i := strings.LastIndexByte(name, '.')
	return name[:max(i, 0)], name[i+1:]
}

func qualify(name, namespace string) string {
	if namespace == "" || strings.Contains(name, ".") {
		return strings.TrimPrefix(name, ".")
	}
	return namespace + "." + name
}

type parser struct {
	schema    *Schema
	strict    bool
	named     map[string]*node
	declared  []*node        // types that the current file has used first or defined
	open      map[*node]bool // types whose definition is being parsed
	unions    []*node
	nameBytes int
}

// Parse parses the last file. The named types of all other files are in scope.
func Parse(files []base.File, strict bool) (*Schema, error) {
	s := &Schema{imported: map[*node]bool{}, named: map[string]*node{}}
	p := parser{schema: s, strict: strict, named: s.named, open: map[*node]bool{}}
	budget := base.MaxTokens
	for _, file := range files {
		for _, n := range p.declared {
			s.imported[n] = true
		}
		p.declared = nil
		value, err := jsontree.Parse(stripComments(file.Text), &budget)
		if err == nil {
			s.root, err = p.parseFile(value)
		}
		if err != nil {
			return nil, file.WrapError(err)
		}
	}
	for _, union := range p.unions {
		union.countBranchKinds()
	}
	if strict {
		if err := s.checkStructure(); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// checkStructure passes the structure of the schema to the library, which checks names and uniqueness.
// Defaults and logical types are left out: the library rejects invalid ones, and Java ignores them.
func (s *Schema) checkStructure() error {
	text, err := s.print(printer{structureOnly: true})
	if err != nil {
		return err
	}
	_, err = avro.Parse(text, avro.WithLaxNames(avro.JavaNaming))
	return err
}

func (p *parser) parseFile(value *jsontree.Value) (*node, error) {
	root, err := p.parseType(value, "")
	if err != nil {
		return nil, err
	}
	for _, n := range p.declared {
		if n.kind == "" {
			return nil, &base.MissingReferenceError{Name: n.name, Message: "unknown type " + base.Quote(n.name) +
				"; check its spelling and namespace, or add a reference to the schema that defines it"}
		}
	}
	return root, nil
}

func (p *parser) parseType(v *jsontree.Value, namespace string) (*node, error) {
	switch {
	case v.Is(jsontree.String) && isPrimitive(v.Text):
		return &node{kind: v.Text}, nil
	case v.Is(jsontree.String):
		return p.resolveName(v.Text, namespace)
	case v.Is(jsontree.Array):
		return p.parseUnion(v, namespace)
	case !v.Is(jsontree.Object):
		return nil, fmt.Errorf("a type must be a name, an object or an array, not %s", v)
	}
	kind, ok := v.GetString("type")
	switch {
	case !ok:
		return nil, errors.New(`a type that is an object needs a string "type", such as "record"`)
	case isPrimitive(kind):
		n := &node{kind: kind, json: v}
		n.logical = parseLogicalType(n)
		return n, nil
	case kind == "record" || kind == "error" || kind == "enum" || kind == "fixed":
		return p.parseNamed(v, strings.Replace(kind, "error", "record", 1), namespace)
	case kind == "array" || kind == "map":
		element := v.Get(elementKey(kind))
		if element == nil {
			return nil, fmt.Errorf("a type %q needs %q", kind, elementKey(kind))
		}
		typ, err := p.parseType(element, namespace)
		return &node{kind: kind, element: typ, json: v}, err
	}
	return p.resolveName(kind, namespace)
}

func elementKey(kind string) string {
	if kind == "map" {
		return "values"
	}
	return "items"
}

// resolveName returns a named type, which may be defined later in the same file.
func (p *parser) resolveName(name, namespace string) (*node, error) {
	full := qualify(name, namespace)
	if p.named[full] == nil && p.named[name] != nil {
		full = name // Java falls back to the null namespace
	}
	return p.declare(full)
}

func (p *parser) declare(name string) (*node, error) {
	if n := p.named[name]; n != nil {
		return n, nil
	}
	if name == "" {
		return nil, errors.New("a type name must not be empty")
	}
	n := &node{name: name}
	p.named[name] = n
	p.declared = append(p.declared, n)
	return n, p.chargeName(name)
}

func (p *parser) chargeName(name string) error {
	if len(name) > base.MaxNameBytes {
		return base.NameTooLong(name)
	}
	p.nameBytes += len(name)
	if p.nameBytes > 4<<20 {
		return base.TooLargef("the full names of its types are longer than 4 MiB in total")
	}
	return nil
}

func (p *parser) parseUnion(v *jsontree.Value, namespace string) (*node, error) {
	n := &node{kind: "union", members: map[string]int{}}
	p.unions = append(p.unions, n)
	for i, item := range v.Items {
		branch, err := p.parseType(item, namespace)
		if err != nil {
			return nil, err
		}
		if branch.kind == "union" {
			return nil, errors.New("a union must not directly contain another union; list all branches in one")
		}
		if _, duplicate := n.members[branch.tag()]; duplicate {
			return nil, fmt.Errorf("a union contains %s twice", base.Quote(branch.tag()))
		}
		n.members[branch.tag()] = i
		n.branches = append(n.branches, branch)
	}
	_, nullable := n.members["null"]
	isOptionalValue := len(n.branches) == 2 && nullable
	if len(n.branches) >= 2 && !isOptionalValue {
		p.schema.tagged = true
	}
	return n, nil
}

func (p *parser) parseNamed(v *jsontree.Value, kind, namespace string) (*node, error) {
	name, ok := v.GetString("name")
	if !ok || name == "" {
		return nil, fmt.Errorf(`a type %q needs a "name"`, kind)
	}
	if explicit, ok := v.GetString("namespace"); ok {
		namespace = explicit
	}
	name = qualify(name, namespace)
	if isPrimitive(name) {
		return nil, fmt.Errorf("%q is a primitive type, and cannot be the name of a %s", name, kind)
	}
	n, err := p.declare(name)
	if err != nil {
		return nil, err
	}
	return n, p.define(n, node{kind: kind, name: name, json: v, members: map[string]int{}})
}

// define parses the definition of n. Java accepts a repeated definition if it is equal to the first.
func (p *parser) define(n *node, definition node) error {
	previous, target := *n, n
	switch {
	case p.open[n]:
		return fmt.Errorf("type %s is defined twice; within its own definition, use only its name", base.Quote(n.name))
	case p.schema.imported[n]: // the definition in this file is the one to print
		delete(p.schema.imported, n)
		p.declared = append(p.declared, n)
	case n.kind != "":
		target = new(node)
	}
	*target = definition
	p.open[n] = true
	defer delete(p.open, n)
	if err := p.parseDefinition(target); err != nil {
		return err
	}
	if previous.kind != "" && !p.sameDefinition(&previous, target) {
		return fmt.Errorf("type %s has a different definition earlier or in a reference; rename one of them",
			base.Quote(n.name))
	}
	return nil
}

// sameDefinition reports whether two definitions have the same encoding, given equal named parts.
// Only one of them is printed, so in a new schema their properties and defaults must also be equal.
func (p *parser) sameDefinition(a, b *node) bool {
	sameField := func(x, y *field) bool {
		return x.name == y.name && p.sameType(x.typ, y.typ) && p.sameProperties(x.json, y.json,
			func(key string) bool { return key != "default" && isFieldAttribute(key) })
	}
	if a.kind != b.kind || a.size != b.size || !slices.Equal(a.symbols, b.symbols) {
		return false
	}
	if !slices.EqualFunc(a.fields, b.fields, sameField) || !slices.EqualFunc(a.branches, b.branches, p.sameType) {
		return false
	}
	if a.element != nil && !p.sameType(a.element, b.element) {
		return false
	}
	return p.sameProperties(a.json, b.json, isTypeAttribute)
}

func (p *parser) sameType(a, b *node) bool {
	if a == b {
		return true
	}
	return a.name == "" && b.name == "" && p.sameDefinition(a, b)
}

func (p *parser) sameProperties(a, b *jsontree.Value, isReserved func(key string) bool) bool {
	properties := func(v *jsontree.Value) string {
		printed := printer{sorted: true, out: []byte{'{'}}
		if v != nil {
			printed.printProperties(v, isReserved)
		}
		return string(printed.out)
	}
	return !p.strict || properties(a) == properties(b)
}

func (p *parser) parseDefinition(n *node) (err error) {
	namespace, _ := splitName(n.name)
	fullName := func(name string) string { return qualify(name, namespace) }
	n.aliases, err = p.parseAliases(n.json, fullName)
	if err != nil {
		return err
	}
	for _, alias := range n.aliases {
		if _, short := splitName(alias); p.strict && avro.JavaNaming(short) != nil {
			return fmt.Errorf("the alias %s of %s is not a valid name", base.Quote(alias), n)
		}
	}
	switch n.kind {
	case "record":
		return p.parseFields(n, namespace)
	case "enum":
		return p.parseSymbols(n)
	}
	size, ok := integerMember(n.json, "size")
	if !ok || size < 0 || size > 1<<31-9 { // Java's maximum array length
		return fmt.Errorf(`%s needs a "size" from 0 to 2147483639`, n)
	}
	n.size = size
	n.logical = parseLogicalType(n)
	return nil
}

func integerMember(v *jsontree.Value, key string) (int, bool) {
	member := v.Get(key)
	if !member.Is(jsontree.Number) {
		return 0, false
	}
	n, err := strconv.ParseInt(member.Text, 10, 32)
	return int(n), err == nil
}

func (p *parser) parseAliases(v *jsontree.Value, fullName func(string) string) ([]string, error) {
	list := v.Get("aliases")
	if list == nil {
		return nil, nil
	}
	names, ok := stringList(list)
	if !ok && p.strict {
		return nil, fmt.Errorf(`"aliases" of %s must be an array of strings`, v.Get("name"))
	}
	var aliases []string
	seen := map[string]bool{}
	for _, name := range names {
		name = fullName(name)
		if !seen[name] {
			if err := p.chargeName(name); err != nil {
				return nil, err
			}
			seen[name] = true
			aliases = append(aliases, name)
		}
	}
	return aliases, nil
}

func stringList(v *jsontree.Value) ([]string, bool) {
	if !v.Is(jsontree.Array) {
		return nil, false
	}
	list := make([]string, len(v.Items))
	for i, item := range v.Items {
		if item.Kind != jsontree.String {
			return nil, false
		}
		list[i] = item.Text
	}
	return list, true
}

func (p *parser) parseSymbols(n *node) error {
	var ok bool
	n.symbols, ok = stringList(n.json.Get("symbols"))
	if !ok {
		return fmt.Errorf(`%s needs "symbols", an array of strings`, n)
	}
	for i, symbol := range n.symbols {
		if len(symbol) > base.MaxNameBytes {
			return base.NameTooLong(symbol)
		}
		n.members[symbol] = i
	}
	if symbol, ok := n.json.GetString("default"); ok && p.strict {
		if _, ok := n.members[symbol]; !ok {
			return fmt.Errorf("the default %s of %s is not one of its symbols", base.Quote(symbol), n)
		}
	}
	return nil
}

func (p *parser) parseFields(n *node, namespace string) error {
	list := n.json.Get("fields")
	if !list.Is(jsontree.Array) {
		return fmt.Errorf(`%s needs "fields", an array`, n)
	}
	for i, v := range list.Items {
		name, ok := v.GetString("name")
		if !ok || v.Get("type") == nil {
			return fmt.Errorf(`field %d of %s needs a "name" and a "type"`, i+1, n)
		}
		if len(name) > base.MaxNameBytes {
			return base.NameTooLong(name)
		}
		f, err := p.parseField(v, name, namespace)
		if err != nil {
			return fmt.Errorf("field %s: %w", base.Quote(name), err)
		}
		n.members[name] = i
		n.fields = append(n.fields, f)
	}
	return nil
}

func (p *parser) parseField(v *jsontree.Value, name, namespace string) (_ *field, err error) {
	f := &field{name: name, defaultValue: v.Get("default"), json: v}
	if order := v.Get("order"); order != nil && p.strict &&
		!slices.Contains([]string{"ascending", "descending", "ignore"}, strings.ToLower(order.Text)) {
		return nil, fmt.Errorf(`"order" must be ascending, descending or ignore, not %s`, order)
	}
	f.aliases, err = p.parseAliases(v, func(name string) string { return name })
	if err != nil {
		return nil, err
	}
	f.typ, err = p.parseType(v.Get("type"), namespace)
	if err != nil {
		return nil, err
	}
	// Java converts a quoted default of a floating-point field.
	isFloatingPoint := f.typ.kind == "float" || f.typ.kind == "double"
	if text, ok := v.GetString("default"); ok && isFloatingPoint {
		if number, err := strconv.ParseFloat(text, 64); err == nil && !math.IsNaN(number) && !math.IsInf(number, 0) {
			f.defaultValue.Kind, f.defaultValue.Text = jsontree.Number, strconv.FormatFloat(number, 'e', -1, 64)
		}
	}
	return f, nil
}

// stripComments blanks out /* */ and // comments, which Java accepts in schemas.
func stripComments(text string) string {
	out, inString := []byte(text), false
	for i := 0; i < len(text); i++ {
		length := 0
		switch {
		case text[i] == '"':
			inString = !inString
		case text[i] == '\\':
			i++
		case inString:
		case strings.HasPrefix(text[i:], "//"):
			line, _, _ := strings.Cut(text[i:], "\n")
			length = len(line)
		case strings.HasPrefix(text[i:], "/*"):
			comment, _, closed := strings.Cut(text[i+2:], "*/")
			if !closed {
				return text
			}
			length = len(comment) + 4
		}
		for j := i; j < i+length; j++ {
			if out[j] != '\n' {
				out[j] = ' '
			}
		}
		i += max(length-1, 0)
	}
	return string(out)
}
