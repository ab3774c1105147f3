package recordmask

import (
	"bytes"
	"encoding/base64"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/tidwall/gjson"

	"minikafka/admin"
	"minikafka/admin/schema"
	"minikafka/internal/lib/humanize"
	"minikafka/records/recordfilter"
)

// This file finds masked data that its record repeats where no mask applies.

// Masked text of these lengths is also found within longer text. The upper limit keeps the search linear.
const minWordBytes, maxWordBytes = 6, 256

// secrets holds the masked data of one record that would not occur twice by chance.
type secrets struct {
	texts   []string // In lower case. They are sorted once all are added.
	lengths []int    // Of the texts that are searched within others, each once.
	lower   []byte   // The buffer of mayOccurIn.
}

func (s *secrets) has(text string) bool {
	_, found := slices.BinarySearch(s.texts, text)
	return found
}

// checkRepeats returns an error if a masked leaf of parts is readable in one that is not masked. It wraps
// ErrRepeatedOutsideValue if that applies, and else ErrUnmaskable.
func (s *secrets) checkRepeats(parts []part) (err error) {
	clear(s.texts) // They would retain earlier records.
	s.texts, s.lengths = s.texts[:0], s.lengths[:0]
	for i := range parts {
		for _, l := range parts[i].leaves {
			if parts[i].described[l.Index].symbols == nil && (!l.isName || isData(l.Str)) {
				s.add(l.text())
			}
		}
	}
	slices.Sort(s.texts)
	s.texts = slices.Compact(s.texts)
	for i := 0; i < len(parts) && len(s.texts) > 0; i++ {
		p := &parts[i]
		if s.isAbsentFrom(p) {
			continue
		}
		for l := range leavesOf(p.root) {
			if p.isMasked(l) || p.isKept(l) || !s.occursInLeaf(p, l) {
				continue
			}
			path := p.maskFor(l.Index)
			if p.name != valuePart {
				return admin.Errorf(ErrRepeatedOutsideValue, "its %s repeats masked data, which a tombstone or "+
					"another record without the field would reveal\n"+
					"To mask it too, add --mask %s; to copy it as it is, add --keep %[2]s",
					p.name, humanize.ShellQuote(path))
			}
			err = admin.Errorf(ErrUnmaskable, "its value repeats masked data; add the mask %s", path)
			break
		}
	}
	return err
}

// isAbsentFrom reports whether the text between the masked leaves of p rules out a repeat. That costs far less than
// parsing its leaves. If the result is false, only occursInLeaf can tell.
func (s *secrets) isAbsentFrom(p *part) bool {
	const maxTexts = 16 // Each takes one pass.
	switch {
	case len(s.texts) > maxTexts, p.hasFormat(schema.Avro), p.hasFormat(schema.Protobuf):
		return false
	case p.root.Type != gjson.JSON:
		return p.root.Type == gjson.String && !s.mayOccurIn(p.root.Str)
	}
	end := 0
	for _, l := range p.leaves {
		start := l.Index - p.root.Index
		if start > end && s.mayOccurIn(p.root.Raw[end:start]) {
			return false
		}
		end = max(end, start+len(l.Raw))
	}
	return !s.mayOccurIn(p.root.Raw[end:])
}

// mayOccurIn reports whether a piece of text has a secret in any case, or an escape, which could hide one.
func (s *secrets) mayOccurIn(piece string) bool {
	if strings.Contains(piece, `\`) {
		return true
	}
	var isASCII bool
	if s.lower, isASCII = recordfilter.LowerASCII(append(s.lower[:0], piece...)); !isASCII {
		s.lower = bytes.ToLower(s.lower)
	}
	return slices.ContainsFunc(s.texts, func(text string) bool { return bytes.Contains(s.lower, []byte(text)) })
}

func (s *secrets) add(text string) {
	lower := strings.ToLower(text)
	switch lower {
	case "yes", "true", "false", "null", "none", "n/a", "other", "unknown", "undefined", "default", "anonymous",
		"active", "inactive", "pending":
		return
	}
	first, size := utf8.DecodeRuneInString(text)
	isCapitalized := unicode.IsUpper(first) && strings.ContainsFunc(text[size:], unicode.IsLower)
	isShort := len(text) < minWordBytes
	isTrivial := len(strings.Trim(text, "0.- ")) < 3 // Also a round number.
	if isTrivial || isShort && !isCapitalized && !strings.Contains(text, "@") {
		return
	}
	s.texts = append(s.texts, lower)
	if !isShort && len(lower) <= maxWordBytes && !slices.Contains(s.lengths, len(lower)) {
		s.lengths = append(s.lengths, len(lower))
	}
}

// occursInLeaf reports whether a secret is readable in a leaf of p, or in the field of bytes that it may stand for.
func (s *secrets) occursInLeaf(p *part, l leaf) bool {
	switch {
	case l.isName && !isData(l.Str):
		return s.has(strings.ToLower(l.Str))
	case s.occursIn(l.text()):
		return true
	case p.hasFormat(schema.Protobuf):
		data, err := base64.StdEncoding.DecodeString(l.Str)
		return err == nil && s.occursIn(string(data))
	case p.hasFormat(schema.Avro) && utf8.RuneCountInString(l.Str) < len(l.Str):
		var data []byte
		for _, r := range l.Str { // Each character stands for one byte.
			data = append(data, byte(r))
		}
		return s.occursIn(string(data))
	}
	return false
}

// occursIn reports whether text has a secret, as it is written or without some levels of JSON escapes.
func (s *secrets) occursIn(text string) bool {
	for level := 0; !s.occursLiterally(text); level++ {
		if level == recordfilter.MaxEscapeLevels || !strings.Contains(text, `\`) {
			return false
		}
		text = string(recordfilter.AppendUnescaped(nil, []byte(text)))
	}
	return true
}

// occursLiterally reports whether text is a secret in any case, or has one as whole words.
func (s *secrets) occursLiterally(text string) bool {
	if text = strings.ToLower(text); s.has(text) {
		return true
	}
	// In binary data, the length that precedes a string can look like a letter.
	isBinary := strings.ContainsFunc(text, func(r rune) bool {
		return r == utf8.RuneError || r < ' ' && !unicode.IsSpace(r)
	})
	isBoundary := func(i int) bool {
		return i == 0 || i == len(text) || isBinary || !isAlphanumeric(text[i-1]) || !isAlphanumeric(text[i])
	}
	for start := range len(text) {
		if !isBoundary(start) {
			continue
		}
		for _, n := range s.lengths {
			if end := start + n; end <= len(text) && isBoundary(end) && s.has(text[start:end]) {
				return true
			}
		}
	}
	return false
}

func isAlphanumeric(c byte) bool { return 'a' <= c && c <= 'z' || '0' <= c && c <= '9' }

// isData reports whether the name of a member has a space, an @ or three digits. Other names, such as address2, are
// masked too, but unrelated objects share them.
func isData(name string) bool {
	digits := 0
	for _, r := range name {
		if unicode.IsDigit(r) {
			digits++
		}
	}
	return digits >= 3 || strings.LastIndexAny(name, " @") > 0
}
