package schemaformat

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/descriptorpb"

	"minikafka/internal/testutil/testtier"
)

// sequence joins n copies of a template, in which %[1]d is the index and %[2]d the next index.
func sequence(n int, template, separator string) string {
	parts := make([]string, n)
	for i := range parts {
		parts[i] = fmt.Sprintf(template, i, i+1)
	}
	return strings.Join(parts, separator)
}

func nested(n int, open, middle, end string) string {
	return strings.Repeat(open, n) + middle + strings.Repeat(end, n)
}

// allocated returns the bytes that f allocates. They bound its memory, and unlike its duration they
// do not depend on the load of the machine. The stack limit turns deep recursion into a crash.
func allocated(f func()) int64 {
	defer debug.SetMaxStack(debug.SetMaxStack(16 << 20))
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return int64(after.TotalAlloc - before.TotalAlloc)
}

// peakLiveHeap samples the live heap while f runs. It needs a collector that stops the world. A
// concurrent one counts all allocations during a cycle as live, so load would raise the result.
func peakLiveHeap(f func()) (peak int64) {
	defer debug.SetGCPercent(debug.SetGCPercent(30))
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	for sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}; ; {
		metrics.Read(sample)
		peak = max(peak, int64(sample[0].Value.Uint64()))
		select {
		case <-done:
			return peak
		case <-time.After(time.Millisecond):
		}
	}
}

// retainedHeap returns the average size of the results of n calls of f.
func retainedHeap(n int64, f func() any) int64 {
	results := make([]any, n)
	before := collectedHeap()
	for i := range results {
		results[i] = f()
	}
	after := collectedHeap()
	runtime.KeepAlive(results)
	return (after - before) / n
}

// collectedHeap returns the size of the heap without garbage. The second cycle empties the sync.Pools.
func collectedHeap() int64 {
	runtime.GC()
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// diamonds returns references in which each of n levels has two files that use both of the next level.
func diamonds(typ Type, n int, text func(level int) string) []Reference {
	var next []Reference
	for level := n; level > 0; level-- {
		body := text(level)
		next = []Reference{
			reference(typ, fmt.Sprint("a", level), body, next...),
			reference(typ, fmt.Sprint("b", level), body, next...),
		}
	}
	return next
}

func TestParseRejectsHostileSchemas(t *testing.T) {
	testtier.Require(t, testtier.Release)
	testtier.NoRace(t)
	deepDescriptor := &descriptorpb.DescriptorProto{Name: new("M")}
	for range 5000 {
		deepDescriptor = &descriptorpb.DescriptorProto{Name: new("M"),
			NestedType: []*descriptorpb.DescriptorProto{deepDescriptor}}
	}
	chain := &Source{Text: `"int"`}
	for range 100_000 {
		chain = &Source{Text: `"int"`, References: []Reference{{Name: "a", Source: chain}}}
	}
	long := strings.Repeat("a", 1000)
	optionHeader := `import "google/protobuf/descriptor.proto"; enum E{` + long + `=0;}
		message O{optional O o=1; repeated E e=2;}
		extend google.protobuf.FileOptions{optional O o=5000; repeated bool b` + long + `=5001;}`
	packedOption, _ := descriptorOf(t, mustParse(t, Protobuf, optionHeader))
	packedOption.Options = &descriptorpb.FileOptions{}
	packedOption.Options.ProtoReflect().SetUnknown(
		protowire.AppendBytes(protowire.AppendTag(nil, 5001, protowire.BytesType), make([]byte, 200_000)))
	for name, src := range map[string]*Source{
		"huge":            {Text: `"` + strings.Repeat("a", 17<<20) + `"`},
		"reference chain": chain,
		"avro depth":      {Text: nested(500_000, "[", "", "]")},
		"avro values":     {Text: `{"type":"int","x":[` + strings.Repeat("0,", 400_000) + `0]}`},
		"avro forward chain": {Text: "[" +
			sequence(5000, `{"type":"record","name":"R%[1]d","fields":[{"name":"f","type":"R%[2]d"}]}`, ",") +
			`,{"type":"fixed","name":"R5000","size":1}]`},
		"avro long namespace": {Text: `{"type":"fixed","size":1,"name":"` + long + `.F","aliases":[` +
			sequence(50_000, `"a%[1]d"`, ",") + `]}`},
		"json depth":        {Type: JSON, Text: nested(100_000, `{"not":`, "{}", "}")},
		"json long number":  {Type: JSON, Text: `{"multipleOf":` + strings.Repeat("7", 1_000_000) + `}`},
		"json growing id":   {Type: JSON, Text: nested(500, `{"$id":"`+long+`/","not":`, "{}", "}")},
		"json long pattern": {Type: JSON, Text: `{"pattern":"` + nested(300_000, "(", "", ")") + `"}`},
		"json unicode classes": {Type: JSON,
			Text: `{"anyOf":[` + sequence(100, `{"pattern":"%[1]d`+strings.Repeat(`\\pL`, 2000)+`"}`, ",") + `]}`},
		"json case folding": {Type: JSON,
			Text: `{"pattern":"(?i)` + strings.Repeat(`[B-\\x{1e942}]`, 1000) + `"}`},
		"proto depth":         {Type: Protobuf, Text: nested(50_000, "message M{", "", "}")},
		"proto literal depth": {Type: Protobuf, Text: "option (a)={" + nested(200_000, "a<", "", ">") + "};"},
		"proto depth after strings": {Type: Protobuf,
			Text: `option (a)="\"" '"' /*"*/ // "` + "\n;" + nested(50_000, "message M{", "", "}")},
		"proto option name": {Type: Protobuf, Text: "option (a)" + strings.Repeat(" . a", 200_000) + "=1;"},
		"proto tokens":      {Type: Protobuf, Text: strings.Repeat(";", 1_000_000)},
		"proto long names": {Type: Protobuf,
			Text: nested(20, "message "+long+"{", sequence(2000, "optional int32 f%[1]d=%[2]d;", ""), "}")},
		"proto wide message": {Type: Protobuf,
			Text: "message M{" + sequence(18_000, "optional int32 f%[1]d=%[2]d;", "") + "}"},
		"proto range options": {Type: Protobuf, Text: "message M{extensions " + sequence(5000, "%[2]d", ",") +
			`[(a)={a:"` + strings.Repeat(long, 500) + `"}];}`},
		"proto public diamonds": {Type: Protobuf, Text: `import "a1"; message M { optional Missing m = 1; }`,
			References: diamonds(Protobuf, 60, func(level int) string {
				if level == 60 {
					return "// empty"
				}
				return fmt.Sprintf(`import public "a%d"; import public "b%[1]d";`, level+1)
			})},
		"proto warnings": {Type: Protobuf, Text: sequence(2000,
			"message M%[1]d{optional M0 a_b=1;optional M0 aB=2;}", "") + strings.Repeat(" ", 900_000)},
		"proto extension ranges": {Type: Protobuf, Text: "message M{extensions " + sequence(3000, "%[2]d", ",") +
			";} extend M{" + sequence(3000, "optional M f%[1]d=%[2]d;", "") + "}"},
		"descriptor depth": {Type: Protobuf, Text: serialize(t,
			&descriptorpb.FileDescriptorProto{MessageType: []*descriptorpb.DescriptorProto{deepDescriptor}})},
		"proto aliases": aliased(40, 1_000_000),
		"proto range option count": {Type: Protobuf, Text: "message M{extensions " + sequence(60_000, "%[2]d", ",") +
			"[" + strings.Repeat("a=1,", 30_000) + "a=1];}"},
		"proto long type name": {Type: Protobuf, Text: "message M{optional " + long + "." + long + " f=1;}"},
		"proto option expansion": {Type: Protobuf, Text: optionHeader + "option (o)=" +
			nested(90, "{o:", "{e:["+strings.Repeat("0,", 5000)+"0]}", "}") + ";"},
		"proto option enum searches": {Type: Protobuf, Text: "enum W{" + sequence(20_000, "V%[1]d=%[1]d;", "") + "}" +
			"option (o)={e:[" + strings.Repeat("0,", 50_000) + "0]};"},
		"proto option oneof": {Type: Protobuf, Text: wideOneof() +
			"option (o)={m:[" + strings.Repeat("{f0:1},", 10_000) + "{}]};"},
		"descriptor package": {Type: Protobuf,
			Text: serialize(t, &descriptorpb.FileDescriptorProto{Package: new(strings.Repeat("a.", 300_000) + "a")})},
		"descriptor option expansion": {Type: Protobuf, Text: serialize(t, packedOption)},
		"descriptor width":            {Type: Protobuf, Text: strings.Repeat("IgAiACIA", 130_000)},
	} {
		var err error
		bytes := allocated(func() { _, err = Parse(src) })
		if assert.ErrorIs(t, err, ErrTooLarge, name) {
			assert.Less(t, len(err.Error()), 1100, name)
		}
		assert.Less(t, bytes, int64(128<<20), name)
	}
}

func TestEstimatesCoverMemoryOfLargeSchemas(t *testing.T) {
	testtier.Require(t, testtier.Release)
	testtier.NoRace(t)
	// The runtime reads this setting only at startup.
	if setting := "gcstoptheworld=2"; os.Getenv("GODEBUG") != setting {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), "GODEBUG="+setting)
		output, err := cmd.CombinedOutput()
		t.Logf("%s", output)
		require.NoError(t, err)
		return
	}
	for name, src := range map[string]*Source{
		"small avro":   {Text: avroExample},
		"small proto":  {Type: Protobuf, Text: protoExamples[0]},
		"small json":   {Type: JSON, Text: `{"type":"string"}`},
		"avro fields":  {Text: avroRecord(sequence(3000, `{"name":"f%[1]d","type":["null","int"]}`, ","))},
		"avro symbols": {Text: `{"type":"enum","name":"E","symbols":[` + sequence(10_000, `"S%[1]d"`, ",") + `]}`},
		"json types": {Type: JSON, Text: `{"anyOf":[` +
			sequence(3000, `{"type":["null","string"],"maxLength":%[1]d}`, ",") + `]}`},
		"json booleans":  {Type: JSON, Text: `{"anyOf":[` + strings.Repeat("{},", 10_000) + `{}]}`},
		"proto fields":   {Type: Protobuf, Text: "message M{" + sequence(3000, "optional M f%[1]d=%[2]d;", "") + "}"},
		"proto maps":     {Type: Protobuf, Text: "message M{" + sequence(1000, "map<int32,M>f%[1]d=%[2]d;", "") + "}"},
		"proto messages": {Type: Protobuf, Text: sequence(5000, "message M%[1]d{}", "")},
	} {
		parse := func() any {
			s, _ := Parse(src)
			_, _ = s.Decode([]byte{0}, decodeLimit)
			return s
		}
		s, err := Parse(src)
		require.NoError(t, err, name)
		parse() // initializes the libraries
		before := collectedHeap()
		bytes := peakLiveHeap(func() { _, _ = Parse(src) }) - before
		// Small schemas are measured in bulk, because each thread that the runtime starts retains several KiB.
		retained := retainedHeap(1+(1<<20)/s.MemoryBytes(), parse)
		t.Logf("%s: %d bytes; peak %d of %d, retained %d of %d", name, len(src.Text), bytes, ParseCost(src), retained,
			s.MemoryBytes())
		assert.LessOrEqual(t, bytes, ParseCost(src), name)
		assert.LessOrEqual(t, retained, s.MemoryBytes(), name)
	}
}

// avroDiamond returns a record that contains 2^levels values of the leaf type.
func avroDiamond(levels int, leaf, attributes string) string {
	typ, name := leaf, leaf
	for i := range levels {
		typ = fmt.Sprintf(`{"type":"record","name":"R%d","fields":[{"name":"a","type":%s%s},{"name":"b","type":%s%[3]s}]}`,
			i, typ, attributes, name)
		name = fmt.Sprintf(`"R%d"`, i)
	}
	return typ
}

// jsonDiamond returns a schema in which 2^levels paths lead to the leaf schema.
func jsonDiamond(levels int, combinator, leaf string) string {
	level := `"d%[1]d":{"` + combinator + `":[{"$ref":"#/definitions/d%[2]d"},{"$ref":"#/definitions/d%[2]d"}]}`
	return fmt.Sprintf(`{"$ref":"#/definitions/d0","definitions":{%s,"d%d":%s}}`, sequence(levels, level, ","),
		levels, leaf)
}

func TestCanReadHandlesSharedTypesInPolynomialTime(t *testing.T) {
	checkCompat(t, Avro, func(leaf string) string { return avroDiamond(100, leaf, "") },
		[]compatCase{{`"long"`, `"int"`, nil}})
	for _, combinator := range []string{"allOf", "anyOf", "oneOf"} {
		wide, narrow := mustParse(t, JSON, jsonDiamond(30, combinator, `{"type":"number"}`)),
			mustParse(t, JSON, jsonDiamond(30, combinator, `{"type":"integer"}`))
		require.Empty(t, CanRead(wide, narrow))
		found := CanRead(narrow, wide)
		require.NotEmpty(t, found)
		require.NotEqual(t, "TOO_COMPLEX", found[0].Rule)
	}
	refs := diamonds(JSON, 100, func(level int) string {
		if level == 100 {
			return `{"type":"null"}`
		}
		return fmt.Sprintf(`{"properties":{"a":{"$ref":"a%d"},"b":{"$ref":"b%[1]d"}}}`, level+1)
	})
	require.Empty(t, CanRead(mustParse(t, JSON, `{"$ref":"a1"}`, refs...),
		mustParse(t, JSON, `{"$ref":"b1"}`, refs...)))
}

func TestCanReadGivesUpOnHostilePairs(t *testing.T) {
	testtier.NoRace(t)
	cycle := func(n int) string {
		return fmt.Sprintf(`{"$ref":"#/definitions/d0","definitions":{%s,"d%d":{"$ref":"#/definitions/d0"}}}`,
			sequence(n, `"d%[1]d":{"items":{"$ref":"#/definitions/d%[2]d"}}`, ","), n)
	}
	for name, c := range map[string]struct {
		typ            Type
		reader, writer string
	}{
		"oneOf product": {JSON, `{"oneOf":[` + sequence(5000, `{"const":%[1]d}`, ",") + `]}`,
			`{"oneOf":[` + sequence(5000, `{"const":-%[2]d}`, ",") + `]}`},
		"coprime cycles": {JSON, cycle(1009), cycle(1013)},
		"avro unions": {
			Avro, "[" + sequence(3000, `{"type":"fixed","name":"a%[1]d.F","size":1}`, ",") + "]",
			"[" + sequence(3000, `{"type":"fixed","name":"b%[1]d.F","size":2}`, ",") + "]",
		},
	} {
		reader, writer := mustParse(t, c.typ, c.reader), mustParse(t, c.typ, c.writer)
		var found []Incompatibility
		assert.Less(t, allocated(func() { found = CanRead(reader, writer) }), int64(64<<20), name)
		require.Len(t, found, 1, name)
		assert.Equal(t, "TOO_COMPLEX", found[0].Rule, name)
	}
}

// wideOneof returns a schema in which the library clears 2,000 fields to set one.
func wideOneof() string {
	return `message M { repeated M m = 9999; oneof o {` + sequence(2000, "int32 f%[1]d = %[2]d;", "") + `} }`
}

func TestDecodeRejectsExpandingRecords(t *testing.T) {
	testtier.NoRace(t)
	const anyHolder = `import "google/protobuf/any.proto"; message M { optional google.protobuf.Any a = 1; }`
	const nulls = `{"type":"array","items":"null"}`
	wrap := func(number protowire.Number, data []byte) []byte {
		return protowire.AppendBytes(protowire.AppendTag(nil, number, protowire.BytesType), data)
	}
	var deepMessage, deepAny []byte
	for range 1000 {
		deepMessage = wrap(1, deepMessage)
		deepAny = append(wrap(1, []byte("/google.protobuf.Any")), wrap(2, deepAny)...)
	}
	// Each level declares an unknown type, which a second occurrence of the field replaces.
	var mergedAny, keysOnly []byte
	for i := range uint64(1000) {
		mergedAny = append(wrap(1, append(wrap(1, []byte("/Unknown")), wrap(2, mergedAny)...)),
			wrap(1, wrap(1, []byte("/M")))...)
		keysOnly = append(keysOnly, wrap(1, protowire.AppendVarint([]byte{8}, i))...)
	}
	long := strings.Repeat("a", 1000)
	emptyItems := append([]byte{0}, bytes.Repeat([]byte{10, 0}, 200)...)
	for name, c := range map[string]struct {
		typ     Type
		schema  string
		payload []byte
	}{
		"2^60 nulls": {Avro, nulls, binary.AppendVarint(nil, 1<<60)},
		"2^63 nulls": {Avro, nulls, append(binary.AppendVarint(nil, -1<<63), 0)},
		"arrays of nulls": {Avro, `{"type":"array","items":` + nulls + `}`,
			append(binary.AppendVarint(nil, 100_000), bytes.Repeat([]byte{0x80, 0x40, 0}, 100_000)...)},
		"empty records":  {Avro, `{"type":"array","items":` + avroRecord("") + `}`, binary.AppendVarint(nil, 1<<60)},
		"diamond":        {Avro, avroDiamond(60, `"null"`, ""), nil},
		"endless record": {Avro, avroField(`"R"`), nil},
		"deep list":      {Avro, avroField(`["null","R"]`), bytes.Repeat([]byte{2}, 1_000_000)},
		"long symbols": {Avro, `{"type":"array","items":{"type":"enum","name":"E","symbols":["` + long + `"]}}`,
			append(binary.AppendVarint(nil, 500_000), make([]byte, 500_001)...)},
		"deep json":    {JSON, `{}`, []byte(nested(1_000_000, "[", "", "]"))},
		"deep message": {Protobuf, `message M { optional M m = 1; }`, append([]byte{0}, deepMessage...)},
		"deep any":     {Protobuf, anyHolder, append([]byte{0}, wrap(1, deepAny)...)},
		"merged any":   {Protobuf, anyHolder, append([]byte{0}, mergedAny...)},
		"absent map values": {Protobuf, `syntax = "proto3"; message M { map<int32, B> m = 1; } message B {` +
			sequence(200, "int32 "+long+"%[1]d = %[2]d;", "") + `}`, append([]byte{0}, keysOnly...)},
		"absent enums": {Protobuf, `syntax = "proto3"; enum E { ` + long + ` = 0; } message M { repeated B b = 1; }
			message B {` + sequence(200, "E f%[1]d = %[2]d;", "") + `}`, emptyItems},
		"standard package": {Protobuf, `syntax = "proto3"; package google.protobuf; message M { repeated M m = 1;` +
			sequence(200, "int32 "+long+"%[1]d = 1%[1]d;", "") + `}`, emptyItems},
		"wide oneof": {Protobuf, wideOneof(), append([]byte{0}, bytes.Repeat([]byte{8, 0}, 100_000)...)},
		"zero values": {Protobuf, `syntax = "proto3"; message M { repeated M m = 1;` + sequence(1000,
			"int32 f%[1]d = 1%[1]d;", "") + `}`, append([]byte{0}, bytes.Repeat([]byte{10, 0}, 500_000)...)},
		"long enum values": {Protobuf, `syntax = "proto3"; enum E { ` + long +
			` = 0; } message M { repeated E e = 1; }`, append([]byte{0}, wrap(1, make([]byte, 500_000))...)},
	} {
		s := mustParse(t, c.typ, c.schema)
		var err error
		assert.Less(t, allocated(func() { _, err = s.Decode(c.payload, decodeLimit) }), int64(36<<20), name)
		assert.ErrorIs(t, err, ErrTooLarge, name)
	}
	groups := append([]byte{0}, bytes.Repeat([]byte{11}, 1_000_000)...)
	allocated(func() {
		_, err := mustParse(t, Protobuf, `message M {}`).Decode(groups, decodeLimit)
		assert.ErrorIs(t, err, ErrInvalid)
	})
}

func TestDecodeAcceptsLargeOrdinaryRecords(t *testing.T) {
	testtier.Require(t, testtier.Release)
	testtier.NoRace(t)
	items := `{"f":[` + sequence(20_000, `{"id":%[1]d,"name":"n"}`, ",") + `]}`
	numbers := `{"f":[` + sequence(100_000, `%[1]d`, ",") + `]}`
	for _, c := range []struct {
		typ           Type
		schema, input string
	}{
		{Avro, avroField(`{"type":"array","items":{"type":"record","name":"I","fields":[{"name":"id","type":"int"},{"name":"name","type":["null","string"]}]}}`), items},
		{Avro, avroField(`{"type":"array","items":"long"}`), numbers},
		{Protobuf, `syntax = "proto3"; message R { repeated I f = 1; } message I { int32 id = 1; string name = 2; }`, items},
		{Protobuf, `syntax = "proto3"; message R { repeated int64 f = 1; }`, numbers},
		{JSON, `{"properties":{"f":{"items":{"required":["id"],"properties":{"name":{"pattern":"^n"}}}}}}`, items},
	} {
		s := mustParse(t, c.typ, c.schema)
		payload, err := s.Encode([]byte(c.input), "")
		require.NoError(t, err)
		decoded, err := s.Decode(payload, decodeLimit)
		require.NoError(t, err, c.schema)
		require.True(t, string(decoded) == c.input, c.schema) // too long for a diff
	}
}

func TestEncodeRejectsExplodingWork(t *testing.T) {
	testtier.Require(t, testtier.Release)
	testtier.NoRace(t)
	const twins = `{"type":"record","name":"A","fields":[{"name":"f","type":["A",
		{"type":"record","name":"B","fields":[{"name":"f","type":["A","B"]}]}]}]}`
	for name, c := range map[string]struct {
		typ           Type
		schema, input string
	}{
		"nested unions":     {Avro, twins, nested(60, `{"f":`, "1", "}")},
		"nested defaults":   {Avro, avroDiamond(60, `{"type":"map","values":"int"}`, `,"default":{}`), `{}`},
		"recursive default": {Avro, avroField(`"R","default":{}`), `{}`},
		"huge fixed": {Avro,
			`{"type":"fixed","name":"F","size":2000000000,"logicalType":"decimal","precision":1}`, `1`},
		"oneOf diamond":    {JSON, jsonDiamond(60, "oneOf", `{}`), `1`},
		"negated cycle":    {JSON, `{"not":{"$ref":"#"}}`, `1`},
		"backtracking":     {JSON, `{"pattern":"^(?=a)(a+)+$"}`, `"` + strings.Repeat("a", 100) + `!"`},
		"empty iterations": {JSON, `{"pattern":"(?=a)(){2000000000}"}`, `"a"`},
		"large program":    {JSON, `{"pattern":"` + strings.Repeat(`a{1000}`, 2000) + `"}`, `"a"`},
		"deep message":     {Protobuf, `message M { optional M m = 1; }`, nested(500, `{"m":`, "{}", "}")},
		"wide oneof":       {Protobuf, wideOneof(), `{"m":[` + strings.Repeat(`{"f0":0},`, 100_000) + `{}]}`},
		"nested any": {Protobuf,
			`import "google/protobuf/any.proto"; message M { optional google.protobuf.Any a = 1; }`,
			`{"a":` + nested(20, `{"@type":"/M","a":`, "{}", "}") + `}`},
		"deep input": {JSON, `{}`, nested(1_000_000, "[", "", "]")},
	} {
		s := mustParse(t, c.typ, c.schema)
		var err error
		assert.Less(t, allocated(func() { _, err = s.Encode([]byte(c.input), "") }), int64(256<<20), name)
		assert.ErrorIs(t, err, ErrTooLarge, name)
	}
}

func TestProtobufEstimatesCountEachImportPath(t *testing.T) {
	s, err := Parse(aliased(3, 1<<19))
	require.NoError(t, err)
	require.Greater(t, s.MemoryBytes(), int64(3*8<<19))
}

// aliased returns a Protobuf schema that imports one file of the given size under n names.
func aliased(n, size int) *Source {
	file := &Source{Type: Protobuf, Text: `option java_package="` + strings.Repeat("a", size) + `";`}
	src := &Source{Type: Protobuf, Text: sequence(n, `import "f%[1]d";`, "")}
	for i := range n {
		src.References = append(src.References, Reference{Name: fmt.Sprint("f", i), Source: file})
	}
	return src
}

func TestPatternsNeedLittleMemory(t *testing.T) {
	testtier.NoRace(t)
	for _, schema := range []string{
		`{"anyOf":[` + sequence(10, `{"pattern":"^\\p{L}{980}%[1]d$"}`, ",") + `]}`,
		`{"pattern":"()\\1{2000000000}"}`, `{"pattern":"a{2000000000}(?=a)"}`,
		`{"pattern":"(?=a)(?x)(() {40000}) {40000}"}`, `{"pattern":"(?=a)(?:(){50000}a)*"}`,
	} {
		var err error
		assert.Less(t, allocated(func() {
			_, err = mustParse(t, JSON, schema).Encode([]byte(`"`+strings.Repeat("a", 1000)+`"`), "")
		}), int64(16<<20), schema)
		assert.Error(t, err, schema)
	}
}
