//go:build kafka

package cluster

import (
	"flag"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/brokerproc"
)

var kafkaFaults = flag.Int("kafka-faults", 9, "number of faults to inject into Apache Kafka")

// The test measures producer pauses under the same faults on minikafka and on Apache Kafka.
func TestProducerPausesVsKafka(t *testing.T) {
	require.NoError(t, brokerproc.FetchKafka())
	for _, c := range []struct {
		name   string
		start  func(testing.TB, int, ...string) []*brokerproc.Broker
		faults int
	}{{"minikafka", brokerproc.StartCluster, *faultCount}, {"Apache Kafka", brokerproc.StartKafkaCluster, *kafkaFaults}} {
		t.Run(c.name, func(t *testing.T) {
			rng := newSeededRand(t, 0)
			nodes := c.start(t, 3)
			l := startWorkload(t, nodes)
			l.injectFaults(nodes, 1, c.faults, rng).log(t)
			l.stopAndVerify()
		})
	}
}

// Running the follower fetching test against Apache Kafka validates its expectations.
func TestRackAwareFetchOnApacheKafka(t *testing.T) {
	require.NoError(t, brokerproc.FetchKafka())
	testRackAwareFetch(t, brokerproc.StartKafkaCluster)
}

// The test measures the time from starting three combined nodes to the first fully replicated
// record. Formatting Apache Kafka's directories is not included.
func TestTimeToFirstRecordVsKafka(t *testing.T) {
	t.Run("minikafka", func(t *testing.T) { measureTimeToFirstRecord(t, brokerproc.StartQuorum(t, 3)) })
	t.Run("Apache Kafka", func(t *testing.T) {
		require.NoError(t, brokerproc.FetchKafka())
		measureTimeToFirstRecord(t, brokerproc.StartKafkaQuorum(t, 3))
	})
}

func measureTimeToFirstRecord(t *testing.T, nodes []*brokerproc.Broker) {
	t.Helper()
	start := slices.MinFunc(nodes, func(a, b *brokerproc.Broker) int { return a.StartTime.Compare(b.StartTime) }).StartTime
	client, minISR := newClient(t, []string{nodes[0].Addr}), "3"
	require.Eventually(t, func() bool {
		_, err := kadm.NewClient(client).CreateTopic(t.Context(), 1, 3, map[string]*string{"min.insync.replicas": &minISR}, "t")
		return err == nil
	}, waitTimeout, 5*time.Millisecond)
	require.NoError(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr())
	t.Logf("time from exec to the first fully replicated record: %v", time.Since(start).Round(time.Millisecond))
}
