package server

import (
	"net"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDevRejectsOccupiedExplicitRegistryPort(t *testing.T) {
	taken, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = taken.Close() }()
	cmd := devCommand()
	cmd.SilenceUsage, cmd.SilenceErrors = true, true
	// The invalid --data-dir keeps a cluster from starting if the check is missing.
	cmd.SetArgs([]string{"--data-dir=", "--schema-registry-port", strconv.Itoa(taken.Addr().(*net.TCPAddr).Port)})
	require.ErrorContains(t, cmd.ExecuteContext(t.Context()), "invalid --schema-registry-port")
}
