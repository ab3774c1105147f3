package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"minikafka/admin"
	"minikafka/admin/schema"
	"minikafka/internal/kclient/properties"
	"minikafka/internal/lib/humanize"
	"minikafka/records/recordcopy"
	"minikafka/records/recordmask"
)

// copyCmd holds the flags of the copy command, and presents the events and the result of its recordcopy.Copier.
type copyCmd struct {
	from, to  copySide
	selection recordSelection
	options   recordcopy.Options
	rate      float64
	typedFrom string // --offset as it was typed.

	copier   *recordcopy.Copier
	progress *progressLine
}

func copyCommand() *cobra.Command {
	c := &copyCmd{from: copySide{flag: "from"}, to: copySide{flag: "to"}}
	cmd := &cobra.Command{
		Use:   "copy TOPIC…",
		Short: "Copy records, with their schemas, to another cluster or topic",
		Long: `Copy the committed records of topics to another cluster, or to another topic. Both can be any Kafka.

--from and --to take a profile or an address. If one is omitted, the usual connection flags select that cluster.
The source is only read. A missing topic is created with the source's partitions and cleanup policy, and with its
retention and size limit if they are higher. Each record keeps its partition, order, headers and timestamp.
The copies are compressed like the source's records, unless the destination's client properties set compression.type.
Schemas are registered at the destination, and the copies get their IDs there. copy runs no schema rules, such as
ENCRYPT: it stops if the destination would have other rules for writes, or if a mask would change a record that has one.

Running a command again continues it: copy compares the records that the destination has, and skips them.

copy asks on a terminal, and elsewhere requires a flag, if it would have one of these side effects:
  --yes                 The topic has other records, or a record has a schema that the source's registry lacks.
                        Or a masked copy would continue with other pseudonyms than those of its earlier run.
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

A record is also omitted if a string in it has the field: its name, followed by :, =, => or -> and data, as in
"email: ada@mail.org" or user[email]=…, or an XML element of that name. So is a record whose value repeats masked
data. The error names the mask to add. If a key or a header repeats masked data, copy stops. Before it writes a record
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
	f.StringVar(&c.options.As, "as", "", "the name of the topic at the destination (default: the same)")
	f.StringArrayVar(&c.options.Masks, "mask", nil, "replace by a pseudonym: "+recordmask.Syntax+" (repeatable)")
	f.StringArrayVar(&c.options.Keeps, "keep", nil,
		"leave this path readable, although a mask selects it or has its name, such as product.name (repeatable)")
	addRateFlag(f, &c.rate)
	c.selection.register(f)
	f.Lookup("decode").Usage = "--decode=false ignores schemas: it copies and filters the bytes as they are"
	f.IntVarP(&c.options.Count, "count", "n", -1, "copy only the first records, up to this number")
	f.BoolVarP(&c.selection.regex, "regex", "r", false, "treat each TOPIC as a regular expression for the whole name")
	output := addOutputFlag(cmd)
	defaults := new(commonFlags)
	defaults.register(f)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c.selection.names = args
		if err := cmp.Or(checkOutputFormat(*output), c.parse(cmd)); err != nil {
			return err
		}
		openDestination := admin.InBackground(func() error { return c.to.open(cmd, *defaults) })
		defer c.from.close()
		defer c.to.close()
		if err := cmp.Or(c.from.open(cmd, *defaults), openDestination()); err != nil {
			return err
		}
		to := c.to.session
		to.output = *output
		if to.profile != "" {
			to.printAsyncNotice("using profile %s (%s)", to.profile, to.servers)
		}
		c.selection.connect(c.from.session)
		if err := c.selection.parseDecoding(f, true); err != nil {
			return err
		}
		return cmp.Or(c.run(), to.out.Flush())
	}
	return withCompletion(withGuard(cmd, admin.Disruption, admin.DataLoss, admin.WiderAccess), (*session).topicNames)
}

func (c *copyCmd) parse(cmd *cobra.Command) error {
	f, o := cmd.Flags(), &c.options
	masker, err := recordmask.New(o.Masks, o.Keeps)
	hasConnectionFlag := slices.ContainsFunc(
		[]string{"bootstrap-server", "command-config", "profile", "command-property"}, f.Changed)
	switch {
	case err != nil:
		return usageError("%w", err)
	case c.from.cluster == "" && c.to.cluster == "" && o.As == "":
		return usageError("specify the source with --from, the destination with --to, or another topic with --as")
	case c.from.cluster != "" && c.to.cluster != "" && hasConnectionFlag:
		return usageError("with both --from and --to, other connection flags have no cluster to apply to; " +
			"save them with minikafka profile create")
	case o.As != "" && (len(c.selection.names) > 1 || c.selection.regex):
		return usageError("--as needs exactly one topic")
	case len(o.Keeps) > 0 && masker.IsEmpty():
		return usageError("--keep needs --mask; to select records, use --field")
	case f.Changed("decode") && !c.selection.decoding.decode && !masker.IsEmpty():
		return usageError("--mask cannot be combined with --decode=false")
	}
	c.typedFrom = c.selection.from
	return c.selection.parseRange()
}

func (c *copyCmd) run() (err error) {
	from, to := &c.selection, c.to.session
	if err := from.loadTopics(); err != nil {
		return c.from.explain(err)
	}
	o := c.options
	o.From, o.Until, o.Limiter = from.from, from.until, newLimiter(c.rate)
	o.Consent, o.Storage, o.Observer = to.consent(), sortStorage(), c
	if c.copier, err = recordcopy.New(&from.source, c.newDestination(), o); err != nil {
		return err
	}
	defer c.copier.Close()

	c.progress = from.newProgressLine(c.describeProgress)
	effects, err := c.copier.Plan(from.ctx)
	c.progress.clear()
	if recordcopy.NeedsOtherMasks(err) {
		return c.report(err)
	} else if err != nil {
		return c.explain(err)
	}
	if err := to.confirm(effects); err != nil {
		return err
	}
	for _, effect := range effects {
		c.OnEffect(effect)
	}
	for _, warning := range c.copier.Warnings() {
		to.printNotice("warning: %s", warning)
	}

	ctx, stop := from.interruptible()
	defer stop()
	to.reportOutages.Store(true)
	c.progress = from.newProgressLine(c.describeProgress)
	err = c.copier.Run(ctx)
	c.progress.clear()
	from.reportMissingField()
	return c.report(err)
}

func (c *copyCmd) newDestination() recordcopy.Destination {
	to := c.to.session
	to.props["acks"] = "all" // Only then is the producer idempotent.
	fromURL, toURL := c.from.session.props[schema.URLProperty], to.props[schema.URLProperty]
	return recordcopy.Destination{
		Cluster: to.recordCluster(), NewWriter: to.newWriter, HasOwnCodec: to.props["compression.type"] != "",
		Registry: to.optionalRegistry(), IsSameRegistry: fromURL != "" && properties.IsSameURL(fromURL, toURL),
	}
}

// OnProgress implements recordcopy.Observer.
func (c *copyCmd) OnProgress() { c.progress.update() }

// OnCreateTopic implements recordcopy.Observer.
func (c *copyCmd) OnCreateTopic(name string, partitions int) {
	c.to.session.printAsyncNotice("created topic %s with %s", name, humanize.Count(partitions, "partition"))
}

// OnRegister implements recordcopy.Observer.
func (c *copyCmd) OnRegister(v *schema.Version) {
	c.to.session.printAsyncNotice("registered %s", humanize.Lines(v.Name().String()))
}

// OnEffect implements recordcopy.Observer.
func (c *copyCmd) OnEffect(effect admin.Effect) {
	c.to.session.printAsyncNotice("warning: %s", effect.Message)
}

func (c *copyCmd) describeProgress() string {
	p := c.copier.Progress()
	text := fmt.Sprintf("%s: %d%% of %s", p.Activity, p.Percent, p.Topic)
	if p.Stored > 0 {
		text += ", " + humanize.Count(p.Stored, "record") + " stored"
	}
	return text
}

// explain adds the exit code and the remedy to an error of the copier, which may be nil.
func (c *copyCmd) explain(err error) error {
	failure, hasSide := errors.AsType[*recordcopy.SideError](err)
	switch {
	case !hasSide && errors.Is(err, context.Canceled):
		return errSignaled
	case !hasSide:
		return annotateRegistryError(err)
	}
	before, after, _ := strings.Cut(err.Error(), failure.Error())
	side, cause := &c.from, failure.Err
	if failure.Side == recordcopy.DestinationSide {
		side = &c.to
		for _, t := range c.copier.Topics {
			side.session.requireAccess("topic", "write", t.Destination)
			if t.IsMissing() {
				side.session.requireAccess("topic", "create", t.Destination)
			}
		}
	}
	if failure.WrittenTopic != "" {
		cause = side.session.explainWrite(failure.WrittenTopic, cause)
	}
	return fmt.Errorf("%s%w%s", before, side.explain(cause), after)
}

// report prints the counts, and returns the error of the command with the way to continue.
func (c *copyCmd) report(cause error) error {
	to, result, err := c.to.session, &c.copier.Result, c.explain(cause)
	if err != nil && !result.HasChanged {
		return fmt.Errorf("%w\nNothing was changed", err)
	}
	unmaskable := 0
	var flaws []error
	for _, t := range result.Topics {
		unmaskable += t.Unmaskable
		flaws = append(flaws, t.Check(t.Destination))
	}
	if printErr := to.printResult(result.Topics, func() {
		for _, t := range result.Topics {
			to.printf("%s\n", summarizeCopy(t, to.servers))
		}
	}); printErr != nil {
		return cmp.Or(err, printErr)
	}
	if err == nil && result.IsIncomplete {
		err = exitErrorf(exitUnavailable, "an open transaction withholds records that follow it; "+
			"see minikafka transaction list --open")
	}
	otherMasks := "With another mask, " + result.DescribeFreshStart() +
		", because the records that are already copied lack it"
	switch {
	case recordcopy.NeedsOtherMasks(cause):
		err = fmt.Errorf("%w\nThe copy is incomplete. %s", err, otherMasks)
	case err != nil:
		err = fmt.Errorf("%w\nThe copy is incomplete. %s", err, c.describeContinuation())
	case unmaskable > 0:
		omitted := humanize.Count(unmaskable, "record")
		err = exitErrorf(exitFailure, "omitted %s that cannot be masked; for example, %v\n%s",
			omitted, result.FirstOmitted, otherMasks)
	}
	if flaw := errors.Join(flaws...); flaw != nil {
		return errors.Join(err, flaw)
	}
	return err
}

// describeContinuation says how to complete the copy after a failure, and how to select the same records again.
func (c *copyCmd) describeContinuation() string {
	const maxListed = 10
	text := "Another run skips the records that the destination has. To continue, run the command again"
	if c.copier.HasMaskedCopies() {
		text = "Another run chooses other pseudonyms, so its records would not join those that are copied.\n" +
			"To mask all records alike, " + c.copier.DescribeFreshStart() + ".\n" +
			"To continue with other pseudonyms, add --yes and run the command again"
	}
	switch from, ranges := c.selection.from, c.copier.Selected; {
	case c.selection.source.Times.Since != nil && "@"+from != c.typedFrom:
		return text + " with --offset @" + from + "."
	case strings.HasPrefix(from, "-"):
		var starts []string
		for _, r := range ranges[:min(len(ranges), maxListed)] {
			starts = append(starts, fmt.Sprintf("%s -p %d --offset %d", r.Topic, r.Partition, r.Start))
		}
		return text + ". If the source has grown, --offset " + from +
			" starts later; raise it, or copy each partition from its start in this run: " + strings.Join(starts, ", ")
	}
	return text + "."
}

func summarizeCopy(t *recordcopy.Topic, servers string) string {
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
