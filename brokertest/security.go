package brokertest

import (
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"minikafka/config"
	"minikafka/internal/lib/certs"
	"minikafka/internal/spec/userspec"
	"minikafka/internal/testutil/testcluster"
)

// authority returns the CA of all brokers in this process, so that a client also trusts a later broker.
//
//nolint:gochecknoglobals // The value is immutable.
var authority = sync.OnceValues(func() (*certs.Authority, error) {
	return certs.NewAuthority("Mini Kafka test CA", certificateExpiry())
})

func certificateExpiry() time.Time { return time.Now().AddDate(2, 0, 0) }

const protocolMapConfig = "listener.security.protocol.map"

// securedStarter returns the starter of o, with the configs of o.TLS and o.Users. It fails the test if one
// of the properties would replace such a config.
func (o Options) securedStarter(t testing.TB, properties []string) testcluster.Starter {
	t.Helper()
	configs, err := o.securityConfigs()
	if err != nil {
		t.Fatalf("brokertest: %v", err)
	}
	for _, property := range properties {
		name, _, _ := strings.Cut(property, "=")
		if _, isGenerated := configs[name]; isGenerated {
			t.Fatalf("brokertest: Options.TLS and Options.Users cannot be combined with the property %s", name)
		}
	}
	starter := o.starter(properties)
	maps.Copy(starter.Defaults, configs)
	if o.HTTP != nil && o.TLS && len(o.Users) == 0 { // The console would require a login, and there is no user.
		starter.Defaults[config.HTTPAnonymousConsoleEnable.Name()] = "true"
	}
	return starter
}

// securityConfigs returns the configs that secure the listener named PLAINTEXT, or none.
func (o Options) securityConfigs() (map[string]string, error) {
	configs := map[string]string{}
	protocol := "PLAINTEXT"
	if o.TLS {
		ca, err := authority()
		if err != nil {
			return nil, err
		}
		pair, err := ca.Issue([]string{"localhost", "127.0.0.1", "::1"}, certificateExpiry())
		if err != nil {
			return nil, err
		}
		protocol = "SSL"
		configs[config.SSLKeystoreType.Name()] = "PEM"
		configs[config.SSLKeystoreKey.Name()] = pair.Key
		configs[config.SSLCertificateChain.Name()] = pair.Certificate
		configs[config.SSLTruststoreType.Name()] = "PEM"
		configs[config.SSLTruststoreCertificates.Name()] = ca.Certificate
	}
	if len(o.Users) > 0 {
		login, err := plainLogin(o.Users)
		if err != nil {
			return nil, err
		}
		protocol = "SASL_" + protocol
		configs["sasl.enabled.mechanisms"] = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"
		configs["sasl.mechanism.inter.broker.protocol"] = "PLAIN"
		configs["listener.name.plaintext.plain.sasl.jaas.config"] = login
	}
	if protocol != "PLAINTEXT" {
		configs[protocolMapConfig] = "PLAINTEXT:" + protocol + ",CONTROLLER:PLAINTEXT"
		configs["inter.broker.listener.name"] = "PLAINTEXT"
	}
	return configs, nil
}

// plainLogin returns the JAAS entry that accepts the stored users. The brokers log in to each other as the setup
// user, so that the users of a test need no ACLs for replication.
func plainLogin(users map[string]string) (string, error) {
	for name, password := range users {
		if name == "" || password == "" {
			return "", fmt.Errorf("invalid user %q in Options.Users: the name and the password must not be empty", name)
		}
	}
	return fmt.Sprintf(`%s required username="%s" password="%s" "user_%[2]s"="%[3]s";`,
		userspec.StoredUsersModule, testcluster.SetupUser, rand.Text()), nil
}

// applySecurity records o for ClientOptions, and stores the SCRAM credentials of its users.
func (f *fixtures) applySecurity(o Options) {
	f.t.Helper()
	if o.TLS {
		ca, _ := authority() // The start has reported an error.
		f.tlsConfig = ca.ClientConfig()
	}
	for i, name := range slices.Sorted(maps.Keys(o.Users)) {
		if i == 0 {
			f.login = plain.Auth{User: name, Pass: o.Users[name]}
		}
		f.CreateUser(name, o.Users[name])
	}
}

// TLSConfig returns a new client configuration that trusts the brokers, or nil without Options.TLS.
func (f fixtures) TLSConfig() *tls.Config { return f.tlsConfig.Clone() }

// ClientOptions returns the options with which an application's franz-go client connects: the addresses of the
// running brokers, Options.TLS, and a SASL/PLAIN login as the alphabetically first of Options.Users.
//
//	client, err := kgo.NewClient(append(b.ClientOptions(), kgo.ConsumeTopics("orders"))...)
func (f fixtures) ClientOptions() []kgo.Opt {
	opts := []kgo.Opt{kgo.SeedBrokers(f.setup.Addrs()...)}
	if f.tlsConfig != nil {
		opts = append(opts, kgo.DialTLSConfig(f.TLSConfig()))
	}
	if f.login.User != "" {
		opts = append(opts, kgo.SASL(f.login.AsMechanism()))
	}
	return slices.Clip(opts) // Callers append to it.
}
