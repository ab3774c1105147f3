// Package brokerproc runs the minikafka binary or Apache Kafka as a child process. Tests can kill
// and restart the broker and inspect its log, CPU time and memory.
//
// Start runs a single Mini Kafka node without a controller listener. Every other topology, and every
// Apache Kafka node, is a Cluster built from node specifications.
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

	"minikafka/internal/lib/invariant"
	"minikafka/internal/testutil/testport"
)

// BootstrapEnv is the environment variable with the host:port of an external broker to test.
const BootstrapEnv = "MINIKAFKA_TEST_BOOTSTRAP"

// BinaryEnv is the environment variable with the path of a prebuilt minikafka binary. If it is
// unset, the tests build the binary.
const BinaryEnv = "MINIKAFKA_TEST_BINARY"

// NotDurable is the property that gives a broker Apache Kafka's flush default. Tests of the recovery of unflushed
// records need it, and so do comparisons with Apache Kafka.
const NotDurable = "log.flush.interval.messages=9223372036854775807"

// The default timeouts are long because the host may be busy and log recovery after a kill may be
// slow. Several JVMs that start together on two CPUs take minutes.
const (
	defaultStartTimeout = time.Minute
	defaultStopTimeout  = 30 * time.Second
	defaultKafkaTimeout = 6 * time.Minute
)

// Process describes how a node's server is executed. A change takes effect at the next start.
type Process struct {
	// Binary is the path of the minikafka executable. It defaults to the binary under test.
	Binary string
	// KafkaVersion selects the cached Apache Kafka jars. It defaults to the reference version.
	KafkaVersion string
	// Wrapper prefixes the command line, for example with nsenter, prlimit or `strace -D`. It must
	// exec the server, so that signals reach the server.
	Wrapper []string
	// Args holds additional arguments of the server.
	Args []string
	// Env holds additional "KEY=value" environment variables.
	Env []string
	// BeforeStart, if set, may modify the command, for example its output or working directory.
	BeforeStart func(*exec.Cmd)
}

// Broker manages the data directory and the process of one node.
type Broker struct {
	ID int32 // The node.id.
	// Implementation may be changed while the node is stopped. The next start uses the same
	// properties and directories.
	Implementation Implementation
	Process
	// StartTime is the time at which the process was last started.
	StartTime time.Time
	// Addr is the host:port of the client listener, or of a dedicated controller's listener.
	Addr string
	// ControllerAddr is the host:port of the controller listener, or "" if there is none.
	ControllerAddr string
	Dir            string // Directory containing server.properties, broker.log and, by default, data/.
	// Timeout limits each startup and shutdown. Zero means 1 minute to start and 30 seconds to
	// stop Mini Kafka, and 6 minutes for Apache Kafka.
	Timeout time.Duration
	// TLS is the client TLS configuration for Addr, or nil for plaintext.
	TLS *tls.Config

	cluster *Cluster // Nil for a broker that New created.
	spec    NodeSpec
	cmd     *exec.Cmd     // The most recently started process.
	exited  chan struct{} // Closed when the process exits.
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
	if runtime.GOOS == "windows" {
		path += ".exe"
	}
	cmd := exec.Command("go", "build", "-tags=invariants", "-o", path, "./cmd/minikafka")
	cmd.Dir = root
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0") // Some tests put the binary in an image.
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
		properties = append([]string{"default.replication.factor=" + strconv.Itoa(n)}, properties...)
		return StartCluster(t, SingleController(MiniKafka, n, properties...)).Seeds[rand.IntN(n)]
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

// UseTransactionsV1 gives the brokers that the test starts transaction.version=1. It skips the
// test if BootstrapEnv or NodesEnv selects another configuration.
func UseTransactionsV1(t testing.TB) {
	t.Helper()
	if os.Getenv(BootstrapEnv) != "" || NodeCount(t) > 1 {
		t.Skip("transaction version 1 is tested on a single Mini Kafka broker")
	}
	t.Setenv("MINIKAFKA_FEATURES", "transaction.version=1")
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
		if err := b.checkInvariants(); err != nil {
			t.Error(err)
		}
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
	addr, err := FreeAddr()
	if err != nil {
		return nil, err
	}
	b := &Broker{ID: 1, Implementation: MiniKafka, Addr: addr, Dir: dir}
	lines := append([]string{
		"process.roles=broker,controller",
		"node.id=1",
		"listeners=PLAINTEXT://" + b.Addr,
		"advertised.listeners=PLAINTEXT://" + b.Addr,
		"log.dirs=" + filepath.ToSlash(filepath.Join(dir, "data")), // A backslash would be an escape.
		"group.initial.rebalance.delay.ms=0",
	}, properties...)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	return b, b.Configure(lines...)
}

// Configure appends "key=value" lines to server.properties. They take effect at the next start.
func (b *Broker) Configure(lines ...string) error {
	f, err := os.OpenFile(b.PropertiesPath(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(strings.Join(lines, "\n") + "\n")
	return errors.Join(err, f.Close())
}

// PropertiesPath returns the path of server.properties.
func (b *Broker) PropertiesPath() string { return filepath.Join(b.Dir, "server.properties") }

// Erase deletes the default log directory of a stopped node, and the files beside server.properties that would keep
// it from creating a new cluster there.
func (b *Broker) Erase() error {
	records, err := filepath.Glob(filepath.Join(b.Dir, "*.formatted"))
	for _, path := range append(records, filepath.Join(b.Dir, "data")) {
		err = errors.Join(err, os.RemoveAll(path))
	}
	return err
}

// portReservations keeps the reservations reachable until this process exits.
var portReservations struct {
	sync.Mutex
	held []func()
}

// FreeAddr returns an unused loopback address and reserves its port for this process, so that other
// tests cannot take the port while the broker restarts. The reservation is a UDP socket on the same
// port, which does not conflict with the TCP listener.
func FreeAddr() (string, error) {
	addr, release, err := testport.Reserve()
	if err != nil {
		return "", err
	}
	portReservations.Lock()
	defer portReservations.Unlock()
	portReservations.held = append(portReservations.held, release)
	return addr, nil
}

// MustFreeAddr is like FreeAddr but fails the test on error.
func MustFreeAddr(t testing.TB) string {
	t.Helper()
	addr, err := FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	return addr
}

// Pid returns the process ID of the running broker.
func (b *Broker) Pid() int { return b.cmd.Process.Pid }

// commandLine returns the server's command line. It downloads Apache Kafka or builds Mini Kafka if
// necessary.
func (b *Broker) commandLine() ([]string, error) {
	if b.Implementation == ApacheKafka {
		// As in the apache-kafka script, KAFKA_HEAP sets the heap size.
		heap := cmp.Or(os.Getenv("KAFKA_HEAP"), "512m")
		server := KafkaJava(b.kafkaJars(), heap, "kafka.Kafka", b.PropertiesPath())
		return slices.Concat(b.Wrapper, server.Args, b.Args), FetchKafka()
	}
	binary := b.Binary
	var err error
	if binary == "" {
		binary, err = buildBinary()
	}
	return slices.Concat(b.Wrapper, []string{binary, "server", "--config", b.PropertiesPath()}, b.Args), err
}

// checkInvariants returns an error if the most recently started process has exited because an assertion failed.
func (b *Broker) checkInvariants() error {
	const panicStatus = 2
	if b.cmd == nil || b.Running() || b.cmd.ProcessState.ExitCode() != panicStatus {
		return nil
	}
	_, violation, found := strings.Cut(b.Log(), "panic: "+invariant.Prefix)
	if !found {
		return nil
	}
	return fmt.Errorf("node %d has violated an invariant: %.4000s", b.ID, violation)
}

// Launch starts the process without waiting for it to respond. It fails if the previous process has violated an
// invariant, which a test that kills and restarts nodes would otherwise not notice.
func (b *Broker) Launch() error {
	if b.Running() {
		return fmt.Errorf("node %d is already running", b.ID)
	}
	if err := b.checkInvariants(); err != nil {
		return err
	}
	if b.Implementation == ApacheKafka && b.cluster != nil {
		if _, err := os.Stat(b.metaPropertiesPath()); errors.Is(err, os.ErrNotExist) {
			if err := b.Format(); err != nil {
				return err
			}
		}
	}
	args, err := b.commandLine()
	if err != nil {
		return err
	}
	log, err := os.OpenFile(filepath.Join(b.Dir, "broker.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close() // The child process has its own descriptor.
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdout, cmd.Stderr = log, log
	// KAFKA_* variables in the developer's shell must not override this broker's configuration.
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "KAFKA_") })
	cmd.Env = append(cmd.Env, b.Env...)
	cmd.SysProcAttr = signalOnParentDeath(syscall.SIGKILL)
	if b.BeforeStart != nil {
		b.BeforeStart(cmd)
	}
	b.StartTime = time.Now()
	if err := startOnLockedThread(cmd); err != nil {
		return err
	}
	exited := make(chan struct{})
	b.cmd = cmd
	b.exited = exited
	go func() {
		_ = cmd.Wait()
		close(exited)
	}()
	return nil
}

// timeout returns the limit of a startup or shutdown, given Mini Kafka's default.
func (b *Broker) timeout(miniKafkaDefault time.Duration) time.Duration {
	if b.Implementation == ApacheKafka {
		return cmp.Or(b.Timeout, defaultKafkaTimeout)
	}
	return cmp.Or(b.Timeout, miniKafkaDefault)
}

// Run starts the process and waits until it responds to an ApiVersions request.
func (b *Broker) Run() error {
	if err := b.Launch(); err != nil {
		return err
	}
	timeout := b.timeout(defaultStartTimeout)
	deadline := time.Now().Add(timeout)
	for {
		err := ping(b.Addr, time.Second, b.TLS)
		if err == nil {
			return nil
		}
		select {
		case <-b.exited:
			return fmt.Errorf("broker exited during startup (%s):\n%s", b.cmd.ProcessState, tail(b.Log(), 4000))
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

// CutPower simulates power loss on the host of the broker and its disk, a *loopdisk.Disk.
//
// The broker must stop executing first. An fdatasync concurrent with the shutdown ioctl can succeed
// without persisting its data (9 of 22 did in trials without a broker), and a running broker would
// acknowledge that write. The ioctl does not wait for the exit, so it can still interrupt a sync.
func (b *Broker) CutPower(disk interface{ CutPower() error }) error {
	return errors.Join(b.Signal(syscall.SIGKILL), disk.CutPower(), b.Kill())
}

// Stop sends SIGTERM and waits for the process to exit. On timeout it kills the process and returns
// an error.
func (b *Broker) Stop() error { return b.signalAndWait(syscall.SIGTERM) }

// StopCleanly is like Stop, but fails the test unless the process is running and exits with status 0.
func (b *Broker) StopCleanly(t testing.TB) {
	t.Helper()
	err := errors.Join(b.Signal(syscall.SIGTERM), b.Stop())
	if err != nil || !b.cmd.ProcessState.Success() {
		t.Errorf("node %d did not stop cleanly (%s): %v", b.ID, b.cmd.ProcessState, err)
	}
}

func (b *Broker) signalAndWait(signal syscall.Signal) error {
	if !b.Running() {
		return nil
	}
	_ = b.Signal(signal) // The process may have just exited.
	if _, err := b.Wait(); err != nil {
		return fmt.Errorf("after signal %q: %w", signal, err)
	}
	return nil
}

// Signal sends a signal to the process.
func (b *Broker) Signal(signal syscall.Signal) error { return b.cmd.Process.Signal(signal) }

// Wait waits for the most recently started process to exit and returns its exit status, which is -1
// if a signal terminated it. On timeout it kills the process and returns an error.
func (b *Broker) Wait() (status int, err error) {
	timeout := b.timeout(defaultStopTimeout)
	select {
	case <-b.exited:
	case <-time.After(timeout):
		_ = b.cmd.Process.Kill()
		<-b.exited
		err = fmt.Errorf("broker did not exit within %s", timeout)
	}
	return b.cmd.ProcessState.ExitCode(), err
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
	sizes, err := b.memoryStatus()
	return sizes["VmRSS:"], sizes["VmHWM:"], err
}

// FileBackedRSS returns the part of the resident memory that maps files, in bytes.
func (b *Broker) FileBackedRSS() (int64, error) {
	sizes, err := b.memoryStatus()
	return sizes["RssFile:"], err
}

// memoryStatus returns the sizes in /proc/PID/status by label, in bytes.
func (b *Broker) memoryStatus() (map[string]int64, error) {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", b.Pid()))
	sizes := map[string]int64{}
	for line := range strings.Lines(string(data)) {
		if f := strings.Fields(line); len(f) == 3 && f[2] == "kB" {
			n, _ := strconv.ParseInt(f[1], 10, 64)
			sizes[f[0]] = n << 10
		}
	}
	return sizes, err
}

// ping sends ApiVersions v0 to addr and checks that the response reports no error.
func ping(addr string, timeout time.Duration, tlsConfig *tls.Config) error {
	conn, err := net.DialTimeout("tcp", addr, timeout)
	if err != nil {
		return err
	}
	if tlsConfig != nil {
		// The JVM's first TLS handshake is slow.
		conn = tls.Client(conn, tlsConfig)
		timeout = 10 * timeout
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
