package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
	"minikafka/records/recordinput"
	"minikafka/records/recordscan"
	"minikafka/records/recordwriter"
)

// produceGCPercent trades memory for time. The live heap is little more than the Writer's batches.
const produceGCPercent = 200

// produceCmd holds the flags of the produce command.
type produceCmd struct {
	key, separator, compression string
	headers                     []string
	partition                   int32
	json, csv, tombstone        bool
	keyFieldName                string
	generation                  generation
	keepPartitions              bool
	allowUncommitted            bool
	rate                        float64
	encoding                    recordEncoding

	separatorBytes []byte
	keyField       *recordinput.KeyField // Nil without --key-field.
	skipLines      skippedLines
	parsedHeaders  []recordwriter.Header
	partitioner    kgo.Partitioner // Nil if a flag or the input sets the partition.
	partitionCount int32           // Of the topic.
	// isDefaultPartitioner is true if no flag has chosen the partition or the partitioner.
	isDefaultPartitioner bool
}

func produceCommand() *cobra.Command {
	var p produceCmd
	cmd := &cobra.Command{
		Use:   "produce TOPIC [VALUE…]",
		Short: "Produce records to a topic, one per input line",
		Long: `Produce records to a topic: one per VALUE argument, or else one per line of standard input.

A missing topic is created, unless the broker sets auto.create.topics.enable=false.

After a failure or an interruption, the error says which records were stored, and how to resume. The input of a
record is limited to 16 MiB, or 8 times max.message.bytes if that is more.

With --json, a record requires --allow-data-loss if it is older than the topic's retention, or if the topic replaces
its timestamp (LogAppendTime). It requires --yes if its schema ID means something else in this registry.

Lines keep their bytes, but a byte order mark at the start of the input is removed, and UTF-16 with one becomes UTF-8.
JSON input must be text. It can be indented, have blank lines, or be an array of records.

With --schema, each value is JSON, which is validated and encoded with a schema from the schema registry.
With --proto, it is encoded as Protobuf without a schema ID, with a local .proto file or a subject.
A schema with a rule for writes, such as the encryption of a field, is refused.

With --csv, the cells are text, unless --schema or --proto gives their types. A column such as address.city then sets
a nested field, and a list is JSON.

With --generate, --schema can also be a schema file, whose records are produced as JSON. A sample record is a VALUE,
or - for standard input. Except on a development broker, it asks first if the topic has records or consumer groups;
a script needs --yes. Replacing the values of a compacted topic's keys requires --allow-data-loss.

Clients hash keys differently. To reach the partition that holds a key's records, as a tombstone must,
choose the --partitioner of the client that wrote them: murmur2 for Java and franz-go, crc32 for
librdkafka (kcat and Confluent's Python, Go and .NET clients), or fnv1a for sarama.`,
		Example: `echo hello | minikafka produce orders
minikafka produce orders hello
echo 42:tea | minikafka produce orders -K :
minikafka produce orders '{"id":1,"item":"tea"}' --schema orders-value
minikafka produce orders --key 42 --tombstone
minikafka produce orders --key 42 --tombstone --partitioner crc32
minikafka produce orders --key 42 --tombstone --key-format int64
minikafka produce orders --json '{"key":42,"value":{"item":"tea"}}'
minikafka produce orders --csv --key-field id --schema orders-value <orders.csv
minikafka produce orders --generate -n 1000 --rate 50 --seed 7 --schema orders-value
minikafka consume orders | minikafka produce copy --json
minikafka consume orders | minikafka produce copy --json --keep-partitions`,
	}
	f := cmd.Flags()
	f.StringVarP(&p.key, "key", "k", "", "key for every record")
	f.StringVarP(&p.separator, "key-separator", "K", "",
		`split each line into key and value at this separator, such as : or \t`)
	f.StringArrayVarP(&p.headers, "header", "H", nil, "header for every record, as name=value (repeatable)")
	f.Int32VarP(&p.partition, "partition", "p", -1, "target partition; -1 partitions by key")
	f.StringVarP(&p.compression, "compression", "z", "", "compression codec: none, gzip, snappy, lz4 or zstd")
	f.BoolVar(&p.json, "json", false,
		"read records as the JSON that consume prints, with their key, value, headers and timestamp")
	f.BoolVarP(&p.tombstone, "tombstone", "Z", false,
		"produce a null value for --key, or with --key-separator for each empty value")
	partitioner := f.String("partitioner", "murmur2",
		"hash that maps keys to partitions: murmur2 (java), crc32 (librdkafka) or fnv1a (sarama)")
	f.BoolVar(&p.keepPartitions, "keep-partitions", false,
		"with --json, produce each record to the partition in its line; the topic must exist")
	f.BoolVar(&p.allowUncommitted, "allow-uncommitted", false,
		"with --json, also produce records whose transaction is aborted, open or unknown")
	f.BoolVar(&p.csv, "csv", false, "read CSV with a header row, and produce each row as a JSON object")
	f.Func("skip-lines", "with --csv, resume by omitting the rows in these lines, such as 2-5,8 or @FILE",
		p.skipLines.parse)
	f.StringVar(&p.keyFieldName, "key-field", "", "take each key from this field of the JSON value, or column of --csv")
	p.generation.register(f)
	addRateFlag(f, &p.rate)
	p.encoding.register(addRegistryFlag(cmd).Flags())
	guarded := withGuard(cmd, admin.DataLoss, admin.Disruption)
	withGuards := addForceFlag(cmd, "produce to it", forceInternalUsage)
	return withCompletion(withSession(connectsLater(guarded), withGuards(func(s *session, args []string) error {
		if err := p.checkFlags(f, args[1:]); err != nil {
			return err
		}
		if p.tombstone && p.separator == "" {
			if p.key == "" || len(args) > 1 {
				return usageError("--tombstone needs either --key and no value, or --key-separator")
			}
			args = append(args, "")
		}
		if err := p.parseRecordFlags(); err != nil {
			return err
		}
		if err := p.selectPartitioner(f, *partitioner); err != nil {
			return err
		}
		return p.run(s, f, args[0], args[1:])
	})), (*session).topicNames)
}

// checkFlags rejects flags that contradict each other. values holds the VALUE arguments.
func (p *produceCmd) checkFlags(f *pflag.FlagSet, values []string) error {
	g := &p.generation
	switch hasRecordFlag := p.separator != "" || f.Changed("key") || len(p.headers) > 0; {
	case p.json && hasRecordFlag:
		return usageError("--json cannot be combined with --key, --key-separator or --header")
	case p.separator != "" && p.key != "":
		return usageError("--key cannot be combined with --key-separator")
	case p.keyFieldName != "" && (p.json || p.key != "" || p.separator != ""):
		return usageError("--key-field cannot be combined with --json, --key or --key-separator")
	case (p.csv || g.isEnabled) && (p.json || p.separator != "" || p.tombstone), p.csv && g.isEnabled:
		return usageError("--csv and --generate cannot be combined with each other, --json, --key-separator " +
			"or --tombstone")
	case !p.csv && p.skipLines != nil:
		return usageError("--skip-lines requires --csv")
	case p.csv && len(values) > 0:
		return usageError("--csv reads standard input; to read a file, write <%s", humanize.Arg(values[0], "FILE"))
	case !g.isEnabled && (f.Changed("count") || f.Changed("seed")):
		return usageError("--count and --seed require --generate")
	case g.count < 1:
		return usageError("invalid --count %d: must be at least 1", g.count)
	}
	return nil
}

// parseRecordFlags parses --key-separator and --header.
func (p *produceCmd) parseRecordFlags() error {
	p.separatorBytes = []byte(p.separator)
	if unescaped, err := strconv.Unquote(`"` + p.separator + `"`); err == nil && strings.Contains(p.separator, `\`) {
		p.separatorBytes = []byte(unescaped)
	}
	for _, h := range p.headers {
		name, value, found := strings.Cut(h, "=")
		if !found {
			return usageError("invalid --header %s: must be name=value", h)
		}
		p.parsedHeaders = append(p.parsedHeaders,
			recordwriter.Header{Name: name, Value: recordwriter.Field{Data: []byte(value)}})
	}
	return nil
}

// selectPartitioner sets p.partitioner from the flags that choose a record's partition.
func (p *produceCmd) selectPartitioner(f *pflag.FlagSet, name string) error {
	isManual := p.partition >= 0 || p.keepPartitions
	needsJSON := p.keepPartitions || p.allowUncommitted
	switch {
	case needsJSON && !p.json:
		return usageError("--keep-partitions and --allow-uncommitted require --json")
	case isManual && f.Changed("partitioner"), p.partition >= 0 && p.keepPartitions:
		return usageError("specify only one of --partition, --partitioner and --keep-partitions")
	case !isManual:
		p.isDefaultPartitioner = !f.Changed("partitioner")
		if p.partitioner = recordwriter.NewPartitioner(name); p.partitioner == nil {
			return usageError("invalid --partitioner %s: must be murmur2 (java), crc32 (librdkafka) or fnv1a (sarama)",
				name)
		}
	}
	return nil
}

func (p *produceCmd) run(s *session, f *pflag.FlagSet, topic string, values []string) error {
	defer debug.SetGCPercent(debug.SetGCPercent(produceGCPercent))
	s.reportOutages.Store(true)
	ctx, cancel := context.WithCancel(kclient.ReuseSeed(s.ctx))
	defer cancel()
	// The writer, the checker and the session share their first round trips.
	interrupt, setInterrupted := context.WithCancelCause(s.ctx)
	defer setInterrupted(nil)
	var missing bool
	w, err := p.newWriter(interrupt, s, topic, func() {
		if missing {
			s.printAsyncNotice("created topic %s with the broker's default settings", topic)
		}
	})
	if err != nil {
		return err
	}
	defer w.Close() //nolint:errcheck // If it has records, it is closed below.
	checker := p.newChecker(ctx, s, f, topic)
	findTopic := sync.OnceValues(func() (kadm.TopicDetail, error) {
		ctx, cancel := context.WithTimeout(ctx, bootstrapTimeout+retryTimeout)
		defer cancel()
		return s.FindTopic(ctx, topic)
	})
	go findTopic() //nolint:errcheck // loadTopic receives the error.
	if err := s.connect(); err != nil {
		return err
	}
	if err := s.GuardRecords(s.ctx, topic); err != nil {
		return err
	}
	if values, err = p.loadSchemas(s, f, topic, values); err != nil {
		return err
	}
	if missing, err = p.loadTopic(s, topic, findTopic); err != nil {
		return err
	}
	if p.generation.isEnabled {
		if err := p.confirmGenerated(s, topic); err != nil {
			return err
		}
	}
	signaled, stop := s.interruptible()
	defer stop()
	defer context.AfterFunc(signaled, func() { setInterrupted(errSignaled) })()

	lines, err := p.sendAll(interrupt, w, checker, values)
	// The records before an input error or a signal are still delivered, so that they leave no gap.
	if err = cmp.Or(s.closeWriter(w), err); err != nil {
		var skipped *skippedLines
		if p.csv {
			skipped = &p.skipLines
		}
		return s.reportWriteFailure(w, topic, err, len(values), lines, skipped)
	}
	if err := w.FindDuplicates(interrupt).Check(topic); err != nil {
		return exitErrorf(exitFailure, "%w", err)
	}
	s.printHint("%s written to %s", humanize.Count(w.Sent(), "record"), topic)
	// A tombstone in another partition than its key deletes nothing, and nothing else reports that.
	if p.tombstone && p.isDefaultPartitioner && p.partitionCount > 1 && w.Sent() > 0 {
		s.printNotice("note: used Java's partitioner, murmur2; if kcat or another librdkafka client wrote the key, " +
			"repeat with --partitioner crc32")
	}
	return nil
}

// newWriter returns the writer of the command. It calls onFirstStored after the first acknowledgement.
func (p *produceCmd) newWriter(
	interrupt context.Context, s *session, topic string, onFirstStored func(),
) (*recordwriter.Writer, error) {
	s.props["compression.type"] = cmp.Or(p.compression, s.props["compression.type"])
	ctx, notify := kclient.ReuseSeed(s.ctx), sync.OnceFunc(onFirstStored)
	return s.newWriter(interrupt, topic, recordwriter.Options{
		Partitioner: p.partitioner, CreatesTopic: true, Limiter: newLimiter(p.rate),
		OnStored: func(int, int64) { notify() },
		BatchBytes: admin.InBackground(func() int32 {
			ctx, cancel := context.WithTimeout(ctx, bootstrapTimeout+retryTimeout)
			defer cancel()
			limit, _ := s.MaxMessageBytes(ctx, topic)
			return limit
		}),
	})
}

// loadSchemas prepares the encoding and the generators. It returns the arguments that are values rather than samples.
func (p *produceCmd) loadSchemas(s *session, f *pflag.FlagSet, topic string, args []string) (_ []string, err error) {
	if p.generation.isEnabled {
		args, err = nil, p.loadGenerated(s, f, topic, args)
	} else {
		err = p.encoding.load(s, f, topic)
	}
	if p.keyFieldName != "" {
		p.keyField = recordinput.NewKeyField(p.keyFieldName, p.encoding.key.shape)
	}
	return args, err
}

// sendAll sends the records of values, or if there are none those of standard input, and returns their lines.
func (p *produceCmd) sendAll(
	interrupt context.Context, w *recordwriter.Writer, checker *recordChecker, values []string,
) (*recordwriter.LineIndex, error) {
	s := checker.session
	// The wait for input ends with an interruption or the first failure.
	ctx, cancel := context.WithCancelCause(w.Sending())
	defer cancel(nil)
	defer context.AfterFunc(interrupt, func() { cancel(errSignaled) })()

	encode := p.encodeRecord
	if p.generation.isEnabled {
		encode = p.encodeGenerated
	}
	// A script's standard error stays empty, and a user who types records sees them.
	showsProgress := isTerminal(s.stderr) && (p.generation.isEnabled || !isTerminal(s.in))
	progress := s.newProgressLine(func() string { return humanize.Count(w.Stored(), "record") + " written" })
	defer progress.clear()
	pipeline := recordwriter.Pipeline{
		Open: func(in io.Reader) recordwriter.Source {
			if len(values) > 0 {
				return p.openArguments(values, w.InputLimit())
			}
			return p.openInput(s, in, w.InputLimit())
		},
		Encode: func(r *recordwriter.Record, out *kgo.Record) error {
			return cmp.Or(encode(r, out), p.setPartition(r, out))
		},
	}
	pipeline.Write = func(r *recordwriter.Record, out *kgo.Record) error {
		if err := checker.check(r, out); err != nil {
			return &recordwriter.InputError{Number: w.Sent() + 1, Line: r.Position.Line, Cause: err}
		}
		if showsProgress {
			progress.update()
		}
		if p.rate > 0 {
			return w.Write(interrupt, out)
		}
		if out.Timestamp.IsZero() { // franz-go would read the clock for each record.
			out.Timestamp = pipeline.Now
		}
		// After an interruption, what was read is still written, since a pipe no longer has it.
		return w.Write(s.ctx, out)
	}
	if len(values) == 0 && !p.generation.isEnabled && isTerminal(s.in) {
		s.printHint("Enter one record per line. Press Ctrl-D to finish.")
	}
	err := pipeline.Run(ctx, newSignalReader(ctx, s.in))
	if errors.Is(err, errSignaled) {
		return &pipeline.Lines, errSignaled
	}
	return &pipeline.Lines, explainInput(err)
}

func (p *produceCmd) encodeRecord(r *recordwriter.Record, out *kgo.Record) error {
	if err := p.applyFlags(r); err != nil {
		return err
	}
	return p.encoding.Encode(r, out)
}

// reportWriteFailure returns err with its remedy, and with what was stored. arguments is 0 if the records were lines.
func (s *session) reportWriteFailure(
	w *recordwriter.Writer, topic string, err error, arguments int, lines *recordwriter.LineIndex,
	skipped *skippedLines,
) error {
	err = s.explainWrite(topic, err)
	if errors.Is(err, admin.ErrSchemaRequired) {
		err = fmt.Errorf("%w\nTo encode JSON with a schema, use --schema SUBJECT or --key-schema SUBJECT", err)
	}
	if errors.Is(err, recordwriter.ErrTopicDeleted) {
		return exitErrorf(exitNotFound,
			"%w\nAny records that it had stored are gone. To start again, pass the whole input", err)
	}
	if arguments == 1 && len(w.Ledger().Ranges(recordwriter.Unknown)) == 0 {
		return err
	}
	return s.withOutcome(err, describeLedger(w.Ledger(), topic, lines, skipped))
}

// loadTopic checks the flags against the topic that find returns, and reports whether it is missing.
func (p *produceCmd) loadTopic(s *session, topic string, find func() (kadm.TopicDetail, error)) (bool, error) {
	t, err := find() // Producing reports any other error.
	if err == nil && int(p.partition) >= len(t.Partitions) {
		return false, recordscan.NoPartitionError(t, p.partition)
	}
	s.requireAccess("topic", "write", topic)
	missing := admin.IsNotFound(err)
	if missing {
		s.requireAccess("topic", "create", topic)
	}
	if p.keepPartitions && err != nil { // An auto-created topic may have too few partitions.
		return false, fmt.Errorf("--keep-partitions needs a topic with the partitions of the source: %w", err)
	}
	p.partitionCount = int32(len(t.Partitions))
	return missing, nil
}

// setPartition validates the partition that r has from its JSON line, or replaces it with --partition.
func (p *produceCmd) setPartition(r *recordwriter.Record, out *kgo.Record) error {
	switch {
	case !p.keepPartitions:
		out.Partition = max(p.partition, 0)
	case !r.HasPartition || r.Partition < 0:
		return errors.New(`--keep-partitions needs a "partition" field that is not negative`)
	case r.Partition >= p.partitionCount:
		return fmt.Errorf("it belongs to partition %d, but the topic has %s; add more with minikafka topic alter -p",
			r.Partition, humanize.Count(p.partitionCount, "partition"))
	}
	return nil
}
