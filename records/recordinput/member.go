package recordinput

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/lib/timelayout"
	"minikafka/records/recordpath"
	"minikafka/records/recordquery"
)

// This file maps the header of a table to the fields of a schema.

var errNoField = errors.New("the schema has no such field")

// member is a value of the JSON: a column, or an object or array whose children are columns such as address.city.
type member struct {
	schemaformat.ShapeField
	prefix []byte          // The name and the colon in JSON. It is empty for an element of an array.
	path   recordpath.Path // Where decoding puts the value.
	column int

	choices     []schemaformat.ShapeChoice // The alternatives of Shape, except null.
	isNullable  bool
	allowsText  bool // A cell can be any word, such as NA.
	allowsEmpty bool // "" is a value.
	isMixed     bool // A cell can have several types.
	isUndefined bool // The schema does not name the member.
	isImplied   bool // The member is a branch of a union, and has the path of that union.

	isSchemaless bool // The member is text, or an object of such members.

	exactKind recordquery.Kind // It is set only for a CSVExport.

	children []*member
	isArray  bool
}

func newMember(f schemaformat.ShapeField, column int) *member {
	m := &member{ShapeField: f, prefix: append(quote(nil, f.Name), ':'), column: column}
	for _, choice := range f.Shape.Alternatives() {
		s := choice.Shape
		m.isNullable = m.isNullable || s.Kind == schemaformat.NullKind || s.Kind == schemaformat.AnyKind ||
			slices.Contains(s.Values, "null")
		if s.Kind != schemaformat.NullKind {
			m.choices = append(m.choices, choice)
		}
		isText := s.Kind == schemaformat.AnyKind || s.Kind == schemaformat.StringKind && s.Time.Kind == timelayout.None
		canBeEmpty := isText && s.Format != schemaformat.UUIDFormat && s.AcceptsText("")
		m.allowsText = m.allowsText || isText
		m.allowsEmpty = m.allowsEmpty || canBeEmpty || slices.Contains(s.Values, `""`)
	}
	m.isMixed = len(m.choices) > 1 || m.allows(schemaformat.AnyKind)
	return m
}

// newRoot returns the member for a whole value. Without a shape, that is an object of text.
func newRoot(shape *schemaformat.Shape) *member {
	isSchemaless := shape == nil
	if isSchemaless {
		shape = schemaformat.NewShape(schemaformat.MapKind)
		shape.Items = schemaformat.NewShape(schemaformat.StringKind)
	}
	root := newMember(schemaformat.ShapeField{Shape: shape}, -1)
	root.isSchemaless = isSchemaless
	return root
}

func (m *member) allows(kinds ...schemaformat.ShapeKind) bool {
	return slices.ContainsFunc(m.choices, func(c schemaformat.ShapeChoice) bool {
		return slices.Contains(kinds, c.Shape.Kind)
	})
}

// spellsNull reports whether null and an absent field are different values of m. An empty cell then is the absent
// field, and null is spelled out.
func (m *member) spellsNull() bool { return m.isNullable && m.IsOptional && !m.HasDefault }

// unquoteName returns the name that a header spells in double quotes, as a path does.
func unquoteName(header string) (name string, ok bool) {
	if !strings.HasPrefix(header, `"`) {
		return "", false
	}
	path, err := recordpath.Parse(header)
	if err != nil || len(path) > 1 {
		return "", false
	}
	return path.Name()
}

// findName returns the index of name, or else of the only name that differs from it in case and punctuation, or -1.
func findName(names []string, name string) int {
	if i := slices.Index(names, name); i >= 0 {
		return i
	}
	wanted, found := recordpath.NormalizeName(name), -1
	for i, other := range names {
		if recordpath.NormalizeName(other) == wanted {
			if found >= 0 {
				return -1
			}
			found = i
		}
	}
	return found
}

// addColumn adds the member that a column of header names to the root m, and returns it. A column is a path only if
// it leads into the schema. Otherwise, it is a name, because people call columns "No." or "Price [EUR]".
func (m *member) addColumn(header []string, column int) (*member, error) {
	text := header[column]
	if name, ok := unquoteName(text); ok {
		return m.addPath(recordpath.Path(nil).Child(name), column)
	}
	path, err := recordpath.Parse(text)
	asName := recordpath.Path(nil).Child(text)
	if err == nil && len(path) > 1 && slices.Contains(header, string(quote(nil, text))) {
		path = path.Exact() // Another column is the member with this name.
	} else if err != nil || m.hasField(asName) || !m.hasField(path) && !m.hasStructuredItems() {
		return m.addPath(asName, column)
	}
	elements, rest := path.CutWildcards()
	if len(elements) == 0 {
		return m.addPath(path, column)
	}
	array := elements[:len(elements)-1]
	if outer, _ := array.CutWildcards(); len(outer)+len(rest) == 0 && len(array) > 0 {
		if leaf, err := m.addPath(array, column); err != nil || leaf.allows(schemaformat.ArrayKind) {
			return leaf, err
		}
	}
	return nil, errors.New("it holds parts of several elements; use one column with the whole list as JSON")
}

// hasField reports whether path starts with something that the schema names.
func (m *member) hasField(path recordpath.Path) bool {
	_, ok := m.findNamed(path)
	return ok
}

// hasStructuredItems reports whether m is a map whose values have named or numbered parts, and are never text.
func (m *member) hasStructuredItems() bool {
	return slices.ContainsFunc(m.choices, func(c schemaformat.ShapeChoice) bool {
		s := c.Shape.Items
		return s != nil && canHaveParts(s) && !s.Allows(schemaformat.StringKind)
	})
}

func canHaveParts(s *schemaformat.Shape) bool {
	return s.Allows(schemaformat.ObjectKind) || s.Allows(schemaformat.MapKind) || s.Allows(schemaformat.ArrayKind)
}

// step leads from a member to a child. A branch of a union that has a tag is a child too.
type step struct {
	field       schemaformat.ShapeField
	rest        recordpath.Path // The path within the child.
	isElement   bool
	isUndefined bool
	isImplied   bool // The child is a branch whose tag the path omits, as decoding does if the value implies it.
}

// branchStep returns the step to an alternative with a tag.
func branchStep(c schemaformat.ShapeChoice, rest recordpath.Path, isImplied bool) step {
	f := schemaformat.ShapeField{Name: c.Tag, Shape: c.Shape, IsOptional: true}
	return step{field: f, rest: rest, isImplied: isImplied}
}

// addPath adds the members on a path within m, and returns the last one.
func (m *member) addPath(path recordpath.Path, column int) (leaf *member, err error) {
	s, ok := m.findNamed(path)
	if !ok {
		if s, err = m.findUnnamed(path); err != nil {
			return nil, err
		}
	}
	i := slices.IndexFunc(m.children, func(child *member) bool { return child.Name == s.field.Name })
	switch {
	case i >= 0 && (len(s.rest) == 0 || m.children[i].children == nil):
		return nil, fmt.Errorf("an earlier column also sets the field %.60q", s.field.Name)
	case m.children != nil && s.isElement != m.isArray:
		return nil, errors.New("an earlier column belongs to another branch of its union")
	case i >= 0:
		return m.children[i].addPath(s.rest, column)
	case s.isElement && s.field.Name != strconv.Itoa(len(m.children)):
		return nil, fmt.Errorf("the element [%d] must come first", len(m.children))
	}
	child := newMember(s.field, column)
	child.path, child.isUndefined, child.isSchemaless = m.path.Child(s.field.Name), s.isUndefined, m.isSchemaless
	if s.isElement {
		child.prefix, child.path = nil, append(slices.Clip(m.path), path[0])
	} else if s.isImplied {
		child.path, child.isImplied = m.path, true
	}
	if leaf = child; len(s.rest) > 0 {
		if leaf, err = child.addPath(s.rest, column); err != nil {
			return nil, err
		}
	}
	m.children, m.isArray = append(m.children, child), s.isElement
	return leaf, nil
}

// findNamed finds the element, the branch of a union or the field with which path starts. The longest name applies.
func (m *member) findNamed(path recordpath.Path) (_ step, ok bool) {
	index, isIndex := path.Index()
	for _, c := range m.choices {
		if !isIndex || c.Shape.Kind != schemaformat.ArrayKind {
			continue
		}
		if c.Tag != "" {
			return branchStep(c, path, true), true
		}
		f := schemaformat.ShapeField{Name: strconv.Itoa(index), Shape: c.Shape.Items, IsOptional: true}
		if index >= 0 && index < len(c.Shape.Fields) { // It is a tuple.
			f.Shape = c.Shape.Fields[index].Shape
		}
		return step{field: f, rest: path[1:], isElement: true}, f.Shape != nil
	}
	for n := len(path); n > 0; n-- {
		if s, ok := m.findMember(path, n); ok {
			return s, true
		}
	}
	return step{}, false
}

// findMember finds the branch or the field that the first n steps of path name. The fields of alternatives without a
// tag are merged, because a row can be any of them.
func (m *member) findMember(path recordpath.Path, n int) (s step, ok bool) {
	name, ok := path[:n].Name()
	if !ok {
		return s, false
	}
	hasTag := func(c schemaformat.ShapeChoice) bool { return c.Tag == name && name != "" }
	if i := slices.IndexFunc(m.choices, hasTag); i >= 0 {
		return branchStep(m.choices[i], path[n:], false), true
	}
	merged, isOptional := schemaformat.NewShape(schemaformat.UnionKind), false
	for _, c := range m.choices {
		if c.Shape.Kind != schemaformat.ObjectKind {
			continue
		}
		switch i := findName(fieldNames(c.Shape), name); {
		case i < 0:
			isOptional = true
		case c.Tag != "":
			return branchStep(c, path, true), true
		default:
			s.field = c.Shape.Fields[i]
			merged.Choices = append(merged.Choices, schemaformat.ShapeChoice{Shape: s.field.Shape})
			isOptional = isOptional || s.field.IsOptional
		}
	}
	s.field.Shape, s.field.IsOptional, s.rest = merged, isOptional, path[n:]
	return s, len(merged.Choices) > 0
}

func fieldNames(object *schemaformat.Shape) []string {
	names := make([]string, len(object.Fields))
	for i, f := range object.Fields {
		names[i] = f.Name
	}
	return names
}

// findUnnamed finds the entry of a map, or the additional member of an object, with which path starts.
func (m *member) findUnnamed(path recordpath.Path) (step, error) {
	var names []string
	for _, c := range m.choices {
		kind := c.Shape.Kind
		if !c.Shape.IsOpen && kind != schemaformat.MapKind && kind != schemaformat.AnyKind {
			names = append(names, fieldNames(c.Shape)...)
			continue
		}
		if c.Tag != "" {
			return branchStep(c, path, true), nil
		}
		f := schemaformat.ShapeField{Shape: c.Shape.Items, IsOptional: true}
		if f.Shape == nil {
			f.Shape = schemaformat.NewShape(schemaformat.AnyKind)
		}
		n := len(path) // A key of scalars takes all steps, such as app.kubernetes.io.
		if m.isSchemaless && len(path) > 1 {
			f.Shape = c.Shape
		}
		if canHaveParts(f.Shape) {
			n = 1
		}
		if f.Shape.Kind == schemaformat.AnyKind && len(path) == 1 {
			f.Shape = textOrNull() // The schema gives no type, and the postal code 12345 is no number.
		}
		var ok bool
		if f.Name, ok = path[:n].Name(); ok {
			return step{field: f, rest: path[n:], isUndefined: true}, nil
		}
	}
	if !m.allows(schemaformat.ObjectKind) {
		return step{}, errors.New("the schema has no record there")
	}
	return step{}, fmt.Errorf("%w, only %.300s; rename or remove the column, or remove any title above the names",
		errNoField, strings.Join(names, ", "))
}

func textOrNull() *schemaformat.Shape {
	s := schemaformat.NewShape(schemaformat.UnionKind)
	s.Choices = []schemaformat.ShapeChoice{
		{Shape: schemaformat.NewShape(schemaformat.StringKind)}, {Shape: schemaformat.NewShape(schemaformat.NullKind)},
	}
	return s
}
