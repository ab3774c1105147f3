package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"minikafka/internal/lib/schemadef"
)

// schemaTableWriter generates protocol/schema_gen.go. Identical layouts are emitted once.
type schemaTableWriter struct {
	codeWriter
	names map[string]string      // layout literal to the name of its variable
	paths map[string]*structInfo // keyed by API name and dotted field path
}

// structInfo aggregates the fields of one request struct across all versions.
type structInfo struct {
	// Go size in bytes by field name; kmsg's struct has the fields of all versions.
	goSizes map[string]int
	// Tagged fields of all versions. Kafka rejects a tag in versions that predate it, but kmsg
	// would decode it.
	tags     map[int]schemadef.Field
	flexible bool
}

// generateRequestTables returns the source of protocol/schema_gen.go.
func generateRequestTables(all []*schemadef.Message) (string, error) {
	t := &schemaTableWriter{names: map[string]string{}, paths: map[string]*structInfo{}}
	var rows strings.Builder
	for _, m := range all {
		if m.MaxVersion < m.MinVersion {
			continue // The API was removed from Kafka.
		}
		for _, l := range m.Layouts["request"] {
			t.collectStructInfo(m.Name, l.Layout)
		}
		row := fmt.Sprintf("%d: {name: %q, min: %d, max: %d, ", m.Key, m.Name, m.MinVersion, m.MaxVersion)
		large := false
		var versions []string
		first := int16(0)
		for v := m.MinVersion; v <= m.MaxVersion; v++ {
			l := m.LayoutAt("request", v)
			if l == nil {
				return "", fmt.Errorf("%s has no layout for version %d", m.Name, v)
			}
			name, err := t.emitLayout(m.Name, l)
			if err != nil {
				return "", fmt.Errorf("%s version %d: %w", m.Name, v, err)
			}
			versions = append(versions, "&"+name)
			large = large || hasUnboundedSize(l)
			if !l.Flexible {
				first = v + 1
			}
		}
		fmt.Fprintf(&rows, "%sflexible: %d, large: %t, layouts: []*layout{%s}},\n",
			row, max(first, m.MinVersion), large, strings.Join(versions, ", "))
	}
	return generatedHeader + "\npackage protocol\n\n" +
		"// requests holds the request layouts of Kafka 4.4's broker and controller APIs, by API key.\n" +
		"var requests = [...]requestLayouts{\n" + rows.String() + "}\n\n" + t.String(), nil
}

// hasUnboundedSize reports whether a layout contains an array, bytes or records field.
func hasUnboundedSize(l *schemadef.Layout) bool {
	return slices.ContainsFunc(slices.Concat(l.Fields, l.Tags), func(f schemadef.Field) bool {
		return f.Type.Kind == "array" ||
			f.Type.Kind == "bytes" ||
			f.Type.Kind == "records" ||
			f.Type.Layout != nil && hasUnboundedSize(f.Type.Layout)
	})
}

// collectStructInfo records the field sizes and tags of a layout and its nested structs in t.paths.
func (t *schemaTableWriter) collectStructInfo(path string, l *schemadef.Layout) {
	p := t.paths[path]
	if p == nil {
		p = &structInfo{goSizes: map[string]int{}, tags: map[int]schemadef.Field{}}
		t.paths[path] = p
	}
	p.flexible = p.flexible || l.Flexible
	for _, f := range slices.Concat(l.Fields, l.Tags) {
		s := f.Type
		if s.Kind == "array" {
			s = s.Elem
		}
		if s.Layout != nil {
			t.collectStructInfo(path+"."+f.Name, s.Layout)
		}
		if f.Tag >= 0 {
			p.tags[f.Tag] = f
		}
		p.goSizes[f.Name] = max(p.goSizes[f.Name], t.goSize(path+"."+f.Name, f.Type))
	}
}

// goSize returns the size of kmsg's Go type in bytes, with each field padded to a word.
func (t *schemaTableWriter) goSize(path string, s *schemadef.Type) int {
	switch {
	case s.Kind == "array" || s.Kind == "bytes" || s.Kind == "records":
		return 24
	case s.Kind == "string" || s.Kind == "uuid":
		return 16
	case s.Layout != nil && !s.Nullable:
		return t.structSize(path)
	}
	return 8
}

// structSize returns the size in bytes of the kmsg struct at path, including an allowance for
// fields of removed versions.
func (t *schemaTableWriter) structSize(path string) int {
	n := 8 + 16 // UnknownTags plus fields of removed versions
	for _, size := range t.paths[path].goSizes {
		n += size
	}
	return n
}

// allocationSize adds one eighth to size to account for the Go allocator's size classes.
func allocationSize(size int) int { return (size*9 + 7) / 8 }

// emitLayout emits the table entry for a layout and returns its variable name.
func (t *schemaTableWriter) emitLayout(path string, l *schemadef.Layout) (string, error) {
	var fields []string
	for i := 0; i < len(l.Fields); i++ {
		run := 0 // total bytes of consecutive fixed-size fields, which are validated together
		j := i
		for ; j < len(l.Fields) && fixedSizes[l.Fields[j].Type.Kind] > 0; j++ {
			run += fixedSizes[l.Fields[j].Type.Kind]
		}
		if run > 0 {
			fields = append(fields, fmt.Sprintf("{name: %q, kind: kindFixed, size: %d}", l.Fields[i].Name, run))
			i = j - 1
			continue
		}
		text, err := t.fieldLiteral(path, l.Fields[i])
		if err != nil {
			return "", err
		}
		fields = append(fields, text)
	}
	var b strings.Builder
	fmt.Fprintf(&b, "layout{")
	if len(fields) > 0 {
		fmt.Fprintf(&b, "fields: []layoutField{\n%s,\n}, ", strings.Join(fields, ",\n"))
	}
	if l.Flexible {
		b.WriteString("flexible: true, ")
		p := t.paths[path]
		var tags []string
		for _, n := range slices.Sorted(maps.Keys(p.tags)) {
			if !slices.ContainsFunc(l.Tags, func(f schemadef.Field) bool { return f.Tag == n }) {
				tags = append(tags, fmt.Sprintf("{name: %q, tag: %d, kind: kindForbiddenTag}", p.tags[n].Name, n))
				continue
			}
			text, err := t.fieldLiteral(path, p.tags[n])
			if err != nil {
				return "", err
			}
			tags = append(tags, text)
		}
		if len(tags) > 0 {
			fmt.Fprintf(&b, "tags: []layoutField{\n%s,\n}, ", strings.Join(tags, ",\n"))
		}
	}
	if size := fixedLayoutSize(l); size > 0 {
		fmt.Fprintf(&b, "size: %d, ", size)
	}
	fmt.Fprintf(&b, "minSize: %d}", minWireSize(&schemadef.Type{Kind: "struct", Layout: l}))
	return t.internLayout(b.String()), nil
}

// fixedLayoutSize returns the encoded size of a struct in bytes, or 0 if the size varies.
func fixedLayoutSize(l *schemadef.Layout) int {
	n := 0
	for _, f := range l.Fields {
		size := fixedSizes[f.Type.Kind]
		if size == 0 {
			return 0
		}
		n += size
	}
	if l.Flexible {
		return 0
	}
	return n
}

// internLayout returns the name of the variable that holds a layout literal, emitting the variable
// on first use.
func (t *schemaTableWriter) internLayout(text string) string {
	name, ok := t.names[text]
	if !ok {
		name = fmt.Sprintf("layout%d", len(t.names))
		t.names[text] = name
		t.linef("var %s = %s\n", name, text)
	}
	return name
}

// fieldLiteral returns the Go literal for a variable-size or tagged field.
func (t *schemaTableWriter) fieldLiteral(path string, f schemadef.Field) (string, error) {
	path += "." + f.Name
	var b strings.Builder
	fmt.Fprintf(&b, "{name: %q, ", f.Name)
	if f.Tag >= 0 {
		fmt.Fprintf(&b, "tag: %d, ", f.Tag)
	}
	s := f.Type
	switch {
	case fixedSizes[s.Kind] > 0:
		fmt.Fprintf(&b, "kind: kindFixed, size: %d", fixedSizes[s.Kind])
	case s.Kind == "string":
		b.WriteString("kind: kindString")
	case s.Kind == "bytes" || s.Kind == "records":
		b.WriteString("kind: kindBytes")
	case s.Kind == "array":
		elem, memory, err := t.emitElementLayout(path, s.Elem)
		if err != nil {
			return "", err
		}
		fmt.Fprintf(&b, "kind: kindArray, elem: &%s, memory: %d", elem, memory)
	case s.Layout != nil:
		elem, err := t.emitLayout(path, s.Layout)
		if err != nil {
			return "", err
		}
		fmt.Fprintf(&b, "kind: kindStruct, elem: &%s", elem)
		if s.Nullable {
			fmt.Fprintf(&b, ", memory: %d", allocationSize(t.structSize(path)))
		}
	default:
		return "", fmt.Errorf("%s: unsupported type %q", f.Name, s.Kind)
	}
	if s.Compact {
		b.WriteString(", compact: true")
	}
	if s.Nullable {
		b.WriteString(", nullable: true")
	}
	b.WriteString("}")
	return b.String(), nil
}

// emitElementLayout emits the layout of an array element and returns its variable name and the
// decoded size of one element in bytes.
func (t *schemaTableWriter) emitElementLayout(path string, s *schemadef.Type) (name string, memory int, err error) {
	if s.Layout != nil {
		if s.Nullable {
			return "", 0, fmt.Errorf("%s: arrays of nullable structs are not supported", path)
		}
		name, err = t.emitLayout(path, s.Layout)
		return name, allocationSize(t.structSize(path)), err
	}
	if s.Elem != nil {
		return "", 0, fmt.Errorf("%s: nested arrays are not supported", path)
	}
	if size := fixedSizes[s.Kind]; size > 0 {
		return t.internLayout(fmt.Sprintf("layout{size: %d, minSize: %d}", size, size)), allocationSize(size), nil
	}
	literal, err := t.fieldLiteral(path, schemadef.Field{Name: "", Tag: -1, Type: s})
	if err != nil {
		return "", 0, err
	}
	text := fmt.Sprintf("layout{fields: []layoutField{%s}, minSize: %d}", literal, minWireSize(s))
	return t.internLayout(text), allocationSize(t.goSize(path, s)), nil
}
