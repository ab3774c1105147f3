package cli

import (
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/kclient/recordwriter"
	"minikafka/internal/testutil/testcluster"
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
		"{\"value\":\"\xff\"}": "not valid UTF-8",
		`{"value":"","headers":[{"name":"a","nameBase64":"/w=="}]}`: "both name and nameBase64",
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

// The test also detects a change of the franz-go log message that retryReporter parses.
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
	require.Equal(t, "No record was stored", describeLedger(&ledger, "orders", true))
	for _, number := range []int{2, 7, 1, 6} {
		ledger.Set(number, recordwriter.Stored)
	}
	ledger.Set(3, recordwriter.NotStored)
	ledger.Set(4, recordwriter.Unknown)
	require.Regexp(t, `^Stored 4 records \(1-2, 6-7\)\n1 record \(4\) got no ack.*\n.* sed '1,2d;6,7d'$`,
		describeLedger(&ledger, "orders", true))
}

func TestProduceRefusesExpiredRecord(t *testing.T) {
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
	for i, config := range []string{
		"retention.ms=-1", "retention.ms=30d", "cleanup.policy=compact", "message.timestamp.type=LogAppendTime",
	} {
		topic := fmt.Sprint("kept", i)
		s.run("", "topic", "create", topic, "-c", config)
		require.Empty(t, s.run(line(8), "produce", topic, "--json"), config)
	}
}
