package kafkatools

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kgo"
)

// ConsumerPerf is kafka-consumer-perf-test.
func ConsumerPerf() *cobra.Command {
	return command("consumer-perf-test", "This tool is used to verify the consumer performance.", func(f *pflag.FlagSet) {
		connection(f)
		f.String("topic", "", "the topic")
		f.String("include", "", "a regular expression of topics")
		f.Int64("num-records", 0, "end after so many records")
		f.Int64("messages", 0, "the old name of --num-records")
		f.String("group", fmt.Sprintf("perf-consumer-%d", rand.IntN(100_000)), "the consumer group") //nolint:gosec // no secret
		f.Int("fetch-size", 1<<20, "bytes that are fetched of a partition at once")
		f.Bool("from-latest", false, "start at the end where the group has no offset")
		f.Int("socket-buffer-size", 2<<20, "has no effect here")
		f.StringArray("command-property", nil, "name=value of the consumer's configuration")
		f.String("consumer.config", "", "the old name of --command-config")
		f.Bool("print-metrics", false, "has no effect here")
		f.Bool("show-detailed-stats", false, "print a line for each reporting interval")
		f.Int64("timeout", 10000, "end when no record comes for so many milliseconds")
		f.Int64("reporting-interval", 5000, "milliseconds from one line to the next")
		f.String("date-format", "yyyy-MM-dd HH:mm:ss:SSS", "how times are printed: yyyy, MM, dd, HH, mm, ss, SSS and what is between")
		f.Bool("hide-header", false, "do not print the names of the columns")
	}, consumerPerf)
}

func checkConsumerPerf(l *line) error {
	if l.count("num-records", "messages") != 1 {
		return l.usage("Exactly one of the following arguments is required: [messages], [num-records]")
	}
	if l.count("topic", "include") != 1 {
		return l.usage("Exactly one of the following arguments is required: [topic], [include]")
	}
	if err := l.forbid("consumer.config", "command-config"); err != nil {
		return err
	}
	for _, names := range [][2]string{{"messages", "num-records"}, {"consumer.config", "command-config"}} {
		if l.has(names[0]) {
			l.printf("Warning: --%s is deprecated. Use --%s instead.\n", names[0], names[1])
		}
	}
	return l.need("bootstrap-server")
}

// read is how much was read until a moment.
type read struct {
	at             time.Time
	records, bytes int64
	joining        time.Duration // of the time, for the group to form
}

// since prints what was read between two moments. total is before the rates, which are of the difference.
func (r read) since(from read) string {
	megabytes, records := float64(r.bytes-from.bytes)/(1<<20), float64(r.records-from.records)
	joining := r.joining - from.joining
	all, fetching := r.at.Sub(from.at), r.at.Sub(from.at)-joining
	rate := func(amount float64, in time.Duration) float64 {
		if in <= 0 {
			return 0
		}
		return amount / in.Seconds()
	}
	return fmt.Sprintf("%.4f, %.4f, %d, %.4f, %d, %d, %.4f, %.4f\n", float64(r.bytes)/(1<<20), rate(megabytes, all), r.records, rate(records, all),
		joining.Milliseconds(), fetching.Milliseconds(), rate(megabytes, fetching), rate(records, fetching))
}

func consumerPerf(l *line) error {
	if err := checkConsumerPerf(l); err != nil {
		return err
	}
	int64Of := func(name string) int64 {
		n, _ := l.flags.GetInt64(name)
		return n
	}
	detailed := l.has("show-detailed-stats")
	if !l.has("hide-header") {
		first := "start.time, end.time"
		if detailed {
			first = "time, threadId"
		}
		l.printf("%s, data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, rebalance.time.ms, fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec\n", first)
	}
	start := read{at: time.Now()}
	var joined atomic.Int64 // nanoseconds until the group had formed
	client, props, err := perfConsumer(l, func() { joined.CompareAndSwap(0, int64(time.Since(start.at))) })
	if err != nil {
		return err
	}
	defer closeConsumer(client, props)
	now, last, report := start, start.at, start
	wanted, patience, every := int64Of("num-records")+int64Of("messages"), time.Duration(int64Of("timeout"))*time.Millisecond, time.Duration(int64Of("reporting-interval"))*time.Millisecond
	for now.records < wanted && now.at.Sub(last) <= patience && l.ctx.Err() == nil {
		ctx, cancel := context.WithTimeout(l.ctx, 100*time.Millisecond)
		fetches := client.PollRecords(ctx, 500) // as many as Kafka's consumer gives out at once
		cancel()
		now.at, now.joining = time.Now(), time.Duration(joined.Load())
		fetches.EachRecord(func(r *kgo.Record) {
			now.records++
			now.bytes += int64(len(r.Key) + len(r.Value))
			last = now.at
			client.MarkCommitRecords(r)
		})
		if detailed && now.at.Sub(report.at) >= every {
			l.printf("%s, 0, %s", javaTime(now.at, l.value("date-format")), now.since(report))
			_ = l.out.Flush()
			report = now
		}
	}
	if now.records < wanted {
		l.printf("WARNING: Exiting before consuming the expected number of records: timeout (%d ms) exceeded. "+
			"You can use the --timeout option to increase the timeout.\n", patience.Milliseconds())
	}
	if !detailed {
		l.printf("%s, %s, %s", javaTime(start.at, l.value("date-format")), javaTime(now.at, l.value("date-format")), now.since(start))
	}
	return nil
}

// perfConsumer is a client as Kafka's consumer with these properties. formed is called when it has partitions.
func perfConsumer(l *line, formed func()) (*kgo.Client, Properties, error) {
	props, err := ReadProperties(l.value("command-config") + l.value("consumer.config"))
	if err != nil {
		return nil, nil, err
	}
	props.set(l.values("command-property"))
	if err := props.ResolveReferences(); err != nil {
		return nil, nil, err
	}
	props["bootstrap.servers"], props["group.id"] = l.value("bootstrap-server"), l.value("group")
	props["client.id"] = cmp.Or(props["client.id"], "perf-consumer-client")
	props["auto.offset.reset"] = "earliest"
	if l.has("from-latest") {
		props["auto.offset.reset"] = "latest"
	}
	opts, err := l.consumer(props, kgo.Offset{})
	if err != nil {
		return nil, nil, err
	}
	client, err := props.Client(append(opts, kgo.FetchMaxPartitionBytes(int32(l.number("fetch-size"))),
		kgo.OnPartitionsAssigned(func(context.Context, *kgo.Client, map[string][]int32) { formed() }))...)
	return client, props, err
}

// javaTime prints a time by the letters of Java's SimpleDateFormat that stand for numbers.
func javaTime(t time.Time, format string) string {
	layout := strings.NewReplacer("yyyy", "2006", "yy", "06", "MM", "01", "dd", "02", "HH", "15", "mm", "04", "ss", "05", "SSS", "\x00", "'", "").Replace(format)
	return strings.ReplaceAll(t.Format(layout), "\x00", fmt.Sprintf("%03d", t.Nanosecond()/1e6))
}
