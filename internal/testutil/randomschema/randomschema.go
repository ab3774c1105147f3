// Package randomschema makes seeded random schemas for property tests. They have limits, unions, logical types and
// awkward names. The root is always a record.
package randomschema

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/schemaformat"
)

// Types returns the formats of schemas.
func Types() []schemaformat.Type {
	return []schemaformat.Type{schemaformat.Avro, schemaformat.Protobuf, schemaformat.JSON}
}

// New returns the parsed form of Text.
func New(t testing.TB, seed uint64, typ schemaformat.Type) *schemaformat.Schema {
	t.Helper()
	text := Text(seed, typ)
	parsed, err := schemaformat.Parse(&schemaformat.Source{Type: typ, Text: text})
	require.NoError(t, err, text)
	return parsed
}

// Text returns the schema of a format for a seed.
func Text(seed uint64, typ schemaformat.Type) string {
	b := builder{Rand: rand.New(rand.NewPCG(seed, 0))} //nolint:gosec // It must be reproducible.
	switch typ {
	case schemaformat.Avro:
		return b.avroRecord(0)
	case schemaformat.Protobuf:
		b.protoMessage(0)
		slices.Reverse(b.messages) // The root is complete last, and must come first.
		return protoHeader + strings.Join(b.messages, "\n")
	case schemaformat.JSON:
	}
	return b.jsonObject(0)
}

// maxDepth limits the nesting of records and collections.
const maxDepth = 3

type builder struct {
	*rand.Rand
	types    int // The number of named types.
	messages []string
}

func (b *builder) pick(options ...string) string { return options[b.IntN(len(options))] }

func (b *builder) newTypeName() string {
	b.types++
	return fmt.Sprint("T", b.types)
}

// fieldNames returns different names, which are identifiers or among others.
func (b *builder) fieldNames(depth int, others ...string) []string {
	names := append(strings.Fields("id email name phone created_at birthDate price lat count status url value key "+
		"_private x2 UPPER string null type true"), others...)
	b.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	return names[:1+b.IntN(8-2*depth)]
}

// nesting returns a number below kinds that selects a composite type, or -1 for a scalar.
func (b *builder) nesting(depth, kinds int) int {
	if depth >= maxDepth || b.IntN(5) < 3 {
		return -1
	}
	return b.IntN(kinds)
}

func (b *builder) avroRecord(depth int) string {
	name := b.newTypeName()
	var fields []string
	for _, field := range b.fieldNames(depth) {
		typ := b.avroType(depth + 1)
		switch b.IntN(12) {
		case 0:
			typ = `"string","default":"none"`
		case 1:
			typ = `["null",` + b.avroScalar() + `],"default":null`
		case 2:
			typ = `["null","` + name + `"]`
		}
		fields = append(fields, fmt.Sprintf(`{"name":%q,"type":%s}`, field, typ))
	}
	return fmt.Sprintf(`{"type":"record","name":%q,"fields":[%s]}`, name, strings.Join(fields, ","))
}

func (b *builder) avroType(depth int) string {
	switch b.nesting(depth, 6) {
	case 0:
		return b.avroRecord(depth)
	case 1:
		return `{"type":"array","items":` + b.avroType(depth+1) + `}`
	case 2:
		return `{"type":"map","values":` + b.avroType(depth+1) + `}`
	case 3:
		return `[` + b.avroScalar() + `,"null"]`
	case 4:
		return `["null",` + b.avroRecord(depth) + `]`
	case 5:
		return b.pick(`["long","string"]`, `["null","int","double","boolean"]`,
			`["string",{"type":"int","logicalType":"date"},`+b.avroRecord(depth)+`]`)
	}
	return b.avroScalar()
}

func (b *builder) avroScalar() string {
	const debezium = "io.debezium."
	annotate := func(typ, attribute string, names ...string) string {
		return fmt.Sprintf(`{"type":%q,%q:%q}`, typ, attribute, b.pick(names...))
	}
	precision := 1 + b.IntN(18)
	return b.pick(`"string"`, `"string"`, `"int"`, `"long"`, `"float"`, `"double"`, `"boolean"`, `"bytes"`,
		fmt.Sprintf(`{"type":"enum","name":%q,"symbols":["NEW","in_use","null"]}`, b.newTypeName()),
		fmt.Sprintf(`{"type":"fixed","name":%q,"size":%d}`, b.newTypeName(), 1+b.IntN(32)),
		fmt.Sprintf(`{"type":"fixed","name":%q,%s}`, b.newTypeName(), b.pick(`"size":16,"logicalType":"uuid"`,
			`"size":12,"logicalType":"duration"`, `"size":4,"logicalType":"decimal","precision":9,"scale":2`)),
		fmt.Sprintf(`{"type":"bytes","logicalType":"decimal","precision":%d,"scale":%d}`,
			precision, b.IntN(precision+1)),
		annotate("string", "logicalType", "uuid"), annotate("int", "logicalType", "date", "time-millis"),
		annotate("long", "logicalType", "time-micros", "timestamp-millis", "timestamp-micros", "timestamp-nanos",
			"local-timestamp-millis"),
		annotate("int", "connect.name", debezium+"time.Date", debezium+"time.Time", debezium+"time.Year"),
		annotate("long", "connect.name", debezium+"time.MicroTime", debezium+"time.Timestamp",
			debezium+"time.MicroTimestamp", debezium+"time.NanoTimestamp"),
		annotate("string", "connect.name", debezium+"time.ZonedTimestamp", debezium+"time.ZonedTime",
			debezium+"data.Json", debezium+"data.Uuid"),
		`{"type":"string","connect.name":"io.debezium.data.Enum","connect.parameters":{"allowed":"G,PG-13"}}`)
}

const protoHeader = `syntax = "proto3";
import "google/protobuf/timestamp.proto"; import "google/protobuf/duration.proto";
import "google/protobuf/wrappers.proto"; import "google/protobuf/struct.proto";
import "google/protobuf/field_mask.proto"; import "google/type/date.proto"; import "google/type/timeofday.proto";
import "google/type/latlng.proto"; import "confluent/type/decimal.proto";
enum Size { SIZE_UNSPECIFIED = 0; SMALL = 1; extra_large = 7; }
`

// protoMessage adds a message, and returns its name.
func (b *builder) protoMessage(depth int) string {
	name := b.newTypeName()
	var fields []string
	for i, field := range b.fieldNames(depth) {
		typ := b.protoScalar()
		if b.nesting(depth+1, 2) == 0 {
			typ = b.protoMessage(depth + 1)
		}
		declaration := fmt.Sprintf("%s %s = %d;", typ, field, i+1)
		switch b.IntN(10) {
		case 0:
			declaration = "repeated " + declaration
		case 1:
			declaration = "optional " + declaration
		case 2:
			key := b.pick("string", "int32", "uint64", "bool")
			declaration = fmt.Sprintf("map<%s, %s> %s = %d;", key, typ, field, i+1)
		case 3:
			declaration = fmt.Sprintf("oneof choice%d { %s %s other%[1]d = %[4]d; }",
				i, declaration, b.pick(b.protoScalar(), name), i+100)
		}
		fields = append(fields, declaration)
	}
	b.messages = append(b.messages, fmt.Sprintf("message %s { %s }", name, strings.Join(fields, " ")))
	return name
}

func (b *builder) protoScalar() string {
	return b.pick("string", "string", "bytes", "bool", "double", "float", "Size", "confluent.type.Decimal",
		b.pick("int32", "sint32", "uint32", "fixed32"), b.pick("int64", "uint64", "sfixed64"),
		"google.protobuf.Timestamp", "google.type."+b.pick("Date", "TimeOfDay", "LatLng"),
		"google.protobuf."+b.pick("Duration", "StringValue", "Int64Value", "Struct", "Value", "FieldMask"))
}

func (b *builder) jsonObject(depth int) string {
	var properties, required []string
	awkward := []string{"http.status", "a b", "größe", `say "hi"`, "x,y", "*", "0", "@t", "a[0]"}
	for _, name := range b.fieldNames(depth, awkward...) {
		properties = append(properties, fmt.Sprintf("%q:%s", name, b.jsonType(depth+1)))
		if b.IntN(2) == 0 {
			required = append(required, fmt.Sprintf("%q", name))
		}
	}
	return fmt.Sprintf(`{"type":"object","properties":{%s},"required":[%s],"additionalProperties":%t}`,
		strings.Join(properties, ","), strings.Join(required, ","), b.IntN(2) == 0)
}

func (b *builder) jsonType(depth int) string {
	switch b.nesting(depth, 7) {
	case 0:
		return b.jsonObject(depth)
	case 1:
		return fmt.Sprintf(`{"type":"array","items":%s,"minItems":%d,"maxItems":4}`, b.jsonType(depth+1), b.IntN(3))
	case 2:
		return `{"type":"array","uniqueItems":true,"items":` + b.jsonScalar() + `}`
	case 3:
		return `{"type":"object","additionalProperties":` + b.jsonType(depth+1) + `}`
	case 4:
		return `{"type":"object","additionalProperties":false,"patternProperties":{"^x-[a-z]+$":` +
			b.jsonScalar() + `}}`
	case 5:
		return `{"oneOf":[{"type":"null"},` + b.pick(b.jsonScalar(), b.jsonObject(depth)) + `]}`
	case 6:
		return `{"anyOf":[` + b.jsonScalar() + `,` + b.jsonScalar() + `]}`
	}
	return b.jsonScalar()
}

func (b *builder) jsonScalar() string {
	text := func(keywords ...string) string { return `{"type":"string",` + b.pick(keywords...) + `}` }
	low, length := b.IntN(2000)-1000, 1+b.IntN(30)
	return b.pick(`{"type":"string"}`, `{"type":"boolean"}`, `{"type":"number"}`, `{"type":["integer","string"]}`,
		`{"enum":["red","dark green",3]}`, `{"const":"v1"}`,
		fmt.Sprintf(`{"type":"integer","minimum":%d,"maximum":%d,"multipleOf":%s}`,
			low, low+20+b.IntN(500), b.pick("1", "1", "5", "7")),
		fmt.Sprintf(`{"type":"number","exclusiveMinimum":%d,"exclusiveMaximum":%d%s}`,
			low, low+1+b.IntN(3), b.pick("", `,"multipleOf":0.25`, `,"multipleOf":0.01`)),
		text(fmt.Sprintf(`"maxLength":%d`, length),
			fmt.Sprintf(`"minLength":%d,"maxLength":%d`, length, length+b.IntN(9))),
		text(`"pattern":"^[A-Z]{3}-\\d{4}$"`, `"pattern":"^\\+[1-9]\\d{6,14}$"`, `"pattern":"^(yes|no)$"`,
			`"pattern":"^[a-f0-9]+$","minLength":32,"maxLength":32`, `"pattern":"^(?!0)\\d{5}$"`),
		text(`"format":"email"`, `"format":"email","maxLength":20`, `"format":"uri"`, `"format":"uuid"`,
			`"format":"ipv4"`, `"format":"ipv6"`, `"format":"hostname"`, `"format":"duration"`),
		text(`"format":"date"`, `"format":"time"`, `"format":"date-time"`),
		text(`"format":"date","pattern":"^\\d{4}-\\d\\d-\\d\\d$"`, `"format":"date","pattern":"^\\d{8}$"`,
			`"pattern":"^\\d{4}-\\d\\d-\\d\\d \\d\\d:\\d\\d:\\d\\d$"`, `"pattern":"^\\d\\d:\\d\\d$"`,
			`"format":"date-time","pattern":"\\.\\d{3}[+-]\\d\\d:\\d\\d$"`),
		fmt.Sprintf(`{"type":"integer","title":%q}`, b.pick("org.apache.kafka.connect.data.Timestamp",
			"org.apache.kafka.connect.data.Date", "io.debezium.time.MicroTime")))
}
