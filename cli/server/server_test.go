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

	"minikafka/config"
)

func TestInvalidConfigFailsWithKafkaErrorMessage(t *testing.T) {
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

// blockedStartBroker is a fake broker whose Start blocks until it is canceled.
type blockedStartBroker struct{ starts chan struct{} }

func (b blockedStartBroker) Start(ctx context.Context) error {
	close(b.starts)
	<-ctx.Done()
	return ctx.Err()
}
func (blockedStartBroker) Stop(context.Context) error {
	return errors.New("Stop must not be called after a failed Start")
}

func TestSignalCancelsStartup(t *testing.T) {
	b, signals, done := blockedStartBroker{make(chan struct{})}, make(chan os.Signal, 1), make(chan error)
	go func() {
		done <- serveUntilSignal(t.Context(), b, signals, slog.New(slog.DiscardHandler), nil, func() {
			t.Error("started callback ran although startup was canceled")
		})
	}()
	<-b.starts
	signals <- os.Interrupt
	select {
	case err := <-done:
		require.NoError(t, err)
	case <-time.After(time.Minute):
		t.Fatal("SIGINT did not cancel startup")
	}
}

// sigtermOnStopBroker is a fake broker whose Stop blocks until three more SIGTERMs have been
// consumed.
type sigtermOnStopBroker struct{ signals chan os.Signal }

func (sigtermOnStopBroker) Start(context.Context) error { return nil }
func (b sigtermOnStopBroker) Stop(context.Context) error {
	for range 3 {
		b.signals <- syscall.SIGTERM
	}
	return nil
}

// If a repeated SIGTERM forced an exit, it would terminate this test binary.
func TestRepeatedSIGTERMShutsDownGracefully(t *testing.T) {
	terms := make(chan os.Signal)
	started := func() { terms <- syscall.SIGTERM }
	require.NoError(t, serveUntilSignal(
		t.Context(), sigtermOnStopBroker{terms}, terms, slog.New(slog.DiscardHandler), func(err error) { t.Error(err) },
		started,
	))

	signals, done := make(chan os.Signal), make(chan struct{})
	go func() {
		awaitSecondInterrupt(os.Interrupt, signals)
		close(done)
	}()
	signals <- os.Interrupt
	select {
	case <-done:
	case <-time.After(time.Minute):
		t.Fatal("second SIGINT was ignored")
	}
}

func TestLogDirPermissionErrorIncludesHint(t *testing.T) {
	denied := func(path string) string {
		return new(serverFlags).withErrorHint([]string{"/disk1", "/disk2/data"},
			fmt.Errorf("start: %w", &fs.PathError{
				Op:   "open",
				Path: path,
				Err:  syscall.EACCES,
			})).Error()
	}
	// "/disk2" is the case where the log directory cannot be created.
	for _, path := range []string{"/disk2/data/.lock", "/disk2"} {
		require.Contains(t, denied(path), fmt.Sprintf("mkdir -p /disk2/data && chown -R %d /disk2/data/", os.Getuid()))
	}
	require.NotContains(t, denied("/etc/key.pem"), "chown")
}

func TestAddressInUseErrorIncludesHint(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = ln.Close() }()
	dir := filepath.Join(t.TempDir(), "data")
	cmd := RootCommand("dev")
	cmd.SetArgs([]string{"--data-dir", dir, "--listen", ln.Addr().String()})
	err = cmd.Execute()
	require.ErrorContains(t, err, ln.Addr().String())
	require.ErrorContains(t, err, "--listen localhost:0")
	require.NotContains(t, err.Error(), "minikafka-data", "another directory would hide the user's data")
	require.NoDirExists(t, dir)
	cmd.SetArgs([]string{"--listen", "9093"})
	require.ErrorContains(t, cmd.Execute(), "--listen: address 9093: missing port in address")
}

func TestDevRejectsEmptyDataDir(t *testing.T) {
	t.Chdir(t.TempDir())
	cmd := RootCommand("dev")
	cmd.SetArgs([]string{"dev", "--data-dir", ""})
	require.ErrorContains(t, cmd.Execute(), `invalid --data-dir ""`)
}

func TestListenOnUnspecifiedAddressEqualsListenWithoutHost(t *testing.T) {
	for _, address := range []string{":9092", "0.0.0.0:9092", "[::]:9092"} {
		values, _, err := (&serverFlags{dataDir: t.TempDir(), listen: address}).readConfig(nil)
		require.NoError(t, err, address)
		listeners, err := config.Listeners(values)
		require.NoError(t, err, address)
		require.Empty(t, listeners[0].Host, address)
		require.True(t, listeners[0].AutoAdvertise, address)
	}
}
