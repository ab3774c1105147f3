package schemaformat

import (
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// compat-tests/clients/schemas compares generated schemas with Apache Avro for Java.

func avroRecord(fields string) string {
	return `{"type":"record","name":"R","fields":[` + fields + `]}`
}

func avroField(typ string) string { return avroRecord(`{"name":"f","type":` + typ + `}`) }

const avroExample = `{ // Java accepts comments
	"z": 1.50, "fields": [
		{"type": {"type": "string"}, "name": "s", "order": "DESCENDING", "y": {"b": 1, "a": 2}, "aliases": ["q", "p"]},
		{"name": "e", "default": "NOT_A_SYMBOL", "doc": "/* kept */",
			"type": {"symbols": ["A"], "name": "other.E", "type": "enum", "aliases": ["x.Y", "Z"]}},
		{"name": "next", "type": ["null", "shop.R", "other.E"], "default": null},
		{"name": "d", "type": {"scale": 9, "precision": 2, "logicalType": "decimal", "type": "bytes"}}
	], "name": "shop.R", "a": true, "type": "record"}`

func TestAvroPrintedForms(t *testing.T) {
	s := mustParse(t, Avro, avroExample)
	require.Equal(t, `{"type":"record","name":"R","namespace":"shop","fields":[`+
		`{"name":"s","type":"string","order":"descending","aliases":["q","p"],"y":{"b":1,"a":2}},`+
		`{"name":"e","type":{"type":"enum","name":"E","namespace":"other","symbols":["A"],"aliases":["x.Y","Z"]},`+
		`"doc":"/* kept */","default":"NOT_A_SYMBOL"},{"name":"next","type":["null","R","other.E"],"default":null},`+
		`{"name":"d","type":{"type":"bytes","scale":9,"precision":2,"logicalType":"decimal"}}],"z":1.5,"a":true}`, s.Text())
	require.Contains(t, s.Normalized(), `"aliases":["p","q"],"y":{"a":2,"b":1}}`)
	require.Contains(t, s.Normalized(), `"logicalType":"decimal","precision":2,"scale":9}}],"a":true,"z":1.5}`)
	require.Equal(t, s.Key(), mustParse(t, Avro, s.Text()).Key())
	require.NotEqual(t, mustParse(t, Avro, avroRecord(`{"name":"f","type":"int","default":1}`)).Key(),
		mustParse(t, Avro, avroRecord(`{"name":"f","type":"int","default":2}`)).Key())
}

func TestAvroReferences(t *testing.T) {
	const id = `{"type":"fixed","name":"Id","namespace":"a","size":1}`
	shared := reference(Avro, "a.Id", id)
	user := reference(Avro, "a.User", `{"type":"record","name":"a.User","fields":[{"name":"id","type":"Id"}]}`, shared)
	s := mustParse(t, Avro, `["a.User", "a.Id"]`, user, shared, reference(Avro, "copy", id))
	require.Equal(t, `["a.User","a.Id"]`, s.Text())
	resolved, err := s.Format("resolved")
	require.NoError(t, err)
	require.Equal(t, `[{"type":"record","name":"User","namespace":"a","fields":[{"name":"id","type":`+
		`{"type":"fixed","name":"Id","size":1}}]},"a.Id"]`, resolved)
	require.Equal(t, `{"id":"x"}`, roundTrip(t, s, `{"a.User":{"id":"x"}}`))

	require.Equal(t, id, mustParse(t, Avro, id, shared).Text(), "a repeated definition stays in the text")
	_, err = Parse(&Source{Text: `{"type":"fixed","name":"a.Id","size":2}`, References: []Reference{shared}})
	require.ErrorContains(t, err, `"a.Id" has a different definition`)
}

func TestAvroInvalidSchemas(t *testing.T) {
	checkInvalid(t, Avro, map[string]string{
		``: "malformed JSON", `"int" x`: "line 1, column 7", `1`: "must be a name", `{}`: `needs a string "type"`,
		`/* "int"`: "malformed JSON", `{"type":"array"}`: `needs "items"`, `["int","int"]`: "twice",
		`[["int"]]`: "another union", `{"type":"record","fields":[]}`: `needs a "name"`,
		avroField(`"Strng"`): `unknown type "Strng"`, avroRecord(`{"name":"f"}`): "field 1 of record R",
		avroField(avroRecord("")):                                         "defined twice",
		avroRecord(`{"name":"a-b","type":"int"}`):                         "a-b",
		avroRecord(`{"name":"f","type":"int"},{"name":"f","type":"int"}`): "duplicate",
		avroRecord(`{"name":"f","type":"int","order":"up"}`):              `"order" must be`,
		`{"type":"enum","name":"E","symbols":["A","A"]}`:                  "duplicate",
		`{"type":"enum","name":"E","symbols":["A"],"default":"B"}`:        "not one of its symbols",
		`{"type":"fixed","name":"F","size":-1}`:                           `"size"`,
		`{"type":"fixed","name":"F","size":1e999999999}`:                  `"size"`,
		`{"type":"fixed","name":"int","size":1}`:                          "primitive",
	})
}

func TestAvroStoredSchemaWithInvalidNameDecodes(t *testing.T) {
	s, err := ParseStored(&Source{Text: `{"type":"record","name":"my-db.t-1","fields":[{"name":"a b","type":"int"}]}`})
	require.NoError(t, err)
	require.Equal(t, `{"a b":1}`, roundTrip(t, s, `{"a b":1}`))
}

func TestAvroCompatibilityRules(t *testing.T) {
	const ab, a = `{"type":"enum","name":"E","symbols":["A","B"]}`, `{"type":"enum","name":"E","symbols":["A"]}`
	inner := func(fields string) string { return `{"type":"record","name":"I","fields":[` + fields + `]}` }
	checkCompat(t, Avro, avroField, []compatCase{
		{`"long"`, `"int"`, nil}, {`"float"`, `"long"`, nil}, {`"double"`, `"float"`, nil},
		{`"bytes"`, `"string"`, nil}, {`"string"`, `"bytes"`, nil},
		{`"int"`, `"long"`, rules("TYPE_MISMATCH f")},
		{`{"type":"array","items":"int"}`, `{"type":"array","items":"string"}`, rules("TYPE_MISMATCH f[]")},
		{`{"type":"map","values":"int"}`, `{"type":"array","items":"int"}`, rules("TYPE_MISMATCH f")},
		{`["null","long"]`, `"int"`, nil}, {`"long"`, `["int","long"]`, nil},
		{`"int"`, `["null","int"]`, rules("TYPE_MISMATCH f")},
		{`["null","int"]`, `["int","string"]`, rules("MISSING_UNION_BRANCH f")},
		{ab, a, nil}, {a, ab, rules("MISSING_ENUM_SYMBOLS f")},
		{`{"type":"enum","name":"E","symbols":["A"],"default":"A"}`, ab, nil},
		{`{"type":"fixed","name":"F","size":1}`, `{"type":"fixed","name":"F","size":2}`,
			rules("FIXED_SIZE_MISMATCH f")},
		{`{"type":"fixed","name":"F","size":1}`, `{"type":"fixed","name":"G","size":1}`, rules("NAME_MISMATCH f")},
		{`{"type":"fixed","name":"F","size":1,"aliases":["G"]}`, `{"type":"fixed","name":"G","size":1}`, nil},
		{`{"type":"fixed","name":"a.F","size":1}`, `{"type":"fixed","name":"b.F","size":1}`, nil},
		{inner(``), inner(`{"name":"a","type":"int"}`), nil},
		{inner(`{"name":"a","type":"int","default":1}`), inner(``), nil},
		{inner(`{"name":"b","type":"int","aliases":["a"]}`), inner(`{"name":"a","type":"int"}`), nil},
		{
			inner(`{"name":"b","type":"int","aliases":["a"]}`),
			inner(`{"name":"a","type":"int"},{"name":"b","type":"int"}`),
			rules("AMBIGUOUS_FIELD_ALIAS f.b"),
		},
		{
			`["null",` + inner(`{"name":"a","type":"int"},{"name":"b","type":["null","I"]}`) + `]`,
			`["null",` + inner(``) + `]`,
			rules("READER_FIELD_MISSING_DEFAULT_VALUE f.a", "READER_FIELD_MISSING_DEFAULT_VALUE f.b"),
		},
		{inner(`{"name":"next","type":["null","I","int"]}`), inner(`{"name":"next","type":["null","I"]}`), nil},
	})
}

func TestAvroReaderNeedsUsableDefault(t *testing.T) {
	const inner = `{"type":"record","name":"I","fields":[{"name":"a","type":"int"}]}`
	writer := mustParse(t, Avro, avroRecord(""))
	for _, c := range []struct{ typ, usable, unusable string }{
		{`"string"`, `""`, `null`},
		{`"int"`, `0`, `"0"`},
		{`"boolean"`, `false`, `"false"`},
		{`["null","long"]`, `1`, `"null"`},
		{`{"type":"array","items":"int"}`, `[1]`, `["x"]`},
		{`{"type":"enum","name":"E","symbols":["A"]}`, `"A"`, `"B"`},
		{inner, `{"a":1}`, `{}`},
		{`["null","R"]`, `null`, `{}`}, // It would contain itself without end.
		{avroDecimal, `"\u0000"`, `0`},
		{avroTimestamp, `0`, `"2030-01-31T09:30:00Z"`},
	} {
		withDefault := func(value string) *Schema { return mustParse(t, Avro, avroField(c.typ+`,"default":`+value)) }
		require.Empty(t, CanRead(withDefault(c.usable), writer), c.typ)
		found := CanRead(withDefault(c.unusable), writer)
		require.Len(t, found, 1, c.typ)
		require.Equal(t, "READER_FIELD_INVALID_DEFAULT_VALUE", found[0].Rule)
		require.Regexp(t, `^version 1 \(reader\).*keep the field "\w+" in the writer`,
			CheckLevel("FORWARD", writer, withDefault(c.unusable), "version 1")[0], "a stored reader cannot change")
		require.Empty(t, CanRead(withDefault(c.unusable), withDefault(c.usable)), "the reader needs no default")
	}
}

const (
	avroDecimal   = `{"type":"bytes","logicalType":"decimal","precision":20,"scale":2}`
	avroTimestamp = `{"type":"long","logicalType":"timestamp-millis"}`
)

func TestAvroValues(t *testing.T) {
	logical := func(typ, name string) string { return `{"type":"` + typ + `","logicalType":"` + name + `"}` }
	for _, c := range []struct{ typ, input, binary, decoded string }{
		{`"long"`, `-9223372036854775808`, "ffffffffffffffffff01", ""},
		{`"int"`, `1.0e2`, "c801", `100`},
		{`"float"`, `0.1`, "cdcccc3d", ""},
		{`"double"`, `"-Infinity"`, "000000000000f0ff", ""},
		{`"double"`, `"NaN"`, "000000000000f87f", ""},
		{`"bytes"`, `"a\u0000ÿ"`, "066100ff", `"a\u0000\u00ff"`},
		{avroDecimal, `-1.5`, "04ff6a", `-1.50`},
		{avroDecimal, `123456789012345678.91`, "1200ab54a98ceb1f0ad3", ""},
		{avroDecimal, `"\u0000\u0096"`, "040096", `1.50`},
		{`{"type":"fixed","name":"F","size":3,"logicalType":"decimal","precision":4,"scale":3}`, `"-0.001"`, "ffffff",
			`-0.001`},
		{`{"type":"bytes","logicalType":"decimal","precision":1,"scale":2}`, `"a"`, "0261", ""},
		{`{"type":"bytes","logicalType":"decimal","precision":2000000000,"scale":2000000000}`, `"a"`, "0261", ""},
		{logical("bytes", "big-decimal"), `-1.50`, "0804ff6a04", ""},
		{avroTimestamp, `-1`, "01", `"1969-12-31T23:59:59.999Z"`},
		{avroTimestamp, `"1970-01-01T01:00:00.001+01:00"`, "02", `"1970-01-01T00:00:00.001Z"`},
		{avroTimestamp, `9223372036854775807`, "feffffffffffffffff01", ""},
		{logical("long", "timestamp-nanos"), `1`, "02", `"1970-01-01T00:00:00.000000001Z"`},
		{logical("long", "local-timestamp-micros"), `1`, "02", `"1970-01-01T00:00:00.000001"`},
		{logical("int", "date"), `"1969-12-31"`, "01", ""},
		{logical("int", "time-millis"), `"00:00:00.001"`, "02", ""},
		{logical("long", "time-micros"), `-1`, "01", ""},
		{logical("long", "date"), `1`, "02", ""},
		{
			`{"type":"fixed","name":"U","size":16,"logicalType":"uuid"}`, `"00010203-0405-0607-0809-0a0b0c0d0e0f"`,
			"000102030405060708090a0b0c0d0e0f", "",
		},
		{
			`{"type":"fixed","name":"D","size":12,"logicalType":"duration"}`, `{"months":1,"days":2,"milliseconds":3}`,
			"010000000200000003000000", "",
		},
		{`["null","string"]`, `{"string":"a"}`, "020261", `"a"`},
		{`["string","null"]`, `null`, "02", ""},
		{`["null","string","int"]`, `1`, "0402", ""},
		{`["int","long"]`, `1`, "0002", `{"int":1}`},
		{`["int","long"]`, `{"long":1}`, "0202", ""},
		{`["int","double"]`, `0.5`, "02000000000000e03f", `{"double":0.5}`},
		{`["string",{"type":"enum","name":"a.E","symbols":["A"]}]`, `{"a.E":"A"}`, "0200", ""},
		{`["null",` + avroTimestamp + `]`, `{"long":0}`, "0200", `"1970-01-01T00:00:00Z"`},
		{`["null",{"type":"map","values":"int"}]`, `{"a":1}`, "020202610200", ""},
		{`["null",{"type":"map","values":"int"}]`, `{"map":1}`, "0202066d61700200", `{"map":{"map":1}}`},
		{`["null","R"]`, `{"f":{"R":{"f":null}}}`, "020200", `{"f":{"f":null}}`},
		{`{"type":"array","items":"null"}`, `[null,null]`, "0400", ""},
		{`["null","int"],"default":7`, ``, "020e", `7`},
	} {
		s := mustParse(t, Avro, avroField(c.typ))
		input, want := `{"f":`+c.input+`}`, c.decoded
		if c.input == "" {
			input = `{}`
		} else if want == "" {
			want = c.input
		}
		payload, err := s.Encode([]byte(input), "")
		require.NoError(t, err, "%s %s", c.typ, c.input)
		assert.Equal(t, c.binary, hex.EncodeToString(payload), "%s %s", c.typ, c.input)
		assert.Equal(t, `{"f":`+want+`}`, roundTrip(t, s, input), c.typ)
	}
}

func TestAvroTopLevelBytesHaveNoLength(t *testing.T) {
	s := mustParse(t, Avro, `"bytes"`)
	payload, err := s.Encode([]byte(`"abc"`), "")
	require.NoError(t, err)
	require.Equal(t, "abc", string(payload))
	require.Equal(t, `"abc"`, roundTrip(t, s, `"abc"`))
}

func TestAvroEncodeErrorsNameField(t *testing.T) {
	for _, c := range [][3]string{
		{`"int"`, `{}`, `field "f": the field is missing`},
		{`"int"`, `{"f":1,"g":1}`, `field "g": record R has no such field`},
		{`"int"`, `{"f":2147483648}`, `field "f": 2147483648 is outside the range`},
		{`"long"`, `{"f":1e999999999}`, `outside the range`},
		{`"long"`, `{"f":1.5}`, `the fraction 1.5`},
		{`"float"`, `{"f":1e39}`, `outside the range`},
		{`"bytes"`, `{"f":"€"}`, `is not a byte`},
		{`"int","default":"x"`, `{}`, `its default value is not a valid int`},
		{`{"type":"array","items":["null","R"]}`, `{"f":[null,{"f":1}]}`, `field "f[1].f": expected array, but got 1`},
		{`["null","string"]`, `{"f":1}`, `field "f": expected [null, string], but got 1`},
		{`{"type":"enum","name":"E","symbols":["A"]}`, `{"f":"B"}`, `"B" is not a symbol of enum E`},
		{`{"type":"fixed","name":"F","size":2000000000}`, `{"f":"a"}`, `has 2000000000 bytes, but got 1`},
		{avroDecimal, `{"f":0.001}`, `does not fit a decimal with 20 digits, 2 of them`},
		{avroDecimal, `{"f":1e999999999}`, `does not fit`},
		{avroDecimal, `{"f":"12.50"}`, `write the number without quotes`},
		{`["null",` + avroDecimal + `]`, `{"f":"12"}`, `write the number without quotes`},
		{`["null",` + avroDecimal + `]`, `{"f":"1,5"}`, `"1,5" is not a decimal`},
		{avroDecimal, `{"f":"£12"}`, `is not a decimal`},
		{avroDecimal, `{"f":"12 €"}`, `is not a decimal`},
		{avroDecimal, `{"f":" 1.5\n"}`, `is not a decimal`},
		{avroDecimal, `{"f":"BOI="}`, `is not a decimal`},
		{avroDecimal, `{"f":""}`, `is not a decimal`},
		{avroTimestamp, `{"f":"yesterday"}`, `such as "2030-01-31T09:30:00Z"`},
		{avroTimestamp, `{"f":"2030-01-31T09:30:00.0001Z"}`, `more decimal places`},
	} {
		_, err := mustParse(t, Avro, avroField(c[0])).Encode([]byte(c[1]), "")
		assert.ErrorIs(t, err, ErrInvalid, c[1])
		assert.ErrorContains(t, err, c[2])
	}
}

func TestAvroDecodeErrorsNameField(t *testing.T) {
	for _, c := range [][3]string{
		{`"int"`, "", `field "f": the record is truncated`},
		{`"int"`, "0000", `1 bytes remain`},
		{`"int"`, "8080808010", `outside the range of an int`},
		{`"string"`, "01", `the length -1`},
		{`{"type":"fixed","name":"F","size":2000000000}`, "00", `the length 2000000000, but 1 bytes remain`},
		{`["null","int"]`, "04", `no branch with the index 2`},
		{`{"type":"enum","name":"E","symbols":["A"]}`, "02", `no symbol with the index 1`},
	} {
		payload, _ := hex.DecodeString(c[1])
		_, err := mustParse(t, Avro, avroField(c[0])).Decode(payload, decodeLimit)
		assert.ErrorIs(t, err, ErrInvalid, c[0])
		assert.ErrorContains(t, err, c[2])
	}
}

func TestAvroUnionSelectsBranchWithLeastRounding(t *testing.T) {
	const records = `[{"type":"record","name":"A","fields":[{"name":"f","type":["null","float"]}]},
		{"type":"record","name":"B","fields":[{"name":"f","type":"long"}]}]`
	for _, c := range []struct{ schema, input, want string }{
		{`["null","float","long"]`, `123456789`, `{"long":123456789}`},
		{`["float","long"]`, `11000000000`, `{"long":11000000000}`},
		{`["double","long"]`, `9007199254740993`, `{"long":9007199254740993}`},
		{`["float","double"]`, `0.123456789012`, `{"double":0.123456789012}`},
		{`["float","double"]`, `0.12345678901200000000001`, `{"double":0.123456789012}`},
		{`["float","double"]`, `0.1`, `{"float":0.1}`},
		{`["float","long"]`, `{"float":123456789}`, `{"float":123456790}`},
		{`["null","float"]`, `123456789`, `123456790`},
		{records, `{"f":123456789}`, `{"B":{"f":123456789}}`},
	} {
		assert.Equal(t, c.want, roundTrip(t, mustParse(t, Avro, c.schema), c.input), c.schema)
	}
}

func TestAvroRepeatedDefinitionMustHaveSameMeaning(t *testing.T) {
	twice := func(a, b string) string {
		return avroRecord(`{"name":"a","type":` + a + `},{"name":"b","type":` + b + `}`)
	}
	const money = `{"type":"fixed","name":"Money","size":4,"logicalType":"decimal","precision":8,"scale":`
	const inner = `{"type":"record","name":"I","fields":[{"name":"f","type":`
	for _, text := range []string{
		twice(money+`2}`, money+`4}`),
		twice(inner+`"int"}]}`, inner+`{"type":"int","logicalType":"date"}}]}`),
		twice(inner+`"int","default":1}]}`, inner+`"int","default":2}]}`),
	} {
		checkInvalid(t, Avro, map[string]string{text: "different definition"})
		_, err := ParseStored(&Source{Text: text})
		require.NoError(t, err)
	}
	mustParse(t, Avro, twice(inner+`"int","x":1,"y":2}]}`, inner+`{"type":"int"},"y":2,"x":1,"doc":"d"}]}`))
}

func TestAvroPrintingKeepsShadowedNullNamespace(t *testing.T) {
	using := func(name string) *Schema {
		return mustParse(t, Avro, `{"type":"record","name":"a.R","fields":[
			{"name":"p","type":{"type":"fixed","name":"X","namespace":"","size":1}},
			{"name":"q","type":{"type":"fixed","name":"X","size":2}},{"name":"r","type":"`+name+`"}]}`)
	}
	outer, inner := using(".X"), using("a.X")
	require.NotEqual(t, outer.Key(), inner.Key())
	require.NotEmpty(t, CanRead(outer, inner))
	const record = `{"p":"a","q":"bb","r":"c"}`
	require.Equal(t, record, roundTrip(t, mustParse(t, Avro, outer.Text()), record))
}
