// Package jsontree holds JSON values with their member order and exact numbers.
package jsontree

import (
	"bytes"
	"encoding/json"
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
	Kind Kind
	// Text is the content of a string, or the literal of another scalar.
	Text string
	// Key is the value's name in the enclosing object.
	Key string
	// Items holds the elements of an array or the members of an object.
	Items []*Value
	index map[string]*Value // members of a large object
}

// Parse parses text and deducts the number of values from *budget.
// Of duplicate members, the last value wins, as in Jackson.
func Parse(text string, budget *int) (*Value, error) {
	if err := Validate([]byte(text)); err != nil {
		return nil, err
	}
	return (&scanner{rest: text, budget: budget}).scanValue()
}

// ParseRecord parses the input of Encode.
func ParseRecord(text []byte) (*Value, error) {
	budget := base.MaxRecordValues
	return Parse(string(text), &budget)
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
	rest   string
	budget *int
}

// peek skips whitespace and separators, and returns the first byte of the next token.
func (s *scanner) peek() byte {
	for s.rest[0] <= ' ' || s.rest[0] == ',' || s.rest[0] == ':' {
		s.rest = s.rest[1:]
	}
	return s.rest[0]
}

func (s *scanner) scanValue() (*Value, error) {
	*s.budget--
	if *s.budget < 0 {
		return nil, base.TooLargef("it has too many JSON values")
	}
	v := &Value{Kind: Number}
	switch s.peek() {
	case '[':
		return s.scanItems(&Value{Kind: Array})
	case '{':
		return s.scanItems(&Value{Kind: Object})
	case '"':
		return &Value{Kind: String, Text: s.scanString()}, nil
	case 't', 'f':
		v.Kind = Bool
	case 'n':
		v.Kind = Null
	}
	length := strings.IndexFunc(s.rest, func(r rune) bool { return r <= ' ' || r == ',' || r == ']' || r == '}' })
	if length < 0 {
		length = len(s.rest)
	}
	v.Text, s.rest = s.rest[:length], s.rest[length:]
	return v, nil
}

func (s *scanner) scanString() string {
	end, escaped := 1, false
	for ; s.rest[end] != '"'; end++ {
		if s.rest[end] == '\\' {
			end, escaped = end+1, true
		}
	}
	literal := s.rest[:end+1]
	s.rest = s.rest[end+1:]
	if !escaped && utf8.ValidString(literal) {
		return literal[1:end]
	}
	var text string
	_ = json.Unmarshal([]byte(literal), &text) // the literal is valid
	return text
}

func (s *scanner) scanItems(v *Value) (*Value, error) {
	for s.rest = s.rest[1:]; s.peek() != ']' && s.peek() != '}'; {
		var key string
		if v.Kind == Object {
			key = s.scanString()
		}
		item, err := s.scanValue()
		if err != nil {
			return nil, err
		}
		if v.Kind == Object {
			v.SetMember(key, item)
		} else {
			v.Items = append(v.Items, item)
		}
	}
	s.rest = s.rest[1:]
	return v, nil
}

// SetMember adds or replaces a member of an object, and sets the Key of item.
func (v *Value) SetMember(key string, item *Value) {
	item.Key = key
	if existing := v.Get(key); existing != nil {
		*existing = *item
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
		if i > 0 {
			dst = append(dst, ',')
		}
		if v.Kind == Object {
			dst = append(AppendString(dst, item.Key), ':')
		}
		dst = item.Append(dst, style)
	}
	return append(dst, brackets[1])
}

// SortMembers returns a copy of members, ordered by name.
func SortMembers(members []*Value) []*Value {
	return slices.SortedFunc(slices.Values(members), func(a, b *Value) int { return strings.Compare(a.Key, b.Key) })
}

// AppendString appends s as a JSON string. Like Jackson, it escapes only what JSON requires.
// Invalid UTF-8 becomes U+FFFD.
func AppendString(dst []byte, s string) []byte {
	dst = append(dst, '"')
	for _, r := range s {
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
