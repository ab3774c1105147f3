package recordmask

import (
	"encoding/json/jsontext"
	"fmt"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"minikafka/internal/lib/humanize"
)

// This file finds the fields that have the name of a mask or one that it covers, wherever they are.
//
// Invariant: Apply succeeds only if each of them is masked, kept or empty.

// MaxExposures limits the fields that an error names. The keys of a map can make their paths countless.
const MaxExposures = 10

// Exposure is a field that would stay readable, although it has the name of a masked one.
type Exposure struct {
	Mask   string // The mask that has the name.
	Path   string
	Remedy string // The mask that covers it.
}

// ExposedError reports that the masks are incomplete. Unlike ErrUnmaskable, it concerns more than one record.
type ExposedError struct{ Exposures []Exposure }

func (e *ExposedError) Error() string {
	const maxSiblings = 3 // More are named together, as in before.*.
	siblings := map[string]int{}
	for _, exposure := range e.Exposures {
		siblings[parentOf(exposure.Path)]++
	}
	var masks, paths, remedies []string
	for _, exposure := range e.Exposures {
		if parent := parentOf(exposure.Path); parent != "" && siblings[parent] > maxSiblings {
			exposure.Path, exposure.Remedy = parent+".*", parent+".*"
		}
		masks, paths = append(masks, exposure.Mask), append(paths, exposure.Path)
		remedies = append(remedies, exposure.Remedy)
	}
	join := func(texts []string) string {
		slices.Sort(texts)
		return humanize.Line(strings.Join(slices.Compact(texts), ","))
	}
	kept := join(paths)
	return fmt.Sprintf("--mask %s leaves a field of the same name readable in %s\n"+
		"To mask it too, add --mask %s; to copy it as it is, add --keep %s",
		join(masks), kept, humanize.ShellQuote(join(remedies)), humanize.ShellQuote(kept))
}

// parentOf returns the path of the object that has a member. It is empty at the top level, and for a quoted name.
func parentOf(path string) string {
	parent, name, hasParent := strings.CutLast(path, ".")
	if !hasParent || strings.ContainsFunc(name, isPunctuation) || strings.HasPrefix(path, "@"+headerPrefix) {
		return ""
	}
	return parent
}

// Add adds an exposure, unless e has its path or is full.
func (e *ExposedError) Add(exposure Exposure) { e.Exposures = appendExposure(e.Exposures, exposure) }

func (m *Masker) expose(exposure Exposure) { m.exposed = appendExposure(m.exposed, exposure) }

func appendExposure(list []Exposure, e Exposure) []Exposure {
	isListed := slices.ContainsFunc(list, func(other Exposure) bool { return other.Path == e.Path })
	if isListed || len(list) == MaxExposures {
		return list
	}
	return append(list, e)
}

// namesake is the value of a field that has the name of a mask.
type namesake struct {
	mask  *mask
	value gjson.Result
	// isEmbedded is true if value is a string whose text has the field.
	isEmbedded bool
}

// appendNamesakes appends those in p.root, in one pass. It omits a namesake within another of its mask. All covered
// names count as one mask.
func (m *Masker) appendNamesakes(found []namesake, p *part) []namesake {
	if len(m.named) == 0 && len(m.covered.masks) == 0 {
		return found
	}
	ends := make([]int, len(m.masks)+1) // Of the last namesake of each mask.
	masks := make([]*mask, 0, 1)
	for l := range leavesOf(p.root) {
		if masks = masks[:0]; l.isName {
			masks = m.appendNamed(masks, l.Str)
		} else {
			for _, name := range p.findEmbeddedNames(l.Str) {
				masks = m.appendNamed(masks, name)
			}
		}
		for _, k := range masks {
			if l.Index < ends[k.index] {
				continue
			}
			value := l.Result
			if l.isName {
				value = valueOf(p.root, l)
			}
			found, ends[k.index] = append(found, namesake{k, value, !l.isName}), value.Index+len(value.Raw)
		}
	}
	return found
}

// valueOf returns the value that follows a name in root, which must be valid.
func valueOf(root gjson.Result, name leaf) gjson.Result {
	rest := strings.TrimLeft(root.Raw[name.Index-root.Index+len(name.Raw):], ": \t\r\n")
	value := gjson.Parse(rest)
	if value.Type == gjson.JSON { // Parse has taken all of rest.
		raw, _ := jsontext.NewDecoder(strings.NewReader(rest)).ReadValue()
		value.Raw = rest[:len(raw)]
	}
	value.Index = root.Index + len(root.Raw) - len(rest)
	return value
}

// checkNamesakes exposes those of m.found that stay readable. It returns an error for one that a bare name cannot mask.
func (m *Masker) checkNamesakes(p *part) (err error) {
	// A mask such as tags[0] or customer.* says which members of its own field it selects.
	var isOwnField map[int]bool
	for _, k := range p.masks {
		if len(k.field) < len(k.path) {
			if isOwnField == nil {
				isOwnField = map[int]bool{}
			}
			k.field.Visit(p.root, func(field gjson.Result) { isOwnField[field.Index] = true })
		}
	}
	checked := 0
	for _, n := range m.found {
		isSelected := n.mask.isBare || isOwnField[n.value.Index]
		if isSelected && !n.isEmbedded || p.isCovered(n.value) {
			continue
		}
		switch path := p.maskFor(n.value.Index); {
		case n.mask.isBare:
			err = fmt.Errorf("it has %s within a string; add the mask %s", n.mask.text, path)
		case n.isEmbedded:
			m.expose(Exposure{Mask: n.mask.text, Path: path, Remedy: path})
		default:
			m.expose(Exposure{Mask: n.mask.text, Path: path, Remedy: n.mask.bareText})
		}
		const maxChecked = 10 * MaxExposures // Each path scans the part again.
		if checked++; checked == maxChecked {
			break
		}
	}
	return err
}

// isCovered reports whether all values within field are masked, kept or empty. If it has only names, these count.
func (p *part) isCovered(field gjson.Result) bool {
	hasValue, hasClearName := false, false
	for l := range leavesOf(field) {
		isClear := l.text() != "" && !p.isMasked(l) && !p.isKept(l)
		if isClear && !l.isName {
			return false
		}
		hasValue, hasClearName = hasValue || !l.isName, hasClearName || isClear
	}
	return hasValue || !hasClearName
}
