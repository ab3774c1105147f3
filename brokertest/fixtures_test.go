package brokertest_test

import (
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/brokertest"
	"minikafka/internal/testutil/testtier"
)

func TestDefaultClusterSurvivesLossOfAnyNode(t *testing.T) {
	testtier.Require(t, testtier.Release)
	testtier.NoRace(t)
	t.Parallel()
	c := brokertest.StartCluster(t, 3)
	c.CreateTopic("orders", 3)
	for id := 1; id <= 3; id++ {
		c.KillNode(id)
		for i := range 10 {
			c.SeedRecords(&kgo.Record{Topic: "orders", Key: fmt.Append(nil, i)})
		}
		c.StartNode(id)
		client, err := kgo.NewClient(kgo.SeedBrokers(c.Addrs()...), kgo.MetadataMinAge(10*time.Millisecond))
		require.NoError(t, err)
		require.Eventually(t, func() bool {
			resp, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), client)
			return err == nil &&
				!slices.ContainsFunc(resp.Topics[0].Partitions, func(p kmsg.MetadataResponseTopicPartition) bool {
					return len(p.ISR) < 3
				})
		}, time.Minute, 20*time.Millisecond)
		client.Close()
	}
}

func TestSeededRecordsAreConsumedAndFaultsReachOpenFetchSessions(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	b.CreateTopic("orders", 1, "retention.ms=60000")
	b.Seed("orders", "tea", "milk")
	client, err := kgo.NewClient(
		kgo.SeedBrokers(b.Addr), kgo.ConsumeTopics("orders"), kgo.FetchMaxWait(10*time.Millisecond),
	)
	require.NoError(t, err)
	defer client.Close()
	require.Equal(t, "tea", string(client.PollFetches(t.Context()).Records()[0].Value))
	b.AddFault(brokertest.Fault{API: "Fetch", Topic: "orders", Error: "TOPIC_AUTHORIZATION_FAILED"})
	for err == nil {
		err = client.PollFetches(t.Context()).Err()
	}
	require.ErrorIs(t, err, kerr.TopicAuthorizationFailed)
}

func TestFaultsApplyToAllNodesAndAreRemovedIndividually(t *testing.T) {
	t.Parallel()
	c := brokertest.StartCluster(t, 2)
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Addrs()...))
	require.NoError(t, err)
	defer client.Close()
	codes := func() (codes [2]int16) {
		for i := range codes {
			resp, err := kmsg.NewPtrListGroupsRequest().RequestWith(t.Context(), client.Broker(i+1))
			require.NoError(t, err)
			codes[i] = resp.ErrorCode
		}
		return codes
	}
	first := c.AddFault(brokertest.Fault{API: "ListGroups", Node: new(int32(2)), Error: "INVALID_REQUEST"})
	second := c.AddFault(brokertest.Fault{API: "ListGroups", Error: "POLICY_VIOLATION"})
	require.Equal(t, [2]int16{44, 42}, codes())
	first.Remove()
	require.Equal(t, [2]int16{44, 44}, codes())
	second.Remove()
	require.Equal(t, [2]int16{}, codes())
}

// fatalRecorder records the message of Fatalf instead of failing the test.
type fatalRecorder struct {
	testing.TB
	message chan string
}

func (r fatalRecorder) Fatalf(format string, args ...any) {
	r.message <- fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func TestMisspelledPropertyFailsTest(t *testing.T) {
	r := fatalRecorder{t, make(chan string)}
	go brokertest.Start(r, "num.partition=3")
	require.Equal(t, "brokertest: unknown property num.partition: did you mean num.partitions?", <-r.message)
}

func TestTopicIsCreatedWhileNodeIsStopped(t *testing.T) {
	testtier.NoRace(t)
	t.Parallel()
	c := brokertest.StartWithSingleController(t, 2, "default.replication.factor=2")
	c.CreateTopic("before", 2) // Node 2 leads a partition, so it needs a controlled shutdown.
	c.StopNode(2)
	c.CreateTopic("after", 2)
	c.Seed("after", "tea")
}
