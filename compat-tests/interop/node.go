//go:build kafka

package interop

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/brokerproc"
)

// serverKind identifies a broker implementation.
type serverKind string

const (
	miniKafka   serverKind = "minikafka"
	apacheKafka serverKind = "Apache Kafka"
)

// quorumMode selects how the single voter of the metadata quorum is configured.
type quorumMode string

const (
	// staticQuorum lists the voter in controller.quorum.voters (kraft.version 0).
	staticQuorum quorumMode = "static"
	// dynamicQuorum is created by `kafka-storage format --standalone` (kraft.version 1).
	dynamicQuorum quorumMode = "dynamic"
)

const (
	clusterID    = "AAAAAAAAQACEAAAAAAAAAA"
	toolJars     = "tools-4.3.1"
	startTimeout = 90 * time.Second
	stopTimeout  = 40 * time.Second
)

// kafkaVersion selects the jars in KAFKA_CACHE/broker-<version>. Override it to check the
// statements about other versions in docs/reference/compatibility.md manually.
var kafkaVersion = cmp.Or(os.Getenv("INTEROP_KAFKA_VERSION"), "4.4.0")

var kafkaJars = "broker-" + kafkaVersion

// firstPort returns the start of the servers' range of 50 ports. Set INTEROP_PORTS to run two test
// processes concurrently.
var firstPort = sync.OnceValue(func() int {
	port, err := strconv.Atoi(cmp.Or(os.Getenv("INTEROP_PORTS"), "21500"))
	if err != nil {
		panic(err)
	}
	return port
})

var nextPort atomic.Int32

// node is one data directory with its server.properties, and at most one server that runs on it.
type node struct {
	t          *testing.T
	addr       string
	dir        string
	logDirs    []string
	quorumMode quorumMode
	running    serverKind
	cmd        *exec.Cmd
	exited     chan struct{}
}

// newNode writes a server.properties with dirs log directories. It does not format them.
func newNode(t *testing.T, f quorumMode, dirs int, properties ...string) *node {
	t.Helper()
	require.NoError(t, brokerproc.FetchKafka())
	n := &node{t: t, dir: t.TempDir(), quorumMode: f}
	for i := range dirs {
		n.logDirs = append(n.logDirs, filepath.Join(n.dir, "data"+strconv.Itoa(i)))
	}
	port := findFreePortPair(t)
	n.addr = net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
	controller := net.JoinHostPort("127.0.0.1", strconv.Itoa(port+1))
	quorum := "controller.quorum.bootstrap.servers=" + controller
	if f == staticQuorum {
		quorum = "controller.quorum.voters=1@" + controller
	}
	lines := append([]string{
		"process.roles=broker,controller", "node.id=1", quorum,
		"listeners=PLAINTEXT://" + n.addr + ",CONTROLLER://" + controller,
		"advertised.listeners=PLAINTEXT://" + n.addr + ",CONTROLLER://" + controller,
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
		"controller.listener.names=CONTROLLER",
		"log.dirs=" + strings.Join(n.logDirs, ","),
		"num.partitions=2", "offsets.topic.num.partitions=2", "transaction.state.log.num.partitions=2",
		"offsets.topic.replication.factor=1", "transaction.state.log.replication.factor=1",
		"transaction.state.log.min.isr=1", "share.coordinator.state.topic.replication.factor=1",
		"share.coordinator.state.topic.min.isr=1", "group.initial.rebalance.delay.ms=0",
	}, properties...)
	require.NoError(t, os.WriteFile(n.propertiesPath(), []byte(strings.Join(lines, "\n")+"\n"), 0o600))
	t.Cleanup(func() {
		n.kill()
		if t.Failed() {
			t.Logf("server log tail:\n%s", n.logTail())
		}
	})
	return n
}

// useSeparateMetadataDir sets metadata.log.dir and adds that directory to n.logDirs.
func (n *node) useSeparateMetadataDir() {
	n.t.Helper()
	meta := filepath.Join(n.dir, "meta")
	f, err := os.OpenFile(n.propertiesPath(), os.O_APPEND|os.O_WRONLY, 0)
	require.NoError(n.t, err)
	_, err = fmt.Fprintln(f, "metadata.log.dir="+meta)
	require.NoError(n.t, err)
	require.NoError(n.t, f.Close())
	n.logDirs = append(n.logDirs, meta)
}

// findFreePortPair returns the first of two adjacent free ports.
func findFreePortPair(t *testing.T) int {
	t.Helper()
	for range 25 {
		port := firstPort() + int(nextPort.Add(2))%50
		if isPortFree(port) && isPortFree(port+1) {
			return port
		}
	}
	t.Fatalf("no free port pair among the 50 ports starting at %d", firstPort())
	return 0
}

func isPortFree(port int) bool {
	l, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
	return err == nil && l.Close() == nil
}

func (n *node) propertiesPath() string { return filepath.Join(n.dir, "server.properties") }

// formatStorage runs `kafka-storage format` for the node's quorum mode.
func (n *node) formatStorage() {
	n.t.Helper()
	args := []string{"format", "-t", clusterID, "-c", n.propertiesPath()}
	if n.quorumMode == dynamicQuorum {
		args = append(args, "--standalone")
	}
	out, err := brokerproc.KafkaJava(kafkaJars, "256m", "kafka.tools.StorageTool", args...).CombinedOutput()
	require.NoError(n.t, err, "%s", out)
}

// start starts a server on the node's directories and waits until it responds.
func (n *node) start(s serverKind) {
	n.t.Helper()
	require.NoError(n.t, n.tryStart(s))
}

func (n *node) tryStart(s serverKind) error {
	log, err := os.OpenFile(filepath.Join(n.dir, "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close() // The child process has its own descriptor.
	fmt.Fprintf(log, "=== %s\n", s)
	cmd := brokerproc.KafkaJava(kafkaJars, "512m", "kafka.Kafka", n.propertiesPath())
	if s == miniKafka {
		binary, err := brokerproc.Binary()
		if err != nil {
			return err
		}
		cmd = exec.Command(binary, "server", "--config", n.propertiesPath())
	}
	cmd.Stdout, cmd.Stderr = log, log
	if err := brokerproc.StartChild(cmd); err != nil {
		return err
	}
	exited := make(chan struct{})
	n.cmd, n.exited, n.running = cmd, exited, s
	go func() {
		_ = cmd.Wait()
		close(exited)
	}()
	for deadline := time.Now().Add(startTimeout); ; {
		err := brokerproc.Ping(n.addr, time.Second)
		if err == nil {
			return nil
		}
		select {
		case <-exited:
			n.cmd = nil
			return fmt.Errorf("%s exited during startup (%s):\n%s", s, cmd.ProcessState, n.logTail())
		case <-time.After(5 * time.Millisecond): // Poll often, because startup time is measured.
		}
		if time.Now().After(deadline) {
			n.kill()
			return fmt.Errorf("%s did not respond within %s: %w\n%s", s, startTimeout, err, n.logTail())
		}
	}
}

// stop sends SIGTERM and waits for the server to exit. minikafka must exit with status 0.
func (n *node) stop() {
	n.t.Helper()
	code := n.signalAndWait(syscall.SIGTERM)
	if n.running == miniKafka {
		require.Zero(n.t, code, "minikafka exited with a nonzero status after SIGTERM")
	}
}

// kill sends SIGKILL and waits for the server to exit.
func (n *node) kill() { n.signalAndWait(syscall.SIGKILL) }

func (n *node) signalAndWait(signal syscall.Signal) int {
	if n.cmd == nil {
		return 0
	}
	_ = n.cmd.Process.Signal(signal)
	select {
	case <-n.exited:
	case <-time.After(stopTimeout):
		_ = n.cmd.Process.Kill()
		<-n.exited
		n.t.Errorf("%s still running %s after signal %q", n.running, stopTimeout, signal)
	}
	code := n.cmd.ProcessState.ExitCode()
	n.cmd = nil
	return code
}

func (n *node) logTail() string {
	data, err := os.ReadFile(filepath.Join(n.dir, "log"))
	if err != nil {
		return err.Error()
	}
	return string(data[max(0, len(data)-6000):])
}
