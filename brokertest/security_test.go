package brokertest_test

import (
	"crypto/tls"
	"io"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"minikafka/broker/brokerconsole"
	"minikafka/brokertest"
)

func TestOperationTLS(t *testing.T) {
	t.Parallel()
	connect := func(t *testing.T, opts ...kgo.Opt) *kgo.Client {
		t.Helper()
		client, err := kgo.NewClient(opts...)
		require.NoError(t, err)
		t.Cleanup(client.Close)
		return client
	}

	t.Run("SSL", func(t *testing.T) {
		t.Parallel()
		b := brokertest.Options{TLS: true}.Start(t)
		b.Seed("orders", "first")
		fetches := connect(t, append(b.ClientOptions(), kgo.ConsumeTopics("orders"))...).PollRecords(t.Context(), 1)
		require.NoError(t, fetches.Err())
		require.Equal(t, "first", string(fetches.Records()[0].Value))

		err := connect(t, kgo.SeedBrokers(b.Addr), kgo.DialTLS()).Ping(t.Context())
		require.ErrorAs(t, err, new(*tls.CertificateVerificationError))
	})

	t.Run("SASL_SSL cluster", func(t *testing.T) {
		t.Parallel()
		users := map[string]string{"alice": `a "b" \c`, "bob@example.com": "secret"}
		c := brokertest.Options{TLS: true, Users: users}.StartCluster(t, 3)
		c.CreateTopic("orders", 1, "min.insync.replicas=3") // The followers must fetch over SASL_SSL.
		record := &kgo.Record{Topic: "orders"}
		require.NoError(t, connect(t, c.ClientOptions()...).ProduceSync(t.Context(), record).FirstErr())

		logIn := func(password string) error {
			login := scram.Auth{User: "bob@example.com", Pass: password}.AsSha512Mechanism()
			client := connect(t, kgo.SeedBrokers(c.Node(1).Addr), kgo.DialTLSConfig(c.TLSConfig()), kgo.SASL(login))
			return client.Ping(t.Context())
		}
		require.NoError(t, logIn("secret"))
		require.ErrorIs(t, logIn("wrong"), kerr.SaslAuthenticationFailed)
	})
}

func TestAnonymousConsoleOnSSLListenerLacksBrokersPrincipal(t *testing.T) {
	t.Parallel()
	b := brokertest.Options{TLS: true, HTTP: brokerconsole.New}.Start(t,
		"ssl.client.auth=requested",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:CN=localhost")
	b.CreateTopic("public", 1)
	b.CreateTopic("private", 1)
	b.Allow("User:ANONYMOUS", "public")

	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, b.HTTPURL()+"/api/v1/topics", http.NoBody)
	require.NoError(t, err)
	resp, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	require.Contains(t, string(body), `"public"`)
	require.NotContains(t, string(body), `"private"`)
}
