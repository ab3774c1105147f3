package schemaformat

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// BenchmarkFormats measures a schema with 20 string fields.
func BenchmarkFormats(b *testing.B) {
	record := []byte("{" + sequence(20, `"f%[1]d":"value %[1]d"`, ",") + "}")
	for _, src := range []*Source{
		{Type: Avro, Text: avroRecord(sequence(20, `{"name":"f%[1]d","type":["null","string"]}`, ","))},
		{Type: Protobuf, Text: `syntax = "proto3"; message R {` + sequence(20, "string f%[1]d = %[2]d;", "") + "}"},
		{Type: JSON, Text: `{"properties":{` + sequence(20, `"f%[1]d":{"type":"string"}`, ",") + "}}"},
	} {
		s := mustParse(b, src.Type, src.Text)
		payload, err := s.Encode(record, "")
		require.NoError(b, err)
		run := func(name string, f func() error) {
			b.Run(string(src.Type)+"/"+name, func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					require.NoError(b, f())
				}
			})
		}
		run("Parse", func() error { _, err := Parse(src); return err })
		run("Encode", func() error { _, err := s.Encode(record, ""); return err })
		run("Decode", func() error { _, err := s.Decode(payload, decodeLimit); return err })
	}
}
