package api

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"minikafka/broker"
)

func TestConnectionsReportsClientIdentity(t *testing.T) {
	b := starter().Start(t, "listeners=SASL_PLAINTEXT://127.0.0.1:0", "security.inter.broker.protocol=SASL_PLAINTEXT",
		"sasl.mechanism.inter.broker.protocol=PLAIN",
		"sasl.enabled.mechanisms=PLAIN",
		`listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="node" password="n" user_node="n" user_alice="a";`)
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr), kgo.ClientID("reader-1"),
		kgo.SoftwareNameAndVersion("tea", "1.2"), kgo.DisableClientMetrics(),
		kgo.SASL(plain.Auth{User: "alice", Pass: "a"}.AsMechanism()))
	require.NoError(t, err)
	t.Cleanup(client.Close)
	require.NoError(t, client.Ping(t.Context()))
	// The client may have several connections.
	findClient := func() (last *broker.Connection, requests int64) {
		for _, c := range b.Connections() {
			if c.ClientID == "reader-1" {
				last = &c
				requests += c.Requests
			}
		}
		return last, requests
	}
	before, requestsBefore := findClient()
	require.NotNil(t, before)
	require.Equal(t, []string{"tea", "1.2", "User:alice", "SASL_PLAINTEXT"}, []string{
		before.Software, before.Version, before.Principal, before.Listener,
	})
	require.WithinDuration(t, time.Now(), before.Since, time.Minute)
	require.NoError(t, client.Ping(t.Context()))
	_, requestsAfter := findClient()
	require.Greater(t, requestsAfter, requestsBefore)
	client.Close()
	require.Eventually(t, func() bool { last, _ := findClient(); return last == nil }, time.Minute, time.Millisecond)
}
