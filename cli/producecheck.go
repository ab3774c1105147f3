package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/admin/schema"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/lib/schemaformat"
	"minikafka/records/recordwriter"
)

// recordChecker rejects, or warns about, a record that does not fit its topic. It cannot prompt, because standard
// input has the records.
type recordChecker struct {
	*produceCmd
	session *session
	topic   string

	// These functions wait for a request.
	retention                      func() admin.Retention
	hasKeySubject, hasValueSubject func() bool
	// firstSample suffices to accept most keys. Only fullSample can reject one.
	firstSample, fullSample func() *admin.Sample

	checkedKeys int // The keys whose partition has been checked.
	// Each of these is true once a record has needed the check.
	hasCheckedValue, hasCheckedKey, hasCheckedTombstone bool
}

// newChecker starts the requests that the flags make likely, which end with ctx.
func (p *produceCmd) newChecker(ctx context.Context, s *session, f *pflag.FlagSet, topic string) *recordChecker {
	c := &recordChecker{produceCmd: p, session: s, topic: topic}
	registry := s.optionalRegistry()
	hasSubject := func(isKey bool) func() bool {
		return sync.OnceValue(func() bool { return registry.HasSubject(ctx, schema.TopicSubject(topic, isKey)) })
	}
	c.hasKeySubject, c.hasValueSubject = hasSubject(true), hasSubject(false)
	c.retention = sync.OnceValue(func() admin.Retention {
		ctx, cancel := context.WithTimeout(ctx, retryTimeout)
		defer cancel()
		return s.RetentionOf(ctx, topic)
	})
	c.firstSample = sync.OnceValue(func() *admin.Sample { return s.SampleFirstResponse(ctx, topic) })
	c.fullSample = sync.OnceValue(func() *admin.Sample {
		if first := c.firstSample(); !first.IsPartial {
			return first
		}
		return s.SampleRecords(ctx, topic)
	})

	if p.json {
		go c.retention()
	}
	if slices.ContainsFunc([]string{"key", "key-separator", "key-field", "key-schema", "json"}, f.Changed) {
		go c.firstSample()
		go c.hasKeySubject()
	}
	if !f.Changed("schema") && !f.Changed("proto") {
		go c.hasValueSubject()
	}
	return c
}

// check returns an error if out, which is the encoding of r, must not be written.
func (c *recordChecker) check(r *recordwriter.Record, out *kgo.Record) error {
	if c.json {
		if err := c.checkCopy(r, out); err != nil {
			return err
		}
	}
	if isNewTopic := c.partitionCount == 0; isNewTopic {
		return nil
	}
	if err := c.checkKeyEncoding(out); err != nil {
		return err
	}
	if err := c.checkPartitioner(out.Key); err != nil {
		return err
	}
	if !c.hasCheckedValue && c.encoding.Value == nil && admin.LacksSchemaID(out) {
		c.hasCheckedValue = true
		if subject := schema.TopicSubject(c.topic, false /* isKey */); c.hasValueSubject() {
			c.session.printAsyncNotice("warning: the value has no schema ID, but the subject %s exists; "+
				"to encode it for the topic's deserializers, use --schema %s",
				humanize.Name(subject), humanize.Arg(subject, "SUBJECT"))
		}
	}
	return nil
}

// checkPartitioner rejects a key that the topic's other producers would put in another partition.
func (c *recordChecker) checkPartitioner(key []byte) error {
	const maxCheckedKeys = 100 // The hashes agree on a key in at most half of the cases.
	if !c.isDefaultPartitioner || c.partitionCount == 1 || len(key) == 0 || c.checkedKeys == maxCheckedKeys {
		return nil
	}
	c.checkedKeys++
	if c.firstSample().RulesOutCRC32() {
		return nil
	}
	if mismatch := c.fullSample().CheckKey(key); mismatch != "" {
		return exitErrorf(exitFailure, "%s\nTo keep each key in one partition, use --partitioner crc32; "+
			"otherwise, --partitioner murmur2", mismatch)
	}
	return nil
}

// checkCopy rejects a record in the JSON form whose copy would mean something else, or expire at once.
func (c *recordChecker) checkCopy(r *recordwriter.Record, out *kgo.Record) error {
	s := c.session
	if r.Transaction != "" && !c.allowUncommitted {
		return fmt.Errorf("its transaction is %s, but its copy would be committed\n"+
			"Read the source with --isolation-level read_committed, or add --allow-uncommitted", r.Transaction)
	}
	if !out.Timestamp.IsZero() { // Otherwise the client sets the current time.
		if err := c.retention().TimestampEffects().Check(s.consent()); err != nil {
			return exitErrorf(exitFailure, "%w\nTo keep them, set message.timestamp.type=CreateTime with "+
				"minikafka topic create or topic alter", err)
		}
		if err := c.retention().ExpiryEffects(out.Timestamp, time.Now()).Check(s.consent()); err != nil {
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
	isChecked := c.hasCheckedTombstone || c.hasCheckedKey && !isTombstone
	if isChecked || len(out.Key) == 0 || c.encoding.keyFormat != "" {
		return nil
	}
	c.hasCheckedKey, c.hasCheckedTombstone = true, isTombstone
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
	isAlike := func(key []byte) bool {
		other = decode(&kgo.Record{Topic: c.topic, Key: key})
		return other.Format == own.Format && other.SchemaID == own.SchemaID
	}
	if slices.ContainsFunc(c.firstSample().Keys, isAlike) || slices.ContainsFunc(c.fullSample().Keys, isAlike) {
		return nil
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
	case isPlain && c.encoding.Key == nil && c.hasKeySubject():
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
	case errors.Is(err, schemaformat.ErrWriteRule):
		return fmt.Errorf("%w\nWrite new records with such a serializer. To send stored ones again unchanged, "+
			"pipe consume --decode=false to produce --json without a schema flag", err)
	}
	return err
}
