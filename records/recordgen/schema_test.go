package recordgen

import (
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/testutil/randomschema"
	"minikafka/internal/testutil/testtier"
)

func TestRecordsOfRandomSchemasAreValid(t *testing.T) {
	t.Parallel()
	times := 0
	for seed := range uint64(testtier.Size{CI: 60, Endurance: 5000}.Get(t)) {
		for _, typ := range randomschema.Types() {
			s := randomschema.New(t, seed, typ)
			shape, err := s.Shape("")
			require.NoError(t, err)
			g := New(shape, func(text []byte) ([]byte, error) { return s.Encode(text, "") }, new(int64(seed)))
			for number := 1; number <= 5; number++ {
				_, payload, err := g.Generate(number)
				require.NoError(t, err, s.Text())
				randomschema.RequireValid(t, s, payload)
				decoded, err := s.Decode(payload, maxBytes)
				require.NoError(t, err)
				times += randomschema.RequireRealTimes(t, shape, string(decoded))
			}
			skeleton, err := Skeleton(s, "", maxBytes)
			require.NoError(t, err, s.Text())
			_, err = s.Encode(skeleton, "")
			require.NoError(t, err, "%s\n%s", s.Text(), skeleton)
		}
	}
	require.Greater(t, times, 500)
}

// requireRecords requires that the records of a schema match a pattern.
func requireRecords(t *testing.T, typ schemaformat.Type, text, want string) {
	t.Helper()
	g := newGenerator(t, typ, text, 1)
	for number := 1; number <= 20; number++ {
		record, _, err := g.Generate(number)
		require.NoError(t, err, text)
		require.Regexp(t, "^"+want+"$", string(record), text)
	}
}

func TestConnectNamesSelectMeaning(t *testing.T) {
	t.Parallel()
	for name, c := range map[string][3]string{
		"org.apache.kafka.connect.data.Date": {"int", "integer", `204\d\d`},
		"io.debezium.time.Time":              {"int", "integer", `(\d{1,7}|[1-8]\d{7})`},
		"io.debezium.time.Timestamp":         {"long", "integer", `176\d{10}`},
		"io.debezium.time.MicroTimestamp":    {"long", "integer", `176\d{13}`},
		"io.debezium.time.NanoTimestamp":     {"long", "integer", `176\d{16}`},
		"io.debezium.time.Year":              {"int", "integer", `(19|20|21)\d\d`},
		"io.debezium.time.ZonedTime":         {"string", "string", `"\d\d:\d\d:\d\dZ"`},
		"io.debezium.time.ZonedTimestamp":    {"string", "string", `"2026-01-\d\dT[\d:]{8}Z"`},
		"io.debezium.data.Json":              {"string", "string", `"{.*}"`},
	} {
		requireRecords(t, schemaformat.Avro, `{"type":"`+c[0]+`","connect.name":"`+name+`"}`, c[2])
		requireRecords(t, schemaformat.JSON, `{"type":"`+c[1]+`","title":"`+name+`"}`, c[2])
	}
}

func TestJSONSchemaKeywordsAreFollowed(t *testing.T) {
	t.Parallel()
	for keywords, want := range map[string]string{
		`"format":"date","pattern":"^[0-9]{4}-[0-9]{2}-[0-9]{2}$"`: `"2026-01-[0-3]\d"`,
		`"format":"date","pattern":"^\\d{8}$"`:                     `"202601[0-3]\d"`,
		`"pattern":"^\\d{4}-\\d\\d-\\d\\d \\d\\d:\\d\\d$"`:         `"2026-01-[0-3]\d [0-2]\d:[0-5]\d"`,
		`"pattern":"^\\d\\d/\\d\\d/\\d{4}$"`:                       `"01/(0\d|1[012])/2026"`,
		`"pattern":"^[\\w:-]+$"`:                                   `"[a-z]+"`,
		`"pattern":"^cus_"`:                                        `"cus_[a-z]+"`,
		`"pattern":"[0-9]{4}$","maxLength":4`:                      `"\d{4}"`,
		`"pattern":"^\\d{4}-.+$"`:                                  `"\d{4}-[a-z]+"`,
		`"type":"object","minProperties":60`:                       `{("\w+":"\w*",?){60}}`,
		`"pattern":"^(?!0)\\d{3}\\u00e9$"`:                         `"[1-9]\d\dé"`,
		`"type":"string","format":"email","maxLength":16`:          `"[a-z.]{1,4}@example.com"`,

		`"type":"object","propertyNames":{"pattern":"^[A-Z]{3}$"},"minProperties":2`: `{("[A-Z]{3}":"\w*",?){2,}}`,
		`"type":"array","minItems":3,"uniqueItems":true,"items":{"enum":[1,2,3]}`:    `\[\d,\d,\d\]`,

		`"type":"array","allOf":[{"contains":{"const":1}},{"contains":{"const":2}}]`: `\[1,2\]`,
		`"type":"array","minItems":30,"items":{"required":["a","b"],"properties":{"a":{"enum":[1,2]}},` +
			`"if":{"properties":{"a":{"const":1}}},"then":{"properties":{"b":{"const":7}}},` +
			`"else":{"properties":{"b":{"type":"null"}}}}`: `\[(({"a":1,"b":7}|{"a":2,"b":null}),?){30}\]`,
	} {
		requireRecords(t, schemaformat.JSON, "{"+keywords+"}", want)
	}
}

func TestTimesKeepLayoutOfSample(t *testing.T) {
	t.Parallel()
	shape, err := ShapeOf([]byte(`{"a":"2020-03-04 10:15:00","b":"04.03.2020","c":"20200304","d":"9:30 PM",
		"ts_us":1600000000000000,"e":"2020-03-04T10:15:00.123+02:00"}`))
	require.NoError(t, err)
	for number := 1; number <= 20; number++ {
		record, _, err := New(shape, nil, new(int64(1))).Generate(number)
		require.NoError(t, err)
		require.Regexp(t, `^{"a":"2026-01-\d\d [\d:]{8}","b":"\d\d\.01\.2026","c":"202601\d\d",`+
			`"d":"\d+:[0-5]\d [AP]M","ts_us":176\d{13},"e":"2026-01-\d\dT[\d:]{8}\.\d{3}\+00:00"}$`, string(record))
	}
}

// countTries returns how often the generator validates a part of a record, before it gives up on a schema.
func countTries(t *testing.T, text string, part func(*schemaformat.Shape) *schemaformat.Shape) (tries int) {
	t.Helper()
	s := mustParse(t, JSON, text)
	shape, err := s.Shape("")
	require.NoError(t, err)
	check := part(shape).Check
	part(shape).Check = func(json []byte) bool {
		tries++
		require.Less(t, tries, 100_000)
		return check(json)
	}
	_, _, err = New(shape, func(text []byte) ([]byte, error) { return s.Encode(text, "") }, new(int64(1))).Generate(1)
	require.Error(t, err)
	return tries
}

func TestImpossiblePartsAreNotRepeatedWithoutLimit(t *testing.T) {
	t.Parallel()
	items := func(s *schemaformat.Shape) *schemaformat.Shape { return s.Items }
	require.Positive(t, countTries(t, `{"minItems":5000,"items":{"pattern":"^a^b$"}}`, items))
	keys := func(s *schemaformat.Shape) *schemaformat.Shape { return s.Keys }
	require.Positive(t, countTries(t, `{"type":"object","minProperties":1e6,"propertyNames":{"pattern":"^a$"}}`, keys))
}
