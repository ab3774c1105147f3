package recordinput

import (
	"bufio"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/schemaformat"
	"minikafka/records/recordquery"
	"minikafka/records/recordwriter"
)

// readCSV returns the values of a table, and then the error. schema may be empty.
func readCSV(t *testing.T, schema, table string) string {
	t.Helper()
	var shape *schemaformat.Shape
	if schema != "" {
		var err error
		shape, err = parseSchema(t, schema).Shape("")
		require.NoError(t, err)
	}
	next := CSV(strings.NewReader(table), 1<<20, shape, nil, func(string) {})
	var values []string
	for {
		var r recordwriter.Record
		if err := next(&r); errors.Is(err, io.EOF) {
			return strings.Join(values, " ")
		} else if err != nil {
			return strings.Join(append(values, err.Error()), " ")
		}
		values = append(values, string(r.Value.Data))
	}
}

const itemSchema = `{"type":"record","name":"Item","fields":[
	{"name":"unit_price","type":"double"},{"name":"n","type":["null","long"]},{"name":"ok","type":"boolean"},
	{"name":"day","type":{"type":"int","logicalType":"date"}},{"name":"note","type":"string","default":"none"},
	{"name":"at","type":{"type":"long","logicalType":"timestamp-millis"}},
	{"name":"size","type":{"type":"enum","name":"Size","symbols":["SMALL"]}},
	{"name":"tags","type":{"type":"array","items":"string"}},{"name":"any","type":["long","string"]},
	{"name":"to","type":["null",{"type":"record","name":"To","fields":[{"name":"zip","type":"string"}]}]}]}`

func TestCSVCellsGetTypesOfSchema(t *testing.T) {
	t.Parallel()
	for _, c := range [][2]string{
		{"Unit Price;n\n1.234,50;1.000\n-,5;\n", `{"unit_price":1234.50,"n":1000} {"unit_price":-0.5,"n":null}`},
		{"unit_price;n\n1.234;1\n2,5;2\n", `{"unit_price":1234,"n":1} {"unit_price":2.5,"n":2}`},
		{"unit_price;n\n1.234;1\n2.5;2\n", `{"unit_price":1.234,"n":1} {"unit_price":2.5,"n":2}`},
		{"unit_price,n\n1.234, 9223372036854775807\n", `{"unit_price":1.234,"n":9223372036854775807}`},
		{"ok\tsize\tnote\nTRUE\tsmall\t\n\t\t\nno\tSMALL\t ",
			`{"ok":true,"size":"SMALL"} {"ok":false,"size":"SMALL","note":" "}`},
		{"day,at\n31.01.2030,2030-01-31 09:30:00+01\n", `{"day":"2030-01-31","at":"2030-01-31T09:30:00+01:00"}`},
		{"n, note\n7.0, a \n", `{"n":7,"note":"a "}`},
		{"at\n1800000000000\n", `{"at":1800000000000}`},
		{"tags,any,to.zip,\n\"[\"\"a\"\"]\",007,01,\n[],x,,",
			`{"tags":["a"],"any":{"string":"007"},"to":{"zip":"01"}} {"tags":[],"any":{"string":"x"},"to":null}`},
	} {
		require.Equal(t, c[1], readCSV(t, itemSchema, c[0]))
	}
	require.Equal(t, `{"id":"007","a.b":"1,5","c":""}`, readCSV(t, "", "\ufeffid; a.b;c\r\n\r\n007;1,5;\r\n"))
}

func TestCSVLoadsFilesOfOtherPrograms(t *testing.T) {
	t.Parallel()
	const want = `{"n":100000,"ok":true,"note":"NA"} {"n":null,"ok":false}`
	for program, table := range map[string]string{
		"pandas":          ",n,ok,note\n0,100000.0,True,NA\n5,,False,\n",
		"R":               `"","n","ok","note"` + "\n" + `"1",1e+05,TRUE,"NA"` + "\n" + `"2",NA,FALSE,NA` + "\n",
		"R, no row names": `"n";"ok";"note"` + "\n" + `1e+05;TRUE;"NA"` + "\n" + `NA;FALSE;NA` + "\n",
		"sqlite3":         "n|ok|note\n100000|1|NA\n|0|\n",
		"Python QUOTE_ALL": `"n","ok","note"` + "\r\n" + `"100000","True","NA"` + "\r\n\"\",\"\",\"\"\r\n" +
			`"","False",""`,
		"typed": "n, ok, note\n100000, yes, \"NA\"\nNULL, no, \n",
	} {
		require.Equal(t, want, readCSV(t, itemSchema, table), program)
	}
	require.Equal(t, `{"a|b":"1|2","c":"5\" disk"}`, readCSV(t, "", "a|b,c\n1|2,5\" disk\n"))
	require.Contains(t, readCSV(t, "", ",mpg\nMazda,21\n"), `"Mazda" is no row number`)
}

func TestCSVSkipsUnnamedColumnSilentlyOnlyIfItCountsRows(t *testing.T) {
	t.Parallel()
	for index, want := range map[string]string{
		"0 1 2":       "row row row EOF",
		"1 2 3":       "row row row EOF",
		"0 5 9":       "row warning row row EOF",
		"2 0 1":       "warning row row row EOF",
		"90210 10001": `column 1 has no name, and "90210" is no row number`,
		"1001 1002":   `column 1 has no name, and "1001" is no row number`,
		"001 002":     `column 1 has no name, and "001" is no row number`,
	} {
		var events []string
		table := ",a\n" + strings.ReplaceAll(index, " ", ",x\n") + ",x\n"
		next := CSV(strings.NewReader(table), 100, nil, nil, func(string) { events = append(events, "warning") })
		err := next(new(recordwriter.Record))
		for ; err == nil; err = next(new(recordwriter.Record)) {
			events = append(events, "row")
		}
		cause, _, _ := strings.Cut(err.Error(), ";")
		require.Equal(t, want, strings.Join(append(events, cause), " "), index)
	}
}

func TestCSVLoadsWhatIsNotAmbiguous(t *testing.T) {
	t.Parallel()
	for table, want := range map[string]string{
		"n,ok\r1,true\r": `{"n":1,"ok":true}`,
		"Items,,\n,,\nAs of today,,\nn,OK,to.zip\n1,true,": `{"n":1,"ok":true,"to":null}`,
		"n,,\n1,,\n":                             `{"n":1}`,
		"unit_price\n(1.5)\n2.50-\n１２．５":         `{"unit_price":-1.5} {"unit_price":-2.50} {"unit_price":12.5}`,
		"n,ok\nn/a,1\n\\N,1":                     `{"n":null,"ok":true} {"n":null,"ok":true}`,
		"day\n3/3/2030\n01/02/2030\n31/01/2030":  `{"day":"2030-03-03"} {"day":"2030-02-01"} {"day":"2030-01-31"}`,
		"day,at\n1/2/2030,1/31/2030 9:30 PM UTC": `{"day":"2030-01-02","at":"2030-01-31T21:30:00Z"}`,
		`"note","size"` + "\nNA,SMALL":           `{"note":"NA","size":"SMALL"}`,
	} {
		require.Equal(t, want, readCSV(t, itemSchema, table), table)
	}
	require.Equal(t, `{"id":"1","region":"NA"}`, readCSV(t, "", `"id","region"`+"\n1,NA"))
}

// Python's QUOTE_NONNUMERIC writes "" for None.
func TestCSVReadsEmptyTextOnlyWhereItIsValid(t *testing.T) {
	t.Parallel()
	const schema = `{"type":"record","name":"R","fields":[{"name":"n","type":"int"},
		{"name":"s","type":["null","string"]},{"name":"day","type":["null",{"type":"int","logicalType":"date"}]},
		{"name":"id","type":["null",{"type":"string","logicalType":"uuid"}]}]}`
	require.Equal(t, `{"n":1,"s":"","day":null,"id":null} {"n":2,"s":null,"day":null,"id":null}`,
		readCSV(t, schema, "n,s,day,id\n"+`1,"","",""`+"\n2,,NULL,"))
	require.Equal(t, `{"n":1} {"n":2,"code":"NA"}`, readCSV(t,
		`{"properties":{"n":{"type":"integer"},"code":{"type":"string","minLength":2}}}`, "n,code\n1,\"\"\n2,NA"))
}

func TestCSVColumnWithoutTypeInSchemaIsText(t *testing.T) {
	t.Parallel()
	require.Equal(t, `{"id":1,"zip":"12345"} {"id":2,"zip":"true"}`,
		readCSV(t, jsonSchema, "id,zip\n1,12345\n2,true"))
	require.Equal(t, `{"v1.10":"a"}`,
		readCSV(t, `{"properties":{},"additionalProperties":{"type":["string","object"]}}`, "v1.10\na"))
}

func TestCSVHeaderIsPath(t *testing.T) {
	t.Parallel()
	for table, want := range map[string]string{
		"tags[0],tags[1],$.n\na,b,1\na,,1": `{"tags":["a","b"],"n":1} {"tags":["a"],"n":1}`,
		"tags[*]\n\"[\"\"a\"\"]\"":         `{"tags":["a"]}`,
		"any.long,any.string\n1,\n,1":      `{"any":{"long":1}} {"any":{"string":"1"}}`,
		"any\n7\n\"7\"":                    `{"any":{"long":7}} {"any":{"string":"7"}}`,
		"tags[1]\na":                       "the element [0] must come first",
		"to[*].zip\na":                     "parts of several elements",
	} {
		require.Contains(t, readCSV(t, itemSchema, table), want)
	}
	require.Equal(t, `{"a.b":"1",".NET":"2","x[0]":"3"}`, readCSV(t, "", `"""a.b""",.NET,x[0]`+"\n1,2,3"))
}

func TestKeyFieldFindsColumnByPath(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"Price (EUR)", `"Price (EUR)"`, `$["Price (EUR)"]`} {
		var r recordwriter.Record
		next := CSV(strings.NewReader("a,Price (EUR)\n1,2"), 100, nil, NewKeyField(name, nil), nil)
		require.NoError(t, next(&r), name)
		require.Equal(t, "2", string(r.Key.Data))
	}
}

func TestCSVReadsTextAsConsumePrintsIt(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		"=1+2", "+49 30 1234", "@ada", "-", " =x", "'=x", "''=x", "'", "'tis", "-5", "'-5", "' -5", "' '=x",
	} {
		var table strings.Builder
		w := bufio.NewWriter(&table)
		write := recordquery.NewCSVWriter(w, []string{"@key"})
		require.NoError(t, write([]recordquery.Cell{{Kind: recordquery.String, Text: text}}))
		require.NoError(t, w.Flush())
		require.Equal(t, `{"@key":"`+text+`"}`, readCSV(t, "", table.String()))
	}
}

func TestCSVRejectsWhatItWouldHaveToGuess(t *testing.T) {
	t.Parallel()
	for table, want := range map[string]string{
		"unit_price;n\n1.234;1\n":           "can be 1.234 or 1234",
		"n,ok\n1.000,1\n":                   "can be 1.000 or 1000",
		"unit_price;n\n1,5;1\n2.5;1\n":      "decimal mark ','",
		"unit_price\n$12\n":                 "not a number",
		"unit_price;n\n12,-;1\n":            "not a number",
		"day\n31/01/2030\n1/31/2030\n":      "like 2030-01-31",
		"day,note\n01/02/2030,31/01/2030\n": "like 2030-01-31",
		"Items,,\na,b,c\n":                  "remove any title",
		"n\n1.23457E+18\n":                  "exponent",
		"day\n01/02/2030\n":                 "like 2030-01-31",
		"at\n2030-01-31 09:30\n":            "time zone",
		"at\n1800000000\n":                  "time zone",
		"ok,n\n,1\n":                        `column "ok" is empty`,
		"price,n\n1,1\n":                    `column "price": the schema has no such field`,
		"n,N\n1,1\n":                        "earlier column",
		"size\nLARGE\n":                     `not one of "SMALL"`,
		"tags,n\n\"a,b\",1\n":               "not JSON",
	} {
		require.Contains(t, readCSV(t, itemSchema, table), want)
	}
	for table, want := range map[string]string{
		"Orders,,\nid,a,b\n1,2,3\n": "remove any title",
		"Orders\nid,a\n1,2\n":       "remove any title",
		"5\" disk,a\r1,2\r":         "carriage return",
		"1,tea\n2,cake\n":           "add a first row",
		"id,a\n1,2\nid,a\n":         "repeats the header",
		"id,a\n1,K\xf6ln\n":         "line 2 is not UTF-8",
	} {
		require.Contains(t, readCSV(t, "", table), want)
	}
}
