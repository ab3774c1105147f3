package cli

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/admin/schema"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/lib/schemaformat"
	"minikafka/records/recordmask"
	"minikafka/records/recordquery"
	"minikafka/records/recordreader"
	"minikafka/records/recordwriter"
)

// copyCmd holds the flags and the progress of the copy command.
type copyCmd struct {
	from, to  copySide
	as        string
	masks     []string
	keeps     []string
	rate      float64
	typedFrom string // --offset as it was typed.

	source      consumeCmd // Selects the records, and has the source's session.
	destination *session
	masker      *recordmask.Masker
	schemas     *schema.Copier // Nil with --decode=false.
	topics      []*topicCopy
	early       *earlyRead // Nil unless one is running.
	// heldKeys has the keys that the copies of filtered tables hold. See copytable.go.
	heldKeys recordquery.LatestPerKey

	count        int  // --count, or -1.
	isInspected  bool // See checkExposures.
	hasChanged   bool // Something has been written to the destination.
	firstOmitted error
	sameStart    string // How another run can start at the same records.
}

// topicCopy is the state, and the result, of the copy of one topic.
type topicCopy struct {
	Source      string `json:"source"`
	Destination string `json:"destination"`
	Copied      int64  `json:"copied"`
	// Unacknowledged records were sent, and may or may not be stored.
	Unacknowledged int `json:"unacknowledged"`
	AlreadyPresent int `json:"alreadyPresent"`
	Unmaskable     int `json:"unmaskable"`
	// Deleted counts the tombstones for keys whose current record the filters omit.
	Deleted int64 `json:"deleted"`
	recordwriter.Duplicates

	target   *admin.CopyTarget
	selected []recordreader.Range // All that the command selects from.
	ranges   []recordreader.Range // What remains to be read.
	delivery *recordwriter.Writer // Nil before the topic is copied.
	table    *filteredTable       // Nil unless the filters can omit the current record of a key.
	// hasMaskedKeys is true if the copy of a record has a pseudonym in its key.
	hasMaskedKeys bool
	// findEffects reports each kind once.
	hasExpired, hasUnknownSchema bool
}

// hasStarted reports whether a record has been passed to the delivery.
func (t *topicCopy) hasStarted() bool { return t.delivery != nil }

func copyCommand() *cobra.Command {
	c := &copyCmd{from: copySide{flag: "from"}, to: copySide{flag: "to"}}
	cmd := &cobra.Command{
		Use:   "copy TOPIC…",
		Short: "Copy records, with their schemas, to another cluster or topic",
		Long: `Copy the committed records of topics to another cluster, or to another topic. Both can be any Kafka.

--from and --to take a profile or an address. If one is omitted, the usual connection flags select that cluster.
The source is only read. A missing topic is created with the source's partitions and cleanup policy, and with its
retention and size limit if they are higher. Each record keeps its partition, order, headers and timestamp.
Schemas are registered at the destination, and the copies get their IDs there. copy runs no schema rules, such as
ENCRYPT: it stops if the destination would have other rules for writes, or if a mask would change a record that has one.

Running a command again continues it: copy compares the records that the destination has, and skips them.

copy asks on a terminal, and elsewhere requires a flag, if it would have one of these side effects:
  --yes                 The topic has other records, or a record has a schema that the source's registry lacks.
  --allow-data-loss     The destination would delete copies, by its retention or compaction, or their timestamps.
                        Or a filtered copy would delete the key of a record that it has not copied.
  --allow-wider-access  The destination lacks ACLs that protect the source.
Before it writes, copy checks the timestamps and schemas of the first records of every partition. A later record can
still stop it.

With a filter or --count, the copy of a compacted topic ends with a tombstone for each copied key that the source has
since deleted, or whose latest record does not match. With --until, the copy has the state at that position.

--mask replaces data by a pseudonym of the same type. Equal values get equal pseudonyms within one run. A name, such
as email, masks that field at every depth of the value, the key and the headers. A path, such as after.email or .email,
masks one place; copy then reads the records twice, and writes nothing if a field of that name is readable elsewhere.
The same holds for each field within a masked object, as with after or after.*. Mask the other field too, or name its
path with --keep. If a mask matches no record, nothing is copied. A record that cannot be masked is omitted, and the
exit status is 1.

Within a masked object, only the names that a schema declares as fields stay. To keep those of plain JSON, mask the
members instead, as in customer.* or *.

A record is also omitted if a string in it has the field, as in "email":… or email=…, or if its value repeats masked
data; the error names the mask to add. If a key or a header repeats masked data, copy stops. Before it writes a record
that lacks the field, such as a tombstone, it looks for that in all selected records and the first 1000 of a partition.
A repeat is text or a number of 6 to 256 bytes, as whole words in any case. Longer text, and a shorter address or
capitalized word, must be the entire field. copy ignores other short values, round numbers, enums, placeholders such
as "unknown", and data that is encoded differently, as with base64.`,
		Example: `minikafka copy orders --from staging
minikafka copy orders --from staging --to local --offset @1h --field country=DE --mask email
minikafka copy orders --as orders-test --mask name --keep product.name
minikafka copy orders payments --from kafka-1:9092 --from-registry http://registry:8081 --mask @key
minikafka copy orders --as orders-replay --rate 50`,
	}
	f := cmd.Flags()
	c.from.register(f, "source")
	c.to.register(f, "destination")
	f.StringVar(&c.as, "as", "", "the name of the topic at the destination (default: the same)")
	f.StringArrayVar(&c.masks, "mask", nil, "replace by a pseudonym: "+recordmask.Syntax+" (repeatable)")
	f.StringArrayVar(&c.keeps, "keep", nil,
		"leave this path readable, although a mask selects it or has its name, such as product.name (repeatable)")
	addRateFlag(f, &c.rate)
	c.source.registerRange(f)
	c.source.decoding.register(f)
	f.Lookup("decode").Usage = "--decode=false ignores schemas: it copies and filters the bytes as they are"
	f.IntVarP(&c.source.remaining, "count", "n", -1, "copy only the first records, up to this number")
	f.BoolVarP(&c.source.regex, "regex", "r", false, "treat each TOPIC as a regular expression for the whole name")
	output := addOutputFlag(cmd)
	defaults := new(commonFlags)
	defaults.register(f)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c.source.names, c.source.readCommitted = args, true
		if err := cmp.Or(checkOutputFormat(*output), c.parse(cmd)); err != nil {
			return err
		}
		openDestination := admin.InBackground(func() error { return c.to.open(cmd, *defaults) })
		defer c.from.close()
		defer c.to.close()
		if err := cmp.Or(c.from.open(cmd, *defaults), openDestination()); err != nil {
			return err
		}
		c.source.session, c.destination = c.from.session, c.to.session
		c.source.IsConsumer, c.destination.output = true, *output
		if s := c.destination; s.profile != "" {
			s.printAsyncNotice("using profile %s (%s)", s.profile, s.servers)
		}
		if err := c.source.decoding.parse(c.source.session, f, true); err != nil {
			return err
		}
		return cmp.Or(c.run(), c.destination.out.Flush())
	}
	return withCompletion(withGuard(cmd, admin.Disruption, admin.DataLoss, admin.WiderAccess), (*session).topicNames)
}

func (c *copyCmd) parse(cmd *cobra.Command) (err error) {
	f := cmd.Flags()
	if c.masker, err = recordmask.New(c.masks, c.keeps); err != nil {
		return usageError("%w", err)
	}
	hasConnectionFlag := slices.ContainsFunc(
		[]string{"bootstrap-server", "command-config", "profile", "command-property"}, f.Changed)
	switch {
	case c.from.cluster == "" && c.to.cluster == "" && c.as == "":
		return usageError("specify the source with --from, the destination with --to, or another topic with --as")
	case c.from.cluster != "" && c.to.cluster != "" && hasConnectionFlag:
		return usageError("with both --from and --to, other connection flags have no cluster to apply to; " +
			"save them with minikafka profile create")
	case c.as != "" && (len(c.source.names) > 1 || c.source.regex):
		return usageError("--as needs exactly one topic")
	case len(c.keeps) > 0 && c.masker.IsEmpty():
		return usageError("--keep needs --mask; to select records, use --field")
	case f.Changed("decode") && !c.source.decoding.decode && !c.masker.IsEmpty():
		return usageError("--mask cannot be combined with --decode=false")
	}
	c.typedFrom = c.source.from
	return c.source.parseSelection()
}

func (c *copyCmd) run() error {
	if decoder := c.source.decoding.decoder; decoder != nil {
		c.schemas = c.newSchemaCopier(decoder)
	}
	c.heldKeys = newKeySorter()
	defer c.heldKeys.Close()
	effects, err := c.plan()
	if needsOtherMasks(err) {
		return c.report(err)
	} else if err == nil {
		err = c.destination.confirm(effects)
	}
	if err != nil {
		return err
	}
	for _, effect := range effects {
		c.destination.printNotice("warning: %s", effect.Message)
	}
	for _, t := range c.topics {
		if t.AlreadyPresent > 0 && !c.masker.IsEmpty() {
			c.destination.printNotice("warning: the records that %s already has keep the pseudonyms of their run; "+
				"to mask all alike, copy to a new topic with --as", humanize.Name(t.Destination))
		}
		if t.target.IsPolicyGuessed {
			c.destination.printNotice("warning: the configs of %s cannot be read without the DescribeConfigs ACL, so "+
				"%s gets the destination's default cleanup policy and retention", t.Source, t.Destination)
		}
	}

	var stop func()
	c.source.ctx, stop = c.source.interruptible()
	defer stop()
	c.destination.reportOutages.Store(true)
	if c.schemas != nil { // The registry may reject one, so no record precedes them.
		err = explainSchemaError(c.schemas.RegisterChecked(c.source.ctx))
	}
	for i := 0; i < len(c.topics) && err == nil; i++ {
		err = c.copyTopic(c.topics[i])
	}
	if err == nil {
		err = c.deleteStaleKeys()
	}
	c.source.reportMissingField()
	return c.report(err)
}

func (c *copyCmd) newSchemaCopier(from *schema.Decoder) *schema.Copier {
	to := c.destination
	fromURL, toURL := c.source.props[schema.URLProperty], to.props[schema.URLProperty]
	return &schema.Copier{
		From: from,
		To: &schema.Decoder{
			Registry: to.optionalRegistry(), MaxBytes: from.MaxBytes,
			PlainKey: from.PlainKey, PlainValue: from.PlainValue,
		},
		IsSameRegistry: fromURL != "" && schema.IsSameURL(fromURL, toURL),
		OnRegister: func(v *schema.Version) {
			c.hasChanged = true
			to.printAsyncNotice("registered %s", humanize.Lines(v.Name().String()))
		},
	}
}

// mask returns a record of the source with the masks applied. It shares bytes with r.
func (c *copyCmd) mask(r *kgo.Record) (*kgo.Record, error) {
	if c.masker.IsEmpty() {
		return r, nil
	}
	masked := *r
	return &masked, c.explainMaskError(r, c.masker.Apply(c.source.ctx, c.schemas.From, &masked))
}

func (c *copyCmd) explainMaskError(r *kgo.Record, err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, schemaformat.ErrWriteRule) {
		err = fmt.Errorf("%w\nWithout a mask for that schema's fields, the bytes are copied as they are", err)
	}
	return c.from.explain(fmt.Errorf("cannot mask %s: %w", describePosition(r), err))
}

// needsOtherMasks reports whether err stops the copy because the masks are incomplete.
func needsOtherMasks(err error) bool {
	_, isExposed := errors.AsType[*recordmask.ExposedError](err)
	return isExposed || errors.Is(err, recordmask.ErrRepeatedOutsideValue)
}

func describePosition(r *kgo.Record) string {
	return fmt.Sprintf("%s-%d at offset %d", r.Topic, r.Partition, r.Offset)
}

var errStopScan = errors.New("the scan has found what it needs")

// scan calls visit for each selected record of ranges, with the index of its range, until that returns an error.
// It does not return errStopScan.
func (c *copyCmd) scan(ranges []recordreader.Range, activity string, visit func(int, *kgo.Record) error) error {
	return c.scanChunks(ranges, activity, func(index int, selected []*kgo.Record) error {
		for _, r := range selected {
			if err := visit(index, r); err != nil {
				return err
			}
		}
		return nil
	})
}

// scanChunks is like scan for consecutive records, which visit may change but not keep.
func (c *copyCmd) scanChunks(ranges []recordreader.Range, activity string, visit func(int, []*kgo.Record) error) error {
	return c.scanAll(ranges, activity, func(index int, records []*kgo.Record) error {
		selected, filterErr := c.selectRecords(records)
		return cmp.Or(visit(index, selected), filterErr)
	})
}

// scanAll is like scanChunks without the filters.
func (c *copyCmd) scanAll(ranges []recordreader.Range, activity string, visit func(int, []*kgo.Record) error) error {
	from := &c.source
	for _, r := range ranges {
		from.offsets[r.Topic][r.Partition] = r.Start
	}
	from.progress = from.newProgressLine(func() string { return c.describeProgress(activity, ranges) })
	defer from.progress.clear()
	for chunk, err := range c.read(ranges) {
		if err != nil {
			return c.from.explain(err)
		}
		if err := visit(chunk.Index, chunk.Records); errors.Is(err, errStopScan) {
			return nil
		} else if err != nil {
			return err
		}
		span := ranges[chunk.Index]
		from.offsets[span.Topic][span.Partition] = chunk.Next
		from.progress.update()
		if span.Start = chunk.Next; chunk.IsBlocked && activity == copyingActivity && !from.isIncomplete {
			from.isIncomplete = !from.hasOnlyOpenRecords(span)
		}
	}
	return nil
}

// selectRecords overwrites records with those that pass the filters. An error follows the records that it returns.
func (c *copyCmd) selectRecords(records []*kgo.Record) ([]*kgo.Record, error) {
	selected := records[:0]
	for _, r := range records {
		if matches, err := c.source.matchRecord(r); err != nil {
			return selected, c.from.explain(err)
		} else if matches {
			selected = append(selected, r)
		}
	}
	return selected, nil
}

const copyingActivity = "copying"

func (c *copyCmd) describeProgress(activity string, ranges []recordreader.Range) string {
	text := fmt.Sprintf("%s: %d%% of %s", activity, c.source.percentRead(ranges), ranges[0].Topic)
	for _, t := range c.topics {
		if t.Source == ranges[0].Topic && t.hasStarted() {
			text += ", " + humanize.Count(t.delivery.Stored(), "record") + " stored"
		}
	}
	return text
}

// report prints the counts, and returns the error of the command with the way to continue.
func (c *copyCmd) report(err error) error {
	to := c.destination
	if errors.Is(err, errDeclined) {
		return err
	} else if err != nil && !c.hasChanged {
		return fmt.Errorf("%w\nNothing was changed", err)
	}
	unmaskable := 0
	var flaws []error
	for _, t := range c.topics {
		unmaskable += t.Unmaskable
		flaws = append(flaws, t.Check(t.Destination))
	}
	if printErr := to.printResult(c.topics, func() {
		for _, t := range c.topics {
			to.printf("%s\n", t.summary(to.servers))
		}
	}); printErr != nil {
		return cmp.Or(err, printErr)
	}
	if err == nil && c.source.isIncomplete {
		err = exitErrorf(exitUnavailable, "an open transaction withholds records that follow it; "+
			"see minikafka transaction list --open")
	}
	const otherMasks = "With another mask, copy to a new topic with --as, because the records that are already " +
		"copied lack it"
	switch {
	case needsOtherMasks(err):
		err = fmt.Errorf("%w\nThe copy is incomplete. %s", err, otherMasks)
	case err != nil:
		err = fmt.Errorf("%w\nThe copy is incomplete. %s", err, c.describeContinuation())
	case unmaskable > 0:
		omitted := humanize.Count(unmaskable, "record")
		err = exitErrorf(exitFailure, "omitted %s that cannot be masked; for example, %v\n%s",
			omitted, c.firstOmitted, otherMasks)
	}
	if flaw := errors.Join(flaws...); flaw != nil {
		return errors.Join(err, flaw)
	}
	return err
}

func (t *topicCopy) summary(servers string) string {
	text := fmt.Sprintf("Copied %s of %s to %s on %s",
		humanize.Count(t.Copied, "record"), t.Source, t.Destination, servers)
	for _, other := range []struct {
		count int
		label string
	}{
		{t.AlreadyPresent, "already there"}, {t.Unmaskable, "omitted"},
		{t.Unacknowledged, "more sent but not acknowledged"}, {t.Duplicated, "duplicated"},
	} {
		if other.count > 0 {
			text += fmt.Sprintf("; %d %s", other.count, other.label)
		}
	}
	if t.MayHaveDuplicates {
		text += "; some may be duplicated"
	}
	if t.Deleted > 0 {
		text += "; deleted " + humanize.Count(t.Deleted, "key") + " that no longer matched"
	}
	return text + "."
}
