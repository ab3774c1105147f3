//go:build linux

package main

import (
	"bufio"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/testport"
	"minikafka/internal/testutil/testtier"
)

func TestServerFollowsProcessConventions(t *testing.T) {
	testtier.Require(t, testtier.CI)
	binary := testBinary(t)
	// start runs a server whose output is closed once it is serving. prefix is a shell command.
	start := func(t *testing.T, prefix string) (cmd *exec.Cmd, addr, dir string) {
		addr, dir = testport.Addr(t), t.TempDir()
		cmd = exec.CommandContext(t.Context(), "sh", "-c", prefix+`exec "$0" "$@"`,
			binary, "--data-dir", dir, "--listen", addr, "--http", "none", "--log-level", "info")
		output, input, err := os.Pipe()
		require.NoError(t, err)
		cmd.Stdout, cmd.Stderr = input, input
		require.NoError(t, cmd.Start())
		require.NoError(t, input.Close())
		for lines := bufio.NewScanner(output); !strings.Contains(lines.Text(), "Press Ctrl-C"); {
			require.True(t, lines.Scan(), "the server exited")
		}
		require.NoError(t, output.Close())
		return cmd, addr, dir
	}
	stop := func(t *testing.T, cmd *exec.Cmd, dir string, sig os.Signal) {
		require.NoError(t, cmd.Process.Signal(sig))
		require.NoError(t, cmd.Wait())
		require.FileExists(t, filepath.Join(dir, ".kafka_cleanshutdown"))
	}
	for _, sig := range []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP} {
		t.Run(sig.String(), func(t *testing.T) {
			// Handling the signal here gives the child its default action, even if the test runs under nohup.
			received := make(chan os.Signal, 1)
			signal.Notify(received, sig)
			cmd, _, dir := start(t, "")
			signal.Stop(received)
			stop(t, cmd, dir, sig)
		})
	}
	t.Run("nohup", func(t *testing.T) {
		cmd, addr, dir := start(t, `trap "" HUP; `)
		require.NoError(t, cmd.Process.Signal(syscall.SIGHUP))
		// Creating a topic writes to the closed output.
		out, err := exec.CommandContext(t.Context(), binary, "topic", "create", "orders", "-b", addr).CombinedOutput()
		require.NoError(t, err, "%s", out)
		stop(t, cmd, dir, syscall.SIGTERM)
	})
}
