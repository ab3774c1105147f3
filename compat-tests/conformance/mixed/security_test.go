package mixed

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"minikafka/compat-tests/harness/brokerproc"
)

// securityConfig enables TLS on all listeners. Controllers use mutual TLS, brokers and tools use
// SASL/PLAIN, and the application uses SCRAM. The application is not a super user, so it works only
// while the metadata retains its credential and ACLs.
type securityConfig struct {
	ca, keystore string // PEM files
	toolsFile    string // for --command-config
	tls          *tls.Config
}

var applicationSASL = scram.Auth{User: "application", Pass: "its-secret"}.AsSha512Mechanism()

const plainModule = "org.apache.kafka.common.security.plain.PlainLoginModule required "

func newSecurityConfig(t *testing.T) (g securityConfig) {
	t.Helper()
	dir := t.TempDir()
	var err error
	g.ca, g.keystore, err = brokerproc.WriteCertificates(dir)
	require.NoError(t, err)
	cert, err := tls.LoadX509KeyPair(g.keystore, g.keystore)
	require.NoError(t, err)
	caPEM, err := os.ReadFile(g.ca)
	require.NoError(t, err)
	g.tls = &tls.Config{ServerName: "127.0.0.1", RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{cert}}
	require.True(t, g.tls.RootCAs.AppendCertsFromPEM(caPEM))
	g.toolsFile = filepath.Join(dir, "tools.properties")
	require.NoError(t, os.WriteFile(g.toolsFile, []byte(strings.Join([]string{
		"security.protocol=SASL_SSL", "sasl.mechanism=PLAIN",
		"sasl.jaas.config=" + plainModule + `username="admin" password="admin-secret";`,
		"ssl.truststore.type=PEM", "ssl.truststore.location=" + g.ca,
	}, "\n")), 0o600))
	return g
}

// serverProperties returns the security configs of all nodes. The broker listener is named
// PLAINTEXT by brokerproc but uses SASL_SSL.
func (g securityConfig) serverProperties() []string {
	return []string{
		"inter.broker.listener.name=PLAINTEXT", "listener.security.protocol.map=PLAINTEXT:SASL_SSL,CONTROLLER:SSL",
		"ssl.keystore.type=PEM", "ssl.keystore.location=" + g.keystore, "ssl.truststore.type=PEM",
		"ssl.truststore.location=" + g.ca,
		"listener.name.controller.ssl.client.auth=required", "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512",
		"sasl.mechanism.inter.broker.protocol=PLAIN",
		"listener.name.plaintext.plain.sasl.jaas.config=" + plainModule +
			`username="broker" password="secret" user_broker="secret" user_admin="admin-secret";`,
		"listener.name.plaintext.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:admin;User:broker;User:CN=node",
	}
}

// createApplicationUser creates the application's SCRAM credential and ACLs, and waits until
// brokers have applied them.
func (m *migration) createApplicationUser(brokers ...*brokerproc.Broker) {
	m.mustRunCLI("kafka-configs", "--bootstrap-server", m.bootstrap, "--alter", "--entity-type", "users",
		"--entity-name", "application",
		"--add-config", "SCRAM-SHA-512=[password=its-secret]")
	allow := []string{
		"kafka-acls", "--bootstrap-server", m.bootstrap, "--add", "--allow-principal", "User:application",
		"--operation", "All",
	}
	m.mustRunCLI(append(allow, "--topic", "*", "--group", "*", "--transactional-id", "*")...)
	m.mustRunCLI(append(allow, "--cluster")...)
	m.sharedClient = m.Client()
	m.admin = kadm.NewClient(m.sharedClient)
	for _, b := range brokers {
		client := m.Client(kgo.SeedBrokers(b.Addr))
		// DescribeLogDirs needs the ACL that was created last.
		require.Eventually(m.t, func() bool {
			resp, err := kmsg.NewPtrDescribeLogDirsRequest().RequestWith(m.t.Context(), client.SeedBrokers()[0])
			return err == nil && resp.ErrorCode == 0
		}, waitTimeout, 100*time.Millisecond)
		client.Close()
	}
}

// requireAccessControl checks that a wrong password fails authentication and that an unauthorized
// request is denied.
func (m *migration) requireAccessControl() {
	m.t.Helper()
	for password, want := range map[string]error{
		"wrong":  kerr.SaslAuthenticationFailed,
		"secret": kerr.TopicAuthorizationFailed,
	} {
		client, err := kgo.NewClient(
			kgo.SeedBrokers(m.bootstrap),
			kgo.DialTLSConfig(m.tls),
			kgo.SASL(scram.Auth{User: "alice", Pass: password}.AsSha512Mechanism()),
		)
		require.NoError(m.t, err)
		_, err = kadm.NewClient(client).CreateTopic(m.t.Context(), 1, 1, nil, "unauthorized")
		client.Close()
		require.ErrorIs(m.t, err, want)
	}
}
