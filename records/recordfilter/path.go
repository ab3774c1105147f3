package recordfilter

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync"

	"github.com/tidwall/gjson"
)

// maxPathSteps limits the steps of a path, each of which scans the value again.
const maxPathSteps = 16

// Path selects values in a JSON document. The empty Path selects the document.
type Path []step

// step selects children of an object or an array.
type step struct {
	isAny   bool   // It selects all children.
	name    string // The member of an object.
	isIndex bool   // The name is also the index of an element. A negative one counts from the end.
	index   int
}

// pathStep matches one step with its leading dot, and captures its name in one of these forms:
// .name, ."name", ["name"], ['name'], [0], [*] and [].
//
//nolint:gochecknoglobals // constant, and compiled on first use
var pathStep = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^(?:\.([^."\[\]=!<>][^.\[\]=!<>]*)|\.(` + quotedName + `)|` +
		`\.?\[\s*(` + quotedName + `|'[^']*'|-?\d+|\*|)\s*\])`)
})

const quotedName = `"(?:[^"\\]|\\.)*"`

// ParsePath parses a path as Conditions.Fields has it, without a comparison.
func ParsePath(text string) (Path, error) {
	p, rest, err := parsePath(text)
	if err == nil && rest != "" {
		return nil, fmt.Errorf("%s is not part of a path", rest)
	}
	return p, err
}

// Visit calls visit for each value at p, in the order of the document. It does not validate the document.
func (p Path) Visit(document gjson.Result, visit func(gjson.Result)) {
	p.contains(document, func(value gjson.Result) bool {
		visit(value)
		return false
	})
}

func (s step) appliesTo(value gjson.Result) bool {
	return value.IsObject() || value.IsArray() && (s.isAny || s.isIndex)
}

// CutWildcards splits p after its last step that selects all children. elements is empty if it has no such step.
func (p Path) CutWildcards() (elements, rest Path) {
	n := len(p)
	for n > 0 && !p[n-1].isAny {
		n--
	}
	return p[:n], p[n:]
}

// parsePath parses a path in the notation of jq or JSONPath at the start of text, and returns the rest.
func parsePath(text string) (p Path, rest string, err error) {
	rest = strings.TrimSpace(text)
	if strings.HasPrefix(rest, "$.") || strings.HasPrefix(rest, "$[") {
		rest = rest[1:]
	}
	if !strings.HasPrefix(rest, ".") {
		rest = "." + rest
	}
	for {
		match := pathStep().FindStringSubmatch(rest)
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
		p = append(p, newStep(name))
	}
	switch {
	case len(p) == 0:
		return nil, "", errors.New("it does not start with a path")
	case len(p) > maxPathSteps:
		return nil, "", fmt.Errorf("a path has at most %d steps", maxPathSteps)
	}
	return p, strings.TrimSpace(rest), nil
}

func newStep(name string) step {
	switch {
	case name == "", name == "*":
		return step{isAny: true}
	case name[0] == '"':
		return step{name: gjson.Parse(name).Str}
	case len(name) > 1 && name[0] == '\'' && name[len(name)-1] == '\'':
		return step{name: name[1 : len(name)-1]}
	}
	index, err := strconv.Atoi(name)
	return step{name: name, isIndex: err == nil, index: index}
}

// contains reports whether a value at p satisfies accept. It does not validate value, and its memory does not grow
// with the number of children.
func (p Path) contains(value gjson.Result, accept func(gjson.Result) bool) (found bool) {
	if len(p) == 0 {
		return accept(value)
	}
	s := p[0]
	isObject := value.IsObject()
	if !s.appliesTo(value) {
		return false
	}
	if isObject && s.name != "" { // Get skips the other members faster than ForEach.
		child := value.Get(gjson.Escape(s.name))
		return child.Exists() && p[1:].contains(child, accept)
	}
	remaining := s.index
	if !isObject && remaining < 0 {
		remaining += int(value.Get("#").Int())
	}
	value.ForEach(func(name, child gjson.Result) bool {
		isSelected := s.isAny || isObject && name.Str == s.name || !isObject && remaining == 0
		remaining--
		found = isSelected && p[1:].contains(child, accept)
		return !found && (s.isAny || !isSelected)
	})
	return found
}
