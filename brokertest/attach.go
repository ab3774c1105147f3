package brokertest

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/sasl/plain"

	"minikafka/internal/testutil/testcluster"
)

// defaultControlURL is the control port of `minikafka dev`.
const defaultControlURL = "http://127.0.0.1:8079"

// Attachment has the methods of a Broker for a broker in another process. Unlike there, Client, CreateUser
// and Allow connect like an application, and have only its permissions.
type Attachment struct {
	fixtures
	// SchemaRegistryURL is empty if the broker has no schema registry.
	SchemaRegistryURL string
}

// AttachOptions holds the settings of an Attachment.
type AttachOptions struct {
	// AllowReset enables Reset, which deletes the broker's data.
	AllowReset bool
	// BootstrapServers replaces the addresses that the broker reports, for example by a container's mapped ports.
	BootstrapServers []string
	// Password belongs to the user that a broker with SASL reports.
	Password string
	// Timeout is like Options.Timeout.
	Timeout time.Duration
}

// Attach uses a running broker, and leaves it running. url is the control port of `minikafka dev`, or the HTTP
// port of a node with minikafka.http.test.api.enable=true. An empty url means http://127.0.0.1:8079.
func Attach(t testing.TB, url string) *Attachment {
	t.Helper()
	return AttachOptions{}.Attach(t, url)
}

// Attach is like the function [Attach].
func (o AttachOptions) Attach(t testing.TB, url string) *Attachment {
	t.Helper()
	url = cmp.Or(url, defaultControlURL)
	f := fixtures{t: t, setup: testcluster.Attach(t, url, o.Timeout)}
	f.forbidsReset = !o.AllowReset
	var info struct {
		BootstrapServers, SchemaRegistryURL string
		Security                            struct{ Protocol, CAPEM, Username string }
	}
	if err := f.setup.Send(http.MethodGet, "/info", nil, &info); err != nil {
		t.Fatalf("brokertest: failed to attach to %s: %v", url, err)
	}

	if strings.HasSuffix(info.Security.Protocol, "SSL") {
		f.tlsConfig = &tls.Config{MinVersion: tls.VersionTLS12}
		if info.Security.CAPEM != "" {
			f.tlsConfig.RootCAs = x509.NewCertPool()
			f.tlsConfig.RootCAs.AppendCertsFromPEM([]byte(info.Security.CAPEM))
		}
	}
	f.login = plain.Auth{User: info.Security.Username, Pass: o.Password}
	addrs := o.BootstrapServers
	if len(addrs) == 0 {
		addrs = strings.Split(info.BootstrapServers, ",")
	}
	f.setup.SetAddrs(addrs)
	f.setup.ClientOptions = f.ClientOptions()
	f.reporter = newFailureReporter(f.setup)
	return &Attachment{fixtures: f.forTest(t), SchemaRegistryURL: info.SchemaRegistryURL}
}

// For returns the same attachment with methods that fail t, like [Broker.For].
func (a *Attachment) For(t testing.TB) *Attachment {
	t.Helper()
	return &Attachment{fixtures: a.forTest(t), SchemaRegistryURL: a.SchemaRegistryURL}
}

// Addrs returns the host:port of each broker.
func (a *Attachment) Addrs() []string { return a.setup.Addrs() }
