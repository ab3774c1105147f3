// Package recordgen generates plausible JSON records for a schema, or like a sample.
package recordgen

import (
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"minikafka/internal/lib/schemaformat"
	"minikafka/records/recordwriter"
)

// Example is a sample for a user who has neither a schema nor a record.
const Example = `{"id":1,"customer":{"name":"Ada Lovelace","email":"ada@example.com","country":"GB"},` +
	`"items":[{"product":"tea","quantity":2,"price":4.50}],"status":"paid","createdAt":"2026-01-01T09:30:00Z"}`

const (
	// maxAttempts limits the values that are tried for a record. Later ones have fewer optional parts.
	maxAttempts = 200
	// Beyond fullDepth or fullBytes, a record has only the parts that are required.
	fullDepth, fullBytes = 6, 4 << 10
	maxDepth, maxBytes   = 64, 1 << 20
)

// Generator generates numbered records. It is safe for concurrent use.
type Generator struct {
	shape  *schemaformat.Shape
	encode recordwriter.Encoder
	seed   uint64
	// Times lie in the month before end.
	end time.Time
}

// New returns a Generator of values that have a shape and that encode, unless nil, accepts. With the same seed, it
// generates the same records. A nil seed is a random one, whose records have recent times.
func New(shape *schemaformat.Shape, encode recordwriter.Encoder, seed *int64) *Generator {
	if seed == nil {
		return &Generator{shape, encode, rand.Uint64(), time.Now()} //nolint:gosec // The records are no secret.
	}
	return &Generator{shape, encode, uint64(*seed), time.Date(2026, time.February, 1, 0, 0, 0, 0, time.UTC)}
}

// Generate returns the JSON of the record with a number, which counts from 1, and its encoding.
func (g *Generator) Generate(number int) (text, encoded []byte, err error) {
	// The factor gives consecutive numbers unrelated states.
	const spread = 0x9e3779b97f4a7c15
	random := rand.New(rand.NewPCG(g.seed*spread, uint64(number)*spread)) //nolint:gosec // It must be reproducible.
	for attempt := range maxAttempts {
		b := builder{Rand: random, end: g.end, number: number, attempt: attempt, out: make([]byte, 0, 256)}
		b.appendValue(g.shape, fieldName{}, 0)
		switch {
		case b.isTooLarge:
			err = errors.New("its required parts are too large or too deeply nested")
			if attempt >= maxAttempts/10 {
				return nil, nil, fmt.Errorf("failed to generate a record: %w", err)
			}
		case g.encode == nil:
			return b.out, b.out, nil
		default:
			if encoded, err = g.encode(b.out); err == nil {
				return b.out, encoded, nil
			}
			if errors.Is(err, schemaformat.ErrWriteRule) { // It rejects every record.
				return nil, nil, err
			}
		}
	}
	return nil, nil, fmt.Errorf("failed to generate a valid record in %d attempts; give a sample record too: %w",
		maxAttempts, err)
}

// builder appends one record.
type builder struct {
	*rand.Rand
	out             []byte
	end             time.Time
	number, attempt int
	steps           int // The parts of patterns that were followed.
	isTooLarge      bool
}

// wantsOptional decides whether to add a part that the schema does not require.
func (b *builder) wantsOptional(depth int) bool {
	return depth < fullDepth && len(b.out) < fullBytes && b.IntN(10+b.attempt/4) < 9
}

func (b *builder) appendValue(s *schemaformat.Shape, name fieldName, depth int) {
	if b.isTooLarge = b.isTooLarge || depth > maxDepth || len(b.out) > maxBytes; b.isTooLarge {
		return
	}
	switch s.Kind {
	case schemaformat.NullKind:
		b.out = append(b.out, "null"...)
	case schemaformat.BoolKind:
		b.out = strconv.AppendBool(b.out, b.IntN(2) == 0)
	case schemaformat.IntegerKind, schemaformat.NumberKind:
		b.appendNumber(s, name, depth)
	case schemaformat.StringKind, schemaformat.AnyKind:
		b.appendString(b.text(s, name, depth))
	case schemaformat.EnumKind:
		b.out = append(b.out, b.pick(withoutUnspecified(s.Values))...)
	case schemaformat.ArrayKind:
		b.appendArray(s, name, depth)
	case schemaformat.MapKind:
		b.appendMap(s, name, depth)
	case schemaformat.ObjectKind:
		b.appendObject(s, name, depth)
	case schemaformat.UnionKind:
		b.appendChoice(s, name, depth)
	}
}

func (b *builder) pick(options []string) string {
	if len(options) == 0 {
		return ""
	}
	return options[b.IntN(len(options))]
}

func (b *builder) appendString(text string) {
	b.out, _ = jsontext.AppendQuote(b.out, text) // It replaces what is not Unicode.
}

func (b *builder) separate() {
	if last := b.out[len(b.out)-1]; last != '[' && last != '{' {
		b.out = append(b.out, ',')
	}
}

func (b *builder) appendName(name string) {
	b.separate()
	b.appendString(name)
	b.out = append(b.out, ':')
}

// count returns the number of items of an array or a map.
func (b *builder) count(s *schemaformat.Shape, depth int) int {
	count := 0.0
	if b.wantsOptional(depth) || depth < 2 && b.attempt == 0 {
		count = float64(1 + b.IntN(3))
	}
	return int(min(max(count, s.Min), s.Max, maxBytes))
}

func (b *builder) appendArray(s *schemaformat.Shape, name fieldName, depth int) {
	b.out = append(b.out, '[')
	count := b.count(s, depth)
	if len(s.Fields) > 0 {
		count = int(min(max(float64(len(s.Fields)), s.Min), s.Max, maxBytes))
	}
	for i := 0; i < count && !b.isTooLarge; i++ {
		item := s.Items
		if i < len(s.Fields) {
			item = s.Fields[i].Shape
		}
		b.separate()
		b.appendValue(item, name, depth+1)
	}
	b.out = append(b.out, ']')
}

func (b *builder) appendMap(s *schemaformat.Shape, name fieldName, depth int) {
	b.out = append(b.out, '{')
	var keys []string
	for range b.count(s, depth) {
		key := b.noun()
		if s.Keys.Kind == schemaformat.BoolKind {
			key = strconv.FormatBool(b.IntN(2) == 0)
		}
		if s.Keys.Kind == schemaformat.IntegerKind {
			key = strconv.Itoa(b.IntN(1000))
		}
		if !slices.Contains(keys, key) {
			keys = append(keys, key)
			b.appendName(key)
			b.appendValue(s.Items, name, depth+1)
		}
	}
	b.out = append(b.out, '}')
}

func (b *builder) appendObject(s *schemaformat.Shape, name fieldName, depth int) {
	// Each field of a oneof replaces the earlier choice with a probability that makes all equally likely.
	chosen, counts := map[string]int{}, map[string]int{}
	for i, f := range s.Fields {
		if f.Oneof != "" {
			if counts[f.Oneof]++; b.IntN(counts[f.Oneof]) == 0 {
				chosen[f.Oneof] = i
			}
		}
	}
	b.out = append(b.out, '{')
	for i, f := range s.Fields {
		// An omitted scalar would mostly show as an implausible zero, so it is left out only to satisfy the schema.
		isScalar := f.Shape.Kind < schemaformat.ArrayKind && b.attempt == 0 && len(b.out) < maxBytes/4
		isWanted := !f.IsOptional || isScalar || depth == 0 && b.attempt == 0 || b.wantsOptional(depth)
		if isWanted && (f.Oneof == "" || chosen[f.Oneof] == i) {
			b.appendName(f.Name)
			b.appendValue(f.Shape, parseName(f.Name, name), depth+1)
		}
	}
	b.out = append(b.out, '}')
}

func (b *builder) appendChoice(s *schemaformat.Shape, name fieldName, depth int) {
	isNull := func(c schemaformat.ShapeChoice) bool { return c.Shape.Kind == schemaformat.NullKind }
	choices := slices.DeleteFunc(slices.Clone(s.Choices), isNull)
	isKey := depth <= 1 && name.isID() // A record without it would have no key.
	mayBeNull := len(choices) < len(s.Choices) && !isKey
	if len(choices) == 0 || mayBeNull && !b.wantsOptional(depth) {
		b.out = append(b.out, "null"...)
		return
	}
	choice := choices[b.IntN(len(choices))]
	if choice.Tag != "" {
		b.out = append(b.out, '{')
		b.appendName(choice.Tag)
		defer func() { b.out = append(b.out, '}') }()
	}
	if choice.Shape.Kind == schemaformat.UnionKind { // Unions can form a cycle.
		depth++
	}
	b.appendValue(choice.Shape, name, depth)
}

// appendNumber appends a multiple of a step, in the range that the name suggests if the schema allows that.
func (b *builder) appendNumber(s *schemaformat.Shape, name fieldName, depth int) {
	low, high, step := b.numberRange(s, name, depth)
	isMultiple := step >= s.Step && math.Abs(math.Remainder(step, s.Step)) < s.Step/1e6
	if s.Step > 0 && (!isMultiple || s.Values != nil) { // A sample shows its decimal places.
		step = s.Step
	}
	if s.Kind == schemaformat.IntegerKind {
		step = max(1, math.Round(step))
	}
	width := max(high-low, step)
	switch {
	case high < s.Min, high == s.Min && b.attempt > 0: // The bound can be exclusive.
		low, high = s.Min, s.Min+max(width, 2*step)
	case low > s.Max, low == s.Max && b.attempt > 0:
		low, high = s.Max-max(width, 2*step), s.Max
	}
	low, high = max(low, s.Min), min(high, s.Max)
	if s.Step > 0 && s.Kind == schemaformat.NumberKind && high-low < step {
		step = s.Step
	}
	if s.Step == 0 && s.Kind == schemaformat.NumberKind && high > low {
		step = min(step, math.Pow10(int(math.Floor(math.Log10(high-low)))-1))
	}
	first, last := math.Ceil(low/step), math.Floor(high/step)
	value := (first + math.Floor(b.Float64()*(last-first+1))) * step
	if math.IsInf(value, 0) || math.IsNaN(value) || value == 0 { // Zero can be negative.
		value = 0
	}
	b.out = strconv.AppendFloat(b.out, value, 'f', decimalPlaces(strconv.FormatFloat(step, 'f', -1, 64)), 64)
}
