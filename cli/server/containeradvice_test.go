package server

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"minikafka/config"
	"minikafka/internal/lib/vfs"
)

func TestContainerIsAdvisedVariables(t *testing.T) {
	t.Parallel()
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = listener.Close() }()
	_, inUse := new(net.ListenConfig).Listen(t.Context(), "tcp", listener.Addr().String())

	dir := t.TempDir()
	startDev(t, dir, "--topic=orders", "--override=log.retention.hours=720").stop()
	container, host := &serverFlags{inContainer: true}, &serverFlags{}
	for want, cause := range map[string]error{
		"with KAFKA_LOG_RETENTION_HOURS=720\n.*KAFKA_LOG_RETENTION_HOURS=168": devError(t, "--data-dir", dir),

		"KAFKA_LISTENERS=.*KAFKA_LOG_DIRS": withErrorHint(nil, inUse),
		"another KAFKA_LOG_DIRS":           withErrorHint(nil, vfs.ErrLocked),
	} {
		advised := container.adviseVariablesInError(cause)
		require.Regexp(t, want, advised.Error())
		require.NotContains(t, advised.Error(), "--")
		require.ErrorIs(t, advised, cause)
		require.Equal(t, cause, host.adviseVariablesInError(cause))
	}

	given := errors.New("--listen: missing port; use host:port")
	require.EqualError(t, container.adviseVariablesInError(given), given.Error())
}

func TestContainerLogAdvisesVariables(t *testing.T) {
	var out bytes.Buffer
	container := &serverFlags{inContainer: true}
	log := slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{ReplaceAttr: container.adviseVariablesInLog}))
	log.Warn("choose another address with --http",
		"error", fmt.Errorf("add --override %s=1", config.NodeID.Name()), "client", "--override a=b")
	require.Contains(t, out.String(),
		`with KAFKA_MINIKAFKA_HTTP_LISTENERS" error="add KAFKA_NODE_ID=1" client="--override a=b"`)
}

func TestAdvisedVariableSetsItsConfig(t *testing.T) {
	for _, def := range config.Definitions(config.BrokerScope) {
		properties := config.PropertiesFromEnv([]string{variableOf(def.Name) + "=v"})
		require.Equal(t, map[string]string{def.Name: "v"}, properties)
	}
}
