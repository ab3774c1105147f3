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

var kafkaFaults = flag.Int("kafka-faults", 9, "how many brokers of Apache Kafka are killed, paused or restarted")

// What a producer notices of the same faults, on three brokers of ours and then on three of Apache Kafka.
func TestPausesBesideApacheKafka(t *testing.T) {
	require.NoError(t, brokerproc.FetchKafka())
	for _, c := range []struct {
		name   string
		start  func(testing.TB, int, ...string) []*brokerproc.Broker
		faults int
	}{{"minikafka", brokerproc.StartCluster, *faults}, {"Apache Kafka", brokerproc.StartKafkaCluster, *kafkaFaults}} {
		t.Run(c.name, func(t *testing.T) {
			random := randomFaults(t, 0)
			nodes := c.start(t, 3)
			l := startLoad(t, nodes)
			l.suffer(nodes, 1, c.faults, random).log(t)
			l.end()
		})
	}
}

// The same on Apache Kafka, which the test's expectations are of.
func TestConsumersOfApacheKafkaReadInTheirRack(t *testing.T) {
	require.NoError(t, brokerproc.FetchKafka())
	readInRacks(t, brokerproc.StartKafkaCluster)
}

// From the exec of three nodes, each a controller too, to a record on three replicas. Apache Kafka's directories are formatted before that.
func TestFirstRecordBesideApacheKafka(t *testing.T) {
	t.Run("minikafka", func(t *testing.T) { firstRecord(t, brokerproc.StartQuorum(t, 3)) })
	t.Run("Apache Kafka", func(t *testing.T) {
		require.NoError(t, brokerproc.FetchKafka())
		firstRecord(t, brokerproc.StartKafkaQuorum(t, 3))
	})
}

func firstRecord(t *testing.T, nodes []*brokerproc.Broker) {
	t.Helper()
	began := slices.MinFunc(nodes, func(a, b *brokerproc.Broker) int { return a.Began.Compare(b.Began) }).Began
	client, minISR := newClient(t, []string{nodes[0].Addr}), "3"
	require.Eventually(t, func() bool {
		_, err := kadm.NewClient(client).CreateTopic(t.Context(), 1, 3, map[string]*string{"min.insync.replicas": &minISR}, "t")
		return err == nil
	}, patience, 5*time.Millisecond)
	require.NoError(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr())
	t.Logf("from exec to a record on three replicas: %v", time.Since(began).Round(time.Millisecond))
}
