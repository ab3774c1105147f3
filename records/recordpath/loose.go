package recordpath

import (
	"slices"
	"strings"
	"unicode"

	"github.com/tidwall/gjson"
)

// This file matches a Path loosely, for a caller that must miss nothing. Names match whatever their case and
// punctuation, and a name with dots stands for the nested members that it spells.

// NormalizeName returns name without the differences between firstName, first_name and "First Name".
func NormalizeName(name string) string {
	return strings.Map(func(r rune) rune {
		if r == '_' || r == '-' || unicode.IsSpace(r) {
			return -1
		}
		return unicode.ToLower(r)
	}, name)
}

// LoosePath is a Path whose names are normalized and have no dots.
type LoosePath []step

// Loosen returns the LoosePath that selects at least the values at p.
func (p Path) Loosen() (loose LoosePath) {
	for _, s := range p {
		for name := range strings.SplitSeq(NormalizeName(s.name), ".") {
			s.name = name
			loose = append(loose, s)
		}
	}
	return loose
}

// Visit calls visit for each value at p. It returns false if a step meets a value that is not null, but has no such
// children. Text, for example, may be JSON that has the rest of the path. The members of an object differ in type, so
// *.name skips those that are no objects. The caller must look for the name within them.
func (p LoosePath) Visit(value gjson.Result, visit func(gjson.Result)) (ok bool) {
	switch {
	case len(p) == 0:
		visit(value)
		return true
	case !p[0].appliesTo(value):
		return value.Type == gjson.Null
	case value.IsArray():
		ok = true
		Path(p[:1]).Visit(value, func(element gjson.Result) { ok = p[1:].Visit(element, visit) && ok })
		return ok
	}
	for name, member := range value.ForEach {
		rest, matches := p.cutName(name.Str)
		skipsMember := p[0].isAny && len(p) > 1 && !p[1].isAny && !p[1].isIndex && !member.IsObject()
		if skipsMember && len(rest) == len(p)-1 {
			continue
		}
		if matches && !rest.Visit(member, visit) {
			return false
		}
		// A wildcard also takes a name with dots, such as an address, as one step.
		if p[0].isAny && strings.Contains(name.Str, ".") && !skipsMember && !p[1:].Visit(member, visit) {
			return false
		}
	}
	return true
}

// cutName returns the steps that remain after a member's name, if p continues with it or ends within it.
func (p LoosePath) cutName(name string) (rest LoosePath, matches bool) {
	if name != "" && p[0].name != "" { // Most names differ in the first letter, and need not be normalized.
		if first := name[0] | ('a' - 'A'); 'a' <= first && first <= 'z' && first != p[0].name[0] {
			return nil, false
		}
	}
	name = NormalizeName(name)
	for hasPart := true; hasPart && len(p) > 0; p = p[1:] {
		var part string
		if part, name, hasPart = strings.Cut(name, "."); !p[0].isAny && p[0].name != part {
			return nil, false
		}
	}
	return p, true
}

// HasName reports whether a step of p spells the name of a member.
func (p LoosePath) HasName(name string) bool {
	name = NormalizeName(name)
	return slices.ContainsFunc(p, func(s step) bool { return !s.isAny && s.name == name })
}

// Wildcards returns the number of steps that select all children.
func (p LoosePath) Wildcards() (count int) {
	for _, s := range p {
		if s.isAny {
			count++
		}
	}
	return count
}

// LastField returns p without its final wildcards and indexes, and the name with which the result ends. Of a name with
// dots, that is the last part. Both are empty if p has no name.
func (p Path) LastField() (field Path, name string) {
	for i, s := range slices.Backward(p) {
		if !s.isAny && !s.isIndex {
			return p[:i+1], s.name[strings.LastIndexByte(s.name, '.')+1:]
		}
	}
	return nil, ""
}
