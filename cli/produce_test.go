package cli

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/testutil/testcluster"
	"minikafka/records/recordwriter"
)

func TestCopyDoesNotCommitAbortedRecords(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.run("", "topic", "create", "orders", "copy", "forced")
	producer := beginTransaction(s, "payments", "orders")
	require.NoError(t, producer.EndTransaction(t.Context(), kgo.TryAbort))
	require.NoError(t, producer.BeginTransaction())
	require.NoError(t, producer.ProduceSync(t.Context(), kgo.StringRecord("committed")).FirstErr())
	require.NoError(t, producer.EndTransaction(t.Context(), kgo.TryCommit))

	// --follow waits for the commit marker, and reads through another code path.
	require.Equal(t, "committed\n", s.startConsumer("consume", "orders", "-n", "1").awaitOutput())
	require.Empty(t, s.run(s.run("", "consume", "orders"), "produce", "copy", "--json"))
	require.Equal(t, "committed\n", s.run("", "consume", "copy", "-o", "value"))

	for _, flags := range []string{
		"--isolation-level read_uncommitted",
		"--isolation-level read_uncommitted --follow",
		"--share-group workers --from-beginning",
	} {
		lines := s.run("", strings.Fields("consume orders -n 1 "+flags)...)
		require.Regexp(t, `(?s)record 1: its transaction is unknown.*status 1`,
			s.run(lines, "produce", "copy", "--json"))
		require.Empty(t, s.run(lines, "produce", "forced", "--json", "--allow-uncommitted"))
	}
	require.Equal(t, "committed\n", s.run("", "consume", "copy", "-o", "value"))
	require.Equal(t, "open\nopen\nopen\n", s.run("", "consume", "forced", "-o", "value"))
}

func TestPartitionersMatchOtherClients(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	// librdkafka 2 chose these of 7 partitions for the keys a to h. Its murmur2 and fnv1a partitioners are
	// compatible with the Java client's and sarama's defaults.
	for partitioner, want := range map[string]string{
		"murmur2": "a5 b6 c0 d1 e4 f4 g5 h0",
		"crc32":   "a4 b4 c0 d2 e0 f5 g0 h5",
		"fnv1a":   "a6 b5 c3 d0 e5 f4 g2 h3",
	} {
		s.run("", "topic", "create", partitioner, "-p", "7")
		require.Empty(t,
			s.run("a:\nb:\nc:\nd:\ne:\nf:\ng:\nh:\n", "produce", partitioner, "-K", ":", "-Z", "--partitioner",
				partitioner))
		got := strings.Fields(s.run("", "consume", partitioner, "-f", `%k%p\n`))
		require.Equal(t, strings.Fields(want), slices.Sorted(slices.Values(got)), partitioner)
	}
}

func TestCopyKeepsHeaderNamesThatAreNotUTF8(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.run("", "topic", "create", "orders", "copy")
	require.Empty(t, s.run("", "produce", "orders", "v", "-H", "a\xff=1", "-H", "b=2"))
	require.Empty(t, s.run(s.run("", "consume", "orders"), "produce", "copy", "--json"))
	require.Equal(t, "a\xff=1,b=2", s.run("", "consume", "copy", "-f", "%h"))

	for line, want := range map[string]string{
		"{\"value\":\"\xff\"}": "line 1 is not UTF-8",
		`{"value":"","headers":[{"name":"a","nameBase64":"/w=="}]}`: "two names",
	} {
		require.Contains(t, s.run(line, "produce", "copy", "--json"), want)
	}
}

// writerFunc is an io.Writer that passes each write to a function.
type writerFunc func(text string)

func (f writerFunc) Write(p []byte) (int, error) {
	f(string(p))
	return len(p), nil
}

func TestProduceExplainsMissingKey(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.runLine("topic create prices -c cleanup.policy=compact")
	require.Contains(t, s.runLine("produce prices tea"), "the topic is compacted, so every record needs a key")
}

func TestProduceExplainsTimestampInFuture(t *testing.T) {
	t.Parallel()
	const record = `{"value":"x","timestamp":"2200-01-01T00:00:00Z"}`
	output := startBrokerAndCLI(t).run(record, "produce", "orders", "--json")
	require.Contains(t, output, "than the topic's message.timestamp.after.max.ms")
}

func TestProduceNamesTheErrorThatItRetries(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.CreateTopic("orders", 1)
	removeFault := b.InjectFault(testcluster.Fault{API: "Produce", Error: "KAFKA_STORAGE_ERROR"})
	var notices []string
	root := newTestCLI(t, b.Addr).newRootCommand()
	root.SetOut(io.Discard)
	root.SetErr(writerFunc(func(text string) {
		if strings.Contains(text, "KAFKA_STORAGE_ERROR") {
			notices = append(notices, text)
			removeFault()
		}
	}))
	root.SetArgs([]string{"produce", "orders", "tea", "-b", b.Addr, "-X", "delivery.timeout.ms=30000"})
	require.NoError(t, root.ExecuteContext(t.Context()))
	require.Len(t, notices, 1)
	require.Regexp(t, `^retrying after KAFKA_STORAGE_ERROR: Disk error .*\n$`, notices[0])
}

func TestTombstoneNamesPartitionerThatItAssumes(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.runLine("topic create prices -p 3")
	s.runLine("topic create single -p 1")
	require.Regexp(t, `murmur2.*--partitioner crc32`, s.runLine("produce prices --key tea --tombstone"))
	for _, line := range []string{
		"produce prices --key tea --tombstone --partitioner murmur2",
		"produce prices --key tea --tombstone -p 1",
		"produce single --key tea --tombstone",
		"produce prices --key tea 3",
	} {
		require.Empty(t, s.runLine(line), line)
	}
}

func TestProduceChecksKeysBeyondFirstPartition(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.prepare("topic create prices -p 8")
	var records []*kgo.Record
	for i := range 100 {
		key := []byte(strconv.Itoa(i))
		partition := recordwriter.CRC32Partition(key, 8)
		if partition > 0 || recordwriter.Murmur2Partition(key, 8) == 0 { // Partition 0 fits both hashes.
			records = append(records, &kgo.Record{Key: key, Partition: int32(partition)})
		}
	}
	require.True(t, slices.ContainsFunc(records, func(r *kgo.Record) bool { return r.Partition == 0 }))
	s.write("prices", records...)
	const input = "a:1\nb:2\nc:3\n"
	require.Contains(t, s.run(input, "produce", "prices", "-K", ":"), "use --partitioner crc32")
	other := []byte("other")
	s.write("prices", &kgo.Record{Key: other, Partition: int32(recordwriter.CRC32Partition(other, 8)%7 + 1)})
	require.Empty(t, s.run(input, "produce", "prices", "-K", ":"), "the producers differ already")
}

func TestProduceChecksKeysDespiteEarlierMisplacedKey(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.prepare("topic create prices -p 8")
	var records []*kgo.Record
	for i := range 100 {
		key := []byte(strconv.Itoa(i))
		records = append(records, &kgo.Record{Key: key, Partition: int32(recordwriter.CRC32Partition(key, 8))})
		// Partition 0 alone does not show that CRC-32 has placed it too.
		if recordwriter.Murmur2Partition(key, 8) == 0 {
			records = append(records, &kgo.Record{Key: key})
		}
	}
	s.write("prices", records...)
	require.Contains(t, s.run("a:1\nb:2\nc:3\n", "produce", "prices", "-K", ":"), "use --partitioner crc32")
}

func TestProduceUsesLargerLimitOfTopic(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.prepare("topic create large -c max.message.bytes=4000000")
	require.Empty(t, s.run(strings.Repeat("x", 3_000_000), "produce", "large"))
	require.Contains(t, s.runLine("copy large --as copy"), "Copied 1 record")
	require.Equal(t, "3000000", s.runLine("consume copy -f %S"))
}

// numberLines returns the output of seq.
func numberLines(first, last int) string {
	var text strings.Builder
	for i := first; i <= last; i++ {
		text.WriteString(strconv.Itoa(i) + "\n")
	}
	return text.String()
}

func TestProduceStopsAtOversizedRecord(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.runLine("topic create orders -c max.message.bytes=10000")
	fitting := strings.Repeat("x", 9900) + "\n"
	input := numberLines(1, 498) + fitting + strings.Repeat("x", 9990) + "\n" + numberLines(501, 5000)
	require.Regexp(t, `(?s)^failed to produce record 500 .*\nStored 499 records \(1-499\)\n.* sed '1,499d'\nstatus 1`,
		s.run(input, "produce", "orders"))
	require.Equal(t, numberLines(1, 498)+fitting, s.runLine("consume orders -o value"))
}

func TestProduceResumesWithoutGapsOrDuplicatesAfterRejection(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	b := startBroker(t)
	b.CreateTopic("orders", 3)
	b.InjectFault(testcluster.Fault{API: "Produce", Partition: new(int32(1)), Error: "INVALID_RECORD", Times: 1})
	s := newTestCLI(t, b.Addr)
	var lines []string
	for i := range 3000 {
		lines = append(lines, fmt.Sprintf("%d:x", i))
	}
	output := s.run(strings.Join(lines, "\n"), "produce", "orders", "-K", ":")
	require.Regexp(t, `(?s)INVALID_RECORD.*status 1`, output)
	require.NotContains(t, output, "may be stored")

	script := output
	if path := regexp.MustCompile(`sed -f '?([^'\n]+)`).FindStringSubmatch(output); path != nil {
		text, err := os.ReadFile(path[1])
		require.NoError(t, err)
		script = string(text)
	}
	var reported []string
	for _, match := range regexp.MustCompile(`(\d+),(\d+)d`).FindAllStringSubmatch(script, -1) {
		first, _ := strconv.Atoi(match[1])
		last, _ := strconv.Atoi(match[2])
		reported = append(reported, lines[first-1:last]...)
	}
	stored := strings.Fields(s.run("", "consume", "orders", "-f", `%k:%s\n`))
	require.Equal(t, slices.Sorted(slices.Values(stored)), slices.Sorted(slices.Values(reported)), output)
}

func TestProduceGivesUpOnUnacknowledgedRecords(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.CreateTopic("orders", 1)
	b.InjectFault(testcluster.Fault{API: "Produce", Disconnect: "after"})
	// The input exceeds the client's buffer.
	output := newTestCLI(t, b.Addr).run(numberLines(1, 60_000), "produce", "orders", "-X", "delivery.timeout.ms=1000")
	require.Regexp(t, `records \(1-\d+\) got no acknowledgement, but may be stored.*\nstatus 3\n$`, output)
	require.NotContains(t, output, "No record was stored")
}

func TestLedgerDescribesRecordsOutOfOrder(t *testing.T) {
	t.Parallel()
	var ledger recordwriter.Ledger
	require.Equal(t, "No record was stored", describeLedger(&ledger, "orders", new(recordwriter.LineIndex), nil))
	for _, number := range []int{2, 7, 1, 6} {
		ledger.Set(number, recordwriter.Stored)
	}
	ledger.Set(3, recordwriter.NotStored)
	ledger.Set(4, recordwriter.Unknown)
	require.Regexp(t, `^Stored 4 records \(1-2, 6-7\)\n1 record \(4\) got no ack.*\n.* sed '1,2d;6,7d'$`,
		describeLedger(&ledger, "orders", new(recordwriter.LineIndex), nil))
}

func TestProduceRejectsExpiredRecord(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	line := func(days int) string {
		return fmt.Sprintf(`{"key":"k","value":"v","timestamp":%q}`+"\n",
			time.Now().AddDate(0, 0, -days).Format(time.RFC3339))
	}
	require.Regexp(t, `(?s)^record 1: .*retention of topic new .*--allow-data-loss.*No record was stored\nstatus 1`,
		s.run(line(8), "produce", "new", "--json"))
	require.NotContains(t, s.runLine("topic list"), "new")

	s.runLine("topic create short -c retention.ms=2d")
	require.Regexp(t, `(?s)^record 2: .*Stored 1 record `, s.run(line(1)+line(3), "produce", "short", "--json"))
	require.Empty(t, s.run(line(3), "produce", "short", "--json", "--allow-data-loss"))
	for i, config := range []string{"retention.ms=-1", "retention.ms=30d", "cleanup.policy=compact"} {
		topic := fmt.Sprint("kept", i)
		s.run("", "topic", "create", topic, "-c", config)
		require.Empty(t, s.run(line(8), "produce", topic, "--json"), config)
	}
}

func TestProduceResumesAtLinesOfIndentedRecords(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.runLine("topic create orders")
	const good = "\n{\n  \"value\": 1\n}\n\n{\"value\":2}\n{\"value\":3}\n"
	require.Regexp(t, `(?s)^record 4 \(line 8\): .*"vaule".*Stored 3 records \(1-3\)\n.* sed '2,7d'\nstatus 1`,
		s.run(good+`{"vaule":4}`, "produce", "orders", "--json"))
	require.Regexp(t, `(?s)^record 2 \(line 3\): .*Stored 1 record \(1\)\nTo resume, remove the stored .*\nstatus 1`,
		s.run("[\n{\"value\":4},\n{}\n]", "produce", "orders", "--json"))
	require.Equal(t, "1\n2\n3\n4\n", s.runLine("consume orders -o value"))
}

func TestProduceResumesUTF16AsUTF8(t *testing.T) {
	t.Parallel()
	const input = "\xff\xfe" + "1\x00:\x00a\x00\n\x00" + "2\x00\n\x00"
	require.Contains(t, startBrokerAndCLI(t).run(input, "produce", "orders", "-K", ":"),
		"through: iconv -f UTF-16 -t UTF-8 | sed '1,1d'\n")
}

func TestProduceSplitsAtEscapedSeparator(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.runLine("topic create orders")
	require.Empty(t, s.run("\ufeffa\t\xff\n", "produce", "orders", "-K", `\t`))
	require.Empty(t, s.run(`b\c`, "produce", "orders", "-K", `\`))
	require.Equal(t, "a=\xff b=c ", s.run("", "consume", "orders", "-f", "%k=%s "))
}

func TestProduceSplitsArrayUnlessSchemaAllowsIt(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, withSchemaRegistry)
	s.runLine("topic create orders")
	s.run(orderSchema, "schema", "register", "order", "-")
	s.run(`{"type":"array","items":`+orderSchema+`}`, "schema", "register", "list", "-", "--type", "avro")
	const input = "\ufeff[\n  {\"total\": 1},\n  {\"total\": 2}\n]\n\n"
	require.Empty(t, s.run(input, "produce", "orders", "--schema", "order"))
	require.Empty(t, s.run(input, "produce", "orders", "--schema", "list"))
	require.Equal(t, `{"total":1} {"total":2} [{"total":1},{"total":2}] `,
		s.run("", "consume", "orders", "--decode", "-f", "%s "))
	require.Regexp(t, `^record 1 \(line 2\): .*field "total"`,
		s.run("\n{\"total\":\"1,5\"}", "produce", "orders", "--schema", "order"))
}

func TestTombstoneMustBeEncodedLikeTopicKeys(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, withSchemaRegistry)
	s.runLine("topic create longs members")
	require.Empty(t, s.runLine("produce longs a --key 4242 --key-format int64"))
	require.Regexp(t, `(?s)delete none.*--key-format int64.*status 1`, s.runLine("produce longs --key 4242 -Z"))
	require.Regexp(t, `^warning: .*--key-format int64\n$`, s.runLine("produce longs b --key 4242 -p 0 -H a=b"))
	require.Empty(t, s.runLine("produce longs --key 4242 -Z --key-format int64"))
	require.Empty(t, s.runLine("produce longs --key 4242 -Z --key-format text"))
	require.Equal(t, "8 4 8 4 ", s.run("", "consume", "longs", "-f", "%K "))

	s.write("hashes", &kgo.Record{Key: []byte{0xff, 1, 2}, Value: []byte("v")})
	require.Regexp(t, `(?s)keys are binary.*delete none.*base64.*status 1`, s.runLine("produce hashes --key ff0102 -Z"))
	require.Empty(t, s.runLine(`produce hashes v --key text`))

	s.run(`"int"`, "schema", "register", "members-key", "-")
	require.Empty(t, s.runLine("produce members a --key 7 --key-schema members-key"))
	s.run(`"long"`, "schema", "register", "members-key", "-")
	for _, flags := range []string{"", " --key-schema members-key"} {
		require.Regexp(t, `(?s)delete none.*--key-schema '?members-key'?@1.*status 1`,
			s.runLine("produce members --key 7 -Z"+flags))
	}
	require.Empty(t, s.runLine("produce members --key 7 -Z --key-schema members-key@1"))
}

func TestPipeKeepsMeaningOfSchemaIDs(t *testing.T) {
	t.Parallel()
	from, to := startBrokerAndCLI(t, withSchemaRegistry), startBrokerAndCLI(t, withSchemaRegistry)
	from.runLine("topic create orders copy")
	to.runLine("topic create orders users")
	from.run(orderSchema, "schema", "register", "orders-value", "-")
	require.Empty(t, from.runLine(`produce orders {"total":5} --schema orders-value --key 7 --key-format int32`))
	raw, decoded := from.runLine("consume orders"), from.runLine("consume orders --decode")
	require.Empty(t, from.run(raw+decoded, "produce", "copy", "--json"))
	require.Equal(t, strings.Repeat(from.run("", "consume", "orders", "-f", "%k%s"), 2),
		from.run("", "consume", "copy", "-f", "%k%s"))

	require.Regexp(t, `(?s)ID 1, which this registry lacks.*status 1`, to.run(raw, "produce", "orders", "--json"))
	to.run(strings.Replace(orderSchema, "total", "age", 1), "schema", "register", "orders-value", "-")
	require.Regexp(t, `(?s)another schema.*--yes.*minikafka copy.*status 1`, to.run(raw, "produce", "orders", "--json"))
	require.Regexp(t, `(?s)"total".*--schema.*status`, to.run(decoded, "produce", "orders", "--json"))
	require.Empty(t, to.runLine("consume orders"))

	for _, flag := range []string{"--yes", "--allow-data-loss"} {
		require.Empty(t, to.run(raw, "produce", "users", "--json", flag))
	}

	to.run(orderSchema, "schema", "register", "right", "-")
	require.Empty(t, to.run(decoded, "produce", "orders", "--json", "--schema", "right"))
	require.Equal(t, `7 {"total":5}`, to.run("", "consume", "orders", "--decode", "-f", "%k %s"))
	unidentified := strings.Replace(from.runLine("consume orders --decode=false"), `"orders"`, `"payments"`, 1)
	require.Regexp(t, `^warning: .*ID 1.*orders-value`, to.run(unidentified, "produce", "users", "--json"))
}

func TestProduceCSVTypesCellsAndTakesKey(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, withSchemaRegistry)
	s.runLine("topic create orders")
	s.run(orderSchema, "schema", "register", "order", "-")
	const table = "ID;Total\r\n007;5\r\n"
	require.Empty(t, s.run(table, "produce", "orders", "--csv", "--key-field", "id"))
	require.Regexp(t, `(?s)^record 2 \(line 3\): column "Total": "x" is not a number.* --skip-lines 2-2\n`,
		s.run(table+"8;x\r\n", "produce", "orders", "--csv", "--key-field", "id", "--schema", "order"))
	require.Empty(t, s.run(`[{"a":{"b":"k"}}]`, "produce", "orders", "--key-field", "a.b"))
	require.Equal(t, `007 {"ID":"007","Total":"5"} 007 {"total":5} k {"a":{"b":"k"}} `,
		s.run("", "consume", "orders", "--decode", "-f", "%k %s "))
}

func TestProduceGeneratesFromEachSource(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, withSchemaRegistry)
	s.runLine("topic create orders again file sample")
	s.run(orderSchema, "schema", "register", "orders-value", "-")
	require.Empty(t, s.runLine("produce orders --generate -n 300 --seed 7 --rate 100000"))
	require.Empty(t, s.runLine("produce again --generate -n 300 --seed 7 --schema orders-value"))
	values := s.runLine("consume orders --decode -o value")
	require.Regexp(t, `^({"total":\d+}\n){300}$`, values)
	require.Equal(t, s.runLine("consume orders --decode=false -o value"),
		s.runLine("consume again --decode=false -o value"))

	path := filepath.Join(t.TempDir(), "order.avsc")
	require.NoError(t, os.WriteFile(path, []byte(orderSchema), 0o600))
	require.Regexp(t, `^note: .* plain JSON; .* schema register file-value .*order.avsc.* --schema file-value\n$`,
		s.run("", "produce", "file", "--generate", "-n", "300", "--seed", "7", "--schema", path))
	require.Equal(t, values, s.runLine("consume file -o value"))

	require.Empty(t, s.run(`{"id":"o-1"}`, "produce", "sample", "--generate", "-n", "2", "--key-field", "id"))
	require.Equal(t, `o-1 {"id":"o-1"} o-2 {"id":"o-2"} `, s.run("", "consume", "sample", "-f", "%k %s "))
	require.Regexp(t, `require --generate\nstatus 2`, s.runLine("produce sample -n 2"))
}

func TestProduceDoesNotWriteThroughSchemaRule(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, withSchemaRegistry)
	const state = `version: 1
schemas:
  orders-value:
    schema: 'syntax = "proto3"; message Order { int32 total = 1; }'
    ruleSet: '{"domainRules":[{"name":"protect","type":"ENCRYPT","mode":"WRITEREAD","onFailure":"ERROR,NONE"}]}'
  read:
    schema: '"int"'
    ruleSet: '{"domainRules":[{"name":"check","type":"CEL","mode":"READ"}]}'
...
`
	require.NotContains(t, s.run(state, "apply", "-f", "-"), "status")
	s.prepare("topic create orders copy")
	const stored = "\x00\x00\x00\x00\x01\x00\x08\x05"
	s.write("orders", &kgo.Record{Value: []byte(stored)})
	decoded := s.runLine("consume orders --decode")
	require.Contains(t, decoded, `{"total":5}`)

	for flags, input := range map[string]string{
		"--schema orders-value":              `{"total":1}`,
		"--proto orders-value":               `{"total":1}`,
		"--key-schema orders-value -K =":     `{"total":1}=v`,
		"--schema orders-value --csv":        "total\n1\n",
		"--generate":                         "",
		"--generate - --schema orders-value": `{"total":1}`,
		"--json":                             decoded,
		"--json -p 0":                        `{"value":{"subject":"orders-value","json":{"total":1}}}`,
	} {
		output := s.run(input, strings.Fields("produce orders "+flags)...)
		require.Regexp(t, `(?s)rule "protect" of type "ENCRYPT".*--decode=false.*status`, output, flags)
		require.NotContains(t, output, "sample", flags)
	}
	require.Equal(t, stored, s.runLine("consume orders --decode=false -f %s"))

	require.Empty(t, s.run(s.runLine("consume orders --decode=false"), "produce", "copy", "--json"))
	require.Equal(t, stored, s.runLine("consume copy --decode=false -f %s"))
	require.Empty(t, s.runLine("produce orders --schema orders-value --key k --tombstone"))
	require.Empty(t, s.runLine("produce copy --schema read 7"))
}

func TestProduceDropsTimestampsOnlyWithConsent(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, "log.message.timestamp.type=LogAppendTime")
	s.prepare("topic create stamped", "topic create kept -c message.timestamp.type=CreateTime -c retention.ms=-1")
	const line = `{"value":"v","timestamp":"2020-01-01T00:00:00Z"}`
	for _, topic := range []string{"stamped", "new"} {
		require.Regexp(t, `(?s)^record 1: .*lose their timestamps.*--allow-data-loss.*No record was stored\nstatus 1`,
			s.run(line, "produce", topic, "--json", "--yes"))
	}
	require.Empty(t, s.run(line, "produce", "kept", "--json"))
	require.Empty(t, s.run(`{"value":"v"}`, "produce", "stamped", "--json"))
	require.Empty(t, s.run(line, "produce", "stamped", "--json", "--allow-data-loss"))
	require.Equal(t, "v\nv\n", s.runLine("consume stamped -o value"))
}

// A server that never responds shows which requests do not wait for the first response.
func TestCommandsStartRequestsBeforeFirstResponse(t *testing.T) {
	t.Parallel()
	// The clients are those of the session, of the sample, and of the writer or the topic's details.
	for _, line := range []string{"produce orders tea --key 1", "topic show orders"} {
		listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
		require.NoError(t, err)
		output := make(chan string, 1)
		go func() {
			defer func() { _ = listener.Close() }()
			output <- newTestCLI(t, listener.Addr().String()).runLine(line)
		}()
		var conns []net.Conn
		for range 3 {
			conn, err := listener.Accept()
			require.NoError(t, err, "%s has opened %d connections", line, len(conns))
			conns = append(conns, conn)
		}
		require.NoError(t, listener.Close())
		for _, conn := range conns {
			require.NoError(t, conn.Close())
		}
		require.Regexp(t, `(?s)^failed to connect to .*status 3`, <-output)
	}
}

func TestProduceTakesLongForNoSchemaID(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, withSchemaRegistry)
	require.NotContains(t, s.run(`"string"`, "schema", "register", "other-value", "-"), "status")
	s.prepare("topic create longs")
	// Both values start with the schema ID 1.
	require.Empty(t, s.run(`{"value":{"base64":"AAAAAAEAAAA="}}`, "produce", "longs", "--json"))
	require.Contains(t, s.run(`{"value":{"base64":"AAAAAAECYQ=="}}`, "produce", "longs", "--json"),
		"which in this registry is other-value")
}
