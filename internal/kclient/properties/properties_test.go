package properties

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBootstrapServersAcceptListenerPrefixes(t *testing.T) {
	got, err := ParseBootstrapServers("PLAINTEXT://a:1, SASL_SSL://[::1]:2 :3,")
	require.NoError(t, err)
	require.Equal(t, []string{"a:1", "[::1]:2", "localhost:3"}, got)
	for _, invalid := range []string{"", "a", "PLAINTEXT://a"} {
		_, err = ParseBootstrapServers(invalid)
		require.ErrorContains(t, err, "Invalid url", invalid)
	}
}

func TestLoginFallsBackToKafkaClientSection(t *testing.T) {
	path := filepath.Join(t.TempDir(), "jaas.conf")
	require.NoError(t, os.WriteFile(
		path, []byte(`KafkaServer { M required username="node"; }; KafkaClient { M required username="file"; };`),
		0o600,
	))
	t.Setenv("KAFKA_OPTS", "-Xmx1g -Djava.security.auth.login.config="+path)
	for want, p := range map[string]Properties{
		"file":   {},
		"inline": {"sasl.jaas.config": `M required username="inline";`},
	} {
		login, err := p.jaasLogin()
		require.NoError(t, err)
		require.Equal(t, want, login.Options["username"])
	}
}
