package schemadef

import (
	"fmt"
	"strconv"
	"strings"
)

// Parse parses a schema file and returns its messages in file order. Errors include the line
// number.
func Parse(text string) ([]*Message, error) {
	var all []*Message
	var jar string
	for number, line := range strings.Split(text, "\n") {
		var err error
		switch {
		case line == "" || strings.HasPrefix(line, "//"):
		case strings.HasPrefix(line, "# "):
			jar = strings.TrimPrefix(line, "# ")
		case strings.HasPrefix(line, "== "):
			var m *Message
			m, err = parseHeader(line)
			if err == nil {
				m.Jar = jar
				all = append(all, m)
			}
		case len(all) == 0:
			err = fmt.Errorf("layout line appears before the first message header")
		default:
			err = parseLayoutLine(all[len(all)-1], line)
		}
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", number+1, err)
		}
	}
	return all, nil
}

// parseHeader parses a message header: "== NAME key K versions A-B listeners […]".
func parseHeader(line string) (*Message, error) {
	header, _, _ := strings.Cut(line, " listeners ")
	words := strings.Fields(header)
	if len(words) != 6 || words[2] != "key" || words[4] != "versions" {
		return nil, fmt.Errorf("invalid message header %q", line)
	}
	low, high, _ := strings.Cut(words[5], "-")
	var numbers [3]int16
	for i, s := range []string{words[3], low, high} {
		n, err := strconv.ParseInt(s, 10, 16)
		if err != nil {
			return nil, err
		}
		numbers[i] = int16(n)
	}
	return &Message{Name: words[1], Key: numbers[0], MinVersion: numbers[1], MaxVersion: numbers[2],
		Layouts: map[string][]VersionedLayout{}}, nil
}

// parseLayoutLine parses the layout of one version: "request v3+ FIELDS", "v2 FIELDS" or "v2 = v1".
func parseLayoutLine(m *Message, line string) error {
	kind := "record"
	k, rest, ok := strings.Cut(line, " ")
	isKind := k == "request" || k == "response"
	if ok && isKind {
		kind, line = k, rest
	}
	version, fields, _ := strings.Cut(line, " ")
	n, err := strconv.ParseInt(strings.Trim(version, "v+"), 10, 16)
	if err != nil {
		return err
	}
	if strings.HasPrefix(fields, "= ") {
		// An unchanged layout needs no entry, because LayoutAt falls back to the previous version.
		return nil
	}
	p := &parser{text: fields}
	l := p.parseLayout("")
	if p.err == nil && p.text != "" {
		p.fail("unexpected text after the layout")
	}
	m.Layouts[kind] = append(m.Layouts[kind], VersionedLayout{int16(n), l})
	return p.err
}

// parser is a recursive-descent parser for one layout line. text holds the unconsumed input.
type parser struct {
	text string
	err  error
}

func (p *parser) fail(reason string) {
	if p.err == nil {
		p.err = fmt.Errorf("%s at %.40q", reason, p.text)
	}
	p.text = ""
}

// consume skips prefix and reports whether the input started with it.
func (p *parser) consume(prefix string) bool {
	rest, ok := strings.CutPrefix(p.text, prefix)
	if ok {
		p.text = rest
	}
	return ok
}

// parseWord consumes and returns an identifier of lowercase letters, digits and underscores.
func (p *parser) parseWord() string {
	n := strings.IndexFunc(p.text, func(r rune) bool {
		isDigit := '0' <= r && r <= '9'
		isLower := 'a' <= r && r <= 'z'
		return r != '_' && !isDigit && !isLower
	})
	if n < 0 {
		n = len(p.text)
	}
	if n == 0 {
		p.fail("expected an identifier")
	}
	w := p.text[:n]
	p.text = p.text[n:]
	return w
}

// parseLayout parses fields up to and including the delimiter end, or to the end of the line if end
// is empty.
func (p *parser) parseLayout(end string) *Layout {
	l := &Layout{}
	consumeEnd := func() bool {
		if end == "" {
			return p.text == ""
		}
		return p.consume(end)
	}
	for p.err == nil && !consumeEnd() {
		if p.consume("tags(") {
			l.Flexible = true
			l.Tags = p.parseTags()
		} else {
			name := p.parseWord()
			p.consume(" ")
			l.Fields = append(l.Fields, Field{name, -1, p.parseType()})
		}
		p.consume(", ")
	}
	return l
}

func (p *parser) parseTags() []Field {
	var tags []Field
	for p.err == nil && !p.consume(")") {
		n, err := strconv.Atoi(p.parseWord())
		if err != nil || !p.consume(":") {
			p.fail("expected a tag number")
		}
		name := p.parseWord()
		p.consume(" ")
		tags = append(tags, Field{name, n, p.parseType()})
		p.consume(", ")
	}
	return tags
}

func (p *parser) parseType() *Type {
	t := &Type{}
	switch {
	case p.consume("["):
		t.Kind, t.Elem = "array", p.parseType()
		if !p.consume("]") {
			p.fail("expected ]")
		}
	case p.consume("c["):
		t.Kind, t.Compact, t.Elem = "array", true, p.parseType()
		if !p.consume("]") {
			p.fail("expected ]")
		}
	case p.consume("{"):
		t.Kind, t.Layout = "struct", p.parseLayout("}")
	default:
		w := p.parseWord()
		w, t.Compact = strings.CutPrefix(w, "compact_")
		t.Kind, t.Nullable = strings.CutPrefix(w, "nullable_")
	}
	if p.consume("?") {
		t.Nullable = true
	}
	return t
}
