package scaling

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

// TestGrowthMovesLittleDataAndKeepsLatency adds a sixth broker. It compares the bytes that are copied
// with the minimum and with Apache Kafka's proposal, and reports the copy rate and produce latency.
func TestGrowthMovesLittleDataAndKeepsLatency(t *testing.T) {
	prereq.Need(t, prereq.Kafka)
	c := startCluster(t, oneRack)
	// With only three brokers, each would hold every partition, and any plan would be minimal.
	c.addBroker(4)
	c.addBroker(5)
	c.awaitBrokers(5)
	const count, rate = 50, 5e6
	records := func(p int32) int { return 64 + 32*int(p%4) }
	c.fillTopic("data", count, records)
	c.fillTopic("probe", 8, func(int32) int { return 1 })
	c.addBroker(6)
	c.awaitBrokers(6)
	size := func(p int32) float64 { return float64(records(p) * recordSize) }
	var minimum, proposed, copied float64
	before := c.topics()["data"].Partitions
	for p, replicas := range c.kafkaProposal("data", "1,2,3,4,5,6") {
		minimum += size(p) * 3 / 6
		for _, id := range replicas {
			if !slices.Contains(before[p].Replicas, id) {
				proposed += size(p)
			}
		}
	}

	producer := c.Client(kgo.ProducerLinger(0))
	deadline := time.Now().Add(20 * time.Second)
	idle := c.measureLatency(producer, func() bool { return time.Now().Before(deadline) })
	copies := map[[2]int32]bool{} // By partition and broker, including copies that are removed again.
	var first, last time.Time
	stopWatching := c.watchPlacement(func(p kadm.PartitionDetail) {
		for _, id := range p.Replicas {
			key := [2]int32{p.Partition, id}
			if p.Topic == "data" && !copies[key] && !slices.Contains(before[p.Partition].Replicas, id) {
				copies[key], copied = true, copied+size(p.Partition)
			}
		}
		if p.Topic == "data" && len(p.Replicas) > 3 {
			if last = time.Now(); first.IsZero() {
				first = last
			}
		}
	})
	executor := c.startCommand("cluster", "balance", "--min-bytes", "1MB", "--rate", fmt.Sprint(int(rate)))
	c.await("a running move", func() bool { return c.runningMove() != nil || !executor.running() })
	moving := c.measureLatency(producer, executor.running)
	c.awaitSuccess(executor)
	stopWatching()

	t.Logf("copied %.1f MB; an even placement needs %.1f MB (%.2f times); kafka-reassign-partitions --generate proposes %.1f MB",
		copied/1e6, minimum/1e6, copied/minimum, proposed/1e6)
	t.Logf("copy rate %.2f MB/s with --rate %.0f MB/s", copied/1e6/last.Sub(first).Seconds(), rate/1e6)
	t.Logf("acks=all produce latency without moves: %s; during the moves: %s", idle, moving)
	require.InEpsilon(t, minimum, copied, 0.1, "bytes copied")
	c.requireFilled("data", count, records)
	c.requireNoThrottles()
}

// measureLatency sends 200 records a second while active returns true, without waiting for the
// responses, and returns the percentiles.
func (c *cluster) measureLatency(producer *kgo.Client, active func() bool) string {
	results, sent := make(chan time.Duration, 1<<20), 0
	for tick := time.Tick(5 * time.Millisecond); active(); sent++ {
		<-tick
		start := time.Now()
		producer.Produce(c.t.Context(),
			&kgo.Record{Topic: "probe", Partition: int32(sent % 8), Value: make([]byte, 100)},
			func(_ *kgo.Record, err error) {
				if err != nil {
					c.t.Error(err)
				}
				results <- time.Since(start)
			})
	}
	require.Positive(c.t, sent)
	latencies := make([]time.Duration, sent)
	for i := range latencies {
		latencies[i] = (<-results).Round(10 * time.Microsecond)
	}
	slices.Sort(latencies)
	return fmt.Sprintf("p50 %v, p99 %v, max %v (%d records)",
		latencies[sent/2], latencies[sent*99/100], latencies[sent-1], sent)
}

// kafkaProposal returns the replicas by partition that Apache Kafka's reassignment tool proposes.
func (c *cluster) kafkaProposal(topic, brokers string) map[int32][]int32 {
	file := filepath.Join(c.t.TempDir(), "topics.json")
	require.NoError(c.t, os.WriteFile(file, fmt.Appendf(nil, `{"version":1,"topics":[{"topic":%q}]}`, topic), 0o600))
	out, err := exec.Command(filepath.Join(brokerproc.CompatTestsDir(), "apache-kafka"), "tool",
		"org.apache.kafka.tools.reassign.ReassignPartitionsCommand",
		"--bootstrap-server", c.Addr(), "--generate", "--topics-to-move-json-file", file, "--broker-list", brokers).
		Output()
	require.NoError(c.t, err, "%s", out)
	_, text, _ := strings.Cut(string(out), "Proposed partition reassignment configuration")
	var proposal struct {
		Partitions []struct {
			Partition int32
			Replicas  []int32
		}
	}
	require.NoError(c.t, json.Unmarshal([]byte(text), &proposal), "%s", out)
	replicas := map[int32][]int32{}
	for _, p := range proposal.Partitions {
		replicas[p.Partition] = p.Replicas
	}
	return replicas
}
