package langs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/clients/sample"
	"minikafka/compat-tests/harness/brokerproc"
)

// testTimeout only detects hangs. On an overloaded host, a JVM needs a minute to start its clients.
const testTimeout = 3 * time.Minute

// brokerProperties shorten group session timeouts and heartbeat intervals to speed up the tests.
var brokerProperties = []string{
	"group.initial.rebalance.delay.ms=0",
	"group.min.session.timeout.ms=1000",
	"group.consumer.min.session.timeout.ms=1000",
	"group.consumer.session.timeout.ms=5000",
	"group.consumer.min.heartbeat.interval.ms=100",
	"group.consumer.heartbeat.interval.ms=500",
}

// testCluster is either MINIKAFKA_TEST_NODES Mini Kafka brokers or the Apache Kafka at
// MINIKAFKA_TEST_BOOTSTRAP. Apache Kafka is shared by all scenarios and never restarted, because
// its 10-20 s restart causes application errors.
type testCluster struct {
	addr    string               // Comma-separated broker addresses.
	brokers []*brokerproc.Broker // Nil for an external Apache Kafka.
}

// startClusterParallel marks the test as parallel and starts its cluster.
func startClusterParallel(t *testing.T) *testCluster {
	t.Helper()
	t.Parallel()
	return startCluster(t)
}

func startCluster(t *testing.T, properties ...string) *testCluster {
	t.Helper()
	properties = append(properties, brokerProperties...)
	if addr := os.Getenv(brokerproc.BootstrapEnv); addr != "" {
		return &testCluster{addr: addr}
	}
	n, _ := strconv.Atoi(os.Getenv(brokerproc.NodesEnv)) //nolint:errcheck // an unset variable selects a single broker
	if n < 2 {
		b := brokerproc.Start(t, properties...)
		return &testCluster{addr: b.Addr, brokers: []*brokerproc.Broker{b}}
	}
	properties = append([]string{"default.replication.factor=3", "min.insync.replicas=2"}, properties...)
	c := brokerproc.StartCluster(t, brokerproc.SingleController(brokerproc.MiniKafka, n, properties...))
	return &testCluster{addr: c.Addr(), brokers: c.Nodes}
}

// killAndRestartCoordinator crashes and restarts the group's coordinator. It does nothing for an
// external cluster.
func (s *testCluster) killAndRestartCoordinator(t *testing.T, group string) {
	t.Helper()
	if b := s.findCoordinator(t, group); b != nil {
		require.NoError(t, b.Kill())
		require.NoError(t, b.Run())
	}
}

func (s *testCluster) restartCoordinator(t *testing.T, group string) {
	t.Helper()
	if b := s.findCoordinator(t, group); b != nil {
		require.NoError(t, b.Stop())
		require.NoError(t, b.Run())
	}
}

func (s *testCluster) findCoordinator(t *testing.T, group string) (found *brokerproc.Broker) {
	t.Helper()
	if s.brokers == nil {
		return nil
	}
	admin := kadm.NewClient(newFranzClient(t, s.addr))
	require.Eventually(t, func() bool {
		resp := admin.FindGroupCoordinators(t.Context(), group)[group]
		if resp.Err == nil {
			found = s.brokers[resp.NodeID-1]
		}
		return resp.Err == nil
	}, testTimeout, 20*time.Millisecond)
	return found
}

// newFranzClient returns the client that tests use to create topics, produce load and read results.
func newFranzClient(t *testing.T, addr string, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	cl, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(strings.Split(addr, ",")...), kgo.AlwaysRetryEOF(), kgo.MetadataMinAge(50 * time.Millisecond),
		kgo.MetadataMaxAge(time.Second),
		kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }),
	}, opts...)...)
	require.NoError(t, err)
	t.Cleanup(cl.Close)
	return cl
}

func createUniqueTopic(t *testing.T, cl *kgo.Client, partitions int32) string {
	t.Helper()
	name := sample.Topic(t)
	createTopic(t, cl, name, partitions)
	return name
}

// createTopic creates a topic and waits until its leaders serve it. CreateTopics returns before the
// brokers have applied the metadata, and newFranzClient retries an unknown topic for only about 200 ms.
func createTopic(t *testing.T, cl *kgo.Client, name string, partitions int32) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	admin := kadm.NewClient(cl)
	_, err := admin.CreateTopic(ctx, partitions, -1, nil, name)
	require.NoError(t, err)
	brokerproc.Await(t, testTimeout, "the leaders of "+name, func(ctx context.Context) error {
		ends, err := admin.ListEndOffsets(ctx, name)
		if err = errors.Join(err, ends.Error()); err == nil && len(ends[name]) != int(partitions) {
			return fmt.Errorf("%d of %d partitions are listed", len(ends[name]), partitions)
		}
		return err
	})
}

// sumEndOffsets returns the sum of a topic's end offsets, or 0 if ListOffsets fails.
func sumEndOffsets(t *testing.T, cl *kgo.Client, topic string) int64 {
	t.Helper()
	var sum int64
	ends, err := kadm.NewClient(cl).ListEndOffsets(t.Context(), topic)
	if err == nil {
		ends.Each(func(o kadm.ListedOffset) { sum += max(o.Offset, 0) })
	}
	return sum
}
