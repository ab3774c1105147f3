package recordmask

import (
	"encoding/json/v2"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/tidwall/gjson"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin/schema"
	"minikafka/internal/kclient/properties"
	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/lib/timelayout"
	"minikafka/internal/spec/registryspec"
	"minikafka/internal/testutil/randomschema"
	"minikafka/internal/testutil/testtier"
	"minikafka/records/recordgen"
)

// schemaFixture masks records that have one schema.
type schemaFixture struct {
	*testing.T
	schema  *schemaformat.Schema
	decoder *schema.Decoder
	masker  *Masker
}

func newSchemaFixture(t *testing.T, typ schemaformat.Type, text, masks string) schemaFixture {
	t.Helper()
	registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/versions") { // The records have no topic.
			assert.NoError(t, json.MarshalWrite(w, []schema.SubjectVersion{{Subject: "-value", Version: 1}}))
			return
		}
		assert.NoError(t, json.MarshalWrite(w, schema.Definition{Type: typ, Text: text}))
	}))
	t.Cleanup(registry.Close)
	client, err := schema.New(properties.Properties{schema.URLProperty: registry.URL})
	require.NoError(t, err)
	f := schemaFixture{T: t, decoder: &schema.Decoder{Registry: client, MaxBytes: 1 << 20}}
	f.schema, err = schemaformat.Parse(&schemaformat.Source{Type: typ, Text: text})
	require.NoError(t, err)
	f.masker, err = New([]string{masks}, nil)
	require.NoError(t, err)
	return f
}

func (f schemaFixture) encode(text string) []byte {
	payload, err := f.schema.Encode([]byte(text), "")
	require.NoError(f, err)
	return registryspec.Frame(1, payload)
}

// decode requires a valid record, and returns its JSON.
func (f schemaFixture) decode(framed []byte) string {
	payload := framed[len(registryspec.Frame(1, nil)):]
	randomschema.RequireValid(f, f.schema, payload)
	text, err := f.schema.Decode(payload, 1<<20)
	require.NoError(f, err)
	return string(text)
}

func (f schemaFixture) mask(text string) string {
	r := &kgo.Record{Value: f.encode(text)}
	require.NoError(f, f.masker.Apply(f.Context(), f.decoder, r), "%s\n%s", f.schema.Text(), text)
	return f.decode(r.Value)
}

// requireNoTextStays requires that each text of the last masked value, however short, is masked and has changed.
func (f schemaFixture) requireNoTextStays() {
	p := &f.masker.parts[1]
	for l := range leavesOf(p.root) {
		require.True(f, p.isMasked(l), l.Raw)
		if d := p.described[l.Index]; l.Str != "" && d.symbols == nil {
			pseudonym, err := f.masker.appendPseudonym(nil, l, d, false /* isKey */)
			require.NoError(f, err)
			require.NotEqual(f, l.Str, gjson.ParseBytes(pseudonym).Str)
		}
	}
}

func objectWith(field string) string { return `{"type":"object","properties":{"a":` + field + `}}` }

// requireSameLayouts requires that each time in original has become another time with the same layout.
func requireSameLayouts(t *testing.T, original, masked gjson.Result) {
	count := map[timelayout.Layout]int{}
	for l := range leavesOf(original) {
		if layout, _, ok := timelayout.Detect(l.Str); ok {
			count[layout]++
		}
	}
	for l := range leavesOf(masked) {
		if layout, _, ok := timelayout.Detect(l.Str); ok {
			count[layout]--
		}
	}
	for layout, missing := range count {
		require.LessOrEqual(t, missing, 0, "%v\n%s\n%s", layout, original.Raw, masked.Raw)
	}
}

func TestMaskedRecordsOfRandomSchemasAreValid(t *testing.T) {
	t.Parallel()
	for seed := range uint64(testtier.Size{CI: 40, Endurance: 2000}.Get(t)) {
		for _, typ := range randomschema.Types() {
			t.Run(fmt.Sprint(typ, seed), func(t *testing.T) {
				f := newSchemaFixture(t, typ, randomschema.Text(seed, typ), "@value")
				shape, err := f.schema.Shape("")
				require.NoError(t, err)
				encode := func(text []byte) ([]byte, error) { return f.schema.Encode(text, "") }
				generator := recordgen.New(shape, encode, new(int64(seed)))
				for number := 1; number <= 5; number++ {
					_, payload, err := generator.Generate(number)
					require.NoError(t, err)
					original := f.decode(registryspec.Frame(1, payload))
					masked := f.mask(original)
					require.Equal(t, masked, f.mask(original))
					randomschema.RequireRealTimes(t, shape, masked)
					requireSameLayouts(t, gjson.Parse(original), gjson.Parse(masked))
					f.requireNoTextStays()
					for l := range leavesOf(gjson.Parse(original)) {
						// Shorter text can be a symbol, or the pseudonym of another value by chance.
						if !l.isName && len(strings.TrimPrefix(l.Str, "https://example.com/")) > 16 {
							require.NotContains(t, masked, l.Raw)
						}
					}
				}
			})
		}
	}
}

func TestMaskKeepsLayoutOfTimeWithoutSchema(t *testing.T) {
	t.Parallel()
	for original, want := range map[string]string{
		"2026-03-04 10:15:00": `\d{4}-\d\d-\d\d \d\d:\d\d:\d\d`, "04.03.2026 10:15": `\d\d\.\d\d\.\d{4} \d\d:\d\d`,
		"2026-03-04T10:15:00.120+0100":  `[\d-]{10}T[\d:]{8}\.\d[1-9]0\+0000`,
		"Wed, 04 Mar 2026 10:15:00 GMT": `\w{3}, \d\d \w{3} \d{4} [\d:]{8} GMT`, "9:30 PM": `\d\d?:\d\d [AP]M`,
		"03/04/2026": `(0\d|1[012])/(0\d|1[012])/\d{4}`, "31/01/2026": `(1[3-9]|[23]\d)/\d\d/\d{4}`,
		"10.1.2.3": `\d+\.\d+\.\d+\.\d+`, "fe80::1": `2001:db8:.*`, "https://a.org/ada": `https://example\.com/\w{20}`,
	} {
		for range 20 {
			r := kgo.StringRecord(`{"a":"` + original + `"}`)
			_, err := apply(t, "a", r)
			require.NoError(t, err)
			require.Regexp(t, `^{"a":"`+want+`"}$`, string(r.Value))
			require.NotContains(t, string(r.Value), `"`+original+`"`)
		}
	}
}

func TestLimitedFieldsGetDistinctPseudonyms(t *testing.T) {
	t.Parallel()
	for field, format := range map[string]string{
		`{"type":"string","pattern":"^C-\\d{3}$"}`:                        `"C-%03d"`,
		`{"type":"string","pattern":"^[1-3]\\d{3}$"}`:                     `"1%03d"`,
		`{"type":"string","pattern":"^cus_"}`:                             `"cus_%d"`,
		`{"type":"string","pattern":"\\.pdf$"}`:                           `"%d.pdf"`,
		`{"type":"string","maxLength":4}`:                                 `"é%d"`,
		`{"type":"string","minLength":40}`:                                `"x%040d"`,
		`{"type":"string","maxLength":20}`:                                `"u%d@a.org"`,
		`{"type":"integer","minimum":1,"maximum":300}`:                    `%d`,
		`{"type":"integer","minimum":7000000,"maximum":7000300}`:          `7000%03d`,
		`{"type":"integer","multipleOf":50,"maximum":0}`:                  `-%d00`,
		`{"type":"number","exclusiveMinimum":0,"maximum":0.3}`:            `0.%03d`,
		`{"type":"integer","title":"io.debezium.time.Time"}`:              `86%03d000`,
		`{"type":"string","format":"date","pattern":"^\\d{8}$"}`:          `"2%03d0131"`,
		`{"type":"string","format":"duration","pattern":"^P[0-9TA-Z]+$"}`: `"P%dD"`,
	} {
		f, seen := newSchemaFixture(t, schemaformat.JSON, objectWith(field), "a"), map[string]bool{}
		for n := 1; n <= 300; n++ {
			original := `{"a":` + fmt.Sprintf(format, n) + `}`
			masked := f.mask(original)
			require.False(t, masked == original || seen[masked], "%s: %s", field, masked)
			require.Equal(t, strings.Contains(original, "@"), strings.HasSuffix(masked, `@example.com"}`))
			seen[masked] = true
		}
	}
}

func TestLimitedValueHasOnePseudonymInAllFields(t *testing.T) {
	t.Parallel()
	const text = `{"properties":{"id":{"type":"string","pattern":"^C-\\d+$"},"short":{"type":"string","maxLength":8},` +
		`"free":{"type":"string"}}}`
	f := newSchemaFixture(t, schemaformat.JSON, text, "@key,id,short,free")
	record := func() *kgo.Record {
		return &kgo.Record{Key: []byte("C-4711"), Value: f.encode(`{"id":"C-4711","short":"C-4711","free":"C-4711"}`)}
	}
	require.False(t, f.masker.CanExpose())
	require.NoError(t, f.masker.Apply(t.Context(), f.decoder, record()))
	require.True(t, f.masker.CanExpose())
	_, err := f.masker.Inspect(t.Context(), f.decoder, record())
	require.NoError(t, err)

	tombstone, r := &kgo.Record{Key: []byte("C-4711")}, record()
	require.Equal(t, []error{nil, nil}, f.masker.ApplyAll(t.Context(), f.decoder, []*kgo.Record{tombstone, r}))
	require.NotEqual(t, "C-4711", string(r.Key))
	require.Equal(t, r.Key, tombstone.Key)
	require.Equal(t, fmt.Sprintf(`{"id":%q,"short":%[1]q,"free":%[1]q}`, r.Key), f.decode(r.Value))
}

func TestFewValuesBecomeOne(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		objectWith(`{"oneOf":[{"const":"male"},{"const":"female"}]}`), objectWith(`{"pattern":"^(fe)?male$"}`),
		`{"anyOf":[` + objectWith(`{"const":"male"}`) + `,` + objectWith(`{"const":"female"}`) + `]}`,
	} {
		f := newSchemaFixture(t, schemaformat.JSON, text, "a")
		require.Equal(t, f.mask(`{"a":"male"}`), f.mask(`{"a":"female"}`), text)
	}
}

func TestMaskedObjectKeepsItsAlternative(t *testing.T) {
	t.Parallel()
	const text = `{"oneOf":[{"properties":{"kind":{"const":"card"},"no":{"pattern":"^\\d{16}$"}}},` +
		`{"properties":{"kind":{"const":"bank"},"no":{"pattern":"^[A-Z]{2}\\d{8}$"}}}]}`
	masked := newSchemaFixture(t, schemaformat.JSON, text, "@value").mask(`{"kind":"bank","no":"DE12345678"}`)
	require.Regexp(t, `^{"kind":"bank","no":"[A-Z]{2}\d{8}"}$`, masked)
	require.NotContains(t, masked, "12345678")
}

func TestKeyWithoutDistinctPseudonymIsRejected(t *testing.T) {
	t.Parallel()
	f := newSchemaFixture(t, schemaformat.JSON, objectWith(`{"type":"integer","minimum":0,"maximum":100}`), "a")
	require.NotEqual(t, `{"a":100}`, f.mask(`{"a":100}`))
	err := f.masker.Apply(t.Context(), f.decoder, &kgo.Record{Key: f.encode(`{"a":100}`)})
	require.ErrorIs(t, err, ErrUnmaskable)
	require.ErrorContains(t, err, "@key.a")
}

func TestWildcardDoesNotSkipHiddenField(t *testing.T) {
	t.Parallel()
	for _, sibling := range []string{`"{\"email\":\"bob\"}"`, `[{"email":"bob"}]`, `"email=bob"`} {
		_, err := apply(t, "*.email", kgo.StringRecord(`{"after":{"email":"ada"},"before":`+sibling+`}`))
		require.ErrorContains(t, err, "readable in before", sibling)
	}
}

func TestAvroFieldCanHaveNameOfBranch(t *testing.T) {
	t.Parallel()
	const text = `["string",{"type":"record","name":"R","fields":[{"name":"n","type":"int"},` +
		`{"name":"string","type":{"type":"enum","name":"E","symbols":["A","B"]}}]}]`
	masked := newSchemaFixture(t, schemaformat.Avro, text, "@value").mask(`{"n":1,"string":"B"}`)
	require.Regexp(t, `^{"n":\d,"string":"A"}$`, masked)
}

func TestURLFitsFieldThatIsShorterThanExampleHost(t *testing.T) {
	t.Parallel()
	f := newSchemaFixture(t, schemaformat.JSON, objectWith(`{"maxLength":12}`), "a")
	require.NotEqual(t, f.mask(`{"a":"https://a.io"}`), f.mask(`{"a":"https://b.io"}`))
}

func TestNarrowRangeDoesNotRevealOriginal(t *testing.T) {
	t.Parallel()
	f := newSchemaFixture(t, schemaformat.JSON, objectWith(`{"type":"integer","minimum":1,"maximum":2}`), "a")
	require.Equal(t, f.mask(`{"a":1}`), f.mask(`{"a":2}`))

	// Only 10 and 11 have two digits.
	f = newSchemaFixture(t, schemaformat.JSON, objectWith(`{"type":"integer","minimum":0,"maximum":11}`), "a")
	seen := map[string]bool{}
	for range 64 {
		f.masker.pseudonyms = newPseudonyms()
		require.NotEqual(t, f.mask(`{"a":10}`), f.mask(`{"a":11}`))
		seen[f.mask(`{"a":10}`)] = true
	}
	require.Len(t, seen, 2)
}

func TestFractionOfSecondIsMasked(t *testing.T) {
	t.Parallel()
	p, seen := newPseudonyms(), map[int64]bool{}
	for millis := range int64(1000) {
		masked := p.fraction(time.UnixMilli(millis))
		require.False(t, seen[masked] || masked%1e6 != 0 || millis > 0 && masked == millis*1e6, millis)
		seen[masked] = true
	}
	f := newSchemaFixture(t, schemaformat.Avro, `{"type":"long","connect.name":"io.debezium.time.MicroTimestamp"}`,
		"@value")
	require.NotRegexp(t, `654321$`, f.mask(`1767225600654321`))
}

func TestSpellingsOfOneTimeStayDifferentKeys(t *testing.T) {
	t.Parallel()
	f, seen := newSchemaFixture(t, schemaformat.JSON, `{}`, "@key"), map[string]bool{}
	for _, key := range []string{
		"9:30", "09:30", "2026-03-04T10:00:00+02:00", "2026-03-04T08:00:00+00:00", "2026-03-04 10:15 CET",
		"2026-03-04 10:15 EST", "2026-03-04 10:15 IBM", "2026-03-04 10:15 AMD",
	} {
		r, tombstone := &kgo.Record{Key: []byte(key), Value: []byte("{}")}, &kgo.Record{Key: []byte(key)}
		require.Equal(t, []error{nil, nil}, f.masker.ApplyAll(t.Context(), f.decoder, []*kgo.Record{r, tombstone}))
		require.Equal(t, r.Key, tombstone.Key)
		require.False(t, seen[string(r.Key)], key)
		seen[string(r.Key)] = true
	}
}

func TestJSONSchemaNeedsInspectionBeforeLimitAppears(t *testing.T) {
	t.Parallel()
	f := newSchemaFixture(t, schemaformat.JSON, `{"properties":{"a":{},"b":{"maxLength":8}}}`, "a,b")
	f.mask(`{"a":"ada"}`)
	require.True(t, f.masker.CanExpose())
}

func TestTooManyShortPseudonymsEndRun(t *testing.T) {
	t.Parallel()
	f := newSchemaFixture(t, schemaformat.JSON, objectWith(`{"maxLength":8}`), "a")
	f.masker.limits.maxOwners = 1
	require.Equal(t, f.mask(`{"a":"ada"}`), f.mask(`{"a":"ada"}`))
	err := f.masker.Apply(t.Context(), f.decoder, &kgo.Record{Value: f.encode(`{"a":"bob"}`)})
	require.ErrorIs(t, err, errTooManyClaims)
	require.NotErrorIs(t, err, ErrUnmaskable)
}

func TestIDsThatStartAtOneJoinWithKeys(t *testing.T) {
	t.Parallel()
	for _, firstKey := range []int{0, 1} {
		f := newSchemaFixture(t, schemaformat.JSON, objectWith(`{"type":"integer","minimum":1}`), "a,@key")
		var records []*kgo.Record
		for id := firstKey; id < 200; id++ {
			r := &kgo.Record{Key: fmt.Append(nil, id), Value: f.encode(fmt.Sprintf(`{"a":%d}`, max(id, 1)))}
			_, err := f.masker.Inspect(t.Context(), f.decoder, r)
			require.NoError(t, err)
			records = append(records, r)
		}
		keys := map[string]bool{}
		for i, err := range f.masker.ApplyAll(t.Context(), f.decoder, records) {
			require.NoError(t, err)
			keys[string(records[i].Key)] = true
			if firstKey == 1 {
				require.Equal(t, `{"a":`+string(records[i].Key)+`}`, f.decode(records[i].Value))
			}
		}
		require.Len(t, keys, len(records))
	}
}
