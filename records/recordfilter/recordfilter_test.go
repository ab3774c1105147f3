package recordfilter

import (
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/admin"
)

func recordWithValue(value string) *admin.Record {
	return &admin.Record{Value: []byte(value), Headers: func(func(_, _ []byte) bool) {}}
}

func matchesValue(t *testing.T, c Conditions, value string) bool {
	f, err := New(c)
	require.NoError(t, err)
	matches, unknown := f.Match(recordWithValue(value), nil, nil)
	require.NoError(t, unknown)
	return matches
}

func TestFieldPathsTakeFormsOfJqAndJSONPath(t *testing.T) {
	const doc = ` {"a": [1, {"b": null}, "x"], "0": 1e999, "c\u0064": {"e": [ ]}, "$id": 7, "x.y": 2, "k=v": 3,
		"first name": "Zo\u00eb", "items": [{"sku": "A", "n": 1}, {"sku": "B", "n": 20}], "id": 9007199254740993} `
	for field, want := range map[string]bool{
		"a.0=1": true, "a.1.b=null": true, "a.2=x": true, "0=1e999": true, "cd.e": true, "$id=7": true,
		"a.3": false, "a.b": false, "a.2.0": false, "a.1.b.c": false, "0.0": false, "1": false, "cd.e.0": false,
		"items[0].sku=A": true, ".items[1].sku == \"B\"": true, "$.items[0].sku=B": false, "items.[0].n=1": true,
		"items[-1].sku=B": true, "items[-2].sku=A": true, "items[-3]": false,
		"items[*].sku=B": true, "items[].n>10": true, "items.*.sku=A": true, "items[*].sku=C": false,
		"cd.*": true, "cd.e[*]": false, "*.e": true,
		`["x.y"]=2`: true, `$['x.y']=2`: true, `."x.y"=2`: true, "x.y=2": true, `"k=v"=3`: true,
		"first name=Zoë": true, " first name != Zoë ": false,
		"id=9007199254740993": true, "id=9007199254740992": false, "id>9007199254740992": true, "id<1e16": true,
	} {
		require.Equal(t, want, matchesValue(t, Conditions{Fields: []string{field}}, doc), field)
	}
	require.True(t, matchesValue(t, Conditions{Fields: []string{".[].a=2"}}, `[{"a":1},{"a":2}]`))
	require.False(t, matchesValue(t, Conditions{Fields: []string{"a"}}, `{"a":1,`))
}

func TestFieldNameIsNeverPattern(t *testing.T) {
	for _, name := range []string{"", "#", "a*", "a?", "@this", "a.b", "a|b", `a\`, "!true", "{a}", "..", "-1", "é*"} {
		condition := Conditions{Fields: []string{strconv.Quote(name) + "=1"}}
		require.True(t, matchesValue(t, condition, `{"ab":2,`+strconv.Quote(name)+`:1}`), name)
		require.False(t, matchesValue(t, condition, `{"ab":1,"éb":1,"a":{"b":1}}`), name)
	}
}

func TestUnsupportedFieldPathsAreRejected(t *testing.T) {
	for _, field := range []string{
		"", "=1", "$..sku", "a..b", "a.", "items[0", "items[0:2]", "items[?(@.n>1)]", "items | length > 1", "a!1",
		"items[sku]", "total=>5", "total=< 5", strings.Repeat("a.", 16) + "a",
	} {
		_, err := New(Conditions{Fields: []string{field}})
		require.ErrorIs(t, err, admin.ErrInvalidArgument, field)
	}
}

func TestTextThatResemblesComparisonIsMatched(t *testing.T) {
	for _, field := range []string{"age==>5", `age=">5"`, "name=<none>"} {
		require.True(t, matchesValue(t, Conditions{Fields: []string{field}}, `{"age":">5","name":"<none>"}`), field)
	}
}

func TestTextEqualsNumberOnlyInSameSpelling(t *testing.T) {
	const doc = `{"version":"1.1","price":1.1,"id":"9007199254740993"}`
	for field, want := range map[string]bool{
		"version=1.10": false, "version!=1.10": true, "version=1.1": true, "price=1.10": true, `price="1.10"`: false,
		"id=9007199254740993": true, "id>9007199254740992": true, "id<10000000000000000": true,
	} {
		require.Equal(t, want, matchesValue(t, Conditions{Fields: []string{field}}, doc), field)
	}
}

func TestBarSeparatesAlternatives(t *testing.T) {
	const doc = `{"state":"lost","n":2.0,"pair":"a|b","blank":""}`
	for field, want := range map[string]bool{
		"state=lost|booked": true, "state = booked | lost": true, "state=open|booked": false,
		`state="x|y"|"lost"`:  true,
		`state="lost|booked"`: false, "state!=lost|booked": false, "state!=open|booked": true, "n=1|2": true,
		"pair=a|b": true, `pair="a|b"`: true, "pair!=a|b": false, "pair=a": false, "absent!=a|b": false,
		"blank=|": false, "blank=a||b": false, `blank=a|""`: true,
	} {
		require.Equal(t, want, matchesValue(t, Conditions{Fields: []string{field}}, doc), field)
	}
}

func TestOnlyTwoValuesForOneFieldAreRejected(t *testing.T) {
	for fields, isRejected := range map[string]bool{
		"s=lost s=booked": true, "s=a $.s=b": true, "n=1 n=2": true, "s=a|b s=c|d": true,
		"s=a s!=a": false, "n>=5 n<5": false, "n>10 n<5": false, "t<2030-01-01 t>2030-02-01": false,
		"s=a|b s=b|c": false, "s=a s=a": false, "n=1.0 n=1": false, `n="1" n=1.0`: false, "n>5 n<10": false,
		"n>=5 n<=5": false, "s s=a": false, "s!=a s!=b": false, "tags[*]=a tags[*]=b": false, "a=1 b=2": false,
		"t=2030-01-01 t=2030-01-01T00:00:00Z": false, "t>2030-01-31 t<2030-02": false, "n=7 n>=7": false,
	} {
		_, err := New(Conditions{Fields: strings.Fields(fields)})
		require.Equal(t, isRejected, err != nil, "%s: %v", fields, err)
	}
	_, err := New(Conditions{Fields: []string{"state=lost", "state=booked"}})
	require.ErrorContains(t, err, "'state=lost|booked'")
}

func TestMissingFieldNamesPathThatNoRecordHad(t *testing.T) {
	f, err := New(Conditions{Fields: []string{"total>1", "items[*].sku = A"}})
	require.NoError(t, err)
	require.Empty(t, f.MissingField(), "no record was tested")
	for _, step := range []struct{ value, want string }{
		{`{}`, "total"}, {`{"total":0}`, ""}, {`{"total":2}`, "items[*].sku"},
		{`{"total":2,"items":[{"sku":"B"}]}`, ""},
	} {
		_, _ = f.Match(recordWithValue(step.value), nil, nil)
		require.Equal(t, step.want, f.MissingField(), step.value)
	}
}

func TestTextMatchesHoweverJSONEscapesIt(t *testing.T) {
	const doc = `{"n\u00e4me":"M\u00fcller","city":"\u6771\u4eac","team":"R\u0026D","url":"a\/b",` +
		`"mood":"\ud83d\ude00","quote":"say \"hi\"","path":"C:\\u0041"}`
	for text, want := range map[string]bool{
		"müller": true, "MÜLLER": true, "東京": true, "r&d": true, "a/b": true, "😀": true, `say "hi"`: true,
		`"näme":"Müller"`: true, `M\u00fcller`: true, `c:\u0041`: true, "Muller": false,
	} {
		require.Equal(t, want, matchesValue(t, Conditions{Text: text}, doc), text)
		require.Equal(t, want, matchesValue(t, Conditions{Text: text}, `5" \x \ud83d `+doc+`\u00`), text)
	}
}

func TestTextIgnoresCaseInEveryScript(t *testing.T) {
	const doc = `{"city":"İSTANBUL","street":"ΟΔΟΣ","name":"Ёлка","word":"STRAẞE"}`
	for text, want := range map[string]bool{
		"istanbul": true, "İstanbul": true, "οδος": true, "ёЛКА": true, "straße": true, "елка": false, "οδοι": false,
	} {
		require.Equal(t, want, matchesValue(t, Conditions{Text: text}, doc), text)
	}
}

func TestFieldsMatchInPythonJSONWithNaN(t *testing.T) {
	const doc = `{"mean": NaN, "min": -Infinity, "max": Infinity, "id": 7}`
	for field, want := range map[string]bool{
		"id=7": true, "mean=NaN": true, "mean<1": false, "mean>1": false, "mean!=1": true,
		"min<0": true, "max>1e9": true,
	} {
		require.Equal(t, want, matchesValue(t, Conditions{Fields: []string{field}}, doc), field)
	}
}

func FuzzFilter(f *testing.F) {
	f.Add(`a[*]."b"=1`, `{"a":[{"b":1}],"c":"\u00e4`)
	f.Add(`[-1]`, `["\`)
	f.Fuzz(func(t *testing.T, text, value string) {
		if text != "" {
			require.True(t, matchesValue(t, Conditions{Text: "needle"}, value+"needle"))
			matchesValue(t, Conditions{Text: text}, value)
		}
		if _, err := New(Conditions{Fields: []string{text}}); err == nil {
			matchesValue(t, Conditions{Fields: []string{text}}, value)
		}
	})
}

func BenchmarkFieldCondition(b *testing.B) {
	r := recordWithValue(`{"id":123456,"customer":{"name":"Ada Lovelace","country":"GB"},"note":"` +
		strings.Repeat("x", 150) + `","items":[{"sku":"A","n":1},{"sku":"B","n":2}],"total":99.5}`)
	f, err := New(Conditions{Fields: []string{"total>100"}})
	require.NoError(b, err)
	for b.Loop() {
		_, _ = f.Match(r, nil, nil)
	}
}

func BenchmarkTextConditionOutsideASCII(b *testing.B) {
	r := recordWithValue(`{"note":"` + strings.Repeat(`Müller 東京 Заказ доставлен M\u00fcller Город `, 4) + `"}`)
	f, err := New(Conditions{Text: "Грузится"})
	require.NoError(b, err)
	for b.Loop() {
		_, _ = f.Match(r, nil, nil)
	}
}

func TestSpringsIntegerHeadersMatchAsNumbers(t *testing.T) {
	const name = "kafka_dlt-original-partition"
	r := &admin.Record{Headers: func(yield func(_, _ []byte) bool) { yield([]byte(name), []byte{0, 0, 1, 0x41}) }}
	for _, c := range []struct {
		conditions Conditions
		want       bool
	}{
		{Conditions{Headers: []string{name + "=321"}}, true},
		{Conditions{Headers: []string{name + "=32"}}, false},
		{Conditions{Text: "321"}, true},
		{Conditions{Text: "a"}, false},
	} {
		f, err := New(c.conditions)
		require.NoError(t, err)
		matches, _ := f.Match(r, nil, nil)
		require.Equal(t, c.want, matches, c.conditions)
	}
}
