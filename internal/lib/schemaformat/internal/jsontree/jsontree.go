// Package jsontree holds JSON values with their member order and exact numbers.
package jsontree

import (
	"bytes"
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"minikafka/internal/lib/schemaformat/internal/base"
)

// Kind is the type of a JSON value.
type Kind uint8

// The kinds of values.
const (
	Null Kind = iota
	Bool
	Number
	String
	Array
	Object
)

// Value is a JSON value.
type Value struct {
	Kind          Kind
	hasDuplicates bool // A member has replaced another.
	// Text is the content of a string, or the literal of another scalar.
	Text string
	// Key is the value's name in the enclosing object.
	Key string
	// Items holds the elements of an array or the members of an object.
	Items []*Value
	index map[string]*Value // members of a large object
	// start and end are the offsets of the value in the parsed text.
	start, end int32
}

// Parse parses text and deducts the number of values from *budget.
// Of duplicate members, the last value wins, as in Jackson.
func Parse(text string, budget *int) (*Value, error) {
	if err := Validate([]byte(text)); err != nil {
		return nil, err
	}
	return (&scanner{text: text, budget: budget}).scanValue()
}

// ParseRecord parses the input of Encode. Unlike Parse, it rejects text that is not Unicode.
func ParseRecord(text []byte) (*Value, error) { return ParseRecordOf(text, base.MaxRecordValues) }

// ParseRecordOf is like ParseRecord for a record of at most maxValues values.
func ParseRecordOf(text []byte, maxValues int) (*Value, error) {
	if !jsontext.Value(text).IsValid(jsontext.AllowDuplicateNames(true)) {
		if !utf8.Valid(text) {
			return nil, errors.New("the text is not UTF-8; save it as UTF-8")
		}
		return nil, cmp.Or(Validate(text), errors.New(`a \u escape is half of a surrogate pair, and so no character`))
	}
	const maxReserved = 32
	reserved := min(bytes.Count(text, []byte(","))+2, maxReserved)
	s := scanner{text: string(text), budget: &maxValues, reserve: make([]Value, reserved)}
	return s.scanValue()
}

// Validate checks that text is one JSON value of at most base.MaxDepth levels. It does not recurse.
func Validate(text []byte) error {
	depth, inString := 0, false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '"':
			inString = !inString
		case c == '\\':
			i++
		case inString:
		case c == ']' || c == '}':
			depth--
		case c == '[' || c == '{':
			depth++
			if depth > base.MaxDepth {
				return base.TooDeep(base.MaxDepth)
			}
		}
	}
	if json.Valid(text) {
		return nil
	}
	err := json.Unmarshal(text, new(json.RawMessage))
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		before := text[:min(int(syntax.Offset), len(text))]
		line, column := 1+bytes.Count(before, []byte("\n")), len(before)-bytes.LastIndexByte(before, '\n')-1
		return fmt.Errorf("malformed JSON at line %d, column %d: %w", line, column, err)
	}
	return fmt.Errorf("malformed JSON: %w", err)
}

// scanner splits valid JSON into values. json.Decoder.Token would allocate for each of them
// several times, and every decoded Protobuf record passes through here.
type scanner struct {
	text    string
	next    int // The offset of the next byte.
	depth   int
	budget  *int
	reserve []Value // Unused values, which save an allocation for each.
}

// peek skips whitespace and separators, and returns the first byte of the next token.
func (s *scanner) peek() byte {
	for s.text[s.next] <= ' ' || s.text[s.next] == ',' || s.text[s.next] == ':' {
		s.next++
	}
	return s.text[s.next]
}

func (s *scanner) scanValue() (v *Value, err error) {
	*s.budget--
	if *s.budget < 0 {
		return nil, base.TooLargef("it has too many JSON values")
	}
	if len(s.reserve) > 0 {
		v, s.reserve = &s.reserve[0], s.reserve[1:]
	} else {
		v = new(Value)
	}
	first := s.peek()
	v.start = int32(s.next)
	switch v.Kind = KindOf(first); v.Kind {
	case Array, Object:
		err = s.scanItems(v)
	case String:
		v.Text = s.scanString()
	case Null, Bool, Number:
		for s.next < len(s.text) && !endsLiteral(s.text[s.next]) {
			s.next++
		}
		v.Text = s.text[v.start:s.next]
	}
	v.end = int32(s.next)
	return v, err
}

func endsLiteral(c byte) bool { return c <= ' ' || c == ',' || c == ']' || c == '}' }

// KindOf returns the kind of the valid JSON value that starts with first.
func KindOf(first byte) Kind {
	switch first {
	case '{':
		return Object
	case '[':
		return Array
	case '"':
		return String
	case 't', 'f':
		return Bool
	case 'n':
		return Null
	}
	return Number
}

func (s *scanner) scanString() string {
	start := s.next
	end := start + 1 + strings.IndexByte(s.text[start+1:], '"')
	if content := s.text[start+1 : end]; strings.IndexByte(content, '\\') < 0 && utf8.ValidString(content) {
		s.next = end + 1
		return content
	}
	for end = start + 1; s.text[end] != '"'; end++ {
		if s.text[end] == '\\' {
			end++
		}
	}
	s.next = end + 1
	text, _ := jsontext.AppendUnquote(nil, s.text[start:s.next]) // It replaces what is not Unicode.
	return string(text)
}

func (s *scanner) scanItems(v *Value) error {
	if s.depth == 0 && len(s.reserve) > 0 {
		v.Items = make([]*Value, 0, len(s.reserve))
	}
	s.depth++
	if s.depth > base.MaxDepth {
		return base.TooDeep(base.MaxDepth)
	}
	for s.next++; s.peek() != ']' && s.peek() != '}'; {
		var key string
		if v.Kind == Object {
			key = s.scanString()
		}
		item, err := s.scanValue()
		if err != nil {
			return err
		}
		if v.Kind == Object {
			v.SetMember(key, item)
		} else {
			v.Items = append(v.Items, item)
		}
	}
	s.next++
	s.depth--
	return nil
}

// SetMember adds or replaces a member of an object, and sets the Key of item.
func (v *Value) SetMember(key string, item *Value) {
	item.Key = key
	if existing := v.Get(key); existing != nil {
		*existing, v.hasDuplicates = *item, true
		return
	}
	v.Items = append(v.Items, item)
	if v.index != nil {
		v.index[key] = item
	} else if len(v.Items) > 16 {
		v.index = map[string]*Value{}
		for _, member := range v.Items {
			v.index[member.Key] = member
		}
	}
}

// Is reports whether v is not nil and has the given kind.
func (v *Value) Is(kind Kind) bool { return v != nil && v.Kind == kind }

// Get returns a member, or nil if v is nil, is not an object or has no such member.
func (v *Value) Get(key string) *Value {
	if !v.Is(Object) {
		return nil
	}
	if v.index != nil {
		return v.index[key]
	}
	for _, member := range v.Items {
		if member.Key == key {
			return member
		}
	}
	return nil
}

// GetString returns a member's content, and whether the member is a string.
func (v *Value) GetString(key string) (string, bool) {
	if member := v.Get(key); member.Is(String) {
		return member.Text, true
	}
	return "", false
}

// String describes v briefly, for messages.
func (v *Value) String() string {
	switch v.Kind {
	case Null, Bool, Number:
		return base.Abbreviate(v.Text, 60)
	case Object:
		return "an object"
	case Array:
		return "an array"
	case String:
	}
	return base.Quote(v.Text)
}

// Style selects how Append prints.
type Style struct {
	// Sorted orders members by name.
	Sorted bool
	// Number rewrites the literal of a number. Nil keeps it.
	Number func(literal string) string
}

// Append appends v as compact JSON.
func (v *Value) Append(dst []byte, style Style) []byte {
	switch {
	case v.Kind == String:
		return AppendString(dst, v.Text)
	case v.Kind == Number && style.Number != nil:
		return append(dst, style.Number(v.Text)...)
	case v.Kind < Array:
		return append(dst, v.Text...)
	}
	items, brackets := v.Items, "[]"
	if v.Kind == Object {
		brackets = "{}"
		if style.Sorted {
			items = SortMembers(items)
		}
	}
	dst = append(dst, brackets[0])
	for i, item := range items {
		dst = item.Append(v.appendItemPrefix(dst, i, item), style)
	}
	return append(dst, brackets[1])
}

// appendItemPrefix appends what precedes the item of v at an index.
func (v *Value) appendItemPrefix(dst []byte, index int, item *Value) []byte {
	if index > 0 {
		dst = append(dst, ',')
	}
	if v.Kind == Object {
		dst = append(AppendString(dst, item.Key), ':')
	}
	return dst
}

// SortMembers returns a copy of members, ordered by name.
func SortMembers(members []*Value) []*Value {
	return slices.SortedFunc(slices.Values(members), func(a, b *Value) int { return strings.Compare(a.Key, b.Key) })
}

// AppendString appends s as a JSON string. Like Jackson, it escapes only what JSON requires.
// Invalid UTF-8 becomes U+FFFD.
func AppendString(dst []byte, s string) []byte {
	dst = append(dst, '"')
	plain := 0
	for plain < len(s) && s[plain]-' ' < utf8.RuneSelf-' ' && s[plain] != '"' && s[plain] != '\\' {
		plain++
	}
	dst = append(dst, s[:plain]...)
	for _, r := range s[plain:] {
		if r >= ' ' && r != '"' && r != '\\' {
			dst = utf8.AppendRune(dst, r)
		} else if i := strings.IndexRune("\"\\\b\f\n\r\t", r); i >= 0 {
			dst = append(dst, '\\', `"\bfnrt`[i])
		} else {
			dst = fmt.Appendf(dst, `\u%04X`, r)
		}
	}
	return append(dst, '"')
}
