package protocol

import "sync"

// requestSchema describes all versions of an API's request.
type requestSchema struct {
	name     string
	min, max int16 // Supported version range.
	flexible int16 // First version with compact lengths, tagged fields and request header v2.
	// large is set if the request has an array or bytes field, which raises its frame size limit.
	large  bool
	fields []fieldSchema
}

// fieldSchema describes all versions of a field. Consecutive fixed-size fields with the same
// versions are merged and use the first field's name.
type fieldSchema struct {
	name          string
	kind          fieldKind
	elem          fieldKind // Kind of an array's elements.
	since         int16     // First version with the field, or 0 for that of its struct.
	removed       int16     // First later version without the field, or 0 if there is none.
	nullable      bool
	nullableSince int16 // First version in which nullable applies.
	tagged        bool
	tag           uint32
	size          int           // Size in bytes of a fixed-size field or element.
	memory        int           // Bytes that kmsg allocates per array element or nullable struct.
	fields        []fieldSchema // Fields of a struct or of an array's structs.
}

// requests holds the request layouts by API key. They are built when an API is first used, so that
// CheckRequest afterwards neither compares versions nor allocates.
//
//nolint:gochecknoglobals // read-only lookup table
var requests = buildRequestLayouts()

func buildRequestLayouts() (all [len(requestSchemas)]requestLayouts) {
	for key := range requestSchemas {
		s := &requestSchemas[key]
		if s.name == "" {
			continue
		}
		all[key].requestSchema = s
		all[key].layouts = sync.OnceValue(func() (layouts []*layout) {
			for version := s.min; version <= s.max; version++ {
				layouts = append(layouts, buildLayout(s.fields, version, version >= s.flexible))
			}
			return layouts
		})
	}
	return all
}

// buildLayout returns the layout of a struct in one version.
func buildLayout(fields []fieldSchema, version int16, flexible bool) *layout {
	l := &layout{flexible: flexible}
	for i := range fields {
		s := &fields[i]
		isRemoved := s.removed != 0 && version >= s.removed
		exists := version >= s.since && !isRemoved
		switch {
		case s.tagged && exists:
			l.tags = append(l.tags, s.buildField(version, flexible))
		case s.tagged && flexible:
			// Kafka rejects a tag in versions that predate it, but kmsg would decode it.
			l.tags = append(l.tags, layoutField{name: s.name, kind: kindForbiddenTag, tag: s.tag})
		case exists:
			l.appendField(s.buildField(version, flexible))
		}
	}

	if flexible {
		l.minSize++ // The number of tags.
	} else if len(l.fields) == 1 && l.fields[0].kind == kindFixed {
		l.size = l.minSize
	}
	return l
}

// appendField adds an untagged field. It merges consecutive fixed-size fields.
func (l *layout) appendField(f layoutField) {
	l.minSize += f.minSize()
	if last := len(l.fields) - 1; last >= 0 && l.fields[last].kind == kindFixed && f.kind == kindFixed {
		l.fields[last].size += f.size
		return
	}
	l.fields = append(l.fields, f)
}

// buildField returns the field's layout in a version that has the field.
func (s *fieldSchema) buildField(version int16, flexible bool) layoutField {
	f := layoutField{
		name:     s.name,
		kind:     s.kind,
		compact:  flexible && s.kind != kindFixed && s.kind != kindStruct,
		nullable: s.nullable && version >= s.nullableSince,
		tag:      s.tag,
		memory:   s.memory,
	}
	switch {
	case s.kind == kindFixed:
		f.size = s.size
	case s.kind == kindStruct || s.elem == kindStruct:
		f.elem = buildLayout(s.fields, version, flexible)
	case s.kind == kindArray && s.elem == kindFixed:
		f.elem = &layout{size: s.size, minSize: s.size}
	case s.kind == kindArray:
		f.elem = &layout{}
		f.elem.appendField(layoutField{kind: s.elem, compact: flexible})
	}
	return f
}

// minSize returns the field's minimum encoded size in bytes.
func (f *layoutField) minSize() int {
	switch {
	case f.kind == kindFixed:
		return f.size
	case f.kind == kindStruct && !f.nullable:
		return f.elem.minSize
	case f.kind == kindStruct || f.compact:
		return 1
	case f.kind == kindString:
		return 2
	}
	return 4
}
