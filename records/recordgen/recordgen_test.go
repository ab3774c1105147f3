package recordgen

import (
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/schemaformat"
)

func newGenerator(t *testing.T, typ schemaformat.Type, text string, seed int64) *Generator {
	t.Helper()
	s, err := schemaformat.Parse(&schemaformat.Source{Type: typ, Text: text})
	require.NoError(t, err)
	shape, err := s.Shape("")
	require.NoError(t, err)
	return New(shape, func(text []byte) ([]byte, error) { return s.Encode(text, "") }, &seed)
}

func TestRecordsAreValidVariedAndReproducible(t *testing.T) {
	t.Parallel()
	for typ, text := range map[schemaformat.Type]string{
		schemaformat.Avro: `{"type":"record","name":"R","fields":[{"name":"id","type":["null","long"]},
			{"name":"email","type":"string"},{"name":"next","type":["null","R"]},
			{"name":"price","type":{"type":"bytes","logicalType":"decimal","precision":3,"scale":1}},
			{"name":"rate","type":{"type":"bytes","logicalType":"decimal","precision":18,"scale":18}},
			{"name":"at","type":{"type":"long","logicalType":"local-timestamp-micros"}},
			{"name":"hash","type":{"type":"fixed","name":"F","size":20}},
			{"name":"wait","type":{"type":"fixed","name":"D","size":12,"logicalType":"duration"}},
			{"name":"u","type":["int","double",{"type":"map","values":{"type":"enum","name":"E","symbols":["A"]}}]}]}`,
		schemaformat.Protobuf: `syntax = "proto3"; import "google/protobuf/timestamp.proto";
			import "google/protobuf/struct.proto"; import "google/protobuf/any.proto";
			import "google/protobuf/duration.proto"; import "confluent/type/decimal.proto";
			message R { int64 id = 1; string email = 2; repeated R children = 3; oneof o { bytes b = 4; E e = 5; }
				map<int32, bool> m = 6; google.protobuf.Timestamp t = 7; google.protobuf.Struct s = 8;
				google.protobuf.Any a = 9; google.protobuf.Duration d = 10; confluent.type.Decimal price = 11;
				fixed32 created_at = 12; }
			enum E { E_UNSPECIFIED = 0; ONE = 1; }`,
		schemaformat.JSON: `{"type":"object","required":["id","email","sku","n","x","l","pair"],
			"additionalProperties":false,
			"properties":{"id":{"type":"integer"},"email":{"type":"string","format":"email"},"self":{"$ref":"#"},
			"sku":{"type":"string","pattern":"^[A-Z]{3}-\\d+(x|y)?$"},
			"n":{"type":"integer","minimum":5000,"multipleOf":7},
			"x":{"type":"number","exclusiveMinimum":0,"exclusiveMaximum":0.001},
			"l":{"type":"array","minItems":4,"uniqueItems":true,
				"items":{"type":"string","minLength":30,"maxLength":31}},
			"pair":{"type":"array","items":[{"const":1},{"type":"boolean"}],"additionalItems":false},
			"o":{"oneOf":[{"type":"null"},
				{"allOf":[{"required":["a"]},{"type":"object","properties":{"a":{"enum":[2]}}}]}]}}}`,
	} {
		g, same, other := newGenerator(t, typ, text, 7), newGenerator(t, typ, text, 7), newGenerator(t, typ, text, 8)
		distinct := map[string]bool{}
		for number := 1; number <= 50; number++ {
			record, _, err := g.Generate(number)
			require.NoError(t, err, typ)
			require.Regexp(t, `^{"id":\d+,"email":"[a-z]+\.[a-z]+@example.com"`, string(record))
			repeated, _, _ := same.Generate(number)
			require.Equal(t, record, repeated)
			different, _, _ := other.Generate(number)
			distinct[string(record)], distinct[string(different)] = true, true
		}
		require.Len(t, distinct, 100)
	}
}

func TestImpossibleSchemaFails(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		`{"type":"integer","not":{"type":"number"}}`:                         "give a sample",
		`{"type":"object","required":["a"],"properties":{"a":{"$ref":"#"}}}`: "too deeply nested",
	} {
		_, _, err := newGenerator(t, schemaformat.JSON, text, 1).Generate(1)
		require.ErrorContains(t, err, want)
	}
}

func TestRecordsResembleSample(t *testing.T) {
	t.Parallel()
	shape, err := ShapeOf([]byte(`{"id":"o-77","ref":"AB-012","total":12.50,"ts":1800000000000,"day":"2030-01-31",
		"lines":[{"kind":"gift","n":3}],"status":"PAID","user":"a@b.org","none":null}`))
	require.NoError(t, err)
	for number := 1; number < 10; number++ {
		record, _, err := New(shape, nil, new(int64(1))).Generate(number)
		require.NoError(t, err)
		require.Regexp(t, `^{"id":"o-\d","ref":"AB-0\d\d","total":\d+\.\d\d,"ts":17\d{11},"day":"2026-01-\d\d",`+
			`"lines":\[({"kind":"gift","n":\d},?)+\],"status":"[A-Z]+","user":"[a-z.]+@example.com","none":null}$`,
			string(record))
	}
	_, err = ShapeOf([]byte("tea"))
	require.ErrorContains(t, err, "one JSON value")
}
