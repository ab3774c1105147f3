package storagematrix

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/kafkaversion"
	"minikafka/internal/testutil/prereq"
	"minikafka/internal/testutil/testport"
	"minikafka/internal/testutil/testtier"
)

// TestRecordApacheKafka runs the selected cells against Apache Kafka, and updates their results in recordingPath.
//
// A JVM and a workload for each cell would take hours. All nodes therefore share one JVM, and each cell starts from
// a copy of directories that were filled and stopped as the cell prescribes.
func TestRecordApacheKafka(t *testing.T) {
	testtier.OnlyByName(t)
	prereq.Need(t, prereq.Kafka, prereq.CC)
	host := startNodeHost(t)
	o := Options{Parallel: testtier.Size{CI: 12}}
	// A cell for a file that only Mini Kafka writes is recorded as unchanged.
	cells := discoverComparedCells(t)
	templates := map[string]*template{}
	for _, c := range selectCells(t, &o, cells) {
		if templates[templateName(c)] == nil {
			templates[templateName(c)] = newTemplate(t, host, c)
		}
	}
	results := readRecording(t)
	var mu sync.Mutex
	runCells(t, &o, cells, func(s *scenario) {
		result := templates[templateName(s.cell)].runCell(s, host)
		s.t.Log(result)
		mu.Lock()
		defer mu.Unlock()
		results[s.String()] = result
		require.NoError(s.t, os.WriteFile(recordingPath, []byte(results.String()), 0o600))
		s.outcome = outcomeCorrect
	})
}

// template is a populated and stopped cluster.
type template struct {
	populated *scenario
	dirs      map[int]dirCopy
}

func templateName(c cell) string { return fmt.Sprint(c.prefix, c.role, c.crash) }

func newTemplate(t *testing.T, host *nodeHost, c cell) *template {
	t.Helper()
	c.isKafka = true
	c.group = groupAllLogs
	c.losesPower = false
	c.damage = damage{name: "stale"} // Saves the earlier versions of the files.
	var cluster *kafkaCluster
	o := Options{Timeout: startTimeout}
	o.StartCluster = func(t *testing.T, _ bool, properties []string) Cluster {
		cluster = newKafkaCluster(t, host, c.topology, append(properties,
			// A kill is a shutdown of which the controller knows nothing, and whose writes are undone.
			fmt.Sprint("controlled.shutdown.enable=", !c.crash),
			// Unlike ours, Kafka's checkpoints share the initial delay with retention.
			"log.initial.task.delay.ms=0", "log.retention.check.interval.ms=86400000",
			"log.flush.offset.checkpoint.interval.ms=500", "log.flush.start.offset.checkpoint.interval.ms=500"))
		for _, node := range cluster.nodes {
			require.NoError(t, host.call("format", node.configPath))
		}
		require.NoError(t, cluster.Start(slices.Collect(maps.Keys(cluster.nodes))...))
		return cluster
	}
	s := newScenario(t, &o, c)
	s.populate()
	s.eventually("checkpointing the log start and recovery point", func(context.Context) (err error) {
		for _, id := range s.nodes {
			err = errors.Join(err, s.checkCheckpoint(id, "log-start-offset-checkpoint", trimmedTopic, trimmedLogStart),
				s.checkCheckpoint(id, "recovery-point-offset-checkpoint", plainTopic, 18))
		}
		return err
	})
	s.stopNodes()
	if c.role == roleFollower {
		// A write succeeds once the controller has moved the partitions, as it would while node 2 keeps running.
		require.True(t, s.writeMarker(t.Context(), *newMarker(plainTopic)))
		cluster.Stop(2)
	}
	if len(c.nodes) > 1 {
		cluster.Stop(kafkaControllerID)
	}
	tmpl := &template{populated: s, dirs: map[int]dirCopy{}}
	for id := range cluster.nodes {
		tmpl.dirs[id] = copyDir(t, cluster.Dir(id))
	}
	return tmpl
}

// runCell damages a copy of the template, and returns the result to record.
func (tmpl *template) runCell(s *scenario, host *nodeHost) string {
	p := tmpl.populated
	s.isKafka = true
	s.stale, s.committed, s.required, s.groups = p.stale, p.committed, p.required, p.groups
	s.producers = maps.Clone(p.producers)
	cluster := newKafkaCluster(s.t, host, s.topology, append(slices.Clone(p.cluster.(*kafkaCluster).properties),
		"controlled.shutdown.enable=false", "log.initial.task.delay.ms=86400000",
		// Idle nodes would otherwise use most of the CPU time.
		"log.cleaner.backoff.ms=5000", "metadata.max.idle.interval.ms=0",
		"metadata.log.max.record.bytes.between.snapshots=1000000"))
	s.cluster = cluster
	for id, dir := range tmpl.dirs {
		dir.restore(s.t, cluster.Dir(id))
	}
	if !s.damageFiles() {
		return unchanged
	}
	if len(s.nodes) > 1 {
		s.start(kafkaControllerID)
	}
	if s.role == roleFollower {
		s.start(2)
	}
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	go func() {
		defer cancel()
		for ctx.Err() == nil && !cluster.haveBrokersExited() {
			time.Sleep(200 * time.Millisecond)
		}
	}()
	seen := s.restartAndObserve(ctx)
	if cluster.haveBrokersExited() {
		seen = nodeExits()
	}
	for id, node := range cluster.nodes {
		if reason, ok := host.exits.Load(node.configPath); ok {
			s.t.Logf("node %d has exited: %s", id, reason)
		}
		cluster.Stop(id) // Fails the cell if the JVM has died, which would look like an outage.
	}
	return seen.String()
}

// dirCopy holds the files of a directory by relative path.
type dirCopy map[string]sparseFile

// sparseFile omits the trailing zeros of a file, because Kafka preallocates indexes of up to 10 MiB.
type sparseFile struct {
	data []byte
	size int64
}

func copyDir(t *testing.T, dir string) dirCopy {
	t.Helper()
	files := dirCopy{}
	for path, data := range readFiles(dir) {
		files[path] = sparseFile{bytes.Clone(bytes.TrimRight(data, "\x00")), int64(len(data))}
	}
	require.NotEmpty(t, files)
	return files
}

func (files dirCopy) restore(t *testing.T, dir string) {
	t.Helper()
	require.NoError(t, os.RemoveAll(dir))
	for path, file := range files {
		path = filepath.Join(dir, path)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, file.data, 0o600))
		require.NoError(t, os.Truncate(path, file.size))
	}
}

const kafkaControllerID = 100

// kafkaCluster implements Cluster.
type kafkaCluster struct {
	t          *testing.T
	host       *nodeHost
	brokers    []int
	properties []string
	nodes      map[int]*kafkaNode // Including a dedicated controller.
}

type kafkaNode struct {
	addr, dir, configPath string
	isStarted             bool
}

// newKafkaCluster writes the configs of the nodes, and starts none.
func newKafkaCluster(t *testing.T, host *nodeHost, top topology, properties []string) *kafkaCluster {
	t.Helper()
	c := &kafkaCluster{t: t, host: host, brokers: top.nodes, properties: properties, nodes: map[int]*kafkaNode{}}
	root, err := os.MkdirTemp(host.dir, "cluster") //nolint:usetesting // The path of t.TempDir has commas.
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(root)) })
	ids, controller := top.nodes, victim
	if len(ids) > 1 {
		ids, controller = append(slices.Clone(ids), kafkaControllerID), kafkaControllerID
	}
	controllerAddr := testport.Addr(t)
	for _, id := range ids {
		dir := filepath.Join(root, fmt.Sprint(id))
		node := &kafkaNode{addr: testport.Addr(t), dir: dir, configPath: dir + ".properties"}
		var roles, listeners []string
		if id != kafkaControllerID {
			roles, listeners = append(roles, "broker"), append(listeners, "PLAINTEXT://"+node.addr)
		}
		if id == controller {
			roles, listeners = append(roles, "controller"), append(listeners, "CONTROLLER://"+controllerAddr)
		}
		lines := slices.Concat(properties, top.replicationProperties(), []string{
			fmt.Sprint("node.id=", id), "log.dirs=" + dir, "process.roles=" + strings.Join(roles, ","),
			"listeners=" + strings.Join(listeners, ","), "controller.listener.names=CONTROLLER",
			fmt.Sprintf("controller.quorum.voters=%d@%s", controller, controllerAddr),
			// These configs only make a node smaller.
			"num.network.threads=1", "num.io.threads=2", "background.threads=2", "group.coordinator.threads=1",
			"num.recovery.threads.per.data.dir=1", "log.index.size.max.bytes=4096", "metric.reporters=",
			"metrics.jmx.exclude=.*", "offsets.load.buffer.size=65536", "transaction.state.log.load.buffer.size=65536",
		})
		require.NoError(t, os.WriteFile(node.configPath, []byte(strings.Join(lines, "\n")), 0o600))
		c.nodes[id] = node
		t.Cleanup(func() { c.Stop(id) })
	}
	return c
}

func (c *kafkaCluster) Addr(id int) string { return c.nodes[id].addr }
func (c *kafkaCluster) Dir(id int) string  { return c.nodes[id].dir }
func (c *kafkaCluster) RunPeriodicTasks()  {}

func (c *kafkaCluster) Start(ids ...int) error {
	errs := make([]error, len(ids))
	var wg sync.WaitGroup
	for i, id := range ids {
		c.nodes[id].isStarted = true
		wg.Go(func() { errs[i] = c.host.call("start", c.nodes[id].configPath) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

func (c *kafkaCluster) Stop(id int) {
	if node := c.nodes[id]; node.isStarted {
		node.isStarted = false
		require.NoError(c.t, c.host.call("stop", node.configPath))
	}
}

func (c *kafkaCluster) Kill(id int) {
	if c.nodes[id].isStarted {
		files := copyDir(c.t, c.Dir(id))
		c.Stop(id)
		files.restore(c.t, c.Dir(id))
	}
}

// unreadableMark is the nanoseconds of the modification time of the files whose reads unreadable.c fails.
const unreadableMark = 123_456_789

func (c *kafkaCluster) FailReads(_ int, path string) bool {
	require.NoError(c.t, os.Chtimes(path, time.Time{}, time.Unix(time.Now().Unix(), unreadableMark)))
	return true
}

func (c *kafkaCluster) haveBrokersExited() bool {
	return !slices.ContainsFunc(c.brokers, func(id int) bool {
		_, hasExited := c.host.exits.Load(c.nodes[id].configPath)
		return !hasExited
	})
}

// startTimeout exceeds the 60 s after which a Kafka broker that cannot register exits.
const startTimeout = 150 * time.Second

// nodeHost is the JVM of NodeHost.java, which describes the commands.
type nodeHost struct {
	dir     string
	input   io.Writer
	pending sync.Map // A chan string for the error of each running command, by command and path.
	exits   sync.Map // The reason for the exit of a node, by path.
}

func startNodeHost(t *testing.T) *nodeHost {
	t.Helper()
	compatTests, err := filepath.Abs("../../../compat-tests")
	require.NoError(t, err)
	harness := filepath.Join(compatTests, "harness", "kafka")
	cache := cmp.Or(os.Getenv("KAFKA_CACHE"), filepath.Join(compatTests, ".cache"))
	jars := filepath.Join(cache, "broker-"+kafkaversion.Full)
	require.DirExists(t, jars, "run compat-tests/apache-kafka fetch")
	h := &nodeHost{dir: t.TempDir()}
	library := filepath.Join(h.dir, "unreadable.so")
	out, err := exec.Command("cc", "-shared", "-fPIC", fmt.Sprint("-DUNREADABLE_MARK=", unreadableMark),
		"-o", library, filepath.Join(harness, "unreadable.c")).CombinedOutput()
	require.NoError(t, err, "%s", out)
	java := exec.Command("java", "-Xms2g", "-Xmx3g", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
		"-Dlog4j2.configurationFile="+filepath.Join(harness, "log4j2.properties"),
		"-Dkafka.log.level="+cmp.Or(os.Getenv("KAFKA_LOG_LEVEL"), "off"),
		"-cp", filepath.Join(jars, "*"), filepath.Join(harness, "NodeHost.java"))
	java.Env = append(os.Environ(), "LD_PRELOAD="+library)
	java.Stderr = os.Stderr
	input, err := java.StdinPipe()
	require.NoError(t, err)
	output, err := java.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, java.Start())
	t.Cleanup(func() { require.NoError(t, errors.Join(input.Close(), java.Wait())) })
	h.input = input
	go h.readResults(output)
	return h
}

func (h *nodeHost) readResults(output io.Reader) {
	for lines := bufio.NewScanner(output); lines.Scan(); {
		event, rest, _ := strings.Cut(lines.Text(), "\t")
		path, text, _ := strings.Cut(rest, "\t")
		if event == "exit" {
			h.exits.Store(path, text)
		} else if result, ok := h.pending.LoadAndDelete(event + " " + path); ok {
			result.(chan string) <- text
		}
	}
}

// call runs a command for the node with the given server.properties, and waits for it.
func (h *nodeHost) call(command, path string) error {
	line := command + " " + path
	result := make(chan string, 1)
	h.pending.Store(line, result)
	if _, err := fmt.Fprintln(h.input, line); err != nil {
		return err
	}
	select {
	case text := <-result:
		if text != "" {
			return errors.New(text)
		}
		return nil
	case <-time.After(startTimeout):
		return fmt.Errorf("%s timed out", line)
	}
}
