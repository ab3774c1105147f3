package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"minikafka/internal/schemadef"
)

// tables writes protocol/schema_gen.go. Equal layouts are written once.
type tables struct {
	codec
	names map[string]string // by the text of a layout, the variable that holds it
	paths map[string]*place // by api and path of field names
}

// place is what is known of one struct over all versions of a request.
type place struct {
	goSizes  map[string]int          // by field, for the size of kmsg's struct, which has the fields of all versions
	tags     map[int]schemadef.Field // Kafka refuses a tag before its first version; kmsg reads it there
	flexible bool
}

// requestTables is protocol/schema_gen.go.
func requestTables(all []*schemadef.Message) (string, error) {
	t := &tables{names: map[string]string{}, paths: map[string]*place{}}
	var rows strings.Builder
	for _, m := range all {
		if m.MaxVersion < m.MinVersion {
			continue // Kafka has dropped it
		}
		for _, l := range m.Layouts["request"] {
			t.survey(m.Name, l.Layout)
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
			name, err := t.layout(m.Name, l)
			if err != nil {
				return "", fmt.Errorf("%s version %d: %w", m.Name, v, err)
			}
			versions = append(versions, "&"+name)
			large = large || grows(l)
			if !l.Flexible {
				first = v + 1
			}
		}
		fmt.Fprintf(&rows, "%sflexible: %d, large: %t, layouts: []*layout{%s}},\n", row, max(first, m.MinVersion), large, strings.Join(versions, ", "))
	}
	return generated + "\npackage protocol\n\n" +
		"// requests are the APIs that Kafka 4.4 serves on a listener of either kind, by key.\n" +
		"var requests = [...]requestLayouts{\n" + rows.String() + "}\n\n" + t.String(), nil
}

// grows says that a request can be large: it has an array or bytes.
func grows(l *schemadef.Layout) bool {
	return slices.ContainsFunc(slices.Concat(l.Fields, l.Tags), func(f schemadef.Field) bool {
		return f.Type.Kind == "array" || f.Type.Kind == "bytes" || f.Type.Kind == "records" || f.Type.Layout != nil && grows(f.Type.Layout)
	})
}

// survey notes what a layout adds to what is known of its place.
func (t *tables) survey(path string, l *schemadef.Layout) {
	p := t.paths[path]
	if p == nil {
		p = &place{goSizes: map[string]int{}, tags: map[int]schemadef.Field{}}
		t.paths[path] = p
	}
	p.flexible = p.flexible || l.Flexible
	for _, f := range slices.Concat(l.Fields, l.Tags) {
		s := f.Type
		if s.Kind == "array" {
			s = s.Elem
		}
		if s.Layout != nil {
			t.survey(path+"."+f.Name, s.Layout)
		}
		if f.Tag >= 0 {
			p.tags[f.Tag] = f
		}
		p.goSizes[f.Name] = max(p.goSizes[f.Name], t.goSize(path+"."+f.Name, f.Type))
	}
}

// goSize is the size of kmsg's Go type in bytes, each field padded to a word.
func (t *tables) goSize(path string, s *schemadef.Type) int {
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

// structSize is the size of kmsg's struct at a path, with room for fields that only older versions had.
func (t *tables) structSize(path string) int {
	n := 8 + 16 // UnknownTags, older fields
	for _, size := range t.paths[path].goSizes {
		n += size
	}
	return n
}

// allocated is what an allocator takes for a size: an eighth more, for its size classes.
func allocated(size int) int { return (size*9 + 7) / 8 }

// layout is the variable of a layout.
func (t *tables) layout(path string, l *schemadef.Layout) (string, error) {
	var fields []string
	for i := 0; i < len(l.Fields); i++ {
		run := 0 // bytes of the fields of fixed size from here on, which are checked as one
		j := i
		for ; j < len(l.Fields) && fixedSizes[l.Fields[j].Type.Kind] > 0; j++ {
			run += fixedSizes[l.Fields[j].Type.Kind]
		}
		if run > 0 {
			fields = append(fields, fmt.Sprintf("{name: %q, kind: fixed, size: %d}", l.Fields[i].Name, run))
			i = j - 1
			continue
		}
		text, err := t.field(path, l.Fields[i])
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
				tags = append(tags, fmt.Sprintf("{name: %q, tag: %d, kind: forbidden}", p.tags[n].Name, n))
				continue
			}
			text, err := t.field(path, p.tags[n])
			if err != nil {
				return "", err
			}
			tags = append(tags, text)
		}
		if len(tags) > 0 {
			fmt.Fprintf(&b, "tags: []layoutField{\n%s,\n}, ", strings.Join(tags, ",\n"))
		}
	}
	if size := fixedLayout(l); size > 0 {
		fmt.Fprintf(&b, "size: %d, ", size)
	}
	fmt.Fprintf(&b, "least: %d}", minimum(&schemadef.Type{Kind: "struct", Layout: l}))
	return t.variable(b.String()), nil
}

// fixedLayout is the size of a struct that has no other; 0 if it varies.
func fixedLayout(l *schemadef.Layout) int {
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

// variable names a layout's text; equal ones share it.
func (t *tables) variable(text string) string {
	name, ok := t.names[text]
	if !ok {
		name = fmt.Sprintf("layout%d", len(t.names))
		t.names[text] = name
		t.p("var %s = %s\n", name, text)
	}
	return name
}

// field is the text of one field that is not part of a run of fixed size, or of a tagged one.
func (t *tables) field(path string, f schemadef.Field) (string, error) {
	path += "." + f.Name
	var b strings.Builder
	fmt.Fprintf(&b, "{name: %q, ", f.Name)
	if f.Tag >= 0 {
		fmt.Fprintf(&b, "tag: %d, ", f.Tag)
	}
	s := f.Type
	switch {
	case fixedSizes[s.Kind] > 0:
		fmt.Fprintf(&b, "kind: fixed, size: %d", fixedSizes[s.Kind])
	case s.Kind == "string":
		b.WriteString("kind: text")
	case s.Kind == "bytes" || s.Kind == "records":
		b.WriteString("kind: blob")
	case s.Kind == "array":
		elem, memory, err := t.element(path, s.Elem)
		if err != nil {
			return "", err
		}
		fmt.Fprintf(&b, "kind: array, elem: &%s, memory: %d", elem, memory)
	case s.Layout != nil:
		elem, err := t.layout(path, s.Layout)
		if err != nil {
			return "", err
		}
		fmt.Fprintf(&b, "kind: object, elem: &%s", elem)
		if s.Nullable {
			fmt.Fprintf(&b, ", memory: %d", allocated(t.structSize(path)))
		}
	default:
		return "", fmt.Errorf("%s: type %q", f.Name, s.Kind)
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

// element is the layout of an array's element and the memory that one takes.
func (t *tables) element(path string, s *schemadef.Type) (name string, memory int, err error) {
	if s.Layout != nil {
		if s.Nullable {
			return "", 0, fmt.Errorf("%s: an array of nullable structs", path)
		}
		name, err = t.layout(path, s.Layout)
		return name, allocated(t.structSize(path)), err
	}
	if s.Elem != nil {
		return "", 0, fmt.Errorf("%s: an array of arrays", path)
	}
	if size := fixedSizes[s.Kind]; size > 0 {
		return t.variable(fmt.Sprintf("layout{size: %d, least: %d}", size, size)), allocated(size), nil
	}
	one, err := t.field(path, schemadef.Field{Name: "", Tag: -1, Type: s})
	if err != nil {
		return "", 0, err
	}
	text := fmt.Sprintf("layout{fields: []layoutField{%s}, least: %d}", one, minimum(s))
	return t.variable(text), allocated(t.goSize(path, s)), nil
}
