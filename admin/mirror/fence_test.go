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

	"minikafka/admin"
	"minikafka/internal/spec/mirrorspec"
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
