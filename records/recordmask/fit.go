package recordmask

import (
	"encoding/json/jsontext"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/tidwall/gjson"

	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/lib/timelayout"
)

// This file fits pseudonyms to the limits of their fields.
//
// A value can be in a limited field, and also in a key, a header or another topic. It still needs one pseudonym, so the
// pseudonym of a text satisfies all limits of the run that the text satisfies, whichever field has it.

// maxCandidates limits the pseudonyms that are tried for a value.
const maxCandidates = 200

var errNoDistinctPseudonym = errors.New("its schema allows no pseudonym that keeps it apart from other values")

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
	mustDiffer := isKey || d.isDistinct
	if l.IsBool() && d.symbols == nil {
		d.symbols = []string{"false", "true"}
	}
	var text string
	var isDistinct bool
	switch i := indexOfSymbol(d.symbols, l.Result); {
	case i >= 0 || d.symbols != nil && !mustDiffer:
		return append(dst, m.pseudonyms.symbol(d.symbols, i, mustDiffer)...), nil
	case l.Type == gjson.Number:
		text, isDistinct = m.fitNumber(l.Raw, d.shape)
		dst = append(dst, text...)
	default:
		text, isDistinct = m.fitText(l.Str, d.shape, isKey)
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
func (m *Masker) fitText(original string, s *schemaformat.Shape, isKey bool) (pseudonym string, isDistinct bool) {
	if original == "" {
		return "", true
	}
	if s != nil && s.Kind == schemaformat.IntegerKind { // The key of a map.
		return m.fitNumber(original, s)
	}
	usual, isHashed := m.pseudonyms.text(original, s)
	pseudonym, isDistinct = usual, true
	// A time has several spellings and zones, which are different keys but have the same usual pseudonym.
	if len(m.limits.shapes) > 0 || isKey && !isHashed && isTime(original) {
		shared := slices.DeleteFunc(slices.Clone(m.limits.shapes), func(s *schemaformat.Shape) bool {
			return !s.AcceptsText(original)
		})
		if fitted, ok := m.search(original, usual, isHashed, shared); ok {
			pseudonym = fitted
		} else if !isHashed {
			isDistinct = false
		}
	}
	needsClaim := !isHashed && pseudonym == usual && isLimitedText(s)
	if !isText(s) || !needsClaim && s.AcceptsText(pseudonym) {
		return pseudonym, isDistinct
	}
	return m.search(original, usual, isHashed, []*schemaformat.Shape{s})
}

func isTime(text string) bool {
	_, _, ok := timelayout.Detect(text)
	return ok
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
