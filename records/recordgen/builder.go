package recordgen

import (
	"cmp"
	"encoding/json/jsontext"
	"slices"
	"strconv"

	"minikafka/internal/lib/schemaformat"
)

const (
	// Beyond fullDepth or fullBytes, a record has only the parts that are required.
	fullDepth, fullBytes = 6, 4 << 10
	maxDepth, maxBytes   = 64, 1 << 20
	// maxRepeats limits the consecutive failures to find a further item, key or matching text.
	maxRepeats = 100
)

// builder appends one record.
type builder struct {
	schemaformat.Random
	out    []byte
	number int
	// pressure is 0 in the first attempt. Each failure of the record or of an enclosing part raises it, which makes
	// optional parts rarer.
	pressure int
	// checksParts is true once the schema has rejected a record. Each part is then repeated until it is valid, because
	// a record with several difficult parts is hardly ever valid by chance.
	checksParts bool
	checks      int
	isTooLarge  bool
	// mismatches counts the consecutive failures to find a text for a shape, each of which costs many tries.
	mismatches map[*schemaformat.Shape]int
	// hasPlaceholder is true if a string of a skeleton does not match its pattern.
	hasPlaceholder bool
}

// wantsOptional decides whether to add a part that the schema does not require.
func (b *builder) wantsOptional(depth int) bool {
	return depth < fullDepth && len(b.out) < fullBytes && b.IntN(10+b.pressure/4) < 9
}

// appendValue appends a value, and returns false if it knows that the value is invalid.
func (b *builder) appendValue(s *schemaformat.Shape, name fieldName, depth int) bool {
	const maxTries, pressurePerTry = 16, 10
	start, pressure := len(b.out), b.pressure
	defer func() { b.pressure = pressure }()
	for try := range maxTries {
		if b.isTooLarge = b.isTooLarge || depth > maxDepth || len(b.out) > maxBytes; b.isTooLarge {
			return false
		}
		b.out, b.pressure = b.out[:start], pressure+try*pressurePerTry
		variant := s
		for i := 0; i < try%4 && len(variant.Cases) > 0; i++ {
			variant = pick(b, variant.Cases)
		}
		b.appendUnchecked(variant, name, depth, try)
		if !b.checksParts || s.Check == nil {
			return true
		}
		if b.checks += 1 + (len(b.out)-start)/256; b.checks > maxChecks || s.Accepts(b.out[start:]) {
			return true
		}
	}
	return false
}

func (b *builder) appendUnchecked(s *schemaformat.Shape, name fieldName, depth, try int) {
	switch s.Kind {
	case schemaformat.NullKind:
		b.out = append(b.out, "null"...)
	case schemaformat.BoolKind:
		b.out = strconv.AppendBool(b.out, b.IntN(2) == 0)
	case schemaformat.IntegerKind, schemaformat.NumberKind:
		b.out = append(b.out, b.numberFor(s, name, depth)...)
	case schemaformat.AnyKind, schemaformat.StringKind:
		if s.Kind == schemaformat.AnyKind && try%2 == 1 { // A negation may rule out text.
			b.out = append(b.out, pick(b, []string{"1", "0.5", "true", "null", "{}", "[]"})...)
			return
		}
		b.out, _ = jsontext.AppendQuote(b.out, b.findText(s, name, depth)) // It replaces what is not Unicode.
	case schemaformat.EnumKind:
		b.out = append(b.out, cmp.Or(pick(b, withoutUnspecified(s.Values)), "null")...) // It may have no symbol.
	case schemaformat.ArrayKind:
		b.appendArray(s, name, depth)
	case schemaformat.MapKind, schemaformat.ObjectKind:
		b.appendObject(s, name, depth)
	case schemaformat.UnionKind:
		b.appendChoice(s, name, depth)
	}
}

// findText returns a string for s, which is invalid if it finds no other.
func (b *builder) findText(s *schemaformat.Shape, name fieldName, depth int) string {
	if b.mismatches[s] == maxRepeats {
		return ""
	}
	text, ok := s.RandomText(b.Random, func() string { return b.textFor(s, name, depth) })
	if ok {
		delete(b.mismatches, s)
	} else {
		b.mismatches[s]++
	}
	return text
}

// pick returns one of options, or the zero value if there is none.
func pick[T any](b *builder, options []T) (option T) {
	if len(options) == 0 {
		return option
	}
	return options[b.IntN(len(options))]
}

func (b *builder) separate() {
	if last := b.out[len(b.out)-1]; last != '[' && last != '{' {
		b.out = append(b.out, ',')
	}
}

func (b *builder) appendName(name string) {
	b.separate()
	b.out, _ = jsontext.AppendQuote(b.out, name) // It replaces what is not Unicode.
	b.out = append(b.out, ':')
}

// count returns the number of items of an array or a map.
func (b *builder) count(s *schemaformat.Shape, depth int) int {
	count := 0.0
	switch {
	case len(s.Fields) > 0 && b.pressure == 0: // A tuple.
		count = float64(len(s.Fields))
	case b.wantsOptional(depth) || depth < 2 && b.pressure == 0:
		count = float64(max(len(s.Fields), 1+b.IntN(3)) - b.IntN(2)*min(len(s.Fields), 2))
	}
	return int(min(max(count, s.Min), s.Max, maxBytes))
}

func (b *builder) appendArray(s *schemaformat.Shape, name fieldName, depth int) {
	b.out = append(b.out, '[')
	var seen map[string]bool
	if s.IsUnique {
		seen = map[string]bool{}
	}
	for i, count, repeats := 0, b.count(s, depth), 0; i < count && repeats < maxRepeats && !b.isTooLarge; {
		item := s.Items
		if i < len(s.Fields) {
			item = s.Fields[i].Shape
		}
		end := len(b.out)
		b.separate()
		start := len(b.out)
		isValid := b.appendValue(item, name, depth+1)
		switch {
		case !isValid:
			b.out, count = b.out[:end], i
		case seen[string(b.out[start:])]:
			b.out, repeats = b.out[:end], repeats+1
		case s.IsUnique:
			seen[string(b.out[start:])], repeats = true, 0
			fallthrough
		default:
			i++
		}
	}
	b.out = append(b.out, ']')
}

// chooseOneofs returns the index of the field that is set in each oneof.
func (b *builder) chooseOneofs(s *schemaformat.Shape) map[string]int {
	// Each field replaces the earlier choice with a probability that makes all equally likely.
	chosen, counts := map[string]int{}, map[string]int{}
	for i, f := range s.Fields {
		if f.Oneof != "" {
			if counts[f.Oneof]++; b.IntN(counts[f.Oneof]) == 0 {
				chosen[f.Oneof] = i
			}
		}
	}
	return chosen
}

func (b *builder) appendObject(s *schemaformat.Shape, name fieldName, depth int) {
	chosen, members := b.chooseOneofs(s), 0
	b.out = append(b.out, '{')
	for i, f := range s.Fields {
		// An omitted scalar would mostly show as an implausible zero, so it is left out only to satisfy the schema.
		isScalar := f.Shape.Kind < schemaformat.ArrayKind && len(b.out) < maxBytes/4
		isWanted := !f.IsOptional || (isScalar || depth == 0) && b.pressure < 2 || b.wantsOptional(depth)
		isChosen := f.Oneof == "" || chosen[f.Oneof] == i
		if isWanted && isChosen && b.appendMember(f.Name, f.Shape, parseName(f.Name, name), depth) {
			members++
		}
	}
	if s.Kind == schemaformat.MapKind {
		b.appendEntries(s, b.count(s, depth), name, depth)
	} else if s.IsOpen && s.Min > float64(members) {
		b.appendEntries(s, int(min(s.Min, maxBytes))-members, name, depth)
	}
	b.out = append(b.out, '}')
}

// appendMember appends a member of an object, unless it finds no valid value.
func (b *builder) appendMember(key string, s *schemaformat.Shape, name fieldName, depth int) bool {
	end := len(b.out)
	b.appendName(key)
	isValid := b.appendValue(s, name, depth+1)
	if !isValid {
		b.out = b.out[:end]
	}
	return isValid
}

// appendEntries appends at most count members whose names are not declared.
func (b *builder) appendEntries(s *schemaformat.Shape, count int, name fieldName, depth int) {
	seen := map[string]bool{}
	for repeats := 0; len(seen) < count && repeats < maxRepeats && !b.isTooLarge; repeats++ {
		start := len(b.out)
		isValid := b.appendValue(s.Keys, fieldName{}, depth+1)
		key, err := jsontext.AppendUnquote(nil, b.out[start:])
		if err != nil { // A number or a boolean.
			key = slices.Clone(b.out[start:])
		}
		if b.out = b.out[:start]; isValid && !seen[string(key)] {
			seen[string(key)] = true
			if b.appendMember(string(key), s.Items, name, depth) {
				repeats = 0
			}
		}
	}
}

func isNull(c schemaformat.ShapeChoice) bool { return c.Shape.Kind == schemaformat.NullKind }

func (b *builder) appendChoice(s *schemaformat.Shape, name fieldName, depth int) {
	choices := slices.DeleteFunc(slices.Clone(s.Choices), isNull)
	isKey := depth <= 1 && name.isID() // A record without it would have no key.
	mayBeNull := len(choices) < len(s.Choices) && !isKey
	if len(choices) == 0 || mayBeNull && !b.wantsOptional(depth) {
		b.out = append(b.out, "null"...)
		return
	}
	choice := pick(b, choices)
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
