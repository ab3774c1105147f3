package recordmask

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin/schema"
	"minikafka/internal/testutil/testtier"
)

func TestPathExposesFieldsOfItsNameAndAdvisesWhatCoversThem(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ mask, key, header, value, path, remedy string }{
		{"a.b", "", "", `{"a":{"b":"x"},"before":{"B":"ada"}}`, "before.B", "b"},
		{"a.b", "", "", `{"a":{"b":"x"},"b":"ada"}`, "b", "b"},
		{".b", "", "", `{"a":{"b":"ada"},"b":"x"}`, "a.b", "b"},
		{"a.b", "", "", `{"a":[{"b":"ada"}]}`, "a[*].b", "b"},
		{"a.b", "", "", `[{"a":{"b":"ada"}}]`, "[*].a.b", "b"},
		{"a.b", "", "", `{"a":{"Person":{"B":"ada"}}}`, "a.Person.B", "b"},
		{"a.b", "", "", `{"list":[{"a.b":"ada"}]}`, `list[*]."a.b"`, "b"},
		{"a.b", "", "", `{"c":{"b":{"ada":null}}}`, "c.b", "b"},
		{"a.b", "", "", `{"payload":" {\"a\":{\"b\":\"ada\"}}"}`, "payload", "payload"},
		{"a.b", `{"b":"ada"}`, "", `{}`, "@key.b", "b"},
		{"a.b", "", `{"b":"ada"}`, `{}`, "@header:x-h", "b"},
		{"a.x_h", "", "ada", `{}`, "@header:x-h", "x_h"},
		{"a.*", "", "", `{"a":{"b":"x"},"old":{"a":{"b":"ada"}}}`, "old.a", "a"},
		{"a[*].b", "", "", `{"a":[{"b":"x","maker":{"b":"ada"}}]}`, "a[*].maker.b", "b"},
		{"@key.b", `{"b":"x"}`, "", `{"b":"ada"}`, "b", "b"},
		{"@header:x-h", "", "x", `{"xH":"ada"}`, "xH", `"x-h"`},
	} {
		record := func() *kgo.Record {
			headers := []kgo.RecordHeader{{Key: "x-h", Value: []byte(c.header)}}
			return &kgo.Record{Key: []byte(c.key), Value: []byte(c.value), Headers: headers}
		}
		_, err := apply(t, c.mask, record())
		assert.Equal(t, &ExposedError{[]Exposure{{c.mask, c.path, c.remedy}}}, err, c)
		r := record()
		_, err = apply(t, c.remedy, r)
		require.NoError(t, err, c)
		assert.NotRegexp(t, `\bada\b`, contentOf(r), c)
		_, err = apply(t, c.mask+" keep "+c.path, record())
		assert.NotErrorAs(t, err, new(*ExposedError), c)
	}
}

func TestInspectChecksNamesThatMaskCovers(t *testing.T) {
	t.Parallel()
	decoder := &schema.Decoder{Registry: schema.Misconfigured(schema.ErrNoRegistry)}
	for _, c := range []struct{ mask, keep, key, value, path string }{
		{"a", "", "", `{"a":{"n":{"e_mail":"x"}},"b":[{"EMail":"y"}]}`, "b[*].EMail"},
		{"a.*", "", "", `{"a":{"\"e\\" : null},"b":{"\"e\\":"y"}}`, `b."\"e\\"`},
		{"a[*]", "", "", `{"a":[{"e":"x"}],"log":"{\"e\":1}"}`, "log"},
		{"a.*", "", "", `{"a":{"trace":"x"}}`, "@header:trace"},
		{"@key", "", `{"e":"x"}`, `{"e":"y"}`, "e"},
		{"@value", "", `{"e":"x"}`, `{"e":"y"}`, "@key.e"},

		{"a.*", "", "", `{"a":{"e":"x"},"b":{"e":null,"f":"y"}}`, ""},
		{"a.*", "a.e", "", `{"a":{"e":"x","f":1},"e":"y"}`, ""},
		{"a.*.e", "", "", `{"a":{"k":{"e":"x"}},"k":"y"}`, ""},
		{"a", "", "", `{"a":{"string":"x"},"b":{"string":"y"}}`, ""},
		{"a", "", "", `{"a":{"sku-4711":1},"b":{"sku-4711":2}}`, ""},
	} {
		m, err := New([]string{c.mask}, strings.Fields(c.keep))
		require.NoError(t, err)
		headers := []kgo.RecordHeader{{Key: "trace", Value: []byte("z")}}
		r := &kgo.Record{Key: []byte(c.key), Value: []byte(c.value), Headers: headers}
		_, err = m.Inspect(t.Context(), decoder, r)
		require.NoError(t, err, c)
		exposures, err := m.Inspect(t.Context(), decoder, r)
		require.NoError(t, err, c)
		var paths []string
		for _, e := range exposures {
			paths = append(paths, e.Path)
		}
		assert.Equal(t, c.path, strings.Join(paths, ","), c)
	}
}

func contentOf(r *kgo.Record) string { return fmt.Sprintf("%s %s %s", r.Key, r.Value, r.Headers) }

// planter builds random JSON, and plants a secret under some spelling of the name firstName.
type planter struct {
	*rand.Rand
	secrets    int
	isEmbedded bool // A secret is within a string.
}

const secretPrefix = "planted-secret-"

func (p *planter) pick(texts ...string) string { return texts[p.IntN(len(texts))] }

func (p *planter) name() string {
	return p.pick("firstName", "first_name", "FIRST-NAME", "First Name", "user.firstName")
}

func (p *planter) secret() string {
	p.secrets++
	return fmt.Sprint(secretPrefix, p.secrets, p.pick("", "@shop.test"))
}

func (p *planter) object(depth int) string {
	var members []string
	for _, name := range []string{"before", "after", "items", "com.shop.Customer"} {
		if p.IntN(2) == 0 {
			members = append(members, fmt.Sprintf("%q:%s", name, p.value(depth+1)))
		}
	}
	if p.IntN(4) == 0 {
		name := strings.Replace(p.name(), "f", p.pick("f", `\u0066`), 1)
		form := p.pick(`%q`, `%q`, `[1,%q]`, `{"string":%q}`, `{%q:null}`)
		members = append(members, fmt.Sprintf(`"%s" : `+form, name, p.secret()))
	}
	p.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
	return p.pick("{", " {\n") + strings.Join(members, p.pick(",", " , ")) + "}"
}

func (p *planter) value(depth int) string {
	switch kind := p.IntN(20); {
	case depth > 4 || kind < 8:
		return p.pick("null", "true", "-1.5e3", `"text: \"}"`, "[]")
	case kind == 8:
		before := p.secrets
		text, _ := json.Marshal(p.pick("", "[INFO] got ") + p.object(depth))
		p.isEmbedded = p.isEmbedded || p.secrets > before
		return string(text)
	case kind < 12:
		return "[" + p.value(depth+1) + "," + p.value(depth+1) + "]"
	}
	return p.object(depth)
}

func (p *planter) record() *kgo.Record {
	r := &kgo.Record{Key: []byte("k"), Value: []byte(p.object(0))}
	if p.IntN(4) == 0 {
		r.Key = []byte(p.object(3))
	}
	if p.IntN(4) == 0 {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: "context", Value: []byte(p.object(3))})
	}
	if p.IntN(8) == 0 {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: p.name(), Value: []byte(p.secret())})
	}
	return r
}

func TestValuePlantedUnderMaskedNameIsNeverReadable(t *testing.T) {
	t.Parallel()
	maskedByPath := 0
	for seed := range uint64((testtier.Size{CI: 1000, Endurance: 500_000}).Get(t)) {
		for _, mask := range []string{"firstName", ".first_name", "after.firstName", "*.firstName", "@key.firstName"} {
			p := &planter{Rand: rand.New(rand.NewPCG(seed, 0))}
			r := p.record()
			original := fmt.Sprintf("seed %d, mask %s: %s", seed, mask, contentOf(r))
			_, err := apply(t, mask, r)
			switch _, isExposed := errors.AsType[*ExposedError](err); {
			case mask == "firstName":
				require.Equal(t, p.isEmbedded, err != nil, "%v, %s", err, original)
			case isExposed:
				require.Positive(t, p.secrets, original)
			case err == nil && p.secrets > 0:
				maskedByPath++
			}
			if err == nil {
				require.NotContains(t, contentOf(r), secretPrefix, original)
			}
		}
	}
	require.Positive(t, maskedByPath)
}
