package cli

import (
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/admin/schema"
)

// fieldEncoding holds the flags and the encoder for the keys or the values that produce reads as JSON.
type fieldEncoding struct {
	subject, message string
	encoder          *schema.Encoder // Nil if the field has no schema.
}

// recordEncoding encodes the JSON keys and values of produce with registered schemas.
type recordEncoding struct{ key, value fieldEncoding }

func (e *recordEncoding) register(f *pflag.FlagSet) {
	f.StringVar(&e.value.subject, "schema", "",
		"encode each value, given as JSON, with the schema SUBJECT[@VERSION], such as orders-value")
	f.StringVar(&e.key.subject, "key-schema", "", "encode each key, given as JSON, with the schema SUBJECT[@VERSION]")
	f.StringVar(&e.value.message, "message", "", "the Protobuf message of --schema (default: the first)")
	f.StringVar(&e.key.message, "key-message", "", "the Protobuf message of --key-schema (default: the first)")
}

// load reads the schemas that the flags name.
func (e *recordEncoding) load(s *session, f *pflag.FlagSet) error {
	if err := e.value.load(s, f, ""); err != nil {
		return err
	}
	return e.key.load(s, f, "key-")
}

func (e *fieldEncoding) load(s *session, f *pflag.FlagSet, flagPrefix string) error {
	if !f.Changed(flagPrefix + "schema") {
		if e.message != "" {
			return usageError("--%smessage requires --%[1]sschema", flagPrefix)
		}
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
	_, err = s.subjectVersions(registry, name.Subject)
	if err == nil {
		e.encoder, err = registry.NewEncoder(s.ctx, name, e.message)
	}
	return annotateRegistryError(err)
}

// encode replaces the key and the value of r by their encodings. A null key or value stays null.
func (e *recordEncoding) encode(r *kgo.Record) (err error) {
	if e.key.encoder != nil && r.Key != nil {
		r.Key, err = e.key.encoder.Encode(r.Key)
		if err != nil {
			return err
		}
	}
	if e.value.encoder != nil && r.Value != nil {
		r.Value, err = e.value.encoder.Encode(r.Value)
	}
	return err
}
