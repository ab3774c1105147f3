package recordmask

import (
	"encoding/binary"
	"encoding/json/jsontext"
	"fmt"
	"math"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin/schema"
)

// apply masks r. The paths to keep follow masks after " keep ".
func apply(t *testing.T, masks string, r *kgo.Record) (*Masker, error) {
	t.Helper()
	lists := strings.Split(masks, " keep ")
	m, err := New(lists[:1], lists[1:])
	require.NoError(t, err)
	return m, m.Apply(t.Context(), &schema.Decoder{Registry: schema.Misconfigured(schema.ErrNoRegistry)}, r)
}

func TestMaskKeepsTypesAndOtherBytes(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ masks, value, want string }{
		{"a.b", ` { "a": {"\u0062": "Ada", "c": 1.0} }`, `^ { "a": {"\\u0062": "[0-9a-f]{20}", "c": 1\.0} }$`},
		{"a", `{"a":"ada@mail.org"}`, `^{"a":"[0-9a-f]{20}@example\.com"}$`},
		{"a,a[0]", `{"a":[-12.50,true,null,"",{"b":"007"}]}`,
			`^{"a":\[-\d\d\.\d\d,false,null,"",{"\w{20}":"00\d"}\]}$`},
		{"a[*].b", `{"a":[{"b":1e3},{"c":"x"},null]}`, `^{"a":\[{"b":\de3},{"c":"x"},null\]}$`},
		{"a", `{"a":123456789012345678901234567890}`, `^{"a":[1-9]{30}}$`},
		{"a", `{"a":["1984-02-29","2026-01-01T10:00:00.5+02:00","09:30:00","9999-12-31"]}`,
			`^{"a":\["\d{4}-\d\d-\d\d","\d{4}-\d\d-\d\dT[\d:]{8}\.[1-46-9]\+00:00","[\d:]{8}","9\d{3}-\d\d-\d\d"\]}$`},
		{"a", `{"a":"123e4567-e89b-12d3-a456-426614174000"}`, `^{"a":"\w{8}-\w{4}-4\w{3}-\w{4}-\w{12}"}$`},
		{"@value", `{"s" : {"Ada L":6, "DE89":null}}`, `^{"\w{20}" : {"\w{20}":\d, "\w{20}":null}}$`},
		{"c.*", `{"c":{"name":"Ada","s":{"Bob":1}}}`, `^{"c":{"name":"\w{20}","s":{"\w{20}":\d}}}$`},
		{"@value", `not JSON`, `^[0-9a-f]{20}$`},
	} {
		r := &kgo.Record{Value: []byte(c.value)}
		m, err := apply(t, c.masks, r)
		require.NoError(t, err, c)
		assert.Regexp(t, c.want, string(r.Value))
		assert.NotEqual(t, c.value, string(r.Value))
		assert.Empty(t, m.Unmatched())
	}
}

func TestMaskFindsEverySpelling(t *testing.T) {
	t.Parallel()
	for _, c := range [][2]string{
		{"c.email", `{"c":{"email":"ada","Email":"ada","e_mail":"ada"},"C":{"E-Mail":"ada"},"mail":"kept"}`},
		{"c.email", `{"c.email":"ada","c.email.home":"ada","c.emails":"kept"}`},
		{`"c.email"`, `{"c":{"email":"ada"},"mail":"kept"}`},
		{"c.*.name", `{"c":{"a.org":{"name":"ada","city":"kept"}}}`},
		{"c[-1].name keep c[*].name", `{"c":[{"name":"kept"},{"NAME":"ada"}]}`},
		{"c", `{"c":{"ada@mail.org":1,"+49 ada":{"ada":2}},"kept":3}`},
		{"email,after.email", `{"after":{"email":"ada"},"id":"kept"}`},
		{"email", `[{"a":[[{"E_Mail":["ada"]}]],"b.email":"ada"},{"email":{"email":"ada"},"emails":"kept"}]`},
		{"email keep seller.email", `{"email":"ada","seller":{"email":"kept"}}`},
		{"email keep seller", `{"email":"ada","seller":{"email":"kept"}}`},
		{"email keep email", `{"email":"kept","seller":{"email":"ada"}}`},
		{".email keep seller.email", `{"email":"ada","seller":{"email":"kept"}}`},
		{"*.email keep seller.email", `{"buyer":{"email":"ada"},"seller":{"email":"kept"}}`},
		{"c.email keep c.email", `{"c":{"email":"ada"},"kept":1}`},
		{"c.email keep c", `{"c":{"email":"ada","d":{"email":"kept"}}}`},
		{"c keep c.kept", `{"c":{"ada":"ada","kept":1}}`},
		{"@value keep c", `{"ada":"ada","c":"kept"}`},
		{"a.email keep b.email", `{"a":{"email":"ada"},"b":{"email":"kept"},"c":{"email":null},"d":{"email":""}}`},
		{"*.email", `{"before":{"email":"ada"},"op":"kept","ts":1,"tags":["a"],"a.b":true,"after":{"email":"ada"}}`},
		{"*.email", `{"c.email":"ada","op":"kept"}`},
		{"c[0],d.*", `{"c":["ada","kept"],"d":{"e":null}}`},
	} {
		r := &kgo.Record{Value: []byte(c[1]), Headers: []kgo.RecordHeader{{Key: "User-ID", Value: []byte("ada")}}}
		_, err := apply(t, "@header:user_id,"+c[0], r)
		require.NoError(t, err, c)
		assert.NotRegexp(t, `\bada\b`, string(r.Value)+" "+string(r.Headers[0].Value))
		assert.Contains(t, string(r.Value), `"kept"`)
		assert.True(t, jsontext.Value(r.Value).IsValid(), "%s", r.Value)
	}
}

func TestSymbolsOfKeysStayDistinct(t *testing.T) {
	t.Parallel()
	p, symbols := newPseudonyms(), []string{"a", "b", "c", "d", "e"}
	for n := 1; n <= len(symbols); n++ {
		var masked []string
		for i := range n {
			masked = append(masked, p.symbol(symbols[:n], i, true /* mustDiffer */))
			assert.Equal(t, "a", p.symbol(symbols[:n], i, false /* mustDiffer */))
		}
		assert.ElementsMatch(t, symbols[:n], masked)
	}
}

func TestMaskFailsClosed(t *testing.T) {
	t.Parallel()
	for _, value := range []string{
		`email=ada`, `{"a":{"b":"ada"}`, `{"a":{"b":"x","b":"ada"}}`, `{"a":{}} {"a":{"b":"ada"}}`, `"{}"`,
		`{"A":"ada"}`,
	} {
		m, err := apply(t, "a.b", &kgo.Record{Value: []byte(value)})
		assert.ErrorIs(t, err, ErrUnmaskable, value)
		assert.Equal(t, []string{"a.b"}, m.Unmatched())
	}
	for _, value := range []string{
		`"ada"`, `{"a":"{\"b\":\"ada\"}"}`, `{"log":"got {'B' : 'ada'"}`, `{"a":"\"{\\\"\\u0062\\\":1}\""}`,
		`{"url":"/p?x=1&B=ada"}`, `{"baggage":"b=ada,x=1"}`, `{"log":"User(user.b=ada)"}`,
		`{"log":"b=\"ada\""}`, `{"log":"b='ada'"}`, `{"csv":"b=\"\"ada\"\""}`, `{"log":"b='' b=ada"}`,
	} {
		_, err := apply(t, "b", &kgo.Record{Value: []byte(value)})
		assert.ErrorIs(t, err, ErrUnmaskable, value)
	}
	for _, value := range []string{
		`{"url":"/p?b=&ab=1&x=b"}`, `{"data":"AAA+b=="}`, `{"log":"User(b=null)"}`,
		`{"log":"b=\"\""}`, `{"log":"b='' x=1"}`, `{"xml":"<a b=\"\"/>"}`, `{"log":"{'b': ''}"}`,
	} {
		_, err := apply(t, "b", &kgo.Record{Value: []byte(value)})
		assert.NoError(t, err, value)
	}
	for _, value := range [][]byte{nil, {}, []byte(`{"a":null}`), []byte(`{"d":{"a":1},"c":"a \"b\""}`)} {
		r := &kgo.Record{Value: value}
		m, err := apply(t, "a.b,@key,@header:h", r)
		require.NoError(t, err)
		assert.Equal(t, &kgo.Record{Value: value}, r)
		assert.Len(t, m.Unmatched(), 3)
	}
}

func TestNameCountsWithinStringOnlyIfItLabelsData(t *testing.T) {
	t.Parallel()
	mask := func(text string) error {
		_, err := apply(t, "email,dateOfBirth", kgo.StringRecord(`{"log":`+string(quote(nil, text))+`}`))
		return err
	}
	for _, text := range []string{
		`login failed, email: z@x.org`, `{ email: 'z@x.org' }`, `{Email:z@x.org Name:Zed}`, `{"email"=>"z@x.org"}`,
		`{email:"z@x.org"}`, `User(email: z@x.org)`, `email = z@x.org`, `email= z@x.org`, `user[email]=z@x.org`,
		`<email>z@x.org</email>`, `<a:email kind="work">z@x.org`, "<email>\n <to>z</to>", `{:email => "z"}`,
		`u['email'] = z`, `u[email][0]=z`, `Map(email -> z)`, `email->z`, `email := z`,
		`email == 'z'`, `email=nullah@x.org`,
		"E-Mail:\n z", `Date of birth: 1984`, `email: mailto:z@x.org`, `\u003cemail\u003ez`,
	} {
		assert.ErrorIs(t, mask(text), ErrUnmaskable, text)
	}
	for _, text := range []string{
		`send an email to the team`, `email sent: yes`, `Sent by email. Note: none`, `Your email:`, `emails: 3`,
		`Settings > Email > Alerts`, `App::Email::Sender`, `<email></email><id>1</id>`, `<email/> x`, `<email /> x`,
		`email= id=1`, `{email: null, id: 1}`, `{Email:<nil>}`, `{"email"=>nil}`, `email: ''`, `kind: email`,
		`Zed <email@x.org> wrote`, strings.Repeat("<a:", 100_000), strings.Repeat("a = ", 100_000),
	} {
		assert.NoError(t, mask(text), "%.40s", text)
	}
}

func TestSpellingsOfOneValueJoinAndStayDistinct(t *testing.T) {
	t.Parallel()
	p, originals, seen := newPseudonyms(), map[float64]float64{}, map[string]bool{}
	pseudonyms := map[float64]float64{}
	for n := range 3000 {
		value := float64(n) / 100
		if n >= 2000 {
			value = float64(100_000 + n)
		}
		spellings := []string{fmt.Sprint(value), fmt.Sprintf("%.3f", value), fmt.Sprintf("%.4f", value)}
		if n >= 2000 {
			spellings = append(spellings, strconv.FormatFloat(value, 'E', -1, 64), fmt.Sprintf("%.7e", value))
		}
		for _, spelling := range spellings {
			text := p.number(spelling, nil)
			masked, err := strconv.ParseFloat(text, 64)
			require.NoError(t, err, spelling)
			require.False(t, seen[text] || masked == value, spelling)
			if _, ok := pseudonyms[value]; !ok {
				_, isTaken := originals[masked]
				require.False(t, isTaken, spelling)
				pseudonyms[value], originals[masked] = masked, value
			}
			require.Zero(t, pseudonyms[value]-masked, spelling)
			seen[text] = true
		}
	}

	const id = "123e4567-e89b-12d3-a456-426614174000"
	lower, upper, mixed := p.uuid(id), p.uuid(strings.ToUpper(id)), p.uuid(strings.Replace(id, "e", "E", 1))
	assert.Equal(t, strings.ToUpper(lower), upper)
	assert.Len(t, map[string]bool{lower: true, upper: true, mixed: true}, 3)
}

func TestRecordThatRepeatsMaskedDataNamesTheMaskToAdd(t *testing.T) {
	t.Parallel()
	const email = `{"email":"ada@x.org"}`
	for _, c := range []struct{ masks, key, header, value, missing string }{
		{"email", "", "", `{"email":"ada@x.org","billing":{"to":"ada@x.org"}}`, "billing.to"},
		{"email", "", "", `{"email":"ada@x.org","a b":[1,"To <ADA\u0040x.org>."]}`, `"a b"[*]`},
		{"email", "", "", `{"email":"ada@x.org","votes":{"ada@x.org":1}}`, "votes"},
		{"email", "", "", " \n " + `{"to":"ADA@X.ORG","email":"ada@x.org"}`, "to"},
		{"a,b,a", "", "", `{"a":"Zo\u00eb Ünal","to":"für ZOË üNAL","b":"Ada"}`, "to"},
		{"name", "", "", `{"name":"Kelvin","to":"` + "\u212a" + `elvin"}`, "to"}, // Its lower case is shorter.
		{"name", "", "", `{"name":"Zoë Ünal","raw":"{\"to\":\"Zo\\u00eb \\u00dcnal\"}"}`, "raw"},
		{"email", "", "", `{"email":"ada@x.org","raw":"\"\\u003cada@x.org\\u003e\""}`, "raw"},
		{"email", "", `To:\nada@x.org`, email, "@header:h"},
		{"email", "USER:ADA@X.ORG", "", email, "@key"},
		{"email", "user:ada@x.org", "", email, "@key"},
		{"email", "\x0a0ada@x.org\x10", "", email, "@key"},
		{"email", `{"to":"ada@x.org"}`, "", email, "@key.to"},
		{"email", "", `{"to":"ada@x.org"}`, email, "@header:h"},
		{"@key", "ada@x.org", "", email, "email"},
		{"@header:h", "", "4711081", `{"id":4711081}`, "id"},
		{"shares", "", "", `{"shares":{"Ada Lovelace":1},"owner":"Ada Lovelace"}`, "owner"},
		{"name", "", "", `{"name":"Ada","to":{"first":"Ada"}}`, "to.first"},

		{"name", "", "", `{"name":"Ada","product":{"title":"Adapter"}}`, ""},
		{"email keep to", "", "", `{"email":"ada@x.org","to":"ada@x.org"}`, ""},
		{"email", "nada@x.org", "", email, ""},
		{"c", "42", "EUR", `{"c":{"country":[42,"EUR","Unknown",100000]},"country":["Unknown",100000]}`, ""},
	} {
		record := func() *kgo.Record {
			headers := []kgo.RecordHeader{{Key: "h", Value: []byte(c.header)}}
			return &kgo.Record{Key: []byte(c.key), Value: []byte(c.value), Headers: headers}
		}
		_, err := apply(t, c.masks, record())
		if c.missing != "" {
			if strings.HasPrefix(c.missing, "@") {
				require.ErrorIs(t, err, ErrRepeatedOutsideValue, c)
				assert.ErrorContains(t, err, "add --mask "+c.missing+";")
			} else {
				require.ErrorIs(t, err, ErrUnmaskable, c)
				assert.True(t, strings.HasSuffix(err.Error(), "add the mask "+c.missing), err)
			}
			_, err = apply(t, c.masks+","+c.missing, record())
		}
		assert.NoError(t, err, c)
	}
}

func TestEqualValuesGetEqualPseudonymsOnlyWithinOneMasker(t *testing.T) {
	t.Parallel()
	mask := func() *kgo.Record {
		r := &kgo.Record{
			Key: binary.BigEndian.AppendUint64(nil, 1<<60), Value: fmt.Appendf(nil, `{"id":%d}`, 1<<60),
			Headers: []kgo.RecordHeader{{Key: "id", Value: fmt.Append(nil, 1<<60)}, {Key: "other", Value: []byte("x")}},
		}
		_, err := apply(t, "id,@key,@header:id", r)
		require.NoError(t, err)
		return r
	}
	r := mask()
	id := strconv.FormatUint(binary.BigEndian.Uint64(r.Key), 10)
	assert.Equal(t, `{"id":`+id+`}`, string(r.Value))
	assert.Equal(t, []kgo.RecordHeader{{Key: "id", Value: []byte(id)}, {Key: "other", Value: []byte("x")}}, r.Headers)
	assert.NotEqual(t, r.Key, mask().Key)
}

func TestApplyAllEqualsApply(t *testing.T) {
	t.Parallel()
	m, err := New([]string{"a,b"}, nil)
	require.NoError(t, err)
	decoder := &schema.Decoder{Registry: schema.Misconfigured(schema.ErrNoRegistry)}
	record := func(i int) *kgo.Record {
		return kgo.StringRecord(fmt.Sprintf(`{"a":"secret%d","b":%[1]d,"c":"secret%d"}`, i, i&^1))
	}
	records := make([]*kgo.Record, 5000)
	for i := range records {
		records[i] = record(i)
	}
	for i, err := range m.ApplyAll(t.Context(), decoder, records) {
		if i%2 == 0 {
			require.ErrorIs(t, err, ErrUnmaskable)
			continue
		}
		want := record(i)
		require.NoError(t, err)
		require.NoError(t, m.Apply(t.Context(), decoder, want))
		require.Equal(t, want, records[i])
	}
}

func TestShortKeysStayDistinct(t *testing.T) {
	t.Parallel()
	m, err := New([]string{"@key"}, nil)
	require.NoError(t, err)
	decoder, seen := &schema.Decoder{Registry: schema.Misconfigured(schema.ErrNoRegistry)}, map[string]bool{}
	mask := func(key []byte) []byte {
		r := &kgo.Record{Key: key}
		require.NoError(t, m.Apply(t.Context(), decoder, r))
		require.Len(t, r.Key, len(key))
		require.NotEqual(t, key, r.Key)
		require.False(t, seen[string(r.Key)], key)
		seen[string(r.Key)] = true
		return r.Key
	}
	for n := -20; n <= 20; n++ {
		masked := int32(binary.BigEndian.Uint32(mask(binary.BigEndian.AppendUint32(nil, uint32(n)))))
		require.Equal(t, n < 0, masked < 0, n)
	}
	for n := range uint16(2000) {
		mask(binary.BigEndian.AppendUint16(nil, 0xff00-n))
	}
}

func TestIntegersStayDistinctAndInRange(t *testing.T) {
	t.Parallel()
	p, seen := newPseudonyms(), map[uint64]bool{}
	integer := func(n uint64) uint64 {
		masked, ok := p.integer(n, grid{0, math.MaxUint64, 1})
		require.True(t, ok)
		return masked
	}
	for n := range uint64(3000) {
		masked := integer(n)
		require.False(t, masked == n || seen[masked], n)
		require.Len(t, fmt.Sprint(masked), len(fmt.Sprint(n)))
		seen[masked] = true
	}
	for _, limit := range []uint64{math.MaxInt32, math.MaxUint32, math.MaxInt64, math.MaxUint64} {
		for i := range uint64(50) {
			require.LessOrEqual(t, integer(limit-i), limit)
		}
	}
}
