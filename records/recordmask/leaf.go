package recordmask

import (
	"cmp"
	"encoding/json/jsontext"
	"iter"
	"slices"
	"strings"
	"unicode"

	"github.com/tidwall/gjson"
)

// leaf is a string, a number, a boolean or the name of a member.
type leaf struct {
	gjson.Result
	isName bool
}

func (l *leaf) text() string {
	if l.Type == gjson.String {
		return l.Str
	}
	return l.Raw
}

func compareLeaves(a, b leaf) int { return cmp.Compare(a.Index, b.Index) }

// leavesOf yields the leaves within value, which must be valid, in one pass.
func leavesOf(value gjson.Result) iter.Seq[leaf] {
	return func(yield func(leaf) bool) { visitLeaves(value, yield) } // It is inlined, so a loop does not allocate.
}

func visitLeaves(value gjson.Result, yield func(leaf) bool) {
	if value.Type != gjson.JSON {
		if value.Type != gjson.Null {
			yield(leaf{Result: value})
		}
		return
	}
	for rest := value.Raw; ; {
		start := 0
		for start < len(rest) && !startsLeaf(rest[start]) { // IndexAny would build its set for each leaf.
			start++
		}
		if start == len(rest) {
			return
		}
		l := leaf{Result: gjson.Parse(rest[start:])}
		l.Index = value.Index + len(value.Raw) - len(rest) + start
		rest = strings.TrimLeft(rest[start+len(l.Raw):], " \t\r\n")
		l.isName = strings.HasPrefix(rest, ":")
		if !yield(l) {
			return
		}
	}
}

func startsLeaf(c byte) bool {
	return c == '"' || c == '-' || '0' <= c && c <= '9' || c == 't' || c == 'f'
}

// parseBytes returns a key, value or header as JSON if it is an object, an array or a string, and else as text.
func parseBytes(raw []byte) (_ gjson.Result, isJSON bool) {
	if value := jsontext.Value(raw); strings.Contains(`{["`, string(value.Kind())) && value.IsValid() {
		return gjson.ParseBytes(raw), true
	}
	return gjson.Result{Type: gjson.String, Str: string(raw)}, false
}

// pathTo returns the path of the value that starts at index in root. For a name, it returns that of its object.
func pathTo(root gjson.Result, index int) string {
	const maxSteps = 16 // Of a mask.
	var path strings.Builder
	for step := 0; step < maxSteps && root.Type == gjson.JSON; step++ {
		parent := root
		root = gjson.Result{}
		for name, child := range parent.ForEach {
			if index < child.Index || index >= child.Index+len(child.Raw) {
				continue
			}
			switch root = child; {
			case parent.IsArray():
				path.WriteString("[*]")
			case name.Str == "" || strings.ContainsFunc(name.Str, isPunctuation):
				path.WriteString("." + name.Raw)
			default:
				path.WriteString("." + name.Str)
			}
		}
	}
	return path.String()
}

func isPunctuation(r rune) bool { return r != '_' && !unicode.IsLetter(r) && !unicode.IsDigit(r) }

// maskFor returns the mask that selects what starts at index in p.
func (p *part) maskFor(index int) string {
	path := pathTo(p.root, index)
	switch {
	case path == "" || p.decoded == nil: // The mask of a header has no path.
		return "@" + p.name
	case p.isKey:
		return "@key" + path
	}
	return strings.TrimPrefix(path, ".")
}

func (p *part) isMasked(l leaf) bool {
	_, found := slices.BinarySearchFunc(p.leaves, l, compareLeaves)
	return found
}
