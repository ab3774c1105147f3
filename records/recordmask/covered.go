package recordmask

import (
	"strings"
	"sync/atomic"

	"github.com/tidwall/gjson"

	"minikafka/records/recordpath"
)

// This file learns the names of the fields that a mask covers without naming them, as after or after.* covers
// after.email. They are checked like the name of a path.

// These limits bound the memory. Only the keys of maps exceed them.
const maxCoveredNames, maxCoveredNameBytes = 100_000, 256

// coveredNames is shared by a Masker and its workers. Only Inspect changes masks.
type coveredNames struct {
	masks  map[string]*mask // By their normalized names. They select nothing.
	hasAny atomic.Bool      // A mask has covered a named field, even if Inspect has not seen it.
}

// CoveredNames returns the number of names that Inspect has learned. When it grows, Inspect can find more in the
// records that it has seen, including the last one.
func (m *Masker) CoveredNames() int { return len(m.covered.masks) }

// maskField adds the leaves of a field that k selects to p, except those that are kept.
func (m *Masker) maskField(p *part, k *mask, field gjson.Result) {
	before := len(p.leaves)
	for l := range leavesOf(field) {
		if p.kept != nil && p.isKeptFrom(k, field, l) {
			continue
		}
		if p.leaves = append(p.leaves, l); l.isName {
			m.cover(k, l.Str)
		}
	}
	hasData := len(p.leaves) > before
	k.hasData = k.hasData || hasData
	if endsInWildcard := len(k.field) < len(k.path); endsInWildcard && (hasData || field.Type == gjson.Null) {
		m.cover(k, nameOf(p.root, field))
	}
}

// cover notes that k covers a field of a name. Names that are data, such as IDs, are left to checkRepeats.
func (m *Masker) cover(k *mask, name string) {
	name = name[strings.LastIndexByte(name, '.')+1:]
	normalized := recordpath.NormalizeName(name)
	switch normalized {
	case "", "string", "bytes", "boolean", "int", "long", "float", "double": // Avro's JSON tags a union with these.
		return
	}
	if len(name) > maxCoveredNameBytes || isData(normalized) {
		return
	}
	if !m.covered.hasAny.Load() { // A store would slow the other workers.
		m.covered.hasAny.Store(true)
	}
	if m.action != inspect || len(m.covered.masks) == maxCoveredNames || m.covered.masks[normalized] != nil {
		return
	}
	name = strings.Clone(name) // It would retain the record.
	normalized = recordpath.NormalizeName(name)
	m.covered.masks[normalized] = &mask{text: k.text, index: len(m.masks), name: normalized, bareText: bareMask(name)}
}

// nameOf returns the name that precedes a value in root, which must be valid. It is empty if the value has none.
func nameOf(root, value gjson.Result) string {
	before, isMember := strings.CutSuffix(strings.TrimRight(root.Raw[:value.Index-root.Index], spaces), ":")
	if !isMember {
		return ""
	}
	before = strings.TrimRight(before, spaces)
	start := strings.LastIndexByte(before[:len(before)-1], '"')
	for before[start-1] == '\\' {
		start = strings.LastIndexByte(before[:start], '"')
	}
	return gjson.Parse(before[start:]).Str
}
