package mirror

import (
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/admin"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/internal/testutil/testcluster"
	"minikafka/internal/testutil/testtier"
)

// failOverAsCommand fails over as the CLI does.
func (s *site) failOverAsCommand(opts FailoverOptions) (*SwitchResult, error) {
	opts.ChecksSource = true
	return s.Failover(s.ctx, testMirror, opts)
}

// awaitFetching waits until the leader of orders has just fetched, and returns what a probe needs.
func (s *site) awaitFetching() (def *mirrorspec.Mirror, local *snapshot, topics []*topic, reports leaderReports) {
	def, local, topics, err := s.load(s.ctx, testMirror, nil)
	require.NoError(s.t, err)
	s.eventually(func(c *assert.CollectT) {
		reports, err = s.local.readReports(s.ctx)
		require.NoError(c, err)
		require.Contains(c, reports.liveSourceEnds(), topicPartition{"orders", 0})
	})
	return def, local, topics, reports
}

func TestFailoverFreezesRunningSource(t *testing.T) {
	east, west := startPair(t, "a")
	result, err := west.failOverAsCommand(FailoverOptions{DryRun: true})
	require.NoError(t, err)
	require.Contains(t, strings.Join(result.Warnings, "\n"), "would be frozen first: orders")
	east.produce(east.client, "b")
	west.awaitEnd(2)

	for range 2 {
		result, err = west.failOverAsCommand(FailoverOptions{})
		require.NoError(t, err)
		require.True(t, result.IsSourceFrozen)
		east.requireReadOnly()
	}
	west.produce(west.client, "c")
	_, err = east.Failback(east.ctx, testMirror, []string{west.Addr}, RejoinOptions{Discard: true})
	require.NoError(t, err)
	east.requireValues("a", "b", "c")
}

func TestFailoverCopiesRecordsThatArriveBeforeFreeze(t *testing.T) {
	east, west := startPair(t, "a")
	def, local, topics, reports := west.awaitFetching()
	source := west.probeSource(west.ctx, testMirror, def, local.clusterID, topics, reports)
	defer source.close()
	east.produce(east.client, "late")
	require.NoError(t, source.freezeAndDrain(west.ctx))

	// The command ends here, as if it were killed, and the next one completes the failover.
	east.requireReadOnly()
	west.requireReadOnly()
	result, err := west.failOverAsCommand(FailoverOptions{})
	require.NoError(t, err)
	require.True(t, result.IsSourceFrozen)
	west.requireValues("a", "late")
}

func TestFailoverOfNamedTopicsLeavesSourceWritable(t *testing.T) {
	east, west := startPair(t, "a")
	named := FailoverOptions{Topics: []string{"orders"}}
	_, err := west.failOverAsCommand(named)
	require.ErrorContains(t, err, "both clusters accept writes to orders")
	west.requireReadOnly()

	west.Consent.DataLoss = true
	result, err := west.failOverAsCommand(named)
	require.NoError(t, err)
	require.False(t, result.IsSourceFrozen)
	east.produce(east.client, "b")

	// A failover of the whole mirror also covers the topic that the test has stopped.
	west.Consent.DataLoss = false
	_, err = west.failOverAsCommand(FailoverOptions{})
	require.NoError(t, err)
	east.requireReadOnly()
}

func TestFailoverStopsIfPrincipalMayNotFreezeSource(t *testing.T) {
	t.Parallel()
	east := startSite(t, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"allow.everyone.if.no.acl.found=true")
	west := startSite(t)
	west.Consent.WiderAccess = true
	east.CreateTopic("orders", 1)
	east.produce(east.client, "a")
	west.create(east, mirrorspec.Mirror{})
	west.awaitEnd(1)
	acls := kadm.NewACLs().Allow("User:ANONYMOUS").Topics("orders").ResourcePatternType(kadm.ACLPatternLiteral).
		Operations(kadm.OpRead, kadm.OpWrite, kadm.OpDescribeConfigs)
	_, err := east.adm.CreateACLs(east.ctx, acls)
	require.NoError(t, err)
	west.eventually(func(c *assert.CollectT) {
		_, err := west.failOverAsCommand(FailoverOptions{DryRun: true})
		require.ErrorContains(c, err, "AlterConfigs")
	})

	_, err = west.failOverAsCommand(FailoverOptions{})
	require.ErrorAs(t, err, new(*admin.RefusedError))
	west.requireReadOnly()

	west.Consent.DataLoss = true
	result, err := west.failOverAsCommand(FailoverOptions{})
	require.NoError(t, err)
	require.False(t, result.IsSourceFrozen)
	require.Contains(t, strings.Join(result.Warnings, "\n"), "both clusters accept writes to orders")
}

// rejectConfigChanges makes the site reject the changes of a topic's state, or all changes if topic is empty.
func (s *site) rejectConfigChanges(topic string) (remove func()) {
	return s.InjectFault(testcluster.Fault{API: "IncrementalAlterConfigs", Topic: topic, Error: "POLICY_VIOLATION"})
}

func TestFailoverNamesWhySourceRejectsFreeze(t *testing.T) {
	east, west := startPair(t, "a")
	east.rejectConfigChanges("orders")
	west.eventually(func(c *assert.CollectT) {
		_, err := west.failOverAsCommand(FailoverOptions{DryRun: true})
		require.ErrorContains(c, err, "POLICY_VIOLATION")
		require.NotContains(c, err.Error(), "ACL")
	})
}

func TestPartialFreezeIsRolledBack(t *testing.T) {
	east, west := startPair(t, "a")
	east.CreateTopic("output", 1)
	west.eventually(func(c *assert.CollectT) { require.NoError(c, west.syncOnce()) })
	def, local, topics, reports := west.awaitFetching()
	require.Len(t, topics, 2)
	source := west.probeSource(west.ctx, testMirror, def, local.clusterID, topics, reports)
	defer source.close()

	east.rejectConfigChanges("output")
	require.Regexp(t, "(?s)failed to freeze.*output.*the source topics are writable", source.freezeAndDrain(west.ctx))
	east.awaitWritable()
	west.requireReadOnly()
}

// awaitWritable writes a record to orders. A leader applies an unfreeze shortly after the controller.
func (s *site) awaitWritable() {
	s.eventually(func(c *assert.CollectT) {
		require.NoError(c, s.client.ProduceSync(s.ctx, kgo.StringRecord("b")).FirstErr())
	})
}

func TestFailedFailoverUnfreezesSourceOrSaysThatItIsFrozen(t *testing.T) {
	east, west := startPair(t, "a")
	remove := west.rejectConfigChanges("") // The sync task cannot be paused.
	_, err := west.failOverAsCommand(FailoverOptions{})
	require.ErrorContains(t, err, "the source topics are writable")
	east.awaitWritable()
	west.awaitEnd(2)
	remove()

	// Once the copies begin to stop, one of them may be writable.
	remove = west.rejectConfigChanges("orders")
	_, err = west.failOverAsCommand(FailoverOptions{})
	require.ErrorContains(t, err, "The source topics stay frozen")
	east.requireReadOnly()
	remove()
	_, err = west.failOverAsCommand(FailoverOptions{})
	require.NoError(t, err)
	west.requireValues("a", "b")
}

func TestFailoverStopsIfRunningSourceHasRecordsThatCannotBeFetched(t *testing.T) {
	east, west := startPair(t, "a")
	east.InjectFault(testcluster.Fault{API: "Fetch", Topic: "orders", Error: "TOPIC_AUTHORIZATION_FAILED"})
	west.eventually(func(c *assert.CollectT) {
		reports, err := west.local.readReports(west.ctx)
		require.NoError(c, err)
		require.NotEmpty(c, reports[topicPartition{"orders", 0}].Error)
	})
	_, err := west.failOverAsCommand(FailoverOptions{DryRun: true})
	require.NoError(t, err, "the copy has every record")

	east.produce(east.client, "b")
	_, err = west.failOverAsCommand(FailoverOptions{})
	require.ErrorContains(t, err, "leaves behind up to 1 record of orders (minikafka mirror show dr")
	east.produce(east.client, "c")
	west.requireReadOnly()
}

// A frozen source still commits a transaction, whose copy a failover aborts.
func TestFailoverStopsWhileSourceCanCommitTransaction(t *testing.T) {
	east, west := startPair(t, "a")
	producer := east.begin("open", "b")
	west.awaitEnd(2)
	_, err := west.failOverAsCommand(FailoverOptions{})
	require.Regexp(t, "(?s)transaction at offset 1 of orders-0.*--allow-data-loss.*source topics are writable", err)

	require.NoError(t, producer.EndTransaction(east.ctx, kgo.TryCommit))
	west.awaitEnd(3)
	_, err = west.failOverAsCommand(FailoverOptions{})
	require.NoError(t, err)
	west.requireValues("a", "b")
}

func TestFailoverFreezesSourceThatHasLostBroker(t *testing.T) {
	testtier.Require(t, testtier.Release)
	t.Parallel()
	cluster := testcluster.WithoutTasksOrFsync().StartWithSingleController(t, 2, "offsets.topic.num.partitions=1")
	east, west := newSite(t, cluster.Node(1)), startSite(t)
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{
		Topic: "orders", NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{
			{Partition: 0, Replicas: []int32{1}}, {Partition: 1, Replicas: []int32{2}},
		},
	}}
	_, err := req.RequestWith(east.ctx, east.client)
	require.NoError(t, err)
	producer := east.newClient(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	east.produce(producer, "a")
	west.create(east, mirrorspec.Mirror{})
	west.awaitEnd(1)
	cluster.StopNode(2)

	result, err := west.failOverAsCommand(FailoverOptions{})
	require.NoError(t, err)
	require.True(t, result.IsSourceFrozen)
	require.ErrorIs(t, producer.ProduceSync(east.ctx, kgo.StringRecord("rejected")).FirstErr(), kerr.PolicyViolation)
	west.requireValues("a")
}

func TestSourceThatRespondsOnlyToBrokersIsRunning(t *testing.T) {
	east, west := startPair(t, "a")
	def, local, topics, reports := west.awaitFetching()
	def.BootstrapServers = []string{west.Addr} // Here, the source's address belongs to another cluster.
	effects := func() admin.Effects {
		source := west.probeSource(west.ctx, testMirror, def, local.clusterID, topics, reports)
		defer source.close()
		return source.effects(testMirror, topics, reports)
	}
	west.eventually(func(c *assert.CollectT) {
		require.ErrorContains(c, effects().Check(admin.Consent{}), "responds to this cluster's brokers, but not")
	})

	require.NoError(t, east.StopNode())
	require.Empty(t, effects(), "a fetch from before the probe does not count")
}

func TestSecuredSourceMustRespondToCountAsRunning(t *testing.T) {
	t.Parallel()
	plain := startSite(t)
	encrypted := httptest.NewTLSServer(http.NotFoundHandler())
	defer encrypted.Close()
	silent, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = silent.Close() }()

	require.False(t, respondsWithoutLogin(t.Context(), []string{silent.Addr().String()}))
	for _, address := range []string{plain.Addr, encrypted.Listener.Addr().String()} {
		plain.eventually(func(c *assert.CollectT) {
			require.True(c, respondsWithoutLogin(t.Context(), []string{silent.Addr().String(), address}))
		})
	}
}
