package server

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestConfigCheckReportsFindingsWithoutStarting(t *testing.T) {
	dir := t.TempDir()
	check := func(lines ...string) (string, error) {
		file := filepath.Join(dir, "server.properties")
		require.NoError(t, os.WriteFile(file, []byte(strings.Join(lines, "\n")), 0o600))
		var out bytes.Buffer
		cmd := ConfigCheckCommand()
		cmd.SilenceUsage, cmd.SilenceErrors = true, true
		cmd.SetOut(&out)
		cmd.SetArgs([]string{"--config", file, "--override", "log.dirs=" + filepath.Join(dir, "data")})
		err := cmd.Execute()
		return out.String(), err
	}
	out, err := check("num.io.threads=4", "log.retention.hour=1", "num.partitions=2")
	require.NoError(t, err)
	require.Regexp(t, `unknown +log.retention.hour +did you mean log.retention.hours`, out)
	require.Regexp(t, `irrelevant +num.io.threads +there are no thread pools`, out)
	require.NotContains(t, out, "num.partitions")
	require.NoDirExists(t, filepath.Join(dir, "data"))

	out, err = check("principal.builder.class=com.example.Custom")
	require.ErrorContains(t, err, "would not start")
	require.Regexp(t, `rejected +principal.builder.class`, out)

	_, err = check("listeners=SSL://127.0.0.1:0", "security.inter.broker.protocol=SSL", "ssl.keystore.location=/no/such/file")
	require.ErrorContains(t, err, "listener SSL: ssl.keystore.location")
}
