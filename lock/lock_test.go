package lock

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"minikafka/broker/brokermetrics"
	"minikafka/controller/fsm"
	"minikafka/internal/kclient"
	"minikafka/internal/testutil/testcluster"
	"minikafka/internal/testutil/testtier"
)

const (
	testTimeout = time.Minute
	// longTTL does not expire on an overloaded host.
	longTTL = 5 * time.Minute
)

// fixture is a client and the options of the lock "job".
type fixture struct {
	*testing.T
	ctx     context.Context
	client  *kgo.Client
	options Options
}

func newFixture(t *testing.T, addrs ...string) *fixture {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(addrs...), kgo.MetadataMinAge(10*time.Millisecond))
	require.NoError(t, err)
	t.Cleanup(client.Close)
	ctx, cancel := context.WithTimeout(t.Context(), 2*testTimeout)
	t.Cleanup(cancel)
	return &fixture{t, ctx, client, Options{Name: "job", TTL: longTTL, ClientOptions: client.Opts()}}
}

func startFixture(t *testing.T, properties ...string) *fixture {
	t.Helper()
	properties = append([]string{"offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3"},
		properties...)
	return newFixture(t, testcluster.WithoutTasksOrFsync().Start(t, properties...).Addr)
}

func (f *fixture) acquire() *Lock {
	f.Helper()
	return f.await(f.acquireAsync())
}

// acquireAsync starts a contender. The channel receives nil if it fails.
func (f *fixture) acquireAsync() <-chan *Lock {
	granted, options := make(chan *Lock, 1), f.options
	var held *Lock
	var done sync.WaitGroup
	done.Go(func() {
		var err error
		if held, err = Acquire(f.ctx, options); err != nil {
			f.Log(err)
		}
		granted <- held
	})
	f.Cleanup(func() {
		if done.Wait(); held != nil {
			_ = held.Release()
		}
	})
	return granted
}

func (f *fixture) await(granted <-chan *Lock) *Lock {
	f.Helper()
	held := <-granted
	require.NotNil(f, held)
	return held
}

func (f *fixture) awaitWaiters(n int) (status Status) {
	f.Helper()
	require.Eventually(f, func() bool {
		var err error
		status, err = Describe(f.ctx, f.client, f.options.Name)
		return err == nil && len(status.Waiters) == n
	}, testTimeout, 10*time.Millisecond)
	return status
}

func (f *fixture) awaitLoss(held *Lock) error {
	f.Helper()
	select {
	case <-held.Context().Done():
	case <-f.ctx.Done():
		f.Fatal("the lock was not lost")
	}
	require.ErrorIs(f, context.Cause(held.Context()), ErrLost)
	return context.Cause(held.Context())
}

func TestReleasePassesLockToWaiterWithHigherToken(t *testing.T) {
	t.Parallel()
	f := startFixture(t)
	f.options.Value = "host-a:80"
	first := f.acquire()
	f.options.Value = "host-b:80"
	waiter := f.acquireAsync()
	status := f.awaitWaiters(1)
	require.Equal(t, first.Token(), status.Token)
	require.Equal(t, "host-a:80", status.Value)
	require.Equal(t, "127.0.0.1", status.Holder.Host)
	require.NoError(t, Check(f.ctx, f.client, "job", first.Token()))
	_, err := TryAcquire(f.ctx, f.options)
	require.ErrorIs(t, err, ErrHeld)
	require.Empty(t, waiter)

	require.NoError(t, first.Release())
	require.ErrorIs(t, context.Cause(first.Context()), ErrReleased)
	second := f.await(waiter)
	require.Greater(t, second.Token(), first.Token())
	require.ErrorIs(t, Check(f.ctx, f.client, "job", first.Token()), ErrNotHeld)

	require.NoError(t, second.Release())
	all, err := List(f.ctx, f.client)
	require.NoError(t, err)
	require.Equal(t, []Status{{Name: "job", Token: second.Token(), Waiters: []Member{}}}, all)
}

func TestContendersExcludeEachOther(t *testing.T) {
	t.Parallel()
	f := startFixture(t)
	var holders, highest atomic.Int64
	highest.Store(-1)
	var contenders sync.WaitGroup
	for range 4 {
		contenders.Go(func() {
			for range 3 {
				held, err := Acquire(f.ctx, f.options)
				if !assert.NoError(t, err) {
					return
				}
				assert.EqualValues(t, 1, holders.Add(1))
				assert.Less(t, highest.Swap(held.Token()), held.Token())
				assert.NoError(t, Check(f.ctx, f.client, "job", held.Token()))
				holders.Add(-1)
				assert.NoError(t, held.Release())
			}
		})
	}
	contenders.Wait()
}

func TestCanceledWaiterLeavesGroup(t *testing.T) {
	t.Parallel()
	f := startFixture(t)
	held := f.acquire()
	ctx, cancel := context.WithCancel(f.ctx)
	result := make(chan error)
	go func() {
		_, err := Acquire(ctx, f.options)
		result <- err
	}()
	f.awaitWaiters(1)
	cancel()
	require.ErrorIs(t, <-result, context.Canceled)
	require.Equal(t, held.Token(), f.awaitWaiters(0).Token)
	require.NoError(t, held.Context().Err())
}

func TestTokenIncreasesAfterBreakAndGroupDeletion(t *testing.T) {
	t.Parallel()
	f := startFixture(t)
	first := f.acquire()
	require.ErrorIs(t, Break(f.ctx, f.client, "job", first.Token()+1), ErrNotHeld)
	require.NoError(t, Break(f.ctx, f.client, "job", first.Token()))
	deleted, err := kadm.NewClient(f.client).DeleteGroup(f.ctx, GroupPrefix+"job")
	require.NoError(t, errors.Join(err, deleted.Err))
	second, err := TryAcquire(f.ctx, f.options)
	require.NoError(t, err)
	defer func() { require.NoError(t, second.Release()) }()
	require.Greater(t, second.Token(), first.Token())

	require.ErrorContains(t, f.awaitLoss(first), "broken")
	require.NoError(t, first.Release())
	require.NoError(t, Check(f.ctx, f.client, "job", second.Token()))
}

// A contender that pauses between its assignment and its token would get the highest token.
func TestExpiredAssigneeIsNotGrantedLock(t *testing.T) {
	t.Parallel()
	f := startFixture(t)
	paused, err := newMember(f.options)
	require.NoError(t, err)
	defer func() { _ = paused.close() }()
	require.Eventually(t, func() bool { return paused.rebalance(f.ctx) == nil }, testTimeout, 10*time.Millisecond)
	require.True(t, paused.assigned)
	require.NoError(t, kclient.LeaveGroup(f.ctx, f.client, paused.group, paused.id, "session expired"))
	f.acquire()

	_, err = requestGrant(f.ctx, paused, f.options)
	require.ErrorIs(t, err, kerr.UnknownMemberID)
}

// A log that loses its tail issues the same tokens again.
func TestTopicIsConfiguredAgainstLossOfTokens(t *testing.T) {
	t.Parallel()
	f := startFixture(t, "unclean.leader.election.enable=true", testcluster.NotDurable)
	f.acquire()
	described, err := kadm.NewClient(f.client).DescribeTopicConfigs(f.ctx, Topic)
	require.NoError(t, err)
	configs := map[string]string{}
	for _, c := range described[0].Configs {
		configs[c.Key] = c.MaybeValue()
	}
	require.Subset(t, configs, map[string]string{"flush.messages": "1", "unclean.leader.election.enable": "false"})
}

func TestUnsafeTopicIsCorrectedBeforeFirstToken(t *testing.T) {
	t.Parallel()
	f := startFixture(t, "unclean.leader.election.enable=true", testcluster.NotDurable)
	_, err := kadm.NewClient(f.client).CreateTopic(f.ctx, 1, 1, nil, Topic)
	require.NoError(t, err)
	f.acquire()
	query := kclient.ConfigQuery{Resource: kclient.TopicResource(Topic)}
	configs, err := kclient.DescribeResource(f.ctx, f.client, query)
	require.NoError(t, err)
	require.Subset(t, configs.Values(),
		map[string]string{"flush.messages": "1", "unclean.leader.election.enable": "false"})
}

func TestUnsafeTopicIssuesNoTokenIfItCannotBeCorrected(t *testing.T) {
	t.Parallel()
	f := startFixture(t, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"allow.everyone.if.no.acl.found=true", testcluster.NotDurable)
	adm := kadm.NewClient(f.client)
	_, err := adm.CreateTopic(f.ctx, 1, 1, nil, Topic)
	require.NoError(t, err)
	_, err = adm.CreateACLs(f.ctx, kadm.NewACLs().Allow("User:ANONYMOUS").AllowHosts().Topics(Topic).
		ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpRead, kadm.OpWrite, kadm.OpDescribeConfigs))
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		errs, err := kclient.AlterConfigs(f.ctx, f.client, true, kclient.ConfigChange{
			Resource: kclient.TopicResource(Topic), Ops: []kclient.ConfigOp{kclient.SetConfig("segment.ms", nil)},
		})
		return err == nil && errors.Is(errs[0], kerr.TopicAuthorizationFailed)
	}, testTimeout, 10*time.Millisecond)
	held, err := Acquire(f.ctx, f.options)
	if held != nil {
		_ = held.Release()
	}
	require.ErrorContains(t, err, "a token could be issued twice; set flush.messages=1")
}

func TestRecreatedTopicFailsRenewal(t *testing.T) {
	t.Parallel()
	for name, versions := range map[string]*kversion.Versions{
		"commit by ID":   kversion.Stable(),
		"commit by name": kversion.V3_9_0(),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := startFixture(t)
			f.options.ClientOptions = append(f.options.ClientOptions, kgo.MaxVersions(versions))
			held := f.acquire()
			deleted, err := kadm.NewClient(f.client).DeleteTopic(f.ctx, Topic)
			require.NoError(t, errors.Join(err, deleted.Err))
			f.options.Name = "other"
			floor := fsm.ClockFloor(time.Now())
			require.GreaterOrEqual(t, f.acquire().Token(), floor)
			held.mu.Lock()
			generation := held.generation
			held.mu.Unlock()
			require.ErrorIs(t, held.member.commit(f.ctx, held.grant, generation), errTopicDeleted)
		})
	}
}

func TestNextHolderFencesKafkaWrites(t *testing.T) {
	t.Parallel()
	f := startFixture(t)
	_, err := kadm.NewClient(f.client).CreateTopic(f.ctx, 1, 1, nil, "out")
	require.NoError(t, err)
	record := func() *kgo.Record { return &kgo.Record{Topic: "out", Value: []byte("v")} }
	f.options.Transactional = true
	first := f.acquire()
	require.NoError(t, first.Produce(f.ctx, record()))
	require.NoError(t, first.Producer().BeginTransaction())
	require.NoError(t, first.Producer().ProduceSync(f.ctx, record()).FirstErr())

	require.NoError(t, Break(f.ctx, f.client, "job", first.Token()))
	second := f.acquire()
	err = first.Producer().EndTransaction(f.ctx, kgo.TryCommit)
	require.True(t, isAny(err, kerr.ProducerFenced, kerr.InvalidProducerEpoch), "%v", err)
	require.ErrorIs(t, first.Produce(f.ctx, record()), ErrLost)
	require.NoError(t, second.Produce(f.ctx, record()))
}

// produceDroppingConn discards Produce requests while blocked is set, and then calls onDrop.
type produceDroppingConn struct {
	net.Conn
	blocked *atomic.Bool
	onDrop  func()
}

func (c produceDroppingConn) Write(frame []byte) (int, error) {
	if c.blocked.Load() && kmsg.Key(binary.BigEndian.Uint16(frame[4:])) == kmsg.Produce {
		c.onDrop()
		return len(frame), nil
	}
	return c.Conn.Write(frame)
}

func TestProduceReturnsOnCancelWhileRecordsAreInFlight(t *testing.T) {
	t.Parallel()
	f := startFixture(t)
	_, err := kadm.NewClient(f.client).CreateTopic(f.ctx, 1, 1, nil, "out")
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(f.ctx)
	defer cancel()
	var blocked atomic.Bool
	f.options.Transactional = true
	f.options.ClientOptions = append(f.options.ClientOptions,
		kgo.Dialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, addr)
			return produceDroppingConn{conn, &blocked, cancel}, err
		}))
	held := f.acquire()
	blocked.Store(true)
	result := make(chan error, 1)
	go func() { result <- held.Produce(ctx, &kgo.Record{Topic: "out"}) }()
	select {
	case err := <-result:
		require.ErrorIs(t, err, ErrLost)
	case <-time.After(testTimeout):
		t.Fatal("Produce did not return")
	}
}

func TestObserveYieldsEachHolder(t *testing.T) {
	t.Parallel()
	f := startFixture(t)
	next, stop := iter.Pull2(Observe(f.ctx, f.client, "job"))
	defer stop()
	observe := func() Status {
		status, err, ok := next()
		require.True(t, ok)
		require.NoError(t, err)
		return status
	}
	require.Equal(t, Status{Name: "job", Token: -1, Waiters: []Member{}}, observe())
	f.options.Value = "leader:80"
	held := f.acquire()
	require.Equal(t, "leader:80", observe().Value)
	require.NoError(t, held.Release())
	require.Nil(t, observe().Holder)
}

func TestInvalidOptionsAreRejected(t *testing.T) {
	t.Parallel()
	f := startFixture(t)
	for message, change := range map[string]func(*Options){
		`name "a b"`:                   func(o *Options) { o.Name = "a b" },
		"TTL -1s":                      func(o *Options) { o.TTL = -time.Second },
		"group.min.session.timeout.ms": func(o *Options) { o.TTL = 5 * time.Second },
		"offset.metadata.max.bytes":    func(o *Options) { o.Value = strings.Repeat("x", 5000) },
	} {
		options := f.options
		change(&options)
		_, err := Acquire(f.ctx, options)
		require.ErrorIs(t, err, ErrInvalidOptions)
		require.ErrorContains(t, err, message)
	}
	_, err := kadm.NewClient(f.client).CreatePartitions(f.ctx, 1, Topic)
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		_, err := describeTopic(f.ctx, f.client)
		return err != nil
	}, testTimeout, 10*time.Millisecond)
	_, err = Acquire(f.ctx, f.options)
	require.ErrorContains(t, err, "it has 2 partitions")
}

func TestAssignorKeepsPartitionWithLatestClaim(t *testing.T) {
	subscribe := func(id, topic string, claimGeneration int32) kmsg.JoinGroupResponseMember {
		owned := map[string][]int32{}
		if claimGeneration >= 0 {
			owned[topic] = []int32{0}
		}
		return kmsg.JoinGroupResponseMember{
			MemberID: id,
			ProtocolMetadata: kgo.CooperativeStickyBalancer().JoinGroupMetadata(
				[]string{topic}, owned, claimGeneration,
			),
		}
	}
	owners := func(members ...kmsg.JoinGroupResponseMember) (ids []string) {
		for _, a := range assignPartition(members) {
			if includesPartition(a.MemberAssignment) {
				ids = append(ids, a.MemberID)
			}
		}
		return ids
	}
	require.Equal(t, []string{"b"},
		owners(subscribe("a", "other", 9), subscribe("b", Topic, -1), subscribe("c", Topic, -1)))
	require.Equal(t, []string{"c"}, owners(
		subscribe("a", Topic, -1), subscribe("b", Topic, 1), subscribe("c", Topic, 3), subscribe("d", Topic, 2),
	))
	require.Empty(t, owners(kmsg.JoinGroupResponseMember{MemberID: "malformed"}))
}

func TestLeaseEndsAtEarlierOfSessionAndRebalanceTimeout(t *testing.T) {
	start := time.Unix(0, 0)
	l := lease{ttl: 6 * time.Second, committedAt: start, stableAt: start}
	require.Equal(t, start.Add(6*time.Second), l.expiry())
	require.Equal(t, start.Add(4*time.Second), l.deadline())
	l.committedAt = start.Add(59 * time.Second)
	require.Equal(t, start.Add(60*time.Second), l.expiry())
}

// commitBlockingConn fails OffsetCommit requests while blocked is set.
type commitBlockingConn struct {
	net.Conn
	blocked *atomic.Bool
}

func (c commitBlockingConn) Write(frame []byte) (int, error) {
	if c.blocked.Load() && kmsg.Key(binary.BigEndian.Uint16(frame[4:])) == kmsg.OffsetCommit {
		return 0, io.ErrClosedPipe
	}
	return c.Conn.Write(frame)
}

// An isolated coordinator accepts heartbeats but cannot replicate commits.
func TestHeartbeatsDoNotRenewLease(t *testing.T) {
	t.Parallel()
	f := startFixture(t, "group.min.session.timeout.ms=1000")
	var blocked atomic.Bool
	f.options.TTL = 3 * time.Second
	f.options.ClientOptions = append(f.options.ClientOptions,
		kgo.Dialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, addr)
			return commitBlockingConn{conn, &blocked}, err
		}))
	held := f.acquire()
	blocked.Store(true)
	latestExpiry := time.Now().Add(f.options.TTL)
	require.Eventually(t, func() bool {
		return held.Context().Err() != nil || held.Expiry().After(latestExpiry)
	}, testTimeout, 10*time.Millisecond)
	require.ErrorIs(t, context.Cause(held.Context()), ErrLost, "the lease was renewed without a commit")
}

func TestHolderKeepsLockWhenCoordinatorMoves(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	cluster := testcluster.WithoutTasksOrFsync().StartWithDedicatedController(
		t, 3, "offsets.topic.replication.factor=3", "offsets.topic.num.partitions=1",
	)
	f := newFixture(t, cluster.Addrs()...)
	f.options.TTL = time.Minute
	held := f.acquire()
	waiter := f.acquireAsync()
	f.awaitWaiters(1)
	admin := kadm.NewClient(f.client)
	require.Eventually(t, func() bool {
		topics, err := admin.ListTopics(f.ctx, Topic)
		return err == nil && len(topics[Topic].Partitions[0].ISR) == 3
	}, testTimeout, 10*time.Millisecond)
	coordinator := admin.FindGroupCoordinators(f.ctx, GroupPrefix+"job")[GroupPrefix+"job"]
	require.NoError(t, coordinator.Err)

	cluster.StopNode(int(coordinator.NodeID))
	expiry := time.Now().Add(f.options.TTL)
	require.Eventually(t, func() bool { return held.Expiry().After(expiry) }, testTimeout, 50*time.Millisecond)
	require.NoError(t, held.Context().Err())
	require.Empty(t, waiter)
	require.NoError(t, held.Release())
	require.Greater(t, f.await(waiter).Token(), held.Token())
}

func TestDeniedTransactionalIDIsNamed(t *testing.T) {
	t.Parallel()
	f := startFixture(
		t,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"allow.everyone.if.no.acl.found=true",
	)
	_, err := kadm.NewClient(f.client).CreateACLs(f.ctx,
		kadm.NewACLs().Allow("User:other").AllowHosts().TransactionalIDs(GroupPrefix+"job").
			ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpWrite))
	require.NoError(t, err)
	f.options.Transactional = true
	require.Eventually(t, func() bool {
		held, err := Acquire(f.ctx, f.options)
		if err == nil {
			_ = held.Release() // The ACL is not applied yet.
			return false
		}
		return assert.ErrorContains(t, err, "needs the Write ACL on transactional ID minikafka.lock.job")
	}, testTimeout, 10*time.Millisecond)
}

// ListGroups returns all groups to a principal that may describe the cluster.
func TestListOmitsLocksThatThePrincipalMayNotDescribe(t *testing.T) {
	t.Parallel()
	f := startFixture(
		t,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"allow.everyone.if.no.acl.found=true",
	)
	for _, f.options.Name = range []string{"job", "private"} {
		require.NoError(t, f.acquire().Release())
	}
	_, err := kadm.NewClient(f.client).CreateACLs(f.ctx,
		kadm.NewACLs().Allow("User:other").AllowHosts().Groups(GroupPrefix+"private").ResourcePatternType(
			kadm.ACLPatternLiteral,
		).Operations(kadm.OpRead))
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		_, err := Describe(f.ctx, f.client, "private")
		return errors.Is(err, kerr.GroupAuthorizationFailed)
	}, testTimeout, 10*time.Millisecond)
	all, err := List(f.ctx, f.client)
	require.NoError(t, err)
	require.Len(t, all, 1)
	require.Equal(t, "job", all[0].Name)
}

func TestBrokerReportsLockMetricsInsteadOfLag(t *testing.T) {
	t.Parallel()
	starter := testcluster.WithoutTasksOrFsync()
	starter.Metrics = brokermetrics.New
	b := starter.Start(t, "minikafka.http.listeners=127.0.0.1:0")
	f := newFixture(t, b.Addr)
	require.NoError(t, f.acquire().Release())
	held := f.acquire()
	req, err := http.NewRequestWithContext(f.ctx, http.MethodGet, "http://"+b.HTTPAddress()+"/metrics", nil)
	require.NoError(t, err)
	var metrics []byte
	// A scrape omits the groups if their coordinator is slow.
	for !strings.Contains(string(metrics), `minikafka_lock_contenders{lock="job"} 1`) {
		resp, err := http.DefaultClient.Do(req)
		require.NoError(t, err)
		metrics, err = io.ReadAll(resp.Body)
		require.NoError(t, errors.Join(err, resp.Body.Close()))
	}
	require.Contains(t, string(metrics), fmt.Sprintf(`minikafka_lock_token{lock="job"} %d`, held.Token()))
	require.NotContains(t, string(metrics), "kafka_consumergroup_lag{")
}
