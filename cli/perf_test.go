package cli

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/testcluster"
)

func (t testCLI) runPerf(args ...string) (m perfResult) {
	t.Helper()
	text := t.run("", append(args, "-o", "json")...)
	require.NoError(t, json.Unmarshal([]byte(text), &m), text)
	return m
}

// The linger time makes all partitions' batches ready at once.
func TestPerfProduceStaysWithinSmallRequestLimit(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, "socket.request.max.bytes=2097164") // message.max.bytes plus 1 MiB.
	m := s.runPerf("perf", "produce", "-n", "60", "--record-size", "100kB", "-p", "16", "--linger", "1m")
	require.Equal(t, []int64{60, 0}, []int64{m.Records, m.Errors})
}

func TestPerfReportsResultsAndDeletesTemporaryTopic(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	m := s.runPerf("perf", "produce", "-n", "1000", "--record-size", "2kB", "--clients", "3", "-p", "2", "-z", "zstd",
		"--linger", "1ms")
	require.Equal(t, []int64{1000, 2_000_000, 0}, []int64{m.Records, m.Bytes, m.Errors})
	require.Positive(t, m.RecordsPerSecond)
	last := 0.0
	for _, name := range percentileNames() {
		require.GreaterOrEqual(t, m.Latency[name], last, name)
		last = m.Latency[name]
	}
	require.Positive(t, last)
	m = s.runPerf("perf", "consume", "-n", "500", "--clients", "2")
	require.EqualValues(t, 1000, m.Records, "each client must consume every record")
	require.Empty(t, m.Latency)
	require.Equal(t, "[]\n", s.run("", "topic", "list", "-o", "json"))
}

func TestPerfProducesAndConsumesExistingTopic(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.run("", "topic", "create", "load", "-p", "3")
	require.Regexp(t, `^20 records \(200 B\) in \d+\.\d\d s\n\nRECORDS/S +BYTES/S +P50 +P95 +P99 +P999 +MAX\n`,
		s.run("", "perf", "produce", "load", "-n", "20", "--record-size", "10", "--rate", "1000"))
	require.Regexp(t, `^([a-z]{10}\n){20}$`, s.run("", "consume", "load", "-f", `%s\n`))
	require.EqualValues(t, 20, s.runPerf("perf", "consume", "load").Records)
}

func TestPerfRejectsCountExceedingFreeDiskSpace(t *testing.T) {
	t.Parallel()
	// The duration keeps a failure of this test from filling the disk.
	out := startBrokerAndCLI(t).run("", "perf", "produce", "-n", "1000000000000", "--duration", "100ms")
	require.Regexp(t, `^--count 1000000000000: records of 1.0 kB would use more than half of a broker's free disk space \(\d.*retention.bytes=1GB\nstatus 1\n$`,
		strings.ReplaceAll(out, "\nWrite", " Write"))
}

func TestPerfCountsProduceErrors(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	s := newTestCLI(t, b.Addr)
	s.run("", "topic", "create", "load")
	// The older rule lets the first Produce request succeed.
	b.InjectFault(testcluster.Fault{API: "Produce", DelayMs: 1, Times: 1})
	b.InjectFault(testcluster.Fault{API: "Produce", Error: "TOPIC_AUTHORIZATION_FAILED"})
	require.Regexp(t, `(?s)"records": 1,.*"errors": 9\n}\nfailed to produce 9 records to topic load: TOPIC_AUTHORIZATION_FAILED.*minikafka acl allow.*status 1`,
		s.run("", "perf", "produce", "load", "-n", "10", "--linger", "1m", "-o", "json"))
}

func TestPerfProducesToApplicationTopicOnlyWithConsent(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.runLine("topic create load")
	for range 2 {
		require.NotContains(t, s.runLine("perf produce load -n 2"), "status")
	}
	s.run(`{"item":"tea"}`, "produce", "orders")
	require.Regexp(t, `^topic orders has an application's records.*--yes\nNothing was changed\n.*\nstatus 1`,
		s.runLine("perf produce orders -n 2"))
	require.Equal(t, "0,", s.run("", "consume", "orders", "-f", "%o,"))
	require.NotContains(t, s.runLine("perf produce orders -n 2 --allow-data-loss"), "status")
	require.NotContains(t, s.runLine("perf produce orders -n 2 --yes"), "status")

	s.prepare("topic create limited -c retention.bytes=1000000", "produce limited Tea")
	require.Regexp(t, `^it has retention.bytes=1000000.*--allow-data-loss\n`, s.runLine("perf produce limited -n 2 -y"))
}
