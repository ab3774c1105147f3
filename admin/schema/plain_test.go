package schema

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/admin"
)

func TestPlainCodecRoundTripsSelectedMessage(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ text, message, json, data string }{
		{`syntax = "proto3"; message A { int32 n = 1; message Nested {} }`, "", `{"n":1}`, "\x08\x01"},
		{`syntax = "proto3"; message A { int32 n = 1; }`, "", `{"n":0}`, ""},
		{`syntax = "proto3"; package p; message A {} message B { string s = 2; }`, "B", `{"s":"x"}`, "\x12\x01x"},
		{`syntax = "proto2"; message A {} message B { required int32 n = 1; }`, "B", `{"n":2}`, "\x08\x02"},
		{
			`syntax = "proto3"; message A { map<string, string> m = 1; message B { bool b = 1; } message C {} }`,
			"A.B", `{"b":true}`, "\x08\x01",
		},
	} {
		codec, err := new(Client).PlainCodecOfFiles([]ProtoFile{{"a.proto", c.text}}, c.message)
		require.NoError(t, err, c.text)
		data, err := codec.Encode([]byte(c.json))
		require.NoError(t, err)
		require.Equal(t, []byte(c.data), data)
		require.NotNil(t, data, "an empty message is not a tombstone")
		require.True(t, codec.appliesTo(nil, data))
		want := admin.Decoded{JSON: []byte(c.json), Format: "PROTOBUF", Schema: (*plainSchema)(codec)}
		require.Equal(t, want, codec.decode(data, 1000))
		require.ErrorContains(t, codec.decode([]byte("\x12\x7f"), 1000).Err, "failed to decode as")
	}
}

// Message indexes would be ambiguous here, because clients disagree on whether they count a map's entries.
func TestPlainCodecShowsUnknownFieldThatSiblingDeclares(t *testing.T) {
	t.Parallel()
	const text = `syntax = "proto3"; message A { map<string, string> m = 1; message B {} message C { int32 n = 2; } }`
	codec, err := new(Client).PlainCodecOfFiles([]ProtoFile{{"a.proto", text}}, "B")
	require.NoError(t, err)
	decoded := codec.decode([]byte("\x10\x01"), 1000)
	require.NoError(t, decoded.Err)
	require.Contains(t, string(decoded.JSON), "@unknown")
}

func TestPlainCodecAppliesToAllDataWithoutSchemaID(t *testing.T) {
	t.Parallel()
	codec := new(PlainCodec)
	const id, message = "\x00\x00\x00\x00\x07", "\x08\x01"
	require.False(t, codec.appliesTo(nil, []byte(id+message)))
	require.False(t, codec.appliesTo([]byte(id), []byte(message)), "the header has the ID")
	require.False(t, codec.appliesTo(nil, nil))
	require.True(t, codec.appliesTo(nil, make([]byte, 8)), "no schema has the ID 0")
}

func TestPlainCodecRejectsInvalidFiles(t *testing.T) {
	t.Parallel()
	local := filepath.Join(t.TempDir(), "local.proto")
	require.NoError(t, os.WriteFile(local, []byte("message Local {}"), 0o600))
	var manyImports strings.Builder
	for i := range 100 {
		fmt.Fprintf(&manyImports, `import "%d/b.proto";`, i)
	}
	for want, files := range map[string][]ProtoFile{
		"select one of A, B":    {{"a.proto", "message A {} message B {}"}},
		"defines no message":    {{"a.proto", `syntax = "proto3";`}},
		"a.proto: invalid":      {{"a.proto", "message {"}},
		"select that file too":  {{"a.proto", fmt.Sprintf("import %q; message A {}", local)}},
		"select one .proto":     {{"a.proto", "message A {}"}, {"b.proto", "message B {}"}},
		"two files":             {{"a.proto", "message A {}"}, {"a.proto", "message B {}"}},
		"depends on itself":     {{"a.proto", `import "a.proto"; message A {}`}},
		"too many or too large": {{"a.proto", manyImports.String()}, {"b.proto", strings.Repeat(" ", 100_000) + ";"}},
		"more than the limit":   {{"a.proto", strings.Repeat("message A {}", 50_000)}},
	} {
		_, err := new(Client).WithBudget(new(Budget)).PlainCodecOfFiles(files, "")
		require.ErrorContains(t, err, want)
		require.ErrorIs(t, err, admin.ErrInvalidArgument)
	}
}

// The test is not parallel, because it counts the allocations of the process.
func TestPlainCodecRejectsLargeFileBeforeScanningIt(t *testing.T) {
	client := new(Client).WithBudget(new(Budget))
	files := []ProtoFile{{"a.proto", strings.Repeat("import;", 140_000)}}
	var err error
	allocations := testing.AllocsPerRun(1, func() { _, err = client.PlainCodecOfFiles(files, "") })
	require.ErrorContains(t, err, "more than the limit")
	require.Less(t, allocations, 10_000.0)
}
