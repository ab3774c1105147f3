package recordfilter

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json/jsontext"
	"strings"
	"unicode"
	"unicode/utf8"

	"minikafka/internal/admin"
)

// textSearch finds text, ignoring case. It reuses its buffers.
type textSearch struct {
	lower []byte
	// folds maps the letters outside ASCII that stand for a letter of lower to that letter, and others to 0. A lookup
	// is much faster than unicode.ToLower.
	folds []rune

	lowered, folded, unescaped []byte
}

func textCondition(text string) condition {
	// The detour gives the two lower-case forms of a Greek sigma, or of a Turkish i, one form.
	fold := func(r rune) rune { return unicode.ToLower(unicode.ToUpper(r)) }
	lower := strings.Map(fold, text)
	s := &textSearch{lower: []byte(lower)}
	for _, letters := range unicode.CaseRanges { // They are sorted.
		for r := max(rune(letters.Lo), utf8.RuneSelf); r <= rune(letters.Hi); r++ {
			if fold(r) != r && strings.ContainsRune(lower, fold(r)) {
				s.folds = append(append(s.folds, make([]rune, int(r)-len(s.folds))...), fold(r))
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

// occursIn reports whether data has the text, as it is written or without its JSON escapes.
func (s *textSearch) occursIn(data []byte) bool {
	if s.occursLiterally(data) {
		return true
	}
	if bytes.IndexByte(data, '\\') < 0 {
		return false
	}
	s.unescaped = appendUnescaped(s.unescaped[:0], data)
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
	if isASCII := allBits&highBits == 0; !isASCII && s.folds != nil {
		lowered = s.fold(lowered)
	}
	return bytes.Contains(lowered, s.lower)
}

// fold applies s.folds to data.
func (s *textSearch) fold(data []byte) []byte {
	folded, copied := s.folded[:0], 0
	for i, r := range string(data) {
		if int(r) < len(s.folds) && s.folds[r] != 0 {
			folded = utf8.AppendRune(append(folded, data[copied:i]...), s.folds[r])
			copied = i + utf8.RuneLen(r)
		}
	}
	s.folded = append(folded, data[copied:]...)
	return s.folded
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

// appendUnescaped appends text to dst, with each JSON escape replaced. It ignores quotes, which need not be balanced
// if JSON follows a binary prefix or is part of a log line.
func appendUnescaped(dst, text []byte) []byte {
	const shortBytes, unicodeBytes = len(`\n`), len(`\u00fc`)
	var buffer [2*unicodeBytes + len(`""`)]byte
	for {
		start := bytes.IndexByte(text, '\\')
		if start < 0 {
			return append(dst, text...)
		}
		dst, text = append(dst, text[:start]...), text[start:]
		size := shortBytes
		if len(text) >= unicodeBytes && text[1] == 'u' {
			size = unicodeBytes
			if isSurrogate := text[2]|' ' == 'd' && text[3] >= '8'; isSurrogate {
				size = 2 * unicodeBytes
			}
		}
		size = min(size, len(text))
		quoted := append(append(append(buffer[:0], '"'), text[:size]...), '"')
		if unescaped, err := jsontext.AppendUnquote(dst, quoted); err == nil {
			dst, text = unescaped, text[size:]
		} else {
			dst, text = append(dst, text[0]), text[1:]
		}
	}
}
