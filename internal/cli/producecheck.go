package cli

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/admin"
	"minikafka/internal/admin/schema"
	"minikafka/internal/kclient/recordwriter"
	"minikafka/internal/lib/humanize"
)

// recordChecker refuses, or warns about, a record that does not fit its topic. It cannot ask, because standard input
// has the records.
type recordChecker struct {
	*produceCmd
	session *session
	topic   string
	sample  func() *admin.Sample
	// keysToCheck is the number of further keys whose partition is checked.
	keysToCheck int
	// Each of these is true until a record has needed the check.
	checksValueSchema, checksKey, checksTombstone bool
}

func (p *produceCmd) newChecker(s *session, topic string) *recordChecker {
	const maxCheckedKeys = 100 // The hashes agree on a key in at most half of the cases.
	c := &recordChecker{produceCmd: p, session: s, topic: topic}
	c.sample = sync.OnceValue(func() *admin.Sample { return s.SampleRecords(s.ctx, topic) })
	if p.isDefaultPartitioner && p.partitionCount > 1 {
		c.keysToCheck = maxCheckedKeys
	}
	exists := p.partitionCount > 0
	c.checksValueSchema = exists && p.encoding.Value == nil
	c.checksKey = exists && p.encoding.keyFormat == ""
	c.checksTombstone = c.checksKey
	return c
}

// check returns an error if out, which is the encoding of r, must not be written.
func (c *recordChecker) check(r *recordwriter.Record, out *kgo.Record) error {
	s := c.session
	if c.json {
		if err := c.checkCopy(r, out); err != nil {
			return err
		}
	}
	if err := c.checkKeyEncoding(out); err != nil {
		return err
	}
	if c.keysToCheck > 0 && len(out.Key) > 0 {
		c.keysToCheck--
		if mismatch := c.sample().CheckKey(out.Key); mismatch != "" {
			return exitErrorf(exitFailure, "%s\nTo keep each key in one partition, use --partitioner crc32; "+
				"otherwise, --partitioner murmur2", mismatch)
		}
	}
	if c.checksValueSchema && admin.LacksSchemaID(out) {
		c.checksValueSchema = false
		if subject := s.optionalRegistry().FindValueSubject(s.ctx, c.topic); subject != "" {
			s.printAsyncNotice("warning: the value has no schema ID, but the subject %s exists; "+
				"to encode it for the topic's deserializers, use --schema %s",
				humanize.Name(subject), humanize.Arg(subject, "SUBJECT"))
		}
	}
	return nil
}

// checkCopy refuses a record in the JSON form whose copy would mean something else, or expire at once.
func (c *recordChecker) checkCopy(r *recordwriter.Record, out *kgo.Record) error {
	s := c.session
	if r.Transaction != "" && !c.allowUncommitted {
		return fmt.Errorf("its transaction is %s, but its copy would be committed\n"+
			"Read the source with --isolation-level read_committed, or add --allow-uncommitted", r.Transaction)
	}
	if !out.Timestamp.IsZero() { // Otherwise the client sets the current time.
		if err := c.retention.ExpiryEffects(out.Timestamp, time.Now()).Check(s.consent()); err != nil {
			return exitErrorf(exitFailure, "%w\nTo keep it, set a longer retention.ms with minikafka topic create or "+
				"topic alter, or remove its timestamp", err)
		}
	}
	var effects admin.Effects
	if c.encoding.Key == nil {
		effects = c.encoding.importer.CheckID(s.ctx, r, out, true /* isKey */)
	}
	if c.encoding.Value == nil && effects == nil {
		effects = c.encoding.importer.CheckID(s.ctx, r, out, false /* isKey */)
	}
	if effects == nil {
		return nil
	}
	if err := effects.Check(s.consent()); err != nil {
		return exitErrorf(exitFailure, "%w\nTo copy records with their schemas, use minikafka copy. "+
			"For a file, use consume --decode and produce --json --schema SUBJECT", err)
	}
	return nil
}

// checkKeyEncoding compares the first key, and that of the first tombstone, with the topic's keys. A tombstone whose
// key is encoded differently deletes nothing.
func (c *recordChecker) checkKeyEncoding(out *kgo.Record) error {
	isTombstone := out.Value == nil
	if len(out.Key) == 0 || !c.checksKey && (!isTombstone || !c.checksTombstone) {
		return nil
	}
	c.checksKey, c.checksTombstone = false, c.checksTombstone && !isTombstone
	s := c.session
	registry := s.optionalRegistry()
	decoder := schema.Decoder{Registry: registry, MaxBytes: maxDecodedBytes}
	decode := func(key *kgo.Record) admin.Decoded {
		record := new(admin.FetchedRecord).Reset(key, false /* readCommitted */)
		decoder.DecodeKey(s.ctx, record)
		return record.DecodedKey
	}
	own := decode(out)
	var other admin.Decoded
	for _, key := range c.sample().Keys {
		other = decode(&kgo.Record{Topic: c.topic, Key: key})
		if other.Format == own.Format && other.SchemaID == own.SchemaID {
			return nil
		}
	}
	subject, isPlain := schema.TopicSubject(c.topic, true /* isKey */), own.Format == "" && own.Err == nil
	var problem, fix string
	switch {
	case other.SchemaID != 0 && other.Format != "":
		problem = fmt.Sprintf("the topic's newest keys are encoded with schema %d, but this key is not", other.SchemaID)
		fix = "--key-schema SUBJECT@VERSION"
		if uses, _ := registry.UsesOfID(s.ctx, other.SchemaID, subject); len(uses) > 0 {
			fix = fmt.Sprintf("--key-schema %s@%d", humanize.Arg(uses[0].Subject, "SUBJECT"), uses[0].Version)
		}
	case recordwriter.PrimitiveEncoder(other.Format) != nil:
		problem = fmt.Sprintf("the topic's newest keys are binary, in the format %s, but this key is not", other.Format)
		fix = "--key-format " + strings.ToLower(other.Format)
	case isPlain && c.encoding.Key == nil && registry.HasSubject(s.ctx, subject):
		problem = fmt.Sprintf("the key has no schema ID, but the subject %s exists", humanize.Name(subject))
		fix = "--key-schema " + humanize.Arg(subject, "SUBJECT")
		isTombstone = false // No key is known that it would miss.
	default:
		return nil
	}
	// A copy repeats what its source had, and a named version is a choice.
	isDeliberate := c.json || strings.Contains(c.encoding.key.subject, "@") || c.encoding.key.source != ""
	switch {
	case isTombstone && isPlain && c.encoding.Key == nil:
		return fmt.Errorf("%s, so the tombstone would delete none of them\n"+
			"Add %s, or --key-format text to keep the key as it is", problem, fix)
	case isTombstone && !isDeliberate:
		return fmt.Errorf("%s, so the tombstone would delete none of them\n"+
			"Use %s, or name the version that you mean", problem, fix)
	case isTombstone || isPlain:
		s.printAsyncNotice("warning: %s; to encode it like the topic's keys, use %s", problem, fix)
	}
	return nil
}

// explainInput adds the flags that help to an error about a record of the input.
func explainInput(err error) error {
	switch {
	case errors.Is(err, recordwriter.ErrForm):
		return fmt.Errorf("%w\n"+
			`--json expects lines such as {"key":"k","value":"text"}. `+
			"To produce each line as a value, omit --json", err)
	case errors.Is(err, schema.ErrNeedsSchema):
		return fmt.Errorf("%w\nName its schema with --schema, --proto, --key-schema or --key-proto, "+
			"or consume it with --decode=false", err)
	}
	return err
}
