// Package brokerproc starts a built minikafka as a process of its own, kills and restarts it, and looks at it from
// the outside: its log, its memory. Tests that only need some broker call Bootstrap: it is the one that
// MINIKAFKA_TEST_BOOTSTRAP names (Apache Kafka, to validate the tests themselves) or a fresh minikafka.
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

// BootstrapEnv names the environment variable with the host:port of a running broker to test instead of ours.
const BootstrapEnv = "MINIKAFKA_TEST_BOOTSTRAP"

// BinaryEnv names the environment variable with the path of a built minikafka; without it the tests build one.
const BinaryEnv = "MINIKAFKA_TEST_BINARY"

// readyWithin is generous: a test may have little of a busy machine, and a killed broker much to load.
const readyWithin = time.Minute

// Broker is one minikafka: a data directory and, unless stopped, a process.
type Broker struct {
	// Began is when its process was started last.
	Began time.Time
	Addr  string // host:port
	Dir   string // holds server.properties, the data directory and broker.log
	// Patience is how long a start or a stop may take; 0: enough for a small broker.
	Patience time.Duration
	// TLS is for calls to Addr; nil: they are in clear.
	TLS *tls.Config

	command []string // starts the server
	cmd     *exec.Cmd
	exited  chan struct{} // closed when the process of cmd has ended
	log     *os.File
}

var build = sync.OnceValues(func() (string, error) {
	if path := os.Getenv(BinaryEnv); path != "" {
		return path, nil
	}
	_, file, _, _ := runtime.Caller(0)
	root := filepath.Join(filepath.Dir(file), "..", "..")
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

// NodesEnv names the environment variable with the number of brokers in the cluster that Bootstrap starts; 1 without it.
const NodesEnv = "MINIKAFKA_TEST_NODES"

// Bootstrap returns the host:port of a broker to test. Of a cluster it is any one. Topics that are made with -1 have a
// replica on each of its brokers.
func Bootstrap(t testing.TB) string {
	t.Helper()
	if addr := os.Getenv(BootstrapEnv); addr != "" {
		return addr
	}
	return Fresh(t)
}

// Fresh is Bootstrap for a test that needs properties ("key=value") of its own: it always starts a broker or a cluster.
func Fresh(t testing.TB, properties ...string) string {
	t.Helper()
	if n := Nodes(t); n > 1 {
		return StartCluster(t, n, append([]string{"default.replication.factor=" + strconv.Itoa(n)}, properties...)...)[rand.IntN(n)].Addr
	}
	return Start(t, properties...).Addr
}

// Nodes is how many brokers Bootstrap's cluster has.
func Nodes(t testing.TB) int {
	t.Helper()
	n, err := strconv.Atoi(cmp.Or(os.Getenv(NodesEnv), "1"))
	if err != nil {
		t.Fatalf("%s: %v", NodesEnv, err)
	}
	return n
}

// Start runs a fresh broker with the given server properties ("key=value") and returns when it answers.
// The process ends with the test.
func Start(t testing.TB, properties ...string) *Broker {
	t.Helper()
	b, err := New(t.TempDir(), properties...)
	if err != nil {
		t.Fatal(err)
	}
	run(t, b)
	return b
}

// run is Run for as long as the test lasts.
func run(t testing.TB, b *Broker) {
	t.Helper()
	t.Cleanup(func() {
		_ = b.Kill()
		if t.Failed() {
			t.Logf("end of the broker's log:\n%s", tail(b.Log(), 4000))
		}
	})
	if err := b.Run(); err != nil {
		t.Fatal(err)
	}
}

// New prepares a broker in dir without starting it.
func New(dir string, properties ...string) (*Broker, error) {
	binary, err := build()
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
	}, properties...)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	return b, b.Configure(lines...)
}

// Configure changes properties from the next start on.
func (b *Broker) Configure(lines ...string) error {
	f, err := os.OpenFile(filepath.Join(b.Dir, "server.properties"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(strings.Join(lines, "\n") + "\n")
	return errors.Join(err, f.Close())
}

// The ports of the tests' brokers lie below those that the kernel gives to clients.
const firstPort, ports = 24300, 200

// claims are kept until this process ends.
var claims struct {
	sync.Mutex
	held []net.PacketConn
}

// FreeAddr finds a port for a broker, and keeps it for this process: while the broker is down, between a kill and a restart, no
// broker of another test may take it. What keeps it is a UDP socket on the same port, which is in nobody's way.
func FreeAddr() (string, error) {
	claims.Lock()
	defer claims.Unlock()
	start := rand.IntN(ports)
	for i := range ports {
		addr := net.JoinHostPort("127.0.0.1", strconv.Itoa(firstPort+(start+i)%ports))
		claim, err := net.ListenPacket("udp", addr)
		if err != nil {
			continue
		}
		if l, err := net.Listen("tcp", addr); err == nil {
			claims.held = append(claims.held, claim)
			return addr, l.Close()
		}
		if err := claim.Close(); err != nil {
			return "", err
		}
	}
	return "", fmt.Errorf("no free port among the %d from %d on", ports, firstPort)
}

// Pid is that of the running process.
func (b *Broker) Pid() int { return b.cmd.Process.Pid }

// Run starts the process and returns when it answers an ApiVersions request.
func (b *Broker) Run() error { return b.RunUnder() }

// RunUnder is Run with a command before the broker's own, which must exec it ("nice", "-n", "5").
func (b *Broker) RunUnder(wrapper ...string) error {
	log, err := os.OpenFile(filepath.Join(b.Dir, "broker.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	b.log, b.Began = log, time.Now()
	args := append(slices.Clone(wrapper), b.command...)
	b.cmd = exec.Command(args[0], args[1:]...)
	b.cmd.Stdout, b.cmd.Stderr = log, log
	// Settings for Apache Kafka in the tester's shell are not for this broker.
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
	within := cmp.Or(b.Patience, readyWithin)
	deadline := time.Now().Add(within)
	for {
		err := ping(b.Addr, time.Second, b.TLS)
		if err == nil {
			return nil
		}
		select {
		case <-exited:
			return fmt.Errorf("minikafka ended before it answered:\n%s", tail(b.Log(), 4000))
		case <-time.After(3 * time.Millisecond):
		}
		if time.Now().After(deadline) {
			_ = b.Kill()
			return fmt.Errorf("minikafka did not answer within %s: %w\n%s", within, err, tail(b.Log(), 4000))
		}
	}
}

// starter runs on one thread for ever: Pdeathsig is sent when the *thread* that forked ends.
var starter = sync.OnceValue(func() chan<- func() {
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
	starter() <- func() { done <- cmd.Start() }
	return <-done
}

// Kill sends SIGKILL and waits for the end of the process.
func (b *Broker) Kill() error { return b.end(syscall.SIGKILL) }

// Stop sends SIGTERM and waits for the end of the process.
func (b *Broker) Stop() error { return b.end(syscall.SIGTERM) }

func (b *Broker) end(signal syscall.Signal) error {
	if b.cmd == nil {
		return nil
	}
	_ = b.cmd.Process.Signal(signal)
	within := cmp.Or(b.Patience, 30*time.Second)
	select {
	case <-b.exited:
	case <-time.After(within):
		_ = b.cmd.Process.Kill()
		<-b.exited
		return fmt.Errorf("minikafka still ran %s after %s", within, signal)
	}
	b.cmd = nil
	return b.log.Close()
}

// Running says whether the process lives.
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

// Log returns all that the broker wrote, over its restarts.
func (b *Broker) Log() string {
	data, err := os.ReadFile(filepath.Join(b.Dir, "broker.log"))
	if err != nil {
		return err.Error()
	}
	return string(data)
}

// CPU is the processor time that the process has used. Other programs do not count, so a busy machine changes little.
func (b *Broker) CPU() (time.Duration, error) { return CPUOf(strconv.Itoa(b.Pid())) }

// CPUOf is the processor time of any process, from /proc.
func CPUOf(pid string) (time.Duration, error) {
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
func (b *Broker) RSS() (now, peak int64, err error) {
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
			now = n << 10
		case "VmHWM:":
			peak = n << 10
		}
	}
	return now, peak, nil
}

// Ping sends ApiVersions v0 and reads the answer.
func Ping(addr string, within time.Duration) error { return ping(addr, within, nil) }

func ping(addr string, within time.Duration, secure *tls.Config) error {
	conn, err := net.DialTimeout("tcp", addr, within)
	if err != nil {
		return err
	}
	if secure != nil {
		conn, within = tls.Client(conn, secure), 10*within // Java's first handshake is slow
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(within)); err != nil {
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
		return fmt.Errorf("ApiVersions answered with correlation id %d, error %d", id, code)
	}
	return nil
}

func tail(s string, n int) string {
	if len(s) > n {
		return "…" + s[len(s)-n:]
	}
	return s
}

// PID is the process id of a running broker.
func (b *Broker) PID() int { return b.cmd.Process.Pid }
