package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"

	"minikafka/broker"
	"minikafka/config"
)

// startFixture applies --fixture, the launcher contract of docs/reference/test-kit.md. The returned context is
// canceled when the launcher has exited or asks for a stop. The caller must call finish after the nodes have stopped.
func (s *devFlags) startFixture(ctx context.Context, stdin io.Reader) (_ context.Context, finish func(), err error) {
	parent, signals := os.Getppid(), notifyStopSignals() // From now on, no signal bypasses the cleanup.
	// In a test's environment, these variables are meant for the application or for another broker.
	s.environ = slices.DeleteFunc(s.environ,
		regexp.MustCompile(`^(KAFKA_|MINIKAFKA_|CLUSTER_ID=|STORAGE_FORMAT_ARGS=)`).MatchString)
	if !s.flags.Changed("feature") {
		s.features = nil
	}
	if !s.flags.Changed("log-level") {
		s.logLevel = "info" // Launchers show the log only after a failure.
	}
	s.defaults = map[string]string{config.HTTPTestAPIEnable.Name(): "true"}
	stopTimeout := shutdownTimeout
	if !s.flags.Changed("data-dir") {
		s.output.tempDir, err = os.MkdirTemp("", "minikafka-")
		if err != nil {
			return nil, nil, fmt.Errorf("failed to create a temporary directory: %w; set TMPDIR or --data-dir", err)
		}
		_ = s.flags.Set("data-dir", s.output.tempDir) // A string flag accepts any value.
		stopTimeout = 5 * time.Second
		// These defaults make the first use of a coordinator cheaper.
		for _, topic := range []string{"offsets.topic", "transaction.state.log", "share.coordinator.state.topic"} {
			s.defaults[topic+".num.partitions"] = "3"
		}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	go watchStdin(stdin, cancel)
	go watchParent(ctx, parent, cancel)
	go func() { cancel(fmt.Errorf("received signal: %v", <-signals)) }()
	finished := make(chan struct{})
	context.AfterFunc(ctx, func() {
		select {
		case <-finished:
		case <-time.After(stopTimeout): // The launcher may no longer exist to kill a blocked process.
			removeTempDir(s.output.tempDir)
			os.Exit(1)
		}
	})
	return ctx, func() {
		removeTempDir(s.output.tempDir)
		close(finished)
		cancel(nil)
	}, nil
}

// removeTempDir removes dir unless it is "". It retries, because a running node may add a file during the removal.
func removeTempDir(dir string) {
	for attempt := 1; os.RemoveAll(dir) != nil && attempt < 10; attempt++ {
		time.Sleep(10 * time.Millisecond)
	}
}

// watchStdin calls stop at the end of stdin, if that is a pipe or, as with Node.js, a socket. A shell gives a
// background job /dev/null, which ends immediately, or a terminal, which the job must not read.
func watchStdin(stdin io.Reader, stop func(error)) {
	if file, ok := stdin.(*os.File); ok {
		if info, err := file.Stat(); err != nil || info.Mode()&(fs.ModeNamedPipe|fs.ModeSocket) == 0 {
			return
		}
	}
	_, _ = io.Copy(io.Discard, stdin) // An error also ends the input.
	stop(errors.New("standard input was closed"))
}

// watchParent calls stop when the parent process has exited. Its forked children may still keep stdin open.
func watchParent(ctx context.Context, parent int, stop func(error)) {
	for ctx.Err() == nil && os.Getppid() == parent {
		if runtime.GOOS == "windows" { // Windows keeps the parent's ID, but can wait for any process.
			if process, err := os.FindProcess(parent); err != nil {
				return
			} else if _, err := process.Wait(); err == nil {
				break
			}
		}
		time.Sleep(100 * time.Millisecond)
	}
	stop(errors.New("the parent process has exited"))
}

// printReadyLine prints the addresses of the started nodes and of the control API, if any, and the clients'
// settings as one line of JSON.
func (s *devFlags) printReadyLine(kit *broker.TestKit, control string) {
	line := struct {
		broker.TestKitInfo
		DataDir string `json:"dataDir"`
	}{kit.Info("127.0.0.1"), s.dataDir}
	line.ControlURL = controlURL(control)
	if len(s.logins) > 0 {
		_, line.Security.Password, _ = strings.Cut(s.logins[0], ":")
	}
	s.output.stderr.Flush(fatalFlushTimeout)          // A test that fails immediately can then show the log.
	_ = json.NewEncoder(s.output.stdout).Encode(line) // The queue never fails.
}
