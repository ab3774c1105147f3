package cli

import (
	"cmp"
	"errors"
	"strings"

	"github.com/spf13/pflag"

	"minikafka/admin"
	"minikafka/admin/schema"
	"minikafka/internal/lib/schemaformat"
	"minikafka/records/recordmessage"
	"minikafka/records/recordwriter"
)

// fieldEncoding holds the flags and the schema for the keys or the values that produce reads as JSON.
type fieldEncoding struct {
	subject string
	protoFlags
	shape  *schemaformat.Shape // Nil if the field has no schema.
	isFile bool                // subject is the path of a schema for --generate, which encodes nothing.
}

// acceptsArray reports whether the schema, which must exist, allows an array as a whole value.
func (e *fieldEncoding) acceptsArray() bool { return e.shape.Allows(schemaformat.ArrayKind) }

// recordEncoding holds the flags that encode the keys and values of produce, and their result.
type recordEncoding struct {
	key, value fieldEncoding
	keyFormat  string

	recordwriter.Encoding
	importer *schema.Importer
}

func (e *recordEncoding) register(f *pflag.FlagSet) {
	f.StringVar(&e.value.subject, "schema", "",
		"encode each value, given as JSON, with the schema SUBJECT[@VERSION], such as orders-value")
	f.StringVar(&e.key.subject, "key-schema", "", "encode each key, given as JSON, with the schema SUBJECT[@VERSION]")
	f.StringVar(&e.value.source, "proto", "",
		"encode each value, given as JSON, as Protobuf without a schema ID, with FILE.proto or SUBJECT[@VERSION]")
	f.StringVar(&e.key.source, "key-proto", "", "like --proto, for keys")
	f.StringVar(&e.value.message, "message", "",
		"the Protobuf message of --schema (default: the topic's, or else the first) or --proto (default: the only one)")
	f.StringVar(&e.key.message, "key-message", "", "like --message, for --key-schema or --key-proto")
	f.StringVar(&e.keyFormat, "key-format", "",
		"encode each key as text, or in binary as int32, int64 (Java's Integer and Long) or uuid")
}

// load reads the schemas that the flags name, for records of a topic.
func (e *recordEncoding) load(s *session, f *pflag.FlagSet, topic string) (err error) {
	e.importer = s.optionalRegistry().NewImporter(topic, func(warning string) {
		s.printAsyncNotice("warning: %s", warning)
	})
	e.FindSchema = e.importer.FindSchema(s.ctx)
	e.Value, err = e.value.load(s, f, topic, "")
	if err != nil {
		return err
	}
	e.Key, err = e.key.load(s, f, topic, "key-")
	switch {
	case err != nil || e.keyFormat == "":
		return err
	case e.Key != nil:
		return usageError("--key-format cannot be combined with --key-schema or --key-proto")
	}
	e.Key = recordwriter.PrimitiveEncoder(strings.ToUpper(e.keyFormat))
	if e.Key == nil && e.keyFormat != "text" {
		return usageError("invalid --key-format %s: must be text, int32, int64 or uuid", e.keyFormat)
	}
	return nil
}

// load returns the encoder that the flags select, or nil.
func (e *fieldEncoding) load(s *session, f *pflag.FlagSet, topic, flagPrefix string) (recordwriter.Encoder, error) {
	var codec schema.Codec
	var err error
	hasSchema, hasProto := f.Changed(flagPrefix+"schema"), f.Changed(flagPrefix+"proto")
	switch {
	case hasSchema && hasProto:
		return nil, usageError("--%sschema cannot be combined with --%[1]sproto", flagPrefix)
	case e.isFile:
		return nil, nil
	case hasProto:
		codec, err = e.loadCodec(s, f, flagPrefix)
	case hasSchema:
		codec, err = e.loadEncoder(s, topic, flagPrefix)
	case e.message != "":
		return nil, usageError("--%smessage requires --%[1]sschema or --%[1]sproto", flagPrefix)
	default:
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	e.shape, err = codec.Shape()
	return codec.Encode, err
}

func (e *fieldEncoding) loadEncoder(s *session, topic, flagPrefix string) (*schema.Encoder, error) {
	name, err := schema.ParseSubjectVersion(e.subject)
	if err != nil {
		return nil, usageError("invalid --%sschema: %w", flagPrefix, err)
	}
	registry, err := s.registry()
	if err != nil {
		return nil, err
	}
	target := recordmessage.Target{Cluster: s.Cluster, Registry: registry, Topic: topic, IsKey: flagPrefix != ""}
	encoder, err := target.NewEncoder(s.ctx, name, e.message)
	if errors.Is(err, schema.ErrSeveralMessages) {
		return nil, usageError("missing --%smessage: %w", flagPrefix, err)
	}
	if admin.IsNotFound(err) { // The error for a missing subject suggests similar ones.
		_, subjectErr := s.subjectVersions(registry, name.Subject)
		err = cmp.Or(subjectErr, err)
	}
	return encoder, annotateRegistryError(err)
}
