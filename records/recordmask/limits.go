package recordmask

import (
	"errors"
	"hash/maphash"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/tidwall/gjson"

	"minikafka/admin/schema"
	"minikafka/internal/lib/schemaformat"
)

// This file learns the limits of the masked fields, and notes which short pseudonyms are taken.

const (
	// maxLimits limits the different lengths and patterns that apply to all text. Others apply only to their field.
	maxLimits = 64
	// maxSymbols is the number of values up to which a pattern or a range counts as an enum.
	maxSymbols = 8
	// maxClaims limits limits.owners to about 400 MB.
	maxClaims = 10_000_000
)

var errTooManyClaims = errors.New("one run can keep at most 10 million short pseudonyms apart; " +
	"select fewer records or topics")

// limits holds the state of fitting, which a Masker and its workers share.
//
// Invariant: shapes does not change once ApplyAll has been called, or a key would get two pseudonyms.
type limits struct {
	shapes   []*schemaformat.Shape // The limited text that Inspect has met.
	hasAny   atomic.Bool           // The records can have limited text, even if Inspect has not met it.
	isFrozen bool
	// hasPositive is true if Inspect has met an integer whose minimum is 1, and hasZero if it has met a masked 0.
	hasPositive, hasZero bool

	seed maphash.Seed
	mu   sync.Mutex
	// owners maps the hash of a short pseudonym to that of its original. By chance, two originals would share it.
	owners    map[uint64]uint64
	maxOwners int
	isFull    atomic.Bool // A claim has not been recorded, so no further record can be masked.
}

func newLimits() *limits {
	return &limits{seed: maphash.MakeSeed(), owners: map[uint64]uint64{}, maxOwners: maxClaims}
}

// claim reports whether a pseudonym belongs to original, which it does from now on if it was free.
func (l *limits) claim(pseudonym, original string) bool {
	key, owner := maphash.String(l.seed, pseudonym), maphash.String(l.seed, original)
	l.mu.Lock()
	defer l.mu.Unlock()
	if earlier, isTaken := l.owners[key]; isTaken {
		return earlier == owner
	}
	if len(l.owners) < l.maxOwners {
		l.owners[key] = owner
	} else {
		l.isFull.Store(true)
	}
	return true
}

// freeze ends the learning. IDs often start at 1, and the one whose pseudonym is 0 in keys and in other fields would
// no longer join. So no integer becomes 0, unless a masked 0 needs the pseudonym that this takes instead.
func (m *Masker) freeze() {
	if l := m.limits; !l.isFrozen {
		l.isFrozen, m.pseudonyms.avoidsZero = true, l.hasPositive && !l.hasZero
	}
}

func isZero(l leaf) bool {
	return strings.HasPrefix(l.text(), "0") && strings.Trim(l.text(), "0.") == ""
}

func isText(s *schemaformat.Shape) bool {
	return s != nil && (s.Kind == schemaformat.StringKind || s.Kind == schemaformat.AnyKind)
}

// isLimitedText reports whether the length or the pattern of s can rule out the usual pseudonym of a text.
func isLimitedText(s *schemaformat.Shape) bool {
	return isText(s) && (s.Pattern != "" || s.Max < float64(maxUsualLength) || s.Min > tokenLength)
}

// learnLimits notes the limited text among the leaves of p, and describes a field with few values as an enum.
func (m *Masker) learnLimits(p *part) {
	l := m.limits
	// Any later record can be the first with a limit, in an optional field or in a new version of the schema.
	if p.hasFormat(schema.JSON) && !l.hasAny.Load() {
		l.hasAny.Store(true)
	}
	for _, leaf := range p.leaves {
		d := p.described[leaf.Index]
		if d.shape == nil || d.symbols != nil {
			continue
		}
		if symbols := m.findSymbols(d.shape); indexOfSymbol(symbols, leaf.Result) >= 0 {
			d.symbols = symbols
			p.described[leaf.Index] = d
			continue
		}
		if m.action == inspect && d.shape.Kind == schemaformat.IntegerKind && math.Ceil(d.shape.Min) == 1 {
			l.hasPositive = true
		}
		if leaf.Type != gjson.String || !isLimitedText(d.shape) {
			continue
		}
		isKnown := slices.ContainsFunc(l.shapes, func(s *schemaformat.Shape) bool {
			return s.Pattern == d.shape.Pattern && s.Min == d.shape.Min && s.Max == d.shape.Max
		})
		if isKnown || l.isFrozen || len(l.shapes) == maxLimits {
			continue
		}
		l.hasAny.Store(true)
		if m.action == inspect {
			l.shapes = append(l.shapes, d.shape)
			clear(l.owners)
		}
	}
}

// findSymbols returns the values of a pattern such as ^(male|female)$ or of a range such as 1 to 2, or nil if s has
// many. Pseudonyms that differ from their originals would only swap two of them.
func (m *Masker) findSymbols(s *schemaformat.Shape) []string {
	symbols, isKnown := m.symbols[s]
	switch {
	case isKnown:
		return symbols
	case s.Kind == schemaformat.IntegerKind, s.Kind == schemaformat.NumberKind && s.Step > 0:
		symbols = findNumbers(s)
	case s.Pattern != "":
		symbols = findMatches(s)
	}
	m.symbols[s] = symbols
	return symbols
}

func findNumbers(s *schemaformat.Shape) (symbols []string) {
	places := schemaformat.DecimalPlaces(strconv.FormatFloat(s.Step, 'f', -1, 64))
	low, high, step := s.Grid(places)
	first := math.Ceil(low / step)
	if count := math.Floor(high/step) - first + 1; count <= maxSymbols && max(-low, high) < 1<<53 {
		for i := 0.0; i < count; i++ {
			n := float64(int64((first+i)*step)) / math.Pow10(places) // The conversion turns -0 into 0.
			symbols = append(symbols, strconv.FormatFloat(n, 'f', -1, 64))
		}
	}
	return symbols
}

func findMatches(s *schemaformat.Shape) (symbols []string) {
	const draws = 100
	random := newRandom([32]byte{})
	for range draws {
		text, ok := s.RandomText(random, random.Word)
		if symbol := string(quote(nil, text)); !slices.Contains(symbols, symbol) {
			symbols = append(symbols, symbol)
		}
		if !ok || len(symbols) > maxSymbols {
			return nil
		}
	}
	return symbols
}
