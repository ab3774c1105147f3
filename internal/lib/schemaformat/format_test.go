package schemaformat

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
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
		Avro: `{"type":"record","name":"R","fields":[{"name":"id","type":"long"},
			{"name":"note","type":["null","string"]},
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

// compatCase is a pair of schemas. want lists "RULE path" for each incompatibility.
type compatCase struct {
	reader, writer string
	want           []string
}

func checkCompat(t *testing.T, typ Type, wrap func(string) string, cases []compatCase) {
	t.Helper()
	for _, c := range cases {
		reader, writer := mustParse(t, typ, wrap(c.reader)), mustParse(t, typ, wrap(c.writer))
		var got []string
		for _, i := range CanRead(reader, writer) {
			got = append(got, strings.TrimSpace(i.Rule+" "+i.Path))
			assert.Contains(t, i.Message, "; ", "the message states a fix")
			assert.NotContains(t, i.Message, "%!")
		}
		assert.Equal(t, c.want, got, "reader %s\nwriter %s", c.reader, c.writer)

		// A reference disables the shortcut for equal schemas.
		unused := reference(typ, "unused", map[Type]string{Avro: `"int"`, Protobuf: `message U {}`, JSON: `{}`}[typ])
		assert.Empty(t, CanRead(mustParse(t, typ, wrap(c.reader), unused), reader), "%s reads itself", c.reader)
	}
}

func rules(want ...string) []string { return want }

func unwrapped(text string) string { return text }

// checkInvalid checks that each text is rejected with a message that contains the given part.
func checkInvalid(t *testing.T, typ Type, cases map[string]string) {
	t.Helper()
	for text, want := range cases {
		_, err := Parse(&Source{Type: typ, Text: text})
		if assert.ErrorIs(t, err, ErrInvalid, text) {
			assert.ErrorContains(t, err, want, text)
		}
	}
}

func TestParseRejectsInvalidSources(t *testing.T) {
	cycle := &Source{Text: `"int"`}
	cycle.References = []Reference{{Name: "self", Source: cycle}}
	for want, src := range map[string]*Source{
		"the schema is missing":            nil,
		`unknown schema type "XML"`:        {Type: "XML", Text: "<a/>"},
		`"self" depends on itself`:         cycle,
		`"a" has no schema`:                {Text: `"int"`, References: []Reference{{Name: "a"}}},
		`"a" is JSON, but the schema is`:   {Text: `"int"`, References: []Reference{reference(JSON, "a", "{}")}},
		`in reference "a": malformed JSON`: {Text: `"int"`, References: []Reference{reference(Avro, "a", "{")}},
	} {
		_, err := Parse(src)
		require.ErrorIs(t, err, ErrInvalid)
		require.NotErrorIs(t, err, ErrTooLarge)
		require.ErrorContains(t, err, want)
		require.Positive(t, ParseCost(src))
	}
}

func TestCanReadRejectsChangedSchemaType(t *testing.T) {
	found := CanRead(mustParse(t, Avro, `{"type":"string"}`), mustParse(t, JSON, `{"type":"string"}`))
	require.Len(t, found, 1)
	require.Equal(t, "the reader is AVRO but the writer is JSON; use a new subject for a different format "+
		"(rule SCHEMA_TYPE_CHANGED)", found[0].String())
}

func TestCanReadComparesReferencesOfEqualTexts(t *testing.T) {
	for typ, texts := range map[Type][3]string{
		Avro: {`"A"`, `{"type":"fixed","name":"A","size":1}`, `{"type":"fixed","name":"A","size":2}`},
		Protobuf: {`import "A"; message M { optional A a = 1; }`, `message A { optional int32 x = 1; }`,
			`message A { optional float x = 1; }`},
		JSON: {`{"$ref":"A"}`, `{"type":"string"}`, `{"type":"null"}`},
	} {
		reader := mustParse(t, typ, texts[0], reference(typ, "A", texts[1]))
		writer := mustParse(t, typ, texts[0], reference(typ, "A", texts[2]))
		require.Equal(t, reader.Key(), writer.Key())
		require.Len(t, CanRead(reader, writer), 1, typ)
	}
}

func TestEncodeRefusesTextThatIsNotUnicode(t *testing.T) {
	for typ, text := range map[Type]string{
		Avro:     avroRecord(`{"name":"s","type":"string"}`),
		Protobuf: `syntax = "proto3"; message R { string s = 1; }`,
		JSON:     `{}`,
	} {
		s := mustParse(t, typ, text)
		_, err := s.Encode([]byte("{\"s\":\"K\xf6ln\"}"), "")
		require.ErrorContains(t, err, "not UTF-8", typ)
		_, err = s.Encode([]byte(`{"s":"\ud83d"}`), "")
		require.ErrorContains(t, err, "surrogate", typ)
		require.JSONEq(t, `{"s":"😀"}`, roundTrip(t, s, `{"s":"\ud83d\ude00"}`))
	}
}

func TestReencodeKeepsWhatWasNotEdited(t *testing.T) {
	const original = "{\n  \"z\": \"\\u00fc\",\n  \"a\": [1.50, {\"b\": 2}],\n  \"e\": { }\n}\n"
	s := mustParse(t, JSON, `{"properties":{"z":{"type":"string"}}}`)
	for edited, want := range map[string]string{
		`{"z":"ü","a":[1.50,{"b":2}],"e":{}}`: original,
		`{"z":"ü","a":[1.50,{"b":3}],"e":{}}`: strings.Replace(original, "2", "3", 1),
		`{"z":"ü","a":[1.50],"e":{"n":1},"n":[]}`: "{\n  \"z\": \"\\u00fc\",\n  \"a\": [1.50],\n" +
			"  \"e\": {\"n\":1},\"n\":[]\n}\n",
		`{"e":{},"z":"x"}`: "{\"e\":{ },\"z\":\"x\"\n}\n",
	} {
		got, err := s.Reencode([]byte(edited), []byte(original))
		require.NoError(t, err)
		require.Equal(t, want, string(got))
	}
	got, err := s.Reencode([]byte(`{"a":2,"b":3}`), []byte(`{"a": 0, "b": 1, "a": 2}`))
	require.NoError(t, err)
	require.JSONEq(t, `{"a":2,"b":3}`, string(got))
	_, err = s.Reencode([]byte(`{"z":1}`), []byte(original))
	require.ErrorIs(t, err, ErrInvalid)

	const unsorted = `{"z":1,"a":2}`
	require.Equal(t, unsorted, roundTrip(t, mustParse(t, Avro, `{"type":"map","values":"int"}`), unsorted))
}
