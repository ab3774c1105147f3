package format

import (
	"testing"

	"github.com/stretchr/testify/require"
)

const decodeLimit = 1 << 20

func mustParse(t testing.TB, typ Type, text string, references ...Reference) *Schema {
	t.Helper()
	s, err := Parse(&Source{Type: typ, Text: text, References: references})
	require.NoError(t, err)
	return s
}

func reference(typ Type, name, text string, references ...Reference) Reference {
	return Reference{Name: name, Source: &Source{Type: typ, Text: text, References: references}}
}

// roundTrip encodes input and returns its decoded form, after checking that this form is stable.
func roundTrip(t testing.TB, s *Schema, input string) string {
	t.Helper()
	payload, err := s.Encode([]byte(input), "")
	require.NoError(t, err)
	decoded, err := s.Decode(payload, decodeLimit)
	require.NoError(t, err)
	again, err := s.Encode(decoded, "")
	require.NoError(t, err, "%s", decoded)
	final, err := s.Decode(again, len(decoded))
	require.NoError(t, err, "the exact length is within the limit")
	require.Equal(t, string(decoded), string(final))
	_, err = s.Decode(again, len(decoded)-1)
	require.ErrorIs(t, err, ErrTooLarge)
	return string(decoded)
}

func TestFormatsAgreeOnDecodedRecord(t *testing.T) {
	const record = `{"id":9007199254740993,"note":"<é>","at":"2030-01-31T09:30:00Z","tags":{"a":1}}`
	for typ, text := range map[Type]string{
		Avro: `{"type":"record","name":"R","fields":[{"name":"id","type":"long"},{"name":"note","type":["null","string"]},
			{"name":"at","type":{"type":"long","logicalType":"timestamp-millis"}},
			{"name":"tags","type":{"type":"map","values":["int","string"]}}]}`,
		Protobuf: `syntax = "proto3"; import "google/protobuf/timestamp.proto"; import "confluent/meta.proto";
			message R { int64 id = 1; string note = 2 [(confluent.field_meta).doc = "x"];
			google.protobuf.Timestamp at = 3; map<string, int32> tags = 4; }`,
		JSON: `{"type":"object","properties":{"id":{"type":"integer"}}}`,
	} {
		s := mustParse(t, typ, text)
		require.Equal(t, typ, s.Type())
		require.Equal(t, record, roundTrip(t, s, record), typ)
		serialized, err := s.Format("serialized")
		require.NoError(t, err)
		require.Equal(t, s.Key(), mustParse(t, typ, serialized).Key())
		require.Empty(t, CanRead(mustParse(t, typ, s.Normalized()), s))
	}
}
