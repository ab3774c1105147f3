package recordgen

import (
	"bytes"
	"encoding/json/v2"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/schemaformat"
)

const Avro, Protobuf, JSON = schemaformat.Avro, schemaformat.Protobuf, schemaformat.JSON

func mustParse(t testing.TB, typ schemaformat.Type, text string, refs ...schemaformat.Reference) *schemaformat.Schema {
	t.Helper()
	s, err := schemaformat.Parse(&schemaformat.Source{Type: typ, Text: text, References: refs})
	require.NoError(t, err)
	return s
}

func reference(typ schemaformat.Type, name, text string) schemaformat.Reference {
	return schemaformat.Reference{Name: name, Source: &schemaformat.Source{Type: typ, Text: text}}
}

func avroRecord(fields string) string {
	return `{"type":"record","name":"R","fields":[` + fields + `]}`
}
func avroField(typ string) string { return avroRecord(`{"name":"f","type":` + typ + `}`) }

// avroDiamond returns a record whose values have 2^levels fields of the type leaf.
func avroDiamond(levels int, leaf string) string {
	typ, name := leaf, leaf
	for i := range levels {
		typ = fmt.Sprintf(`{"type":"record","name":"R%d","fields":[{"name":"a","type":%s},{"name":"b","type":%s}]}`,
			i, typ, name)
		name = fmt.Sprintf(`"R%d"`, i)
	}
	return typ
}

// sequence joins n copies of template, whose arguments are a number and the next one.
func sequence(n int, template, separator string) string {
	parts := make([]string, n)
	for i := range parts {
		parts[i] = fmt.Sprintf(template, i, i+1)
	}
	return strings.Join(parts, separator)
}

// checkExample requires that Encode accepts the skeleton of each message.
func checkExample(t testing.TB, s *schemaformat.Schema) {
	t.Helper()
	messages := s.Messages()
	if s.Type() != Protobuf {
		messages = []string{""}
	}
	for _, message := range messages {
		example, err := Skeleton(s, message, maxBytes)
		if !assert.NoError(t, err, s.Text()) {
			continue
		}
		_, err = s.Encode(example, message)
		assert.NoError(t, err, "%s\n%s", s.Text(), example)
	}
}

func requireExample(t *testing.T, s *schemaformat.Schema, message, want string) {
	t.Helper()
	example, err := Skeleton(s, message, maxBytes)
	require.NoError(t, err, s.Text())
	assert.Equal(t, want, string(example), s.Text())
	checkExample(t, s)
}

func TestAvroExamples(t *testing.T) {
	for typ, want := range map[string]string{
		`"long","default":9007199254740993`:                                `9007199254740993`,
		`"int","default":"invalid"`:                                        `0`,
		`["null","string"]`:                                                `""`,
		`["null","string"],"default":null`:                                 `null`,
		`["null","R"]`:                                                     `null`,
		`["R","boolean"]`:                                                  `false`,
		`{"type":"array","items":"R"}`:                                     `[]`,
		`{"type":"array","items":"double"}`:                                `[0]`,
		`{"type":"map","values":"bytes"}`:                                  `{"key":""}`,
		`{"type":"enum","name":"E","symbols":["A","B"]}`:                   `"A"`,
		`{"type":"fixed","name":"F","size":2}`:                             `"fe"`,
		`{"type":"string","logicalType":"uuid"}`:                           `"00000000-0000-0000-0000-000000000000"`,
		`{"type":"int","logicalType":"date"},"default":1`:                  `"1970-01-02"`,
		`{"type":"long","logicalType":"timestamp-millis"}`:                 `"1970-01-01T00:00:00Z"`,
		`{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}`: `0.00`,
		`{"type":"fixed","name":"D","size":12,"logicalType":"duration"}`:   `{"months":0,"days":0,"milliseconds":0}`,
	} {
		requireExample(t, mustParse(t, Avro, avroField(typ)), "", `{"f":`+want+`}`)
	}
	money := reference(Avro, "Money", `{"type":"record","name":"Money","fields":[{"name":"cents","type":"long"}]}`)
	requireExample(t, mustParse(t, Avro, avroField(`"Money"`), money), "", `{"f":{"cents":0}}`)
}

func TestProtobufExamples(t *testing.T) {
	s := mustParse(t, Protobuf, `syntax = "proto3"; import "google/protobuf/any.proto";
		import "google/protobuf/wrappers.proto"; import "confluent/type/decimal.proto";
		message A { uint64 big_id = 1; }
		message B {
			map<string, sint64> counts = 1; message C { string s = 1; } repeated C items = 2;
			google.protobuf.Any any = 3; confluent.type.Decimal price = 4; google.protobuf.Int64Value boxed = 5;
			oneof o { bytes raw = 6; double d = 7; }
		}`)
	requireExample(t, s, "", `{"big_id":0}`)
	requireExample(t, s, "B", `{"counts":{"key":0},"items":[{"s":""}],"any":{},"price":0,"boxed":0,"raw":""}`)
	requireExample(t, mustParse(t, Protobuf, `syntax = "proto3"; import "id.proto";
		import "google/protobuf/timestamp.proto"; import "google/protobuf/struct.proto";
		message Node {
			google.protobuf.Timestamp at = 1; google.protobuf.Value v = 2; repeated Node children = 3;
			oneof next { Node node = 4; Id id = 5; int32 n = 6; }
		}`, reference(Protobuf, "id.proto", `syntax = "proto3"; message Id { optional bool b = 1; }`)),
		"", `{"at":"1970-01-01T00:00:00Z","v":{},"children":[],"id":{"b":false}}`)
	requireExample(t, mustParse(t, Protobuf, `enum E { X = 3; }
		message A { optional int32 n = 1 [default = 7]; repeated E e = 2; optional B b = 3; }
		message B { required A a = 1; }`), "", `{"n":7,"e":["X"]}`)

	include := os.DirFS("../../internal/lib/schemaformat/internal/protobuf/include")
	require.NoError(t, fs.WalkDir(include, ".", func(path string, _ fs.DirEntry, err error) error {
		if strings.HasPrefix(path, "google/type/") {
			text, err := fs.ReadFile(include, path)
			require.NoError(t, err)
			checkExample(t, mustParse(t, Protobuf, string(text)))
		}
		return err
	}))
}

func TestJSONExamples(t *testing.T) {
	for keywords, want := range map[string]string{
		`"type":"integer","default":9007199254740993`:                                 `9007199254740993`,
		`"type":"integer","default":"invalid"`:                                        `0`,
		`"type":["null","string"]`:                                                    `""`,
		`"type":"string","format":"date-time"`:                                        `"1970-01-01T00:00:00Z"`,
		`"type":"string","minLength":2,"pattern":"^x"`:                                `"xpharmacy"`,
		`"type":"integer","exclusiveMinimum":10,"multipleOf":5`:                       `15`,
		`"type":"number","exclusiveMinimum":0,"exclusiveMaximum":1`:                   `0.69`,
		`"type":"integer","exclusiveMaximum":-3`:                                      `-4`,
		`"enum":[1,"a"],"type":"string"`:                                              `"a"`,
		`"type":"array","items":{"type":"boolean"}`:                                   `[false]`,
		`"type":"array","items":{"enum":[1,2]},"minItems":2,"uniqueItems":true`:       `[2,1]`,
		`"properties":{"a":{"type":"integer"},"next":{"$ref":"#"}},"type":"object"`:   `{"a":0}`,
		`"allOf":[{"properties":{"a":{"const":1}}},{"properties":{"b":{"const":2}}}]`: `{"a":1,"b":2}`,
		`"type":"object","properties":{"a":{"const":1},"b":{"const":2}},` +
			`"oneOf":[{"required":["a"]},{"required":["b"]}]`: `{"a":1}`,
		`"oneOf":[{"type":"string","pattern":"^a"},{"type":"string","pattern":"^b"}]`: `"achoker"`,
		`"type":"object","required":["a"],` +
			`"if":{"required":["a"]},"then":{"required":["b"]}`: `{"a":"pharmacy","b":"air"}`,
	} {
		example, err := Skeleton(mustParse(t, JSON, "{"+keywords+"}"), "", maxBytes)
		require.NoError(t, err, keywords)
		assert.Equal(t, want, string(example), keywords)
		_, err = mustParse(t, JSON, "{"+keywords+"}").Encode(example, "")
		assert.NoError(t, err, keywords)
	}
	id := reference(JSON, "id.json", `{"type":"integer","minimum":1}`)
	requireExample(t, mustParse(t, JSON, `{"properties":{"id":{"$ref":"id.json"}}}`, id), "", `{"id":1}`)
}

func TestExampleWorkIsBounded(t *testing.T) {
	protoDiamond := func(label string) string {
		level := fmt.Sprintf("message M%%[1]d { %[1]s M%%[2]d a = 1; %[1]s M%%[2]d b = 2; }", label)
		return sequence(40, level, "\n") + "message M40 {}"
	}
	jsonLevel := `"d%[1]d":{"type":"object","properties":{"a":{"$ref":"#/$defs/d%[2]d"},"b":{"$ref":"#/$defs/d%[2]d"}}}`
	jsonChoice := `"d%[1]d":{"anyOf":[{"$ref":"#/$defs/d%[2]d"},{"$ref":"#/$defs/d%[2]d"}]}`
	longEnum := `{"type":"enum","name":"E","symbols":["` + strings.Repeat("A", 1000) + `"]}`
	longEnums := `{"name":"e","type":` + longEnum + `},{"name":"f","type":` + avroDiamond(40, `"E"`) + `}`
	deepFixed := `{"type":"fixed","name":"F","size":2000000}`
	for i := range 50 {
		deepFixed = fmt.Sprintf(`{"type":"record","name":"R%d","fields":[{"name":"f","type":%s}]}`, i, deepFixed)
	}
	manyNames := `{"allOf":[` + strings.Repeat(`{"$ref":"#/$defs/d"},`, 500) + `true],` +
		`"$defs":{"d":{"type":"object","required":[` + sequence(20_000, `"p%[1]d"`, ",") + `]}}}`
	for i, c := range []struct {
		typ        schemaformat.Type
		text       string
		hasExample bool
	}{
		{Avro, avroField(`"R"`), false},
		{Avro, avroDiamond(40, `"int"`), false},
		{Avro, `{"type":"fixed","name":"F","size":2000000000}`, false},
		{Avro, avroRecord(longEnums), false},
		{Avro, deepFixed, false},
		{Protobuf, `message A { required A a = 1; }`, false},
		{Protobuf, protoDiamond("required"), false},
		{Protobuf, protoDiamond("optional"), true},
		{JSON, `false`, false},
		{JSON, manyNames, false},
		{JSON, `{"type":"array","minItems":1e9}`, false},
		{JSON, `{"type":"object","required":["a"],"properties":{"a":{"$ref":"#"}}}`, false},
		{JSON, `{"$ref":"#/$defs/d0","$defs":{` + sequence(40, jsonChoice, ",") + `,"d40":false}}`, false},
		{JSON, `{"$ref":"#/$defs/d0","$defs":{` + sequence(40, jsonLevel, ",") + `,"d40":true}}`, true},
	} {
		s := mustParse(t, c.typ, c.text)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := Skeleton(s, "", maxBytes)
		runtime.ReadMemStats(&after)
		assert.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(128<<20), i)
		assert.Equal(t, c.hasExample, err == nil, "case %d: %v", i, err)
	}
}

func TestSkeletonIgnoresWriteRules(t *testing.T) {
	rules := `{"domainRules":[{"name":"r","kind":"TRANSFORM","type":"ENCRYPT","mode":"WRITEREAD"}]}`
	s := mustParse(t, Avro, avroField(`"int"`)).WithRules([]byte(rules))
	_, err := s.Encode([]byte(`{"f":0}`), "")
	require.ErrorIs(t, err, schemaformat.ErrWriteRule)
	example, err := Skeleton(s, "", maxBytes)
	require.NoError(t, err)
	require.Equal(t, `{"f":0}`, string(example))
}

// readSources returns the schemas of the tests of round trips and compatibility in package schemaformat, whose own
// tests cannot import this package.
func readSources(t testing.TB) (sources []*schemaformat.Source) {
	t.Helper()
	lines, err := os.ReadFile("testdata/schemas.jsonl")
	require.NoError(t, err)
	for line := range bytes.Lines(lines) {
		source := new(schemaformat.Source)
		require.NoError(t, json.Unmarshal(line, source))
		sources = append(sources, source)
	}
	require.NotEmpty(t, sources)
	return sources
}

func TestSkeletonsOfVariedSchemasAreValid(t *testing.T) {
	for _, source := range readSources(t) {
		checkExample(t, mustParse(t, source.Type, source.Text, source.References...))
	}
}

func FuzzSkeleton(f *testing.F) {
	for _, source := range readSources(f) {
		f.Add(string(source.Type), source.Text)
	}
	f.Fuzz(func(t *testing.T, typ, text string) {
		s, err := schemaformat.Parse(&schemaformat.Source{Type: schemaformat.Type(typ), Text: text})
		if err != nil {
			return
		}
		skeleton, err := Skeleton(s, "", maxBytes)
		if err != nil {
			return
		}
		if _, err = s.Encode(skeleton, ""); err != nil { // A pattern that cannot be followed gets a placeholder.
			require.Contains(t, text, "pattern", "%s: %v", skeleton, err)
		}
	})
}
