package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/admin/schema"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/lib/textfile"
	"minikafka/records/recordgen"
	"minikafka/records/recordmessage"
	"minikafka/records/recordwriter"
)

// generation holds the flags of produce --generate, and their result.
type generation struct {
	isEnabled bool
	count     int
	seed      int64

	keys, values *recordgen.Generator // keys is nil unless the keys have a schema and no other source.
}

func (g *generation) register(f *pflag.FlagSet) {
	f.BoolVar(&g.isEnabled, "generate", false,
		"generate plausible records for --schema, --proto or the topic's subject, or like a sample VALUE")
	f.IntVarP(&g.count, "count", "n", 10, "with --generate, the number of records")
	f.Int64Var(&g.seed, "seed", 0, "with --generate, make the same records at each run (default: random)")
}

// loadGenerated loads the schemas, and prepares the generators. samples holds the VALUE arguments.
func (p *produceCmd) loadGenerated(s *session, f *pflag.FlagSet, topic string, samples []string) error {
	g, e := &p.generation, &p.encoding
	sample, err := p.findSample(s, f, topic, samples)
	if err != nil {
		return err
	}
	shape, encode, err := e.value.loadFile(s, topic)
	if err != nil {
		return err
	}
	if err := e.load(s, f, topic); err != nil {
		return err
	}
	if e.Value != nil {
		shape, encode = e.value.shape, e.Value
	}
	if sample != nil {
		if shape, err = recordgen.ShapeOf(sample); err != nil {
			return usageError("%w", err)
		}
	}
	var seed *int64
	if f.Changed("seed") {
		seed = &g.seed
	}
	g.values = recordgen.New(shape, encode, seed)
	if e.key.shape != nil && p.key == "" && p.keyFieldName == "" {
		g.keys = recordgen.New(e.key.shape, e.Key, seed)
	}
	return nil
}

// findSample returns the sample record, or nil if a schema takes its place. It can select the topic's subject.
func (p *produceCmd) findSample(s *session, f *pflag.FlagSet, topic string, samples []string) ([]byte, error) {
	readInput := func() ([]byte, error) { return textfile.Read("the sample", s.in, recordgen.MaxSampleBytes) }
	switch {
	case len(samples) > 1:
		return nil, usageError("--generate takes at most one sample VALUE")
	case len(samples) == 1 && samples[0] == "-":
		return readInput()
	case len(samples) == 1:
		return []byte(samples[0]), nil
	case f.Changed("schema") || f.Changed("proto"):
		return nil, nil
	}
	subject := s.optionalRegistry().FindValueSubject(s.ctx, topic)
	if subject != "" {
		if err := f.Set("schema", subject); err != nil {
			return nil, err
		}
	}
	// A pipe may never end, so it is read only if nothing else describes the records.
	if isRegularFile(s.in) || subject == "" && !isTerminal(s.in) {
		if sample, err := readInput(); err != nil || len(sample) > 0 {
			return sample, err
		}
	}
	if subject != "" {
		return nil, nil
	}
	s.printNotice("note: found no subject %s and no sample, so the records are example orders",
		schema.TopicSubject(topic, false /* isKey */))
	return []byte(recordgen.Example), nil
}

func isRegularFile(stream io.Reader) bool {
	file, ok := stream.(*os.File)
	if !ok {
		return false
	}
	info, err := file.Stat()
	return err == nil && info.Mode().IsRegular()
}

// loadFile reads the schema if --schema names a file, and otherwise returns nil. Without a registry, such a schema has
// no ID, so the encoder only validates a record, and returns JSON.
func (e *fieldEncoding) loadFile(s *session, topic string) (*schemaformat.Shape, recordwriter.Encoder, error) {
	extension := strings.ToLower(filepath.Ext(e.subject))
	if !slices.Contains([]string{".avsc", ".json", ".jsonschema", ".proto"}, extension) {
		return nil, nil, nil
	}
	text, err := textfile.ReadFile(e.subject, schema.MaxTextBytes)
	if errors.Is(err, os.ErrNotExist) { // A subject can have such a name.
		return nil, nil, nil
	} else if err != nil {
		return nil, nil, err
	}
	e.isFile = true
	typ, err := schema.ParseType("", e.subject, string(text))
	if err != nil {
		return nil, nil, usageError("%s is not a schema; to use it as a sample, pass it on standard input", e.subject)
	}
	parsed, err := schemaformat.Parse(&schemaformat.Source{Type: typ, Text: string(text)})
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", e.subject, err)
	}
	if typ != schema.JSON {
		subject := humanize.Arg(schema.TopicSubject(topic, false /* isKey */), "SUBJECT")
		s.printNotice("note: a schema file has no ID, so the records are plain JSON; to encode them, run "+
			"minikafka schema register %s %s, and use --schema %[1]s", subject, humanize.ShellQuote(e.subject))
	}
	if e.message == "" {
		target := recordmessage.Target{Cluster: s.Cluster, Registry: s.optionalRegistry(), Topic: topic}
		if e.message, err = target.Choose(s.ctx, parsed.Messages()); err != nil {
			return nil, nil, usageError("missing --message: %w", err)
		}
	}
	shape, err := parsed.Shape(e.message)
	return shape, func(text []byte) ([]byte, error) {
		payload, err := parsed.Encode(text, e.message)
		if err != nil {
			return nil, err
		}
		return parsed.Decode(payload, maxDecodedBytes)
	}, err
}

// confirmGenerated asks before the records replace the values of keys, or reach a server's consumers.
func (p *produceCmd) confirmGenerated(s *session, topic string) error {
	// Producing reports a record that cannot be generated, and writes only those before it.
	generateKey := func(number int) (key []byte, ok bool) {
		var out kgo.Record
		err := p.encodeGenerated(&recordwriter.Record{Position: recordwriter.Position{Line: number}}, &out)
		return out.Key, err == nil
	}
	firstKey, ok := generateKey(1)
	if !ok {
		return nil
	}
	var keys iter.Seq[[]byte]
	if firstKey != nil {
		keys = func(yield func([]byte) bool) {
			for number := 1; number <= p.generation.count; number++ {
				if key, ok := generateKey(number); !ok || !yield(key) {
					return
				}
			}
		}
	}
	ctx, cancel := context.WithTimeout(s.ctx, requestTimeout)
	defer cancel()
	if _, err := s.FindTopic(ctx, topic); err != nil && !admin.IsNotFound(err) {
		return err
	}
	return s.confirm(s.GenerationEffects(ctx, topic, keys))
}

// open returns a source of empty records, whose lines are their numbers.
func (g *generation) open() recordwriter.Source {
	number := 0
	return func(r *recordwriter.Record) error {
		if number++; number > g.count {
			return io.EOF
		}
		r.Position = recordwriter.Position{Line: number, IsEmbedded: true}
		return nil
	}
}

// encodeGenerated is like encodeRecord for a record of generation.open.
func (p *produceCmd) encodeGenerated(r *recordwriter.Record, out *kgo.Record) (err error) {
	g := &p.generation
	text, value, err := g.values.Generate(r.Position.Line)
	if err == nil && g.keys != nil {
		r.Key.Data, _, err = g.keys.Generate(r.Position.Line)
	}
	if err != nil {
		return err
	}
	r.Value.Data = text
	if err := p.applyFlags(r); err != nil {
		return err
	}
	r.Value.Data = nil // The generator has encoded it.
	err = p.encoding.Encode(r, out)
	out.Value = value
	return err
}
