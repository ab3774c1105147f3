package api

import (
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/broker"
	"minikafka/config"
	"minikafka/internal/kclient"
)

// Without a truststore, Apache Kafka accepts the client certificates of every system CA.
func TestClientAuthRequiresTruststore(t *testing.T) {
	t.Parallel()
	const refusal = "listener SSL has ssl.client.auth=.* but no truststore"
	keystore, _ := newTestCA(t).issueCert("node.pem", "node", "localhost")
	for auth, isRefused := range map[string]bool{"required": true, "requested": true, "none": false} {
		v, err := config.FromProperties(map[string]string{
			"node.id": "1", "process.roles": "broker,controller", "listeners": "PLAINTEXT://localhost:1,SSL://localhost:2",
			"ssl.keystore.type": "PEM", "ssl.keystore.location": keystore, "ssl.client.auth": auth,
		})
		require.NoError(t, err)
		_, startErr := broker.New(broker.Options{Config: v})
		for _, err := range []error{startErr, broker.CheckConfig(v)} {
			if isRefused {
				require.Regexp(t, refusal, err)
			} else {
				require.NoError(t, err)
			}
		}
	}

	b := starter().Start(t, "listeners=PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0",
		"ssl.keystore.type=PEM", "ssl.keystore.location="+keystore)
	change := kclient.ConfigChange{Resource: kclient.BrokerResource(1)}
	set := func(name, value string) {
		change.Ops = append(change.Ops, kclient.SetConfig("listener.name.ssl."+name, &value))
	}
	client := newNamedClient(t, b.Fixtures, "admin").Broker(1)
	set("ssl.client.auth", "required")
	require.Regexp(t, refusal, kclient.AlterResource(t.Context(), client, change))
	set("ssl.truststore.type", "PEM")
	set("ssl.truststore.location", "../../../internal/server/security/testdata/PEM.truststore")
	require.NoError(t, kclient.AlterResource(t.Context(), client, change))
}
