package langs

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
)

// This test repeats TestStreamsExactlyOnceUnderFailures with group.protocol=streams (KIP-1071) and
// client telemetry (KIP-714).
func TestStreamsProtocolExactlyOnceUnderFailures(t *testing.T) {
	prereq.Need(t, prereq.Langs, prereq.Kafka)
	require.Empty(t, os.Getenv(brokerproc.NodesEnv)+os.Getenv(brokerproc.BootstrapEnv),
		"the test starts its own single broker")
	httpAddr, err := brokerproc.FreeAddr()
	require.NoError(t, err)
	s := startCluster(t, "minikafka.http.listeners="+httpAddr, "minikafka.client.telemetry.enable=true",
		"group.streams.num.standby.replicas=1", "group.streams.min.session.timeout.ms=1000",
		"group.streams.session.timeout.ms=10000",
		"group.streams.min.heartbeat.interval.ms=100", "group.streams.heartbeat.interval.ms=1000")
	subscribeToClientMetrics(t, s.addr, "org.apache.kafka.consumer.fetch.manager.records.consumed.total,"+
		"org.apache.kafka.producer.record.send.total,org.apache.kafka.stream.thread.")
	first := true
	runStreamsUnderFailures(t, s, func(group string, instances []*worker) {
		for _, instance := range instances {
			awaitRoutes(t, instance)
		}
		awaitClientMetrics(t, httpAddr)
		if first {
			first = false
			out, err := brokerproc.KafkaJava("tools-"+brokerproc.KafkaVersion, "256m",
				"org.apache.kafka.tools.streams.StreamsGroupCommand",
				"--bootstrap-server", s.addr, "--describe", "--group", group, "--members", "--verbose").CombinedOutput()
			require.NoError(t, err, "%s", out)
			t.Logf("kafka-streams-groups:\n%s", out)
			require.Contains(t, string(out), "STANDBY")
			require.Equal(t, 4, strings.Count(string(out), "-StreamThread-"), "two instances have two threads each")
		}
	})
}

func subscribeToClientMetrics(t *testing.T, addr, prefixes string) {
	t.Helper()
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeClientMetrics, ResourceName: "streams",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "metrics", Value: &prefixes},
			{Name: "interval.ms", Value: new("2000")},
		},
	}}
	resp, err := req.RequestWith(t.Context(), newFranzClient(t, addr))
	require.NoError(t, err)
	require.Zero(t, resp.Resources[0].ErrorCode)
}

// awaitRoutes waits until an instance knows the endpoints of all 12 input partitions, and of the
// standby copies of the 9 partitions that stateful tasks read.
func awaitRoutes(t *testing.T, instance *worker) {
	t.Helper()
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		if len(instance.events("state RUNNING")) > 0 {
			_, err := io.WriteString(instance.stdin, "routes\n")
			require.NoError(c, err)
		}
		lines := instance.events("routes")
		require.NotEmpty(c, lines)
		var active, standby [2]int
		last := lines[len(lines)-1]
		_, err := fmt.Sscanf(last, "routes instance0 %d %d instance1 %d %d",
			&active[0], &standby[0], &active[1], &standby[1])
		require.NoError(c, err, last)
		require.Equal(c, [2]int{12, 9}, [2]int{active[0] + active[1], standby[0] + standby[1]}, last)
	}, testTimeout, 500*time.Millisecond, instance.name)
}

func awaitClientMetrics(t *testing.T, httpAddr string) {
	t.Helper()
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		resp, err := http.Get("http://" + httpAddr + "/metrics")
		require.NoError(c, err)
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		require.NoError(c, err)
		var series string
		for line := range strings.Lines(string(body)) {
			if strings.HasPrefix(line, "minikafka_client_telemetry") {
				series += line
			}
		}
		assert.Regexp(c, `_total\{metric="org.apache.kafka.producer.record.send.total".*\} [1-9]`, series)
		assert.Regexp(c, `_total\{metric="org.apache.kafka.consumer.fetch.manager.records.consumed.total".*\} [1-9]`,
			series)
		assert.Regexp(c, `_value\{metric="org.apache.kafka.stream.thread\..*thread_id=`, series)
	}, testTimeout, 500*time.Millisecond)
}
