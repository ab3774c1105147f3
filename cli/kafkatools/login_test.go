package kafkatools

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/testcluster"
	"minikafka/internal/testutil/testtoken"
)

func TestToolsAuthenticateWithOAuth(t *testing.T) {
	t.Parallel()
	b := testcluster.Starter{SkipFsync: true}.Start(t,
		append(testtoken.BrokerConfigs(), "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0")...)
	s := toolRunner{t, b.BoundAddress("SASL_PLAINTEXT").String()}
	file, text := filepath.Join(t.TempDir(), "client.properties"), testtoken.Start(t, time.Hour).Properties()
	require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
	login := "$B --command-config " + file
	s.mustRun(ConsoleProducer(), "tea\n", login+" --topic orders")
	require.Equal(t, "orders\n", s.mustRun(Topics(), "", login+" --list"))
	require.Equal(t, "tea\n",
		s.mustRun(ConsoleConsumer(), "", login+" --topic orders --partition 0 --from-beginning --max-messages 1"))

	require.NoError(t, os.WriteFile(file, []byte(strings.ReplaceAll(text, testtoken.Secret, "hunter2")), 0o600))
	out, err := s.execute(Topics(), "", login+" --list")
	require.Error(t, err)
	require.Contains(t, out+err.Error(), "invalid_client")
	require.NotContains(t, out+err.Error(), "hunter2")
}
