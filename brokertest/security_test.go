package brokertest_test

import (
	"crypto/tls"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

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
