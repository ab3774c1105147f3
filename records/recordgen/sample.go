package recordgen

import (
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/tidwall/gjson"

	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/lib/timelayout"
)

// MaxSampleBytes limits a sample.
const MaxSampleBytes = 256 << 10

// maxSamplePlaces limits the decimal places that a number takes from its sample.
const maxSamplePlaces = 12

// ShapeOf returns the shape of records like a sample. A scalar has the sample's value as the first of its Values.
func ShapeOf(sample []byte) (*schemaformat.Shape, error) {
	if len(sample) > MaxSampleBytes {
		return nil, fmt.Errorf("the sample is larger than %d KiB", MaxSampleBytes>>10)
	}
	if !jsontext.Value(sample).IsValid() {
		return nil, errors.New(`the sample must be one JSON value, such as {"id":1,"item":"tea"}`)
	}
	return shapeOf(gjson.ParseBytes(sample), 0), nil
}

func shapeOf(v gjson.Result, depth int) *schemaformat.Shape {
	s := schemaformat.NewShape(schemaformat.EnumKind)
	s.Values = []string{v.Raw}
	switch {
	case depth == maxDepth/2, v.Type == gjson.Number && strings.ContainsAny(v.Raw, "eE"): // It stays as it is.
	case v.IsBool():
		s.Kind = schemaformat.BoolKind
	case v.Type == gjson.String:
		s.Kind, s.Values = schemaformat.StringKind, []string{v.Str}
		describeText(s, v.Str)
	case v.Type == gjson.Number && strings.Contains(v.Raw, "."):
		s.Kind = schemaformat.NumberKind
	case v.Type == gjson.Number:
		s.Kind = schemaformat.IntegerKind
		if limit := float64(math.MaxInt64 - 1<<11); math.Abs(v.Num) <= limit { // The type may have no more bits.
			s.Min, s.Max = -limit, limit
		}
	case v.IsObject():
		s.Kind = schemaformat.ObjectKind
		for name, member := range v.ForEach {
			s.Fields = append(s.Fields, schemaformat.ShapeField{Name: name.Str, Shape: shapeOf(member, depth+1)})
		}
	case v.IsArray() && len(v.Array()) > 0:
		s.Kind, s.Items = schemaformat.ArrayKind, schemaformat.NewShape(schemaformat.UnionKind)
		for _, item := range v.Array() {
			s.Items.Choices = append(s.Items.Choices, schemaformat.ShapeChoice{Shape: shapeOf(item, depth+1)})
		}
	}
	return s
}

// describeText sets the layout or the format that a sample shows.
func describeText(s *schemaformat.Shape, sample string) {
	if layout, _, ok := timelayout.Detect(sample); ok {
		s.Time = layout
		return
	}
	// Eight digits are a date only with a likely year.
	compact := timelayout.Layout{Kind: timelayout.Date, Text: "20060102"}
	if t, ok := compact.Parse(sample); ok && t.Year() >= 1900 && t.Year() < 2100 {
		s.Time = compact
	}
	s.Format = schemaformat.FormatOf(sample)
}
