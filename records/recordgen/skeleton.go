package recordgen

import (
	"encoding/json/jsontext"
	"errors"
	"math"
	"slices"
	"strconv"
	"time"
	"uuid"

	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/lib/timelayout"
)

// Skeleton returns a record of at most maxBytes for a user to fill in. It has the defaults of the schema or zero
// values, one item in each collection, and no recursion. A part for which the schema rejects that is generated. The
// record is valid, unless a string has a pattern that cannot be followed.
func Skeleton(schema *schemaformat.Schema, message string, maxBytes int) ([]byte, error) {
	shape, err := schema.Shape(message)
	if err != nil {
		return nil, err
	}
	g := New(shape, func(json []byte) ([]byte, error) { return schema.Encode(json, message) }, new(int64(1)))
	b := g.newBuilder(1)
	b.checksParts = true
	if !b.appendSkeleton(shape, nil) || len(b.out) > maxBytes {
		return nil, errTooLarge
	}
	payload, err := g.encode(b.out)
	if err != nil && b.hasPlaceholder || errors.Is(err, schemaformat.ErrWriteRule) {
		return b.out, nil
	}
	if err != nil {
		if _, payload, err = g.Generate(1); err != nil {
			return nil, err
		}
	}
	return schema.Decode(payload, maxBytes) // It adds the defaults of Avro.
}

// appendSkeleton returns false, and appends nothing, if s has no value without recursion and within the limits.
func (b *builder) appendSkeleton(s *schemaformat.Shape, enclosing []*schemaformat.Shape) bool {
	start := len(b.out)
	isPossible := len(enclosing) <= maxDepth && s.Min <= maxBytes || s.Kind < schemaformat.StringKind
	if b.checks++; !isPossible || b.checks > maxChecks || start > maxBytes || slices.Contains(enclosing, s) {
		return false
	}
	if s.Default != "" && s.Accepts([]byte(s.Default)) {
		b.out = append(b.out, s.Default...)
		return true
	}
	if !b.appendZero(s, append(enclosing, s)) {
		b.out = b.out[:start]
		return false
	}
	if zero := b.out[start:]; !s.Accepts(zero) {
		// If no generated value is valid either, the zero value still shows the structure.
		zero = slices.Clone(zero)
		b.out, b.isTooLarge = b.out[:start], false
		if !b.appendValue(s, fieldName{}, len(enclosing)) || b.isTooLarge {
			b.out = append(b.out[:start], zero...)
		}
	}
	return true
}

func (b *builder) appendZero(s *schemaformat.Shape, enclosing []*schemaformat.Shape) bool {
	switch s.Kind { //nolint:exhaustive // The others have a constant.
	case schemaformat.StringKind:
		b.out, _ = jsontext.AppendQuote(b.out, b.zeroText(s)) // It replaces what is not Unicode.
	case schemaformat.IntegerKind, schemaformat.NumberKind:
		low, high, step := s.Grid(0)
		nearest := min(max(0, math.Ceil(low/step)), math.Floor(high/step)) * step
		if math.IsNaN(nearest) || math.IsInf(nearest, 0) || nearest == 0 { // Zero can be negative.
			nearest = 0
		}
		b.out = strconv.AppendFloat(b.out, nearest, 'f', 0, 64)
	case schemaformat.EnumKind:
		if len(s.Values) == 0 {
			return false
		}
		b.out = append(b.out, s.Values[0]...)
	case schemaformat.ArrayKind:
		b.out = append(b.out, '[')
		if b.hasRoom() {
			b.appendSkeleton(s.Items, enclosing)
		}
		b.out = append(b.out, ']')
	case schemaformat.MapKind, schemaformat.ObjectKind:
		return b.appendSkeletonObject(s, enclosing)
	case schemaformat.UnionKind: // Null comes last, because it shows nothing of the schema.
		isNullable := slices.ContainsFunc(s.Choices, isNull)
		return slices.ContainsFunc(s.Choices, func(c schemaformat.ShapeChoice) bool {
			return !isNull(c) && (b.hasRoom() || !isNullable) && b.appendSkeletonChoice(c, enclosing)
		}) || isNullable && b.appendZero(schemaformat.NewShape(schemaformat.NullKind), nil)
	default:
		b.out = append(b.out, zeros[s.Kind]...)
	}
	return true
}

//nolint:gochecknoglobals // constant table
var zeros = [...]string{
	schemaformat.AnyKind: "{}", schemaformat.NullKind: "null", schemaformat.BoolKind: "false",
	schemaformat.IntegerKind: "0",
}

// hasRoom reports whether a skeleton gets further optional parts.
func (b *builder) hasRoom() bool { return b.checks < maxChecks/4 && len(b.out) < maxBytes/4 }

func (b *builder) zeroText(s *schemaformat.Shape) string {
	switch {
	case s.Time.Kind != timelayout.None:
		return s.Time.Format(time.Unix(0, 0).UTC())
	case s.Format == schemaformat.UUIDFormat:
		return uuid.Nil().String()
	case s.Format != schemaformat.EmailFormat && s.Format != schemaformat.URIFormat && s.AcceptsText(""):
		return ""
	}
	text, ok := s.RandomText(b.Random, func() string { return "" })
	b.hasPlaceholder = b.hasPlaceholder || !ok && s.Pattern != ""
	return text
}

func (b *builder) appendSkeletonChoice(c schemaformat.ShapeChoice, enclosing []*schemaformat.Shape) bool {
	if c.Tag == "" {
		return b.appendSkeleton(c.Shape, enclosing)
	}
	wrapper := schemaformat.NewShape(schemaformat.ObjectKind)
	wrapper.Fields = []schemaformat.ShapeField{{Name: c.Tag, Shape: c.Shape}}
	return b.appendSkeleton(wrapper, enclosing)
}

// appendSkeletonObject sets the first possible field of each oneof.
func (b *builder) appendSkeletonObject(s *schemaformat.Shape, enclosing []*schemaformat.Shape) bool {
	fields := s.Fields
	if s.Kind == schemaformat.MapKind && s.Items.Kind != schemaformat.AnyKind {
		key := "key"
		if s.Keys.Kind < schemaformat.StringKind {
			key = zeros[s.Keys.Kind]
		}
		fields = []schemaformat.ShapeField{{Name: key, Shape: s.Items, IsOptional: true}}
	}
	isSet := map[string]bool{}
	b.out = append(b.out, '{')
	for _, f := range fields {
		if f.HasDefault || isSet[f.Oneof] || f.IsOptional && !b.hasRoom() {
			continue
		}
		end := len(b.out)
		b.appendName(f.Name)
		if b.appendSkeleton(f.Shape, enclosing) {
			isSet[f.Oneof] = f.Oneof != ""
		} else if b.out = b.out[:end]; !f.IsOptional {
			return false
		}
	}
	b.out = append(b.out, '}')
	return true
}
