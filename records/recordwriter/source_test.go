package recordwriter

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
)

const testLimit = 1 << 20

// convert returns a line for each record of in, and then the error.
func convert(t *testing.T, open func(io.Reader, int) Source, in io.Reader) string {
	t.Helper()
	encoding := Encoding{FindSchema: func(_ *Record, ref SchemaRef, _ bool) (Schema, error) {
		return Schema{ID: 9, Encode: func(text []byte) ([]byte, error) {
			return fmt.Appendf(nil, "%s%s:%s", ref.Subject, ref.Message, text), nil
		}}, nil
	}}
	show := func(data []byte) string {
		if data == nil {
			return "null"
		}
		return "<" + string(data) + ">"
	}
	var lines []string
	pipeline := Pipeline{
		Open:   func(in io.Reader) Source { return open(in, testLimit) },
		Encode: encoding.Encode,
		Write: func(_ *Record, r *kgo.Record) error {
			line := show(r.Key) + " " + show(r.Value)
			for _, h := range r.Headers {
				line += " " + h.Key + "=" + show(h.Value)
			}
			if !r.Timestamp.IsZero() {
				line += " @" + strconv.FormatInt(r.Timestamp.UnixMilli(), 10)
			}
			lines = append(lines, line)
			return nil
		},
	}
	if err := pipeline.Run(t.Context(), in); err != nil {
		lines = append(lines, err.Error())
	}
	return strings.Join(lines, "\n")
}

func TestJSONFormAcceptsWhatPeopleAndToolsWrite(t *testing.T) {
	t.Parallel()
	const id = "\x00\x00\x00\x00\x09"
	for _, c := range [][2]string{
		{`{"key":"","value":null}`, "<> null"},
		{`{"key":42,"value":{ "id": 12345678901234567890123, "p": [1.50, "\u00fc <"] }}`,
			`<42> <{"id":12345678901234567890123,"p":[1.50,"\u00fc <"]}>`},
		{`{"Value":"a\n","timestamp":1800000000000}`, "null <a\n> @1800000000000"},
		{`{"value":true,"timestampMs":5,"partition":null}`, "null <true> @5"},
		{`{"value":"","timestamp":"1970-01-01T01:00:01.5+01:00"}`, "null <> @1500"},
		{`{"key":"/w==","value":"","headers":[{"nameBase64":"/g==","value":"AA=="}],"base64":true}`,
			"<\xff> <> \xfe=<\x00>"},
		{`{"key":{"base64":"/w=="},"value":{"subject":"s","json":{"a": 1}}}`, "<\xff> <" + id + `s:{"a":1}>`},
		{`{"key":{},"value":{"subject":"Hi","base64":"x","to":1}}`, `<{}> <{"subject":"Hi","base64":"x","to":1}>`},
		{`{"value":"v","headers":{"b":1,"a":null}}`, "null <v> a=null b=<1>"},
		{`{"value":"v","headers":[{"key":"b","value":"1"},{"name":"a"}]}`, "null <v> b=<1> a=null"},
		{`{"topic":"t","partition":0,"offset":0,"tstype":"create","ts":7,"broker":1,"headers":["a","1","b",null],` +
			`"key":"k","payload":"v"}`, "<k> <v> a=<1> b=null @7"},
		{`{"key":-2,"keyFormat":"INT32","value":"s","valueFormat":"PROTOBUF","valueSchemaId":9,"valueMessage":"M"}`,
			"<\xff\xff\xff\xfe> <" + id + `M:"s">`},
		{`{"value":null,"valueFormat":"AVRO","valueSchemaId":9}`, "null <" + id + ":null>"},
		{`{"value":{"base64":"AA=="},"valueFormat":"JSON","valueSchemaId":9,` +
			`"headers":{"__value_schema_id":"\u0000\u0000\u0000\u0000\t"}}`,
			`null <:{"base64":"AA=="}> __value_schema_id=<` + id + ">"},
		{"\ufeff\r\n[\r\n {\"value\": 1},\r\n {\"value\": 2}\r\n]\n[]\n\n{\n\"value\":3}\n ",
			"null <1>\nnull <2>\nnull <3>"},
		{"\xff\xfe{\x00\"\x00v\x00a\x00l\x00u\x00e\x00\"\x00:\x00\"\x00\xf6\x00\"\x00}\x00", "null <ö>"},
		{"", ""},
	} {
		require.Equal(t, c[1], convert(t, JSONRecords, strings.NewReader(c[0])))
		require.Equal(t, c[1], convert(t, JSONRecords, iotest.OneByteReader(strings.NewReader(c[0]))))
	}
}

func TestJSONFormErrorsNameLineAndCause(t *testing.T) {
	t.Parallel()
	for input, want := range map[string]string{
		`{"key":"k"}`:                          `missing field "value"`,
		`{"value":1,"partitionID":0}`:          `unknown field "partitionID"`,
		`{"payload":1}`:                        "kcat -J",
		`{"value":1,"timestamp":1800000000}`:   "year 1970",
		`{"value":1,"timestamp":"31.01.2030"}`: `"2030-01-31T09:30:00Z"`,
		`{"value":1,"partition":"0"}`:          `field "partition" must be an integer`,
		`{"value":1,"partition":4294967296}`:   "32 bits",
		`{"value":1,"headers":[["k","v"]]}`:    `each of "headers" must be an object`,
		`{"value":1,"headers":["k=v"]}`:        "has no value",
		`{"value":1234,"base64":true}`:         "must be a string",
		`{"value":{"base64":"AP8"}}`:           "invalid base64",
		`{"value":"\ud83d"}`:                   "surrogate",
		"{\"value\":\"K\xf6ln\"}":              "line 3 is not UTF-8",
		`{"value":1},`:                         "unexpected text",
		"{\"value\":1\n{\"value\":2}":          "at line 4",
		`{"value":`:                            "EOF",
		`[`:                                    "EOF",
		`tea`:                                  "invalid character",
		`{"error":"timeout"}`:                  "incomplete export: timeout",
	} {
		got := convert(t, JSONRecords, strings.NewReader("{\"value\":0}\n\n"+input))
		require.Regexp(t, `^null <0>\nrecord 2 \(line 3\): `, got, input)
		require.Contains(t, got, want)
	}
}

// endless is a reader of a byte that counts them.
type endless struct{ count int }

func (e *endless) Read(p []byte) (int, error) {
	e.count += len(p)
	return copy(p, strings.Repeat("1", len(p))), nil
}

func TestSourcesRejectLargeRecordBeforeBufferingIt(t *testing.T) {
	t.Parallel()
	values := func(in io.Reader, limit int) Source { return JSONValues(in, limit, true) }
	for _, open := range []func(io.Reader, int) Source{Lines, TextLines, JSONRecords, values} {
		in := new(endless)
		require.Contains(t, convert(t, open, io.MultiReader(strings.NewReader(`{"value":"`), in)), "limit of 1 MiB")
		require.Less(t, in.count, 2*testLimit)
	}
	// The limit is not that of an array.
	element := `"` + strings.Repeat("x", testLimit/2) + `"`
	got := convert(t, values, strings.NewReader("["+strings.Repeat(element+",", 3)+"0]"))
	require.True(t, strings.HasSuffix(got, "null <0>"))
}

func TestLinesKeepBytesAndOrder(t *testing.T) {
	t.Parallel()
	var in, want strings.Builder
	for i := range 3000 {
		line := strings.Repeat("\xff", i%100) + strconv.Itoa(i)
		in.WriteString(line + "\r\n\n")
		want.WriteString("null <" + line + ">\nnull <>\n")
	}
	require.Equal(t, want.String()+"null <end>", convert(t, Lines, strings.NewReader(in.String()+"end")))
	broken := io.MultiReader(strings.NewReader("a\npartial"), iotest.ErrReader(errors.New("broken")))
	require.Equal(t, "null <a>\nrecord 2: broken", convert(t, Lines, broken))
}

func TestPipelineDoesNotWaitForMoreInput(t *testing.T) {
	t.Parallel()
	for _, open := range []func(io.Reader, int) Source{Lines, JSONRecords} {
		in, out := io.Pipe()
		go func() { _, _ = io.WriteString(out, "{\"value\":1}\n{\"val") }()
		written := errors.New("written")
		pipeline := Pipeline{
			Open:   func(in io.Reader) Source { return open(in, testLimit) },
			Encode: new(Encoding).Encode,
			Write:  func(*Record, *kgo.Record) error { return written },
		}
		timer := time.AfterFunc(time.Minute, func() { _ = out.Close() })
		require.ErrorIs(t, pipeline.Run(t.Context(), in), written)
		require.True(t, timer.Stop())
		require.NoError(t, out.Close())
	}
}

func TestByteOrderMarkBelongsToFile(t *testing.T) {
	t.Parallel()
	for input, want := range map[string]string{
		"\ufeffa\r\n\ufeff\xff":              "null <a>\nnull <\ufeff\xff>",
		"\xff\xfe\xe9\x00\r\x00\n\x00\n\x00": "null <é>\nnull <>",
		"\xfe\xff\x00a":                      "null <a>",
		"\xff\x00\n\xfe":                     "null <\xff\x00>\nnull <\xfe>",
		"\xef":                               "null <\xef>",
		"\ufeff":                             "",
		"\xff\xfe":                           "",
	} {
		require.Equal(t, want, convert(t, FileLines, iotest.OneByteReader(strings.NewReader(input))), "%q", input)
	}
	require.Contains(t, convert(t, FileLines, strings.NewReader("\xff\xfe\x00\x00a\x00\x00\x00")), "is not UTF-8")
}
