package kafkatools

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kgo"
)

// ProducerPerf is kafka-producer-perf-test.
func ProducerPerf() *cobra.Command {
	cmd := &cobra.Command{Use: "producer-perf-test", Short: "This tool is used to verify the producer performance.", DisableFlagParsing: true}
	f := cmd.Flags()
	f.SortFlags = false
	f.String("bootstrap-server", "", "the brokers to connect to first, host:port[,host:port…]")
	f.String("topic", "", "the topic")
	f.Int64("num-records", 0, "how many records")
	f.Int("record-size", 0, "bytes of a record; or one of the two below")
	f.String("payload-file", "", "a file with records, of which each time a random one is sent")
	f.Bool("payload-monotonic", false, "the records are 0, 1, 2 and so on")
	f.String("payload-delimiter", `\n`, "what is between the records of the file")
	f.Float64("throughput", 0, "records in a second; -1: as many as can be")
	f.StringArray("command-property", nil, "name=value … of the producer's configuration")
	f.StringArray("producer-props", nil, "the old name of --command-property")
	f.String("command-config", "", "a file with properties of the producer")
	f.String("producer.config", "", "the old name of --command-config")
	f.Bool("print-metrics", false, "has no effect here")
	f.String("transactional-id", "", "send in transactions")
	f.Int64("transaction-duration-ms", 3000, "how long each transaction takes")
	f.Int64("warmup-records", 0, "the first records, which a second summary leaves out")
	f.Int64("reporting-interval", 5000, "milliseconds from one report to the next")
	f.Int64("record-key-range", 0, "keys are numbers below this")
	f.String("key-distribution", "none", "none, range (one after the other) or random")
	f.Int64("random-seed", 0, "of records and random keys")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 || slices.Contains(args, "-h") || slices.Contains(args, "--help") {
			return cmd.Help()
		}
		if err := f.Parse(repeated(args, "--command-property", "--producer-props")); err != nil {
			return wrongFlag(cmd, err)
		}
		l := newLine(cmd, args)
		if wrong := checkProducerPerf(l); wrong != "" {
			return misused(cmd, wrong)
		}
		return errors.Join(producerPerf(l), l.out.Flush())
	}
	return cmd
}

// repeated gives each of the words after such an option the option's name: it may have several.
func repeated(args []string, names ...string) []string {
	var list []string
	name := ""
	for _, word := range args {
		if strings.HasPrefix(word, "-") {
			if name = word; slices.Contains(names, word) {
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

func checkProducerPerf(l *line) string {
	payloads := []string{"record-size", "payload-file", "payload-monotonic"}
	for _, name := range []string{"topic", "num-records", "throughput"} {
		if !l.has(name) {
			return fmt.Sprintf("argument --%s is required", name)
		}
	}
	if l.count(payloads...) == 0 {
		return "one of the arguments --" + strings.Join(payloads, " --") + " is required"
	}
	var given []string // in the order of the command line
	l.flags.Visit(func(f *pflag.Flag) {
		if slices.Contains(payloads, f.Name) {
			given = append(given, f.Name)
		}
	})
	if len(given) > 1 {
		return fmt.Sprintf("argument --%s: not allowed with argument --%s", given[1], given[0])
	}
	number := func(name string) int64 {
		n, _ := l.flags.GetInt64(name)
		return n
	}
	keys := l.value("key-distribution")
	for _, c := range []struct {
		wrong bool
		text  string
	}{
		{number("num-records") <= 0, "--num-records should be greater than zero."},
		{number("warmup-records") >= number("num-records"), "The value for --warmup-records must be strictly fewer than the number of records in the test, --num-records."},
		{l.has("record-size") && l.number("record-size") <= 0, "--record-size should be greater than zero."},
		{
			l.count("bootstrap-server", "command-property", "producer-props", "producer.config", "command-config") == 0,
			"At least one of --bootstrap-server, --command-property, --producer-props, --producer.config or --command-config must be specified.",
		},
		{l.count("command-property", "producer-props") == 2, "--command-property and --producer-props cannot be specified together."},
		{l.count("command-config", "producer.config") == 2, "--command-config and --producer.config cannot be specified together."},
		{number("transaction-duration-ms") <= 0, "--transaction-duration-ms should be greater than zero."},
		{number("reporting-interval") <= 0, "--reporting-interval should be greater than zero."},
		{l.has("record-key-range") && number("record-key-range") <= 0, "--record-key-range should be greater than zero."},
		{!slices.Contains([]string{"none", "range", "random"}, keys), fmt.Sprintf("argument --key-distribution: invalid choice: '%s' (choose from {none,range,random})", keys)},
		{keys != "none" && !l.has("record-key-range"), "--record-key-range is required when --key-distribution is 'range' or 'random'."},
		{keys == "none" && l.has("record-key-range"), "--key-distribution must be 'range' or 'random' when --record-key-range is specified."},
	} {
		if c.wrong {
			return c.text
		}
	}
	return ""
}

// perfProducer is a client as Kafka's producer with these properties, and the transactional id, if any. largest is the bytes of the
// largest value: a batch has room for it, however small batch.size is.
func perfProducer(l *line, largest int) (*kgo.Client, string, error) {
	for _, names := range [][2]string{{"producer-props", "command-property"}, {"producer.config", "command-config"}} {
		if l.has(names[0]) {
			l.printf("Option --%s has been deprecated and will be removed in a future version. Use --%s instead.\n", names[0], names[1])
		}
	}
	props, err := ReadProperties(l.value("command-config") + l.value("producer.config"))
	if err != nil {
		return nil, "", err
	}
	pairs := append(l.values("command-property"), l.values("producer-props")...)
	if i := slices.IndexFunc(pairs, func(pair string) bool { return !strings.Contains(pair, "=") }); i >= 0 {
		return nil, "", fmt.Errorf("java.lang.IllegalArgumentException: Invalid property: %s", pairs[i])
	}
	props.set(pairs)
	if err := props.ResolveReferences(); err != nil {
		return nil, "", err
	}
	if l.has("bootstrap-server") {
		props["bootstrap.servers"] = l.value("bootstrap-server")
	}
	props["client.id"] = cmp.Or(props["client.id"], "perf-producer-client")
	props["compression.type"] = cmp.Or(props["compression.type"], "none")
	props["linger.ms"] = cmp.Or(props["linger.ms"], "5")
	props["delivery.timeout.ms"] = cmp.Or(props["delivery.timeout.ms"], "120000")
	id := cmp.Or(l.value("transactional-id"), props["transactional.id"])
	if id == "" && l.has("transaction-duration-ms") {
		id = fmt.Sprintf("performance-producer-%016x", rand.Uint64()) //nolint:gosec // a name, no secret
	}
	opts, err := props.Producer()
	if err != nil {
		return nil, "", err
	}
	waiting, err := strconv.Atoi(cmp.Or(props["buffer.memory"], "33554432"))
	if err != nil {
		return nil, "", fmt.Errorf("Invalid value %s for configuration buffer.memory: Not a number of type LONG", props["buffer.memory"])
	}
	opts = append(opts, kgo.MaxBufferedBytes(waiting), kgo.MaxBufferedRecords(1<<30))
	if size, err := strconv.ParseInt(props["batch.size"], 10, 32); err == nil {
		opts = append(opts, kgo.ProducerBatchMaxBytes(int32(max(size, int64(largest)+512))))
	}
	if id != "" {
		opts = append(opts, kgo.TransactionalID(id), kgo.TransactionTimeout(props.Millis("transaction.timeout.ms", time.Minute)))
	}
	client, err := props.Client(opts...)
	return client, id, err
}

// payloads makes the value of each record. largest is the bytes of the largest.
func payloads(l *line, random *rand.Rand) (value func(i int64) []byte, largest int, err error) {
	switch {
	case l.has("payload-monotonic"):
		return func(i int64) []byte { return strconv.AppendInt(nil, i, 10) }, 20, nil
	case l.has("record-size"):
		size := l.number("record-size")
		return func(int64) []byte {
			value := make([]byte, size)
			for i := range value {
				value[i] = 'A' + byte(random.UintN(26))
			}
			return value
		}, size, nil
	}
	path, err := filepath.Abs(l.value("payload-file"))
	if err != nil {
		return nil, 0, err
	}
	l.printf("Reading payloads from: %s\n", path)
	text, err := os.ReadFile(path)
	if err != nil || len(text) == 0 {
		return nil, 0, errors.Join(errors.New("File does not exist or empty file provided."), err)
	}
	between := strings.ReplaceAll(l.value("payload-delimiter"), `\n`, "\n")
	list := bytes.Split(bytes.TrimSuffix(text, []byte(between)), []byte(between))
	l.printf("Number of records read: %d\n", len(list))
	for _, payload := range list {
		largest = max(largest, len(payload))
	}
	return func(int64) []byte { return list[random.IntN(len(list))] }, largest, nil
}

// keys makes the key of each record.
func keys(l *line, random *rand.Rand) func(i int64) []byte {
	below, _ := l.flags.GetInt64("record-key-range")
	switch l.value("key-distribution") {
	case "range":
		return func(i int64) []byte { return strconv.AppendInt(nil, i%below, 10) }
	case "random":
		return func(int64) []byte { return strconv.AppendInt(nil, random.Int64N(below), 10) }
	}
	return func(int64) []byte { return nil }
}

func producerPerf(l *line) error {
	seed, _ := l.flags.GetInt64("random-seed")
	random := rand.New(rand.NewPCG(uint64(seed), 0)) //nolint:gosec // each run is to be the same
	value, largest, err := payloads(l, random)
	if err != nil {
		return err
	}
	client, transactional, err := perfProducer(l, largest)
	if err != nil {
		return err
	}
	defer client.Close()
	key := keys(l, random)
	count, _ := l.flags.GetInt64("num-records")
	warmup, _ := l.flags.GetInt64("warmup-records")
	rate, _ := l.flags.GetFloat64("throughput")
	if warmup > 0 {
		l.printf("Warmup first %d records. Steady state results will print after the complete test summary.\n", warmup)
	}
	sent := newSent(l)
	start, began := time.Now(), time.Time{}
	for i := range count {
		if transactional != "" && began.IsZero() {
			if err := client.BeginTransaction(); err != nil {
				return err
			}
			began = time.Now()
		}
		if warmup > 0 && i == warmup {
			sent.steadyFromNow()
		}
		record := &kgo.Record{Topic: l.value("topic"), Key: key(i), Value: value(i)}
		at, steady := time.Now(), warmup > 0 && i >= warmup
		client.Produce(l.ctx, record, func(r *kgo.Record, err error) { sent.acknowledged(at, len(r.Value), steady, err) })
		if transactional != "" && time.Since(began).Milliseconds() >= sent.transaction {
			if err := commit(l.ctx, client); err != nil {
				return err
			}
			began = time.Time{}
		}
		KeepPace(l.ctx, start, i+1, rate)
	}
	if err := client.Flush(l.ctx); err != nil {
		return err
	}
	if !began.IsZero() {
		if err := commit(l.ctx, client); err != nil {
			return err
		}
	}
	sent.summary()
	return nil
}

func commit(ctx context.Context, client *kgo.Client) error {
	if err := client.Flush(ctx); err != nil {
		return err
	}
	return client.EndTransaction(ctx, kgo.TryCommit)
}

// sent is what became of the records, as the producer's callbacks tell.
type sent struct {
	l           *line
	every       time.Duration // from one report to the next
	transaction int64         // how long one takes, ms

	mu       sync.Mutex
	all      *Meter
	steady   *Meter // since the warm-up, if there was one
	reported *Meter // since the last report
	failures map[string]bool
}

func newSent(l *line) *sent {
	every, _ := l.flags.GetInt64("reporting-interval")
	s := &sent{l: l, every: time.Duration(every) * time.Millisecond, all: NewMeter(), reported: NewMeter(), failures: map[string]bool{}}
	s.transaction, _ = l.flags.GetInt64("transaction-duration-ms")
	return s
}

func (s *sent) steadyFromNow() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.steady = NewMeter()
}

func (s *sent) acknowledged(at time.Time, bytes int, steady bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		if !s.failures[err.Error()] { // each once, not a line for each record
			s.failures[err.Error()] = true
			s.l.complain("%v\n", err)
		}
		return
	}
	took := time.Since(at)
	s.all.Add(bytes, took)
	s.reported.Add(bytes, took)
	if steady {
		s.steady.Add(bytes, took)
	}
	if now, r := at.Add(took), s.reported; now.Sub(r.Start) >= s.every {
		records, bytes := r.Rates(now)
		s.l.printf("%d records sent, %.1f records/sec (%.2f MB/sec), %.1f ms avg latency, %.1f ms max latency.\n",
			r.Records, records, bytes/(1<<20), r.mean(), float64(r.Took(100).Milliseconds()))
		_ = s.l.out.Flush()
		s.reported = NewMeter()
	}
}

func (s *sent) summary() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, m := range []*Meter{s.all, s.steady} {
		if m == nil {
			continue
		}
		records, bytes := m.Rates(time.Now())
		at := func(percent float64) int64 { return m.Took(percent).Milliseconds() }
		s.l.printf("%d%s records sent, %f records/sec (%.2f MB/sec), %.2f ms avg latency, %.2f ms max latency, %d ms 50th, %d ms 95th, %d ms 99th, %d ms 99.9th.\n",
			m.Records, []string{"", " steady state"}[i], records, bytes/(1<<20), m.mean(), float64(at(100)), at(50), at(95), at(99), at(99.9))
	}
}
