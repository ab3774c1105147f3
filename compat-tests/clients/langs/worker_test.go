package langs

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
)

// clientProgram describes how to run the worker program of one client library.
type clientProgram struct {
	name    string
	command []string
	env     []string
}

// cacheDir returns the directory where the setup script installs the client libraries.
func cacheDir() string {
	if dir := os.Getenv("LANGS_CACHE"); dir != "" {
		return dir
	}
	dir, err := filepath.Abs("../../.cache/langs")
	if err != nil {
		panic(err)
	}
	return dir
}

func pythonProgram(name, program string) clientProgram {
	return clientProgram{name: name, command: []string{filepath.Join(cacheDir(), "python/bin/python"), "-u", program}}
}

func javaProgram(name, class string) clientProgram {
	return clientProgram{name: name, command: []string{
		"java", "-Xmx200m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
		"-Dkafka.log.level=error", "-Dlog4j2.configurationFile=../../harness/kafka/log4j2.properties",
		"-cp", filepath.Join(cacheDir(), "java/classes") + ":" + filepath.Join(cacheDir(), "java/jars/*"), class,
	}}
}

// worker is a running client program. Each line of its stdout is an event:
//   - "got PARTITION FIRST LAST": records were consumed.
//   - "done PARTITION FIRST LAST": their offsets were committed.
//   - "error ...": the library returned an error to the application.
type worker struct {
	t      *testing.T
	name   string
	cmd    *exec.Cmd
	stdin  io.WriteCloser
	exited chan struct{}

	mu     sync.Mutex
	lines  []string
	stderr strings.Builder
	killed bool
}

// startWorker runs the program in the given role with key=value arguments.
func (c clientProgram) startWorker(t *testing.T, name, role string, args ...string) *worker {
	t.Helper()
	p := &worker{t: t, name: name, exited: make(chan struct{})}
	full := append(append(c.command[1:len(c.command):len(c.command)], role), args...)
	p.cmd = exec.Command(c.command[0], full...)
	p.cmd.Env = append(os.Environ(), c.env...)
	stdout, err := p.cmd.StdoutPipe()
	require.NoError(t, err)
	stderr, err := p.cmd.StderrPipe()
	require.NoError(t, err)
	p.stdin, err = p.cmd.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, brokerproc.StartChild(p.cmd))
	var readers sync.WaitGroup
	readers.Go(func() { p.readLines(stdout, func(line string) { p.lines = append(p.lines, line) }) })
	readers.Go(func() { p.readLines(stderr, func(line string) { p.stderr.WriteString(line + "\n") }) })
	go func() {
		readers.Wait()
		_ = p.cmd.Wait()
		close(p.exited)
	}()
	t.Cleanup(func() {
		p.kill()
		if t.Failed() {
			t.Logf("%s: last lines:\n%s\nstandard error:\n%s",
				name, strings.Join(p.lines[max(0, len(p.lines)-15):], "\n"), tail(p.stderr.String()))
		}
	})
	return p
}

// startInProcessWorker runs role in a goroutine. role must return when its context is canceled.
func startInProcessWorker(t *testing.T, name string, role func(ctx context.Context, emit func(fields ...any))) *worker {
	ctx, cancel := context.WithCancel(context.Background())
	p := &worker{t: t, name: name, exited: make(chan struct{}), stdin: cancelWriter(cancel)}
	go func() {
		defer close(p.exited)
		role(ctx, func(fields ...any) {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.lines = append(p.lines, strings.TrimSuffix(fmt.Sprintln(fields...), "\n"))
		})
	}()
	t.Cleanup(cancel)
	return p
}

// cancelWriter is the stdin of an in-process worker. Write and Close cancel the worker's context.
type cancelWriter context.CancelFunc

func (l cancelWriter) Write(data []byte) (int, error) { l(); return len(data), nil }
func (l cancelWriter) Close() error                   { l(); return nil }

func (p *worker) readLines(from io.Reader, onLine func(line string)) {
	scanner := bufio.NewScanner(from)
	scanner.Buffer(nil, 1<<20)
	for scanner.Scan() {
		p.mu.Lock()
		onLine(scanner.Text())
		p.mu.Unlock()
	}
}

// kill sends SIGKILL and waits for the worker to exit.
func (p *worker) kill() {
	p.mu.Lock()
	p.killed = true
	p.mu.Unlock()
	_ = p.cmd.Process.Kill()
	<-p.exited
}

// stop requests a graceful shutdown and waits for the worker to exit.
func (p *worker) stop() {
	p.t.Helper()
	_, err := io.WriteString(p.stdin, "leave\n")
	require.NoError(p.t, err, "%s has already exited", p.name)
	p.awaitExit()
}

// awaitExit waits for the worker to exit and requires exit status 0.
func (p *worker) awaitExit() {
	p.t.Helper()
	select {
	case <-p.exited:
	case <-time.After(testTimeout):
		p.t.Fatalf("timed out waiting for %s to exit", p.name)
	}
	if p.cmd == nil {
		return
	}
	require.True(p.t, p.cmd.ProcessState.Success(), "%s: %s\n%s", p.name, p.cmd.ProcessState, tail(p.stderr.String()))
}

// events returns the stdout lines printed so far for the given event name.
func (p *worker) events(event string) []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	var list []string
	for _, line := range p.lines {
		if strings.HasPrefix(line, event+" ") || line == event {
			list = append(list, line)
		}
	}
	return list
}

// forEachRecord calls fn for every offset in the "EVENT PARTITION FIRST LAST" lines of event.
func (p *worker) forEachRecord(event string, fn func(partition int32, offset int64)) {
	for _, line := range p.events(event) {
		var partition int32
		var first, last int64
		_, err := fmt.Sscanf(line, event+" %d %d %d", &partition, &first, &last)
		require.NoError(p.t, err, line)
		for offset := first; offset <= last; offset++ {
			fn(partition, offset)
		}
	}
}

func tail(s string) string {
	if len(s) > 4000 {
		return "…" + s[len(s)-4000:]
	}
	return s
}
