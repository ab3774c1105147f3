package kafkatools

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync/atomic"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/kclient/properties"
	"minikafka/records/recordwriter"
)

// ConsoleProducer returns the kafka-console-producer command.
func ConsoleProducer() *cobra.Command {
	return newToolCommand("console-producer",
		"This tool helps to read data from standard input and publish it to Kafka.", func(f *pflag.FlagSet) {
			addConnectionFlags(f)
			f.String("topic", "", "topic name")
			f.Bool("sync", false, "wait for each record to be acknowledged before sending the next")
			addOptionalArgFlag(f, "compression-codec", "none, gzip, snappy, lz4 or zstd; gzip if given without a value")
			f.Int("batch-size", 16384, "batch size in bytes (batch.size)")
			f.Int("max-partition-memory-bytes", 16384, "deprecated alias of --batch-size")
			f.Int("message-send-max-retries", 3, "maximum retries per batch (retries)")
			f.Int("retry-backoff-ms", 100, "backoff between retries (retry.backoff.ms)")
			f.Int("timeout", 1000, "milliseconds to wait for a batch to fill (linger.ms)")
			f.String("request-required-acks", "-1", "-1 or all, 1, 0 (acks)")
			f.Int("request-timeout-ms", 1500, "produce request timeout (request.timeout.ms)")
			f.Int("metadata-expiry-ms", 300000, "metadata refresh interval (metadata.max.age.ms)")
			f.Int("max-block-ms", 60000, "how long to wait for metadata (max.block.ms)")
			f.Int("max-memory-bytes", 32<<20, "maximum bytes of buffered records (buffer.memory)")
			f.Int("socket-buffer-size", 102400, "ignored; accepted for compatibility")
			f.String("line-reader", lineReaderClass, "reader class; only the default is supported")
			f.StringArray("reader-property", nil,
				"how lines are read: parse.key=true, key.separator=:, parse.headers=true, headers.delimiter, "+
					"headers.separator, headers.key.separator, ignore.error=true, null.marker")
			f.StringArray("property", nil, "deprecated alias of --reader-property")
			f.String("reader-config", "", "a file with reader properties")
			f.StringArray("command-property", nil, "producer config, as name=value")
			f.StringArray("producer-property", nil, "deprecated alias of --command-property")
			f.String("producer.config", "", "deprecated alias of --command-config")
		}, runConsoleProducer)
}

const lineReaderClass = "org.apache.kafka.tools.LineMessageReader"

func runConsoleProducer(l *commandLine) error {
	if err := l.requireFlags("topic"); err != nil {
		return err
	}
	for _, names := range [][2]string{
		{"command-config", "producer.config"},
		{"command-property", "producer-property"},
		{"reader-property", "property"},
	} {
		if l.countFlags(names[:]...) == 2 {
			return l.usageErrorf("Options --%s and --%s cannot be specified together.", names[0], names[1])
		}
	}
	for _, names := range [][2]string{
		{"producer-property", "command-property"},
		{"producer.config", "command-config"},
		{"property", "reader-property"},
	} {
		if l.hasFlag(names[0]) {
			l.printf("Warning: --%s is deprecated and will be removed in a future version. Use --%s instead.\n",
				names[0], names[1])
		}
	}
	if l.hasFlag("max-partition-memory-bytes") {
		l.printf("Warning: --max-partition-memory-bytes is deprecated and will be removed in Apache Kafka 5.0. Use --batch-size instead.\n")
	}
	if err := l.validateBootstrapServer(); err != nil {
		return err
	}
	if class := l.stringFlag("line-reader"); class != lineReaderClass {
		return fmt.Errorf(
			"java.lang.ClassNotFoundException: %s\n--line-reader: Java classes cannot be loaded; only %s is built in",
			class, lineReaderClass)
	}
	reader, err := newLineReader(l)
	if err != nil {
		return err
	}
	client, err := l.newProducer()
	if err != nil {
		return err
	}
	defer client.Close()
	return reader.produceLines(l, client)
}

// newProducer returns a producer client. Explicit flags take precedence over properties.
func (l *commandLine) newProducer() (*kgo.Client, error) {
	props, err := properties.Read(l.stringFlag("command-config") + l.stringFlag("producer.config"))
	if err != nil {
		return nil, err
	}
	props.SetPairs(append(l.stringsFlag("command-property"), l.stringsFlag("producer-property")...))
	if err := props.ResolveReferences(); err != nil {
		return nil, err
	}
	props["bootstrap.servers"] = l.stringFlag("bootstrap-server")
	for option, name := range map[string]string{
		"timeout": "linger.ms", "request-required-acks": "acks", "message-send-max-retries": "retries", "retry-backoff-ms": "retry.backoff.ms",
		"batch-size": "batch.size", "max-block-ms": "max.block.ms", "request-timeout-ms": "request.timeout.ms", "max-memory-bytes": "buffer.memory",
	} {
		if _, set := props[name]; l.hasFlag(option) || !set {
			props[name] = l.stringFlag(option)
		}
	}
	if l.hasFlag("max-partition-memory-bytes") {
		props["batch.size"] = l.stringFlag("max-partition-memory-bytes")
	}
	props["compression.type"] = "none"
	if l.hasFlag("compression-codec") {
		props["compression.type"] = l.stringFlag("compression-codec")
	}
	if props["client.id"] == "" {
		props["client.id"] = "console-producer"
	}
	opts, err := props.ProducerOpts()
	if err != nil {
		return nil, err
	}
	return props.NewClient(append(opts, kgo.AllowAutoTopicCreation())...)
}

// lineMessageReader parses input lines into records like Kafka's LineMessageReader.
type lineMessageReader struct {
	topic                                               string
	key, headers, ignoreErrors                          bool
	keySeparator, delimiter, separator, headerSeparator string
	nullMarker                                          *string // null.marker, or nil if unset
	// Current line number, starting at 1.
	lineNumber int
}

func newLineReader(l *commandLine) (*lineMessageReader, error) {
	props, err := properties.Read(l.stringFlag("reader-config"))
	if err != nil {
		return nil, err
	}
	props.SetPairs(append(l.stringsFlag("reader-property"), l.stringsFlag("property")...))
	isTrue := func(name string) bool { return strings.EqualFold(strings.TrimSpace(props[name]), "true") }
	text := func(name, fallback string) string {
		if value, ok := props[name]; ok {
			return value
		}
		return fallback
	}
	r := &lineMessageReader{
		topic:           l.stringFlag("topic"),
		key:             isTrue("parse.key"),
		headers:         isTrue("parse.headers"),
		ignoreErrors:    isTrue("ignore.error"),
		keySeparator:    text("key.separator", "\t"),
		delimiter:       text("headers.delimiter", "\t"),
		separator:       text("headers.separator", ","),
		headerSeparator: text("headers.key.separator", ":"),
	}
	if null, ok := props["null.marker"]; ok {
		r.nullMarker = &null
	}
	for _, pair := range []struct{ a, b, names string }{
		{r.delimiter, r.separator, "headers.delimiter and headers.separator"},
		{r.delimiter, r.headerSeparator, "headers.delimiter and headers.key.separator"},
		{r.separator, r.headerSeparator, "headers.separator and headers.key.separator"},
	} {
		if pair.a == pair.b {
			return nil, fmt.Errorf("org.apache.kafka.common.KafkaException: %s may not be equal", pair.names)
		}
	}
	return r, nil
}

// produceLines produces one record per input line. As in Kafka, a failed send does not stop later
// records; the first failure is reported at the end.
func (r *lineMessageReader) produceLines(l *commandLine, client *kgo.Client) error {
	prompt := false
	if file, ok := l.in.(*os.File); ok {
		info, err := file.Stat()
		prompt = err == nil && info.Mode()&os.ModeCharDevice != 0
	}
	batchBytes := client.OptValue(kgo.ProducerBatchMaxBytes).(int32)
	readLine := recordwriter.Lines(l.in, recordwriter.InputLimit(int(batchBytes)))
	isSync := l.hasFlag("sync")
	var line recordwriter.Record
	var failed atomic.Pointer[error]
	for {
		if prompt {
			l.printf(">")
			_ = l.out.Flush()
		}
		err := readLine(&line)
		if errors.Is(err, io.EOF) {
			break
		}
		r.lineNumber++
		if err != nil {
			return errors.Join(fmt.Errorf("line %d: %w", r.lineNumber, err), client.Flush(l.ctx))
		}
		record, err := r.parseRecord(bytes.Clone(line.Value.Data))
		if err != nil {
			return errors.Join(err, client.Flush(l.ctx))
		}
		client.Produce(l.ctx, record, func(_ *kgo.Record, err error) {
			if err != nil {
				failed.CompareAndSwap(nil, &err)
			}
		})
		if isSync {
			if err := client.Flush(l.ctx); err != nil {
				return err
			}
		}
	}
	if err := client.Flush(context.WithoutCancel(l.ctx)); err != nil {
		return err
	}
	if err := failed.Load(); err != nil {
		l.printErrf("Error when sending message to topic %s with error: %v\n", r.topic, *err)
		if isSync {
			return errAlreadyReported
		}
	}
	return nil
}

func (r *lineMessageReader) parseRecord(text []byte) (*kgo.Record, error) {
	record := &kgo.Record{Topic: r.topic}
	headers, rest, err := r.splitField(r.headers, text, r.delimiter, "headers delimiter")
	if err != nil {
		return nil, err
	}
	if headers != nil && r.nilIfNullMarker(headers) != nil {
		record.Headers, err = r.parseHeaders(string(headers))
		if err != nil {
			return nil, err
		}
	}
	key, value, err := r.splitField(r.key, rest, r.keySeparator, "key separator")
	if err != nil {
		// Kafka's message quotes the entire line, including headers.
		return nil, fmt.Errorf("org.apache.kafka.common.KafkaException: No key separator found on line number %d: '%s'",
			r.lineNumber, text)
	}
	if key != nil {
		record.Key = r.nilIfNullMarker(key)
	}
	record.Value = r.nilIfNullMarker(value)
	return record, nil
}

// splitField splits text at the first separator. before is nil if parsing is disabled, or if the
// separator is missing and ignore.error is set.
func (r *lineMessageReader) splitField(
	enabled bool, text []byte, separator, name string,
) (before, after []byte, err error) {
	if !enabled {
		return nil, text, nil
	}
	before, after, found := bytes.Cut(text, []byte(separator))
	if found {
		return before[:len(before):len(before)], after, nil
	}
	if r.ignoreErrors {
		return nil, text, nil
	}
	return nil, nil, fmt.Errorf("org.apache.kafka.common.KafkaException: No %s found on line number %d: '%s'",
		name, r.lineNumber, text)
}

func (r *lineMessageReader) nilIfNullMarker(field []byte) []byte {
	if r.nullMarker != nil && string(field) == *r.nullMarker {
		return nil
	}
	return field
}

func (r *lineMessageReader) parseHeaders(text string) ([]kgo.RecordHeader, error) {
	var list []kgo.RecordHeader
	for pair := range strings.SplitSeq(text, r.separator) {
		name, value, found := strings.Cut(pair, r.headerSeparator)
		switch {
		case found:
			list = append(list, kgo.RecordHeader{Key: name, Value: r.nilIfNullMarker([]byte(value))})
		case r.ignoreErrors:
			list = append(list, kgo.RecordHeader{Key: pair})
		default:
			return nil, fmt.Errorf(
				"org.apache.kafka.common.KafkaException: No header key separator found in pair '%s' on line number %d",
				pair, r.lineNumber)
		}
	}
	return list, nil
}
