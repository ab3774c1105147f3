package brokertest_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/brokertest"
)

// groupMember is a consumer of "orders" in group "billing".
type groupMember struct {
	*kgo.Client
	callbacks chan string // "assigned", "revoked" or "lost", for each callback that has partitions.
}

func startGroupMember(t *testing.T, b *brokertest.Broker, opts ...kgo.Opt) *groupMember {
	t.Helper()
	m := &groupMember{callbacks: make(chan string, 100)}
	report := func(name string) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
			if len(partitions["orders"]) > 0 {
				m.callbacks <- name
			}
		}
	}
	m.Client = newApplicationClient(t, b.Addrs(), append([]kgo.Opt{
		kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit(),
		kgo.RetryBackoffFn(func(int) time.Duration { return 10 * time.Millisecond }),
		kgo.OnPartitionsAssigned(report("assigned")), kgo.OnPartitionsRevoked(report("revoked")),
		kgo.OnPartitionsLost(report("lost")),
	}, opts...)...)
	return m
}

func (m *groupMember) requireCallbacks(t *testing.T, names ...string) {
	t.Helper()
	for _, name := range names {
		select {
		case got := <-m.callbacks:
			require.Equal(t, name, got)
		case <-time.After(time.Minute):
			t.Fatalf("timed out waiting for the callback %q", name)
		}
	}
}

// pollValues is like requirePolled, but ignores errors, because franz-go reports an eviction as
// one.
func (m *groupMember) pollValues(t *testing.T, n int) (values []string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for len(values) < n {
		require.NoError(t, ctx.Err(), "after %q", values)
		m.PollFetches(ctx).EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
	}
	return values
}

// forEachGroupProtocol runs test with a broker that has "orders", and the option that selects the
// protocol.
func forEachGroupProtocol(t *testing.T, test func(*testing.T, *brokertest.Broker, kgo.Opt)) {
	t.Helper()
	for name, protocol := range map[string]kgo.Opt{
		"eager": kgo.Balancers(kgo.RangeBalancer()), "cooperative": kgo.Balancers(kgo.CooperativeStickyBalancer()),
		"consumer": kgo.ServerSideBalancer(),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := brokertest.Start(t)
			b.CreateTopic("orders", 1)
			test(t, b, protocol)
		})
	}
}

func TestOperationAwaitAssigned(t *testing.T) {
	t.Parallel()
	forEachGroupProtocol(t, func(t *testing.T, b *brokertest.Broker, protocol kgo.Opt) {
		// Another group fetches with the same client ID while this one takes long to find its
		// position.
		startGroupMember(t, b, protocol, kgo.ConsumerGroup("audit"))
		b.AwaitAssigned("audit")
		removeDelay := b.AddFault(brokertest.Fault{API: "ListOffsets", DelayMs: 200}).Remove
		defer removeDelay()
		m := startGroupMember(t, b, protocol, kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()))

		for _, value := range []string{"after the start", "after an eviction"} {
			b.AwaitAssigned("billing", "orders")
			b.Seed("orders", value)
			require.Equal(t, []string{value}, m.pollValues(t, 1))
			b.Evict("billing")
		}
	})
}

func TestOperationAwaitAssignedWithShareGroup(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	b.CreateTopic("orders", 1)
	consumer := newApplicationClient(t, b.Addrs(), kgo.ShareGroup("billing"), kgo.ConsumeTopics("orders"))
	b.AwaitAssigned("billing")
	b.Seed("orders", "first")
	require.Equal(t, []string{"first"}, requirePolled(t, consumer, 1))

	require.Len(t, b.Evict("billing"), 1)
	b.AwaitAssigned("billing")
	require.Contains(t, b.Findings(), "was removed from billing by the test")
}

func TestOperationRebalance(t *testing.T) {
	t.Parallel()
	forEachGroupProtocol(t, func(t *testing.T, b *brokertest.Broker, protocol kgo.Opt) {
		m := startGroupMember(t, b, protocol)
		m.requireCallbacks(t, "assigned")
		for range 2 {
			b.AwaitAssigned("billing")
			rule := b.Rebalance("billing")
			b.AwaitAssigned("billing")
			require.Equal(t, 1, rule.Fired())
			m.requireCallbacks(t, "revoked", "assigned")
		}
		require.Contains(t, b.Findings(), "started a rebalance of billing: the test asked for it")
	})
}

func TestOperationEvict(t *testing.T) {
	t.Parallel()
	forEachGroupProtocol(t, func(t *testing.T, b *brokertest.Broker, protocol kgo.Opt) {
		m := startGroupMember(t, b, protocol, kgo.InstanceID("first"))
		m.requireCallbacks(t, "assigned")
		b.Seed("orders", "uncommitted")
		for range 5 { // These many restarts or deliveries would otherwise be findings.
			require.Equal(t, []string{"uncommitted"}, m.pollValues(t, 1))
			id, generation := m.GroupMetadata()
			require.Equal(t, []string{id}, b.EvictMember("billing", "first"))
			require.NotZero(t, commitAs(t, b, id, generation))
			m.requireCallbacks(t, "lost", "assigned")
		}
		require.NotContains(t, b.Findings(), "Cause:")
	})
}

// commitAs commits offset 1 of orders-0 for a member, and returns the error code.
func commitAs(t *testing.T, b *brokertest.Broker, member string, generation int32) int16 {
	t.Helper()
	client := b.Client(kgo.ClientID("kgo"))
	topics, err := kadm.NewClient(client).ListTopics(t.Context(), "orders")
	require.NoError(t, err)
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group, req.MemberID, req.Generation = "billing", member, generation
	req.Topics = []kmsg.OffsetCommitRequestTopic{{
		Topic: "orders", TopicID: topics["orders"].ID,
		Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1, LeaderEpoch: -1}},
	}}
	resp, err := req.RequestWith(t.Context(), client)
	require.NoError(t, err)
	return resp.Topics[0].Partitions[0].ErrorCode
}

func TestOperationReplay(t *testing.T) {
	t.Parallel()
	forEachGroupProtocol(t, func(t *testing.T, b *brokertest.Broker, protocol kgo.Opt) {
		m := startGroupMember(t, b, protocol, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
		b.Seed("orders", "a", "b")
		producer := b.Client(kgo.TransactionalID("shop"), kgo.DefaultProduceTopic("orders"))
		for _, value := range []string{"c", "aborted"} {
			require.NoError(t, producer.BeginTransaction())
			require.NoError(t, producer.ProduceSync(t.Context(), kgo.StringRecord(value)).FirstErr())
			require.NoError(t, producer.EndTransaction(t.Context(), value != "aborted"))
		}
		requireConsumed := func(values ...string) {
			require.Equal(t, values, m.pollValues(t, len(values)))
			require.NoError(t, m.CommitUncommittedOffsets(t.Context()))
		}
		requireConsumed("a", "b", "c")
		b.ReplayLast("billing", "orders", 2)
		requireConsumed("b", "c")
		b.Replay("billing", "orders")
		requireConsumed("a", "b", "c")
		require.NotContains(t, b.Findings(), "Cause:")
	})
}

func TestGroupOperationsExplainFailures(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	requireFailure := func(want string, call func(*brokertest.Broker)) {
		t.Helper()
		r := fatalRecorder{t, make(chan string, 1)}
		go func() {
			call(b.For(r))
			r.message <- "no failure"
		}()
		require.Contains(t, <-r.message, want)
	}
	requireFailure("the group does not exist; start its consumers, and wait until they have their partitions; "+
		"there are no groups", func(b *brokertest.Broker) { b.Rebalance("billing") })

	b.CreateTopic("orders", 1)
	b.Seed("payments", "a")
	startGroupMember(t, b)
	b.AwaitAssigned("billing")
	requireFailure("the existing groups are billing", func(b *brokertest.Broker) { b.Evict("biling") })
	requireFailure("(client ID kgo)", func(b *brokertest.Broker) { b.EvictMember("billing", "rdkafka") })
	requireFailure("no records to replay", func(b *brokertest.Broker) { b.Replay("billing", "orders") })
	requireFailure("it subscribes to [orders]", func(b *brokertest.Broker) { b.Replay("billing", "payments") })
	requireFailure("invalid last 0", func(b *brokertest.Broker) { b.ReplayLast("billing", "orders", 0) })
}

func TestOperationFailCommit(t *testing.T) {
	t.Parallel()
	forEachGroupProtocol(t, func(t *testing.T, b *brokertest.Broker, protocol kgo.Opt) {
		rule := b.FailCommit("billing") // The group does not exist yet.
		m := startGroupMember(t, b, protocol)
		b.AwaitAssigned("billing")
		id, generation := m.GroupMetadata()
		require.Zero(t, commitAs(t, b, id, generation), "a commit that covers no record must succeed")

		b.Seed("orders", "a", "b") // That commit has covered the offset of the first.
		m.pollValues(t, 2)
		require.Error(t, m.CommitUncommittedOffsets(t.Context()))
		require.Equal(t, 1, rule.Fired())
		require.Equal(t, []string{"b"}, m.pollValues(t, 1))
		require.NoError(t, m.CommitUncommittedOffsets(t.Context()))
		b.AwaitCaughtUp("billing")
	})
}

// startImpatientBroker returns a broker with the topic orders, and a function that returns the failure of a
// call with a short timeout.
func startImpatientBroker(t *testing.T) (*brokertest.Broker, func(func(*brokertest.Attachment)) string) {
	t.Helper()
	b := brokertest.Start(t, "minikafka.http.listeners=127.0.0.1:0", "minikafka.http.test.api.enable=true")
	b.CreateTopic("orders", 1)
	a := brokertest.AttachOptions{Timeout: time.Second}.Attach(t, "http://"+b.HTTPAddress())
	return b, func(call func(*brokertest.Attachment)) string {
		return fatalMessageOf(t, func(t testing.TB) { call(a.For(t)) })
	}
}

func awaitBilling(a *brokertest.Attachment) { a.AwaitCaughtUp("billing") }

func TestEventsRejectGroupWhoseConsumerAssignsPartitions(t *testing.T) {
	t.Parallel()
	b, failureOf := startImpatientBroker(t)
	b.Seed("orders", "a")
	rule := b.FailCommit("billing")
	defer rule.Remove()
	require.Zero(t, commitAs(t, b, "", -1))

	require.Contains(t, failureOf(awaitBilling), "the group's commits name no member")
	require.Contains(t, failureOf(func(a *brokertest.Attachment) { a.Replay("billing", "orders") }), "call assign()")
	require.Contains(t, failureOf(func(a *brokertest.Attachment) { a.Rebalance("billing") }), "calls assign()")
}

func TestAwaitCaughtUpFailsUnlessEventHasHadItsEffect(t *testing.T) {
	t.Parallel()
	b, failureOf := startImpatientBroker(t)
	b.Seed("orders", "a")
	// The member learns of an event only after 20 s.
	m := startGroupMember(t, b, kgo.HeartbeatInterval(20*time.Second))
	m.pollValues(t, 1)
	require.NoError(t, m.CommitUncommittedOffsets(t.Context()))

	rule := b.FailCommit("billing")
	require.Contains(t, failureOf(awaitBilling), "call failCommit before seed")
	rule.Remove()

	rule = b.Rebalance("billing")
	b.Evict("billing")
	require.Contains(t, failureOf(awaitBilling), "no member has revoked its partitions")
	rule.Remove()
	b.AwaitCaughtUp("billing")

	m.Close()
	rule = b.Replay("billing", "orders")
	defer rule.Remove()
	require.Zero(t, commitAs(t, b, "", -1))
	require.Contains(t, failureOf(awaitBilling), "records of orders-0 again, but has committed past")
}

func TestAwaitCaughtUpFailsUnlessSeededRecordsWereRead(t *testing.T) {
	t.Parallel()
	b, failureOf := startImpatientBroker(t)
	b.Seed("orders", "skipped")
	require.Zero(t, commitAs(t, b, "", -1)) // So does a consumer that starts at the latest offset.
	require.Contains(t, failureOf(awaitBilling), "no client has fetched the records that were last seeded to orders")

	b.Seed("payments", "not subscribed yet")
	require.Contains(t, failureOf(awaitBilling), "last seeded to payments")
	b.AwaitCaughtUp("billing", "orders")

	beginTransaction(t, b, "open")
	b.Seed("orders", "blocked")
	require.Contains(t, failureOf(awaitBilling), "a seeded record follows the open transaction at offset 1")
}

func TestAwaitCaughtUpSucceedsAfterRestartHasErasedFetchCounter(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	b.Seed("orders", "a")
	m := startGroupMember(t, b)
	m.pollValues(t, 1)
	require.NoError(t, m.CommitUncommittedOffsets(t.Context()))
	m.Close()

	b.KillNode()
	b.StartNode()
	b.AwaitCaughtUp("billing")
}

func TestAwaitCaughtUpIgnoresUnreadSeedThatPrecedesGroupInput(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	b.CreateTopic("orders", 1)
	b.Seed("payments", "from an earlier test")

	m := startGroupMember(t, b)
	require.NoError(t, m.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
	m.pollValues(t, 1)
	require.NoError(t, m.CommitUncommittedOffsets(t.Context()))
	b.AwaitCaughtUp("billing")
}

// An application can seek back after the failure, and then need not fetch again when it has joined.
func TestFailCommitCountsFetchThatPrecedesOffsetFetch(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	b.Seed("orders", "a")
	m := startGroupMember(t, b, kgo.HeartbeatInterval(20*time.Second))
	m.pollValues(t, 1)
	b.FailCommit("billing")
	id, generation := m.GroupMetadata()
	require.NotZero(t, commitAs(t, b, id, generation))

	m.SetOffsets(map[string]map[int32]kgo.EpochOffset{"orders": {0: {Epoch: -1}}})
	m.pollValues(t, 1) // The rule's cleanup fails the test unless this fetch has counted.
}

// A Java consumer sends no fetch while it has buffered records. Its session then still has the offset to which it
// returns, so its next fetch lists no partition.
func TestFailCommitExpiresFetchSessionThatWouldHideSecondDelivery(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	b.Seed("orders", "a", "b")
	m := startGroupMember(t, b, kgo.HeartbeatInterval(20*time.Second))
	m.pollValues(t, 2)
	client := b.Client(kgo.ClientID("kgo"))
	topics, err := kadm.NewClient(client).ListTopics(t.Context(), "orders")
	require.NoError(t, err)
	fetch := func(session, epoch int32) *kmsg.FetchResponse {
		req := kmsg.NewPtrFetchRequest()
		req.SessionID, req.SessionEpoch = session, epoch
		if epoch == 0 {
			partition := kmsg.NewFetchRequestTopicPartition()
			partition.PartitionMaxBytes = 1 << 20
			req.Topics = []kmsg.FetchRequestTopic{{
				TopicID: topics["orders"].ID, Partitions: []kmsg.FetchRequestTopicPartition{partition},
			}}
		}
		resp, err := req.RequestWith(t.Context(), client.SeedBrokers()[0])
		require.NoError(t, err)
		return resp
	}
	session := fetch(0, 0).SessionID
	require.NotZero(t, session)

	b.FailCommit("billing")
	id, generation := m.GroupMetadata()
	require.NotZero(t, commitAs(t, b, id, generation))
	require.Equal(t, kerr.FetchSessionIDNotFound.Code, fetch(session, 1).ErrorCode)
	fetch(0, 0) // The rule's cleanup fails the test unless this fetch has counted.
}
