package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/brokerproc"
	"minikafka/compat-tests/loopdisk"
)

// diskMegabytes is the size of each node's disk.
const diskMegabytes = 4096

// node is a broker, and perhaps a controller, on a machine of its own, as far as it can tell.
type node struct {
	*brokerproc.Broker
	id    int
	ip    string
	disk  *loopdisk.Disk
	space *exec.Cmd // does nothing but hold the network namespace
}

// cluster is a txncheck.Broker.
type cluster struct {
	nodes []*node
	// replicas are those of each partition; all but one have to acknowledge.
	replicas int
	client   *kgo.Client
	admin    *kadm.Client
	seeds    []string // where clients begin
	log      func(format string, args ...any)
	// wholeWithin is for replicas that come back into sync: after a session that timed out, and on a busy machine.
	wholeWithin time.Duration
}

func rackOf(id int) string { return fmt.Sprint("rack-", id) }

func ipOf(id int) string { return fmt.Sprintf("10.99.0.%d", id) }

// prepare makes the machines of n nodes, on which nothing runs yet. The first are the controllers.
func prepare(t *testing.T, n, controllers, replicas int, apacheKafka bool, properties ...string) *cluster {
	c := &cluster{replicas: replicas, log: t.Logf, wholeWithin: 90 * time.Second}
	var patience time.Duration
	if apacheKafka { // three of them on two processors need time; with sessions shorter than their usual ones they do not even start
		c.wholeWithin, patience = 6*time.Minute, 6*time.Minute
		properties = append(properties, "broker.session.timeout.ms=9000", "broker.heartbeat.interval.ms=2000", "initial.broker.registration.timeout.ms=300000")
	}
	must(t, "ip link add nodes type bridge")
	must(t, "ip addr add 10.99.0.254/24 dev nodes")
	must(t, "ip link set nodes up")
	var voters []string
	for id := 1; id <= n; id++ {
		if id <= controllers {
			voters = append(voters, fmt.Sprintf("%d@%s:9093", id, ipOf(id)))
		}
		c.seeds = append(c.seeds, ipOf(id)+":9092")
	}
	for id := 1; id <= n; id++ {
		x := &node{id: id, ip: ipOf(id), disk: loopdisk.New(t, diskMegabytes)}
		x.connect(t)
		of := append([]string{
			"node.id=" + strconv.Itoa(id), "controller.listener.names=CONTROLLER", "controller.quorum.voters=" + strings.Join(voters, ","),
			"listeners=PLAINTEXT://" + x.ip + ":9092,CONTROLLER://" + x.ip + ":9093", "advertised.listeners=PLAINTEXT://" + x.ip + ":9092",
			"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT", "log.dirs=" + filepath.Join(x.disk.Dir, "data"),
			"broker.rack=" + rackOf(id), "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector",
			"minikafka.http.listeners=" + x.ip + ":8080", "minikafka.http.test.api.enable=true",
			fmt.Sprint("offsets.topic.replication.factor=", replicas), fmt.Sprint("transaction.state.log.replication.factor=", replicas),
			fmt.Sprint("transaction.state.log.min.isr=", replicas-1),
		}, properties...)
		create := brokerproc.New
		if id <= controllers {
			of = append(of, "controller.quorum.auto.join.enable="+strconv.FormatBool(!apacheKafka))
		} else {
			of = append(of, "process.roles=broker", "listeners=PLAINTEXT://"+x.ip+":9092")
		}
		if apacheKafka {
			create = func(dir string, properties ...string) (*brokerproc.Broker, error) {
				return brokerproc.NewKafka(dir, "AAAAAAAAQACEAAAAAAAAAA", properties...)
			}
		}
		b, err := create(filepath.Join(t.TempDir(), fmt.Sprint("node", id)), of...)
		if err != nil {
			t.Fatal(err)
		}
		b.Addr, b.Patience, x.Broker = x.ip+":9092", patience, b
		c.nodes = append(c.nodes, x)
		t.Cleanup(func() { x.end(t) })
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(c.seeds...), kgo.RequestTimeoutOverhead(2*time.Second), kgo.MetadataMinAge(50*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	c.client, c.admin = client, kadm.NewClient(client)
	return c
}

// end kills a node. After a failure its log is kept, and the partitions of transactions: a run of hours cannot be repeated to see what happened.
func (x *node) end(t *testing.T) {
	_ = x.Kill()
	if !t.Failed() {
		return
	}
	kept := filepath.Join(os.TempDir(), fmt.Sprintf("chaos-%d-node%d.log", os.Getpid(), x.id))
	if err := os.Rename(filepath.Join(x.Dir, "broker.log"), kept); err == nil {
		t.Logf("the log of node %d is %s", x.id, kept)
	}
	kept = strings.TrimSuffix(kept, ".log")
	partitions, _ := filepath.Glob(filepath.Join(x.disk.Dir, "data", "*-*")) //nolint:errcheck // the pattern is well-formed
	for _, dir := range partitions {
		if name := filepath.Base(dir); strings.HasPrefix(name, "tx-") || strings.HasPrefix(name, "copies-") || strings.HasPrefix(name, "__") {
			if err := os.CopyFS(filepath.Join(kept, name), os.DirFS(dir)); err != nil {
				t.Log(err)
			}
		}
	}
	t.Logf("its transactions are in %s", kept)
}

func must(t *testing.T, command string) {
	t.Helper()
	if err := run(command); err != nil {
		t.Fatal(err)
	}
}

func run(command string) error {
	words := strings.Fields(command)
	if out, err := exec.Command(words[0], words[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", command, err, out)
	}
	return nil
}

// connect gives the node a network namespace with one cable to the others.
func (x *node) connect(t *testing.T) {
	t.Helper()
	x.space = exec.Command("unshare", "--net", "sleep", "infinity")
	if err := brokerproc.StartBound(x.space); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = x.space.Process.Kill(), x.space.Wait() })
	for entered := false; !entered; time.Sleep(time.Millisecond) { // unshare is a moment later
		own, _ := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", x.space.Process.Pid))
		ours, _ := os.Readlink("/proc/self/ns/net")
		entered = own != "" && own != ours
	}
	must(t, fmt.Sprintf("ip link add node%d type veth peer name eth0 netns %d", x.id, x.space.Process.Pid))
	must(t, fmt.Sprintf("ip link set node%d master nodes up", x.id))
	for _, command := range []string{
		"ip link set lo up", "ip addr add " + x.ip + "/24 dev eth0", "ip link set eth0 up",
		"nft add table inet chaos", "nft add chain inet chaos in { type filter hook input priority 0 ; }",
	} {
		if err := x.inside(command); err != nil {
			t.Fatal(err)
		}
	}
}

func (x *node) namespace() string { return fmt.Sprintf("--net=/proc/%d/ns/net", x.space.Process.Pid) }

// inside runs a command in the node's network.
func (x *node) inside(command string) error { return run("nsenter " + x.namespace() + " " + command) }

// Run starts the process, and returns when it answers.
func (x *node) Run() error { return x.RunUnder("nsenter", x.namespace()) }

// plug puts the node's cable in, or pulls it.
func (x *node) plug(in bool) error {
	state := " down"
	if in {
		state = " up"
	}
	return run(fmt.Sprint("ip link set node", x.id, state))
}

// deaf has the node hear nothing from others. What it sends arrives.
func (x *node) deaf(to ...*node) error { return x.deafAt("", to...) }

// What deafAt may be told.
const brokerPort, controllerPort = "tcp dport 9092", "tcp dport 9093"

// deafAt is deaf for one of its listeners.
func (x *node) deafAt(port string, to ...*node) error {
	for _, other := range to {
		if err := x.inside("nft add rule inet chaos in ip saddr " + other.ip + " " + port + " drop"); err != nil {
			return err
		}
	}
	return nil
}

func (x *node) hear() error { return x.inside("nft flush chain inet chaos in") }

// Addr lists all nodes, as clients are told them.
func (c *cluster) Addr() string { return strings.Join(c.seeds, ",") }

// files counts the sockets that a node has open, and the files that it has open although they are deleted.
func (x *node) files() (sockets, deleted int) {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", x.Pid()))
	for _, f := range files {
		if to, _ := os.Readlink(f); strings.HasPrefix(to, "socket:") {
			sockets++
		} else if strings.HasPrefix(to, x.disk.Dir) && strings.HasSuffix(to, " (deleted)") {
			deleted++
		}
	}
	return sockets, deleted
}

func (c *cluster) each(do func(*node) error) error {
	errs := make([]error, len(c.nodes))
	var running sync.WaitGroup
	for i, x := range c.nodes {
		running.Go(func() { errs[i] = do(x) })
	}
	running.Wait()
	return errors.Join(errs...)
}

func (c *cluster) Run() error  { return c.each((*node).Run) }
func (c *cluster) Kill() error { return c.each(func(x *node) error { return x.Kill() }) }
func (c *cluster) Stop() error { return c.each(func(x *node) error { return x.Stop() }) }

// Running says whether no node ended by itself.
func (c *cluster) Running() bool {
	for _, x := range c.nodes {
		if !x.Running() {
			return false
		}
	}
	return true
}

// whole waits until every replica of every partition is in sync.
func (c *cluster) whole(ctx context.Context) error {
	deadline, missing := time.Now().Add(c.wholeWithin), ""
	for ; time.Now().Before(deadline); time.Sleep(100 * time.Millisecond) {
		if missing = c.missing(ctx); missing == "" {
			return nil
		}
	}
	return fmt.Errorf("%v after the last fault %s", c.wholeWithin, missing)
}

func (c *cluster) missing(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	topics, err := c.admin.ListTopicsWithInternal(ctx)
	if err != nil {
		return err.Error()
	}
	for name, topic := range topics {
		if topic.Err != nil {
			return fmt.Sprintf("%s: %v", name, topic.Err)
		}
		for _, p := range topic.Partitions {
			if len(p.ISR) != len(p.Replicas) || p.Err != nil {
				return fmt.Sprintf("%s-%d has replicas %v, in sync %v, leader %d: %v", name, p.Partition, p.Replicas, p.ISR, p.Leader, p.Err)
			}
		}
	}
	return ""
}
