package cli

import (
	"encoding/json"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/cli/project"
	"minikafka/internal/kclient/properties"
)

func TestEnvQuotesEachFormat(t *testing.T) {
	t.Parallel()
	for password, want := range map[string]struct {
		shell, dotenv string
		hasNote       bool
	}{
		"plain":      {"plain", "plain", false},
		"a b#$(x)`y": {"'a b#$(x)`y'", "'a b#$(x)`y'", false},
		"it's":       {`'it'\''s'`, `"it's"`, false},
		"it's $x`y`": {"'it'\\''s $x`y`'", "\"it's \\$x\\`y\\`\"", true},
		`end\`:       {`'end\'`, `"end\\"`, true},
		"${HOME}":    {"'${HOME}'", `"\${HOME}"`, true},
	} {
		a := project.Addresses{BootstrapServers: "h:1", Security: project.Security{Password: password}}
		text, err := formatAddresses(a, "shell", io.Discard)
		require.NoError(t, err)
		require.Contains(t, text, "\nexport SASL_PASSWORD="+want.shell+"\nunset SECURITY_PROTOCOL ")

		var notes strings.Builder
		text, err = formatAddresses(a, "dotenv", &notes)
		require.NoError(t, err)
		require.Equal(t, "BOOTSTRAP_SERVERS=h:1\nSASL_PASSWORD="+want.dotenv+"\n", text)
		require.Equal(t, want.hasNote, notes.Len() > 0, password)

		text, err = formatAddresses(a, "json", io.Discard)
		require.NoError(t, err)
		var decoded project.Addresses
		require.NoError(t, json.Unmarshal([]byte(text), &decoded))
		require.Equal(t, a, decoded)
	}
	_, err := formatAddresses(project.Addresses{Security: project.Security{CAFile: "a\nPATH=b"}}, "dotenv", io.Discard)
	require.ErrorContains(t, err, "SSL_CA_LOCATION has a line break")
}

func TestProjectSecurityYieldsToUsersProperties(t *testing.T) {
	t.Parallel()
	security := project.Security{
		Protocol: "SASL_SSL", CAFile: "ca.pem", SASLMechanism: "PLAIN", Username: "alice", Password: "secret",
	}
	const protocol, ca, mechanism = "security.protocol=SASL_SSL ", "ssl.ca.location=ca.pem ", "sasl.mechanism=PLAIN "
	const alice = "sasl.username=alice sasl.password=secret "
	for given, added := range map[string]string{
		"":                            protocol + ca + mechanism + alice,
		"sasl.username=bob":           protocol + ca + mechanism,
		"sasl.jaas.config=other":      protocol + ca + mechanism,
		"ssl.truststore.location=own": protocol + mechanism + alice,
		"security.protocol=SSL":       ca,
		"security.protocol=PLAINTEXT": "",
	} {
		props, want := properties.Properties{}, properties.Properties{}
		props.SetPairs(strings.Fields(given))
		want.SetPairs(strings.Fields(added + given))
		addSecurity(props, security)
		require.Equal(t, want, props, given)
	}
}
