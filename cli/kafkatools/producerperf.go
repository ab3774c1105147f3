package kafkatools

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/cli/benchmark"
	"minikafka/internal/kclient/properties"
	"minikafka/internal/lib/textfile"
)

// ProducerPerf returns the kafka-producer-perf-test command.
func ProducerPerf() *cobra.Command {
	cmd := &cobra.Command{
		Use:                "producer-perf-test",
		Short:              "This tool is used to verify the producer performance.",
		DisableFlagParsing: true,
	}
	f := cmd.Flags()
	f.SortFlags = false
	f.String("bootstrap-server", "", "bootstrap brokers, as host:port[,host:port…]")
	f.String("topic", "", "topic name")
	f.Int64("num-records", 0, "number of records to produce")
	f.Int("record-size", 0, "record size in bytes; alternative to --payload-file and --payload-monotonic")
	f.String("payload-file", "", "file of payloads; each record uses a random one")
	f.Bool("payload-monotonic", false, "use increasing integers as payloads")
	f.String("payload-delimiter", `\n`, "delimiter between the payloads in --payload-file")
	f.Float64("throughput", 0, "maximum records per second, or -1 for unlimited")
	f.StringArray("command-property", nil, "producer configs, as name=value …")
	f.StringArray("producer-props", nil, "deprecated alias of --command-property")
	f.String("command-config", "", "producer properties file")
	f.String("producer.config", "", "deprecated alias of --command-config")
	f.Bool("print-metrics", false, "ignored; accepted for compatibility")
	f.String("transactional-id", "", "produce in transactions with this transactional ID")
	f.Int64("transaction-duration-ms", 3000, "duration of each transaction in milliseconds")
	f.Int64("warmup-records", 0, "number of initial records to exclude from the steady-state summary")
	f.Int64("reporting-interval", 5000, "reporting interval in milliseconds")
	f.Int64("record-key-range", 0, "exclusive upper bound of the numeric record keys")
	f.String("key-distribution", "none", "none, range (sequential) or random")
	f.Int64("random-seed", 0, "seed for random payloads and keys")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 || slices.Contains(args, "-h") || slices.Contains(args, "--help") {
			return cmd.Help()
		}
		if err := f.Parse(expandMultiValueFlags(args, "--command-property", "--producer-props")); err != nil {
			return argparseFlagError(cmd, err)
		}
		l := newCommandLine(cmd, args)
		if message := validateProducerPerfFlags(l); message != "" {
			return argparseUsageError(cmd, message)
		}
		return errors.Join(runProducerPerf(l), l.out.Flush())
	}
	return cmd
}

// expandMultiValueFlags rewrites "--flag a b" to "--flag=a --flag=b" for the named flags.
func expandMultiValueFlags(args []string, names ...string) []string {
	var list []string
	name := ""
	for _, word := range args {
		if strings.HasPrefix(word, "-") {
			name = word
			if slices.Contains(names, word) {
				continue
			}
			name = ""
		}
		if name != "" {
			word = name + "=" + word
		}
		list = append(list, word)
	}
	return list
}

func validateProducerPerfFlags(l *commandLine) string {
	payloads := []string{"record-size", "payload-file", "payload-monotonic"}
	for _, name := range []string{"topic", "num-records", "throughput"} {
		if !l.hasFlag(name) {
			return fmt.Sprintf("argument --%s is required", name)
		}
	}
	if l.countFlags(payloads...) == 0 {
		return "one of the arguments --" + strings.Join(payloads, " --") + " is required"
	}
	var given []string // payload flags in command-line order
	l.flags.Visit(func(f *pflag.Flag) {
		if slices.Contains(payloads, f.Name) {
			given = append(given, f.Name)
		}
	})
	if len(given) > 1 {
		return fmt.Sprintf("argument --%s: not allowed with argument --%s", given[1], given[0])
	}
	number := l.int64Flag
	keys := l.stringFlag("key-distribution")
	for _, c := range []struct {
		invalid bool
		text    string
	}{
		{number("num-records") <= 0, "--num-records should be greater than zero."},
		{
			number("warmup-records") >= number("num-records"),
			"The value for --warmup-records must be strictly fewer than the number of records in the test, --num-records.",
		},
		{l.hasFlag("record-size") && l.intFlag("record-size") <= 0, "--record-size should be greater than zero."},
		{
			l.countFlags(
				"bootstrap-server", "command-property", "producer-props", "producer.config", "command-config",
			) == 0,
			"At least one of --bootstrap-server, --command-property, --producer-props, --producer.config or --command-config must be specified.",
		},
		{
			l.countFlags("command-property", "producer-props") == 2,
			"--command-property and --producer-props cannot be specified together.",
		},
		{
			l.countFlags("command-config", "producer.config") == 2,
			"--command-config and --producer.config cannot be specified together.",
		},
		{number("transaction-duration-ms") <= 0, "--transaction-duration-ms should be greater than zero."},
		{number("reporting-interval") <= 0, "--reporting-interval should be greater than zero."},
		{
			l.hasFlag("record-key-range") && number("record-key-range") <= 0,
			"--record-key-range should be greater than zero.",
		},
		{
			!slices.Contains([]string{"none", "range", "random"}, keys),
			fmt.Sprintf("argument --key-distribution: invalid choice: '%s' (choose from {none,range,random})", keys),
		},
		{
			keys != "none" && !l.hasFlag("record-key-range"),
			"--record-key-range is required when --key-distribution is 'range' or 'random'.",
		},
		{
			keys == "none" && l.hasFlag("record-key-range"),
			"--key-distribution must be 'range' or 'random' when --record-key-range is specified.",
		},
	} {
		if c.invalid {
			return c.text
		}
	}
	return ""
}

// newPerfProducer returns a client configured like the producer in Kafka's tool, and its
// transactional ID, if any. The batch size is raised if needed to fit a value of maxValueBytes.
func newPerfProducer(l *commandLine, maxValueBytes int) (*kgo.Client, string, error) {
	for _, names := range [][2]string{{"producer-props", "command-property"}, {"producer.config", "command-config"}} {
		if l.hasFlag(names[0]) {
			l.printf("Option --%s has been deprecated and will be removed in a future version. Use --%s instead.\n",
				names[0], names[1])
		}
	}
	props, err := properties.Read(l.stringFlag("command-config") + l.stringFlag("producer.config"))
	if err != nil {
		return nil, "", err
	}
	pairs := append(l.stringsFlag("command-property"), l.stringsFlag("producer-props")...)
	if i := slices.IndexFunc(pairs, func(pair string) bool { return !strings.Contains(pair, "=") }); i >= 0 {
		return nil, "", fmt.Errorf("java.lang.IllegalArgumentException: Invalid property: %s", pairs[i])
	}
	props.SetPairs(pairs)
	if err := props.ResolveReferences(); err != nil {
		return nil, "", err
	}
	if l.hasFlag("bootstrap-server") {
		props["bootstrap.servers"] = l.stringFlag("bootstrap-server")
	}
	props["client.id"] = cmp.Or(props["client.id"], "perf-producer-client")
	props["compression.type"] = cmp.Or(props["compression.type"], "none")
	props["linger.ms"] = cmp.Or(props["linger.ms"], "5")
	props["delivery.timeout.ms"] = cmp.Or(props["delivery.timeout.ms"], "120000")
	id := cmp.Or(l.stringFlag("transactional-id"), props["transactional.id"])
	if id == "" && l.hasFlag("transaction-duration-ms") {
		id = fmt.Sprintf("performance-producer-%016x", rand.Uint64()) //nolint:gosec // not security-sensitive
	}
	opts, err := props.ProducerOpts()
	if err != nil {
		return nil, "", err
	}
	bufferBytes, err := strconv.Atoi(cmp.Or(props["buffer.memory"], "33554432"))
	if err != nil {
		return nil, "", fmt.Errorf("Invalid value %s for configuration buffer.memory: Not a number of type LONG",
			props["buffer.memory"])
	}
	opts = append(opts, kgo.AllowAutoTopicCreation(), kgo.MaxBufferedBytes(bufferBytes), kgo.MaxBufferedRecords(1<<30))
	if size, err := strconv.ParseInt(props["batch.size"], 10, 32); err == nil {
		opts = append(opts, kgo.ProducerBatchMaxBytes(int32(max(size, int64(maxValueBytes)+512))))
	}
	if id != "" {
		opts = append(opts, kgo.TransactionalID(id),
			kgo.TransactionTimeout(props.Millis("transaction.timeout.ms", time.Minute)))
	}
	client, err := props.NewClient(opts...)
	return client, id, err
}

// newPayloadGenerator returns a function that generates the value of record i, and the maximum
// value size in bytes.
func newPayloadGenerator(l *commandLine, random *rand.Rand) (value func(i int64) []byte, maxValueBytes int, err error) {
	switch {
	case l.hasFlag("payload-monotonic"):
		return func(i int64) []byte { return strconv.AppendInt(nil, i, 10) }, 20, nil
	case l.hasFlag("record-size"):
		size := l.intFlag("record-size")
		return func(int64) []byte {
			value := make([]byte, size)
			for i := range value {
				value[i] = 'A' + byte(random.UintN(26))
			}
			return value
		}, size, nil
	}
	path, err := filepath.Abs(l.stringFlag("payload-file"))
	if err != nil {
		return nil, 0, err
	}
	l.printf("Reading payloads from: %s\n", path)
	text, err := readPayloadFile(path)
	if err != nil {
		return nil, 0, err
	}
	delimiter := strings.ReplaceAll(l.stringFlag("payload-delimiter"), `\n`, "\n")
	list := bytes.Split(bytes.TrimSuffix(text, []byte(delimiter)), []byte(delimiter))
	l.printf("Number of records read: %d\n", len(list))
	for _, payload := range list {
		maxValueBytes = max(maxValueBytes, len(payload))
	}
	return func(int64) []byte { return list[random.IntN(len(list))] }, maxValueBytes, nil
}

func readPayloadFile(path string) ([]byte, error) {
	maxBytes, remedy := int64(1<<30), ""
	// The size of a pipe shows only after it is buffered. Kafka's tool reads none.
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		maxBytes, remedy = 64<<20, " for a pipe; save the payloads to a file"
	}
	text, err := textfile.ReadBytes(path, maxBytes)
	switch {
	case errors.Is(err, textfile.ErrTooLarge):
		return nil, fmt.Errorf("%w%s", err, remedy)
	case err != nil || len(text) == 0:
		return nil, errors.Join(errors.New("File does not exist or empty file provided."), err)
	}
	return text, nil
}

// newKeyGenerator returns a function that generates the key of record i.
func newKeyGenerator(l *commandLine, random *rand.Rand) func(i int64) []byte {
	keyRange, _ := l.flags.GetInt64("record-key-range")
	switch l.stringFlag("key-distribution") {
	case "range":
		return func(i int64) []byte { return strconv.AppendInt(nil, i%keyRange, 10) }
	case "random":
		return func(int64) []byte { return strconv.AppendInt(nil, random.Int64N(keyRange), 10) }
	}
	return func(int64) []byte { return nil }
}

func runProducerPerf(l *commandLine) error {
	seed, _ := l.flags.GetInt64("random-seed")
	random := rand.New(rand.NewPCG(uint64(seed), 0)) //nolint:gosec // seeded so that runs are reproducible
	value, maxValueBytes, err := newPayloadGenerator(l, random)
	if err != nil {
		return err
	}
	client, transactional, err := newPerfProducer(l, maxValueBytes)
	if err != nil {
		return err
	}
	defer client.Close()
	key, topic, count := newKeyGenerator(l, random), l.stringFlag("topic"), l.int64Flag("num-records")
	load := benchmark.Load{Warmup: l.int64Flag("warmup-records"), Next: func(i int64) *kgo.Record {
		if i == count {
			return nil
		}
		return &kgo.Record{Topic: topic, Key: key(i), Value: value(i)}
	}}
	load.Rate, _ = l.flags.GetFloat64("throughput")
	if transactional != "" {
		load.Transaction = l.millisFlag("transaction-duration-ms")
	}
	if load.Warmup > 0 {
		l.printf("Warmup first %d records. Steady state results will print after the complete test summary.\n",
			load.Warmup)
	}

	printed := map[string]bool{}
	run := benchmark.NewRun(func(err error) {
		if !printed[err.Error()] { // Print each distinct error once instead of once per record.
			printed[err.Error()] = true
			l.printErrf("%v\n", err)
		}
	})
	produce := func(ctx context.Context, client *kgo.Client) error { return run.Produce(ctx, client, load) }
	report := func(now time.Time) { printProducerProgress(l, run, now) }
	err = run.Drive(l.ctx, []*kgo.Client{client}, produce, l.millisFlag("reporting-interval"), report)
	if err := cmp.Or(err, l.ctx.Err()); err != nil {
		return err
	}
	printProducerSummary(l, run.Total, "")
	if run.Steady != nil {
		printProducerSummary(l, run.Steady, " steady state")
	}
	return nil
}

// millisFlag returns the value of a flag in milliseconds, or the longest duration if it would overflow.
func (l *commandLine) millisFlag(name string) time.Duration {
	return time.Duration(min(l.int64Flag(name), math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
}

// printProducerProgress prints a line about the records since the previous one, if there are any.
func printProducerProgress(l *commandLine, run *benchmark.Run, now time.Time) {
	m := run.Window
	if m.Records == 0 {
		return
	}
	records, bytes := m.Rates(now)
	l.printf("%d records sent, %.1f records/sec (%.2f MB/sec), %.1f ms avg latency, %.1f ms max latency.\n",
		m.Records, records, bytes/(1<<20), m.MeanLatencyMillis(), float64(m.LatencyPercentile(100).Milliseconds()))
	_ = l.out.Flush()
	run.Window = benchmark.NewMeter()
}

func printProducerSummary(l *commandLine, m *benchmark.Meter, label string) {
	records, bytes := m.Rates(time.Now())
	percentile := func(percent float64) int64 { return m.LatencyPercentile(percent).Milliseconds() }
	l.printf("%d%s records sent, %f records/sec (%.2f MB/sec), %.2f ms avg latency, %.2f ms max latency, "+
		"%d ms 50th, %d ms 95th, %d ms 99th, %d ms 99.9th.\n",
		m.Records, label, records, bytes/(1<<20), m.MeanLatencyMillis(),
		float64(percentile(100)), percentile(50), percentile(95), percentile(99), percentile(99.9))
}
