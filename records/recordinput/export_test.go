package recordinput

import (
	"bufio"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/admin"
	"minikafka/internal/lib/schemaformat"
	"minikafka/records/recordquery"
	"minikafka/records/recordwriter"
)

func parseSchema(t testing.TB, text string) *schemaformat.Schema {
	t.Helper()
	source := &schemaformat.Source{Text: text}
	if strings.HasPrefix(text, "syntax") {
		source.Type = schemaformat.Protobuf
	} else if strings.Contains(text, `"properties"`) {
		source.Type = schemaformat.JSON
	}
	schema, err := schemaformat.Parse(source)
	require.NoError(t, err)
	return schema
}

// storedRecord returns the record that a consumer reads after value was produced. schema may be nil.
func storedRecord(t testing.TB, schema *schemaformat.Schema, value string) *admin.Record {
	t.Helper()
	r := &admin.Record{Topic: "t", Value: []byte(value), Headers: func(func(_, _ []byte) bool) {}}
	if schema != nil {
		payload, err := schema.Encode(r.Value, "")
		require.NoError(t, err, value)
		r.DecodedValue.Schema, r.DecodedValue.Format = schema, string(schema.Type())
		r.DecodedValue.JSON, err = schema.Decode(payload, 1<<20)
		require.NoError(t, err)
	}
	return r
}

func valueOf(r *admin.Record) string {
	if r.DecodedValue.JSON != nil {
		return string(r.DecodedValue.JSON)
	}
	return string(r.Value)
}

func exportCSV(t testing.TB, columns []string, records []*admin.Record) (table string, warnings []string) {
	t.Helper()
	selection, err := recordquery.NewSelection(columns)
	require.NoError(t, err)
	var text strings.Builder
	out := bufio.NewWriter(&text)
	export := NewCSVExport(out, selection)
	for _, r := range records {
		require.NoError(t, export.Write(r))
	}
	require.NoError(t, out.Flush())
	return text.String(), export.Warnings()[len(selection.Warnings()):]
}

// loadCSV returns the values of the records that a table produces.
func loadCSV(t testing.TB, schema *schemaformat.Schema, table string) (values []string) {
	t.Helper()
	var shape *schemaformat.Shape
	if schema != nil {
		var err error
		shape, err = schema.Shape("")
		require.NoError(t, err)
	}
	next := CSV(strings.NewReader(table), 1<<20, shape, nil, func(string) {})
	for {
		var r recordwriter.Record
		err := next(&r)
		if errors.Is(err, io.EOF) {
			return values
		}
		require.NoError(t, err, table)
		values = append(values, valueOf(storedRecord(t, schema, string(r.Value.Data))))
	}
}

const (
	avroSchema = `{"type":"record","name":"R","fields":[{"name":"s","type":"string","default":"WELCOME"},
		{"name":"o","type":["string","null"],"default":"x"},{"name":"n","type":"long","default":0},
		{"name":"u","type":["null","long","string","boolean"],"default":null},
		{"name":"d","default":"\u0000","type":{"type":"bytes","logicalType":"decimal","precision":30,"scale":2}},
		{"name":"p","default":null,"type":["null",
			{"type":"record","name":"a.Card","fields":[{"name":"id","type":["null","int"]}]},
			{"type":"record","name":"Bank","fields":[{"name":"id","type":"string"}]}]}]}`
	jsonSchema = `{"type":"object","properties":{"id":{"type":"integer"},"o":{"type":["string","null"]},
		"u":{"type":["number","string","object"]},"a.b":{"type":"integer"},
		"a":{"type":["object","null"],"properties":{"b":{"type":"integer"}}}}}`
	protobufSchema = `syntax = "proto3"; message R { uint64 big_id = 1; optional string s = 2; repeated int32 l = 3;
		map<string, string> m = 4; R next = 5; }`
)

type exportCase struct{ schema, columns, values string }

func (c exportCase) export(t *testing.T) (_ *schemaformat.Schema, want []string, table string, warnings []string) {
	t.Helper()
	var schema *schemaformat.Schema
	if c.schema != "" {
		schema = parseSchema(t, c.schema)
	}
	var records []*admin.Record
	for value := range strings.SplitSeq(c.values, "\n") {
		r := storedRecord(t, schema, value)
		records, want = append(records, r), append(want, valueOf(r))
	}
	table, warnings = exportCSV(t, []string{c.columns}, records)
	return schema, want, table, warnings
}

func TestExportedCSVLoadsAsSameRecords(t *testing.T) {
	t.Parallel()
	for _, c := range []exportCase{
		{avroSchema, "s,o", `{"s":"","o":""}` + "\n" + `{"s":" ","o":null}` + "\n" + `{"s":"s","o":"o"}`},
		{avroSchema, "s,o", `{"s":"a\r\nb\r","o":"NA"}` + "\n" + `{"s":"=1","o":"'=1"}` + "\n" + `{"s":"null"}`},
		{avroSchema, "n,u", `{"u":7}` + "\n" + `{"u":"7"}` + "\n" + `{"u":true}` + "\n" + `{"u":"true"}` + "\n{}"},
		{avroSchema, "n,d", `{"n":-9223372036854775808,"d":1234567890123456789012345678.90}`},
		{avroSchema, "n,p", `{"p":{"a.Card":{"id":1}}}` + "\n" + `{"p":{"Bank":{"id":"1"}}}` + "\n{}"},
		{avroSchema, "n,p.a.Card.id,p.Bank.id",
			`{"p":{"a.Card":{"id":1}}}` + "\n" + `{"p":{"Bank":{"id":""}}}` + "\n{}"},
		{jsonSchema, "id,o", `{"id":1}` + "\n" + `{"id":1,"o":null}` + "\n" + `{"o":"null"}` + "\n" + `{"o":""}`},
		{jsonSchema, "u,extra",
			`{"u":1.50,"extra":"1.50"}` + "\n" + `{"u":{"a":1},"extra":"null"}` + "\n" + `{"extra":null}`},
		{jsonSchema, "o,id", `{}` + "\n" + `{"id":1}`},
		{jsonSchema, `a.b,"a.b"`, `{"a":{"b":1}}` + "\n" + `{"a.b":2}`},
		{protobufSchema, "big_id,s,l[0],l[1],m.k.io,next.s", `{"big_id":"18446744073709551615","s":"","l":[1]}` + "\n" +
			`{"l":[0,2],"m":{"k.io":""},"next":{"s":"x"}}`},
		{"", `"Price (EUR)",""," a","\"q\"",@timestamp,"@key",x.y,"a|b"`,
			`{"Price (EUR)":"1","":""," a":"","\"q\"":"","@timestamp":"","@key":"","x.y":"","a|b":""}`},
		{"", `a.b,"a.b"`, `{"a":{"b":"2"},"a.b":"1"}`},
		{"", `"a.b.c",a.b.c,a.d,"a.d"`, `{"a.b.c":"1","a":{"b":{"c":"2"},"d":"3"},"a.d":"4"}`},
		{jsonSchema, `x.y,"x.y"`, `{"x":{"y":"2"},"x.y":"1"}`},
		{"", `"2030"`, `{"2030":""}`},
		{"", `"a|b"`, `{"a|b":"1|2"}`},
	} {
		schema, want, table, warnings := c.export(t)
		require.Empty(t, warnings, table)
		require.Equal(t, want, loadCSV(t, schema, table), table)
	}
}

func TestExportWithoutSchemaDoesNotWarnAboutTypes(t *testing.T) {
	t.Parallel()
	_, _, table, warnings := exportCase{"", "n,a.b,2030", `{"n":1,"a":{"b":true}}`}.export(t)
	require.Equal(t, "n,a.b,2030\n1,true,\n", table)
	require.Empty(t, warnings)
}

func TestExportSaysWhatCSVCannotRepresent(t *testing.T) {
	t.Parallel()
	for c, want := range map[exportCase]string{
		{avroSchema, "o,u", `{"o":null}`}:                                           "the row has no value",
		{avroSchema, "s", `{"s":"a\u0000"}`}:                                        "s has the character NUL",
		{avroSchema, "n,p.a.Card.id", `{"p":{"a.Card":{"id":null}}}`}:               "but its columns are empty",
		{jsonSchema, "u", `{"u":"{}"}`}:                                             `u is "{}", which loads as {}`,
		{jsonSchema, "id,a.b", `{"a":{"b":1}}`}:                                     `a.b loads as the field "a.b"`,
		{jsonSchema, `id,a."b"`, `{"id":1,"a":null}`}:                               "a is null",
		{protobufSchema, "m[*]", `{"m":{"k":"v"}}`}:                                 "the header does not load",
		{"", `a,a.b,"a.b"`, `{"a":{"b":1}}`}:                                        "the header does not load",
		{jsonSchema, "extra", `{"extra":7}`}:                                        `extra is 7, which loads as "7"`,
		{`{"properties":{"d":{"type":"string","format":"uuid"}}}`, "d", `{"d":""}`}: "loads as no value",
	} {
		_, _, table, warnings := c.export(t)
		require.Len(t, warnings, 1, table)
		require.Contains(t, warnings[0], want)
		require.NotContains(t, table, "\x00")
	}
}
