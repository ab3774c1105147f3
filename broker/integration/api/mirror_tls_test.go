package api

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/kclient"
	"minikafka/internal/spec/mirrorspec"
	"minikafka/internal/spec/privatetag"
)

func TestMirrorAuthenticatesToSourceOverSASLSSL(t *testing.T) {
	t.Parallel()
	ca := newTestCA(t)
	source := starter().Start(t, ca.brokerTLSProperties(
		"listeners=PLAINTEXT://127.0.0.1:0,SASL_SSL://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
		"sasl.enabled.mechanisms=PLAIN",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT",
		`listener.name.sasl_ssl.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_mirror="hunter2";`,
	)...)
	source.Seed("orders", "a", "b")
	client, err := kgo.NewClient(kgo.SeedBrokers(starter().Start(t).Addr))
	require.NoError(t, err)
	t.Cleanup(client.Close)
	admin := kadm.NewClient(client)
	configure := func(trusted *testCA, password string) {
		pem, err := os.ReadFile(filepath.Join(trusted.dir, "ca.pem"))
		require.NoError(t, err)
		definition := mirrorspec.Mirror{
			BootstrapServers: []string{source.Endpoints()[1].Address()},
			SourceClusterID:  source.ClusterID(),
		}
		secret := mirrorspec.Secret{
			TLS:  &mirrorspec.TLS{CA: string(pem)},
			SASL: &mirrorspec.SASL{Mechanism: "PLAIN", Username: "mirror", Password: password},
		}
		resp, err := admin.AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{
			{Name: mirrorspec.MirrorKey("dr"), Value: new(definition.Encode())},
			{Name: mirrorspec.SecretKey("dr"), Value: new(secret.Encode())},
		})
		require.NoError(t, err)
		require.NoError(t, resp[0].Err)
	}
	awaitStatus := func(want string) {
		var status string
		require.EventuallyWithT(t, func(c *assert.CollectT) {
			report, _, err := kclient.CallExtension(t.Context(), client, privatetag.MirrorStatus, privatetag.Empty{})
			require.NoError(c, err)
			encoded, err := json.Marshal(report)
			require.NoError(c, err)
			status = string(encoded)
			require.Contains(c, status, want)
		}, time.Minute, 10*time.Millisecond)
		require.NotContains(t, status, "hunter")
	}

	configure(newTestCA(t), "hunter2")
	state := mirrorspec.Topic{Mirror: "dr", SourceTopic: "orders"}.WithState(mirrorspec.Mirroring, time.Now())
	_, err = admin.CreateTopic(t.Context(), 1, 1, map[string]*string{
		mirrorspec.TopicKey: new(state.Encode()[mirrorspec.TopicKey]),
	}, "orders")
	require.NoError(t, err)
	awaitStatus("certificate signed by unknown authority")
	configure(ca, "hunter3")
	awaitStatus("SASL PLAIN authentication failed")
	configure(ca, "hunter2")
	awaitStatus(`"copiedOffset":2`)
}
