package cli

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/admin"
	"minikafka/internal/kclient/recordwriter"
	"minikafka/internal/lib/humanize"
)

// produceCmd holds the flags of the produce command.
type produceCmd struct {
	key, separator, compression string
	headers                     []string
	partition                   int32
	json, tombstone             bool
	keepPartitions              bool
	allowUncommitted            bool
	rate                        float64
	encoding                    recordEncoding

	partitioner    kgo.Partitioner
	partitionCount int32 // Of the topic.
	// retention is that of the topic, for the timestamps of --json.
	retention admin.Retention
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

After a failure or an interruption, the error says which records were stored, and how to resume. With --json, a
record that is older than the topic's retention requires --allow-data-loss.

With --schema, each value is JSON, which is validated and encoded with a schema from the schema registry.
With --proto, it is encoded as Protobuf without a schema ID, with a local .proto file or a subject.

Clients hash keys differently. To reach the partition that holds a key's records, as a tombstone must,
choose the --partitioner of the client that wrote them: murmur2 for Java and franz-go, crc32 for
librdkafka (kcat and Confluent's Python, Go and .NET clients), or fnv1a for sarama.`,
		Example: `echo hello | minikafka produce orders
minikafka produce orders hello
echo 42:tea | minikafka produce orders -K :
minikafka produce orders '{"id":1,"item":"tea"}' --schema orders-value
minikafka produce orders --key 42 --tombstone
minikafka produce orders --key 42 --tombstone --partitioner crc32
minikafka consume orders | minikafka produce copy --json
minikafka consume orders | minikafka produce copy --json --keep-partitions`,
	}
	f := cmd.Flags()
	f.StringVarP(&p.key, "key", "k", "", "key for every record")
	f.StringVarP(&p.separator, "key-separator", "K", "", "split each line into key and value at this separator")
	f.StringArrayVarP(&p.headers, "header", "H", nil, "header for every record, as name=value (repeatable)")
	f.Int32VarP(&p.partition, "partition", "p", -1, "target partition; -1 partitions by key")
	f.StringVarP(&p.compression, "compression", "z", "", "compression codec: none, gzip, snappy, lz4 or zstd")
	f.BoolVar(&p.json, "json", false,
		"parse each line as the JSON that consume prints, keeping its key, value, headers and timestamp")
	f.BoolVarP(&p.tombstone, "tombstone", "Z", false,
		"produce a null value for --key, or with --key-separator for each empty value")
	partitioner := f.String("partitioner", "murmur2",
		"hash that maps keys to partitions: murmur2 (java), crc32 (librdkafka) or fnv1a (sarama)")
	f.BoolVar(&p.keepPartitions, "keep-partitions", false,
		"with --json, produce each record to the partition in its line; the topic must exist")
	f.BoolVar(&p.allowUncommitted, "allow-uncommitted", false,
		"with --json, also produce records whose transaction is aborted, open or unknown")
	addRateFlag(f, &p.rate)
	p.encoding.register(addRegistryFlag(cmd).Flags())
	withGuards := addForceFlag(cmd, "produce to it", forceInternalUsage)
	return withCompletion(withSession(withGuard(cmd, admin.DataLoss), withGuards(func(s *session, args []string) error {
		hasRecordFlag := p.separator != "" || cmd.Flags().Changed("key") || len(p.headers) > 0
		if p.json && hasRecordFlag {
			return usageError("--json cannot be combined with --key, --key-separator or --header")
		}
		if p.separator != "" && p.key != "" {
			return usageError("--key cannot be combined with --key-separator")
		}
		if p.tombstone && p.separator == "" {
			if p.key == "" || len(args) > 1 {
				return usageError("--tombstone needs either --key and no value, or --key-separator")
			}
			args = append(args, "")
		}
		if err := cmp.Or(p.selectPartitioner(f, *partitioner), s.GuardRecords(s.ctx, args[0])); err != nil {
			return err
		}
		if err := p.encoding.load(s, f); err != nil {
			return err
		}
		return p.run(s, args[0], args[1:])
	})), (*session).topicNames)
}

// selectPartitioner sets p.partitioner from the flags that choose a record's partition.
func (p *produceCmd) selectPartitioner(f *pflag.FlagSet, name string) (err error) {
	isManual := p.partition >= 0 || p.keepPartitions
	needsJSON := p.keepPartitions || p.allowUncommitted
	switch {
	case needsJSON && !p.json:
		return usageError("--keep-partitions and --allow-uncommitted require --json")
	case isManual && f.Changed("partitioner"), p.partition >= 0 && p.keepPartitions:
		return usageError("specify only one of --partition, --partitioner and --keep-partitions")
	case isManual:
		p.partitioner = kgo.ManualPartitioner()
	default:
		p.isDefaultPartitioner = !f.Changed("partitioner")
		p.partitioner, err = newPartitioner(name)
	}
	return err
}

func (p *produceCmd) run(s *session, topic string, values []string) error {
	s.reportOutages.Store(true)
	missing, err := p.loadTopic(s, topic)
	if err != nil {
		return err
	}
	interrupt, stop := s.interruptible()
	defer stop()
	config := deliveryConfig{
		topic: topic, compression: p.compression, partitioner: p.partitioner, keepsTimestamps: p.json, rate: p.rate,
	}
	if p.partition >= 0 {
		config.onlyPartition = &p.partition
	}
	if missing {
		notify := sync.OnceFunc(func() { s.printAsyncNotice("created topic %s with the broker's default settings", topic) })
		config.onStored = func(int, *kgo.Record) { notify() }
	}
	d, err := s.startDelivery(interrupt, config)
	if err != nil {
		return err
	}

	check := p.newChecker(s, topic)
	send := func(line []byte) error {
		r, err := p.parseRecord(line)
		if err == nil {
			err = cmp.Or(p.checkRetention(s, r), check(r))
		}
		if err != nil {
			return fmt.Errorf("record %d: %w", d.Sent()+1, err)
		}
		return d.send(r)
	}
	if len(values) == 0 {
		err = forEachInputLine(interrupt, d.Sending(), s, send)
	}
	for i := 0; i < len(values) && err == nil; i++ {
		err = send([]byte(values[i]))
	}
	// The records before an input error or a signal are still delivered, so that they leave no gap.
	if err = cmp.Or(d.finish(), err); err != nil {
		return p.reportFailure(d, err, len(values))
	}
	s.printHint("%s written to %s", humanize.Count(d.Sent(), "record"), topic)
	// A tombstone in another partition than its key deletes nothing, and nothing else reports that.
	if p.tombstone && p.isDefaultPartitioner && p.partitionCount > 1 && d.Sent() > 0 {
		s.printNotice("note: used Java's partitioner, murmur2; if kcat or another librdkafka client wrote the key, " +
			"repeat with --partitioner crc32")
	}
	return nil
}

// reportFailure returns err with its remedy, and with what was stored. arguments is 0 if the records were lines.
func (p *produceCmd) reportFailure(d *delivery, err error, arguments int) error {
	err = d.explain(err)
	if arguments == 1 && len(d.Ledger().Ranges(recordwriter.Unknown)) == 0 {
		return err
	}
	return d.session.withOutcome(err, describeLedger(d.Ledger(), d.topic, arguments == 0))
}

// checkRetention refuses a record that the topic would delete at its next retention check. It cannot ask, because
// standard input has the records.
func (p *produceCmd) checkRetention(s *session, r *kgo.Record) error {
	if r.Timestamp.IsZero() { // The client sets the current time.
		return nil
	}
	if err := p.retention.ExpiryEffects(r.Timestamp, time.Now()).Check(s.consent()); err != nil {
		return exitErrorf(exitFailure, "%w\nTo keep it, set a longer retention.ms with minikafka topic create or "+
			"topic alter, or remove its timestamp", err)
	}
	return nil
}

// newChecker returns a function that refuses a record that would go to another partition than its key's earlier
// ones. It also warns once before a record without a schema ID goes to a topic that has a subject.
func (p *produceCmd) newChecker(s *session, topic string) func(*kgo.Record) error {
	const maxCheckedKeys = 100 // The hashes agree on a key in at most half of the cases.
	keysToCheck := 0
	if p.isDefaultPartitioner && p.partitionCount > 1 {
		keysToCheck = maxCheckedKeys
	}
	sample := sync.OnceValue(func() *admin.Sample { return s.SampleRecords(s.ctx, topic) })
	checksSchema := p.encoding.value.encodeJSON == nil && p.partitionCount > 0
	return func(r *kgo.Record) error {
		if keysToCheck > 0 && len(r.Key) > 0 {
			keysToCheck--
			if mismatch := sample().CheckKey(r.Key); mismatch != "" {
				return exitErrorf(exitFailure, "%s\nTo keep each key in one partition, use --partitioner crc32; "+
					"otherwise, --partitioner murmur2", mismatch)
			}
		}
		if checksSchema && admin.LacksSchemaID(r) {
			checksSchema = false
			if subject := s.optionalRegistry().FindValueSubject(s.ctx, topic); subject != "" {
				s.printAsyncNotice("warning: the value has no schema ID, but the subject %s exists; "+
					"to encode it for the topic's deserializers, use --schema %s",
					humanize.Name(subject), humanize.Arg(subject, "SUBJECT"))
			}
		}
		return nil
	}
}

// loadTopic reads what p needs to know of the topic, and reports whether it is missing.
func (p *produceCmd) loadTopic(s *session, topic string) (missing bool, err error) {
	ctx, cancel := context.WithTimeout(s.ctx, retryTimeout)
	defer cancel()
	t, err := s.FindTopic(ctx, topic) // Producing reports any other error.
	if err == nil && int(p.partition) >= len(t.Partitions) {
		return false, errNoPartition(t, p.partition)
	}
	s.requireAccess("topic", "write", topic)
	missing = admin.IsNotFound(err)
	if missing {
		s.requireAccess("topic", "create", topic)
	}
	if p.keepPartitions && err != nil { // An auto-created topic may have too few partitions.
		return false, fmt.Errorf("--keep-partitions needs a topic with the partitions of the source: %w", err)
	}
	p.partitionCount = int32(len(t.Partitions))
	if p.json {
		p.retention = s.RetentionOf(ctx, topic)
	}
	return missing, nil
}

func (p *produceCmd) parseRecord(line []byte) (*kgo.Record, error) {
	r := &kgo.Record{Value: line}
	if p.json {
		var err error
		r, err = parseJSONRecord(line, p.allowUncommitted)
		if err != nil {
			return nil, err
		}
	}
	if p.separator != "" {
		key, value, found := bytes.Cut(line, []byte(p.separator))
		if !found {
			return nil, fmt.Errorf("line %.60q is missing the key separator %q", line, p.separator)
		}
		r.Key, r.Value = key[:len(key):len(key)], value
	} else if p.key != "" {
		r.Key = []byte(p.key)
	}
	if p.tombstone && len(r.Value) == 0 {
		r.Value = nil
	}
	for _, h := range p.headers {
		name, value, found := strings.Cut(h, "=")
		if !found {
			return nil, fmt.Errorf("invalid --header %s: must be name=value", h)
		}
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: name, Value: []byte(value)})
	}
	return r, cmp.Or(p.encoding.encode(r), p.setPartition(r))
}

// setPartition validates the partition that r has from its JSON line, or replaces it with --partition.
func (p *produceCmd) setPartition(r *kgo.Record) error {
	switch {
	case !p.keepPartitions:
		r.Partition = max(p.partition, 0)
	case r.Partition < 0:
		return errors.New(`--keep-partitions needs a "partition" field that is not negative`)
	case r.Partition >= p.partitionCount:
		return fmt.Errorf("it belongs to partition %d, but the topic has %s; add more with minikafka topic alter -p",
			r.Partition, humanize.Count(p.partitionCount, "partition"))
	}
	return nil
}
