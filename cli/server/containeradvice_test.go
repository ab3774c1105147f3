package server

import (
	"context"
	"io"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// containerError returns the error of a container that must not start.
func containerError(t *testing.T, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cmd := containerCommand("dev")
	cmd.SetOut(io.Discard)
	cmd.SetErr(io.Discard)
	defaults := []string{"--log-level=error", "--http=none", "KAFKA_LISTENERS=PLAINTEXT://127.0.0.1:0"}
	cmd.SetArgs(append(defaults, args...))
	err := cmd.ExecuteContext(ctx)
	require.Error(t, err)
	return err.Error()
}

func TestContainerIsAdvisedVariables(t *testing.T) {
	t.Parallel()
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = listener.Close() }()
	inUse := containerError(t, "KAFKA_LOG_DIRS="+t.TempDir(), "KAFKA_LISTENERS=PLAINTEXT://"+listener.Addr().String())
	require.Regexp(t, "KAFKA_LISTENERS=.*KAFKA_LOG_DIRS", inUse)

	dir := t.TempDir()
	r := startDev(t, dir, "--topic=orders", "--override=log.retention.hours=720")
	locked := containerError(t, "KAFKA_LOG_DIRS="+dir)
	require.Contains(t, locked, "another KAFKA_LOG_DIRS")
	r.stop()
	missing := containerError(t, "KAFKA_LOG_DIRS="+dir)
	require.Regexp(t, "with KAFKA_LOG_RETENTION_HOURS=720\n.*KAFKA_LOG_RETENTION_HOURS=168", missing)
	require.NotContains(t, inUse+locked+missing, " --")
}

func TestContainerErrorQuotesValueUnchanged(t *testing.T) {
	t.Parallel()
	const value = "3 --override node.id=2"
	require.Contains(t, containerError(t, "KAFKA_LOG_DIRS="+t.TempDir(), "KAFKA_NUM_PARTITIONS="+value), value)
}
