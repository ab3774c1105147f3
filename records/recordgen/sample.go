package recordgen

import (
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"regexp"
	"strings"
	"time"

	"github.com/tidwall/gjson"

	"minikafka/internal/lib/schemaformat"
)

// MaxSampleBytes limits a sample.
const MaxSampleBytes = 256 << 10

// ShapeOf returns the shape of records like a sample. A scalar has the sample's value as the first of its Values.
func ShapeOf(sample []byte) (*schemaformat.Shape, error) {
	if len(sample) > MaxSampleBytes {
		return nil, fmt.Errorf("the sample is larger than %d KiB", MaxSampleBytes>>10)
	}
	if !jsontext.Value(sample).IsValid() {
		return nil, errors.New(`the sample must be one JSON value, such as {"id":1,"item":"tea"}`)
	}
	uuid := regexp.MustCompile(`^[[:xdigit:]]{8}(-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}$`)
	return shapeOf(gjson.ParseBytes(sample), uuid, 0), nil
}

func shapeOf(v gjson.Result, uuid *regexp.Regexp, depth int) *schemaformat.Shape {
	s := schemaformat.NewShape(schemaformat.EnumKind)
	s.Values = []string{v.Raw}
	switch {
	case depth == maxDepth/2, v.Type == gjson.Number && strings.ContainsAny(v.Raw, "eE"): // It stays as it is.
	case v.IsBool():
		s.Kind = schemaformat.BoolKind
	case v.Type == gjson.String:
		s.Kind, s.Values, s.Format = schemaformat.StringKind, []string{v.Str}, formatOf(v.Str, uuid)
	case v.Type == gjson.Number && decimalPlaces(v.Raw) > 0:
		s.Kind, s.Step = schemaformat.NumberKind, math.Pow10(-min(decimalPlaces(v.Raw), 12))
	case v.Type == gjson.Number:
		s.Kind = schemaformat.IntegerKind
		if limit := float64(math.MaxInt64 - 1<<11); math.Abs(v.Num) <= limit { // The type may have no more bits.
			s.Min, s.Max = -limit, limit
		}
	case v.IsObject():
		s.Kind = schemaformat.ObjectKind
		for name, member := range v.ForEach {
			s.Fields = append(s.Fields, schemaformat.ShapeField{Name: name.Str, Shape: shapeOf(member, uuid, depth+1)})
		}
	case v.IsArray() && len(v.Array()) > 0:
		s.Kind, s.Items = schemaformat.ArrayKind, schemaformat.NewShape(schemaformat.UnionKind)
		for _, item := range v.Array() {
			s.Items.Choices = append(s.Items.Choices, schemaformat.ShapeChoice{Shape: shapeOf(item, uuid, depth+1)})
		}
	}
	return s
}

// formatOf returns the format of schemaformat.Shape that a string has, or "".
func formatOf(text string, uuid *regexp.Regexp) string {
	for format, layout := range map[string]string{
		"date-time": time.RFC3339, "local-date-time": "2006-01-02T15:04:05", "date": time.DateOnly,
		"local-time": time.TimeOnly,
	} {
		if _, err := time.Parse(layout, text); err == nil {
			return format
		}
	}
	switch address, _ := netip.ParseAddr(text); {
	case uuid.MatchString(text):
		return "uuid"
	case address.Is4():
		return "ipv4"
	case address.Is6():
		return "ipv6"
	case strings.HasPrefix(text, "https://") || strings.HasPrefix(text, "http://"):
		return "uri"
	case strings.Index(text, "@") > 0 && !strings.Contains(text, " "):
		return "email"
	}
	return ""
}
