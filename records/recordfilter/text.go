package recordfilter

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"minikafka/admin"
	"minikafka/internal/spec/deadletter"
)

const (
	// MaxEscapeLevels limits how often a search removes escapes. JSON in a JSON string has one more level.
	MaxEscapeLevels = 5
	// probeRunes is the number of characters after the anchor that mayOccurIn compares.
	probeRunes = 3
)

// textSearch finds text, ignoring case. It reuses its buffers.
type textSearch struct {
	lower   []byte
	isASCII bool
	// folds maps the letters that stand for a letter of lower to that letter, and others to 0. A lookup is much faster
	// than unicode.ToLower.
	folds []rune
	// anchorForms holds one character of lower and the letters that fold to it, and probe the characters after it.
	anchorForms [][]byte
	probe       []rune

	lowered, folded, unescaped, digits []byte
}

func textCondition(text string) condition {
	// The detour gives the two lower-case forms of a Greek sigma, or of a Turkish i, one form.
	fold := func(r rune) rune { return unicode.ToLower(unicode.ToUpper(r)) }
	lower := strings.Map(fold, text)
	firstWide := strings.IndexFunc(lower, func(r rune) bool { return r >= utf8.RuneSelf })
	runes := []rune(lower[max(0, firstWide):]) // In JSON, a letter outside ASCII is rarer.
	s := &textSearch{
		lower: []byte(lower), isASCII: firstWide < 0, anchorForms: [][]byte{[]byte(string(runes[0]))},
		probe: runes[1:min(len(runes), 1+probeRunes)],
	}
	for _, letters := range unicode.CaseRanges { // They are sorted.
		for r := rune(letters.Lo); r <= rune(letters.Hi); r++ {
			if fold(r) == r || !strings.ContainsRune(lower, fold(r)) {
				continue
			}
			s.folds = append(append(s.folds, make([]rune, int(r)-len(s.folds))...), fold(r))
			if fold(r) == runes[0] {
				s.anchorForms = append(s.anchorForms, []byte(string(r)))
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
	for name, value := range r.Headers {
		if n, isInteger := deadletter.Integer(name, value); isInteger {
			s.digits = strconv.AppendInt(s.digits[:0], n, 10)
			value = s.digits
		}
		if s.occursIn(value) {
			return true, nil
		}
	}
	return false, cmp.Or(r.DecodedValue.Err, r.DecodedKey.Err)
}

// occursIn reports whether data has the text, as it is written or without some levels of JSON escapes.
func (s *textSearch) occursIn(data []byte) bool {
	for level := 0; !s.occursLiterally(data); level++ {
		if level == MaxEscapeLevels || bytes.IndexByte(data, '\\') < 0 {
			return false
		}
		// An escape is longer than its character, so the output never overtakes an input in the same buffer.
		s.unescaped = AppendUnescaped(s.unescaped[:0], data)
		if len(s.unescaped) == len(data) {
			return false
		}
		data = s.unescaped
	}
	return true
}

func (s *textSearch) occursLiterally(data []byte) bool {
	if !s.isASCII {
		return s.occursFolded(data)
	}
	var isASCII bool
	s.lowered, isASCII = LowerASCII(append(s.lowered[:0], data...))
	mayHaveWideForm := !isASCII && len(s.folds) > utf8.RuneSelf // Such as the İ of Turkish.
	return bytes.Contains(s.lowered, s.lower) || mayHaveWideForm && s.occursFolded(data)
}

func (s *textSearch) occursFolded(data []byte) bool {
	return s.mayOccurIn(data) && bytes.Contains(s.fold(data), s.lower)
}

// mayOccurIn reports whether data has the anchor and the probe. That costs far less than folding data.
func (s *textSearch) mayOccurIn(data []byte) bool {
	for _, anchor := range s.anchorForms {
		// The letters of a script share their first byte, so the last one is rarer.
		for end := 0; ; {
			i := bytes.IndexByte(data[end:], anchor[len(anchor)-1])
			if i < 0 {
				break
			}
			if end += i + 1; bytes.HasSuffix(data[:end], anchor) && s.startsWithProbe(data[end:]) {
				return true
			}
		}
	}
	return false
}

func (s *textSearch) startsWithProbe(data []byte) bool {
	for _, want := range s.probe {
		r, size := utf8.DecodeRune(data)
		if foldsToWant := int(r) < len(s.folds) && s.folds[r] == want; r != want && !foldsToWant {
			return false
		}
		data = data[size:]
	}
	return true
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

// LowerASCII converts the letters A to Z of text to lower case. It overwrites text, and may append to it.
func LowerASCII(text []byte) (lower []byte, isASCII bool) {
	const wordBytes = 8
	lower = append(text, make([]byte, wordBytes)...)
	allBits := uint64(0)
	for rest := lower; len(rest) >= wordBytes; rest = rest[wordBytes:] {
		word := binary.LittleEndian.Uint64(rest)
		allBits |= word
		binary.LittleEndian.PutUint64(rest, lowerWord(word))
	}
	return lower[:len(text)], allBits&highBits == 0
}

// lowerWord converts the letters A to Z among eight bytes to lower case.
func lowerWord(word uint64) uint64 {
	// A sum has its high bit set if the byte has reached the bound. It cannot carry into the next byte.
	low := word &^ highBits
	fromA := low + (0x80-'A')*eachByte
	afterZ := low + (0x80-'Z'-1)*eachByte
	isUpper := fromA &^ afterZ &^ word & highBits
	return word | isUpper>>2
}

// AppendUnescaped appends text to dst, with each JSON escape replaced. It ignores quotes, which need not be balanced
// if JSON follows a binary prefix or is part of a log line.
func AppendUnescaped(dst, text []byte) []byte {
	for {
		start := bytes.IndexByte(text, '\\')
		if start < 0 {
			return append(dst, text...)
		}
		r, size := parseEscape(text[start:])
		dst, text = utf8.AppendRune(append(dst, text[:start]...), r), text[start+size:]
	}
}

// parseEscape returns the character and the size of the escape that text starts with. A backslash that starts no
// valid escape stands for itself.
func parseEscape(text []byte) (r rune, size int) {
	const unicodeBytes = len(`\u00fc`)
	parseUnit := func(text []byte) rune {
		var unit [2]byte
		if len(text) < unicodeBytes || text[0] != '\\' || text[1] != 'u' {
			return -1
		}
		if _, err := hex.Decode(unit[:], text[2:unicodeBytes]); err != nil {
			return -1
		}
		return rune(binary.BigEndian.Uint16(unit[:]))
	}
	switch r = parseUnit(text); {
	case utf16.IsSurrogate(r):
		if r = utf16.DecodeRune(r, parseUnit(text[unicodeBytes:])); r != utf8.RuneError {
			return r, 2 * unicodeBytes
		}
	case r >= 0:
		return r, unicodeBytes
	case len(text) > 1:
		if i := strings.IndexByte(`"\/bfnrt`, text[1]); i >= 0 {
			return rune("\"\\/\b\f\n\r\t"[i]), len(`\n`)
		}
	}
	return '\\', 1
}
