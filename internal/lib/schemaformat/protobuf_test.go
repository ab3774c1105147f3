package schemaformat

import (
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"testing"

	"github.com/bufbuild/protocompile"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/structpb"
)

// protoExamples are in printed form, and cover every construct of the language.
var protoExamples = []string{`syntax = "proto3";
package shop;

import "google/type/money.proto";
import public "confluent/meta.proto";

option java_multiple_files = true;
option java_package = "com.\"shop\"\n";
option (confluent.file_meta) = { doc: "é", params: [{ key: "a", value: "1" }, { key: "b", value: "2" }] };

message Empty {}
message Order {
  reserved 20;
  reserved 30 to max;
  reserved "old";

  option deprecated = true;

  message First {}
  map<string, Order.First> by_name = 9;
  optional int64 id = 1 [json_name = "ID", jstype = JS_STRING];
  repeated google.type.Money prices = 2 [(confluent.field_meta) = { tags: ["PII", "x"] }];

  oneof payment {
    string card = 4;
    State state = 3;
  }

  message Second {
    message Third {}
  }
}
enum State {
  option allow_alias = true;
  NEW = 0;
  LOST = -1 [deprecated = true];
  OPEN = 0;
}

service Shop {
  rpc Watch (stream Empty) returns (stream Order);
  rpc Get (Empty) returns (Order) {
    option idempotency_level = IDEMPOTENT;
  }
}
`, `syntax = "proto2";

import "google/protobuf/descriptor.proto";

message M {
  required string s = 1 [default = "a\"b", (weight) = 1.5, (weight) = inf];
  optional bytes b = 2 [default = "\000\377"];
  optional float f = 3 [default = 1e10];
  optional E e = 4 [default = B];
  repeated int32 p = 5 [packed = true];
  oneof o {
    group InOneof = 7 {}
  }
  message Between {}
  repeated group Item = 6 {
    optional sint64 n = 1 [default = -1];
  }

  extensions 100 to 199;

  enum E {
    reserved 5 to max;

    A = 1;
    B = 2;
  }

  extend M {
    optional int32 inner = 100;
  }
}

extend google.protobuf.FieldOptions {
  repeated double weight = 50000;
}
`, `edition = "2023";

import "google/protobuf/java_features.proto";

option features = { field_presence: IMPLICIT, [pb.java]: { legacy_closed_enum: true } };

message M {
  reserved old;

  int32 a = 1 [features = { field_presence: LEGACY_REQUIRED }];
  M child = 2 [features = { message_encoding: DELIMITED }];
}
`}

func descriptorOf(t *testing.T, s *Schema) (*descriptorpb.FileDescriptorProto, string) {
	t.Helper()
	serialized, err := s.Format("serialized")
	require.NoError(t, err)
	data, err := base64.StdEncoding.DecodeString(serialized)
	require.NoError(t, err)
	file := &descriptorpb.FileDescriptorProto{}
	require.NoError(t, proto.Unmarshal(data, file))
	return file, serialized
}

func serialize(t testing.TB, file *descriptorpb.FileDescriptorProto) string {
	t.Helper()
	data, err := proto.Marshal(file)
	require.NoError(t, err)
	return base64.StdEncoding.EncodeToString(data)
}

// messageLayout lists the messages by index, which records use to identify them.
func messageLayout(messages []*descriptorpb.DescriptorProto) (layout string) {
	for _, m := range messages {
		layout += m.GetName() + "(" + messageLayout(m.GetNestedType()) + ")"
	}
	return layout
}

func TestProtobufTextAndDescriptorAgree(t *testing.T) {
	for _, text := range protoExamples {
		s := mustParse(t, Protobuf, "/* a comment */"+strings.ReplaceAll(text, "\n", " // another\n\t"))
		require.Equal(t, text, s.Text())
		file, serialized := descriptorOf(t, s)
		converted := mustParse(t, Protobuf, serialized)
		require.Equal(t, s.Key(), converted.Key())
		require.Equal(t, s.Normalized(), converted.Normalized())
		_, again := descriptorOf(t, converted)
		require.Equal(t, serialized, again)

		normalized := mustParse(t, Protobuf, s.Normalized())
		require.Equal(t, s.Normalized(), normalized.Text())
		normalizedFile, _ := descriptorOf(t, normalized)
		require.Equal(t, messageLayout(file.GetMessageType()), messageLayout(normalizedFile.GetMessageType()))
	}
}

// The runtime's descriptors were compiled by protoc, not by the library under test.
func TestProtobufDescriptorsOfProtocSurvivePrinting(t *testing.T) {
	for _, descriptor := range []protoreflect.FileDescriptor{
		structpb.File_google_protobuf_struct_proto, descriptorpb.File_google_protobuf_descriptor_proto,
	} {
		want := protodesc.ToFileDescriptorProto(descriptor)
		got, _ := descriptorOf(t, mustParse(t, Protobuf, mustParse(t, Protobuf, serialize(t, want)).Text()))
		got.Name = want.Name
		require.True(t, proto.Equal(want, got), descriptor.Path())
	}
}

func TestProtobufKeyIgnoresOnlySpelling(t *testing.T) {
	key := func(body string) string { return mustParse(t, Protobuf, `syntax = "proto3"; package p; `+body).Key() }
	require.Equal(t,
		key(`message M { oneof o { int32 a = 1; } M my_m = 2 [deprecated = true, json_name = "myM"]; }`),
		key(`message M { .p.M my_m = 0x2 [deprecated = true]; oneof o { int32 a = 1; } }`))
	require.NotEqual(t, key(`message A {} message B {}`), key(`message B {} message A {}`))
	require.NotEqual(t, key(`message A { map<int32, int32> m = 1; message B {} }`),
		key(`message A { message B {} map<int32, int32> m = 1; }`))
	require.NotEqual(t, key(`message A {}`), key(`option java_package = "a"; message A {}`))
	// Confluent's registry stores the maps of a descriptor in this form.
	require.Equal(t, key(`message M { map<string, M> tags = 1; }`), key(`message M { repeated .p.M.TagsEntry tags = 1;
		message TagsEntry { option map_entry = true; string key = 1; .p.M value = 2; } }`))
}

func TestProtobufKeepsUndeclaredOptions(t *testing.T) {
	s := mustParse(t, Protobuf, `syntax = "proto3"; import "google/protobuf/descriptor.proto";
		message M { int32 a = 1 [(confluent.field_meta) = {doc: "x"}, (other).level = -1]; }
		extend google.protobuf.FileOptions { int32 level = 50000; } option (level) = 1;`)
	require.Contains(t, s.Text(), `int32 a = 1 [(confluent.field_meta) = { doc : "x" }, (other).level = -1];`)
	require.Equal(t, s.Text(), mustParse(t, Protobuf, s.Text()).Text())
}

// Square Wire, the parser of Confluent's Java clients, reads a number or a name as one word without a plus sign.
func TestProtobufOptionsKeepNumbersAndNamesTogether(t *testing.T) {
	for value, want := range map[string]string{
		`{min:-90, max:90}`:           `{ min : -90 , max : 90 }`,
		`{min : - 90 , max : 90}`:     `{ min : -90 , max : 90 }`,
		`{a:[-1.5e-3,-inf] b{c:-.5}}`: `{ a : [ -1.5e-3 , -inf ] b { c : -.5 } }`,
		`{[a.b]:1. c:"x - 1 . \" y"}`: `{ [ a.b ] : 1. c : "x - 1 . \" y" }`,
		`{[a.com/b.C]{}}`:             `{ [ a.com/b.C ] { } }`,
		`-2500000.5`:                  `-2.5000005e06`,
	} {
		s := mustParse(t, Protobuf, `syntax = "proto3"; message M { double a = 1 [(acme.range) = `+value+`]; }`)
		require.Contains(t, s.Text(), "[(acme.range) = "+want+"];")
		require.Equal(t, s.Text(), mustParse(t, Protobuf, s.Text()).Text())
	}
}

func TestProtobufBuiltInImportsCompile(t *testing.T) {
	require.NoError(t, fs.WalkDir(os.DirFS("internal/protobuf/include"), ".",
		func(path string, _ fs.DirEntry, err error) error {
			if strings.HasSuffix(path, ".proto") {
				mustParse(t, Protobuf, `import "`+path+`";`)
			}
			return err
		}))
}

func TestProtobufReferencesInBothForms(t *testing.T) {
	_, id := descriptorOf(t, mustParse(t, Protobuf, `syntax = "proto3"; package a; message Id { int32 n = 1; }`))
	user := reference(Protobuf, "user.proto", `syntax = "proto3"; import public "id.proto";`,
		reference(Protobuf, "id.proto", id))
	s := mustParse(t, Protobuf, `syntax = "proto3"; import "user.proto"; message M { a.Id id = 1; }`, user)
	require.Equal(t, `{"id":{"n":1}}`, roundTrip(t, s, `{"id":{"n":1}}`))

	_, err := Parse(&Source{Type: Protobuf, Text: `import "a";`,
		References: []Reference{reference(Protobuf, "a", `import "a";`)}})
	require.ErrorContains(t, err, `"a" imports itself`)
}

func TestProtobufInvalidSchemas(t *testing.T) {
	checkInvalid(t, Protobuf, map[string]string{
		``: "empty", `message {`: "line 1, column 9", `abcdefgh`: "neither a .proto file nor a descriptor",
		`message M { optional Missing m = 1; }`:                                  "unknown type Missing",
		`message M { optional int32 a = 1; optional int32 b = 1; }`:              "same tag 1",
		`message M { optional int32 a = 99999999999999999999999; }`:              "line 1",
		`message M { optional E e = 1; message E { option map_entry = true; } }`: "map",
		`option java_package = 1;`:                                               "expecting string",
		`edition = "2024";`:                                                      "2024",
		`import "/etc/passwd";`:                                                  `"/etc/passwd" not found`,
		`import "../../parse.go";`:                                               "not found",
		serialize(t, &descriptorpb.FileDescriptorProto{
			MessageType: []*descriptorpb.DescriptorProto{{Name: new("A {} message B")}},
		}): "invalid",
	})
}

func TestProtobufStoredSchemaWithConflictsDecodes(t *testing.T) {
	src := &Source{Type: Protobuf, Text: `syntax = "proto3"; option unknown = 1;
		message M { int32 a_b = 1; int32 aB = 2; reserved 1; }`}
	_, err := Parse(src)
	require.ErrorIs(t, err, ErrInvalid)
	s, err := ParseStored(src)
	require.NoError(t, err)
	decoded, err := s.Decode([]byte{0, 8, 1}, decodeLimit)
	require.NoError(t, err)
	require.Equal(t, `{"a_b":1,"aB":0}`, string(decoded))
}

func TestProtobufCompatibilityRules(t *testing.T) {
	checkCompat(t, Protobuf, unwrapped, []compatCase{
		{`package a;`, `package b;`, rules("PACKAGE_CHANGED")},
		{`message B {} message A {}`, `message A {}`, nil},
		{`message A {}`, `message A { message N {} } message B {}`, rules("MESSAGE_REMOVED A.N", "MESSAGE_REMOVED B")},
		{`enum E { A = 1; }`, `enum E { B = 2; } enum F { C = 1; }`, nil},
	})
	const a, b = `optional int32 a = 1;`, `optional int32 b = 2;`
	checkCompat(t, Protobuf, func(body string) string {
		return `message M {` + body + `} message X {} message Y {} enum E { A = 0; }`
	}, []compatCase{
		{a, b, nil}, {`optional int32 renamed = 1;`, a, nil},
		{`optional uint64 a = 1;`, a, nil}, {`optional bool a = 1;`, `optional E a = 1;`, nil},
		{`optional sint32 a = 1;`, `optional sint64 a = 1;`, nil},
		{`optional fixed32 a = 1;`, `optional sfixed32 a = 1;`, nil},
		{`optional fixed64 a = 1;`, `optional sfixed64 a = 1;`, nil},
		{`repeated string a = 1;`, `optional bytes a = 1;`, nil},
		{`repeated X a = 1;`, `optional X a = 1;`, nil},
		{`optional sint32 a = 1;`, a, rules("FIELD_SCALAR_KIND_CHANGED M.a")},
		{`optional double a = 1;`, `optional float a = 1;`, rules("FIELD_SCALAR_KIND_CHANGED M.a")},
		{`optional X a = 1;`, a, rules("FIELD_KIND_CHANGED M.a")},
		{`optional X a = 1;`, `optional Y a = 1;`, rules("FIELD_NAMED_TYPE_CHANGED M.a")},
		{`repeated int32 a = 1;`, a, rules("FIELD_NUMERIC_LABEL_CHANGED M.a")},
		{`map<string, int64> renamed = 1;`, `map<string, int32> a = 1;`, nil},
		{``, `map<string, int32> a = 1;`, nil},
		{`map<string, float> a = 1;`, `map<string, int32> a = 1;`, rules("FIELD_SCALAR_KIND_CHANGED M.a[]")},
		{`repeated X a = 1;`, `map<string, int32> a = 1;`, rules("FIELD_KIND_CHANGED M.a")},
		{`required int32 a = 1;`, ``, rules("REQUIRED_FIELD_ADDED M.a")},
		{`required int32 a = 1;`, a, rules("REQUIRED_FIELD_ADDED M.a")},
		{``, `required int32 a = 1;`, rules("REQUIRED_FIELD_REMOVED M.a")},
		{`oneof o { int32 a = 1; int32 b = 2; }`, a, nil},
		{`oneof o { int32 a = 1; int32 b = 2; }`, `oneof o { int32 a = 1; }`, nil},
		{`oneof renamed { int32 a = 1; int32 b = 2; }`, `oneof o { int32 a = 1; int32 b = 2; }`, nil},
		{`oneof o { int32 a = 1; }`, `oneof o { int32 a = 1; int32 b = 2; }`, rules("ONEOF_FIELD_REMOVED M.b")},
		{`oneof o { int32 a = 1; int32 b = 2; }`, a + b, rules("MULTIPLE_FIELDS_MOVED_TO_ONEOF M.o")},
		{`oneof o { int32 a = 1; int32 b = 2; }`, `oneof o { int32 a = 1; }` + b,
			rules("FIELD_MOVED_TO_EXISTING_ONEOF M.b")},
	})
	checkCompat(t, Protobuf, func(body string) string { return `syntax = "proto3"; message M {` + body + `}` },
		[]compatCase{
			{`int32 a = 1;`, a + b, nil}, {a, `int32 a = 1;`, nil},
		})
}

const protoRecords = `syntax = "proto3"; package p;
	import "google/protobuf/any.proto"; import "google/protobuf/wrappers.proto"; import "confluent/type/decimal.proto";
	message A { uint64 big_id = 1; }
	message B {
		map<string, sint64> counts = 1;
		message C { string s = 1; }
		repeated C items = 2;
		google.protobuf.Any any = 3;
		confluent.type.Decimal price = 4;
		google.protobuf.Int64Value boxed = 5;
		oneof o { bytes raw = 6; double d = 7; }
	}`

func TestProtobufValues(t *testing.T) {
	s := mustParse(t, Protobuf, protoRecords)
	require.Equal(t, []string{"p.A", "p.B", "p.B.C"}, s.Messages())
	const empty = `{"counts":{},"items":[],`
	for _, c := range []struct{ message, input, binary, decoded string }{
		{"", `{}`, "00", `{"big_id":0}`},
		{"A", `{"bigId":"18446744073709551615"}`, "0008ffffffffffffffffff01", `{"big_id":18446744073709551615}`},
		{"p.B.C", `{"s":"<é>"}`, "0402020a043cc3a93e", `{"s":"<é>"}`},
		{"B", `{"counts":{"a":-1},"items":[{}]}`, "02020a050a016110011200", `{"counts":{"a":-1},"items":[{"s":""}]}`},
		{"B", `{"price":-1.50,"boxed":1}`, "020222060a02ff6a18022a020801", empty + `"price":-1.50,"boxed":1}`},
		{"B", `{"raw":"AQI="}`, "020232020102", empty + `"raw":"AQI="}`},
		{"B", `{"any":{"@type":"t/p.B.C","s":"x"}}`, "02021a0e0a07742f702e422e4312030a0178",
			empty + `"any":{"@type":"t/p.B.C","s":"x"}}`},
		{"B", `{"any":{"@type":"t/Z","value":"/w=="}}`, "02021a080a03742f5a1201ff",
			empty + `"any":{"@type":"t/Z","value":"/w=="}}`},
	} {
		payload, err := s.Encode([]byte(c.input), c.message)
		require.NoError(t, err, c.input)
		assert.Equal(t, c.binary, hex.EncodeToString(payload), c.input)
		decoded, err := s.Decode(payload, len(c.decoded))
		require.NoError(t, err, c.input)
		assert.Equal(t, c.decoded, string(decoded))
		again, err := s.Encode(decoded, s.MessageName(payload))
		require.NoError(t, err)
		assert.Equal(t, payload, again)
	}
}

func TestProtobufIndexOfMapEntrySelectsExplicitMessage(t *testing.T) {
	require.Equal(t, "p.B.C", mustParse(t, Protobuf, protoRecords).MessageName([]byte{4, 2, 0}))
}

func TestProtobufRecordErrorsNameField(t *testing.T) {
	s := mustParse(t, Protobuf, protoRecords)
	for input, want := range map[string]string{
		`{"items":[{"s":"é"},{"s":1}]}`: `field "items[1].s": invalid value for string field`,
		`{"items":[{"t":1}]}`:           `field "items[0].t": unknown field`,
		`{"items":1}`:                   `field "items": expected an array`,
		`{"counts":{"a":1e999999999}}`:  `field "counts.a"`,
		`{"price":1e999999999}`:         `field "price": the decimal`,
		`{"raw":"","d":1}`:              `field "d"`,
	} {
		_, err := s.Encode([]byte(input), "B")
		assert.ErrorIs(t, err, ErrInvalid)
		assert.ErrorContains(t, err, want)
	}
	_, err := s.Encode([]byte(`{}`), "Z")
	require.ErrorContains(t, err, "use one of p.A, p.B, p.B.C")
	for input, want := range map[string]string{
		"": "indexes", "01": "indexes", "0204": "no message with the index 2", "feffffffffffffff7f00": "indexes",
		"0008":           `field "big_id": the value of field number 1 is truncated`,
		"020212030a01ff": `field "items.s": the string is not valid UTF-8`,
	} {
		payload, _ := hex.DecodeString(input)
		_, err := s.Decode(payload, decodeLimit)
		assert.ErrorIs(t, err, ErrInvalid)
		assert.ErrorContains(t, err, want)
	}
}

func TestProtobufRedefinedWellKnownTypesRejectRecords(t *testing.T) {
	for name, body := range map[string]string{
		"BoolValue": `optional BoolValue value = 1;`,
		"Any":       `optional string type_url = 1 [default = "/google.protobuf.Any"]; optional bytes value = 2;`,
		"ListValue": `optional ListValue values = 1;`,
		"Timestamp": ``,
	} {
		definition := `package google.protobuf; message ` + name + `{` + body + `}`
		for _, s := range []*Schema{
			mustParse(t, Protobuf, definition),
			mustParse(t, Protobuf, `import "a"; message M { map<int32, google.protobuf.`+name+`> m = 1; }`,
				reference(Protobuf, "a", definition)),
		} {
			_, err := s.Decode([]byte{0}, decodeLimit)
			require.ErrorContains(t, err, "redefines google.protobuf."+name)
			_, err = s.Encode([]byte(`{}`), "")
			require.ErrorContains(t, err, "redefines google.protobuf."+name)
		}
	}
	copied := serialize(t, protodesc.ToFileDescriptorProto(structpb.File_google_protobuf_struct_proto))
	require.Equal(t, `{"a":[1,null,{}]}`, roundTrip(t, mustParse(t, Protobuf, copied), `{"a":[1,null,{}]}`))
}

func TestProtobufRendersStandardMapping(t *testing.T) {
	s := mustParse(t, Protobuf, `import "google/protobuf/any.proto"; import "google/protobuf/struct.proto";
		import "google/protobuf/duration.proto"; import "google/protobuf/field_mask.proto";
		import "google/protobuf/empty.proto"; import "google/protobuf/wrappers.proto";
		import "confluent/type/decimal.proto";
		message M { optional R r = 1; optional group G = 2 { optional fixed64 n = 1; } extensions 9; }
		extend M { optional confluent.type.Decimal price = 9; }
		enum E { A = 1; }
		message R { oneof o { Floats floats = 1; Maps maps = 2; google.protobuf.Any any = 3;
			google.protobuf.Value value = 4; google.protobuf.Duration duration = 5; google.protobuf.FieldMask mask = 6;
			google.protobuf.BytesValue bytes = 7; E e = 8; } }
		message Floats { repeated float f = 1; repeated double d = 2; }
		message Maps { map<sint32, bool> i = 1; map<uint64, M> u = 2; map<bool, string> b = 3; }`)
	for _, record := range []string{
		`{"G":{"n":1},"[price]":1.50}`,
		`{"r":{"floats":{"f":[0.1,1e-7,"NaN"],"d":[-0,1e+21,"Infinity","-Infinity"]}}}`,
		`{"r":{"maps":{"i":{"-1":true,"2":false,"10":true},"u":{"9":{},"10":{}},"b":{"false":"{","true":"\n"}}}}`,
		`{"r":{"value":{"a":[null,true,"s",1.5,{}]}}}`, `{"r":{"duration":"1.500s"}}`, `{"r":{"mask":"aB,c"}}`,
		`{"r":{"bytes":""}}`, `{"r":{"e":"A"}}`, `{"r":{"any":{}}}`,
		`{"r":{"any":{"@type":"t/google.protobuf.Empty"}}}`,
		`{"r":{"any":{"@type":"t/google.protobuf.Duration","value":"1s"}}}`,
		`{"r":{"any":{"@type":"t/google.protobuf.Any","value":{"@type":"t/M","G":{"n":1},"[price]":0.1}}}}`,
	} {
		require.Equal(t, record, roundTrip(t, s, record))
	}
}

func TestProtobufRejectsUnsupportedEditionUnderAnyName(t *testing.T) {
	const name = "cmd/protoc-gen-go/testdata/x"
	for _, edition := range []descriptorpb.Edition{0, 900, 9999} {
		text := serialize(t, &descriptorpb.FileDescriptorProto{Syntax: new("editions"), Edition: &edition})
		_, err := ParseStored(&Source{Type: Protobuf, Text: `import "` + name + `";`,
			References: []Reference{reference(Protobuf, name, text)}})
		require.ErrorContains(t, err, "is not supported; use proto2")
	}
}

func TestProtobufStoredSchemaRejectsMalformedMapEntries(t *testing.T) {
	for _, body := range []string{``, `string key = 1;`, `string key = 1; repeated FooEntry value = 2;`,
		`repeated FooEntry key = 1; string value = 2;`, `string key = 1; string value = 3;`} {
		_, err := ParseStored(&Source{Type: Protobuf, Text: `syntax = "proto3";
			message M { message FooEntry { option map_entry = true; ` + body + `} repeated FooEntry foo = 1; }`})
		require.ErrorIs(t, err, ErrInvalid, body)
	}
}

func TestProtobufErrorsHaveOriginalPositionInLongLines(t *testing.T) {
	prefix := "// first\n" + strings.Repeat("/*é*/;", 1000)
	checkInvalid(t, Protobuf, map[string]string{
		prefix + "message {": "line 2, column 6009", prefix + "\nmessage M { optional X x = 1; }": "line 3, column 22",
		prefix + "/* open": "block comment never terminates",
	})
}

func TestProtobufPrintingKeepsMessageNamedLikeMapEntry(t *testing.T) {
	s := mustParse(t, Protobuf, `syntax = "proto3"; message TagsEntry { int32 x = 1; }
		message M { .TagsEntry first = 1; map<string, string> tags = 2; }`)
	require.Contains(t, s.Text(), "  .TagsEntry first = 1;\n  map<string, string> tags = 2;")
	require.Equal(t, s.Key(), mustParse(t, Protobuf, s.Text()).Key())
}

func TestProtobufDecodeShowsAllData(t *testing.T) {
	s := mustParse(t, Protobuf, `syntax = "proto3";
		message M { map<string, string> t = 1; message A { int32 a = 1; } message B { string b = 1; } }`)
	for _, c := range []struct{ payload, message, decoded string }{
		{"0400020801", "M.A", `{"a":1}`},
		{"0400020a0178", "M.B", `{"b":"x"}`}, // the JavaScript serializer does not count the map entry
		{"0400021001", "M.A", `{"a":0,"@unknown":"EAE="}`},
		{"0400040801", "M.B", `{"b":"","@unknown":"CAE="}`},
	} {
		payload, _ := hex.DecodeString(c.payload)
		decoded, err := s.Decode(payload, decodeLimit)
		require.NoError(t, err)
		assert.Equal(t, c.decoded, string(decoded))
		assert.Equal(t, c.message, s.MessageName(payload))
	}
	payload, err := s.Encode([]byte(`{"@unknown":"EAE=","a":2}`), "A")
	require.NoError(t, err)
	require.Equal(t, "04000208021001", hex.EncodeToString(payload))
	_, err = s.Encode([]byte(`{"@unknown":"EA=="}`), "A")
	require.ErrorContains(t, err, `field "@unknown": expected Protobuf fields`)
}

func TestProtobufEncodesAsProtojsonDoes(t *testing.T) {
	kinds := strings.Fields("double float int32 int64 uint32 uint64 sint32 sint64 fixed32 fixed64 sfixed32 sfixed64 " +
		"bool string bytes E N google.protobuf.Value google.protobuf.Int64Value google.protobuf.Timestamp")
	values := strings.Fields(`null true false 0 -0 1 -1 1.0 1.5 1e2 1e39 2147483648 -2147483649 4294967296 "true"
		9223372036854775807 9223372036854775808 18446744073709551616 "" "1" "-1" "+1" "01" "1e2" "0x1" "1,5" "NaN" "nan"
		"-Infinity" "B" "b" "AP8=" "AP8" "_-8" "é" "2030-01-31T09:30:00.5Z" {} [] {"a_b":1} {"aB":0,"c":null}
		{"a_b":1,"aB":1} {"x":0} {"x":1,"y":1} {"x":1,"y":null} {"z":1}`)
	values = append(values, `{"c":"`+strings.Repeat("long", 50)+`"}`)
	for _, kind := range kinds {
		text := strings.ReplaceAll(`syntax = "proto3"; import "google/protobuf/struct.proto";
			import "google/protobuf/wrappers.proto"; import "google/protobuf/timestamp.proto";
			message M { T one = 1; optional T set = 2; repeated T list = 3; map<sint32, T> map = 4; }
			message N { int32 a_b = 1; string c = 2; oneof o { int32 x = 3; int32 y = 4; } }
			enum E { A = 0; B = 1; }`, " T", " "+kind)
		s := mustParse(t, Protobuf, text)
		files, err := (&protocompile.Compiler{Resolver: protocompile.WithStandardImports(&protocompile.SourceResolver{
			Accessor: protocompile.SourceAccessorFromMap(map[string]string{"m": text}),
		})}).Compile(t.Context(), "m")
		require.NoError(t, err)
		for _, value := range values {
			for _, form := range []string{`{"one":%s}`, `{"set":%s}`, `{"list":[%s,%[1]s]}`, `{"map":{"-7":%s}}`} {
				record := fmt.Appendf(nil, form, value)
				message := dynamicpb.NewMessage(files[0].Messages().Get(0))
				wantErr := protojson.Unmarshal(record, message)
				got, err := s.Encode(record, "")
				require.Equal(t, wantErr == nil, err == nil, "%s %s: %v, %v", kind, record, wantErr, err)
				want, _ := proto.MarshalOptions{Deterministic: true}.Marshal(message)
				if err == nil && value != `"NaN"` {
					require.Equal(t, hex.EncodeToString(want), hex.EncodeToString(got[1:]), "%s %s", kind, record)
				}
			}
		}
	}
}
