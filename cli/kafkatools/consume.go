package kafkatools

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kgo"
)

// ConsoleConsumer is kafka-console-consumer.
func ConsoleConsumer() *cobra.Command {
	return command("console-consumer", "This tool helps to read data from Kafka topics and outputs it to standard output.", func(f *pflag.FlagSet) {
		connection(f)
		f.String("topic", "", "the topic")
		f.String("include", "", "a regular expression of topics")
		f.Int("partition", 0, "read this partition alone, from its end unless --offset says otherwise")
		f.String("offset", "latest", "where to start in the partition: a number, earliest or latest")
		f.Bool("from-beginning", false, "start at the earliest record where the group has no offset")
		f.Int("max-messages", -1, "end after so many records")
		f.Int("timeout-ms", -1, "end when no record comes for so long")
		f.String("group", "", "the consumer group")
		f.String("isolation-level", "read_uncommitted", "read_committed leaves out records of transactions that are open or aborted")
		f.Bool("skip-message-on-error", false, "has no effect: no record is an error here")
		f.Bool("enable-systest-events", false, "print shutdown_complete at the end")
		f.String("formatter", defaultFormatter, "this one, or "+noFormatter)
		f.StringArray("formatter-property", nil, "how records are printed: print.key, print.value, print.timestamp, print.partition, print.offset, "+
			"print.epoch, print.headers =true|false; key.separator, line.separator, headers.separator, null.literal; "+
			"key.deserializer, value.deserializer, headers.deserializer")
		f.StringArray("property", nil, "the old name of --formatter-property")
		f.String("formatter-config", "", "a file with formatter properties")
		f.String("key-deserializer", "", "the same as the property key.deserializer")
		f.String("value-deserializer", "", "the same as the property value.deserializer")
		f.StringArray("command-property", nil, "name=value of the consumer's configuration")
		f.StringArray("consumer-property", nil, "the old name of --command-property")
		f.String("consumer.config", "", "the old name of --command-config")
	}, consoleConsume)
}

func consoleConsume(l *line) error {
	if err := checkConsumer(l); err != nil {
		return err
	}
	props, err := l.consumerProperties()
	if err != nil {
		return err
	}
	start, err := l.startOffset()
	if err != nil {
		return err
	}
	format, err := newFormatter(l)
	if err != nil {
		return err
	}
	opts, err := l.consumer(props, start)
	if err != nil {
		return err
	}
	client, err := props.Client(opts...)
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(l.ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	count := consume(ctx, l, client, format)
	closeConsumer(client, props)
	l.complain("Processed a total of %d messages\n", count)
	if l.has("enable-systest-events") && ctx.Err() != nil {
		l.printf("shutdown_complete\n")
	}
	return nil
}

func checkConsumer(l *line) error {
	if l.count("topic", "include") != 1 {
		return l.usage("Exactly one of the following arguments is required: [topic], [include]")
	}
	switch {
	case l.has("partition") && !l.has("topic"):
		return l.usage("The topic is required when partition is specified.")
	case l.has("partition") && l.has("from-beginning") && l.has("offset"):
		return l.usage("Options from-beginning and offset cannot be specified together.")
	case !l.has("partition") && l.has("offset"):
		return l.usage("The partition is required when offset is specified.")
	}
	if err := l.need("bootstrap-server"); err != nil {
		return err
	}
	for _, names := range [][2]string{{"consumer-property", "command-property"}, {"consumer.config", "command-config"}, {"property", "formatter-property"}} {
		if l.count(names[:]...) == 2 {
			return l.usage("Options --%s and --%s cannot be specified together.", names[0], names[1])
		}
		if l.has(names[0]) {
			l.printf("Option --%s is deprecated and will be removed in a future version. Use --%s instead.\n", names[0], names[1])
		}
	}
	return nil
}

// consumerProperties are those of the file and the options together.
func (l *line) consumerProperties() (Properties, error) {
	props, err := ReadProperties(l.value("command-config") + l.value("consumer.config"))
	if err != nil {
		return nil, err
	}
	groups := []string{l.value("group"), props["group.id"]}
	given := Properties{}
	given.set(append(l.values("command-property"), l.values("consumer-property")...))
	groups = slices.DeleteFunc(append(groups, given["group.id"]), func(g string) bool { return g == "" })
	if groups = slices.Compact(slices.Sorted(slices.Values(groups))); len(groups) > 1 {
		return nil, l.usage("The group ids provided in different places (directly using '--group', via '--consumer-property', or via '--consumer.config') "+
			"do not match. Detected group ids: '%s'", strings.Join(groups, "', '"))
	}
	if len(groups) > 0 && l.has("partition") {
		return nil, l.usage("Options group and partition cannot be specified together.")
	}
	for name, value := range given {
		props[name] = value
	}
	reset, set := props["auto.offset.reset"]
	switch {
	case l.has("from-beginning") && set && reset != "earliest":
		return nil, fmt.Errorf("Can't simultaneously specify --from-beginning and 'auto.offset.reset=%s', please remove one option", reset)
	case l.has("from-beginning"):
		props["auto.offset.reset"] = "earliest"
	}
	props["bootstrap.servers"] = l.value("bootstrap-server")
	if props["client.id"] == "" {
		props["client.id"] = "console-consumer"
	}
	if _, set := props["isolation.level"]; l.has("isolation-level") || !set {
		props["isolation.level"] = l.value("isolation-level")
	}
	if len(groups) > 0 {
		props["group.id"] = groups[0]
	}
	return props, props.ResolveReferences()
}

// startOffset is where --partition starts.
func (l *line) startOffset() (kgo.Offset, error) {
	text := strings.ToLower(l.value("offset"))
	switch {
	case text == "earliest", l.has("from-beginning"):
		return kgo.NewOffset().AtStart(), nil
	case text == "latest":
		return kgo.NewOffset().AtEnd(), nil
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < 0 {
		return kgo.Offset{}, l.usage("The provided offset value '%s' is incorrect. Valid values are 'earliest', 'latest', or a non-negative long.", l.value("offset"))
	}
	return kgo.NewOffset().At(n), nil
}

// consumer are the options of franz-go for what is to be read.
func (l *line) consumer(props Properties, start kgo.Offset) ([]kgo.Opt, error) {
	opts := []kgo.Opt{
		kgo.FetchMaxWait(max(10*time.Millisecond, props.Millis("fetch.max.wait.ms", 500*time.Millisecond))),
		kgo.MetadataMinAge(100 * time.Millisecond), kgo.AllowAutoTopicCreation(),
	}
	if props["isolation.level"] == "read_committed" {
		opts = append(opts, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	if l.has("partition") {
		return append(opts, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{l.value("topic"): {int32(l.number("partition")): start}})), nil
	}
	reset := kgo.NewOffset().AtEnd()
	switch text := props["auto.offset.reset"]; text {
	case "earliest":
		reset = kgo.NewOffset().AtStart()
	case "", "latest":
	case "none":
		reset = kgo.NoResetOffset()
	default:
		return nil, fmt.Errorf("Invalid value %s for configuration auto.offset.reset: it is earliest, latest or none", text)
	}
	opts = append(opts, kgo.ConsumeResetOffset(reset))
	if l.has("include") {
		opts = append(opts, kgo.ConsumeRegex(), kgo.ConsumeTopics("^(?:"+l.value("include")+")$"))
	} else {
		opts = append(opts, kgo.ConsumeTopics(l.value("topic")))
	}
	if props["group.id"] == "" { // Kafka joins a group of a random name: that takes time, and nobody sees the difference
		return opts, nil
	}
	opts = append(opts, kgo.ConsumerGroup(props["group.id"]), kgo.Balancers(kgo.RangeBalancer(), kgo.CooperativeStickyBalancer()),
		kgo.SessionTimeout(props.Millis("session.timeout.ms", 45*time.Second)))
	if props["enable.auto.commit"] == "false" {
		opts = append(opts, kgo.DisableAutoCommit())
	} else {
		opts = append(opts, kgo.AutoCommitMarks(), kgo.AutoCommitInterval(props.Millis("auto.commit.interval.ms", 5*time.Second)))
	}
	return opts, nil
}

// consume prints records until there are enough, none comes for --timeout-ms, or ctx ends.
func consume(ctx context.Context, l *line, client *kgo.Client, format *formatter) (count int) {
	most := l.number("max-messages")
	for most < 0 || count < most {
		waiting, cancel := ctx, context.CancelFunc(func() {})
		if timeout := l.number("timeout-ms"); timeout >= 0 {
			waiting, cancel = context.WithTimeout(ctx, time.Duration(timeout)*time.Millisecond)
		}
		fetches := client.PollRecords(waiting, most-count) // below 1 is all that is there
		late := errors.Is(waiting.Err(), context.DeadlineExceeded)
		cancel()
		for _, e := range fetches.Errors() {
			if !errors.Is(e.Err, context.DeadlineExceeded) && !errors.Is(e.Err, context.Canceled) {
				l.complain("Error processing message, terminating consumer process: %v\n", e.Err)
				return count // Kafka's status is 0, too
			}
		}
		records := fetches.Records()
		for _, record := range records {
			format.print(l.out, record)
		}
		count += len(records)
		client.MarkCommitRecords(records...)
		if err := l.out.Flush(); err != nil {
			l.complain("Unable to write to standard out, closing consumer.\n")
			return count
		}
		if late && len(records) == 0 {
			l.complain("Error processing message, terminating consumer process: no record for %d ms (--timeout-ms)\n", l.number("timeout-ms"))
			return count
		}
		if ctx.Err() != nil {
			return count
		}
	}
	return count
}

// closeConsumer commits what was printed, where the group commits by itself, and leaves the group.
func closeConsumer(client *kgo.Client, props Properties) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	if props["group.id"] != "" {
		if props["enable.auto.commit"] != "false" {
			_ = client.CommitMarkedOffsets(ctx)
		}
		_ = client.LeaveGroupContext(ctx)
	}
	closed := make(chan struct{})
	go func() {
		client.Close()
		close(closed)
	}()
	select {
	case <-closed:
	case <-ctx.Done(): // the client waits for a group without a coordinator for ever
	}
}
