package brokertest_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/broker"
	"minikafka/config"
)

// dataOfChild is the variable that makes this test program a broker, with its data in the directory that it names.
const dataOfChild = "MINIKAFKA_TEST_DATA"

func TestMain(m *testing.M) {
	if dir := os.Getenv(dataOfChild); dir != "" {
		if err := serve(dir); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	debug.SetGCPercent(400) // large requests are made here, and it is the child's memory that counts
	os.Exit(m.Run())
}

// serve runs a broker until the standard input ends, and prints its address. For each line of the input it gives the
// memory back that it does not need, and prints a line.
func serve(dir string) error {
	defaults := config.Dev(dir)
	defaults["listeners"] = "PLAINTEXT://127.0.0.1:0"
	delete(defaults, "advertised.listeners")
	values, _, err := config.Load(config.Sources{Defaults: defaults})
	if err != nil {
		return err
	}
	b, err := broker.New(broker.Options{
		Config: values, Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})),
	})
	if err != nil {
		return err
	}
	if err := b.Start(context.Background()); err != nil {
		return err
	}
	fmt.Println(b.Endpoints()[0].Address())
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		runtime.GC() // pools keep things for one collection
		debug.FreeOSMemory()
		fmt.Println()
	}
	return b.Stop(context.Background())
}

// child is a broker in a process of its own, so that what it uses can be told from what the test uses.
type child struct {
	addr   string
	pid    int
	stdin  io.Writer
	stdout *bufio.Reader
}

// withoutRaceDetector runs the test in a build without the race detector, where this one has it: with it everything takes
// many times the memory and the time. It says whether the test is done.
func withoutRaceDetector(t *testing.T) (done bool) {
	t.Helper()
	if !raceDetector {
		return false
	}
	cmd := exec.Command("go", "test", "-count=1", "-run", "^"+t.Name()+"$", ".")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS=")
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, string(out))
	return true
}

func startChild(t *testing.T) *child {
	t.Helper()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), dataOfChild+"="+t.TempDir(), "GOMAXPROCS=2") // each processor more may have a decoder's memory
	cmd.Stderr = os.Stderr
	stdin, err := cmd.StdinPipe()
	require.NoError(t, err)
	stdout, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = stdin.Close()
		require.NoError(t, cmd.Wait())
	})
	c := &child{pid: cmd.Process.Pid, stdin: stdin, stdout: bufio.NewReader(stdout)}
	c.addr, err = c.stdout.ReadString('\n')
	require.NoError(t, err)
	c.addr = strings.TrimSpace(c.addr)
	return c
}

// cpu is the processor time that the broker has used. Other programs do not count, so a busy machine changes nothing.
func (c *child) cpu(t *testing.T) time.Duration {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", c.pid))
	require.NoError(t, err)
	fields := strings.Fields(string(text[strings.LastIndexByte(string(text), ')')+2:]))
	ticks := 0
	for _, at := range []int{11, 12} { // utime and stime
		n, err := strconv.Atoi(fields[at])
		require.NoError(t, err)
		ticks += n
	}
	return time.Duration(ticks) * 10 * time.Millisecond
}

// memory is a line of the process' status in bytes: VmRSS is what it has, VmHWM the most that it had since rest.
func (c *child) memory(t *testing.T, line string) int {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", c.pid))
	require.NoError(t, err)
	_, rest, found := strings.Cut(string(text), line+":")
	require.True(t, found)
	kilobytes, err := strconv.Atoi(strings.Fields(rest)[0])
	require.NoError(t, err)
	return kilobytes << 10
}

// rest makes the broker idle, and its peak what it has then.
func (c *child) rest(t *testing.T) {
	t.Helper()
	_, err := io.WriteString(c.stdin, "\n")
	require.NoError(t, err)
	_, err = c.stdout.ReadString('\n')
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", c.pid), []byte("5"), 0o600))
}

// descriptors is how many files and connections the process has open.
func (c *child) descriptors(t *testing.T) int {
	t.Helper()
	open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", c.pid))
	require.NoError(t, err)
	return len(open)
}
