package kafkatools

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kgo"
)

// ConsoleProducer is kafka-console-producer.
func ConsoleProducer() *cobra.Command {
	return command("console-producer", "This tool helps to read data from standard input and publish it to Kafka.", func(f *pflag.FlagSet) {
		connection(f)
		f.String("topic", "", "the topic")
		f.Bool("sync", false, "send a record when the one before it is acknowledged")
		optional(f, "compression-codec", "none, gzip, snappy, lz4 or zstd; gzip when there is no value")
		f.Int("batch-size", 16384, "bytes of a batch (batch.size)")
		f.Int("max-partition-memory-bytes", 16384, "the old name of --batch-size")
		f.Int("message-send-max-retries", 3, "how often a batch is sent again (retries)")
		f.Int("retry-backoff-ms", 100, "wait before it is sent again (retry.backoff.ms)")
		f.Int("timeout", 1000, "milliseconds that a record waits for others (linger.ms)")
		f.String("request-required-acks", "-1", "-1 or all, 1, 0 (acks)")
		f.Int("request-timeout-ms", 1500, "how long a broker may take (request.timeout.ms)")
		f.Int("metadata-expiry-ms", 300000, "how old metadata may be (metadata.max.age.ms)")
		f.Int("max-block-ms", 60000, "how long to wait for metadata (max.block.ms)")
		f.Int("max-memory-bytes", 32<<20, "bytes that wait to be sent (buffer.memory)")
		f.Int("socket-buffer-size", 102400, "has no effect here")
		f.String("line-reader", lineReader, "only this one is there")
		f.StringArray("reader-property", nil, "how lines are read: parse.key=true, key.separator=:, parse.headers=true, headers.delimiter, "+
			"headers.separator, headers.key.separator, ignore.error=true, null.marker")
		f.StringArray("property", nil, "the old name of --reader-property")
		f.String("reader-config", "", "a file with reader properties")
		f.StringArray("command-property", nil, "name=value of the producer's configuration")
		f.StringArray("producer-property", nil, "the old name of --command-property")
		f.String("producer.config", "", "the old name of --command-config")
	}, consoleProduce)
}

const lineReader = "org.apache.kafka.tools.LineMessageReader"

func consoleProduce(l *line) error {
	if err := l.need("topic"); err != nil {
		return err
	}
	for _, names := range [][2]string{{"command-config", "producer.config"}, {"command-property", "producer-property"}, {"reader-property", "property"}} {
		if l.count(names[:]...) == 2 {
			return l.usage("Options --%s and --%s cannot be specified together.", names[0], names[1])
		}
	}
	for _, names := range [][2]string{{"producer-property", "command-property"}, {"producer.config", "command-config"}, {"property", "reader-property"}} {
		if l.has(names[0]) {
			l.printf("Warning: --%s is deprecated and will be removed in a future version. Use --%s instead.\n", names[0], names[1])
		}
	}
	if l.has("max-partition-memory-bytes") {
		l.printf("Warning: --max-partition-memory-bytes is deprecated and will be removed in Apache Kafka 5.0. Use --batch-size instead.\n")
	}
	if err := l.checkServers(); err != nil {
		return err
	}
	if class := l.value("line-reader"); class != lineReader {
		return fmt.Errorf("java.lang.ClassNotFoundException: %s\n--line-reader: this tool has no Java; %s is built in", class, lineReader)
	}
	reader, err := newLineReader(l)
	if err != nil {
		return err
	}
	client, err := l.producer()
	if err != nil {
		return err
	}
	defer client.Close()
	return reader.produce(l, client)
}

// producer is a client with the configuration that the options and properties say. Options win where they are given.
func (l *line) producer() (*kgo.Client, error) {
	props, err := ReadProperties(l.value("command-config") + l.value("producer.config"))
	if err != nil {
		return nil, err
	}
	props.set(append(l.values("command-property"), l.values("producer-property")...))
	if err := props.ResolveReferences(); err != nil {
		return nil, err
	}
	props["bootstrap.servers"] = l.value("bootstrap-server")
	for option, name := range map[string]string{
		"timeout": "linger.ms", "request-required-acks": "acks", "message-send-max-retries": "retries", "retry-backoff-ms": "retry.backoff.ms",
		"batch-size": "batch.size", "max-block-ms": "max.block.ms", "request-timeout-ms": "request.timeout.ms", "max-memory-bytes": "buffer.memory",
	} {
		if _, set := props[name]; l.has(option) || !set {
			props[name] = l.value(option)
		}
	}
	if l.has("max-partition-memory-bytes") {
		props["batch.size"] = l.value("max-partition-memory-bytes")
	}
	props["compression.type"] = "none"
	if l.has("compression-codec") {
		props["compression.type"] = l.value("compression-codec")
	}
	if props["client.id"] == "" {
		props["client.id"] = "console-producer"
	}
	opts, err := props.Producer()
	if err != nil {
		return nil, err
	}
	return props.Client(opts...)
}

// Producer are the options of franz-go that a Java producer's properties ask for.
func (p Properties) Producer() ([]kgo.Opt, error) {
	opts := []kgo.Opt{
		kgo.AllowAutoTopicCreation(), kgo.ProducerLinger(p.Millis("linger.ms", 0)),
		kgo.ProduceRequestTimeout(p.Millis("request.timeout.ms", 30*time.Second)),
		kgo.RecordDeliveryTimeout(max(time.Second, p.Millis("delivery.timeout.ms", p.Millis("max.block.ms", time.Minute)))),
	}
	switch p["acks"] {
	case "0":
		opts = append(opts, kgo.RequiredAcks(kgo.NoAck()), kgo.DisableIdempotentWrite())
	case "1":
		opts = append(opts, kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
	case "", "-1", "all":
	default:
		return nil, fmt.Errorf("org.apache.kafka.common.config.ConfigException: Invalid value %s for configuration acks: String must be one of: all, -1, 0, 1", p["acks"])
	}
	codec, ok := map[string]kgo.CompressionCodec{
		"": kgo.GzipCompression(), "none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(),
		"lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
	}[p["compression.type"]]
	if !ok {
		return nil, fmt.Errorf("org.apache.kafka.common.config.ConfigException: Invalid value %s for configuration compression.type: String must be one of: none, gzip, snappy, lz4, zstd", p["compression.type"])
	}
	opts = append(opts, kgo.ProducerBatchCompression(codec))
	if size, err := strconv.ParseInt(p["max.request.size"], 10, 32); err == nil {
		opts = append(opts, kgo.ProducerBatchMaxBytes(int32(size)))
	}
	return opts, nil
}

// recordReader makes records of lines, as Kafka's LineMessageReader does.
type recordReader struct {
	topic                                               string
	key, headers, ignore                                bool
	keySeparator, delimiter, separator, headerSeparator string
	null                                                *string // what stands for null, if anything
	number                                              int     // of the line, from 1
}

func newLineReader(l *line) (*recordReader, error) {
	props, err := ReadProperties(l.value("reader-config"))
	if err != nil {
		return nil, err
	}
	props.set(append(l.values("reader-property"), l.values("property")...))
	is := func(name string) bool { return strings.EqualFold(strings.TrimSpace(props[name]), "true") }
	text := func(name, otherwise string) string {
		if value, ok := props[name]; ok {
			return value
		}
		return otherwise
	}
	r := &recordReader{
		topic: l.value("topic"), key: is("parse.key"), headers: is("parse.headers"), ignore: is("ignore.error"),
		keySeparator: text("key.separator", "\t"), delimiter: text("headers.delimiter", "\t"),
		separator: text("headers.separator", ","), headerSeparator: text("headers.key.separator", ":"),
	}
	if null, ok := props["null.marker"]; ok {
		r.null = &null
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

// produce sends every line. A record that cannot be sent is reported, and the next one goes on, as with Kafka.
func (r *recordReader) produce(l *line, client *kgo.Client) error {
	prompt := false
	if file, ok := l.in.(*os.File); ok {
		info, err := file.Stat()
		prompt = err == nil && info.Mode()&os.ModeCharDevice != 0
	}
	in := bufio.NewReaderSize(l.in, 64<<10)
	var failed atomic.Pointer[error]
	for {
		if prompt {
			l.printf(">")
			_ = l.out.Flush()
		}
		text, err := in.ReadBytes('\n')
		if len(text) == 0 && err != nil {
			if !errors.Is(err, io.EOF) {
				return err
			}
			break
		}
		r.number++
		record, err := r.record(bytes.TrimSuffix(bytes.TrimSuffix(text, []byte("\n")), []byte("\r")))
		if err != nil {
			return errors.Join(err, client.Flush(l.ctx))
		}
		client.Produce(l.ctx, record, func(_ *kgo.Record, err error) {
			if err != nil {
				failed.CompareAndSwap(nil, &err)
			}
		})
		if l.has("sync") {
			if err := client.Flush(l.ctx); err != nil {
				return err
			}
		}
	}
	if err := client.Flush(context.WithoutCancel(l.ctx)); err != nil {
		return err
	}
	if err := failed.Load(); err != nil {
		l.complain("Error when sending message to topic %s with error: %v\n", r.topic, *err)
		if l.has("sync") {
			return errSaid
		}
	}
	return nil
}

func (r *recordReader) record(text []byte) (*kgo.Record, error) {
	record := &kgo.Record{Topic: r.topic}
	headers, rest, err := r.cut(r.headers, text, r.delimiter, "headers delimiter")
	if err != nil {
		return nil, err
	}
	if headers != nil && r.orNull(headers) != nil {
		if record.Headers, err = r.split(string(headers)); err != nil {
			return nil, err
		}
	}
	key, value, err := r.cut(r.key, rest, r.keySeparator, "key separator")
	if err != nil {
		// Kafka names the whole line.
		return nil, fmt.Errorf("org.apache.kafka.common.KafkaException: No key separator found on line number %d: '%s'", r.number, text)
	}
	if key != nil {
		record.Key = r.orNull(key)
	}
	record.Value = r.orNull(value)
	return record, nil
}

// cut parts text at a separator. before is nil when there is nothing to part.
func (r *recordReader) cut(enabled bool, text []byte, separator, name string) (before, after []byte, err error) {
	if !enabled {
		return nil, text, nil
	}
	before, after, found := bytes.Cut(text, []byte(separator))
	if found {
		return before[:len(before):len(before)], after, nil
	}
	if r.ignore {
		return nil, text, nil
	}
	return nil, nil, fmt.Errorf("org.apache.kafka.common.KafkaException: No %s found on line number %d: '%s'", name, r.number, text)
}

func (r *recordReader) orNull(field []byte) []byte {
	if r.null != nil && string(field) == *r.null {
		return nil
	}
	return field
}

func (r *recordReader) split(text string) ([]kgo.RecordHeader, error) {
	var list []kgo.RecordHeader
	for pair := range strings.SplitSeq(text, r.separator) {
		name, value, found := strings.Cut(pair, r.headerSeparator)
		switch {
		case found:
			list = append(list, kgo.RecordHeader{Key: name, Value: r.orNull([]byte(value))})
		case r.ignore:
			list = append(list, kgo.RecordHeader{Key: pair})
		default:
			return nil, fmt.Errorf("org.apache.kafka.common.KafkaException: No header key separator found in pair '%s' on line number %d", pair, r.number)
		}
	}
	return list, nil
}
