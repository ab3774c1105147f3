package mirror

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/compat-tests/harness/brokerproc"
)

// securedSite is a single node whose mirrors connect to a SASL_SSL listener as brokerproc.User. The
// test's own clients use a plaintext listener and are super users.
type securedSite struct {
	*site
	broker *brokerproc.SecuredBroker
}

func startSecuredSite(t *testing.T) securedSite {
	b := brokerproc.StartSecured(t, append(siteProperties(1),
		"offsets.topic.replication.factor=1", "transaction.state.log.replication.factor=1",
		"transaction.state.log.min.isr=1",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:ANONYMOUS")...)
	return securedSite{newSite(t, brokerproc.ClusterOf(t, b.Broker), network{}), b}
}

// allowMirroring grants the permissions that a mirror needs on its source.
func (s securedSite) allowMirroring() {
	s.mustRun("acl", "allow", brokerproc.User, "read", "describe-configs", "--topic", "*")
	s.mustRun("acl", "allow", brokerproc.User, "describe", "--group", "*")
	s.mustRun("acl", "allow", brokerproc.User, "describe", "--cluster")
}

func (s *site) mustRun(args ...string) string {
	s.t.Helper()
	out, status := s.RunCLI(args...)
	require.Zero(s.t, status, "minikafka %s:\n%s", strings.Join(args, " "), out)
	return out
}

// createArgs returns the arguments that create a mirror of s.
func (s securedSite) createArgs(password string, flags ...string) []string {
	return append([]string{
		"mirror", "create", mirrorName, "--from", s.broker.SASLSSLAddr, "--source-config", s.clientConfig(password),
	}, flags...)
}

func (s securedSite) clientConfig(password string) (path string) {
	path = filepath.Join(s.t.TempDir(), "source.properties")
	require.NoError(s.t, os.WriteFile(path, fmt.Appendf(nil, `security.protocol=SASL_SSL
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=%q password=%q;
ssl.truststore.type=PEM
ssl.truststore.location=%s
`, brokerproc.User, password, s.broker.CA), 0o600))
	return path
}

// requireNoSecret checks that neither the log nor a description of the site contains a password.
func (s securedSite) requireNoSecret(password string) {
	for _, text := range []string{
		s.broker.Log(), s.mirror("list", "-o", "json"), s.mirror("describe", mirrorName, "-o", "json"),
		s.mustRun("export"),
		s.describeClusterConfig("minikafka.mirror"),
		s.describeClusterConfig("minikafka.mirror." + mirrorName + ".secret"),
	} {
		require.NotContains(s.t, text, password)
	}
}

func TestChainOverSASLSSLPreservesTransactions(t *testing.T) {
	if !isolate(t) {
		return
	}
	a, b, c := startSecuredSite(t), startSecuredSite(t), startSecuredSite(t)
	a.allowMirroring()
	b.allowMirroring()
	a.createTopic("orders", 1)
	open := produceInterleavedTransactions(a.site, "orders")
	a.commitOffset("billing", "orders", 2)
	b.mustRun(a.createArgs(brokerproc.Password)...)
	c.mustRun(b.createArgs(brokerproc.Password)...)
	awaitCopy(a.site, c.site, "orders")
	require.NoError(t, open.EndTransaction(t.Context(), kgo.TryAbort))
	a.produce("orders", "last")
	awaitCopy(a.site, c.site, "orders")
	c.awaitCommittedOffset("billing", "orders", 2)
	b.requireNoSecret(brokerproc.Password)
	c.requireNoSecret(brokerproc.Password)
}

func TestActiveActiveOverSASLSSLConvergesWithoutLoops(t *testing.T) {
	if !isolate(t) {
		return
	}
	east, west := startSecuredSite(t), startSecuredSite(t)
	for _, s := range []securedSite{east, west} {
		s.allowMirroring()
		s.createTopic("orders", 1)
	}
	west.mustRun(east.createArgs(brokerproc.Password, "--prefix", "east.")...)
	east.mustRun(west.createArgs(brokerproc.Password, "--prefix", "west.")...)
	// A new topic arrives only through a topic sync, which has also seen the other site's copies.
	for _, topic := range []string{"orders", "later"} {
		for i, s := range []securedSite{east, west} {
			s.createTopic(topic, 1)
			s.produce(topic, numbered(fmt.Sprint("site", i), 100)...)
		}
		awaitCopyAs(east.site, west.site, topic, "east."+topic)
		awaitCopyAs(west.site, east.site, topic, "west."+topic)
	}
	require.Equal(t, []string{"later", "orders", "west.later", "west.orders"}, east.userTopics())
	require.Equal(t, []string{"east.later", "east.orders", "later", "orders"}, west.userTopics())
}

func (s *site) userTopics() []string {
	topics, err := s.admin.ListTopics(s.t.Context())
	require.NoError(s.t, err)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(topics)), func(name string) bool {
		return strings.HasPrefix(name, "__")
	})
}

func TestSourceCredentialErrorsAreReported(t *testing.T) {
	if !isolate(t) {
		return
	}
	source, destination := startSecuredSite(t), startSecuredSite(t)
	source.createTopic("orders", 1)
	source.produce("orders", "before")
	requireRejected := func(password, want string) {
		t.Helper()
		out, status := destination.RunCLI(source.createArgs(password)...)
		require.NotZero(t, status, out)
		require.Regexp(t, want, out)
		require.NotContains(t, out, password)
		require.Empty(t, destination.userTopics())
	}
	requireRejected("not-the-password", "(?i)authentication")
	source.mustRun("acl", "allow", brokerproc.User, "describe", "--topic", "orders")
	requireRejected(brokerproc.Password, `(?is)read.*orders|orders.*read`)
	source.allowMirroring()
	destination.mustRun(source.createArgs(brokerproc.Password)...)
	awaitCopy(source.site, destination.site, "orders")

	t.Log("the password changes on the source")
	const newPassword = "rotated-password"
	source.setPassword(newPassword)
	require.NoError(t, source.broker.Stop())
	source.start()
	source.produce("orders", "after")
	destination.awaitDescription("(?i)authentication")
	require.Equal(t, []string{"before"}, valuesOf(destination.read("orders", readCommitted)))
	destination.mirror("alter", mirrorName, "--source-config", source.clientConfig(newPassword))
	awaitCopy(source.site, destination.site, "orders")
	destination.awaitRPO(5 * time.Second)
	destination.requireNoSecret(brokerproc.Password)
	destination.requireNoSecret(newPassword)
}

// An Apache Kafka broker ignores the mirror's configs, so it would accept writes to a mirror topic.
func TestKafkaBrokerCannotJoinDestination(t *testing.T) {
	if !isolate(t) {
		return
	}
	source := startSite(t, 1)
	source.createTopic("orders", 1)
	destination := startMirror(source, "orders")
	kafka := destination.Create(brokerproc.NodeSpec{
		Roles:          brokerproc.BrokerOnly,
		Implementation: brokerproc.ApacheKafka,
		Addr:           destination.host(2) + ":9092",
		Properties:     []string{"initial.broker.registration.timeout.ms=10000"},
	})
	require.ErrorContains(t, kafka.Run(), "exited during startup")
	require.Regexp(t, `(?i)regist.*mirror`, destination.Nodes[0].Log())

	destination.mirror("failover", mirrorName)
	destination.mirror("delete", mirrorName)
	require.NoError(t, kafka.Configure("initial.broker.registration.timeout.ms=60000"))
	require.NoError(t, kafka.Run(), "the broker must be able to join once no topic is read-only")
}

// describeClusterConfig returns the response to a DescribeConfigs request for one cluster-default
// broker config, as JSON.
func (s *site) describeClusterConfig(name string) string {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.IncludeSynonyms = true
	req.Resources = []kmsg.DescribeConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeBroker,
		ConfigNames:  []string{name},
	}}
	resp, err := req.RequestWith(s.t.Context(), s.client)
	require.NoError(s.t, err)
	require.NotEmpty(s.t, resp.Resources[0].Configs)
	text, err := json.Marshal(resp)
	require.NoError(s.t, err)
	return string(text)
}

// setPassword replaces the SCRAM-SHA-512 password of brokerproc.User.
func (s *site) setPassword(password string) {
	eventually(s.t, func(ctx context.Context) error {
		altered, err := s.admin.AlterUserSCRAMs(ctx, nil,
			[]kadm.UpsertSCRAM{{
				User:       brokerproc.User,
				Mechanism:  kadm.ScramSha512,
				Iterations: 4096,
				Password:   password,
			}})
		return errors.Join(err, altered.Error())
	})
}
