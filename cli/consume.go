package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/lib/logguard"
	"minikafka/lock"
	"minikafka/records/recordreader"
	"minikafka/records/recordscan"
)

// consumeBufferBytes is the size of the output buffer, and that of a pipe on Linux.
const consumeBufferBytes = 64 << 10

// consumeCmd holds the flags and the progress of the consume command.
type consumeCmd struct {
	recordSelection
	group, format            string
	remaining                int // Number of records left to print. Negative means no limit.
	fromBeginning, committed bool
	isolationLevel, output   string
	share                    shareFlags
	query                    queryFlags
	wait                     consumeWait

	print   recordPrinter
	offsets admin.PartitionOffsets // Next offset to read in each selected partition.
	pipe    *outputPipe            // Nil unless a group's records are printed to a pipe.
	// isIncomplete is true if an open transaction has withheld records that may be committed.
	isIncomplete bool
}

func consumeCommand() *cobra.Command {
	c := new(consumeCmd)
	cmd := &cobra.Command{
		Use:   "consume TOPIC…",
		Short: "Print the records of topics",
		Long: `Print the records of topics as JSON lines or in a custom format.

By default, consume reads one partition after another from the earliest offset to the current high
watermark, then exits. With --follow it keeps waiting for new records. With --group it starts at
the group's committed offsets and commits the records it prints; to a pipe on Linux, once they are read.

--timeout is for scripts. It waits for the topics and the records as --follow does, but exits with status 1 if
--count records have not been printed in that time. Without --count, it requires one record.

Unlike Kafka's console consumer, it omits the records of aborted transactions and stops at the first
open one. If that withholds any committed record, it reads the other partitions
and exits with status 3, unless --follow or --group is set. With --isolation-level read_uncommitted,
it prints all records, and JSON lines mark the transactional ones with "transaction":"unknown".

With --share-group it joins a share group, whose members divide the records among themselves, and
acknowledges each record after printing it. A new share group starts at the latest offset, unless
--offset or --from-beginning sets its share.auto.offset.reset.

On a terminal, records with a schema ID are decoded with the schema registry. Redirected output keeps the
original bytes, so that it can be produced again, unless --decode is set. --search, --key and --field match
the decoded record in both cases, unless --decode=false is set. A group would skip the records that a filter
omits, which requires --allow-data-loss.

For Protobuf records without a schema ID, name a local .proto file or a subject with --proto or --key-proto.
Both imply --decode. A record that fails to decode is printed with its bytes, and a warning gives the reason.

A record must meet every --field. To accept one of several values, write --field 'state=lost|booked'.

--count-by, --sum and --select take columns, separated by commas: the path of a field, as for --field, or @key,
@value, @header:NAME, @topic, @partition, @offset, @time, or an interval in UTC such as @time:1h. They decode records.
@value:int64 reads a binary number, such as a count of Kafka Streams. The other types are int32 and float64.
--latest-per-key applies before the filters, so these select from the current state. --count limits the printed rows.
Counting stops with an error at about a million different values. --latest-per-key and --sort keep what exceeds
64 MiB in a temporary file in TMPDIR.`,
		Example: `minikafka consume orders --follow
minikafka consume orders -n 1 --timeout 1m
minikafka consume orders -f '%k: %s\n'
minikafka consume orders --offset -10
minikafka consume orders -p 0 --offset 100 --until 200
minikafka consume --regex 'order.*' --offset @1h --until @15m -n 100
minikafka consume orders --decode --field 'total>100'
minikafka consume orders --count-by status --sum total
minikafka consume orders payments --key o-77 --sort time
minikafka consume prices --latest-per-key --select sku,price.amount -o csv
minikafka consume orders --group billing
minikafka consume orders --share-group workers --from-beginning -n 1`,
	}
	f := cmd.Flags()
	f.BoolVar(&c.follow, "follow", false, "keep waiting for new records")
	c.register(addRegistryFlag(cmd).Flags())
	f.StringVarP(&c.output, "output", "o", "json",
		"output format: json (one line per record), value (only the values) or csv; counts are a table by default")
	f.StringVarP(&c.format, "format", "f", "",
		`kcat-style format: %t topic, %p partition, %o offset, %T timestamp in ms, %k key, %s value, %h headers, %K and %S lengths; \n newline`)
	f.IntVarP(&c.remaining, "count", "n", -1, "exit after this many records")
	f.StringVarP(&c.group, "group", "g", "",
		"resume from and commit this group's offsets; with --follow, join the group")
	f.BoolVarP(&c.regex, "regex", "r", false,
		"treat each TOPIC as a regular expression for the whole name; with --follow, new topics match too")
	f.BoolVar(&c.fromBeginning, "from-beginning", false, "same as --offset earliest, which is the default")
	f.StringVar(&c.isolationLevel, "isolation-level", "",
		"read_committed or read_uncommitted (default: the isolation.level property, else read_committed)")
	f.BoolVar(&c.committed, "committed", false, "alias for --isolation-level read_committed")
	f.DurationVar(&c.wait.timeout, "timeout", 0,
		"wait this long for --count records, or else for at least one, and fail if they do not come")
	c.share.register(f)
	c.query.register(f)
	return withCompletion(withSession(withGuard(cmd, admin.DataLoss), func(s *session, args []string) (err error) {
		c.names = args
		c.connect(s)
		s.out = bufio.NewWriterSize(cmd.OutOrStdout(), consumeBufferBytes)
		if err := cmp.Or(
			c.parseTimeout(f), c.parseSelection(), c.parseQuery(f),
			c.parseOutput(f.Changed("output")), c.resolveIsolationLevel(),
			c.share.parse(f, c.from),
			c.parseDecoding(f, c.query.columns != nil || logguard.IsTerminal(cmd.OutOrStdout())),
		); err != nil {
			return err
		}
		if group := cmp.Or(c.group, c.share.group); group != "" {
			if err := c.confirmFilter(group); err != nil {
				return err
			}
			if c.pipe = openOutputPipe(cmd.OutOrStdout()); c.pipe != nil {
				defer c.pipe.release()
				c.out.Reset(c.pipe)
			}
		}
		err = c.runWithTimeout()
		c.reportMissingField()
		c.reportColumnWarnings()
		if errors.Is(err, kerr.TopicAuthorizationFailed) {
			return fmt.Errorf("failed to consume topic %s: %w", strings.Join(args, ", "), err)
		}
		return cmp.Or(err, c.out.Flush(), c.decodingResult())
	}), (*session).topicNames)
}

// confirmFilter refuses a filter, unless the user accepts that the group skips the records that it omits.
func (c *consumeCmd) confirmFilter(group string) error {
	if !c.source.HasFilter() {
		return nil
	}
	err := c.confirm(admin.Effectf(admin.DataLoss, "group %s would skip every record that the filter omits",
		humanize.Name(group)))
	if err != nil {
		return fmt.Errorf("%w\nTo search the topic and leave the group as it is, omit the group", err)
	}
	return nil
}

// parseSelection validates the flags that select topics, partitions and offsets.
func (c *consumeCmd) parseSelection() error {
	switch err := c.parseRange(); {
	case err != nil:
		return err
	case c.fromBeginning && c.from != recordscan.Earliest:
		return usageError("--from-beginning conflicts with --offset")
	case c.follow && c.until != recordscan.Latest:
		return usageError("--until cannot be combined with --follow")
	case strings.HasPrefix(cmp.Or(c.group, c.share.group), lock.GroupPrefix):
		return usageError("group %s belongs to a lock and stores its fencing token; choose another name",
			humanize.Name(cmp.Or(c.group, c.share.group)))
	case len(c.source.Partitions) > 0 && c.group != "":
		return usageError("--partition %s cannot be combined with --group", humanize.IDs(c.source.Partitions, ","))
	}
	return nil
}

// parseOutput selects the record printer from --output and --format.
func (c *consumeCmd) parseOutput(outputSet bool) (err error) {
	if _, err := parsePosition(c.output); err == nil {
		return usageError("invalid --output %s: must be json, value or csv; for a start position, use --offset %[1]s",
			c.output)
	}
	switch {
	case c.output == "table" && c.query.tally != nil:
	case !slices.Contains([]string{"json", "value", "csv"}, c.output):
		return usageError("invalid --output %s: must be json, value or csv", c.output)
	case outputSet && c.format != "":
		return usageError("--output cannot be combined with --format")
	case c.query.columns != nil:
		c.print = c.printColumns
		return nil
	case c.output == "value":
		c.format = `%s\n`
	}
	if c.format == "" {
		c.print = func(out *bufio.Writer, r *admin.Record) error { return r.WriteJSON(out) }
		return nil
	}
	c.print, err = newRecordPrinter(c.format)
	return err
}

// resolveIsolationLevel applies the flags, or else the client properties, to the source.
func (c *consumeCmd) resolveIsolationLevel() error {
	if !slices.Contains([]string{"", "read_committed", "read_uncommitted"}, c.isolationLevel) {
		return usageError("invalid --isolation-level %s: must be read_committed or read_uncommitted", c.isolationLevel)
	}
	level := cmp.Or(c.isolationLevel, c.props["isolation.level"])
	c.source.ReadUncommitted = !c.committed && level == "read_uncommitted"
	return nil
}

func (c *consumeCmd) run() error {
	if err := c.loadTopics(); err != nil {
		return err
	}
	if c.query.selection != nil {
		c.startColumns()
	}
	if c.share.group != "" {
		return c.consumeAsShareMember()
	}
	if c.group != "" {
		c.requireAccess("group", "read", c.group)
		var stop func()
		// Catch signals so that the printed offsets are committed before exit.
		c.ctx, stop = c.interruptible()
		defer stop()
		if c.follow {
			return c.consumeAsGroupMember()
		}
	}
	ranges, err := c.initRanges()
	if err != nil {
		return err
	}
	if !c.follow {
		c.source.OnBlocked = c.reportOpenTransaction
	}
	if c.query.needsAllRecords() {
		err = c.runQuery(ranges)
	} else {
		err = c.printRanges(ranges)
	}
	switch {
	case c.group != "":
		return c.explainGroupResult(err, c.commitOffsets())
	case err == nil && c.isIncomplete && (c.remaining != 0 || c.query.needsAllRecords()):
		return exitErrorf(exitUnavailable,
			"the output is incomplete: records follow an open transaction; see minikafka transaction list --open")
	case err != nil || !c.follow || c.remaining == 0:
		return err
	}
	if c.wait.wantsAny && c.wait.printed > 0 {
		return nil
	} else if c.wait.wantsAny {
		c.remaining = 1
	}
	c.reportMissingField()
	return c.followPartitions()
}

// errSignaled ends a command that has not finished its input, its topics or its --count.
var errSignaled = exitErrorf(exitFailure, "interrupted")

// explainGroupResult returns the error of a run with --group, which says where the next run starts.
func (c *consumeCmd) explainGroupResult(readErr, commitErr error) error {
	if errors.Is(readErr, context.Canceled) {
		readErr = errSignaled
	}
	group := humanize.Name(c.group)
	switch {
	case commitErr != nil:
		return c.withOutcome(commitErr,
			"The commit of group "+group+" failed, so the next run may print the same records again")
	case errors.As(readErr, new(outputError)):
		return c.withOutcome(readErr,
			"Group "+group+" has not committed the last records, so the next run repeats them")
	case errors.Is(readErr, errSignaled):
		return c.withOutcome(readErr,
			"Group "+group+" has committed the printed records; run the command again for the rest")
	}
	return readErr
}

// withOutcome adds a line to err that says what the failed command has done. It annotates err first, because
// that may replace the message.
func (s *session) withOutcome(err error, outcome string) error {
	err = s.annotateError(admin.WithoutShardDetails(err))
	return exitErrorf(ExitCode(err), "%w\n%s", err, outcome)
}

// initRanges returns the offsets to read in each selected partition, in the order of the output, and sets c.offsets.
func (c *consumeCmd) initRanges() ([]recordreader.Range, error) {
	list := c.source.Select
	if c.group != "" { // It would commit the records that a time omits.
		list = c.source.ListRanges
	}
	ranges, err := list(c.ctx, c.from, c.until)
	if err != nil {
		return nil, err
	}
	startsFromEnd := c.from == recordscan.Latest || strings.HasPrefix(c.from, "-")
	for i, r := range ranges {
		// All records of an awaited topic are new, even if they were written before the command has seen it.
		if startsFromEnd && slices.Contains(c.awaitedTopics, r.Topic) {
			ranges[i].Start = c.source.Bounds(r).Start
		}
	}
	c.offsets = admin.PartitionOffsets{}
	recordscan.SetOffsets(c.offsets, ranges)
	if c.group == "" {
		return ranges, nil
	}
	if err := c.awaitCoordinator(func() error { return c.withTimeout(requestTimeout, c.seekToCommitted) }); err != nil {
		return nil, err
	}
	for i, r := range ranges {
		ranges[i].Start = c.offsets[r.Topic][r.Partition]
	}
	return ranges, c.commitOffsets() // A group that cannot commit must fail before any record is printed.
}

// seekToCommitted moves the starting offsets to the group's committed offsets. It fails if the
// group has members or an offset is unavailable.
func (c *consumeCmd) seekToCommitted() error {
	g, err := c.Group(c.ctx, c.group)
	if errors.Is(err, admin.ErrNotFound) { // A new group has no committed offsets.
		return nil
	}
	if err != nil {
		return err
	}
	if g.Type == admin.ShareGroupType {
		return fmt.Errorf("%s is a share group; use --share-group or another name", humanize.Name(c.group))
	}
	isConnected := func(m admin.Member) bool { return !g.IsDisconnected(m.ID) }
	if len(g.Members) > 0 && !slices.ContainsFunc(g.Members, isConnected) {
		return admin.DisconnectedMembersError(g)
	}
	if len(g.Members) > 0 {
		return fmt.Errorf("group %s already has %s; join it with --follow or stop the other consumers",
			humanize.Name(c.group), humanize.Count(len(g.Members), "member"))
	}
	for _, o := range g.Offsets {
		if _, ok := c.offsets[o.Topic][o.Partition]; ok && o.IsUnavailable() {
			return exitErrorf(exitUnavailable, "the offset of group %s in %s-%d is unavailable; try again",
				humanize.Name(c.group), o.Topic, o.Partition)
		} else if ok && o.Committed >= 0 {
			// Like auto.offset.reset, earliest and latest apply only to partitions without a commit.
			if c.from != recordscan.Earliest && c.from != recordscan.Latest {
				return usageError("group %s continues at its committed offsets; omit --offset, "+
					"or first move them with minikafka group reset", humanize.Name(c.group))
			}
			c.offsets[o.Topic][o.Partition] = max(o.Committed, o.LogStartOffset)
		}
	}
	return nil
}

// printRanges prints the records of ranges until --count is reached, and advances c.offsets past them.
func (c *consumeCmd) printRanges(ranges []recordreader.Range) error {
	if c.remaining == 0 {
		return nil
	}
	defer recordscan.SetOffsets(c.offsets, ranges)
	return c.source.Scan(c.ctx, ranges, func(chunk *recordreader.Chunk) error {
		handled, err := c.printRecords(chunk.Records)
		switch span := &ranges[chunk.Index]; {
		case err == nil && handled == len(chunk.Records):
			span.Start = chunk.Next
		case handled > 0:
			span.Start = chunk.Records[handled-1].Offset + 1
		}
		if err == nil && c.remaining == 0 {
			return recordscan.ErrStop
		}
		return err
	})
}

// reportOpenTransaction warns that a range cannot be read, and sets isIncomplete.
// A group resumes at the blocked offset, so its output is never incomplete.
func (c *consumeCmd) reportOpenTransaction(withheld recordreader.Range, lastStableOffset int64) {
	_, _ = fmt.Fprintf(c.stderr,
		"warning: an open transaction blocks %s-%d at offset %d; to read past it, "+
			"use --isolation-level read_uncommitted\n", withheld.Topic, withheld.Partition, lastStableOffset)
	if c.group == "" && !c.isIncomplete {
		c.isIncomplete = c.source.MayHaveCommitted(c.ctx, withheld)
	}
}

// printRecords prints the records that pass the filter until --count is reached. It returns the number of records
// that a group may commit, which is 0 if the output has failed.
func (c *consumeCmd) printRecords(records []*kgo.Record) (handled int, err error) {
	for _, r := range records {
		if c.remaining == 0 {
			break
		}
		var selected *admin.Record
		if selected, err = c.selectRecord(r); err != nil {
			break
		}
		handled++
		if selected == nil {
			c.wait.omitted++
			continue
		}
		// A reader such as head discards the rest of what it has read. If it comes back for the last record, it
		// has used the earlier ones.
		isLast := handled == len(records) || c.remaining == 1
		if isLast && c.pipe != nil {
			if err := c.deliverOutput(); err != nil {
				return 0, err
			}
		}
		if err := c.print(c.out, selected); err != nil {
			return 0, outputError{err}
		}
		c.remaining--
		c.wait.printed++
	}
	if err := c.deliverOutput(); err != nil {
		return 0, err
	}
	return handled, err
}

// deliverOutput writes the buffered records, and waits until the reader of a group's pipe has taken them.
func (c *consumeCmd) deliverOutput() error {
	err := c.out.Flush()
	if err == nil && c.pipe != nil {
		err = c.pipe.awaitRead(c.ctx)
	}
	if err != nil {
		return outputError{err}
	}
	return nil
}

// outputError is a failure to deliver printed records to standard output.
type outputError struct{ cause error }

func (e outputError) Error() string {
	if errors.Is(e.cause, syscall.EPIPE) {
		return "the pipe was closed before all records were read; to read only some, use --count"
	}
	return "failed to print records: " + e.cause.Error()
}

// commitOffsets commits the offsets that follow the last printed records.
func (c *consumeCmd) commitOffsets() error {
	offsets := kadm.Offsets{}
	for topic, partitions := range c.offsets {
		for p, offset := range partitions {
			offsets.Add(kadm.Offset{
				Topic: topic, Partition: p, At: offset, LeaderEpoch: -1, Metadata: activity.ConsumeMetadata,
			})
		}
	}
	return c.awaitCoordinator(func() error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(c.ctx), requestTimeout)
		defer cancel()
		return c.CommitAllOffsets(ctx, c.group, offsets)
	})
}

// awaitCoordinator repeats attempt while the group's coordinator starts or moves. The client's own retries end after
// retryTimeout, but a new Apache Kafka broker can need longer to create and load the offsets topic.
func (c *consumeCmd) awaitCoordinator(attempt func() error) error {
	policy := kclient.Policy{RetryIf: isCoordinatorChange, MaxElapsed: 3 * requestTimeout}
	return kclient.Retry(c.ctx, policy, func(context.Context) error { return attempt() })
}

func isCoordinatorChange(err error) bool {
	return errors.Is(err, kerr.NotCoordinator) || errors.Is(err, kerr.CoordinatorLoadInProgress) ||
		errors.Is(err, kerr.CoordinatorNotAvailable)
}

// signalResult returns the result of a waiting consumer after a signal. Without --count, that is its normal end.
func (c *consumeCmd) signalResult() error {
	if c.remaining > 0 {
		return errSignaled
	}
	return nil
}
