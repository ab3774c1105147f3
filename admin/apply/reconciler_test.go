package apply

import (
	"context"
	"crypto/rand"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"minikafka/admin/balance"
	"minikafka/admin/task"
	"minikafka/broker/brokerregistry"
	"minikafka/config"
	"minikafka/internal/testutil/testcluster"
	"minikafka/internal/testutil/testtier"
	"minikafka/lock"
)

var withAuthorizer = []string{
	"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS",
}

// startBroker starts a broker whose offsets topic, which the lock needs, has 1 partition instead of 50.
func startBroker(t *testing.T, properties ...string) *testcluster.Broker {
	t.Helper()
	properties = append([]string{"offsets.topic.num.partitions=1"}, properties...)
	return testcluster.WithoutTasksOrFsync().Start(t, properties...)
}

func newClient(t *testing.T, address string, opts ...kgo.Opt) *kgo.Client {
	// The default number of retries gives a broker less than a second to learn of a new topic.
	client, err := kgo.NewClient(append(opts,
		kgo.SeedBrokers(address), kgo.MetadataMinAge(10*time.Millisecond), kgo.UnknownTopicRetries(-1))...)
	require.NoError(t, err)
	t.Cleanup(client.Close)
	return client
}

func export(t *testing.T, client *kgo.Client) string {
	t.Helper()
	text, _, err := Export(t.Context(), client, nil, Kinds(), "")
	require.NoError(t, err)
	return string(text)
}

func TestRejectedFileChangesNothing(t *testing.T) {
	t.Parallel()
	client := newClient(t, startBroker(t, withAuthorizer...).Addr)
	before := export(t, client)
	result, err := NewReconciler(client, Options{}).Apply(t.Context(), mustLoad(t, `version: 1
topics:
  valid: {}
  invalid:
    config:
      min.compaction.lag.ms: 10
      max.compaction.lag.ms: 5
quotas: [{user: a, connection_creation_rate: 1}]
groups:
  g:
    consumer.session.timeout.ms: 1
brokers: {1: {num.io.threads: 1000}}
users: {alice: {password: secret}}
acls: [{principal: "User:a", allow: read, topic: a}]
...`))
	require.ErrorIs(t, err, ErrInvalid)
	require.Regexp(t,
		`^<stdin>:[467]: cannot create topic invalid: INVALID_CONFIG: .*\n<stdin>:8: cannot create quota user=a: .*\n`+
			`<stdin>:11: cannot update group g: .*\n<stdin>:12: cannot update broker 1: .*$`, err.Error())
	require.Empty(t, result.Applied)
	require.Equal(t, before, export(t, client))
	require.False(t, NewReconciler(client, Options{}).lockTopicExists(t.Context()))
}

// requestHook calls a function after each request that the client writes.
type requestHook func(key kmsg.Key)

func (h requestHook) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	h(kmsg.Key(key))
}

// TestRerunCompletesInterruptedRound stops a round after each of its steps, as a kill would.
func TestRerunCompletesInterruptedRound(t *testing.T) {
	testtier.Require(t, testtier.Release)
	testtier.NoRace(t)
	t.Parallel()
	starter := testcluster.WithoutTasksOrFsync()
	starter.SchemaRegistry = brokerregistry.New
	cluster := starter.StartWithSingleController(t, 2, append(withAuthorizer,
		"offsets.topic.replication.factor=1", "offsets.topic.num.partitions=1",
		"minikafka.schema.registry.listeners=127.0.0.1:0",
	)...)
	client := newClient(t, cluster.Node(1).Addr)
	opts := Options{Prune: true, AllowDataLoss: true, Caller: Caller{SuperUser: true}}
	const header = "version: 1\nscope: {prefixes: [s.], users: [old, new], brokers: [default]}\n"
	const before = header + `
topics: {s.N.kept: {partitions: 1, replicationFactor: 1, config: {segment.ms: 1h}}, s.N.old: {}}
acls: [{principal: "User:old", allow: read, topic: s.a}]
quotas: [{user: old, producer_byte_rate: 1MB}]
users: {old: {password: secret}}
schemas: {s.N.old: {schema: '"string"'}}
brokers: {}
groups: {}
...`
	const after = header + `
topics: {s.N.kept: {partitions: 2, replicationFactor: 2, config: {retention.ms: 1d}}, s.N.new: {}}
acls: [{principal: "User:new", allow: read, topic: s.a}]
quotas: [{user: new, producer_byte_rate: 1MB}]
users: {new: {password: secret}}
schemas: {s.N.new: {schema: '"int"', compatibility: FULL}}
brokers: {default: {message.max.bytes: 2MB}}
groups: {s.g: {consumer.session.timeout.ms: 50s}}
...`
	var covered []step
	for last := stepSchemaLevels; last <= stepDeleteUsers; last++ {
		load := func(text string) *Spec { return mustLoad(t, strings.ReplaceAll(text, "N", strconv.Itoa(int(last)))) }
		r, spec := NewReconciler(client, opts), load(after)
		require.NoError(t, r.Complete(t.Context(), load(before), func(*Result) {}))
		p, state, err := r.readPlan(t.Context(), spec)
		require.NoError(t, err)
		p.changes = slices.DeleteFunc(p.changes, func(c *Change) bool { return c.step > last })
		covered = append(covered, p.changes[len(p.changes)-1].step)
		require.NoError(t, r.execute(t.Context(), spec, p, state, new(Result)), "step %d", last)

		require.NoError(t, NewReconciler(client, opts).Complete(t.Context(), spec, func(*Result) {}), "step %d", last)
		p, _, err = r.readPlan(t.Context(), spec)
		require.NoError(t, err)
		require.Empty(t, p.changes, "step %d", last)
		// Each broker reports its own rates, and may not have applied their removal yet.
		require.EventuallyWithT(t, func(c *assert.CollectT) {
			state, err := readSnapshot(t.Context(), client, spec, opts.Prune)
			require.NoError(c, err)
			for res, settings := range state.settings {
				for key := range settings {
					require.NotContains(c, key, "throttled", "%s after step %d", res, last)
				}
			}
		}, time.Minute, 50*time.Millisecond)
	}
	require.Len(t, slices.Compact(covered), int(stepDeleteUsers-stepSchemaLevels)+1, "the file must need every step")
}

// startFactorCluster returns a client of two brokers with topic t, which has one replica and more
// data than a rate of 1000 bytes/s can copy during a test.
func startFactorCluster(t *testing.T) *kgo.Client {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	cluster := testcluster.WithoutTasksOrFsync().StartWithSingleController(t, 2, "replica.fetch.max.bytes=2000",
		"offsets.topic.replication.factor=2", "offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0")
	client := newClient(t, cluster.Node(1).Addr)
	_, err := kadm.NewClient(client).CreateTopic(t.Context(), 1, 1, nil, "t")
	require.NoError(t, err)
	for range 20 {
		value := make([]byte, 20_000)
		_, _ = rand.Read(value)
		require.NoError(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: value}).FirstErr())
	}
	return client
}

func awaitBalancer(t *testing.T, client *kgo.Client, check func(*balance.Status) bool) {
	t.Helper()
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		status, err := balance.New(client).Status(t.Context())
		require.NoError(c, err)
		require.True(c, check(status), "%+v", status)
	}, time.Minute, 100*time.Millisecond)
}

const twoReplicas = "version: 1\ntopics: {t: {replicationFactor: 2}}"

func TestInterruptedFactorChangeIsReportedAndCompleted(t *testing.T) {
	client := startFactorCluster(t)
	spec := mustLoad(t, twoReplicas)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	done := make(chan error, 1)
	go func() { done <- NewReconciler(client, Options{Throttle: 1000}).Complete(ctx, spec, func(*Result) {}) }()
	awaitBalancer(t, client, func(s *balance.Status) bool { return s.Throttled && s.RunningMoves == 1 })
	interrupt()
	require.ErrorIs(t, <-done, context.Canceled)

	r := NewReconciler(client, Options{})
	changes, _, err := r.Diff(t.Context(), spec)
	require.NoError(t, err)
	require.Len(t, changes, 1)
	require.Equal(t, "the change is in progress, throttled to 1000 bytes/s", changes[0].Deferred)

	require.NoError(t, NewReconciler(client, Options{Throttle: 1e9}).Complete(t.Context(), spec, func(*Result) {}))
	changes, _, err = r.Diff(t.Context(), spec)
	require.NoError(t, err)
	require.Empty(t, changes)
	awaitBalancer(t, client, func(s *balance.Status) bool { return !s.Throttled })
}

func TestWatchChangesFactorWithAndWithoutContinuousBalancer(t *testing.T) {
	for _, continuous := range []bool{false, true} {
		t.Run(strconv.FormatBool(continuous), func(t *testing.T) {
			client := startFactorCluster(t)
			var wg sync.WaitGroup
			defer wg.Wait()
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
			defer cancel()
			if continuous {
				wg.Go(func() {
					opts := balance.WatchOptions{
						Mode:     balance.ModeRepair,
						Settings: balance.Settings{MaxDiskPercent: 100},
					}
					_ = balance.New(client).Run(ctx, task.NewEnv(client, nil), task.Options{}, opts)
				})
				awaitBalancer(t, client, func(s *balance.Status) bool { return s.Mode == balance.ModeRepair })
			}
			var applied []string
			sources := &Sources{Names: []string{"-"}, Stdin: strings.NewReader(twoReplicas)}
			NewReconciler(client, Options{}).Watch(ctx, sources, func(result *Result, err error) time.Duration {
				require.NoError(t, err)
				for _, c := range result.Applied {
					applied = append(applied, c.String())
				}
				if !result.Reassigning {
					cancel()
				}
				return 200 * time.Millisecond
			})
			require.ErrorIs(t, ctx.Err(), context.Canceled)
			require.Equal(t, []string{"update topic t (replicationFactor: 1 -> 2)"}, applied)
			require.Contains(t, export(t, client), "replicationFactor: 2")
			awaitBalancer(t, client, func(s *balance.Status) bool { return !s.Throttled })
		})
	}
}

func TestApplyWaitsForLockOnlyIfThereAreChanges(t *testing.T) {
	t.Parallel()
	joined := make(chan struct{}, 100)
	address := startBroker(t).Addr
	client := newClient(t, address, kgo.WithHooks(requestHook(func(key kmsg.Key) {
		if key == kmsg.JoinGroup && len(joined) < 10 {
			joined <- struct{}{}
		}
	})))
	held, err := lock.Acquire(t.Context(), lock.Options{
		Name:          LockName,
		ClientOptions: []kgo.Opt{kgo.SeedBrokers(address)},
	})
	require.NoError(t, err)
	defer func() { _ = held.Release() }()
	_, err = NewReconciler(client, Options{}).Apply(t.Context(), mustLoad(t, "version: 1\ntopics: {}"))
	require.NoError(t, err)
	require.Empty(t, joined)

	spec := mustLoad(t, "version: 1\ntopics: {a: {}, b: {}}")
	var result *Result
	var wg sync.WaitGroup
	var applyErr error
	wg.Go(func() { result, applyErr = NewReconciler(client, Options{}).Apply(t.Context(), spec) })
	<-joined
	_, err = kadm.NewClient(client).CreateTopic(t.Context(), 1, 1, nil, "a")
	require.NoError(t, err, "apply must not have created the topic without the lock")
	require.NoError(t, held.Release())
	wg.Wait()
	require.NoError(t, applyErr)
	require.Len(t, result.Applied, 1, "the plan must be rebuilt after the wait")
}

func TestLockTimeoutNamesHolder(t *testing.T) {
	t.Parallel()
	address := startBroker(t).Addr
	id := lock.ProcessClientID("stuck")
	held, err := lock.Acquire(t.Context(), lock.Options{
		Name:          LockName,
		TTL:           5 * time.Minute,
		ClientOptions: []kgo.Opt{kgo.SeedBrokers(address), kgo.ClientID(id)},
	})
	require.NoError(t, err)
	defer func() { _ = held.Release() }()
	_, err = NewReconciler(newClient(t, address), Options{LockTimeout: time.Nanosecond}).Apply(
		t.Context(), mustLoad(t, "version: 1\ntopics: {a: {}}"),
	)
	require.ErrorContains(t, err, "timed out waiting for lock minikafka.apply, which "+id+" on 127.0.0.1 holds")
}

func TestPruningPossibleBrokerUserRequiresAllowLockout(t *testing.T) {
	t.Parallel()
	client := newClient(
		t,
		startBroker(
			t, append(withAuthorizer, "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512")...,
		).Addr,
	)
	apply := func(opts Options, users string) error {
		_, err := NewReconciler(client, opts).Apply(
			t.Context(), mustLoad(t, "version: 1\nscope: {users: [node]}\nusers: "+users),
		)
		return err
	}
	require.NoError(t, apply(Options{}, "{node: {password: secret}, admin: {password: secret}}"))
	require.ErrorContains(t, apply(Options{Prune: true}, "{admin: {}}"),
		"user node would be deleted, and brokers may authenticate as it (it has no ACLs")
	require.NoError(t, apply(Options{Prune: true, AllowLockout: true}, "{admin: {}}"))
}

// The client acts as another broker, or as an administrator who cannot see super.users.
func TestLockoutCheckFindsUsersThatBrokersReport(t *testing.T) {
	t.Parallel()
	b := startBroker(t, append(withAuthorizer,
		"super.users=User:ANONYMOUS;User:root", "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0",
		"inter.broker.listener.name=SASL_PLAINTEXT", "sasl.enabled.mechanisms=SCRAM-SHA-512",
		"sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512",
		"listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config="+
			`ScramLoginModule required username="node1" password="secret";`,
	)...)
	client := newClient(t, b.BoundAddress("PLAINTEXT").String())
	const existing = `version: 1
users: {node1: {password: secret}, root: {password: secret}, app: {password: secret}}
acls:
  - {principal: "User:node1", allow: read, topic: a}
  - {principal: "User:root", allow: read, topic: a}
  - {principal: "User:app", allow: read, topic: a}
`
	state := snapshotOf(mustLoad(t, existing))
	observed, err := readSnapshot(t.Context(), client, mustLoad(t, "version: 1\nusers: {}"), false)
	require.NoError(t, err)
	state.brokersMayUseSCRAM, state.nodePrincipals = observed.brokersMayUseSCRAM, observed.nodePrincipals
	setPassword := func(user string, caller Caller) error {
		spec := mustLoad(t, "version: 1\nusers: {"+user+": {password: other}}")
		opts := &Options{Caller: caller}
		p, err := buildPlan(spec, state, opts)
		require.NoError(t, err)
		return checkPermitted(spec, p, state, opts)
	}
	otherBroker := Caller{Principal: "User:node2", SCRAMPassword: "secret", IsBroker: true}
	for _, caller := range []Caller{{}, otherBroker} {
		require.ErrorContains(t, setPassword("node1", caller), "(a running broker does)")
		require.NoError(t, setPassword("app", caller))
	}
	require.ErrorContains(t, setPassword("root", Caller{}), "(it is a super user)")
	require.NoError(t, setPassword("root", otherBroker))
}

func TestNodePrincipalsRequireAlterOnCluster(t *testing.T) {
	t.Parallel()
	b := startBroker(t, append(withAuthorizer,
		"super.users=User:root", "allow.everyone.if.no.acl.found=true")...)
	client := newClient(t, b.Addr)
	read := func() map[string]bool {
		r, err := newSnapshotReader(t.Context(), client)
		require.NoError(t, err)
		require.NoError(t, r.readNodePrincipals(t.Context(), r.brokers[0].NodeID))
		return r.nodePrincipals
	}
	require.Equal(t, map[string]bool{"User:root": false}, read())
	_, err := kadm.NewClient(client).CreateACLs(t.Context(), kadm.NewACLs().Clusters().
		Allow("User:*").AllowHosts("*").Operations(kadm.OpDescribe, kadm.OpClusterAction).
		ResourcePatternType(kadm.ACLPatternLiteral))
	require.NoError(t, err)
	for deadline := time.Now().Add(time.Minute); len(read()) > 0; {
		require.True(t, time.Now().Before(deadline), "a client with only Describe sees the super users")
	}
}

func TestRewritingUnchangedPasswordKeepsSessions(t *testing.T) {
	t.Parallel()
	b := startBroker(
		t,
		"listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0",
		"sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512",
	)
	client := newClient(t, b.Addr)
	apply := func(password string) *Result {
		result, err := NewReconciler(client, Options{}).Apply(
			t.Context(), mustLoad(t, "version: 1\nusers: {alice: {password: "+password+"}}"),
		)
		require.NoError(t, err)
		return result
	}
	require.Len(t, apply("first").Applied, 1)
	auth := scram.Auth{User: "alice", Pass: "first"}
	require.NoError(t,
		newClient(t, b.BoundAddress("SASL_PLAINTEXT").String(), kgo.SASL(auth.AsSha256Mechanism())).Ping(t.Context()))
	require.NoError(t,
		newClient(t, b.BoundAddress("SASL_PLAINTEXT").String(), kgo.SASL(auth.AsSha512Mechanism())).Ping(t.Context()))

	revoked := b.WatchUser("SCRAM-SHA-512", "alice")
	require.Equal(t, &Result{Applied: []*Change{}, Deferred: []*Change{}, PasswordsWritten: 1}, apply("first"))
	require.False(t, revoked())
	apply("second")
	require.Eventually(t, revoked, 30*time.Second, 10*time.Millisecond)
}

func TestSaltCannotBeDerivedFromClusterID(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	client := newClient(t, b.Addr)
	apply := func() {
		spec := mustLoad(t, "version: 1\nusers: {alice: {password: secret}}")
		_, err := NewReconciler(client, Options{}).Apply(t.Context(), spec)
		require.NoError(t, err)
	}
	apply()
	changed := b.WatchUser("SCRAM-SHA-512", "alice")
	deleted, err := kadm.NewClient(client).DeleteTopic(t.Context(), lock.Topic)
	require.NoError(t, err)
	require.NoError(t, deleted.Err)
	require.Eventually(t, func() bool {
		return !NewReconciler(client, Options{}).lockTopicExists(t.Context())
	}, time.Minute, 10*time.Millisecond)
	apply()
	require.Eventually(t, changed, 30*time.Second, 10*time.Millisecond, "the salt must depend on the topic's random ID")
}

func TestDataLossCheckCoversDefaultsOfEveryBroker(t *testing.T) {
	testtier.NoRace(t)
	t.Parallel()
	cluster := testcluster.WithoutTasksOrFsync().StartWithSingleController(t, 2)
	client := newClient(t, cluster.Node(1).Addr)
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{
		Topic: "t", NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{2}}},
	}}
	resp, err := req.RequestWith(t.Context(), client)
	require.NoError(t, err)
	require.Zero(t, resp.Topics[0].ErrorCode)
	awaitDataLoss := func(section, want string) {
		t.Helper()
		spec := mustLoad(t, "version: 1\n"+section)
		require.EventuallyWithT(t, func(c *assert.CollectT) {
			changes, _, err := NewReconciler(client, Options{}).Diff(t.Context(), spec)
			require.NoError(c, err)
			require.Len(c, changes, 1)
			require.Equal(c, Update, changes[0].Action)
			require.Equal(c, want, changes[0].DataLoss)
		}, 30*time.Second, 20*time.Millisecond)
	}
	const topic, brokers = "topics: {t: {config: {retention.ms: 30d}}}", "brokers: {default: {log.retention.ms: 30d}}"
	old := &kgo.Record{Topic: "t", Timestamp: time.Now().AddDate(0, 0, -40)}
	require.NoError(t, client.ProduceSync(t.Context(), old).FirstErr())
	awaitDataLoss(topic, "")
	awaitDataLoss(brokers, "")

	unlimited := []kadm.AlterConfig{{Name: "log.retention.ms", Value: new("-1")}}
	_, err = kadm.NewClient(client).AlterBrokerConfigs(t.Context(), unlimited, 2)
	require.NoError(t, err)
	awaitDataLoss(topic, "changing retention.ms from unlimited to 30d deletes up to 1 record of topic t")
	awaitDataLoss("topics: {t: {config: {retention.ms: 50d}}}", "")

	cluster.StopNode(2)
	const unknown = " from an unknown value to 30d can delete records of topic t, whose contents cannot be read"
	awaitDataLoss(topic, "changing retention.ms"+unknown)
	awaitDataLoss(brokers, "changing log.retention.ms"+unknown)
}

func TestOverrideOffsetsLowerDefaultInSameFile(t *testing.T) {
	t.Parallel()
	client := newClient(t, startBroker(t).Addr)
	_, err := kadm.NewClient(client).CreateTopic(t.Context(), 1, 1, nil, "t")
	require.NoError(t, err)
	require.NoError(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr())
	const lowered = "version: 1\nbrokers: {default: {log.retention.ms: 1s}}\n"
	r := NewReconciler(client, Options{})
	require.ErrorContains(t, r.Validate(t.Context(), mustLoad(t, lowered)), "deletes up to 1 record of topic t")
	require.NoError(t, r.Validate(t.Context(), mustLoad(t, lowered+"topics: {t: {config: {retention.ms: 7d}}}")))
}

func TestCanceledRoundReportsChangeThatItHasSent(t *testing.T) {
	t.Parallel()
	addr := startBroker(t).Addr
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	client := newClient(t, addr, kgo.WithHooks(requestHook(func(key kmsg.Key) {
		if key == kmsg.CreateTopics {
			cancel()
		}
	})))
	r, result := NewReconciler(client, Options{}), new(Result)
	spec := mustLoad(t, "version: 1\ntopics: {a: {}}\nquotas: [{user: a, producer_byte_rate: 1MB}]")
	p, state, err := r.readPlan(ctx, spec)
	require.NoError(t, err)
	require.ErrorIs(t, r.execute(ctx, spec, p, state, result), context.Canceled)
	require.Len(t, result.Applied, 1)
	require.Empty(t, result.Unconfirmed)
	require.NotContains(t, export(t, newClient(t, addr)), "producer_byte_rate")
}

func TestWatchCorrectsDriftAndNeverPrunesWithoutValidSource(t *testing.T) {
	t.Parallel()
	const valid = "version: 1\nscope: {prefixes: [s.]}\ntopics: {s.a: {config: {segment.ms: 1h}}}\nusers: {alice: {password: secret}}"
	var document atomic.Value
	document.Store(valid)
	center := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if text := document.Load().(string); text == "missing" {
			http.NotFound(w, r)
		} else {
			_, _ = w.Write([]byte(text))
		}
	}))
	defer center.Close()
	providers, err := config.NewProviders(map[string]string{
		"config.providers":             "c",
		"config.providers.c.class":     "http",
		"config.providers.c.param.url": center.URL,
	})
	require.NoError(t, err)
	client := newClient(t, startBroker(t).Addr)
	var want string
	// Each function checks a round and prepares the next one.
	rounds := []func(*Result, error){func(result *Result, err error) {
		require.NoError(t, err)
		require.Len(t, result.Applied, 2)
		want = export(t, client)
		_, err = kadm.NewClient(client).AlterTopicConfigs(
			t.Context(), []kadm.AlterConfig{{Name: "segment.ms", Value: new("5")}}, "s.a",
		)
		require.NoError(t, err)
		for export(t, client) == want {
			time.Sleep(10 * time.Millisecond)
		}
	}, func(result *Result, err error) {
		require.NoError(t, err)
		require.Equal(t, "update topic s.a (segment.ms: 5 -> 3600000)", result.Applied[0].String())
		require.Zero(t, result.PasswordsWritten, "an unchanged password must be written only once")
	}}
	for _, text := range []string{
		"missing", "", "# comment", "topics: [", "version: 1\nscope: {prefixes: [s.]}\ntopics: {}",
	} {
		rounds = append(rounds, func(*Result, error) { document.Store(text) }, func(_ *Result, err error) {
			require.Error(t, err, text)
		})
	}
	rounds = append(rounds, func(*Result, error) { document.Store(strings.Replace(valid, "secret", "rotated", 1)) },
		func(result *Result, err error) {
			require.NoError(t, err)
			require.Empty(t, result.Applied)
			require.Equal(t, 1, result.PasswordsWritten)
		})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	sources := &Sources{Names: []string{"c:/state.yaml"}, Providers: providers}
	NewReconciler(client, Options{Prune: true, AllowDataLoss: true}).Watch(ctx, sources,
		func(result *Result, err error) time.Duration {
			if rounds[0](result, err); len(rounds) == 1 {
				cancel()
			}
			rounds = rounds[1:]
			return 0
		})
	require.Equal(t, want, export(t, client))
}

func TestWatchReportsRevertedChange(t *testing.T) {
	t.Parallel()
	client := newClient(t, startBroker(t).Addr)
	const quota = "version: 1\nquotas: [{user: a, producer_byte_rate: 1000}]"
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var errs []error
	NewReconciler(client, Options{}).Watch(ctx, &Sources{Names: []string{"-"}, Stdin: strings.NewReader(quota)},
		func(_ *Result, err error) time.Duration {
			if errs = append(errs, err); len(errs) == repeatThreshold+1 { // The first round creates the quota.
				cancel()
			}
			_, err = NewReconciler(client, Options{}).Apply(
				t.Context(), mustLoad(t, strings.Replace(quota, "1000", "2000", 1)),
			)
			require.NoError(t, err)
			return 0
		})
	require.Equal(t, make([]error, repeatThreshold), errs[:repeatThreshold])
	require.ErrorContains(t, errs[repeatThreshold], "keeps being reverted")
}

func TestApplyWorksWithBrokersDownAndUnwritableLock(t *testing.T) {
	testtier.Require(t, testtier.Release)
	testtier.NoRace(t)
	t.Parallel()
	cluster := testcluster.WithoutTasksOrFsync().StartWithSingleController(t, 3, "offsets.topic.num.partitions=1")
	reconciler := NewReconciler(newClient(t, cluster.Node(1).Addr), Options{})
	applyTopics := func(topics string) *Result {
		result, err := reconciler.Apply(t.Context(), mustLoad(t, "version: 1\ntopics: {"+topics+"}"))
		require.NoError(t, err)
		require.Len(t, result.Applied, 1)
		return result
	}
	applyTopics("a: {replicationFactor: 3}")
	cluster.StopNode(3)
	applyTopics("b: {replicationFactor: 3}")
	cluster.StopNode(2)
	require.Contains(t, applyTopics("a: {config: {retention.ms: 30d}}").Unlocked, lock.Topic+"-0 has 1 of the 2")
}

// A lagging broker lists the old and the new replicas of a partition whose move the controller has completed.
func TestSurplusReplicaThatDisappearsIsNotDataLoss(t *testing.T) {
	t.Parallel()
	cluster := testcluster.WithoutTasksOrFsync().StartWithSingleController(t, 2)
	other := kadm.NewClient(newClient(t, cluster.Node(1).Addr))
	_, err := other.CreateTopic(t.Context(), 1, 2, nil, "a")
	require.NoError(t, err)
	spec := mustLoad(t, "version: 1\ntopics: {a: {replicationFactor: 1}}")
	validator := NewReconciler(newClient(t, cluster.Node(1).Addr), Options{})
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		p, _, err := validator.readPlan(t.Context(), spec)
		require.NoError(c, err)
		require.Len(c, p.changes, 1)
		require.Equal(c, stepReassign, p.changes[0].step)
		require.Empty(c, p.changes[0].DataLoss, "the replicas of an empty topic hold nothing")
	}, time.Minute, 10*time.Millisecond)
	cluster.Node(1).Seed("a", "tea")
	require.Eventually(t, func() bool {
		err := validator.Validate(t.Context(), spec)
		return err != nil && strings.Contains(err.Error(), "lowering replicationFactor")
	}, time.Minute, 10*time.Millisecond, "a replica that stays is protected")

	var listings atomic.Int32
	client := newClient(t, cluster.Node(1).Addr, kgo.WithHooks(requestHook(func(key kmsg.Key) {
		// The second listing follows the Metadata request of the first snapshot.
		if key != kmsg.ListPartitionReassignments || listings.Add(1) != 2 {
			return
		}
		var req kadm.AlterPartitionAssignmentsReq
		req.Assign("a", 0, []int32{1})
		assert.Eventually(t, func() bool {
			_, _ = other.AlterPartitionAssignments(t.Context(), req)
			changes, _, err := validator.Diff(t.Context(), spec)
			return err == nil && len(changes) == 0
		}, time.Minute, 10*time.Millisecond)
	})))
	require.NoError(t, NewReconciler(client, Options{}).Validate(t.Context(), spec))
}
