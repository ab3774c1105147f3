package recordfilter

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/tidwall/gjson"

	"minikafka/internal/admin"
)

// textSearch finds text, ignoring case. It reuses its buffers.
type textSearch struct {
	lower []byte
	// variants holds the letters outside ASCII that stand for a letter of lower. Converting only those is much
	// faster than converting a record.
	variants []caseVariant

	lowered, unescaped []byte
}

type caseVariant struct{ letter, lower []byte }

func textCondition(text string) condition {
	// The detour gives the two lower-case forms of a Greek sigma, or of a Turkish i, one form.
	fold := func(r rune) rune { return unicode.ToLower(unicode.ToUpper(r)) }
	lower := strings.Map(fold, text)
	s := &textSearch{lower: []byte(lower)}
	for _, letters := range unicode.CaseRanges {
		for r := max(rune(letters.Lo), utf8.RuneSelf); r <= rune(letters.Hi); r++ {
			if fold(r) != r && strings.ContainsRune(lower, fold(r)) {
				s.variants = append(s.variants, caseVariant{[]byte(string(r)), []byte(string(fold(r)))})
			}
		}
	}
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
	const wordBytes = 8
	s.lowered = append(append(s.lowered[:0], data...), make([]byte, wordBytes)...)
	allBits := uint64(0)
	for rest := s.lowered; len(rest) >= wordBytes; rest = rest[wordBytes:] {
		word := binary.LittleEndian.Uint64(rest)
		allBits |= word
		binary.LittleEndian.PutUint64(rest, lowerASCII(word))
	}
	lowered := s.lowered[:len(data)]
	if isASCII := allBits&highBits == 0; !isASCII {
		for _, v := range s.variants {
			if bytes.Contains(lowered, v.letter) {
				lowered = bytes.ReplaceAll(lowered, v.letter, v.lower)
			}
		}
	}
	return bytes.Contains(lowered, s.lower)
}

const eachByte, highBits = 0x0101010101010101, 0x8080808080808080

// lowerASCII converts the letters A to Z among eight bytes to lower case.
func lowerASCII(word uint64) uint64 {
	// A sum has its high bit set if the byte has reached the bound. It cannot carry into the next byte.
	low := word &^ highBits
	fromA := low + (0x80-'A')*eachByte
	afterZ := low + (0x80-'Z'-1)*eachByte
	isUpper := fromA &^ afterZ &^ word & highBits
	return word | isUpper>>2
}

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
