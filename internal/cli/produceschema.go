package cli

import (
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/admin/schema"
)

// fieldEncoding holds the flags and the encoder for the keys or the values that produce reads as JSON.
type fieldEncoding struct {
	subject string
	protoFlags
	encodeJSON func(text []byte) ([]byte, error) // Nil if the field has no schema.
}

// recordEncoding encodes the JSON keys and values of produce with schemas.
type recordEncoding struct{ key, value fieldEncoding }

func (e *recordEncoding) register(f *pflag.FlagSet) {
	f.StringVar(&e.value.subject, "schema", "",
		"encode each value, given as JSON, with the schema SUBJECT[@VERSION], such as orders-value")
	f.StringVar(&e.key.subject, "key-schema", "", "encode each key, given as JSON, with the schema SUBJECT[@VERSION]")
	f.StringVar(&e.value.source, "proto", "",
		"encode each value, given as JSON, as Protobuf without a schema ID, with FILE.proto or SUBJECT[@VERSION]")
	f.StringVar(&e.key.source, "key-proto", "", "like --proto, for keys")
	f.StringVar(&e.value.message, "message", "",
		"the Protobuf message of --schema (default: the first) or --proto (default: the only one)")
	f.StringVar(&e.key.message, "key-message", "", "like --message, for --key-schema or --key-proto")
}

// load reads the schemas that the flags name.
func (e *recordEncoding) load(s *session, f *pflag.FlagSet) error {
	if err := e.value.load(s, f, ""); err != nil {
		return err
	}
	return e.key.load(s, f, "key-")
}

func (e *fieldEncoding) load(s *session, f *pflag.FlagSet, flagPrefix string) error {
	hasSchema, hasProto := f.Changed(flagPrefix+"schema"), f.Changed(flagPrefix+"proto")
	switch {
	case hasSchema && hasProto:
		return usageError("--%sschema cannot be combined with --%[1]sproto", flagPrefix)
	case hasProto:
		codec, err := e.loadCodec(s, f, flagPrefix)
		e.encodeJSON = codec.Encode
		return err
	case !hasSchema && e.message != "":
		return usageError("--%smessage requires --%[1]sschema or --%[1]sproto", flagPrefix)
	case !hasSchema:
		return nil
	}
	name, err := schema.ParseSubjectVersion(e.subject)
	if err != nil {
		return usageError("invalid --%sschema: %w", flagPrefix, err)
	}
	registry, err := s.registry()
	if err != nil {
		return err
	}
	if _, err := s.subjectVersions(registry, name.Subject); err != nil {
		return annotateRegistryError(err)
	}
	encoder, err := registry.NewEncoder(s.ctx, name, e.message)
	e.encodeJSON = encoder.Encode
	return annotateRegistryError(err)
}

// encode replaces the key and the value of r by their encodings. A null key or value stays null.
func (e *recordEncoding) encode(r *kgo.Record) (err error) {
	if e.key.encodeJSON != nil && r.Key != nil {
		r.Key, err = e.key.encodeJSON(r.Key)
		if err != nil {
			return err
		}
	}
	if e.value.encodeJSON != nil && r.Value != nil {
		r.Value, err = e.value.encodeJSON(r.Value)
	}
	return err
}
