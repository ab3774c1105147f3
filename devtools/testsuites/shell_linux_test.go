package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/testutil/testtier"
)

func TestShellReportsFailureAndTimeout(t *testing.T) {
	s := shell{prelude: "check() { [ $SUITE_SLOT = $1 ]; }", env: os.Environ()}
	_, err := s.execute(t.Context(), job{command: "check 2", slot: 2, timeout: time.Minute})
	require.NoError(t, err)
	_, err = s.execute(t.Context(), job{command: "check 2", slot: 1, timeout: time.Minute})
	require.ErrorContains(t, err, "exit status 1")
	_, err = s.execute(t.Context(), job{command: "sleep 600", timeout: 10 * time.Millisecond})
	require.ErrorContains(t, err, "timed out")
}

func TestEveryCommandIsValidBash(t *testing.T) {
	var script strings.Builder
	for _, s := range slices.Concat(suitesAt(testtier.CI), suitesAt(testtier.Endurance)) {
		fmt.Fprintln(&script, s.script())
	}
	bash := exec.CommandContext(t.Context(), "bash", "-n")
	bash.Stdin = strings.NewReader(script.String())
	out, err := bash.CombinedOutput()
	require.NoError(t, err, "%s", out)
}

func TestInterruptionTerminatesDescendants(t *testing.T) {
	output, log, err := os.Pipe()
	require.NoError(t, err)
	defer func() { _ = output.Close() }()
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	go func() {
		_, _ = bufio.NewReader(output).ReadString('\n')
		interrupt()
	}()
	_, err = shell{env: os.Environ()}.execute(ctx, job{
		command: "sleep 600 & echo started; wait",
		log:     log,
		timeout: time.Hour,
	})
	require.Error(t, err)
	// The pipe reaches EOF only after the background process has exited.
	require.NoError(t, log.Close())
	require.NoError(t, output.SetReadDeadline(time.Now().Add(time.Minute)))
	_, err = io.ReadAll(output)
	require.NoError(t, err)
}
