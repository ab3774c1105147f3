package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The names of the built-in targets. kafkaSyncTarget uses the processes of kafkaTarget, and sets flush.messages=1 on
// its topics.
const minikafkaTarget, kafkaTarget, kafkaSyncTarget = "minikafka", "kafka", "kafka-sync"

// target is a broker under test: its name, start command and running process.
type target struct {
	name       string
	basePort   int         // Client port of the first node.
	thread     childThread // Starts the broker's processes.
	properties string      // Additions to propertiesTemplate.
	// prepare formats a new data directory. It is nil if the broker needs no formatting.
	prepare func(dir, properties string) error
	command func(dir, properties string, port int) *exec.Cmd

	// A cluster is represented by its first node, which is the controller and leads all measured
	// partitions.
	node      int           // node ID; 0 for a single-node broker
	roundTrip time.Duration // delay added to replication connections
	peers     []*target     // the other nodes of the cluster

	dir  string
	addr string
	cmd  *exec.Cmd
	done chan struct{} // closed when the process exits
	log  *os.File

	reused struct{ key, topic string } // The topic of reuseTopic.

	syncsTopics bool    // syncsTopics sets flush.messages=1 on each new topic.
	syncing     *target // The same running processes with syncsTopics; nil unless kafkaSyncTarget is measured.
}

// shareAsSyncing sets c.syncing. The copy is valid only until c stops, and must not be started or stopped itself.
func (c *target) shareAsSyncing() {
	shared := *c
	shared.syncsTopics = true
	c.syncing = &shared
}

// propertiesTemplate is the server.properties shared by all targets. The short segment delete delay
// keeps one run's cleanup out of the next run. Unlisted configs have each broker's own defaults.
const propertiesTemplate = `process.roles=broker,controller
node.id=1
controller.quorum.bootstrap.servers=127.0.0.1:%[2]d
listeners=PLAINTEXT://127.0.0.1:%[1]d,CONTROLLER://127.0.0.1:%[2]d
advertised.listeners=PLAINTEXT://127.0.0.1:%[1]d,CONTROLLER://127.0.0.1:%[2]d
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
controller.listener.names=CONTROLLER
log.dirs=%[3]s
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
group.initial.rebalance.delay.ms=0
log.segment.delete.delay.ms=250
log.retention.check.interval.ms=300000
`

// kafkaTuning gives Apache Kafka the buffer and fetch sizes to which Mini Kafka adapts by itself. The page compares
// defaults, so it does not use them.
const kafkaTuning = `socket.send.buffer.bytes=-1
socket.receive.buffer.bytes=-1
replica.socket.receive.buffer.bytes=-1
replica.fetch.max.bytes=8388608
replica.fetch.response.max.bytes=33554432
`

// ports maps each target to its client port; its controller listens on port+1. Fixed ports are safe
// in the private network namespace.
var ports = map[string]int{"minikafka": 9092, "kafka": 9192, streamBaseline: 9392, requestBaseline: 9492}

// firstBinaryPort is the start of the ports of the targets that are given as NAME=PATH.
const firstBinaryPort = 2092

func newTarget(name string, o options) (*target, error) {
	c := &target{name: name, basePort: ports[name], thread: defaultChildThread()}
	if o.disk != nil {
		c.thread = o.disk.thread
	}
	kind, executable := name, o.binary
	if path, ok := o.binaries[name]; ok {
		kind, executable = minikafkaTarget, path
		c.basePort = firstBinaryPort + 100*slices.Index(o.targets, name)
	}
	switch kind {
	case minikafkaTarget:
		c.command = func(_, file string, _ int) *exec.Cmd {
			args := []string{"server", "--config", file}
			if o.profile != "" {
				args = append(args, "--http", c.pprofAddress(),
					"--override", "minikafka.http.metrics.anonymous.enable=true") // Permits profiles with TLS.
			}
			return exec.Command(executable, args...)
		}
	case kafkaTarget:
		if !o.page {
			c.properties = kafkaTuning
		}
		c.prepare = func(dir, file string) error {
			format := []string{"format", "-t", "AAAAAAAAQACEAAAAAAAAAA", "-c", file}
			if c.node <= 1 {
				format = append(format, "--standalone")
			}
			out, err := kafkaJavaCommand(o, "kafka.tools.StorageTool", format...).CombinedOutput()
			if err != nil {
				return fmt.Errorf("formatting %s: %w\n%s", dir, err, out)
			}
			return nil
		}
		c.command = func(_, file string, _ int) *exec.Cmd { return kafkaJavaCommand(o, "kafka.Kafka", file) }
	case streamBaseline, requestBaseline:
		self, err := os.Executable()
		if err != nil {
			return nil, err
		}
		c.command = func(dir, _ string, port int) *exec.Cmd {
			return exec.Command(self, name, strconv.Itoa(port), filepath.Join(dir, "data"))
		}
	default:
		return nil, fmt.Errorf("unknown target %q; use minikafka, kafka, kafka-sync or NAME=PATH", name)
	}
	return c, nil
}

// kafkaJavaCommand returns a command that runs an Apache Kafka class with the JVM flags and default
// heap of kafka-server-start.sh.
func kafkaJavaCommand(o options, class string, args ...string) *exec.Cmd {
	java := []string{
		"-Xms1g", "-Xmx1g", "-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20",
		"-XX:InitiatingHeapOccupancyPercent=35",
		"-XX:+ExplicitGCInvokesConcurrent", "-XX:MaxInlineLevel=15", "-Djava.awt.headless=true",
		"-Dlog4j2.configurationFile=" + filepath.Join(o.root, "compat-tests/harness/kafka/log4j2.properties"),
		"-cp", filepath.Join(o.cache, "broker-"+o.kafkaVersion, "*"), class,
	}
	return exec.Command("java", append(java, args...)...)
}

// downloadKafkaJars downloads Apache Kafka's jars. It must run before entering the network
// namespace.
func downloadKafkaJars(o options) error {
	if !slices.Contains(o.targets, kafkaTarget) {
		return nil
	}
	cmd := exec.Command(filepath.Join(o.root, "compat-tests", "apache-kafka"), "fetch")
	cmd.Env = append(os.Environ(), "KAFKA_CACHE="+o.cache, "TOOLS_VERSION="+o.kafkaVersion)
	cmd.Stdout, cmd.Stderr = os.Stderr, os.Stderr
	return cmd.Run()
}

// createDataDir creates an empty data directory and server.properties under parent.
func (c *target) createDataDir(parent string) (port int, err error) {
	c.dir = filepath.Join(parent, c.name+strings.Repeat("+", c.node))
	c.reused.key = ""
	if err := os.RemoveAll(c.dir); err != nil {
		return 0, err
	}
	if err := os.MkdirAll(filepath.Join(c.dir, "data"), 0o755); err != nil {
		return 0, err
	}
	port = c.basePort + portsPerNode*max(0, c.node-1)
	c.addr = net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
	text := fmt.Sprintf(propertiesTemplate, port, port+1, filepath.Join(c.dir, "data")) + c.clusterProperties(port) +
		c.properties + c.replicationProperties(port)
	if c.name == kafkaTarget {
		// By default, Apache Kafka deletes no files in its first 30 s, which would stall the warm-up.
		text += "log.initial.task.delay.ms=1000\n"
		// A cluster that resumes after suspendJVMs must not fence its brokers or shrink its ISRs.
		text += "broker.session.timeout.ms=3600000\nreplica.lag.time.max.ms=3600000\n"
	}
	if clientTLSConfig != nil {
		tlsProperties, err := c.configureTLS(port)
		if err != nil {
			return 0, err
		}
		text += tlsProperties
	}
	if err := os.WriteFile(c.propertiesPath(), []byte(text), 0o600); err != nil {
		return 0, err
	}
	if c.prepare != nil {
		return port, c.prepare(c.dir, c.propertiesPath())
	}
	return port, nil
}

func (c *target) propertiesPath() string { return filepath.Join(c.dir, "server.properties") }

// start starts a new broker under parent and returns the time from exec to its first Metadata
// response.
func (c *target) start(parent string) (time.Duration, error) {
	port, err := c.createDataDir(parent)
	if err != nil {
		return 0, err
	}
	if len(c.peers) > 0 {
		return c.launchCluster(parent, port)
	}
	return c.launch(port)
}

// startTimeout is long because Apache Kafka takes minutes to recover 10,000 partitions after
// SIGKILL.
const startTimeout = 10 * time.Minute

func (c *target) launch(port int) (time.Duration, error) {
	var err error
	if c.log, err = os.OpenFile(filepath.Join(c.dir, "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600); err != nil {
		return 0, err
	}
	c.cmd = c.command(c.dir, c.propertiesPath(), port)
	c.cmd.Stdout, c.cmd.Stderr = c.log, c.log
	startTime := time.Now()
	if err := c.thread.start(c.cmd); err != nil {
		return 0, err
	}
	done := make(chan struct{})
	c.done = done
	go func(cmd *exec.Cmd) {
		_ = cmd.Wait()
		close(done)
	}(c.cmd)
	for time.Since(startTime) < startTimeout {
		if c.isBaseline() {
			if conn, err := net.Dial("tcp", c.addr); err == nil {
				return time.Since(startTime), conn.Close()
			}
		} else if sendRequests(c.addr, 1, 1, 1, metadataFrame("none"), func([]byte) error { return nil }) == nil {
			return time.Since(startTime), nil
		}
		select {
		case <-done:
			return 0, fmt.Errorf("%s exited during startup; see %s", c.name, c.log.Name())
		case <-time.After(time.Millisecond):
		}
	}
	return 0, errors.Join(
		fmt.Errorf("%s did not respond within %s; see %s", c.name, startTimeout, c.log.Name()), c.stop(),
	)
}

// suspendJVMs stops the processes of Apache Kafka until resumeJVMs. Without load, three JVMs use a tenth of
// two CPUs, and more while they compile. It does nothing for other targets.
func (c *target) suspendJVMs() { c.signalJVMs(syscall.SIGSTOP) }

func (c *target) resumeJVMs() { c.signalJVMs(syscall.SIGCONT) }

func (c *target) signalJVMs(signal syscall.Signal) {
	for _, node := range append([]*target{c}, c.peers...) {
		if node.name == kafkaTarget && node.cmd != nil {
			_ = node.cmd.Process.Signal(signal) // If the process has exited, its next run fails.
		}
	}
}

// stop sends SIGTERM to each node, followed by SIGKILL if it has not exited after a minute.
func (c *target) stop() error {
	if c.cmd == nil {
		return nil
	}
	c.resumeJVMs()
	if err := c.eachPeer((*target).stop); err != nil {
		return err
	}
	_ = c.cmd.Process.Signal(syscall.SIGTERM)
	select {
	case <-c.done:
	case <-time.After(60 * time.Second):
		_ = c.cmd.Process.Kill()
		<-c.done
	}
	c.cmd = nil
	return c.log.Close()
}

// kill sends SIGKILL to the process and waits for it to exit.
func (c *target) kill() error {
	_ = c.cmd.Process.Kill()
	<-c.done
	c.cmd = nil
	return c.log.Close()
}

// discard kills all running nodes and deletes their data. It is much faster than a clean shutdown.
func (c *target) discard() error {
	err := c.eachPeer((*target).discard)
	if c.cmd != nil {
		err = errors.Join(err, c.kill())
	}
	if c.dir == "" {
		return err
	}
	return errors.Join(err, os.RemoveAll(c.dir))
}

// removeData deletes the data directories of a stopped target.
func (c *target) removeData() error {
	return errors.Join(c.eachPeer((*target).removeData), os.RemoveAll(c.dir))
}

// sendRequest sends req through a temporary client.
func (c *target) sendRequest(req kmsg.Request) (kmsg.Response, error) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.addr), kgo.DialTLSConfig(clientTLSConfig))
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	return cl.Request(ctx, req)
}

// createTopic creates a topic that c leads and waits until it is ready.
func (c *target) createTopic(name string, partitions int32) error {
	return c.createAssignedTopic(name, partitions, false)
}

// createBalancedTopic is like createTopic, but all nodes lead partitions.
func (c *target) createBalancedTopic(name string, partitions int32) error {
	return c.createAssignedTopic(name, partitions, true)
}

// reuseTopic returns the topic of the previous call if that had the same key. Otherwise it deletes that
// topic and calls create for a new one. Apache Kafka needs longer to create a large topic than for a run.
func (c *target) reuseTopic(e *environment, key string, create func(name string) error) (string, error) {
	if c.reused.key == key {
		return c.reused.topic, nil
	}
	if err := c.deleteReusedTopic(); err != nil {
		return "", err
	}
	topic := e.newTopicName()
	if err := create(topic); err != nil {
		return "", err
	}
	c.reused.key = key
	c.reused.topic = topic
	return topic, nil
}

func (c *target) deleteReusedTopic() error {
	if c.reused.key == "" {
		return nil
	}
	c.reused.key = ""
	return c.deleteTopic(c.reused.topic)
}

func (c *target) createAssignedTopic(name string, partitions int32, balanced bool) error {
	var configs []string
	if c.syncsTopics {
		configs = append(configs, "flush.messages=1")
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = 120_000
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic = name
	t.NumPartitions = partitions
	t.ReplicationFactor = 1
	if len(c.peers) > 0 {
		t.NumPartitions, t.ReplicationFactor, t.ReplicaAssignment = -1, -1, c.replicaAssignment(partitions, balanced)
		configs = append(configs, "min.insync.replicas=2")
	}
	t.Configs = []kmsg.CreateTopicsRequestTopicConfig{} // a null array makes Kafka's tools fail
	for _, kv := range configs {
		key, value, _ := strings.Cut(kv, "=")
		conf := kmsg.NewCreateTopicsRequestTopicConfig()
		conf.Name, conf.Value = key, &value
		t.Configs = append(t.Configs, conf)
	}
	req.Topics = append(req.Topics, t)
	resp, err := c.sendRequest(req)
	if err != nil {
		return fmt.Errorf("creating topic %s: %w", name, err)
	}
	//nolint:errcheck,forcetypeassert // the request determines the response type
	for _, t := range resp.(*kmsg.CreateTopicsResponse).Topics {
		if t.ErrorCode != 0 {
			return fmt.Errorf("creating topic %s: error code %d", name, t.ErrorCode)
		}
	}
	return c.awaitTopic(name)
}

// awaitTopic polls with Fetch until partition 0 is available. Apache Kafka acknowledges
// CreateTopics before the leader has the partition.
func (c *target) awaitTopic(name string) error {
	request := fetchFrame(name, 0, 1)
	binary.BigEndian.PutUint32(request[14+len("bench")+4:], 0) // set MaxWaitMs to 0
	errorCodePos := 4 + 4 + 2 + 4 + 4 + 2 + len(name) + 4 + 4
	for range 12_000 {
		err := sendRequests(c.addr, 1, 1, 1, request, func(resp []byte) error {
			if len(resp) < errorCodePos+2 || resp[errorCodePos] != 0 || resp[errorCodePos+1] != 0 {
				return errors.New("partition is not available yet")
			}
			return nil
		})
		if err == nil {
			return nil
		}
		time.Sleep(10 * time.Millisecond)
	}
	return fmt.Errorf("topic %s is still unavailable 2 minutes after creation", name)
}

// requestTopicDeletion removes a topic. Its files are deleted later.
func (c *target) requestTopicDeletion(name string) error {
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.TimeoutMillis = 120_000
	t := kmsg.NewDeleteTopicsRequestTopic()
	t.Topic = &name
	req.Topics = append(req.Topics, t)
	req.TopicNames = []string{name}
	if _, err := c.sendRequest(req); err != nil {
		return fmt.Errorf("deleting topic %s: %w", name, err)
	}
	return nil
}

// deleteTopic removes a topic and waits until its files are gone.
func (c *target) deleteTopic(name string) error {
	if err := c.requestTopicDeletion(name); err != nil {
		return err
	}
	// Poll with a glob pattern, because brokers rename partition directories before deleting them.
	for range 1500 {
		remaining, err := filepath.Glob(filepath.Join(strings.TrimRight(c.dir, "+")+"*", "data", name+`[.\-]*`))
		if err != nil || len(remaining) == 0 {
			return err
		}
		time.Sleep(20 * time.Millisecond)
	}
	return nil
}
