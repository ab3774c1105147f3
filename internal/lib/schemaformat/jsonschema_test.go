package schemaformat

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// compat-tests/clients/schemas runs the JSON Schema organization's test suite.

const (
	draft4    = `"$schema":"http://json-schema.org/draft-04/schema#"`
	draft2020 = `"$schema":"https://json-schema.org/draft/2020-12/schema"`
)

func TestJSONPrintedForms(t *testing.T) {
	s := mustParse(t, JSON, `{ "type": "object", "properties": {"b": {"maximum": 1e999999999}, "a": {"const": 1.50}},
		"title": "\u003cé\u003e" }`)
	require.Equal(t, `{"type":"object","properties":{"b":{"maximum":1e999999999},"a":{"const":1.5}},"title":"<é>"}`, s.Text())
	require.Equal(t, `{"properties":{"a":{"const":1.5},"b":{"maximum":1e999999999}},"title":"<é>","type":"object"}`,
		s.Normalized())
}

func TestJSONInvalidSchemas(t *testing.T) {
	cases := map[string]string{
		`"string"`: "a schema must be an object", `{"type":"text"}`: `"type" must be null, boolean`,
		`{"properties":{"a":{"required":true}}}`: `"required" in "a" must be an array`,
		`{"properties":{"a":1}}`:                 `"a" must be an object`,
		`{"minLength":-1}`:                       "not negative", `{"multipleOf":0}`: "greater than 0",
		`{"pattern":"["}`: "not a regular expression", `{"$ref":"#/definitions/x"}`: "points to nothing",
		`{"$ref":"#"}`: "leads back to itself", `{"anyOf":[{"type":"null"},{"allOf":[{"$ref":"#"}]}]}`: "leads back",
	}
	checkInvalid(t, JSON, cases)
	for text := range cases {
		s, err := ParseStored(&Source{Type: JSON, Text: text})
		require.NoError(t, err, text)
		_, _ = s.Encode([]byte(`{"a":1}`), "")
		CanRead(s, mustParse(t, JSON, `{"type":"object"}`))
	}
}

func TestJSONReferencesAreNeverRetrieved(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter,
		*http.Request) {
		t.Error("schema requested")
	}))
	defer server.Close()
	file := filepath.Join(t.TempDir(), "schema.json")
	require.NoError(t, os.WriteFile(file, []byte(`{}`), 0o600))
	for _, uri := range []string{server.URL, "file://" + file, file} {
		checkInvalid(t, JSON, map[string]string{fmt.Sprintf(`{"$ref":%q}`, uri): "never downloaded"})
		mustParse(t, JSON, fmt.Sprintf(`{"$schema":%q,"$id":%[1]q}`, uri))
	}
}

func TestJSONReferenceNames(t *testing.T) {
	const target = `{"$id":"https://example.com/types/id.json","definitions":{"a/b":{"type":"integer"}},"type":"integer"}`
	for _, c := range [][3]string{
		{"", "id.json", "id.json"}, {"", "./id.json#/definitions/a~1b", "id.json"}, {"", "my id", "my id"},
		{"", "https://example.com/types/id.json#", "anything"}, {"urn:order", "id.json", "id.json"},
		{"https://other.com/a/order.json", "id.json", "id.json"},
		{"https://other.com/a/order.json", "../id.json", "https://other.com/id.json"},
	} {
		s := mustParse(t, JSON, fmt.Sprintf(`{"$id":%q,"items":{"$ref":%q}}`, c[0], c[1]),
			reference(JSON, c[2], target))
		_, err := s.Encode([]byte(`[1,"2"]`), "")
		assert.ErrorContains(t, err, `field "[1]": expected integer, but got "2"`, c)
	}
}

func TestJSONValidation(t *testing.T) {
	for _, c := range []struct{ keywords, valid, invalid, want string }{
		{`"type":["integer","null"]`, `1.0`, `1.5`, `expected integer or null`},
		{`"enum":[{"a":1,"b":2}]`, `{"b":2.0,"a":1}`, `{}`, `expected one of`},
		{`"maximum":9007199254740992`, `9007199254740992`, `9007199254740993`, `"maximum" is 9007199254740992`},
		{`"minimum":1e999999998`, `1e999999999`, `1e-999999999`, `"minimum"`},
		{`"multipleOf":0.07`, `7e999999999`, `1e999999999`, `not a multiple of 0.07`},
		{draft4 + `,"minimum":1,"exclusiveMinimum":true`, `2`, `1`, `"exclusiveMinimum" is 1`},
		{`"maxLength":1`, `"😀"`, `"ab"`, `the length is 2`},
		{`"pattern":"^(?=.*\\d)(?!a)\\w+$"`, `"b1"`, `"a1"`, `does not match the pattern`},
		{`"items":[{"type":"null"}],"additionalItems":false`, `[null]`, `[null,1]`,
			`field "[1]": the schema does not allow it`},
		{draft2020 + `,"prefixItems":[true],"items":false`, `[1]`, `[1,2]`, `field "[1]"`},
		{`"prefixItems":[false],"maxItems":1`, `[1]`, `[1,2]`, `"maxItems"`}, // draft 7 is the default
		{`"uniqueItems":true`, `[1,"1"]`, `[1,1.0]`, `duplicate`},
		{`"contains":{"const":1}`, `[0,1]`, `[0]`, `"contains"`},
		{`"properties":{"next":{"$ref":"#"}},"required":["a"]`, `{"a":1}`, `{"a":1,"next":{}}`,
			`field "next.a": the field is required`},
		{`"patternProperties":{"^x":true},"additionalProperties":false`, `{"x1":1}`, `{"y":1}`, `field "y"`},
		{`"dependencies":{"a":["b"]}`, `{"b":1}`, `{"a":1}`, `field "b"`},
		{`"propertyNames":{"maxLength":1}`, `{"a":1}`, `{"ab":1}`, `field "ab"`},
		{`"oneOf":[{"minimum":1},{"maximum":2}]`, `3`, `2`, `matches 2 alternatives`},
		{`"not":{"type":"null"}`, `1`, `null`, `"not"`},
		{`"if":{"minimum":0},"then":{"const":1},"else":{"const":-1}`, `-1`, `2`, `expected one of [1]`},
		{draft2020 + `,"allOf":[{"properties":{"a":true}}],"unevaluatedProperties":false`, `{"a":1}`, `{"b":1}`,
			`field "b"`},
	} {
		s := mustParse(t, JSON, "{"+c.keywords+"}")
		assert.Equal(t, c.valid, roundTrip(t, s, " "+c.valid+"\n"))
		_, err := s.Encode([]byte(c.invalid), "")
		assert.ErrorIs(t, err, ErrInvalid, c.keywords)
		assert.ErrorContains(t, err, c.want)
	}
}

func TestJSONPatternWithLookaheadKeepsMeaningOfEscapes(t *testing.T) {
	for _, c := range []struct{ pattern, valid, invalid string }{
		{`^(?!x)\\p{L}+$`, "é", "p{L}"},
		{`\\A(?!x)[a-y]+\\z`, "b", "Abz"},
		{`^(?!x)[^]\\\\p$`, `a\\p`, "ap"},
		{`^(?!x)[\\w-.]+\\@$`, "a-.@", "é@"},
		{`^(?!x)(a|b)*$`, strings.Repeat("ab", 15_000), "c"},
	} {
		s := mustParse(t, JSON, `{"pattern":"`+c.pattern+`"}`)
		_, err := s.Encode([]byte(`"`+c.valid+`"`), "")
		assert.NoError(t, err, c.pattern)
		_, err = s.Encode([]byte(`"`+c.invalid+`"`), "")
		assert.ErrorContains(t, err, "does not match the pattern", c.pattern)
	}
}

func TestJSONPatternInJavaSyntaxFailsOnlyWhenUsed(t *testing.T) {
	s := mustParse(t, JSON, `{"not":{"type":"string","pattern":"a++"}}`)
	require.Equal(t, `1`, roundTrip(t, s, `1`))
	_, err := s.Encode([]byte(`"a"`), "")
	require.ErrorContains(t, err, "is not supported")
}

func TestJSONCompatibilityRules(t *testing.T) {
	const (
		str, num     = `"type":"string"`, `"type":"number"`
		closed       = `"additionalProperties":false`
		strings      = `"additionalProperties":{"type":"string"}`
		propertyA    = `"properties":{"a":{"type":"string"}}`
		numberA      = `"properties":{"a":{"type":"number"}}`
		stringOrNull = `[{"type":"string"},{"type":"null"}]`
		tree         = `"$defs":{"n":{"properties":{"next":{"$ref":"#/$defs/n"},"v":{"type":"%s"}}}},
			"$ref":"#/$defs/n"`
	)
	cases := []compatCase{
		{``, str, nil}, {num, `"type":"integer"`, nil}, {`"title":"new",` + str, str, nil},
		{`"type":"integer"`, num, rules("TYPE_NARROWED")}, {str, ``, rules("TYPE_NARROWED")},
		{str, num, rules("TYPE_CHANGED")}, {`"items":false`, ``, rules("ADDITIONAL_ITEMS_REMOVED")},
		{`"properties":{"a":false}`, propertyA, rules("SCHEMA_REMOVED a")},

		{`"enum":["a","b"]`, `"const":"a"`, nil}, {str, `"enum":["a"]`, nil},
		{`"enum":["a"]`, `"enum":["a","b"]`, rules("ENUM_ARRAY_NARROWED")}, {`"enum":["a"]`, str, rules("ENUM_ADDED")},
		{`"pattern":"a"`, str, rules("PATTERN_ADDED")}, {`"pattern":"a"`, `"pattern":"b"`, rules("PATTERN_CHANGED")},
		{`"pattern":"a"`, num, nil}, {`"minLength":0`, str, nil}, {`"maximum":1`, `"exclusiveMaximum":1`, nil},
		{`"exclusiveMaximum":1`, `"maximum":1`, rules("EXCLUSIVE_MAXIMUM_ADDED")},
		{`"multipleOf":0.5`, `"multipleOf":2`, nil}, {`"multipleOf":2`, num, rules("MULTIPLE_OF_ADDED")},
		{`"multipleOf":4`, `"multipleOf":2`, rules("MULTIPLE_OF_CHANGED")},

		{``, propertyA, nil}, {propertyA + "," + closed, closed, nil}, {`"properties":{"a":{}}`, ``, nil},
		{propertyA, ``, rules("PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL a")},
		{closed, propertyA + "," + closed, rules("PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL a")},
		{propertyA + "," + strings, strings, nil}, {strings, propertyA + "," + strings, nil},
		{numberA + "," + strings, strings, rules("PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL a")},
		{strings, numberA + "," + strings, rules("PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL a")},
		{propertyA, `"patternProperties":{"^a":{"type":"string"}}`, nil},
		{`"patternProperties":{"^a":{"type":"string"}},` + closed, propertyA + "," + closed, nil},
		{`"patternProperties":{"^a":{"type":"string"}}`, ``, rules("PATTERN_PROPERTIES_ADDED")},
		{closed, `"patternProperties":{"^a":true},` + closed, rules("PATTERN_PROPERTIES_REMOVED")},
		{numberA, propertyA, rules("TYPE_CHANGED a")}, {``, closed, nil},
		{closed, ``, rules("ADDITIONAL_PROPERTIES_REMOVED")}, {strings, ``, rules("ADDITIONAL_PROPERTIES_NARROWED")},
		{propertyA, propertyA + `,"required":["a"]`, nil},
		{propertyA + `,"required":["a"]`, propertyA, rules("REQUIRED_ATTRIBUTE_ADDED a")},
		{propertyA + `,"required":["a"]`, closed, rules("REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL a")},
		{`"properties":{"a":{"type":"string","default":""}},"required":["a"]`, closed, nil},
		{`"dependencies":{"a":["b"]}`, `"dependencies":{"a":["b","c"]}`, nil},
		{`"dependencies":{"a":["b","c"]}`, `"dependencies":{"a":["b"]}`, rules("DEPENDENCY_ARRAY_EXTENDED a")},
		{`"dependencies":{"a":{"required":["b"]}}`, ``, rules("DEPENDENCY_SCHEMA_ADDED a")},
		{`"propertyNames":{"maxLength":1}`, ``, rules("PROPERTY_NAMES_ADDED")},
		{draft2020 + `,"unevaluatedProperties":false`, ``, rules("UNEVALUATED_PROPERTIES_ADDED")},
		{draft2020 + `,"unevaluatedItems":false`, ``, rules("UNEVALUATED_ITEMS_ADDED")},
		{draft2020 + `,"unevaluatedProperties":false,` + propertyA, draft2020 + `,"unevaluatedProperties":false`, nil},
		{
			draft2020 + `,"unevaluatedProperties":false`, draft2020 + `,"unevaluatedProperties":false,` + propertyA,
			rules("PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL a"),
		},
		{
			draft2020 + `,"unevaluatedProperties":false,"allOf":[{` + propertyA +
				`},{"properties":{"b":{"type":"null"}}}]`,
			draft2020 + `,"unevaluatedProperties":false,"allOf":[{` + propertyA +
				`},{"properties":{"b":{"type":"null"}}}],"title":""`,
			nil,
		},
		{
			draft2020 + `,"unevaluatedProperties":false,"allOf":[{},{"minProperties":0}]`,
			draft2020 + `,"unevaluatedProperties":false,"allOf":[{},{` + propertyA + `}]`,
			rules("PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL a"),
		},

		{`"items":{` + str + `}`, `"items":{` + num + `}`, rules("TYPE_CHANGED []")},
		{`"items":[{` + str + `}]`, `"items":[],"additionalItems":false`, nil},
		{`"items":[{` + str + `}]`, `"items":[]`, rules("ITEM_ADDED_TO_OPEN_CONTENT_MODEL [0]")},
		{
			`"items":[],"additionalItems":false`, `"items":[true],"additionalItems":false`,
			rules("ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL [0]"),
		},
		{`"uniqueItems":true`, ``, rules("UNIQUE_ITEMS_ADDED")},
		{`"contains":{` + str + `}`, ``, rules("CONTAINS_ADDED")},

		{`"type":["string","null"]`, str, nil}, {`"oneOf":` + stringOrNull, `"type":["null","string"]`, nil},
		{`"anyOf":` + stringOrNull, `"oneOf":` + stringOrNull, nil},
		{str, `"oneOf":` + stringOrNull, rules("TYPE_CHANGED")},
		{`"oneOf":` + stringOrNull, num, rules("SUM_TYPE_NARROWED")},
		{`"oneOf":[{"minimum":1},{"maximum":2}]`, `"anyOf":[{"minimum":1},{"maximum":2}]`,
			rules("COMBINED_TYPE_CHANGED")},
		{`"type":["null","object"],` + numberA, `"type":["object","null"],` + propertyA, rules("TYPE_CHANGED a")},
		{`"allOf":[{"minimum":1}]`, `"allOf":[{"maximum":2},{"minimum":1}]`, nil},
		{`"allOf":[{"minimum":1},{"maximum":2}]`, `"allOf":[{"minimum":1}]`, rules("MAXIMUM_ADDED")},
		{`"not":{"type":"integer"}`, `"not":{` + num + `}`, nil}, {`"not":{` + num + `}`, ``, rules("NOT_ADDED")},
		{`"not":{` + num + `}`, `"not":{"type":"integer"}`, rules("NOT_TYPE_EXTENDED")},
		{`"if":{` + str + `},"then":{"maxLength":1}`, ``, rules("CONDITION_ADDED")},
		{fmt.Sprintf(tree, "number"), fmt.Sprintf(tree, "integer"), nil},
		{fmt.Sprintf(tree, "integer"), fmt.Sprintf(tree, "number"), rules("TYPE_NARROWED v")},
	}
	for keyword, rule := range map[string]string{
		"maximum": "MAXIMUM", "exclusiveMaximum": "EXCLUSIVE_MAXIMUM", "maxLength": "MAX_LENGTH",
		"maxItems": "MAX_ITEMS", "maxProperties": "MAX_PROPERTIES",
	} {
		low, high := fmt.Sprintf(`%q:1`, keyword), fmt.Sprintf(`%q:2`, keyword)
		cases = append(cases, compatCase{high, low, nil}, compatCase{low, high, rules(rule + "_DECREASED")},
			compatCase{low, ``, rules(rule + "_ADDED")})
	}
	for keyword, rule := range map[string]string{
		"minimum": "MINIMUM", "exclusiveMinimum": "EXCLUSIVE_MINIMUM", "minLength": "MIN_LENGTH",
		"minItems": "MIN_ITEMS", "minProperties": "MIN_PROPERTIES",
	} {
		low, high := fmt.Sprintf(`%q:1`, keyword), fmt.Sprintf(`%q:2`, keyword)
		cases = append(cases, compatCase{low, high, nil}, compatCase{high, low, rules(rule + "_INCREASED")},
			compatCase{low, ``, rules(rule + "_ADDED")})
	}
	checkCompat(t, JSON, func(keywords string) string { return "{" + keywords + "}" }, cases)
}

// While the first alternative is tried, B is compatible only under the assumption that A is.
func TestJSONCompatibilityDiscardsFailedAssumptions(t *testing.T) {
	schema := func(typ, first string) string {
		return `{"properties":{"first":` + first + `,"second":{"$ref":"#/definitions/B"}},"definitions":{
			"A":{"properties":{"b":{"$ref":"#/definitions/B"},"v":{"type":"` + typ + `"}}},
			"B":{"properties":{"a":{"$ref":"#/definitions/A"}}}}}`
	}
	checkCompat(t, JSON, unwrapped, []compatCase{{
		schema("string", `{"anyOf":[{"$ref":"#/definitions/A"},{}]}`), schema("number", `{"$ref":"#/definitions/A"}`),
		rules("TYPE_CHANGED first.v"),
	}})
}

func TestCellDoesNotGuessOrderOfDayAndMonth(t *testing.T) {
	s, err := mustParse(t, JSON, `{"pattern":"^\\d\\d/\\d\\d/\\d{4}$"}`).Shape("")
	require.NoError(t, err)
	_, err = s.AppendCell(nil, "2030-02-01", nil)
	require.Error(t, err)
	for _, cell := range []string{"01/02/2030", "31/01/2030", "01/31/2030"} {
		text, err := s.AppendCell(nil, cell, nil)
		require.NoError(t, err)
		require.Equal(t, `"`+cell+`"`, string(text))
	}
}
