package recordmask

import (
	"encoding/base64"
	"strings"
	"unicode"

	"minikafka/admin/schema"
	"minikafka/records/recordfilter"
)

// This file finds the fields within a string, such as a log message, whatever its syntax is. A name counts if it
// labels data: a colon, an equals sign or an arrow follows it, or it opens an XML element.
//
// Invariant: the work for a separator is limited to the text between its neighbors, so the cost is linear.

const spaces, quotes = " \t\r\n", "\"'`"

// findEmbeddedNames returns the names that label data in a string of p.
func (p *part) findEmbeddedNames(text string) (names []string) {
	if p.hasFormat(schema.Protobuf) { // It may stand for a field of bytes.
		if data, err := base64.StdEncoding.DecodeString(text); err == nil {
			text = string(data)
		}
	}
	for level := 0; level < recordfilter.MaxEscapeLevels && strings.Contains(text, `\`); level++ {
		text = string(recordfilter.AppendUnescaped(nil, []byte(text)))
	}
	for {
		i := strings.IndexAny(text, ":=<>")
		if i < 0 {
			return names
		}
		before, separator := text[:i], text[i]
		text = text[i+1:]
		switch {
		case separator == '<':
			names = appendElementName(names, text)
		case separator == '>':
			if label, isArrow := strings.CutSuffix(before, "-"); isArrow && startsWithData(text) {
				names = appendLabel(names, label)
			}
		case isAssignment(before, separator, text):
			names = appendLabel(names, before)
		}
	}
}

// isAssignment reports whether data follows a colon or an equals sign.
func isAssignment(before string, separator byte, after string) bool {
	if after != "" && !strings.HasSuffix(before, " ") {
		isDoubled := after[0] == separator // As in Email::Sender, or in the padding of base64.
		// In "email= name=Ada", the next field follows.
		isBlank := separator == '=' && after[0] == ' ' &&
			strings.HasPrefix(strings.TrimLeftFunc(after[1:], isInName), "=")
		if isDoubled || isBlank {
			return false
		}
	}
	if strings.HasPrefix(after, ">") || strings.HasPrefix(after, "=") { // The separator is =>, := or ==.
		after = after[1:]
	}
	return startsWithData(after)
}

func isInName(r rune) bool { return !isPunctuation(r) || r == '-' || r == '.' }

// appendLabel appends the names with which the text before a separator may end.
func appendLabel(names []string, text string) []string {
	text = strings.TrimRight(text, spaces)
	name := strings.TrimRight(text, quotes+`\]`)
	if isQuoted := strings.ContainsAny(text[len(name):], quotes); isQuoted {
		return append(names, name[strings.LastIndexAny(name, quotes)+1:])
	}
	rest := strings.TrimRightFunc(name, func(r rune) bool { return isInName(r) || r == '[' || r == ']' })
	if strings.Contains(name[len(rest):], "[") { // user[email] stands for user.email.
		return append(names, strings.ReplaceAll(strings.ReplaceAll(name[len(rest):], "[", "."), "]", "."))
	}
	const maxWords = 3 // As in "date of birth".
	for words := 1; len(rest) < len(name); words++ {
		names = append(names, name[len(rest):])
		earlier, hasSpace := strings.CutSuffix(rest, " ")
		if rest = strings.TrimRightFunc(earlier, unicode.IsLetter); !hasSpace || words == maxWords {
			break
		}
	}
	return names
}

// appendElementName appends the name of an XML element that has content or attributes. tag follows its <.
func appendElementName(names []string, tag string) []string {
	rest := strings.TrimLeftFunc(tag, func(r rune) bool { return isInName(r) || r == ':' })
	name := tag[:len(tag)-len(rest)]
	inner := strings.TrimLeft(rest, spaces)
	content, isClosed := strings.CutPrefix(inner, ">")
	hasAttributes := !isClosed && len(inner) < len(rest) && !strings.HasPrefix(inner, "/")
	if name == "" || !hasAttributes && (!isClosed || !startsWithData(content)) {
		return names
	}
	return append(names, name[strings.LastIndexByte(name, ':')+1:]) // It omits a namespace.
}

// startsWithData reports whether text starts with a value other than null or an empty string.
func startsWithData(text string) bool {
	const ends = "&,;)]}"
	text = strings.TrimLeft(text, spaces)
	startsWithAny := func(text, chars string) bool { return text == "" || strings.Contains(chars, text[:1]) }
	if strings.HasPrefix(text, `""`) || strings.HasPrefix(text, `''`) { // CSV doubles the quotes around data.
		return !startsWithAny(strings.TrimLeft(text, quotes), ends+spaces+"./>")
	}
	for _, null := range [...]string{"null", "nil", "<nil>", "None"} {
		if rest, isNull := strings.CutPrefix(text, null); isNull {
			return !startsWithAny(rest, ends+spaces+quotes+"<")
		}
	}
	return !startsWithAny(text, ends) && !strings.HasPrefix(text, "</")
}
