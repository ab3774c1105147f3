//go:build kafka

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

	"minikafka/compat-tests/brokerproc"
)

// A guard has everybody speak TLS. Controllers know their callers by certificates. Brokers know each other and the tools by PLAIN, and the
// application by SCRAM. That is no super user: it works only as long as the metadata has its password and its rights.
type guard struct {
	ca, store string // PEM files
	toolsFile string // for --command-config
	tls       *tls.Config
}

var application = scram.Auth{User: "application", Pass: "its-secret"}.AsSha512Mechanism()

const plainModule = "org.apache.kafka.common.security.plain.PlainLoginModule required "

func newGuard(t *testing.T) (g guard) {
	t.Helper()
	dir := t.TempDir()
	var err error
	g.ca, g.store, err = brokerproc.Certify(dir)
	require.NoError(t, err)
	own, err := tls.LoadX509KeyPair(g.store, g.store)
	require.NoError(t, err)
	authority, err := os.ReadFile(g.ca)
	require.NoError(t, err)
	g.tls = &tls.Config{ServerName: "127.0.0.1", RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{own}}
	require.True(t, g.tls.RootCAs.AppendCertsFromPEM(authority))
	g.toolsFile = filepath.Join(dir, "tools.properties")
	require.NoError(t, os.WriteFile(g.toolsFile, []byte(strings.Join([]string{
		"security.protocol=SASL_SSL", "sasl.mechanism=PLAIN", "sasl.jaas.config=" + plainModule + `username="admin" password="admin-secret";`,
		"ssl.truststore.type=PEM", "ssl.truststore.location=" + g.ca,
	}, "\n")), 0o600))
	return g
}

// properties are those of all nodes. PLAINTEXT is only the name that brokerproc gives to a broker's listener.
func (g guard) properties() []string {
	return []string{
		"controller.listener.names=CONTROLLER", "inter.broker.listener.name=PLAINTEXT", "listener.security.protocol.map=PLAINTEXT:SASL_SSL,CONTROLLER:SSL",
		"ssl.keystore.type=PEM", "ssl.keystore.location=" + g.store, "ssl.truststore.type=PEM", "ssl.truststore.location=" + g.ca,
		"listener.name.controller.ssl.client.auth=required", "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512", "sasl.mechanism.inter.broker.protocol=PLAIN",
		"listener.name.plaintext.plain.sasl.jaas.config=" + plainModule + `username="broker" password="secret" user_broker="secret" user_admin="admin-secret";`,
		"listener.name.plaintext.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin;User:broker;User:CN=node",
	}
}

// admit makes the application's user, and waits until these brokers know its rights.
func (m *migration) admit(brokers ...*brokerproc.Broker) {
	m.minikafka("kafka-configs", "--bootstrap-server", m.bootstrap, "--alter", "--entity-type", "users", "--entity-name", "application",
		"--add-config", "SCRAM-SHA-512=[password=its-secret]")
	allow := []string{"kafka-acls", "--bootstrap-server", m.bootstrap, "--add", "--allow-principal", "User:application", "--operation", "All"}
	m.minikafka(append(allow, "--topic", "*", "--group", "*", "--transactional-id", "*")...)
	m.minikafka(append(allow, "--cluster")...)
	m.anybody = m.client()
	m.admin = kadm.NewClient(m.anybody)
	for _, b := range brokers {
		client := m.client(kgo.SeedBrokers(b.Addr))
		require.Eventually(m.t, func() bool { // which needs the last of the rights
			answer, err := kmsg.NewPtrDescribeLogDirsRequest().RequestWith(m.t.Context(), client.SeedBrokers()[0])
			return err == nil && answer.ErrorCode == 0
		}, patience, 100*time.Millisecond)
		client.Close()
	}
}

// requireGuarded sees that the broker that tools ask lets no stranger in, and gives a user no more than its rights.
func (m *migration) requireGuarded() {
	m.t.Helper()
	for password, want := range map[string]error{"wrong": kerr.SaslAuthenticationFailed, "secret": kerr.TopicAuthorizationFailed} {
		client, err := kgo.NewClient(kgo.SeedBrokers(m.bootstrap), kgo.DialTLSConfig(m.tls), kgo.SASL(scram.Auth{User: "alice", Pass: password}.AsSha512Mechanism()))
		require.NoError(m.t, err)
		_, err = kadm.NewClient(client).CreateTopic(m.t.Context(), 1, 1, nil, "not-hers")
		client.Close()
		require.ErrorIs(m.t, err, want)
	}
}
