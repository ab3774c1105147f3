package main

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/testtier"
)

// Every kind of broker that a check starts, in the test's process or in its own, runs wire.Serve.
func TestChecksFailWhenBrokerExits(t *testing.T) {
	testtier.Require(t, testtier.Release)
	to := target{dir: t.TempDir(), module: referenceModule}
	for _, s := range stages() {
		require.NoError(t, s.install(source, to, true, io.Discard))
	}
	server := filepath.Join(to.dir, "wire/server.go")
	text, err := os.ReadFile(server)
	require.NoError(t, err)
	signature := regexp.MustCompile(`(?m)^func Serve\(.*\{$`)
	require.Regexp(t, signature, string(text))
	require.NoError(t, os.WriteFile(server, signature.ReplaceAll(text, []byte("$0 return net.ErrClosed")), 0o600))

	for pkg, test := range map[string]string{
		"stage02": "TestClients", "stage08": "TestCluster", "demo": "TestFinalDemo",
	} {
		// With -failfast, the watchdog would end a test that keeps waiting.
		out, err := goCommand(to.dir, "test", "-vet=off", "-failfast=false", "-run", "^"+test+"$", "./checks/"+pkg)
		require.Error(t, err, out)
		assert.Contains(t, out, "This program has exited", test)
		assert.NotRegexp(t, `waited/|hangs/|deadline exceeded`, out, test)
	}
}
