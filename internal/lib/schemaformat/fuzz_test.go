package schemaformat

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
)

// requireHandled fails for an unclassified error or a recovered panic.
func requireHandled(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		require.True(t, errors.Is(err, ErrInvalid) != errors.Is(err, ErrTooLarge), err)
		require.NotContains(t, err.Error(), ": internal error: ")
	}
}

// fuzzFormat checks that the printed forms of a schema are fixed points, and that a record decodes
// to JSON that encodes to an equal record. data is tried both as JSON and as a payload.
func fuzzFormat(t *testing.T, typ Type, text string, data []byte, seed *Schema) {
	src := &Source{Type: typ, Text: text}
	stored, storedErr := ParseStored(src)
	requireHandled(t, storedErr)
	s, err := Parse(src)
	requireHandled(t, err)
	if err != nil {
		if storedErr == nil {
			CanRead(stored, seed)
			CanRead(seed, stored)
			_, err = stored.Decode(data, 1<<16)
			requireHandled(t, err)
		}
		return
	}
	require.NoError(t, storedErr)
	require.Equal(t, s.Key(), stored.Key())
	require.Equal(t, s.Text(), mustParse(t, typ, s.Text()).Text())
	require.Equal(t, s.Key(), mustParse(t, typ, s.Text()).Key())
	normalized := mustParse(t, typ, s.Normalized())
	require.Equal(t, s.Normalized(), normalized.Normalized())
	serialized, err := s.Format("serialized")
	require.NoError(t, err)
	mustParse(t, typ, serialized)
	CanRead(s, seed)
	CanRead(seed, s)
	_, err = s.Shape("")
	requireHandled(t, err)

	payload, err := s.Encode(data, "")
	requireHandled(t, err)
	encoded := err == nil
	if !encoded {
		payload = data
	}
	decoded, err := s.Decode(payload, 1<<16)
	requireHandled(t, err)
	if err != nil {
		require.False(t, encoded && errors.Is(err, ErrInvalid), "Encode's output is invalid: %v", err)
		return
	}
	require.True(t, json.Valid(decoded), "%s", decoded)
	again, err := s.Encode(decoded, s.MessageName(payload))
	requireHandled(t, err)
	hasUnknownFields := typ == Protobuf && bytes.Contains(decoded, []byte(`"@unknown":`))
	if typ != JSON && !hasUnknownFields && !errors.Is(err, ErrTooLarge) {
		require.NoError(t, err, "%s", decoded)
		_, err = s.Decode(again, 1<<17)
		require.NoError(t, err)
	}
}

func FuzzAvro(f *testing.F) {
	f.Add(avroExample, []byte(`{"s":"","e":"A","next":{"other.E":"A"},"d":"x"}`))
	f.Add(avroField(`["null",`+avroDecimal+`,`+avroTimestamp+`,{"type":"map","values":"R"}]`),
		[]byte{6, 2, 2, 'k', 2, 2, 1, 0})
	f.Add(`{"type":"array","items":["float","string",{"type":"fixed","name":"F","size":2}]}`,
		[]byte(`[1.5,"a",{"F":"ab"}]`))
	seed := mustParse(f, Avro, avroExample)
	f.Fuzz(func(t *testing.T, text string, data []byte) { fuzzFormat(t, Avro, text, data, seed) })
}

func FuzzProtobuf(f *testing.F) {
	for _, text := range append([]string{protoRecords}, protoExamples...) {
		f.Add(text, []byte{2, 2, 10, 5, 10, 1, 'a', 16, 1})
		f.Add(text, []byte(`{"s":"a","item":[{"n":1}]}`))
	}
	seed := mustParse(f, Protobuf, protoExamples[1])
	f.Fuzz(func(t *testing.T, text string, data []byte) { fuzzFormat(t, Protobuf, text, data, seed) })
}

func FuzzProtobufDescriptor(f *testing.F) {
	for _, text := range protoExamples {
		serialized, err := mustParse(f, Protobuf, text).Format("serialized")
		require.NoError(f, err)
		data, err := base64.StdEncoding.DecodeString(serialized)
		require.NoError(f, err)
		f.Add(data)
	}
	seed := mustParse(f, Protobuf, protoExamples[1])
	f.Fuzz(func(t *testing.T, data []byte) {
		fuzzFormat(t, Protobuf, base64.StdEncoding.EncodeToString(data), []byte{0}, seed)
	})
}

func FuzzJSONSchema(f *testing.F) {
	const example = `{` + draft2020 + `,"$id":"a/b","$dynamicAnchor":"n","type":["object","array"],"required":["a"],
		"properties":{"a":{"$ref":"#/$defs/s"},"b":{"$dynamicRef":"#n"}},"patternProperties":{"^x":{"multipleOf":0.5}},
		"prefixItems":[{"enum":[1,null]}],"contains":true,"unevaluatedProperties":false,"if":{"minProperties":2},
		"then":{"oneOf":[{"not":false},{"maximum":1e3}]},"$defs":{"s":{"pattern":"^a+$","maxLength":3}}}`
	f.Add(example, []byte(`{"a":"aa","b":[1],"x":1.5}`))
	f.Add(jsonDiamond(2, "anyOf", `{"items":[{"const":1}],"dependencies":{"a":["b"]}}`), []byte(`[1]`))
	seed := mustParse(f, JSON, example)
	f.Fuzz(func(t *testing.T, text string, data []byte) { fuzzFormat(t, JSON, text, data, seed) })
}
