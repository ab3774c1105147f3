package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/admin"
	"minikafka/cli/kafkatools"
	"minikafka/internal/diagnosis/explain"
	"minikafka/internal/kclient"
	"minikafka/internal/spec/catchup"
	"minikafka/internal/spec/groupreport"
	"minikafka/internal/spec/privatetag"
	"minikafka/internal/testutil/testclient"
	"minikafka/internal/testutil/testtier"
	"minikafka/protocol"
)

func newClientWith(t *testing.T, broker string, option kgo.Opt) *kgo.Client {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(broker), option)
	require.NoError(t, err)
	t.Cleanup(client.Close)
	return client
}

// produceAt writes n records with one key and timestamp to partition 0 of orders.
func produceAt(t *testing.T, client *kgo.Client, n int, timestamp time.Time) {
	t.Helper()
	records := make([]*kgo.Record, n)
	for i := range records {
		records[i] = &kgo.Record{Topic: "orders", Key: []byte("big customer"), Timestamp: timestamp}
	}
	require.NoError(t, client.ProduceSync(t.Context(), records...).FirstErr())
}

func commitOrders(t *testing.T, client *kgo.Client, offset int64) {
	t.Helper()
	var offsets kadm.Offsets
	offsets.AddOffset("orders", 0, offset, -1)
	require.NoError(t, kadm.NewClient(client).CommitAllOffsets(t.Context(), "billing", offsets))
}

// awaitMatch repeats a command, because a forecast omits what an overloaded broker does not return in time.
func (t testCLI) awaitMatch(line, pattern string) (output string) {
	t.Helper()
	require.EventuallyWithT(t, func(collect *assert.CollectT) {
		output = t.runLine(line)
		require.Regexp(collect, pattern, output)
	}, time.Minute, 250*time.Millisecond)
	return output
}

func TestGroupShowForecastsStoppedGroup(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t, "minikafka.activity.enable=false", "minikafka.history.enable=false")
	s.runLine("topic create orders -p 3 -c retention.ms=5d")
	client := newClientWith(t, s.broker, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	produceAt(t, client, 10, time.Now().Add(-4*24*time.Hour))
	produceAt(t, client, 40, time.Now().Add(-3*time.Hour))
	commitOrders(t, client, 10)
	const forecast = `billing in orders: lag 40, no members
  By its timestamp, the oldest waiting record is 3 h old.
  Unless it moves on, retention.ms can delete waiting records in about 4.9 days.
  Of the next 40 records in partition 0, 40 have the key "big customer".
`
	s.awaitMatch("group show billing", forecast)
	s.awaitMatch("trace", forecast)
	s.runLine("topic alter orders -c retention.bytes=100 --allow-data-loss")
	s.awaitMatch("group show billing", "beyond retention.bytes")

	commitOrders(t, client, 50)
	require.NotContains(t, s.runLine("group show billing"), "billing in orders")
	s.runLine("produce orders -p 1 a b c")
	s.awaitMatch("group show billing", `(?s)lag 3, coordinator.*orders +1 +none +3 +3 +none\n\n.*without a commit`)
	require.Regexp(t, `"lag": 3,\s+"isLagUpperBound": true`, s.runLine("group list -o json"))
}

func TestGroupShowDoesNotTakeMarkersForRecords(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.runLine("topic create orders -p 1")
	producer := newClientWith(t, s.broker, kgo.TransactionalID("p"))
	for _, outcome := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort} {
		require.NoError(t, producer.BeginTransaction())
		produceAt(t, producer, 1, time.Now().Add(-24*time.Hour))
		require.NoError(t, producer.EndTransaction(t.Context(), outcome))
	}
	client := testclient.New(t, s.broker)
	commitOrders(t, client, 1)
	s.awaitMatch("group show billing", "lag 3, only markers\n  No committed record waits")
	produceAt(t, client, 1, time.Now().Add(-3*time.Hour))
	s.awaitMatch("group show billing", "record is 3 h old")
}

func TestSlowGroupIsFallingBehindForThoseWhoMayDescribeIt(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	s := startBrokerAndCLI(t, "minikafka.history.interval.ms=1000", "minikafka.activity.enable=true",
		"allow.everyone.if.no.acl.found=true",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
	s.runLine("topic create orders -p 1")
	client := testclient.New(t, s.broker)
	cluster := admin.NewCluster(client)
	key := catchup.Key{Group: "billing", Topic: "orders"}
	var offset int64
	step := func() {
		produceAt(t, client, 50, time.Now().Add(-time.Hour)) // A replay.
		offset += 10
		commitOrders(t, client, offset)
	}
	for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(500 * time.Millisecond) {
		require.True(t, time.Now().Before(deadline), "the group is not falling behind")
		step()
		analysis, err := cluster.Activity(t.Context())
		require.NoError(t, err)
		if cluster.AddTrends(t.Context(), analysis, explain.Selector{})[key].Trend != catchup.FallingBehind {
			continue
		}
		var shown struct{ Forecasts []catchup.Forecast }
		require.NoError(t, json.Unmarshal([]byte(s.runLine("group show billing -o json")), &shown))
		if f := shown.Forecasts[0]; f.Trend == catchup.FallingBehind && f.LagSeconds == nil {
			require.Greater(t, *f.In, *f.Out)
			break
		}
	}
	step()
	s.awaitMatch("trace",
		`(?s)billing +falling behind +about .*billing in orders: lag \d+, falling behind\n  About \S+ offsets/s were written`)

	deny := kadm.NewACLs().Deny("User:*").DenyHosts("*").Topics("orders").
		ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpAll)
	_, err := cluster.CreateACLs(t.Context(), deny)
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		result, _, err := kclient.CallExtension(t.Context(), client, privatetag.GroupReports,
			groupreport.Query{Samples: true})
		return err == nil && len(result.Groups) == 0
	}, time.Minute, 10*time.Millisecond)
}

func TestGroupShowNamesCurrentClientOfStaticMember(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	_, err := kadm.NewClient(testclient.New(t, s.broker)).FetchOffsets(t.Context(), "static")
	require.NoError(t, err)
	for _, id := range []string{"fenced", "current"} {
		member := &protocol.Client{Address: s.broker, ID: id}
		defer member.Close()
		_, err = member.Do(t.Context(), joinRequests()["static"])
		require.NoError(t, err)
	}
	s.awaitMatch("group show static -o json", `"groupInstanceId": "worker-1",\s+"clientId": "current"`)
}

func TestStoppedShareGroupKeepsItsStartOffset(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	s.runLine("topic create orders -p 1")
	client := testclient.New(t, s.broker)
	produceAt(t, client, 10, time.Now().Add(-24*time.Hour))
	req := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "workers",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "share.auto.offset.reset", Value: new("earliest")},
		},
	}}}
	_, err := req.RequestWith(t.Context(), client)
	require.NoError(t, err)
	s.runLine("consume orders --share-group workers -n 10")
	produceAt(t, client, 5, time.Now().Add(-3*time.Hour))
	s.awaitMatch("group show workers", `(?s)orders +0 +10 +15 +5 .*record is 3 h old`)

	groups, err := admin.NewCluster(client).PartitionConsumers(t.Context(), "orders", 0)
	require.NoError(t, err)
	verdict := func(start, lag, offset int64) string {
		o := groups[0].Offsets[0]
		o.Committed, o.Lag = start, lag
		return fmt.Sprint(groups[0].HasPassed(o, offset))
	}
	require.EqualValues(t, 10, groups[0].Offsets[0].Committed)
	require.Equal(t, "true true", verdict(10, 5, 3))
	require.Equal(t, "false true", verdict(10, 5, 10))
	// Apache Kafka reports only the earlier start offset.
	require.Equal(t, "false false", verdict(0, 5, 3))
	require.Equal(t, "true true", verdict(0, 0, 3))
}

func TestGroupReportNamesOnlyClientsOfClassicGroups(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	client := testclient.New(t, s.broker)
	_, err := kadm.NewClient(client).FetchOffsets(t.Context(), "static")
	require.NoError(t, err)
	joins := joinRequests()
	joins["consumer"].(*kmsg.ConsumerGroupHeartbeatRequest).InstanceID = new("worker-1")
	groups := []string{"static", "consumer"}
	for _, group := range groups {
		member := &protocol.Client{Address: s.broker, ID: "app"}
		defer member.Close()
		s.awaitMatch("group show "+group, "does not exist") // Its coordinator has loaded.
		_, err = member.Do(t.Context(), joins[group])
		require.NoError(t, err)
		s.awaitMatch("group show "+group, "1 member")
	}
	result, _, err := kclient.CallExtension(t.Context(), client, privatetag.GroupReports,
		groupreport.Query{Groups: groups, Clients: true})
	require.NoError(t, err)
	require.Contains(t, result.Groups, "static")
	require.NotContains(t, result.Groups, "consumer")
}

func TestRatesOnSeveralNodesAndAfterCoordinatorMoves(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	nodes := starter().StartCluster(t, 3, "minikafka.history.interval.ms=1000", "offsets.topic.num.partitions=3",
		"share.coordinator.state.topic.num.partitions=3")
	s := newTestCLI(t, nodes.Addrs()[0])
	nodes.CreateTopic("orders", 12)
	client := nodes.NewClient(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	produceAt(t, client, 40, time.Now()) // Most share coordinators see no lag.
	commitOrders(t, client, 10)
	require.EventuallyWithT(t, func(collect *assert.CollectT) {
		reset := kafkatools.ShareGroups()
		reset.SetOut(io.Discard)
		reset.SetArgs([]string{
			"--bootstrap-server", s.broker, "--reset-offsets", "--group", "workers", "--topic", "orders",
			"--to-earliest", "--execute",
		})
		require.NoError(collect, reset.ExecuteContext(t.Context()))
		require.Contains(collect, s.runLine("group show workers"), "lag 40")
	}, time.Minute, time.Second)

	const rate = ", no members\n  No offsets were written in the last"
	s.awaitMatch("group show billing", "billing in orders: lag 30"+rate)
	s.awaitMatch("group show workers", "workers in orders: lag 40"+rate)

	billing, err := admin.NewCluster(client).FindGroup(t.Context(), "billing")
	require.NoError(t, err)
	nodes.StopNode(int(billing.Coordinator))
	s = newTestCLI(t, nodes.Addrs()[0])
	s.awaitMatch("group show billing", "billing in orders: lag 30"+rate)
	s.awaitMatch("group show workers", "workers in orders: lag 40"+rate)
}
