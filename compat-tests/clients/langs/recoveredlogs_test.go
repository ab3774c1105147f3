package langs

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

const (
	readUncommitted = "read_uncommitted"
	readCommitted   = "read_committed"

	// maxResponses is the number of fetch responses with batches or an error from which a consumer
	// counts as spinning. A test log needs fewer than ten.
	maxResponses = 30
)

var isolationLevels = []string{readUncommitted, readCommitted}

// scanner is a client library that implements the role scan.
type scanner struct {
	name  string
	start func(t *testing.T, name, addr string, topics []string) *worker
	// fails selects the logs that the library cannot read on Apache Kafka either. It may be nil.
	fails func(*testLog) bool
}

func scanners() []scanner {
	process := func(c clientProgram) func(*testing.T, string, string, []string) *worker {
		return func(t *testing.T, name, addr string, topics []string) *worker {
			list := strings.Join(topics, ",")
			return c.startWorker(t, name, "scan", "bootstrap="+addr, "client="+name, "topics="+list)
		}
	}
	return []scanner{
		{name: "java", start: process(java)},
		{name: "librdkafka", start: process(confluent)},
		{name: "franz-go", start: inProcess(scanWithFranz)},
		{name: "sarama", start: inProcess(scanWithSarama)},
		{name: "kafka-go", start: inProcess(scanWithKafkaGo), fails: func(l *testLog) bool {
			// It delivers markers and aborted records, and waits at an offset beyond the log end.
			readsTransactions := !slices.Equal(l.expectedOffsets(readCommitted), l.expectedOffsets(readUncommitted))
			return l.endsWithEmptyBatch() || readsTransactions || l.committed > l.end
		}},
		{name: "kafkajs", start: process(kafkajs), fails: (*testLog).endsWithEmptyBatch},
		{name: "kafka-python", start: process(kafkaPython)},
		{name: "aiokafka", start: process(pythonProgram("aiokafka", "python/aio_kafka.py"))},
	}
}

// cell is one log as one library reads it in one isolation level.
type cell struct {
	client, level  string
	log            *testLog
	worker         *worker
	isKnownFailure bool
	failure        string // Empty while the cell has not failed.
}

func (c *cell) group() string { return c.client + "." + c.level }

// check reports whether the consumer has read the log to its end, or has failed. A consumer is at the
// end once it fetches from there.
func (c *cell) check(proxy *fetchProxy, received []int64) (isSettled bool) {
	want := c.log.expectedOffsets(c.level)
	fetches := proxy.stats(c.group(), c.log.topic)
	switch {
	case c.failure != "":
	case len(received) > len(want) || !slices.Equal(received, want[:len(received)]):
		c.failure = fmt.Sprintf("gets the offsets %v instead of %v", received[:min(len(received), 20)], want)
	case fetches.responses > maxResponses:
		c.failure = fmt.Sprintf("spins at offset %d", fetches.offset)
	default:
		return len(received) == len(want) && fetches.offset == c.log.end
	}
	return true
}

// awaitCells waits until each cell is settled. Those that are not after testTimeout fail.
func awaitCells(proxy *fetchProxy, cells []*cell) {
	for deadline := time.Now().Add(testTimeout); len(cells) > 0; time.Sleep(200 * time.Millisecond) {
		received := map[*worker]map[string][]int64{}
		cells = slices.DeleteFunc(slices.Clone(cells), func(c *cell) bool {
			if received[c.worker] == nil {
				received[c.worker] = c.worker.scannedOffsets()
			}
			offsets := received[c.worker][c.level+" "+c.log.topic]
			errs := c.worker.events("error")
			if !c.check(proxy, offsets) && (len(errs) > 0 || time.Now().After(deadline)) {
				position := proxy.stats(c.group(), c.log.topic).offset
				c.failure = fmt.Sprintf("stalls at %d after %d records; errors: %q", position, len(offsets), errs)
			}
			return c.check(proxy, offsets)
		})
	}
}

// scannedOffsets returns the offsets of the "record LEVEL TOPIC OFFSET" events by "LEVEL TOPIC".
func (p *worker) scannedOffsets() map[string][]int64 {
	offsets := map[string][]int64{}
	for _, line := range p.events("record") {
		var level, topic string
		var offset int64
		_, err := fmt.Sscanf(line, "record %s %s %d", &level, &topic, &offset)
		require.NoError(p.t, err, line)
		offsets[level+" "+topic] = append(offsets[level+" "+topic], offset)
	}
	return offsets
}

// Each library reads each log of testlogs_test.go to its end, and then one more record. With
// MINIKAFKA_TEST_BOOTSTRAP set, the test starts an Apache Kafka of its own instead, and confirms that
// the cells that it skips on Mini Kafka fail there.
func TestClientsReadRecoveredLogs(t *testing.T) {
	prereq.Need(t, prereq.Langs)
	t.Parallel()
	implementation := brokerproc.MiniKafka
	isKafka := os.Getenv(brokerproc.BootstrapEnv) != ""
	if isKafka {
		implementation = brokerproc.ApacheKafka
	}
	proxy := newFetchProxy(t)
	spec := brokerproc.CombinedNodes(implementation, 1, "advertised.listeners=PLAINTEXT://"+proxy.addr(),
		"group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=1",
		"transaction.state.log.num.partitions=1", "log.cleaner.enable=false")
	cluster := brokerproc.NewCluster(t, spec)
	go proxy.serve(cluster.Nodes[0].Addr)
	require.NoError(t, cluster.Run())
	logs := createTestLogs(t, cluster)
	proxy.loadTopicIDs()

	var cells []*cell
	for _, s := range scanners() {
		cells = append(cells, s.startCells(t, cluster, logs, isKafka)...)
	}
	awaitCells(proxy, cells)
	producer := newFranzClient(t, cluster.Addr())
	for _, l := range logs {
		l.append(t, producer, 1, time.Now())
	}
	awaitCells(proxy, cells)

	t.Log("cells:", len(cells), formatFailures(cells))
	for _, c := range cells {
		// Apache Kafka also serves the batches without records that Mini Kafka skips.
		mayFail := isKafka && (c.client == "kafka-go" || c.client == "kafkajs")
		switch {
		case c.isKnownFailure:
			assert.NotEmpty(t, c.failure, "%s reads %s on Apache Kafka", c.group(), c.log.topic)
		case !mayFail:
			assert.Empty(t, c.failure, "%s, %s", c.group(), c.log.topic)
		}
	}
}

// startCells commits the offsets of the library's groups, and starts its consumers.
func (s scanner) startCells(
	t *testing.T, cluster *brokerproc.Cluster, logs []*testLog, withKnownFailures bool,
) []*cell {
	var cells []*cell
	var topics []string
	var offsets kadm.Offsets
	for _, l := range logs {
		isKnownFailure := s.fails != nil && s.fails(l)
		if isKnownFailure && !withKnownFailures {
			continue
		}
		topics = append(topics, l.topic)
		if l.committed >= 0 {
			offsets.AddOffset(l.topic, 0, l.committed, -1)
		}
		for _, level := range isolationLevels {
			cells = append(cells, &cell{client: s.name, level: level, log: l, isKnownFailure: isKnownFailure})
		}
	}
	admin := kadm.NewClient(newFranzClient(t, cluster.Addr()))
	for _, c := range cells[:len(isolationLevels)] {
		cluster.Await("the commit of "+c.group(), func(ctx context.Context) error {
			return admin.CommitAllOffsets(ctx, c.group(), offsets)
		})
	}
	w := s.start(t, s.name, cluster.Addr(), topics)
	for _, c := range cells {
		c.worker = w
	}
	return cells
}

// formatFailures returns a line for each failure, with the isolation levels that have it.
func formatFailures(cells []*cell) string {
	levels := map[string][]string{}
	for _, c := range cells {
		if c.failure != "" {
			line := fmt.Sprintf("%s, %s: %s", c.client, c.log.topic, c.failure)
			levels[line] = append(levels[line], c.level)
		}
	}
	var text strings.Builder
	for _, line := range slices.Sorted(maps.Keys(levels)) {
		fmt.Fprintf(&text, "\n%s %v", line, levels[line])
	}
	return text.String()
}
