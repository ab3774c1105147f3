// Package recordpath parses, prints and evaluates the paths of fields. Filters, counts, selections, CSV headers, key
// fields and masks all use it, so a path means the same in each of them.
//
// The notation is that of jq or JSONPath: customer.id, items[0].sku, items[*].sku, $.name or "Price (EUR)". A path
// applies to the JSON that decoding prints, so a branch of an Avro union is a step only where that JSON names it.
package recordpath

import (
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode"

	"github.com/tidwall/gjson"
)

// maxSteps limits the steps of a path, each of which scans the value again.
const maxSteps = 16

// Path selects values in a JSON document. The empty Path selects the document.
type Path []step

// step selects children of an object or an array.
type step struct {
	isAny   bool   // It selects all children.
	name    string // The member of an object.
	isIndex bool   // The name is also the index of an element. A negative one counts from the end.
	index   int
	// isExact is true if the step is in quotes or brackets. Only other steps can be parts of a name with dots.
	isExact bool

	query string // The name in the notation of gjson.
	// dottedPrefix occurs in the JSON of every object with a member that has the name and a dot at its start.
	dottedPrefix string
}

// QuotedName is a regular expression for a JSON string.
const QuotedName = `"(?:[^"\\]|\\.)*"`

// stepPattern matches one step with its leading dot, and captures its name in one of these forms:
// .name, ."name", ["name"], ['name'], [0], [*] and [].
//
//nolint:gochecknoglobals // constant, and compiled on first use
var stepPattern = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^(?:\.([^."\[\]=!<>][^.\[\]=!<>]*)|\.(` + QuotedName + `)|` +
		`\.?\[\s*(` + QuotedName + `|'[^']*'|-?\d+|\*|)\s*\])`)
})

// Parse parses a path.
func Parse(text string) (Path, error) {
	p, rest, err := ParsePrefix(text)
	if err == nil && rest != "" {
		return nil, fmt.Errorf("%s is not part of a path", rest)
	}
	return p, err
}

// ParsePrefix parses the path at the start of text, and returns the rest.
func ParsePrefix(text string) (p Path, rest string, err error) {
	rest = strings.TrimSpace(text)
	if strings.HasPrefix(rest, "$.") || strings.HasPrefix(rest, "$[") {
		rest = rest[1:]
	}
	if !strings.HasPrefix(rest, ".") {
		rest = "." + rest
	}
	for len(p) <= maxSteps {
		match := stepPattern().FindStringSubmatch(rest)
		if match == nil {
			break
		}
		rest = rest[len(match[0]):]
		name := strings.TrimSpace(match[1] + match[2] + match[3])
		isUnquoted := match[1] != ""
		if isUnquoted && strings.ContainsAny(name, "|()") {
			return nil, "", fmt.Errorf("a path has no pipes or functions; if %s is a name, put it in double quotes",
				name)
		}
		p = append(p, parseStep(name, !isUnquoted))
	}
	switch {
	case len(p) == 0:
		return nil, "", errors.New("it does not start with a path")
	case len(p) > maxSteps:
		return nil, "", fmt.Errorf("a path has at most %d steps", maxSteps)
	}
	return p, strings.TrimSpace(rest), nil
}

func parseStep(text string, isExact bool) step {
	switch {
	case text == "", text == "*":
		return step{isAny: true, isExact: true}
	case text[0] == '"':
		return memberStep(gjson.Parse(text).Str, true)
	case len(text) > 1 && text[0] == '\'' && text[len(text)-1] == '\'':
		return memberStep(text[1:len(text)-1], true)
	}
	s := memberStep(text, isExact)
	if index, err := strconv.Atoi(text); err == nil {
		s.isIndex, s.index = true, index
	}
	return s
}

func memberStep(name string, isExact bool) step {
	s := step{name: name, isExact: isExact, query: gjson.Escape(name)}
	mayBeEscaped := func(r rune) bool { return r > 'z' || r < ' ' || strings.ContainsRune(`"\/&<>'+=`, r) }
	if !strings.ContainsFunc(name, mayBeEscaped) {
		s.dottedPrefix = name + "."
	}
	return s
}

// Child returns the path of the member of the object at p.
func (p Path) Child(name string) Path {
	isSpecial := func(r rune) bool { return !unicode.IsPrint(r) || strings.ContainsRune(`."'[]=!<>|(),*\`, r) }
	_, err := strconv.Atoi(name)
	needsQuotes := name == "" || err == nil || name != strings.TrimSpace(name) ||
		strings.ContainsFunc(name, isSpecial) || len(p) == 0 && (name[0] == '@' || name[0] == '$')
	return append(slices.Clip(p), memberStep(name, needsQuotes))
}

// String returns the text that Parse converts to p. It is also valid in a list of columns or masks.
func (p Path) String() string {
	var text []byte
	for i, s := range p {
		switch {
		case s.isAny:
			text = append(text, "[*]"...)
		case s.isExact && s.isIndex:
			text = fmt.Appendf(text, "[%s]", s.name)
		case s.isExact && i == 0:
			text, _ = jsontext.AppendQuote(text, s.name) // It replaces invalid UTF-8.
		case s.isExact:
			text, _ = jsontext.AppendQuote(append(text, '.'), s.name)
		case i > 0 || s.name[0] == '@' || s.name[0] == '$':
			text = append(append(text, '.'), s.name...)
		default:
			text = append(text, s.name...)
		}
	}
	return string(text)
}

// Name returns the name of the member that all of p can stand for: that of its only step, or its steps with dots
// between them. ok is false if p has a wildcard or an index in brackets, or several steps of which one is quoted.
func (p Path) Name() (name string, ok bool) {
	names := make([]string, len(p))
	for i, s := range p {
		if s.isAny || s.isExact && (s.isIndex || len(p) > 1) {
			return "", false
		}
		names[i] = s.name
	}
	return strings.Join(names, "."), len(p) > 0
}

// Index returns the index of the element that the first step of p selects in an array.
func (p Path) Index() (index int, ok bool) { return p[0].index, p[0].isIndex }

// Exact returns a path that selects only the nested members that p spells, and no member whose name has dots.
func (p Path) Exact() Path {
	exact := slices.Clone(p)
	for i := range exact {
		exact[i].isExact = true
	}
	return exact
}

// Equal reports whether p and other have the same steps, however they are quoted.
func (p Path) Equal(other Path) bool {
	return slices.EqualFunc(p, other, func(a, b step) bool {
		return a.isAny == b.isAny && a.isIndex == b.isIndex && a.name == b.name
	})
}

// CutWildcards splits p after its last step that selects all children. elements is empty if it has no such step.
func (p Path) CutWildcards() (elements, rest Path) {
	n := len(p)
	for n > 0 && !p[n-1].isAny {
		n--
	}
	return p[:n], p[n:]
}

// SplitLists splits lists of paths at their commas.
func SplitLists(lists []string) (items []string) {
	for _, list := range lists {
		items = append(items, Split(list, ',')...)
	}
	return items
}

// Split splits text at each separator that is outside of double quotes and brackets, and trims the items.
func Split(text string, separator byte) (items []string) {
	start, isQuoted, isBracketed := 0, false, false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\\' && isQuoted:
			i++
		case c == '"':
			isQuoted = !isQuoted
		case isQuoted:
		case c == '[', c == ']':
			isBracketed = c == '['
		case c == separator && !isBracketed:
			items, start = append(items, strings.TrimSpace(text[start:i])), i+1
		}
	}
	return append(items, strings.TrimSpace(text[start:]))
}
