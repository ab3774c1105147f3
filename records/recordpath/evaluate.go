package recordpath

import (
	"iter"
	"slices"
	"strings"

	"github.com/tidwall/gjson"
)

// Visit calls visit for each value at p, in the order of the document. It does not validate the document.
//
// If a path such as http.status finds no nested member, it finds the member with that name, dots included.
func (p Path) Visit(document gjson.Result, visit func(gjson.Result)) {
	p.search(document, func(value gjson.Result) bool {
		visit(value)
		return false
	})
}

// Contains reports whether one of the values that Visit finds satisfies accept.
func (p Path) Contains(document gjson.Result, accept func(gjson.Result) bool) bool {
	return p.search(document, accept) == accepted
}

// Get returns the first value at p. The result does not exist if there is none.
func (p Path) Get(document gjson.Result) (first gjson.Result) {
	p.search(document, func(value gjson.Result) bool {
		first = value
		return true
	})
	return first
}

// outcome is the result of a search. That of several searches is their maximum.
type outcome byte

const (
	missing outcome = iota
	rejected
	accepted
)

func (s *step) appliesTo(value gjson.Result) bool {
	return value.IsObject() || value.IsArray() && (s.isAny || s.isIndex)
}

// search stops at the first value that satisfies accept. Its memory does not grow with the number of children.
func (p Path) search(value gjson.Result, accept func(gjson.Result) bool) (result outcome) {
	switch {
	case len(p) == 0 && accept(value):
		return accepted
	case len(p) == 0:
		return rejected
	case !p[0].appliesTo(value):
		return missing
	case p[0].name == "" || !value.IsObject():
		return p.searchChildren(value, accept)
	}
	// Get skips the other members faster than ForEach.
	if child := value.Get(p[0].query); child.Exists() {
		result = p[1:].search(child, accept)
	}
	canJoin := len(p) > 1 && !p[0].isExact && !p[1].isExact
	if result == missing && canJoin && strings.Contains(value.Raw, p[0].dottedPrefix) {
		return p.searchDottedNames(value, accept)
	}
	return result
}

func (p Path) searchChildren(value gjson.Result, accept func(gjson.Result) bool) (result outcome) {
	s, isObject := &p[0], value.IsObject()
	remaining := s.index
	if !isObject && remaining < 0 {
		remaining += int(value.Get("#").Int())
	}
	value.ForEach(func(name, child gjson.Result) bool {
		isSelected := s.isAny || isObject && name.Str == s.name || !isObject && remaining == 0
		remaining--
		if isSelected {
			result = max(result, p[1:].search(child, accept))
		}
		return result != accepted && (s.isAny || !isSelected)
	})
	return result
}

// searchDottedNames searches the first member that has the path, and whose name joins several steps.
func (p Path) searchDottedNames(object gjson.Result, accept func(gjson.Result) bool) (result outcome) {
	object.ForEach(func(name, member gjson.Result) bool {
		if rest, ok := p.CutName(name.Str); ok && len(rest) < len(p)-1 {
			result = rest.search(member, accept)
		}
		return result == missing
	})
	return result
}

// CutName returns the steps that remain if p continues into the member with a name.
func (p Path) CutName(name string) (rest Path, ok bool) {
	if !p[0].isAny && p[0].name == name {
		return p[1:], true
	}
	for part := range strings.SplitSeq(name, ".") {
		if len(p) == 0 || p[0].isExact || p[0].name != part {
			return nil, false
		}
		p = p[1:]
	}
	return p, true
}

// Leaves yields the path and the value of each member of an object, at any depth, that has no members itself.
// An array is a leaf too. The leaves of its first element follow it, with a wildcard, if that is an object.
func Leaves(document gjson.Result) iter.Seq2[Path, gjson.Result] {
	return func(yield func(Path, gjson.Result) bool) { Path(nil).yieldLeaves(document, yield) }
}

func (p Path) yieldLeaves(value gjson.Result, yield func(Path, gjson.Result) bool) (wantsMore bool) {
	isLeaf, wantsMore := true, true
	if value.IsObject() && len(p) < maxSteps {
		value.ForEach(func(name, member gjson.Result) bool {
			isLeaf, wantsMore = false, p.Child(name.Str).yieldLeaves(member, yield)
			return wantsMore
		})
	}
	if isLeaf && len(p) > 0 {
		wantsMore = yield(p, value)
	}
	if wantsMore && value.IsArray() && len(p)+1 < maxSteps {
		if first := value.Get("0"); first.IsObject() {
			return append(slices.Clip(p), parseStep("*", true)).yieldLeaves(first, yield)
		}
	}
	return wantsMore
}
