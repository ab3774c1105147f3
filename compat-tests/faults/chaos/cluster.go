package chaos

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/compat-tests/harness/brokerproc"
	"minikafka/compat-tests/harness/loopdisk"
)

// clusterOptions describes a cluster. The nodes with the lowest IDs are the controllers.
type clusterOptions struct {
	nodes, controllers, replicas int
	diskMegabytes                int64 // The size of each node's disk.
	apacheKafka                  bool
}

// node is a broker, and optionally a controller, with its own network namespace and disk.
type node struct {
	*brokerproc.Broker
	id          int
	ip          string
	disk        *loopdisk.Disk
	netnsHolder *exec.Cmd // idle process that keeps the network namespace alive
	// skewedAt is the time of the last clock skew fault. The skew ends with the node's process.
	skewedAt time.Time
}

// cluster is a set of nodes on one network bridge. It implements txncheck.Broker.
type cluster struct {
	*brokerproc.Cluster
	nodes []*node // nodes adds a network and a disk to each element of Cluster.Nodes.
	// replicas is the replication factor. min.insync.replicas is one less.
	replicas int
	voters   int // The number of controllers.
	client   *kgo.Client
	admin    *kadm.Client
	// spare is a host without a broker or a disk.
	spare      *node
	binary     string // path of the minikafka executable
	scratchDir string
	log        func(format string, args ...any)
	// recoveryTimeout bounds the wait for replicas to rejoin the ISR. It allows for a broker
	// session timeout on a loaded host.
	recoveryTimeout time.Duration
}

func nodeRack(id int) string { return fmt.Sprint("rack-", id) }

func nodeIP(id int) string { return fmt.Sprintf("10.99.0.%d", id) }

// nodeHostName returns the name by which other brokers reach a node. Clients use its IP address.
func nodeHostName(id int) string { return fmt.Sprintf("node%d.test", id) }

func (x *node) dataDir() string { return filepath.Join(x.disk.Dir, "data") }

// newCluster sets up the network and disks of the nodes without starting them.
func newCluster(t *testing.T, o clusterOptions, properties ...string) *cluster {
	n := o.nodes
	replicas := o.replicas
	binary, err := brokerproc.Binary()
	if err != nil {
		t.Fatal(err)
	}
	c := &cluster{
		replicas:        replicas,
		voters:          o.controllers,
		log:             t.Logf,
		recoveryTimeout: 90 * time.Second,
		binary:          binary,
		scratchDir:      t.TempDir(),
	}
	spec := brokerproc.ClusterSpec{}
	impl := brokerproc.MiniKafka
	// Three JVMs on two CPUs are slow, and fail to start with a shortened broker session timeout.
	if o.apacheKafka {
		impl = brokerproc.ApacheKafka
		c.recoveryTimeout = 6 * time.Minute
		properties = append(properties, "broker.session.timeout.ms=9000", "broker.heartbeat.interval.ms=2000",
			"controller.quorum.fetch.timeout.ms=2000", "controller.quorum.election.timeout.ms=1000")
	}
	mustRunCommand(t, "ip link add nodes type bridge")
	mustRunCommand(t, "ip addr add 10.99.0.254/24 dev nodes")
	mustRunCommand(t, "ip link set nodes up")
	spec.Properties = append([]string{
		"inter.broker.listener.name=INTERNAL", "minikafka.http.test.api.enable=true",
		"replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector",
		fmt.Sprint("offsets.topic.replication.factor=", replicas),
		fmt.Sprint("transaction.state.log.replication.factor=", replicas),
		fmt.Sprint("transaction.state.log.min.isr=", replicas-1),
	}, properties...)
	for id := 1; id <= n; id++ {
		x := &node{id: id, ip: nodeIP(id), disk: loopdisk.New(t, o.diskMegabytes)}
		x.setUpNetwork(t)
		c.nodes = append(c.nodes, x)
		spec.InitialNodes = append(spec.InitialNodes, x.spec(impl, id <= o.controllers))
	}
	c.Cluster = brokerproc.NewCluster(t, spec)
	for i, x := range c.nodes {
		x.Broker = c.Nodes[i]
		t.Cleanup(func() { x.cleanup(t) })
	}
	c.spare = &node{id: n + 1, ip: nodeIP(n + 1)}
	c.spare.setUpNetwork(t)
	c.setUpNameResolution(t)
	c.client = c.Client(kgo.RequestTimeoutOverhead(2 * time.Second))
	c.admin = kadm.NewClient(c.client)
	return c
}

// spec returns the specification of a node whose network and disk are set up.
func (x *node) spec(impl brokerproc.Implementation, isController bool) brokerproc.NodeSpec {
	spec := brokerproc.NodeSpec{
		Roles:          brokerproc.BrokerOnly,
		Implementation: impl,
		Process:        brokerproc.Process{Wrapper: []string{"nsenter", x.nsenterFlag()}},
		Addr:           x.ip + ":9092",
		Listeners: []brokerproc.Listener{
			{Name: "INTERNAL", Protocol: "PLAINTEXT", Addr: x.ip + ":9094", Advertised: nodeHostName(x.id) + ":9094"},
		},
		Rack:       nodeRack(x.id),
		LogDirs:    []string{x.dataDir()},
		Properties: []string{"minikafka.http.listeners=" + x.ip + ":8080"},
	}
	if isController {
		spec.Roles = brokerproc.Combined
		spec.ControllerAddr = x.ip + ":9093"
		autoJoin := strconv.FormatBool(impl == brokerproc.MiniKafka)
		spec.Properties = append(spec.Properties, "controller.quorum.auto.join.enable="+autoJoin)
	}
	return spec
}

// cleanup kills the node. If the test failed, it saves the transactional and internal partitions
// before the disk is unmounted, because a long run is not reproducible.
func (x *node) cleanup(t *testing.T) {
	_ = x.Kill()
	if !t.Failed() {
		return
	}
	savedPath := filepath.Join(x.Dir, "data")
	//nolint:errcheck // the pattern is well-formed
	partitions, _ := filepath.Glob(filepath.Join(x.disk.Dir, "data", "*-*"))
	for _, dir := range partitions {
		name := filepath.Base(dir)
		if strings.HasPrefix(name, "tx-") || strings.HasPrefix(name, "copies-") || strings.HasPrefix(name, "__") {
			if err := os.CopyFS(filepath.Join(savedPath, name), os.DirFS(dir)); err != nil {
				t.Log(err)
			}
		}
	}
	t.Logf("saved the node's transactional and internal partitions to %s", savedPath)
}

func mustRunCommand(t *testing.T, command string) {
	t.Helper()
	if err := runCommand(command); err != nil {
		t.Fatal(err)
	}
}

func runCommand(command string) error {
	words := strings.Fields(command)
	if out, err := exec.Command(words[0], words[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", command, err, out)
	}
	return nil
}

// setUpNetwork creates the node's network namespace and attaches it to the bridge with a veth pair.
func (x *node) setUpNetwork(t *testing.T) {
	t.Helper()
	x.netnsHolder = exec.Command("unshare", "--net", "sleep", "infinity")
	if err := brokerproc.StartChild(x.netnsHolder); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = x.netnsHolder.Process.Kill(), x.netnsHolder.Wait() })
	// Wait until the unshare process has entered its new network namespace.
	for entered := false; !entered; time.Sleep(time.Millisecond) {
		childNetns, _ := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", x.netnsHolder.Process.Pid))
		parentNetns, _ := os.Readlink("/proc/self/ns/net")
		entered = childNetns != "" && childNetns != parentNetns
	}
	mustRunCommand(t, fmt.Sprintf("ip link add node%d type veth peer name eth0 netns %d",
		x.id, x.netnsHolder.Process.Pid))
	mustRunCommand(t, fmt.Sprintf("ip link set node%d master nodes up", x.id))
	for _, command := range []string{
		"ip link set lo up", "ip addr add " + x.ip + "/24 dev eth0", "ip link set eth0 up",
		"nft add table inet chaos", "nft add chain inet chaos in { type filter hook input priority 0 ; }",
	} {
		if err := x.runInNamespace(command); err != nil {
			t.Fatal(err)
		}
	}
}

// setUpNameResolution replaces the resolver's files in the test's mount namespace. No name server
// listens at the configured address, so only the names in the hosts file resolve.
func (c *cluster) setUpNameResolution(t *testing.T) {
	t.Helper()
	resolvConf := filepath.Join(c.scratchDir, "resolv.conf")
	err := errors.Join(c.writeHostsFile(true), os.WriteFile(resolvConf, []byte("nameserver 127.0.0.53\n"), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"hosts", "resolv.conf"} {
		mustRunCommand(t, "mount --bind "+filepath.Join(c.scratchDir, name)+" /etc/"+name)
		t.Cleanup(func() { _ = runCommand("umount /etc/" + name) })
	}
}

// writeHostsFile writes the hosts file, with or without the names of the nodes.
func (c *cluster) writeHostsFile(withNodes bool) error {
	hostName, err := os.Hostname()
	if err != nil {
		return err
	}
	hosts := fmt.Appendf(nil, "127.0.0.1 localhost %s\n", hostName)
	for _, x := range c.nodes {
		if withNodes {
			hosts = fmt.Appendf(hosts, "%s %s\n", x.ip, nodeHostName(x.id))
		}
	}
	return os.WriteFile(filepath.Join(c.scratchDir, "hosts"), hosts, 0o600)
}

// Statuses of `minikafka cluster health`.
const statusHealthy, statusUnhealthy, statusUnknown = "healthy", "unhealthy", "unknown"

// checkHealth runs `minikafka cluster health`.
func (c *cluster) checkHealth(ctx context.Context) healthSample {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	sample := healthSample{startedAt: time.Now()}
	// The exit status is nonzero for every status except healthy, so only the output matters.
	out, _ := exec.CommandContext(ctx, c.binary, "cluster", "health", "--bootstrap-server", c.Addr(), "-o", "json").
		Output()
	var report struct {
		Status   string
		Problems []struct{ Code string }
		Voters   []int32
	}
	report.Status = statusUnknown
	_ = json.Unmarshal(out, &report)
	for _, p := range report.Problems {
		sample.codes = append(sample.codes, p.Code)
	}
	sample.status = report.Status
	sample.voters = len(report.Voters)
	sample.output = string(out)
	return sample
}

func (x *node) nsenterFlag() string {
	return fmt.Sprintf("--net=/proc/%d/ns/net", x.netnsHolder.Process.Pid)
}

// runInNamespace runs a command in the node's network namespace.
func (x *node) runInNamespace(command string) error {
	return runCommand("nsenter " + x.nsenterFlag() + " " + command)
}

// setLinkUp brings the node's network link up or down.
func (x *node) setLinkUp(up bool) error {
	state := " down"
	if up {
		state = " up"
	}
	return runCommand(fmt.Sprint("ip link set node", x.id, state))
}

// dropInbound drops all packets that the node receives from peers. Outbound packets are unaffected.
func (x *node) dropInbound(peers ...*node) error { return x.dropInboundOnPort("", peers...) }

// brokerPort and controllerPort are nftables match expressions for dropInboundOnPort. They match
// the inter-broker listener and the controller listener.
const brokerPort, controllerPort = "tcp dport 9094", "tcp dport 9093"

// dropInboundOnPort is like dropInbound, but drops only the packets that match port.
func (x *node) dropInboundOnPort(port string, peers ...*node) error {
	for _, other := range peers {
		err := x.runInNamespace("nft add rule inet chaos in ip saddr " + other.ip + " " + port + " drop")
		if err != nil {
			return err
		}
	}
	return nil
}

func (x *node) clearDropRules() error { return x.runInNamespace("nft flush chain inet chaos in") }

// countOpenFiles returns the number of sockets and deleted data files that the node has open.
func (x *node) countOpenFiles() (sockets, deleted int) {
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

// awaitFullISR waits until every replica of every partition is in sync.
func (c *cluster) awaitFullISR(ctx context.Context) (err error) {
	for deadline := time.Now().Add(c.recoveryTimeout); time.Now().Before(deadline); time.Sleep(100 * time.Millisecond) {
		if err = c.checkFullISR(ctx); err == nil {
			return nil
		}
	}
	return fmt.Errorf("cluster not recovered %v after the last fault: %w", c.recoveryTimeout, err)
}

func (c *cluster) checkFullISR(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	return brokerproc.CheckFullISR(ctx, c.admin)
}
