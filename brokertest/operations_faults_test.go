package brokertest_test

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/brokertest"
	"minikafka/internal/testutil/testclient"
)

// retryAtOnce removes a client's backoff.
func retryAtOnce() kgo.Opt {
	return kgo.RetryBackoffFn(func(int) time.Duration { return time.Millisecond })
}

// produceTogether sends one record to each topic in a single request, and returns the error of each.
func produceTogether(t *testing.T, addrs []string, topics ...string) map[string]error {
	t.Helper()
	client := newApplicationClient(t, addrs, kgo.ManualFlushing(), retryAtOnce())
	results := make(chan kgo.ProduceResult, len(topics))
	for _, topic := range topics {
		client.Produce(t.Context(), &kgo.Record{Topic: topic, Value: []byte("v")}, func(r *kgo.Record, err error) {
			results <- kgo.ProduceResult{Record: r, Err: err}
		})
	}
	// A record joins a request only once the client knows its topic.
	require.Eventually(t, func() bool {
		return !slices.ContainsFunc(topics, func(topic string) bool {
			leader, _, _ := client.PartitionLeader(topic, 0)
			return leader < 0
		})
	}, testclient.Timeout, time.Millisecond)
	require.NoError(t, client.Flush(t.Context()))
	errs := map[string]error{}
	for range topics {
		result := <-results
		errs[result.Record.Topic] = result.Err
	}
	return errs
}

func TestOperationAddFault(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	for _, topic := range []string{"before", "after", "other"} {
		b.CreateTopic(topic, 1)
	}
	before := b.AddFault(brokertest.Fault{API: "Produce", Topic: "before", Error: "POLICY_VIOLATION"})
	after := b.AddFault(brokertest.Fault{API: "Produce", Topic: "after", Error: "INVALID_REQUEST", After: true})

	errs := produceTogether(t, b.Addrs(), "before", "after", "other")
	require.ErrorIs(t, errs["before"], kerr.PolicyViolation)
	require.ErrorIs(t, errs["after"], kerr.InvalidRequest)
	require.NoError(t, errs["other"])
	require.Empty(t, b.Records("before"))
	require.Len(t, b.Records("after"), 1)
	require.Len(t, b.Records("other"), 1)
	require.NotContains(t, b.Findings(), "rejected", "the client has made no mistake")

	after.AwaitFired()
	before.Remove()
	require.NoError(t, produceTogether(t, b.Addrs(), "before")["before"])
	require.Equal(t, 1, before.Fired())
}

func TestOperationLoseAck(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	b.CreateTopic("orders", 1)
	client := newApplicationClient(t, b.Addrs(), kgo.DisableIdempotentWrite(), retryAtOnce())
	rule := b.LoseAck("orders", brokertest.OnPartition(0), brokertest.Times(2))

	require.NoError(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
	rule.AwaitFired()
	require.Len(t, b.Records("orders"), 3, "each retry stores a duplicate")
	require.Contains(t, b.Findings(), "met the test's fault rule 1 (loseAck, topic orders, partition 0)")
	require.NotContains(t, b.Findings(), "rejected")
}

func TestFindingsShowFaultAndDeduplicatedRetry(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	b.CreateTopic("orders", 1)
	b.AddFault(brokertest.Fault{API: "Produce", Disconnect: "after", Times: 1})
	client := newApplicationClient(t, b.Addrs(), retryAtOnce())

	require.NoError(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
	require.Regexp(t, `(?s)fault rule 1 \(Produce\) for orders: process, then close.*resent orders-0 0 `, b.Findings())
	require.NotContains(t, b.Findings(), "Cause:")
}

func TestOperationReject(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	b.CreateTopic("orders", 1)
	b.CreateTopic("audit", 1)
	b.Reject("orders")

	errs := produceTogether(t, b.Addrs(), "orders", "audit")
	require.ErrorIs(t, errs["orders"], kerr.InvalidRecord)
	require.NoError(t, errs["audit"])
	require.Empty(t, b.Records("orders"))
	require.NoError(t, produceTogether(t, b.Addrs(), "orders")["orders"])
}

// pollUntil polls until the client has received the wanted values, in any order, and also wantErr unless it is nil.
func pollUntil(t *testing.T, client *kgo.Client, wantErr error, want ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testclient.Timeout)
	defer cancel()
	var values []string
	for hasErr := wantErr == nil; len(values) < len(want) || !hasErr; {
		fetches := client.PollFetches(ctx)
		require.NoError(t, ctx.Err(), "received %v", values)
		fetches.EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
		hasErr = hasErr || slices.ContainsFunc(fetches.Errors(), func(e kgo.FetchError) bool {
			return strings.Contains(e.Err.Error(), wantErr.Error())
		})
	}
	require.ElementsMatch(t, want, values)
}

func TestFetchErrorLeavesOtherTopicsToConsumerWithSession(t *testing.T) {
	t.Parallel()
	for api, option := range map[string]kgo.Opt{"Fetch": kgo.ConsumerGroup("g"), "ShareFetch": kgo.ShareGroup("g")} {
		t.Run(api, func(t *testing.T) {
			t.Parallel()
			b := brokertest.Start(t, "offsets.topic.num.partitions=1", "share.coordinator.state.topic.num.partitions=1",
				"group.share.min.heartbeat.interval.ms=50", "group.share.heartbeat.interval.ms=50")
			b.Seed("orders", "first order")
			b.Seed("audit", "first entry")
			alter := kmsg.NewPtrIncrementalAlterConfigsRequest()
			alter.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
				ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "g",
				Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
					{Name: "share.auto.offset.reset", Value: new("earliest")},
				},
			}}
			_, err := alter.RequestWith(t.Context(), b.Client())
			require.NoError(t, err)
			client := newApplicationClient(t, b.Addrs(), option, kgo.ConsumeTopics("orders", "audit"))
			pollUntil(t, client, nil, "first order", "first entry")

			rule := b.AddFault(brokertest.Fault{API: api, Topic: "orders", Error: "TOPIC_AUTHORIZATION_FAILED"})
			pollUntil(t, client, kerr.TopicAuthorizationFailed)
			b.Seed("orders", "second order")
			b.Seed("audit", "second entry")
			pollUntil(t, client, nil, "second entry")

			rule.Remove()
			pollUntil(t, client, nil, "second order")
		})
	}
}

// errorRecorder records the calls of Errorf, and runs its cleanups on request.
type errorRecorder struct {
	testing.TB
	errors   []string
	cleanups []func()
}

func (r *errorRecorder) Errorf(format string, args ...any) {
	r.errors = append(r.errors, fmt.Sprintf(format, args...))
}

func (r *errorRecorder) Cleanup(f func()) { r.cleanups = append(r.cleanups, f) }

func TestRuleThatNeverFiredFailsTest(t *testing.T) {
	t.Parallel()
	shared := brokertest.Start(t, "offsets.topic.num.partitions=1")
	shared.Seed("orders", "tea")
	heartbeat := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	heartbeat.Group, heartbeat.MemberID, heartbeat.RebalanceTimeoutMillis = "billing", "member", 60_000
	heartbeat.SubscribedTopicNames = []string{"orders"}
	heartbeat.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	joined, err := heartbeat.RequestWith(t.Context(), shared.Client(retryAtOnce()))
	require.NoError(t, err)
	require.Zero(t, joined.ErrorCode)

	recorder := &errorRecorder{TB: t}
	b := shared.For(recorder)
	b.AddFault(brokertest.Fault{API: "Heartbeat", Error: "REBALANCE_IN_PROGRESS"})
	b.AddFault(brokertest.Fault{Group: "biling", DelayMs: 1})
	b.Reject("order")
	b.LoseAck("orders")
	b.LoseAck("orders").Remove()
	b.AddFault(brokertest.Fault{API: "EndTxn", DelayMs: 1, Probability: 0.5})
	want := []string{
		"Fault rule 1 (Heartbeat) never fired: the members of group billing send ConsumerGroupHeartbeat instead; " +
			"the events rebalance, evict and failCommit work with both classic and KIP-848 groups.",
		"Fault rule 2 (any API, group biling) never fired: group biling does not exist.",
		"Fault rule 3 (reject, topic order) never fired: topic order does not exist.",
		"Fault rule 4 (loseAck, topic orders) never fired: no matching request has arrived since it was added.",
	}
	require.Contains(t, b.Findings(), "Unused fault rules:\n  "+strings.Join(want, "\n  "))
	for _, cleanup := range recorder.cleanups {
		cleanup()
	}
	require.Len(t, recorder.errors, len(want))
	for i := range want {
		require.Contains(t, recorder.errors[i], want[i])
	}

	recorder.errors, recorder.cleanups = nil, nil
	b.Reject("ordres")
	used := b.Reject("orders")
	record := &kgo.Record{Topic: "orders"}
	require.ErrorIs(t, shared.Client().ProduceSync(t.Context(), record).FirstErr(), kerr.InvalidRecord)
	shared.Reset()
	require.Equal(t, 1, used.Fired())
	for _, cleanup := range recorder.cleanups {
		cleanup()
	}
	require.Len(t, recorder.errors, 1, "a reset must not hide the rule")
	require.Contains(t, recorder.errors[0], "topic ordres does not exist")
}

// leaders returns the leader of each partition of a topic, as one node reports it.
func leaders(t *testing.T, node *brokertest.Broker, topic string) (ids []int32) {
	t.Helper()
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	resp, err := req.RequestWith(t.Context(), node.Client().SeedBrokers()[0])
	require.NoError(t, err)
	ids = make([]int32, len(resp.Topics[0].Partitions))
	for _, p := range resp.Topics[0].Partitions {
		ids[p.Partition] = p.Leader
	}
	return ids
}

func TestOperationMoveLeader(t *testing.T) {
	t.Parallel()
	c := brokertest.StartCluster(t, 2)
	admin := kadm.NewClient(c.Client())
	for topic, replicas := range map[string]int16{"replicated": 2, "single": 1} {
		_, err := admin.CreateTopic(t.Context(), 2, replicas, nil, topic)
		require.NoError(t, err)
		c.SeedPartition(topic, 0, "before")
		before := leaders(t, c.Node(1), topic)

		moves := c.MoveLeader(topic)
		require.Equal(t, []brokertest.LeaderMove{
			{Partition: 0, From: before[0], To: 3 - before[0]}, {Partition: 1, From: before[1], To: 3 - before[1]},
		}, moves)
		// Automatic balancing elects the preferred leaders.
		_, err = admin.ElectLeaders(t.Context(), kadm.ElectPreferredReplica, nil)
		require.NoError(t, err)
		for id := 1; id <= 2; id++ {
			require.Equal(t, []int32{moves[0].To, moves[1].To}, leaders(t, c.Node(id), topic))
		}

		c.SeedPartition(topic, 0, "after")
		require.Len(t, c.MoveLeader(topic, 0), 1)
		require.Equal(t, []int32{before[0], moves[1].To}, leaders(t, c.Node(2), topic))
		require.Equal(t, []string{"before", "after"}, testclient.ConsumeValues(t, c, topic, 2))
	}
	require.Contains(t, c.Findings(), "the test moved the leader of ")

	c.StopNode(2)
	r := fatalRecorder{t, make(chan string)}
	go c.For(r).MoveLeader("replicated")
	require.Contains(t, <-r.message, "start three nodes")
}

func requireRefusesConnections(t *testing.T, addr string) {
	t.Helper()
	require.Eventually(t, func() bool { // A process that is being forked holds a copy of the socket.
		conn, err := net.Dial("tcp", addr)
		if err == nil {
			_ = conn.Close()
		}
		return err != nil
	}, testclient.Timeout, time.Millisecond)
}

func TestOperationKillNode(t *testing.T) {
	t.Parallel()
	c := brokertest.StartCluster(t, 3)
	c.Seed("orders", "before")
	leader := int(leaders(t, c.Node(1), "orders")[0])
	addr := c.Node(leader).Addr

	c.KillNode(leader)
	requireRefusesConnections(t, addr)
	c.Seed("orders", "after")
	require.Equal(t, []string{"before", "after"}, testclient.ConsumeValues(t, c, "orders", 2))
	require.Contains(t, c.Findings(), fmt.Sprint("the test killed node ", leader))
}

func TestOperationStopNode(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	b.StopNode()
	requireRefusesConnections(t, b.Addr)
	b.Reset()
	b.Seed("orders", "tea")
}

func TestOperationStartNode(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	client := newApplicationClient(t, b.Addrs(), kgo.ConsumeTopics("orders"), retryAtOnce())
	var want []string
	for _, end := range []func(){b.KillNode, b.StopNode} {
		want = append(want, fmt.Sprint(len(want)))
		b.Seed("orders", want[len(want)-1])
		end()
		b.StartNode()
	}
	pollUntil(t, client, nil, want...)
}
