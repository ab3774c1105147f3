// Package brokerproc runs the minikafka binary or Apache Kafka as a child process. Tests can kill
// and restart the broker and inspect its log, CPU time and memory.
//
// Tests that only need a broker address call Bootstrap. It starts a new minikafka unless
// MINIKAFKA_TEST_BOOTSTRAP points to an external broker, which is how the tests themselves are
// validated against Apache Kafka.
package brokerproc

import (
	"cmp"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// BootstrapEnv is the environment variable with the host:port of an external broker to test.
const BootstrapEnv = "MINIKAFKA_TEST_BOOTSTRAP"

// BinaryEnv is the environment variable with the path of a prebuilt minikafka binary. If it is
// unset, the tests build the binary.
const BinaryEnv = "MINIKAFKA_TEST_BINARY"

// defaultStartTimeout is long because the host may be busy and log recovery after a kill may be
// slow.
const defaultStartTimeout = time.Minute

// Broker manages the data directory and the process of one broker.
type Broker struct {
	// StartTime is the time at which the process was last started.
	StartTime time.Time
	Addr      string // Client listener address, as host:port.
	Dir       string // Directory containing server.properties, data/ and broker.log.
	// Timeout limits each startup and shutdown. Zero means 1 minute to start and 30 seconds to
	// stop.
	Timeout time.Duration
	// TLS is the client TLS configuration for Addr, or nil for plaintext.
	TLS *tls.Config

	command []string // Server command line.
	cmd     *exec.Cmd
	exited  chan struct{} // Closed when the process exits.
	log     *os.File
}

var buildBinary = sync.OnceValues(func() (string, error) {
	if path := os.Getenv(BinaryEnv); path != "" {
		return path, nil
	}
	root := filepath.Dir(CompatTestsDir())
	dir, err := os.MkdirTemp("", "minikafka-bin")
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "minikafka")
	cmd := exec.Command("go", "build", "-o", path, "./cmd/minikafka")
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("go build ./cmd/minikafka: %w\n%s", err, out)
	}
	return path, nil
})

// NodesEnv is the environment variable with the number of brokers that Bootstrap starts. The
// default is 1.
const NodesEnv = "MINIKAFKA_TEST_NODES"

// Bootstrap returns the host:port of a broker to test: the value of BootstrapEnv if set, otherwise
// the result of BootstrapNew.
func Bootstrap(t testing.TB) string {
	t.Helper()
	if addr := os.Getenv(BootstrapEnv); addr != "" {
		return addr
	}
	return BootstrapNew(t)
}

// BootstrapNew starts NodeCount brokers with the given "key=value" properties and returns the
// address of a random broker. The default replication factor equals the number of brokers.
func BootstrapNew(t testing.TB, properties ...string) string {
	t.Helper()
	if n := NodeCount(t); n > 1 {
		return StartCluster(t, n, append([]string{"default.replication.factor=" + strconv.Itoa(n)}, properties...)...)[rand.IntN(n)].Addr
	}
	return Start(t, properties...).Addr
}

// NodeCount returns the cluster size configured by NodesEnv.
func NodeCount(t testing.TB) int {
	t.Helper()
	n, err := strconv.Atoi(cmp.Or(os.Getenv(NodesEnv), "1"))
	if err != nil {
		t.Fatalf("%s: %v", NodesEnv, err)
	}
	return n
}

// Start runs a new broker with the given "key=value" properties and waits until it serves requests.
// The process is killed during test cleanup.
func Start(t testing.TB, properties ...string) *Broker {
	t.Helper()
	b, err := New(t.TempDir(), properties...)
	if err != nil {
		t.Fatal(err)
	}
	runWithCleanup(t, b)
	return b
}

// runWithCleanup starts b and kills it during test cleanup.
func runWithCleanup(t testing.TB, b *Broker) {
	t.Helper()
	t.Cleanup(func() {
		_ = b.Kill()
		if t.Failed() {
			t.Logf("broker log tail:\n%s", tail(b.Log(), 4000))
		}
	})
	if err := b.Run(); err != nil {
		t.Fatal(err)
	}
}

// New writes the configuration of a single-node broker to dir without starting the broker.
func New(dir string, properties ...string) (*Broker, error) {
	binary, err := buildBinary()
	if err != nil {
		return nil, err
	}
	addr, err := FreeAddr()
	if err != nil {
		return nil, err
	}
	b := &Broker{
		Addr: addr, Dir: dir,
		command: []string{binary, "server", "--config", filepath.Join(dir, "server.properties")},
	}
	lines := append([]string{
		"process.roles=broker,controller",
		"node.id=1",
		"listeners=PLAINTEXT://" + b.Addr,
		"advertised.listeners=PLAINTEXT://" + b.Addr,
		"log.dirs=" + filepath.Join(dir, "data"),
		"group.initial.rebalance.delay.ms=0",
	}, properties...)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	return b, b.Configure(lines...)
}

// Configure appends "key=value" lines to server.properties. They take effect at the next start.
func (b *Broker) Configure(lines ...string) error {
	f, err := os.OpenFile(filepath.Join(b.Dir, "server.properties"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(strings.Join(lines, "\n") + "\n")
	return errors.Join(err, f.Close())
}

// SetBinary replaces the minikafka executable. It takes effect at the next start.
func (b *Broker) SetBinary(path string) { b.command[0] = path }

// Test brokers listen on ports below the kernel's ephemeral port range.
const firstPort, portCount = 24300, 200

// portReservations holds the UDP sockets that reserve ports until this process exits.
var portReservations struct {
	sync.Mutex
	held []net.PacketConn
}

// FreeAddr returns an unused loopback address and reserves its port for this process, so that other
// tests cannot take the port while the broker restarts. The reservation is a UDP socket on the same
// port, which does not conflict with the TCP listener.
func FreeAddr() (string, error) {
	portReservations.Lock()
	defer portReservations.Unlock()
	start := rand.IntN(portCount)
	for i := range portCount {
		addr := net.JoinHostPort("127.0.0.1", strconv.Itoa(firstPort+(start+i)%portCount))
		reservation, err := net.ListenPacket("udp", addr)
		if err != nil {
			continue
		}
		if l, err := net.Listen("tcp", addr); err == nil {
			portReservations.held = append(portReservations.held, reservation)
			return addr, l.Close()
		}
		if err := reservation.Close(); err != nil {
			return "", err
		}
	}
	return "", fmt.Errorf("no free port among the %d ports starting at %d", portCount, firstPort)
}

// Pid returns the process ID of the running broker.
func (b *Broker) Pid() int { return b.cmd.Process.Pid }

// Run starts the process and waits until it responds to an ApiVersions request.
func (b *Broker) Run() error { return b.RunUnder() }

// RunUnder is like Run but prefixes the command line with a wrapper, such as "nice", "-n", "5". The
// wrapper must exec the broker.
func (b *Broker) RunUnder(wrapper ...string) error {
	log, err := os.OpenFile(filepath.Join(b.Dir, "broker.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	b.log, b.StartTime = log, time.Now()
	args := append(slices.Clone(wrapper), b.command...)
	b.cmd = exec.Command(args[0], args[1:]...)
	b.cmd.Stdout, b.cmd.Stderr = log, log
	// KAFKA_* variables in the developer's shell must not override this broker's configuration.
	b.cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "KAFKA_") })
	b.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := startOnLockedThread(b.cmd); err != nil {
		return err
	}
	exited := make(chan struct{})
	b.exited = exited
	go func(cmd *exec.Cmd) {
		_ = cmd.Wait()
		close(exited)
	}(b.cmd)
	timeout := cmp.Or(b.Timeout, defaultStartTimeout)
	deadline := time.Now().Add(timeout)
	for {
		err := ping(b.Addr, time.Second, b.TLS)
		if err == nil {
			return nil
		}
		select {
		case <-exited:
			return fmt.Errorf("broker exited during startup:\n%s", tail(b.Log(), 4000))
		case <-time.After(3 * time.Millisecond):
		}
		if time.Now().After(deadline) {
			_ = b.Kill()
			return fmt.Errorf("broker did not respond within %s: %w\n%s", timeout, err, tail(b.Log(), 4000))
		}
	}
}

// forkThread runs functions on an OS thread that never exits. The kernel sends Pdeathsig when the
// forking thread exits, even if its process is still running.
var forkThread = sync.OnceValue(func() chan<- func() {
	work := make(chan func())
	go func() {
		runtime.LockOSThread()
		for f := range work {
			f()
		}
	}()
	return work
})

func startOnLockedThread(cmd *exec.Cmd) error {
	done := make(chan error)
	forkThread() <- func() { done <- cmd.Start() }
	return <-done
}

// Kill sends SIGKILL and waits for the process to exit.
func (b *Broker) Kill() error { return b.signalAndWait(syscall.SIGKILL) }

// Stop sends SIGTERM and waits for the process to exit. On timeout it kills the process and returns
// an error.
func (b *Broker) Stop() error { return b.signalAndWait(syscall.SIGTERM) }

func (b *Broker) signalAndWait(signal syscall.Signal) error {
	if b.cmd == nil {
		return nil
	}
	_ = b.cmd.Process.Signal(signal)
	timeout := cmp.Or(b.Timeout, 30*time.Second)
	select {
	case <-b.exited:
	case <-time.After(timeout):
		_ = b.cmd.Process.Kill()
		<-b.exited
		return fmt.Errorf("broker did not exit within %s of signal %q", timeout, signal)
	}
	b.cmd = nil
	return b.log.Close()
}

// Running reports whether the process is running.
func (b *Broker) Running() bool {
	if b.cmd == nil {
		return false
	}
	select {
	case <-b.exited:
		return false
	default:
		return true
	}
}

// Log returns the broker's stdout and stderr, accumulated across restarts.
func (b *Broker) Log() string {
	data, err := os.ReadFile(filepath.Join(b.Dir, "broker.log"))
	if err != nil {
		return err.Error()
	}
	return string(data)
}

// CPU returns the CPU time used by the broker. Unlike wall-clock time, it barely depends on host
// load.
func (b *Broker) CPU() (time.Duration, error) { return ProcessCPUTime(strconv.Itoa(b.Pid())) }

// ProcessCPUTime returns the user plus system CPU time of a process, read from /proc with a
// resolution of 10 ms.
func ProcessCPUTime(pid string) (time.Duration, error) {
	stat, err := os.ReadFile("/proc/" + pid + "/stat")
	if err != nil {
		return 0, err
	}
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	user, errUser := strconv.Atoi(fields[11])
	system, errSystem := strconv.Atoi(fields[12])
	return time.Duration(user+system) * 10 * time.Millisecond, errors.Join(errUser, errSystem)
}

// RSS returns the resident memory of the process and its peak, in bytes, from /proc.
func (b *Broker) RSS() (current, peak int64, err error) {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", b.cmd.Process.Pid))
	if err != nil {
		return 0, 0, err
	}
	for line := range strings.Lines(string(data)) {
		f := strings.Fields(line)
		if len(f) < 2 {
			continue
		}
		n, _ := strconv.ParseInt(f[1], 10, 64)
		switch f[0] {
		case "VmRSS:":
			current = n << 10
		case "VmHWM:":
			peak = n << 10
		}
	}
	return current, peak, nil
}

// Ping sends ApiVersions v0 to addr and checks that the response reports no error.
func Ping(addr string, timeout time.Duration) error { return ping(addr, timeout, nil) }

func ping(addr string, timeout time.Duration, tlsConfig *tls.Config) error {
	conn, err := net.DialTimeout("tcp", addr, timeout)
	if err != nil {
		return err
	}
	if tlsConfig != nil {
		// The JVM's first TLS handshake is slow.
		conn, timeout = tls.Client(conn, tlsConfig), 10*timeout
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	if _, err := conn.Write([]byte{0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 7, 0xff, 0xff}); err != nil {
		return err
	}
	var head [10]byte
	if _, err := io.ReadFull(conn, head[:]); err != nil {
		return err
	}
	if id, code := binary.BigEndian.Uint32(head[4:]), binary.BigEndian.Uint16(head[8:]); id != 7 || code != 0 {
		return fmt.Errorf("unexpected ApiVersions response: correlation ID %d, error code %d", id, code)
	}
	return nil
}

func tail(s string, n int) string {
	if len(s) > n {
		return "…" + s[len(s)-n:]
	}
	return s
}

// PID returns the process ID of the running broker.
func (b *Broker) PID() int { return b.cmd.Process.Pid }
