package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/admin/schema"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/lib/schemaformat"
	"minikafka/records/recordcheck"
	"minikafka/records/recordwriter"
)

// recordChecker rejects, or warns about, a record that does not fit its topic. It cannot prompt, because standard
// input has the records.
type recordChecker struct {
	*produceCmd
	*recordcheck.Checker
	session *session

	checkedKeys int // The keys whose partition has been checked.
	// Each of these is true once a record has needed the check.
	hasCheckedValue, hasCheckedKey, hasCheckedTombstone bool
}

// newChecker starts the requests that the flags make likely, which end with ctx.
func (p *produceCmd) newChecker(ctx context.Context, s *session, f *pflag.FlagSet, topic string) *recordChecker {
	c := recordcheck.New(ctx, topic,
		recordcheck.Options{Cluster: s.Cluster, Registry: s.optionalRegistry(), MaxDecodedBytes: maxDecodedBytes})
	c.Prefetch(recordcheck.Needs{
		Timestamps: p.json, Values: !f.Changed("schema") && !f.Changed("proto"),
		Keys: slices.ContainsFunc([]string{"key", "key-separator", "key-field", "key-schema", "json"}, f.Changed),
	})
	return &recordChecker{produceCmd: p, Checker: c, session: s}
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
		if warning, subject := c.CheckValue(out); warning != "" {
			c.session.printAsyncNotice("warning: %s; to encode it for the topic's deserializers, use --schema %s",
				warning, humanize.Arg(subject, "SUBJECT"))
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
	if mismatch := c.CheckPartitioner(key); mismatch != "" {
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
	if replacement, expiry := c.CheckTimestamp(out); replacement != nil || expiry != nil {
		if err := replacement.Check(s.consent()); err != nil {
			return exitErrorf(exitFailure, "%w\nTo keep them, set message.timestamp.type=CreateTime with "+
				"minikafka topic create or topic alter", err)
		}
		if err := expiry.Check(s.consent()); err != nil {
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
	m := c.CheckKey(c.session.ctx, out)
	if m == nil || !m.MissesKeys && c.encoding.Key != nil {
		return nil
	}
	// A copy repeats what its source had, and a named version is a choice.
	isDeliberate := c.json || strings.Contains(c.encoding.key.subject, "@") || c.encoding.key.source != ""
	switch deletesNothing := isTombstone && m.MissesKeys; {
	case deletesNothing && m.IsPlain && c.encoding.Key == nil:
		return fmt.Errorf("%s, so the tombstone would delete none of them\n"+
			"Add %s, or --key-format text to keep the key as it is", m.Problem, describeKeyFlag(m))
	case deletesNothing && !isDeliberate:
		return fmt.Errorf("%s, so the tombstone would delete none of them\n"+
			"Use %s, or name the version that you mean", m.Problem, describeKeyFlag(m))
	case deletesNothing || m.IsPlain:
		c.session.printAsyncNotice("warning: %s; to encode it like the topic's keys, use %s",
			m.Problem, describeKeyFlag(m))
	}
	return nil
}

// describeKeyFlag returns the flag that encodes a key like those of the topic.
func describeKeyFlag(m *recordcheck.KeyMismatch) string {
	switch {
	case m.Format != "":
		return "--key-format " + strings.ToLower(m.Format)
	case !m.HasSchema:
		return `--json with {"key":{"base64":"…"},"value":null}`
	case m.Subject == "":
		return "--key-schema SUBJECT@VERSION"
	case m.Version == 0:
		return "--key-schema " + humanize.Arg(m.Subject, "SUBJECT")
	}
	return fmt.Sprintf("--key-schema %s@%d", humanize.Arg(m.Subject, "SUBJECT"), m.Version)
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
