package brokertest_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"minikafka/brokertest"
)

const secondsFinding = "till has written a date in 1970, as with timestamps in seconds"

// innerTest is a test whose failure and log do not reach the real one.
type innerTest struct {
	testing.TB
	name      string
	hasFailed bool
	cleanups  []func()
	logs      []string
}

func (i *innerTest) Name() string     { return i.name }
func (i *innerTest) Fail()            { i.hasFailed = true }
func (i *innerTest) Failed() bool     { return i.hasFailed }
func (i *innerTest) Cleanup(f func()) { i.cleanups = append(i.cleanups, f) }
func (i *innerTest) Log(args ...any)  { i.logs = append(i.logs, fmt.Sprint(args...)) }

// runInner runs a test and its cleanups, and returns what it has logged.
func runInner(t *testing.T, name string, test func(testing.TB)) (logs []string) {
	inner := &innerTest{TB: t, name: name}
	defer func() {
		if failure := recover(); failure != nil {
			require.Equal(t, "on purpose", failure)
		}
		logs = inner.logs
	}()
	defer func() {
		for _, cleanup := range slices.Backward(inner.cleanups) {
			cleanup()
		}
	}()
	test(inner)
	return nil
}

// produceInSeconds makes a mistake that the broker sees at once.
func produceInSeconds(t *testing.T, addrs []string, topic string, opts ...kgo.Opt) {
	t.Helper()
	client := connectTo(t, addrs, append(opts, kgo.ClientID("till"), kgo.AllowAutoTopicCreation())...)
	defer client.Close()
	record := &kgo.Record{Topic: topic, Timestamp: time.UnixMilli(time.Now().Unix())}
	require.NoError(t, client.ProduceSync(t.Context(), record).FirstErr())
}

func TestOnlyFailedTestLogsFindings(t *testing.T) {
	t.Parallel()
	run := func(end func(testing.TB)) []string {
		return runInner(t, "Test", func(inner testing.TB) {
			b := brokertest.Start(inner)
			produceInSeconds(t, b.Addrs(), "orders")
			require.Contains(t, b.For(inner).Findings(), secondsFinding)
			end(inner)
		})
	}
	require.Empty(t, run(func(testing.TB) {}))
	for _, fail := range []func(testing.TB){testing.TB.Fail, func(testing.TB) { panic("on purpose") }} {
		logs := run(fail)
		require.Len(t, logs, 1)
		require.Contains(t, logs[0], secondsFinding)
		require.Contains(t, logs[0], "till  produced orders-0 0")
	}
}

func TestFindingsOfSharedBrokerOmitEarlierTests(t *testing.T) {
	t.Parallel()
	parentLogs := runInner(t, "Test", func(parent testing.TB) {
		shared := brokertest.Start(parent)
		require.Empty(t, runInner(t, "Test/first", func(inner testing.TB) {
			produceInSeconds(t, shared.For(inner).Addrs(), "earlier")
		}))
		logs := runInner(t, "Test/second", func(inner testing.TB) {
			produceInSeconds(t, shared.For(inner).Addrs(), "orders")
			shared.For(inner).Seed("payments", "tea")
			inner.Fail()
			parent.Fail()
		})
		require.Len(t, logs, 1)
		require.Contains(t, logs[0], "A record in orders-0")
		require.Contains(t, logs[0], "produced payments-0 0")
		require.NotContains(t, logs[0], "earlier")
	})
	require.Empty(t, parentLogs)
}

func TestFindingsOmitBrokerThatFailedSubtestHasNotUsed(t *testing.T) {
	t.Parallel()
	runParent := func(subtest func(testing.TB)) []string {
		return runInner(t, t.Name(), func(parent testing.TB) {
			brokertest.Start(parent)
			runInner(t, t.Name()+"/own", subtest)
			parent.Fail()
		})
	}
	require.Empty(t, runParent(func(inner testing.TB) {
		produceInSeconds(t, brokertest.Start(inner).Addrs(), "orders")
		inner.Fail()
	}))
	logs := runParent(testing.TB.Fail)
	require.Len(t, logs, 1)
	require.Contains(t, logs[0], "No client has produced")
}

func TestFindingsIgnoreReadsOfAwaitMethods(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, "offsets.topic.num.partitions=1")
	b.CreateTopic("orders", 1)
	require.NoError(t, b.Client().ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
	offsets := kadm.Offsets{"orders": {0: {Topic: "orders", At: 1, LeaderEpoch: -1}}}
	require.NoError(t, kadm.NewClient(b.Client()).CommitAllOffsets(t.Context(), "billing", offsets))
	for range 3 {
		b.AwaitCaughtUp("billing", "orders")
	}
	require.NotContains(t, b.Findings(), "Cause:")
	require.NotContains(t, b.Findings(), "fetched")
}

func TestFindingsShowReadsOfTheFixturesClient(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	b.Seed("orders", "tea")
	require.NoError(t, b.Client(kgo.ConsumeTopics("orders")).PollFetches(t.Context()).Err())
	require.Contains(t, b.Findings(), "brokertest  fetched orders-0 0")
}

func TestFindingsCoverAllNodesOfSecuredCluster(t *testing.T) {
	t.Parallel()
	properties, tlsConfig := securedProperties(t)
	c := brokertest.StartCluster(t, 2, append(properties, "default.replication.factor=1")...)
	c.CreateTopic("orders", 2)
	c.CreateUser("alice", "password")
	c.Allow("User:alice", "orders")
	produceInSeconds(t, c.Addrs(), "orders", kgo.DialTLSConfig(tlsConfig),
		kgo.SASL(scram.Auth{User: "alice", Pass: "password"}.AsSha512Mechanism()))
	c.SeedPartition("orders", 0, "tea")
	c.SeedPartition("orders", 1, "milk")

	c.KillNode(2)
	findings := c.Node(1).Findings()
	require.Contains(t, findings, secondsFinding)
	require.Contains(t, findings, "test-kit  produced orders-0")
	require.Contains(t, findings, "test-kit  produced orders-1")
	require.Contains(t, findings, "Broker 2 is stopped")
}

func TestFindingsReportMissingActivity(t *testing.T) {
	t.Parallel()
	c := brokertest.StartCluster(t, 1)
	c.StopNode(1)
	c.StartNode(1)
	require.Contains(t, c.Findings(), "The activity on broker 1 before its restart is missing.")

	require.Equal(t,
		"The findings are not available: no broker records what its clients do; set minikafka.activity.enable=true",
		brokertest.Start(t, "minikafka.activity.enable=false").Findings())
}

func TestFindingsDoNotCountCompactedRecords(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, "offsets.topic.num.partitions=1")
	b.CreateTopic("prices", 1, "cleanup.policy=compact")
	producer := b.Client()
	for _, key := range []string{"ink", "ink", "pen"} {
		require.NoError(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "prices", Key: []byte(key)}).FirstErr())
	}
	b.Compact("prices")
	offsets := kadm.Offsets{"prices": {0: {Topic: "prices", At: 0, LeaderEpoch: -1}}}
	require.NoError(t, kadm.NewClient(producer).CommitAllOffsets(t.Context(), "shop", offsets))
	require.Contains(t, b.Findings(), "the test compacted prices")
	require.Regexp(t, `shop +no reader +no members; (up to 3|2) records wait`, b.Findings())
}
