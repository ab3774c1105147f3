package recordfilter

import (
	"bytes"
	"cmp"
	"strings"
	"unicode/utf8"

	"github.com/tidwall/gjson"

	"minikafka/internal/admin"
)

// textSearch finds text, ignoring case. It reuses its buffers.
type textSearch struct {
	lower   []byte
	isASCII bool

	lowered, unescaped []byte
}

func textCondition(text string) condition {
	s := &textSearch{lower: []byte(strings.ToLower(text)), isASCII: utf8.RuneCountInString(text) == len(text)}
	return s.match
}

func (s *textSearch) match(r *admin.Record) (bool, error) {
	if s.occursIn(content(r.Value, &r.DecodedValue)) || s.occursIn(content(r.Key, &r.DecodedKey)) {
		return true, nil
	}
	// A key without a schema is only presumed to be an integer or a UUID.
	if key := &r.DecodedKey; key.JSON != nil && key.SchemaID == 0 && key.SchemaGUID == "" && s.occursIn(r.Key) {
		return true, nil
	}
	for _, value := range r.Headers {
		if s.occursIn(value) {
			return true, nil
		}
	}
	return false, cmp.Or(r.DecodedValue.Err, r.DecodedKey.Err)
}

// occursIn reports whether data has the text, as it is written or once its JSON strings are unescaped.
func (s *textSearch) occursIn(data []byte) bool {
	if s.occursLiterally(data) {
		return true
	}
	if bytes.IndexByte(data, '\\') < 0 {
		return false
	}
	s.unescaped = appendUnescaped(s.unescaped[:0], string(data))
	return s.occursLiterally(s.unescaped)
}

func (s *textSearch) occursLiterally(data []byte) bool {
	if !s.isASCII {
		return bytes.Contains(bytes.ToLower(data), s.lower)
	}
	// ASCII text needs no decoding or allocation.
	s.lowered = append(s.lowered[:0], data...)
	for i, c := range s.lowered {
		s.lowered[i] = asciiToLower[c]
	}
	return bytes.Contains(s.lowered, s.lower)
}

var asciiToLower = func() (table [256]byte) {
	for c := range table {
		table[c] = byte(c)
		if 'A' <= c && c <= 'Z' {
			table[c] += 'a' - 'A'
		}
	}
	return table
}()

// appendUnescaped appends text to dst, with the content of each JSON string in place of its escaped form.
func appendUnescaped(dst []byte, text string) []byte {
	for {
		start := strings.IndexByte(text, '"')
		if start < 0 {
			return append(dst, text...)
		}
		quoted := gjson.Parse(text[start:])
		dst = append(dst, text[:start+1]...)
		dst = append(dst, quoted.Str...)
		dst = append(dst, '"')
		text = text[start+len(quoted.Raw):]
	}
}
