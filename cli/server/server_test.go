package server

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestInvalidConfigurationStopsWithKafkasMessage(t *testing.T) {
	for _, c := range []struct{ args, message string }{
		{"log.retention.ms=abc", "Invalid value abc for configuration log.retention.ms: Not a number of type LONG"},
		{"nonsense", `override "nonsense" is not of the form name=value`},
	} {
		cmd := RootCommand("dev")
		cmd.SetArgs([]string{"server", "--data-dir", t.TempDir(), "--override", c.args})
		require.ErrorContains(t, cmd.Execute(), c.message)
	}
	cmd := RootCommand("dev")
	cmd.SetArgs([]string{"server", "--log-format", "xml"})
	require.ErrorContains(t, cmd.Execute(), `"xml" is neither text nor json`)
}

// waitingBroker is one whose start takes for ever.
type waitingBroker struct{ starts chan struct{} }

func (b waitingBroker) Start(ctx context.Context) error {
	close(b.starts)
	<-ctx.Done()
	return ctx.Err()
}
func (waitingBroker) Stop(context.Context) error { return errors.New("Start has cleaned up already") }

func TestSignalEndsAStart(t *testing.T) {
	b, signals, ended := waitingBroker{make(chan struct{})}, make(chan os.Signal, 1), make(chan error)
	go func() {
		ended <- serveUntil(t.Context(), b, signals, slog.New(slog.DiscardHandler), func() { t.Error("it has not started") })
	}()
	<-b.starts
	signals <- os.Interrupt
	select {
	case err := <-ended:
		require.NoError(t, err)
	case <-time.After(10 * time.Second):
		t.Fatal("Ctrl-C does nothing")
	}
}

// stoppingBroker is one whose clean stop lasts until its signals are read.
type stoppingBroker struct{ signals chan os.Signal }

func (stoppingBroker) Start(context.Context) error { return nil }
func (b stoppingBroker) Stop(context.Context) error {
	for range 3 {
		b.signals <- syscall.SIGTERM
	}
	return nil
}

// Before, the second signal ended the process, and this test with it.
func TestMoreThanOneSIGTERMIsACleanStop(t *testing.T) {
	terms := make(chan os.Signal)
	started := func() { terms <- syscall.SIGTERM }
	require.NoError(t, serveUntil(t.Context(), stoppingBroker{terms}, terms, slog.New(slog.DiscardHandler), started))

	signals, insisted := make(chan os.Signal), make(chan struct{})
	go func() {
		awaitSecondInterrupt(os.Interrupt, signals)
		close(insisted)
	}()
	signals <- os.Interrupt
	select {
	case <-insisted:
	case <-time.After(10 * time.Second):
		t.Fatal("a second Ctrl-C does nothing")
	}
}

func TestDirectoryOfAnotherUserComesWithARemedy(t *testing.T) {
	denied := func(path string) string {
		return withHint([]string{"/disk1", "/disk2/data"}, fmt.Errorf("start: %w", &fs.PathError{Op: "open", Path: path, Err: syscall.EACCES})).Error()
	}
	for _, path := range []string{"/disk2/data/.lock", "/disk2"} { // the second: it cannot be made
		require.Contains(t, denied(path), fmt.Sprintf("mkdir -p /disk2/data && chown -R %d /disk2/data", os.Getuid()))
	}
	require.NotContains(t, denied("/etc/key.pem"), "chown")
}

func TestPortInUseComesWithARemedy(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = ln.Close() }()
	dir := filepath.Join(t.TempDir(), "data")
	cmd := RootCommand("dev")
	cmd.SetArgs([]string{"--data-dir", dir, "--listen", ln.Addr().String()})
	err = cmd.Execute()
	require.ErrorContains(t, err, ln.Addr().String())
	require.ErrorContains(t, err, "minikafka --listen 127.0.0.1:9093")
	require.NoDirExists(t, dir)
	cmd.SetArgs([]string{"--listen", "9093"})
	require.ErrorContains(t, cmd.Execute(), "--listen: address 9093: missing port in address")
}
