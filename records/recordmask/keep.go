package recordmask

import (
	"slices"

	"github.com/tidwall/gjson"
)

// This file exempts the paths that the user keeps from the masks and from their checks.

// keptLeaf describes the innermost kept field that contains a leaf.
type keptLeaf struct {
	start     int // The position of the field.
	wildcards int // Those of the path that has selected it.
}

// findKept sets p.kept.
func (p *part) findKept() {
	for _, keep := range p.keeps {
		keep.path.Visit(p.root, func(field gjson.Result) {
			if p.kept == nil {
				p.kept = map[int]keptLeaf{}
			}
			for l := range leavesOf(field) {
				if other, ok := p.kept[l.Index]; !ok || other.start < field.Index {
					p.kept[l.Index] = keptLeaf{field.Index, keep.path.Wildcards()}
				}
			}
		})
	}
}

func (p *part) isKept(l leaf) bool {
	_, ok := p.kept[l.Index]
	return ok
}

// isKeptFrom reports whether a leaf stays as it is, although k selects its field. The more specific of a mask and a
// kept path decides, and in a tie the mask does.
func (p *part) isKeptFrom(k *mask, field gjson.Result, l leaf) bool {
	kept, ok := p.kept[l.Index]
	switch {
	case !ok: // A kept field must remain reachable.
		return l.isName && slices.ContainsFunc(p.keeps, func(keep *mask) bool { return keep.path.HasName(l.Str) })
	case k.isBare:
		return true
	case kept.start == field.Index:
		return kept.wildcards < k.path.Wildcards()
	}
	return kept.start > field.Index
}
