package schemas

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testtier"
)

// javaVerdict is the response of java/AvroOracle.java. Reader and Writer are Schema.toString.
type javaVerdict struct {
	Reader, ReaderError string
	Writer, WriterError string
	Compatible          *bool // nil if Java throws an exception for ambiguous aliases
	Binary              []byte
	JSON                string
}

func startAvroOracle(t *testing.T) func(reader, writer string, sample bool) javaVerdict {
	java := startJava(t, "java", "AvroOracle")
	return func(reader, writer string, sample bool) (verdict javaVerdict) {
		java.call(t, map[string]any{"reader": reader, "writer": writer, "sample": sample}, &verdict)
		return verdict
	}
}

// parseLikeJava checks that a schema is accepted and printed as in Java. It returns nil if it is invalid.
func parseLikeJava(t *testing.T, text, printed, javaError string) *schemaformat.Schema {
	t.Helper()
	s, err := schemaformat.Parse(&schemaformat.Source{Text: text})
	if assert.Equal(t, javaError == "", err == nil, "%s\nJava: %s\nours: %v", text, javaError, err) && err == nil {
		assert.Equal(t, printed, s.Text(), text)
	}
	return s
}

// avroGenerator generates schemas. Each choice depends on the seed and on its position in the schema.
// So two generators with one seed differ only in the few choices that mutation overrides.
type avroGenerator struct {
	seed      uint64
	mutation  *rand.Rand // nil for none
	recursive bool       // whether a record may contain itself
	names     []string   // types that may be referred to
}

func (g *avroGenerator) pick(position *rand.Rand, options ...string) string {
	i := position.IntN(len(options))
	if g.mutation != nil && g.mutation.IntN(14) == 0 {
		i = g.mutation.IntN(len(options))
	}
	return options[i]
}

func (g *avroGenerator) generate(id uint64, depth int, inUnion bool) string {
	position := rand.New(rand.NewPCG(g.seed, id))
	pick := func(options ...string) string { return g.pick(position, options...) }
	kinds := []string{"primitive", "primitive", "enum", "fixed", "name"}
	if depth == 0 {
		kinds = []string{"record", "record", "record", "union"}
	} else if depth < 3 {
		kinds = append(kinds, "record", "record", "array", "map", "union", "union")
	}
	kind := pick(kinds...)
	namespace, name := pick("a", "a", "b.c"), fmt.Sprint(pick("T", "T", "T", "U"), id)
	header := fmt.Sprintf(`"name":%q,"namespace":%q,"type":%q%s`, name, namespace, kind,
		pick("", "", `,"doc":"d"`, fmt.Sprintf(`,"aliases":["T%d","a.U%[1]d"]`, id), `,"x":{"b":1e2,"a":[0.10]}`))
	switch {
	case kind == "name" && len(g.names) > 0:
		return pick(g.names...)
	case kind == "array" || kind == "map":
		key := map[string]string{"array": "items", "map": "values"}[kind]
		return fmt.Sprintf(`{%q:%s,"type":%q}`, key, g.generate(4*id, depth+1, false), kind)
	case kind == "union" && !inUnion:
		var branches []string
		for i := range uint64(len(pick("1", "22", "22", "333"))) {
			branches = append(branches, g.generate(4*id+i, depth+1, true))
		}
		return "[" + pick(`"null",`, "") + strings.Join(branches, ",") + "]"
	case kind == "enum":
		header += `,"symbols":` + pick(`["A"]`, `["A","B"]`, `["C","B","A"]`) + pick("", "", `,"default":"A"`)
	case kind == "fixed":
		header += `,"size":` + pick("1", "2", `4,"logicalType":"decimal","precision":9,"scale":2`)
	case kind == "record":
		if g.recursive {
			g.names = append(g.names, `"`+namespace+"."+name+`"`)
		}
		var fields []string
		for i := range uint64(3) {
			// Java throws an exception for an alias that repeats the field's name, so there is none.
			name := pick("f", "f", "f", "g")
			other := map[string]string{"f": "g", "g": "f"}[name]
			field := fmt.Sprintf(`"name":"%s%d"%s%s`, name, i, pick("", "", `,"default":null`, `,"default":1`),
				pick("", "", "", fmt.Sprintf(`,"aliases":["%s%d"]`, other, i), `,"aliases":["`+other+`0"]`))
			if pick("keep", "keep", "omit") == "keep" {
				fields = append(fields, fmt.Sprintf(`{"type":%s,%s}`, g.generate(4*id+i, depth+1, false), field))
			}
		}
		header += `,"fields":[` + strings.Join(fields, ",") + "]"
	default:
		return pick(`"null"`, `"boolean"`, `"int"`, `"long"`, `"float"`, `"double"`, `"bytes"`, `"string"`,
			`{"type":"string"}`, `{"type":"int","logicalType":"date"}`,
			`{"logicalType":"timestamp-micros","type":"long"}`)
	}
	if full := `"` + namespace + "." + name + `"`; !slices.Contains(g.names, full) {
		g.names = append(g.names, full)
	}
	return "{" + header + "}"
}

// TestGeneratedAvroPairsMatchJava compares validity, printed form and compatibility with Java's.
// It also checks that Java's binary and JSON encodings of a random value decode to the same JSON.
func TestGeneratedAvroPairsMatchJava(t *testing.T) {
	prereq.Need(t, prereq.Schemas)
	java := startAvroOracle(t)
	outcomes := map[string]int{}
	pairs := testtier.Size{CI: 3000, Endurance: 100_000}.Get(t)
	for seed := uint64(0); seed < uint64(pairs) && !t.Failed(); seed++ {
		// Java's random values of recursive types may not end.
		recursive := seed%2 == 0
		writerText := (&avroGenerator{seed: seed, recursive: recursive}).generate(1, 0, false)
		mutation := rand.New(rand.NewPCG(seed, 0))
		readerText := (&avroGenerator{seed: seed, recursive: recursive, mutation: mutation}).generate(1, 0, false)
		verdict := java(readerText, writerText, !recursive)
		reader := parseLikeJava(t, readerText, verdict.Reader, verdict.ReaderError)
		writer := parseLikeJava(t, writerText, verdict.Writer, verdict.WriterError)
		if reader == nil || writer == nil {
			outcomes["invalid"]++
			continue
		}
		found := schemaformat.CanRead(reader, writer)
		if verdict.Compatible == nil {
			outcomes["no verdict"]++
		} else {
			require.Equal(t, *verdict.Compatible, len(found) == 0,
				"reader %s\nwriter %s\n%v", readerText, writerText, found)
		}
		if len(found) > 0 {
			outcomes[found[0].Rule]++
		} else if reader.Key() != writer.Key() {
			outcomes["compatible"]++
		}
		if !recursive {
			checkSample(t, writer, verdict)
		}
	}
	t.Log(outcomes)
	assert.Less(t, outcomes["no verdict"], pairs/5)
	for _, outcome := range []string{
		"invalid", "compatible", "TYPE_MISMATCH", "NAME_MISMATCH", "FIXED_SIZE_MISMATCH", "MISSING_ENUM_SYMBOLS",
		"MISSING_UNION_BRANCH", "READER_FIELD_MISSING_DEFAULT_VALUE", "AMBIGUOUS_FIELD_ALIAS",
		"READER_FIELD_INVALID_DEFAULT_VALUE",
	} {
		assert.Positive(t, outcomes[outcome], "the generator never reached %s", outcome)
	}
}

func checkSample(t *testing.T, s *schemaformat.Schema, sample javaVerdict) {
	t.Helper()
	want, err := s.Decode(sample.Binary, 1<<20)
	require.NoError(t, err, s.Text())
	inputs := []string{string(want)}
	// Java's JSON encoder leaves its output unfinished if the value ends with an empty record.
	if json.Valid([]byte(sample.JSON)) {
		inputs = append(inputs, sample.JSON)
	} else {
		require.Contains(t, s.Text(), `"fields":[]`)
	}
	for _, input := range inputs {
		payload, err := s.Encode([]byte(input), "")
		// Java writes a decimal as its bytes, and so does Decode if it exceeds its precision. If all bytes are
		// printable, they look like a mistyped amount.
		if err != nil && strings.Contains(err.Error(), "is not a decimal") {
			continue
		}
		require.NoError(t, err, "%s\n%s", s.Text(), input)
		got, err := s.Decode(payload, 1<<20)
		require.NoError(t, err)
		require.Equal(t, string(want), string(got), "%s\n%s", s.Text(), input)
	}
}

func TestUnusualAvroSchemasMatchJava(t *testing.T) {
	prereq.Need(t, prereq.Schemas)
	java := startAvroOracle(t)
	field := func(attributes string) string {
		return `{"type":"record","name":"n.R","fields":[{"name":"f",` + attributes + `}]}`
	}
	for _, text := range []string{
		`[]`, `"int" 1`, "/* c */ [\"int\" // d\n]", `{"type":{"type":"int"}}`, `{"type":["int"]}`, `{"type":"union"}`,
		`{"type":"int","doc":"d","name":"n","size":1,"type":"long"}`,
		`{"type":"array","items":"int","default":[],"doc":"d","name":"n"}`,
		`{"type":"error","name":"E","fields":[],"size":1,"default":1}`, `{"type":"record","name":"é","fields":[]}`,
		`{"type":"record","name":"a-b.R","fields":[]}`, `{"type":"record","name":"R","namespace":"a..b","fields":[]}`,
		`{"type":"record","name":"R","namespace":"1a","fields":[]}`,
		`{"type":"record","name":"R","namespace":null,"doc":1,"fields":[]}`,
		`{"type":"record","name":".R","namespace":"a","fields":[]}`, `{"type":"record","name":"a.int","fields":[]}`,
		`{"type":"record","name":"record","fields":[]}`, `{"type":"record","name":"map","fields":[]}`,
		`{"type":"record","name":"R","aliases":["a-b",".c","R"],"namespace":"n","fields":[]}`,
		`{"type":"record","name":"R","aliases":"a","fields":[]}`,
		`{"type":"enum","name":"E","symbols":[]}`, `{"type":"enum","name":"E","symbols":["a b"]}`,
		`{"type":"enum","name":"E","symbols":["A"],"default":null}`,
		`{"type":"fixed","name":"F","size":0}`, `{"type":"fixed","name":"F","size":"1"}`,
		`{"type":"fixed","name":"F","size":1.0}`,
		`{"type":"fixed","name":"F","size":2147483639}`, `{"type":"fixed","name":"F","size":2147483640}`,
		`{"type":"bytes","logicalType":"decimal","precision":1,"scale":5}`, `{"type":"string","logicalType":1}`,
		`{"type":"string","avro.java.string":"String","x":[1e-7,12345678.9,-0.0,100000000000000000000,"\u001f\u2028"]}`,
		`["int",{"type":"int","logicalType":"date"}]`,
		`[{"type":"array","items":"int"},{"type":"array","items":"long"}]`,
		field(`"type":"int","default":"x"`), field(`"type":"double","default":"NaN"`),
		field(`"type":"float","default":"1.50"`),
		field(`"type":"int","order":"IGNORE","aliases":["a.b","a.b",".c"],"logicalType":"date"`),
		field(`"type":"array","items":"int"`),
		field(`"type":{"type":"R"}`), field(`"type":{"type":"n.R","x":1}`), field(`"type":null`),
		field(`"type":"Later"},{"name":"g","type":{"type":"fixed","name":"Later","size":1}`),
		field(`"type":{"type":"fixed","name":"F","namespace":"","size":1}},{"name":"g","type":"F"`),
		field(`"type":{"type":"fixed","name":"F","size":1}},{"name":"g","type":{"type":"fixed","name":"F","size":1}`),
	} {
		verdict := java(text, text, false)
		parseLikeJava(t, text, verdict.Reader, verdict.ReaderError)
	}
}
