package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"
)

// cluster is the processes of a broker under test. Its first node is also the controller.
type cluster struct {
	name    string
	nodes   []*node
	thread  childThread // Starts the processes.
	options options

	topicCount   int
	sharedTopics map[string]string // See trial.sharedTopic.
}

// node is one process of a cluster.
type node struct {
	id   int
	port int // The controller listens on port+1, and the HTTP server for profiles on port+2.
	dir  string
	cmd  *exec.Cmd     // It is nil unless the process has been started.
	done chan struct{} // It is closed when the process exits.
}

// clusterName returns the name of the cluster whose processes a target uses.
func clusterName(target string) string {
	if isKafka(target) {
		return kafkaTarget
	}
	return target
}

func (e *environment) newCluster(name string, s section) (_ *cluster, err error) {
	c := &cluster{name: name, thread: defaultChildThread(), options: e.options}
	if s.isDiskSimulated {
		if e.slowDisk == nil {
			if e.slowDisk, err = newSlowDisk(); err != nil {
				return nil, err
			}
		}
		c.thread = e.slowDisk.thread
	}
	// Fixed ports are safe in the private network namespace.
	firstPort := 2000 + 100*slices.IndexFunc(e.targets, func(t string) bool { return clusterName(t) == name })
	for id := 1; id <= max(1, s.nodes); id++ {
		dir := filepath.Join(e.dir, fmt.Sprint(name, "-", id))
		c.nodes = append(c.nodes, &node{id: id, port: firstPort + 10*id, dir: dir})
	}
	return c, nil
}

func localAddress(port int) string { return "127.0.0.1:" + strconv.Itoa(port) }

// addr returns the address of the first node.
func (c *cluster) addr() string { return localAddress(c.nodes[0].port) }

// commonProperties is the start of each server.properties. The short delay of deletions keeps one
// run's cleanup out of the next run. Unlisted configs have each broker's own defaults.
const commonProperties = `node.id=%d
log.dirs=%s
process.roles=%s
listeners=%s
advertised.listeners=%[4]s
controller.quorum.bootstrap.servers=%s
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
controller.listener.names=CONTROLLER
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
log.segment.delete.delay.ms=250
`

// kafkaProperties lets Apache Kafka delete files in its first 30 s. It also keeps a cluster that
// resumes after suspendJVMs from fencing its brokers and shrinking its ISRs.
const kafkaProperties = `log.initial.task.delay.ms=1000
broker.session.timeout.ms=3600000
replica.lag.time.max.ms=3600000
`

func (n *node) dataDir() string        { return filepath.Join(n.dir, "data") }
func (n *node) propertiesPath() string { return filepath.Join(n.dir, "server.properties") }

// logPath is outside the node's directory, so that the log outlives discard.
func (n *node) logPath() string { return n.dir + ".log" }

// format creates the node's properties and an empty data directory.
func (c *cluster) format(n *node) error {
	if err := errors.Join(os.RemoveAll(n.dir), os.MkdirAll(n.dataDir(), 0o755)); err != nil {
		return err
	}
	controller := localAddress(c.nodes[0].port + 1)
	roles, listeners := "broker", "PLAINTEXT://"+localAddress(n.port)
	args := []string{"format", "-t", "AAAAAAAAQACEAAAAAAAAAA", "-c", n.propertiesPath()}
	if n == c.nodes[0] {
		roles += ",controller"
		listeners += ",CONTROLLER://" + controller
		args = append(args, "--standalone")
	}
	properties := fmt.Sprintf(commonProperties, n.id, n.dataDir(), roles, listeners, controller)
	if !isKafka(c.name) {
		return os.WriteFile(n.propertiesPath(), []byte(properties), 0o600)
	}
	if err := os.WriteFile(n.propertiesPath(), []byte(properties+kafkaProperties), 0o600); err != nil {
		return err
	}
	args = append([]string{"-XX:TieredStopAtLevel=1", "kafka.tools.StorageTool"}, args...)
	if out, err := c.options.javaCommand(args...).CombinedOutput(); err != nil {
		return fmt.Errorf("formatting %s: %w\n%s", n.dir, err, out)
	}
	return nil
}

// javaCommand returns a command that runs Java with Apache Kafka's jars.
func (o options) javaCommand(args ...string) *exec.Cmd {
	logging := "-Dlog4j2.configurationFile=" + filepath.Join(root, "compat-tests/harness/kafka/log4j2.properties")
	return exec.Command("java", append([]string{logging, "-cp", filepath.Join(o.kafkaJars, "*")}, args...)...)
}

func (c *cluster) command(n *node) *exec.Cmd {
	if isKafka(c.name) {
		// These are the flags of kafka-server-start.sh.
		return c.options.javaCommand("-Xms1g", "-Xmx1g", "-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20",
			"-XX:InitiatingHeapOccupancyPercent=35", "-XX:+ExplicitGCInvokesConcurrent", "-XX:MaxInlineLevel=15",
			"-Djava.awt.headless=true", "kafka.Kafka", n.propertiesPath())
	}
	args := []string{"server", "--config", n.propertiesPath()}
	if c.options.profile != "" {
		args = append(args, "--http", n.pprofAddress())
	}
	return exec.Command(c.options.binaries[c.name], args...)
}

const startTimeout = 3 * time.Minute

// start starts the nodes on empty directories. It returns the time until the Metadata response of
// each lists them all, without the time for formatting.
func (c *cluster) start() (time.Duration, error) {
	c.sharedTopics = map[string]string{}
	for _, n := range c.nodes {
		if err := c.format(n); err != nil {
			return 0, err
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	start := time.Now()
	for _, n := range c.nodes {
		if err := c.launch(n); err != nil {
			return 0, err
		}
	}
	for _, n := range c.nodes {
		for n.knownBrokers(ctx) < len(c.nodes) {
			if err := c.checkRunning(); err != nil {
				return 0, err
			}
			if ctx.Err() != nil {
				return 0, fmt.Errorf("%s was not ready within %s; see %s", c.name, startTimeout, n.logPath())
			}
			// Polling must neither add to a short start nor take the CPU from a long one.
			time.Sleep(max(time.Millisecond, time.Since(start)/200))
		}
	}
	return time.Since(start), nil
}

func (c *cluster) launch(n *node) error {
	log, err := os.OpenFile(n.logPath(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd, done := c.command(n), make(chan struct{})
	cmd.Stdout, cmd.Stderr = log, log
	if err := c.thread.start(cmd); err != nil {
		return err
	}
	n.cmd, n.done = cmd, done
	go func() {
		_ = cmd.Wait() // checkRunning reports an unexpected exit.
		close(done)
	}()
	return nil
}

// knownBrokers returns the number of brokers in the node's Metadata response, or 0 if it sends none.
func (n *node) knownBrokers(ctx context.Context) int {
	conn, err := dialRaw(ctx, localAddress(n.port))
	if err != nil {
		return 0
	}
	defer conn.Close()
	const countPosition = 8 // After the correlation ID and the throttle time.
	head, err := conn.roundTrip(metadataFrame("none"))
	if err != nil || len(head) < countPosition+4 {
		return 0
	}
	return int(binary.BigEndian.Uint32(head[countPosition:]))
}

// checkRunning returns an error unless all nodes are running.
func (c *cluster) checkRunning() error {
	for _, n := range c.nodes {
		if n.cmd == nil {
			return fmt.Errorf("%s is not running; see %s", c.name, n.logPath())
		}
		select {
		case <-n.done:
			return fmt.Errorf("%s has exited; see %s", c.name, n.logPath())
		default:
		}
	}
	return nil
}

// pids returns the process IDs of the started nodes.
func (c *cluster) pids() (pids []int) {
	for _, n := range c.nodes {
		if n.cmd != nil {
			pids = append(pids, n.cmd.Process.Pid)
		}
	}
	return pids
}

// suspendJVMs stops the processes of Apache Kafka until resumeJVMs. They use CPU time without load,
// and more while they compile. It does nothing for Mini Kafka.
func (c *cluster) suspendJVMs() { c.signalJVMs(syscall.SIGSTOP) }

func (c *cluster) resumeJVMs() { c.signalJVMs(syscall.SIGCONT) }

func (c *cluster) signalJVMs(signal syscall.Signal) {
	for _, n := range c.nodes {
		if isKafka(c.name) && n.cmd != nil {
			_ = n.cmd.Process.Signal(signal) // If the process has exited, its next run fails.
		}
	}
}

// discard kills the nodes and deletes their data.
func (c *cluster) discard() (err error) {
	for _, n := range c.nodes {
		if n.cmd != nil {
			_ = n.cmd.Process.Kill() // It fails only if the process has exited.
			<-n.done
			n.cmd = nil
		}
		err = errors.Join(err, os.RemoveAll(n.dir))
	}
	return err
}
