package dumplog

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

// waitTimeout is long enough for a loaded host.
const waitTimeout = 2 * time.Minute

// knownDifferences lists the lines that DumpLogSegments prints and dump-log does not.
var knownDifferences = []struct {
	line   *regexp.Regexp
	reason string
}{
	{
		regexp.MustCompile(`^Ignoring unknown file `),
		"DumpLogSegments does not read checkpoints and partition.metadata; dump-log does",
	},
	{
		regexp.MustCompile(`^  -1 is followed by \d+$`),
		"DumpLogSegments reports an offset gap at the start of every segment after the first",
	},
}

// cleanerProperties make compaction and retention run frequently.
var cleanerProperties = []string{
	"log.cleaner.backoff.ms=100", "log.cleaner.min.cleanable.ratio=0.01", "log.segment.bytes=1048576",
	"log.index.interval.bytes=1024",
	"log.retention.check.interval.ms=500", "log.initial.task.delay.ms=500", "group.initial.rebalance.delay.ms=0",
	"offsets.topic.num.partitions=2", "transaction.state.log.num.partitions=2",
}

var codecs = []kgo.CompressionCodec{
	kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression(),
}

func newClient(t *testing.T, addr string, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	cl, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(addr), kgo.RecordPartitioner(kgo.ManualPartitioner()),
	}, opts...)...)
	require.NoError(t, err)
	t.Cleanup(cl.Close)
	return cl
}

func createTopic(ctx context.Context, t *testing.T, addr, topic string, configs map[string]string) {
	t.Helper()
	set := map[string]*string{}
	for k, v := range configs {
		set[k] = &v
	}
	resp, err := kadm.NewClient(newClient(t, addr)).CreateTopic(ctx, 1, 1, set, topic)
	require.NoError(t, err)
	require.NoError(t, resp.Err, resp.ErrMessage)
}

// produceKeyedRecords produces records over a small key space with every codec; one in five is a
// tombstone. It then produces enough unique keys to roll the segment. It returns the latest value
// of each key and the record count.
func produceKeyedRecords(ctx context.Context, t *testing.T, addr, topic string) (last map[string]string, count int) {
	t.Helper()
	r := rand.New(rand.NewPCG(1, 2))
	last = map[string]string{}
	for _, codec := range codecs {
		cl := newClient(t, addr, kgo.ProducerBatchCompression(codec), kgo.ProducerBatchMaxBytes(60_000))
		var records []*kgo.Record
		for i := range 4000 {
			rec := &kgo.Record{
				Topic: topic,
				Key:   fmt.Appendf(nil, "key %d", r.IntN(700)),
				Value: fmt.Appendf(nil, "value %d %x", i, r.Uint64()),
			}
			if r.IntN(5) == 0 {
				rec.Value = nil
				delete(last, string(rec.Key))
			} else {
				last[string(rec.Key)] = string(rec.Value)
			}
			if r.IntN(3) == 0 {
				rec.Headers = []kgo.RecordHeader{{Key: "first", Value: []byte("1")}, {Key: "null"}}
			}
			records = append(records, rec)
		}
		require.NoError(t, cl.ProduceSync(ctx, records...).FirstErr())
		count += len(records)
	}
	cl := newClient(t, addr, kgo.ProducerBatchCompression(kgo.NoCompression()))
	noise := make([]byte, 1000)
	for i := range noise {
		noise[i] = byte(r.IntN(256))
	}
	for i := range 1300 {
		key := fmt.Sprintf("noise %d", i)
		last[key] = string(noise)
		require.NoError(t, cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Key: []byte(key), Value: noise}).FirstErr())
		count++
	}
	return last, count
}

// readAll consumes partition 0 up to its current end offset and returns the latest value of each
// key and the record count.
func readAll(ctx context.Context, t *testing.T, addr, topic string) (last map[string]string, count int) {
	t.Helper()
	ends, err := kadm.NewClient(newClient(t, addr)).ListEndOffsets(ctx, topic)
	require.NoError(t, err)
	end, ok := ends.Lookup(topic, 0)
	require.True(t, ok)
	cl := newClient(t, addr, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {
		0: kgo.NewOffset().AtStart(),
	}}))
	last = map[string]string{}
	for nextOffset := int64(0); nextOffset < end.Offset; {
		fetches := cl.PollFetches(ctx)
		require.NoError(t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) {
			require.GreaterOrEqual(t, r.Offset, nextOffset)
			nextOffset = r.Offset + 1
			count++
			if r.Value == nil {
				delete(last, string(r.Key))
			} else {
				last[string(r.Key)] = string(r.Value)
			}
		})
	}
	return last, count
}

// produceTransactions commits one transaction and aborts another with each codec.
func produceTransactions(ctx context.Context, t *testing.T, addr, topic string) {
	t.Helper()
	for i, codec := range codecs {
		cl := newClient(
			t, addr, kgo.TransactionalID("dumplog"), kgo.TransactionTimeout(time.Minute),
			kgo.ProducerBatchCompression(codec),
		)
		for _, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort} {
			require.NoError(t, cl.BeginTransaction())
			for j := range 5 {
				rec := &kgo.Record{
					Topic: topic,
					Key:   fmt.Appendf(nil, "key %d", j),
					Value: fmt.Appendf(nil, "txn %d", i),
				}
				require.NoError(t, cl.ProduceSync(ctx, rec).FirstErr())
			}
			require.NoError(t, cl.EndTransaction(ctx, end))
		}
		cl.Close()
	}
}

// commitTransactionalOffsets runs a consume-transform-produce loop, so that group offsets are
// written in both committed and aborted transactions.
func commitTransactionalOffsets(ctx context.Context, t *testing.T, addr, from, to string) {
	t.Helper()
	session, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(addr), kgo.TransactionalID("once"),
		kgo.TransactionTimeout(time.Minute),
		kgo.ConsumerGroup("once"), kgo.ConsumeTopics(from), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchMaxBytes(50_000))
	require.NoError(t, err)
	defer session.Close()
	for i := range 6 {
		fetches := session.PollRecords(ctx, 50)
		require.NoError(t, fetches.Err())
		require.NoError(t, session.Begin())
		require.NoError(t,
			session.ProduceSync(ctx, &kgo.Record{Topic: to, Key: fmt.Appendf(nil, "read %d", fetches.NumRecords())}).
				FirstErr())
		commit := kgo.TransactionEndTry(i%3 != 1)
		committed, err := session.End(ctx, commit)
		require.NoError(t, err)
		require.Equal(t, bool(commit), committed)
	}
}

// leaveTransactionOpen starts a transaction with a record and an offset commit and never ends it.
func leaveTransactionOpen(ctx context.Context, t *testing.T, addr, topic string) {
	t.Helper()
	cl := newClient(t, addr, kgo.TransactionalID("open"), kgo.TransactionTimeout(10*time.Minute))
	require.NoError(t, cl.BeginTransaction())
	require.NoError(t, cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte("open")}).FirstErr())
	id, epoch, err := cl.ProducerID(ctx)
	require.NoError(t, err)
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.TransactionalID, req.Group, req.ProducerID, req.ProducerEpoch, req.Generation = "open", "stays", id, epoch, -1
	topics, err := kadm.NewClient(cl).ListTopics(ctx, topic)
	require.NoError(t, err)
	rt := kmsg.NewTxnOffsetCommitRequestTopic()
	rt.Topic, rt.TopicID = topic, topics[topic].ID
	rp := kmsg.NewTxnOffsetCommitRequestTopicPartition()
	rp.Offset = 1
	rt.Partitions = append(rt.Partitions, rp)
	req.Topics = append(req.Topics, rt)
	resp, err := req.RequestWith(ctx, cl)
	require.NoError(t, err)
	require.Zero(t, resp.Topics[0].Partitions[0].ErrorCode)
}

// triggerRetention produces more than retention.bytes and waits for the log start offset to
// advance.
func triggerRetention(ctx context.Context, t *testing.T, addr string) {
	t.Helper()
	createTopic(ctx, t, addr, "short", map[string]string{"retention.bytes": "1000000", "file.delete.delay.ms": "0"})
	for range 2 {
		_, _ = produceKeyedRecords(ctx, t, addr, "short")
	}
	adm := kadm.NewClient(newClient(t, addr))
	require.Eventually(t, func() bool {
		starts, err := adm.ListStartOffsets(ctx, "short")
		o, _ := starts.Lookup("short", 0)
		return err == nil && o.Offset > 0
	}, waitTimeout, 100*time.Millisecond, "retention did not delete a segment")
}

// consumeAsGroup commits offsets in two consumer groups and then deletes one of the groups.
func consumeAsGroup(ctx context.Context, t *testing.T, addr, topic string) {
	t.Helper()
	for _, group := range []string{"stays", "goes"} {
		cl := newClient(
			t, addr, kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic),
			kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		)
		// Polls also return errors while the coordinator loads.
		for cl.PollRecords(ctx, 100).NumRecords() == 0 {
			require.NoError(t, ctx.Err(), "group %s consumed no records", group)
		}
		require.NoError(t, cl.CommitUncommittedOffsets(ctx))
		cl.Close()
	}
	_, err := kadm.NewClient(newClient(t, addr)).DeleteGroup(ctx, "goes")
	require.NoError(t, err)
}

func runWorkload(t *testing.T, addr, dataDir string) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	createTopic(ctx, t, addr, "plain", map[string]string{"message.timestamp.type": "LogAppendTime"})
	_, _ = produceKeyedRecords(ctx, t, addr, "plain")
	createTopic(ctx, t, addr, "txn", nil)
	produceTransactions(ctx, t, addr, "txn")
	commitTransactionalOffsets(ctx, t, addr, "plain", "txn")
	triggerRetention(ctx, t, addr)
	createTopic(ctx, t, addr, "compacted", map[string]string{
		"cleanup.policy": "compact", "delete.retention.ms": "500", "file.delete.delay.ms": "100", "min.cleanable.dirty.ratio": "0.01",
	})
	produceTransactions(ctx, t, addr, "compacted")
	want, written := produceKeyedRecords(ctx, t, addr, "compacted")
	consumeAsGroup(ctx, t, addr, "plain")
	leaveTransactionOpen(ctx, t, addr, "txn")
	var found map[string]string
	count := written
	require.Eventually(t, func() bool {
		found, count = readAll(ctx, t, addr, "compacted")
		return count < written/4
	}, waitTimeout, 200*time.Millisecond, "compaction did not run")
	require.Equal(t, want, found)
	t.Logf("%d records produced, %d remain after compaction, %d keys", written, count, len(want))
	// Compact again after the delete horizon, which removes tombstones and transaction markers.
	time.Sleep(700 * time.Millisecond)
	want, written = produceKeyedRecords(ctx, t, addr, "compacted")
	require.Eventually(t, func() bool {
		found, count = readAll(ctx, t, addr, "compacted")
		return count < written/4
	}, waitTimeout, 200*time.Millisecond)
	require.Equal(t, want, found)
	checkpoint, err := os.ReadFile(filepath.Join(dataDir, "cleaner-offset-checkpoint"))
	require.NoError(t, err)
	require.Contains(t, string(checkpoint), "compacted 0 ")
}

// runCommand runs a command and returns its stdout, stderr and exit code.
func runCommand(t *testing.T, name string, args ...string) (out, errOut string, code int) {
	t.Helper()
	cmd := exec.Command(name, args...)
	var o, e bytes.Buffer
	cmd.Stdout, cmd.Stderr = &o, &e
	_ = cmd.Run() // The exit code reports failure.
	return o.String(), e.String(), cmd.ProcessState.ExitCode()
}

func runDumpLogSegments(t *testing.T, args ...string) (out, errOut string) {
	t.Helper()
	out, errOut, code := runCommand(
		t, "../../apache-kafka", append([]string{"tool", "org.apache.kafka.tools.DumpLogSegments"}, args...)...,
	)
	require.Zero(t, code, errOut)
	return out, errOut
}

// logOrigin identifies the broker that wrote the files. DumpLogSegments must report no problems in
// Mini Kafka's files, except for a partial last batch after a kill. It does report problems in
// Kafka's own compacted segments, whose time indexes have entries for batches that the cleaner
// emptied.
type logOrigin int

const (
	originKafka logOrigin = iota
	originMiniKafka
	originKilledMiniKafka
)

// dumpComparer compares the output of dump-log with that of DumpLogSegments.
type dumpComparer struct {
	binary string
	origin logOrigin
}

// compare runs both tools with the same files and flags and requires equal output.
func (c dumpComparer) compare(t *testing.T, files []string, flags ...string) {
	t.Helper()
	require.NotEmpty(t, files)
	args := append([]string{"--files", strings.Join(files, ",")}, flags...)
	kafkaOut, kafkaErr := runDumpLogSegments(t, args...)
	miniOut, miniErr, code := runCommand(t, c.binary, append([]string{"dump-log", "--show-secrets"}, args...)...)
	require.Zero(t, code, "dump-log %s: %s", strings.Join(args, " "), miniErr)
	require.Equal(t, normalizeLines(kafkaOut), normalizeLines(miniOut), strings.Join(args, " "))
	require.Equal(t, countFindings(kafkaErr), countFindings(miniErr), strings.Join(args, " "))
	if c.origin == originKafka {
		return
	}
	require.NotContains(t, kafkaErr, "Mismatch")
	require.NotContains(t, kafkaErr, "mismatch")
	require.NotContains(t, kafkaErr, "out of order")
	require.NotContains(t, kafkaErr, "not found")
	if c.origin == originMiniKafka {
		require.NotContains(t, kafkaOut, "invalid bytes")
	}
	require.NotContains(t, kafkaOut, "isvalid: false")
}

// normalizeLines splits text into lines, drops knownDifferences and replaces non-ASCII text with
// "?", as Java does.
func normalizeLines(text string) (normalized []string) {
	for line := range strings.Lines(text) {
		line = nonASCII.ReplaceAllString(strings.TrimSuffix(line, "\n"), "?")
		skip := false
		for _, d := range knownDifferences {
			skip = skip || d.line.MatchString(line)
		}
		if !skip {
			normalized = append(normalized, line)
		}
	}
	return normalized
}

var nonASCII = regexp.MustCompile(`[^\x20-\x7e\t]+`)

// countFindings counts the indented stderr lines, keyed by heading and line, because
// DumpLogSegments prints them in no fixed order.
func countFindings(text string) map[string]int {
	count, heading := map[string]int{}, ""
	for _, line := range normalizeLines(text) {
		if strings.HasPrefix(line, "  ") {
			count[heading+line]++
		} else {
			heading = line
		}
	}
	return count
}

func glob(t *testing.T, dir string, patterns ...string) (files []string) {
	t.Helper()
	for _, p := range patterns {
		found, err := filepath.Glob(filepath.Join(dir, p))
		require.NoError(t, err)
		files = append(files, found...)
	}
	return files
}

func compareAll(t *testing.T, dataDir string, w logOrigin) {
	binary, err := brokerproc.Binary()
	require.NoError(t, err)
	c := dumpComparer{binary, w}
	partitions := glob(t, dataDir, "plain-0", "txn-0", "short-0", "compacted-0", "__transaction_state-*")
	var logs, indexes, rest []string
	for _, p := range partitions {
		logs = append(logs, glob(t, p, "*.log")...)
		indexes = append(indexes, glob(t, p, "*.index", "*.timeindex")...)
		rest = append(rest, glob(t, p, "*.snapshot", "*.txnindex")...)
	}
	if w == originKilledMiniKafka { // The kill may come between creating and writing a producer snapshot.
		rest = slices.DeleteFunc(rest, func(path string) bool {
			info, err := os.Stat(path)
			return err == nil && info.Size() == 0 && filepath.Ext(path) == ".snapshot"
		})
	}
	c.compare(t, logs)
	c.compare(t, logs, "--deep-iteration")
	c.compare(t, logs, "--deep-iteration", "--max-bytes", "100000")
	c.compare(t, glob(t, dataDir, "plain-0/*.log"), "--print-data-log")
	c.compare(t, glob(t, dataDir, "compacted-0/*.log"), "--print-data-log", "--skip-record-metadata")
	c.compare(t, indexes)
	c.compare(t, indexes, "--verify-index-only")
	c.compare(t, indexes, "--index-sanity-check")
	c.compare(t, rest)
	meta := filepath.Join(dataDir, "__cluster_metadata-0")
	c.compare(t, glob(t, meta, "*.log", "*.checkpoint", "*.index", "*.timeindex"), "--cluster-metadata-decoder")
	c.compare(t, glob(t, dataDir, "__consumer_offsets-*/*.log"), "--offsets-decoder")
	c.compare(t, glob(t, dataDir, "__transaction_state-*/*.log"), "--transaction-log-decoder")
	epochs := "compacted-0/leader-epoch-checkpoint"
	if w == originKilledMiniKafka {
		epochs = "*/leader-epoch-checkpoint" // Only the logs that were flushed have the file.
	}
	// Only dump-log supports checkpoint and partition.metadata files.
	metadataFiles := append(glob(t, dataDir, "*-checkpoint"),
		glob(t, dataDir, epochs, "compacted-0/partition.metadata")...)
	out, errOut, code := runCommand(t, c.binary, "dump-log", "--files", strings.Join(metadataFiles, ","))
	require.Zero(t, code, errOut)
	require.Regexp(t, `topic: compacted partition: 0 offset: \d+\n`, out)
	require.Regexp(t, `epoch: \d+ startOffset: 0\n`, out)
	require.Regexp(t, `topicId: [A-Za-z0-9_-]{22}\n`, out)
}

func TestDumpLogMatchesKafkaOnKafkaSegments(t *testing.T) {
	prereq.Need(t, prereq.Kafka)
	b := brokerproc.StartCluster(t, brokerproc.SingleController(brokerproc.ApacheKafka, 1, cleanerProperties...)).
		Nodes[0]
	data := filepath.Join(b.Dir, "data")
	runWorkload(t, b.Addr, data)
	require.NoError(t, b.Stop())
	compareAll(t, data, originKafka)
}

// This test runs Apache Kafka's LogCompactionTester against Mini Kafka.
func TestLogCompactionTesterFindsNoMismatch(t *testing.T) {
	prereq.Need(t, prereq.Kafka)
	b := brokerproc.Start(t, cleanerProperties...)
	out, errOut, code := runCommand(t, "../../apache-kafka", "tool", "org.apache.kafka.tools.LogCompactionTester",
		"--bootstrap-server", b.Addr,
		"--messages", "300000", "--topics", "1", "--duplicates", "5", "--percent-deletes", "10", "--sleep", "15")
	require.Zero(t, code, out+errOut)
	require.Regexp(t, `Validated \d+ values, 0 mismatches`, out)
	reduction := regexp.MustCompile(`\(([\d.]+)% reduction\)`).FindStringSubmatch(out)
	require.NotNil(t, reduction, out)
	percent, err := strconv.ParseFloat(reduction[1], 64)
	require.NoError(t, err)
	require.Greater(t, percent, 50.0, "compaction did not run: %s", out)
	t.Logf("%s", reduction[0])
}

func TestDumpLogSegmentsAcceptsMiniKafkaSegments(t *testing.T) {
	prereq.Need(t, prereq.Kafka)
	b := brokerproc.Start(t, cleanerProperties...)
	data := filepath.Join(b.Dir, "data")
	runWorkload(t, b.Addr, data)
	require.NoError(t, b.Stop())
	compareAll(t, data, originMiniKafka)
}
