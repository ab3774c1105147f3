package server

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert/yaml"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/cli/kafkatools"
)

// This test simulates `docker compose up` in one process: each node generates the secrets and then
// starts.
func TestComposeFilesWithTLSAndSASLStart(t *testing.T) {
	t.Parallel()
	for _, flags := range []string{"--nodes 1 --tls", "--nodes 1 --sasl", "--nodes 3 --tls --sasl"} {
		t.Run(flags, func(t *testing.T) {
			requireComposeClusterServes(t, runGenerate(t, append([]string{"compose"}, strings.Fields(flags)...)...))
		})
	}
}

// A volume can outlive its Compose file, so a three-node cluster may find secrets generated for a
// single node.
func TestSecretsCommandValidatesExistingDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "cluster")
	secrets := func(flags ...string) error {
		cmd := RootCommand("dev")
		cmd.SetArgs(append([]string{"secrets", dir + "/"}, flags...))
		return cmd.Execute()
	}
	require.NoError(t, secrets("--tls", "localhost,minikafka,127.0.0.1"))
	before, err := os.ReadFile(filepath.Join(dir, "node.pem"))
	require.NoError(t, err)
	require.NoError(t, secrets("--tls", "localhost,minikafka,127.0.0.1"))
	require.ErrorContains(t, secrets("--tls", "localhost,minikafka-1"), "not minikafka-1")
	require.ErrorContains(t, secrets("--tls", "localhost", "--sasl"), "users: no such file")
	after, err := os.ReadFile(filepath.Join(dir, "node.pem"))
	require.NoError(t, err)
	require.Equal(t, before, after)

	dir = t.TempDir()
	require.ErrorContains(t, secrets("--tls", "localhost"), "node.pem: no such file", "an existing empty directory must be rejected")
}

type composeService struct {
	Command, Ports []string
	Environment    map[string]string
}

func requireComposeClusterServes(t *testing.T, text string) {
	dir, network := filepath.Join(t.TempDir(), "cluster"), &containerNetwork{bound: map[string]string{}}
	var file struct{ Services map[string]composeService }
	require.NoError(t, yaml.Unmarshal([]byte(strings.ReplaceAll(text, "/etc/kafka/secrets/cluster", dir)), &file))
	require.NotEmpty(t, file.Services)
	started := make(chan error, len(file.Services))
	for name, service := range file.Services {
		data := t.TempDir()
		require.Regexp(t, `^127\.0\.0\.1:`, service.Ports[0], "ports must be published on loopback only")
		go func() {
			words, flags, _ := strings.Cut(service.Command[2], " && exec /etc/kafka/docker/run")
			secrets := RootCommand("dev")
			secrets.SetArgs(strings.Fields(words)[1:])
			if err := secrets.Execute(); err != nil {
				started <- err
				return
			}
			b, err := network.start(t.Context(), name, service.Environment, data, service.Ports, strings.Fields(flags)...)
			if err == nil {
				t.Cleanup(func() { _ = b.Stop(context.Background()) })
			}
			started <- err
		}()
	}
	for range file.Services {
		require.NoError(t, <-started)
	}

	requireSecuredClusterServes(t, network, dir, "localhost:9092")
}

// requireSecuredClusterServes checks that the admin in the secrets directory can produce and, with
// SASL, that a wrong password is rejected and a new user cannot replace the admin's password.
func requireSecuredClusterServes(t *testing.T, network *containerNetwork, dir, address string) {
	properties, err := kafkatools.ReadProperties(filepath.Join(dir, "client.properties"))
	require.NoError(t, err)
	properties["bootstrap.servers"] = address
	client := func() *kgo.Client {
		c, err := properties.NewClient(kgo.Dialer(network.clientDialer(properties)), kgo.AllowAutoTopicCreation())
		require.NoError(t, err)
		t.Cleanup(c.Close)
		return c
	}
	require.NoError(t, client().ProduceSync(t.Context(), &kgo.Record{Topic: "greetings", Value: []byte("hello")}).FirstErr())
	if login := properties["sasl.jaas.config"]; login != "" {
		setPassword := func(user string) error {
			results, err := kadm.NewClient(client()).AlterUserSCRAMs(t.Context(), nil,
				[]kadm.UpsertSCRAM{{User: user, Mechanism: kadm.ScramSha512, Iterations: 4096, Password: "pw"}})
			return errors.Join(err, results.Error())
		}
		require.NoError(t, setPassword("app"))
		properties["sasl.jaas.config"] = `ScramLoginModule required username="app" password="pw";`
		require.Eventually(t, func() bool { return errors.Is(setPassword("admin"), kerr.ClusterAuthorizationFailed) }, time.Minute, 50*time.Millisecond)

		properties["sasl.jaas.config"] = strings.Replace(login, `password="`, `password="x`, 1)
		require.ErrorIs(t, client().Ping(t.Context()), kerr.SaslAuthenticationFailed)
	}
}
