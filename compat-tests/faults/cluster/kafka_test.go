package cluster

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testtier"
)

// The test measures producer pauses under the same faults on minikafka and on Apache Kafka.
func TestProducerPausesVsKafka(t *testing.T) {
	testtier.OnlyByName(t)
	prereq.Need(t, prereq.Kafka)
	for _, c := range []struct {
		impl   brokerproc.Implementation
		faults int
	}{{brokerproc.MiniKafka, 30}, {brokerproc.ApacheKafka, faultCount}} {
		t.Run(string(c.impl), func(t *testing.T) {
			rng := newSeededRand(t, 0)
			nodes := brokerproc.StartCluster(t, brokerproc.SingleController(c.impl, 3, brokerproc.NotDurable)).Nodes
			l := startWorkload(t, nodes)
			l.injectFaults(nodes, 1, c.faults, rng).log(t)
			l.stopAndVerify()
		})
	}
}

// Running the follower fetching test against Apache Kafka validates its expectations.
func TestRackAwareFetchOnApacheKafka(t *testing.T) {
	prereq.Need(t, prereq.Kafka)
	testRackAwareFetch(t, brokerproc.ApacheKafka)
}

// The test measures the time from starting three combined nodes to the first fully replicated
// record. Formatting Apache Kafka's directories is not included.
func TestTimeToFirstRecordVsKafka(t *testing.T) {
	testtier.OnlyByName(t)
	prereq.Need(t, prereq.Kafka)
	for _, impl := range []brokerproc.Implementation{brokerproc.MiniKafka, brokerproc.ApacheKafka} {
		t.Run(string(impl), func(t *testing.T) {
			c := brokerproc.NewCluster(t, brokerproc.CombinedNodes(impl, 3))
			if impl == brokerproc.ApacheKafka {
				require.NoError(t, brokerproc.ForEachConcurrently(c.Nodes, (*brokerproc.Broker).Format))
			}
			require.NoError(t, c.Run())
			measureTimeToFirstRecord(t, c.Nodes)
		})
	}
}

func measureTimeToFirstRecord(t *testing.T, nodes []*brokerproc.Broker) {
	t.Helper()
	start := slices.MinFunc(nodes, func(a, b *brokerproc.Broker) int { return a.StartTime.Compare(b.StartTime) }).
		StartTime
	client, minISR := newClient(t, []string{nodes[0].Addr}), "3"
	require.Eventually(t, func() bool {
		_, err := kadm.NewClient(client).CreateTopic(
			t.Context(), 1, 3, map[string]*string{"min.insync.replicas": &minISR}, "t",
		)
		return err == nil
	}, waitTimeout, 5*time.Millisecond)
	require.NoError(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr())
	t.Logf("time from exec to the first fully replicated record: %v", time.Since(start).Round(time.Millisecond))
}
