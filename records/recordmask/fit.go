package recordmask

import (
	"encoding/json/jsontext"
	"errors"
	"hash/maphash"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidwall/gjson"

	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/lib/timelayout"
)

// This file fits pseudonyms to the limits of their fields.
//
// A value can be in a limited field, and also in a key, a header or another topic. It still needs one pseudonym, so the
// pseudonym of a text satisfies all limits of the run that the text satisfies, whichever field has it.

const (
	// maxCandidates limits the pseudonyms that are tried for a value.
	maxCandidates = 200
	// maxLimits limits the different lengths and patterns that apply to all text. Others apply only to their field.
	maxLimits = 64
)

var errNoDistinctPseudonym = errors.New("its schema allows no pseudonym that keeps it apart from other values")

// limits holds the state of fitting, which a Masker and its workers share.
//
// Invariant: shapes does not change once ApplyAll has been called, or a key would get two pseudonyms.
type limits struct {
	shapes   []*schemaformat.Shape // The limited text that Inspect has met.
	hasAny   atomic.Bool           // A mask has met limited text, even if Inspect has not.
	isFrozen bool

	seed maphash.Seed
	mu   sync.Mutex
	// owners maps the hash of a short pseudonym to that of its original. By chance, two originals would share it.
	owners map[uint64]uint64
}

func newLimits() *limits { return &limits{seed: maphash.MakeSeed(), owners: map[uint64]uint64{}} }

// claim reports whether a pseudonym belongs to original, which it does from now on if it was free.
func (l *limits) claim(pseudonym, original string) bool {
	key, owner := maphash.String(l.seed, pseudonym), maphash.String(l.seed, original)
	l.mu.Lock()
	defer l.mu.Unlock()
	if earlier, isTaken := l.owners[key]; isTaken {
		return earlier == owner
	}
	l.owners[key] = owner
	return true
}

// isLimitedText reports whether the length or the pattern of s can rule out the usual pseudonym of a text.
func isLimitedText(s *schemaformat.Shape) bool {
	isText := s != nil && (s.Kind == schemaformat.StringKind || s.Kind == schemaformat.AnyKind)
	return isText && (s.Pattern != "" || s.Max < float64(maxUsualLength) || s.Min > tokenLength)
}

// learnLimits notes the limited text among the leaves of p, and describes a pattern with few matches as an enum.
func (m *Masker) learnLimits(p *part) {
	l := m.limits
	for _, leaf := range p.leaves {
		d := p.described[leaf.Index]
		if leaf.Type != gjson.String || d.symbols != nil || !isLimitedText(d.shape) {
			continue
		}
		if symbols := m.findSymbols(d.shape); indexOfSymbol(symbols, leaf.Result) >= 0 {
			d.symbols = symbols
			p.described[leaf.Index] = d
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

// findSymbols returns the matches of a pattern such as ^(male|female)$, or nil if it has many. Pseudonyms that differ
// from their originals would only swap two of them.
func (m *Masker) findSymbols(s *schemaformat.Shape) []string {
	const draws, maxSymbols = 100, 8
	symbols, isKnown := m.symbols[s]
	if isKnown || s.Pattern == "" {
		return symbols
	}
	random := newRandom([32]byte{})
	for i := 0; i < draws && len(symbols) <= maxSymbols; i++ {
		text, ok := s.RandomText(random, random.Word)
		if symbol := string(quote(nil, text)); ok && !slices.Contains(symbols, symbol) {
			symbols = append(symbols, symbol)
		}
	}
	if len(symbols) > maxSymbols {
		symbols = nil
	}
	m.symbols[s] = symbols
	return symbols
}

// newRandom returns a source of values that depend only on seed.
func newRandom(seed [32]byte) schemaformat.Random {
	random := rand.New(rand.NewChaCha8(seed)) //nolint:gosec // ChaCha8 is cryptographically strong.
	word := func() string {
		letters := make([]byte, tokenLength)
		for i := range letters {
			letters[i] = byte('a' + random.IntN(26))
		}
		return string(letters)
	}
	start := time.Date(1980, time.January, 1, 0, 0, 0, 0, time.UTC)
	return schemaformat.Random{Rand: random, Start: start, End: start.Add(era), Word: word, Mailbox: word}
}

func quote(dst []byte, text string) []byte {
	dst, _ = jsontext.AppendQuote(dst, text) // It replaces what is not Unicode.
	return dst
}

// appendPseudonym appends the JSON that replaces a leaf.
func (m *Masker) appendPseudonym(dst []byte, l leaf, d description, isKey bool) (_ []byte, err error) {
	// Compaction would drop one of two keys with the same pseudonym, and a map or a set one of two entries.
	mustDiffer, isDistinct := isKey || d.isDistinct, true
	if l.IsBool() && d.symbols == nil {
		d.symbols = []string{"false", "true"}
	}
	var text string
	switch i := indexOfSymbol(d.symbols, l.Result); {
	case i >= 0 || d.symbols != nil && !mustDiffer:
		return append(dst, m.pseudonyms.symbol(d.symbols, i, mustDiffer)...), nil
	case l.Type == gjson.Number:
		text, isDistinct = m.fitNumber(l.Raw, d.shape)
		dst = append(dst, text...)
	default:
		text, isDistinct = m.fitText(l.Str, d.shape)
		dst = quote(dst, text)
	}
	if mustDiffer && !isDistinct {
		return nil, errNoDistinctPseudonym
	}
	return dst, nil
}

// fitNumber returns the pseudonym of a JSON number. isDistinct is false if another number may have the same one.
func (m *Masker) fitNumber(original string, s *schemaformat.Shape) (pseudonym string, isDistinct bool) {
	if s != nil && s.Time.Unit != 0 {
		count := timelayout.Layout{Kind: s.Time.Kind, Unit: s.Time.Unit}
		if t, ok := count.Parse(original); ok {
			pseudonym = m.pseudonyms.time(t, count)
		}
	} else {
		pseudonym = m.pseudonyms.number(original, s)
	}
	if pseudonym != "" && (s == nil || s.Accepts([]byte(pseudonym))) {
		return pseudonym, true
	}
	if s == nil { // The exponent is absurd.
		return "0", false
	}
	random := newRandom([32]byte(m.pseudonyms.bytes(original, 32)))
	for range maxCandidates {
		if pseudonym = s.RandomNumber(random, 0, 100, 2); pseudonym != original && s.Accepts([]byte(pseudonym)) {
			break
		}
	}
	return pseudonym, false
}

// fitText returns the pseudonym of a text. isDistinct is false if another text may have the same one.
func (m *Masker) fitText(original string, s *schemaformat.Shape) (pseudonym string, isDistinct bool) {
	if original == "" {
		return "", true
	}
	if s != nil && s.Kind == schemaformat.IntegerKind { // The key of a map.
		return m.fitNumber(original, s)
	}
	usual, isHashed := m.pseudonyms.text(original, s)
	pseudonym, isDistinct = usual, true
	if len(m.limits.shapes) > 0 {
		shared := slices.DeleteFunc(slices.Clone(m.limits.shapes), func(s *schemaformat.Shape) bool {
			return !s.AcceptsText(original)
		})
		if fitted, ok := m.search(original, usual, isHashed, shared); ok {
			pseudonym = fitted
		} else if !isHashed {
			isDistinct = false
		}
	}
	isText := s != nil && (s.Kind == schemaformat.StringKind || s.Kind == schemaformat.AnyKind)
	needsClaim := !isHashed && pseudonym == usual && isLimitedText(s)
	if !isText || !needsClaim && s.AcceptsText(pseudonym) {
		return pseudonym, isDistinct
	}
	return m.search(original, usual, isHashed, []*schemaformat.Shape{s})
}

// search returns the first candidate that all shapes accept and that no other original has. The first is usual, which
// needs no claim if it is a long hash. If search finds none, it returns false and the closest candidate.
func (m *Masker) search(
	original, usual string, isHashed bool, shapes []*schemaformat.Shape,
) (closest string, ok bool) {
	fits := func(text string) bool {
		return text != original && text != "" &&
			!slices.ContainsFunc(shapes, func(s *schemaformat.Shape) bool { return !s.AcceptsText(text) })
	}
	if fits(usual) && (isHashed || m.limits.claim(usual, original)) {
		return usual, true
	}
	random := newRandom([32]byte(m.pseudonyms.bytes("fit "+original, 32)))
	format, drawn := schemaformat.FormatOf(original), 0
	plain := func() string {
		const maxAddresses = 8 // A short field can have room only for the part that all addresses share.
		isAddress := format == schemaformat.EmailFormat || format == schemaformat.URIFormat
		if drawn++; isAddress && drawn <= maxAddresses {
			return random.Text(format)
		}
		return random.Word()
	}
	closest, candidate := usual, usual
	for i := range maxCandidates {
		isValid := true
		if len(shapes) == 0 {
			candidate, _ = m.pseudonyms.text(candidate, nil)
		} else if candidate, isValid = shapes[i%len(shapes)].RandomText(random, plain); !isValid && i >= len(shapes) {
			break // The pattern cannot be followed.
		}
		if !isValid || !fits(candidate) {
			continue
		}
		if closest = candidate; m.limits.claim(candidate, original) {
			return candidate, true
		}
	}
	return closest, false
}
