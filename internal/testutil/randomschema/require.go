package randomschema

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/tidwall/gjson"
	"github.com/twmb/avro"

	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/lib/timelayout"
)

// RequireValid requires that a payload is valid. Avro is read by a library that shares no code with Encode, and Decode
// reads Protobuf with Google's.
func RequireValid(t testing.TB, s *schemaformat.Schema, payload []byte) {
	t.Helper()
	text, err := s.Decode(payload, 1<<20)
	require.NoError(t, err)
	_, err = s.Encode(text, "") // Decode does not validate JSON.
	require.NoError(t, err)
	if s.Type() == schemaformat.Avro {
		parsed, err := avro.Parse(s.Text())
		require.NoError(t, err)
		rest, err := parsed.Decode(payload, new(any))
		require.NoError(t, err, "%s\n%s", s.Text(), text)
		require.Empty(t, rest)
	}
}

// RequireRealTimes requires that each time of a record has the layout of its field, and is within 50 years of 2026.
// It skips a union that has several alternatives besides null. It returns the number of times.
func RequireRealTimes(t testing.TB, shape *schemaformat.Shape, record string) int {
	t.Helper()
	return requireTimes(t, shape, gjson.Parse(record))
}

func requireTimes(t testing.TB, s *schemaformat.Shape, value gjson.Result) (count int) {
	choices := slices.DeleteFunc(s.Alternatives(), func(c schemaformat.ShapeChoice) bool {
		return c.Shape.Kind == schemaformat.NullKind
	})
	if len(choices) != 1 || value.Type == gjson.Null {
		return 0
	}
	if s = choices[0].Shape; s.Time.Kind != timelayout.None {
		parsed, ok := s.Time.Parse(value.String())
		require.True(t, ok, "%s is no time like %s", value.Raw, s.Time.Example())
		if s.Time.Kind != timelayout.Clock {
			require.InDelta(t, 2026, parsed.Year(), 50, value.Raw)
		}
		return 1
	}
	if value.Type != gjson.JSON {
		return 0
	}
	for name, child := range value.ForEach {
		isNamed := func(f schemaformat.ShapeField) bool { return f.Name == name.Str }
		if i := slices.IndexFunc(s.Fields, isNamed); i >= 0 {
			count += requireTimes(t, s.Fields[i].Shape, child)
		} else if s.Items != nil {
			count += requireTimes(t, s.Items, child)
		}
	}
	return count
}
