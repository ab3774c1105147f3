package brokerproc

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Cluster is a set of node processes that share a metadata quorum. Test cleanup kills the nodes. If
// the test failed, it also logs the end of their output and keeps their directories.
//
// Methods that return no error fail the test, so they must be called from the test's goroutine.
type Cluster struct {
	// ClusterSpec may be modified. A change applies to the nodes, clients and commands that are
	// created afterwards.
	ClusterSpec
	// Nodes holds the nodes in the order of their creation, including stopped nodes.
	Nodes []*Broker
	// Seeds holds the bootstrap addresses of clients and commands. It defaults to the addresses of
	// the initial brokers.
	Seeds []string

	t      testing.TB
	voters []*Broker // The initial controllers.
}

// ClusterSpec describes a cluster. Only InitialNodes is required.
type ClusterSpec struct {
	// InitialNodes must include at least one controller. Its controllers form the initial voter set.
	InitialNodes []NodeSpec
	Quorum       Quorum
	// Properties holds "key=value" configs of all nodes. They override the generated configs.
	Properties []string
	// ID is the cluster ID with which storage is formatted. It defaults to a constant if the first
	// controller is Apache Kafka, and otherwise to the ID that Mini Kafka generates.
	ID string
	// FormatFlags holds additional flags of kafka-storage, such as --feature.
	FormatFlags []string
	// Dir is the parent of the nodes' directories. It defaults to a temporary directory.
	Dir string
	// TLS is the client configuration for the nodes' listeners, or nil for plaintext.
	TLS *tls.Config
	// ClientOptions are passed to every client, before the options of the call.
	ClientOptions []kgo.Opt
	// CLIWrapper prefixes, and CLIFlags follow, the command line of every CLI command.
	CLIWrapper []string
	CLIFlags   []string
	// NodeTimeout is the Broker.Timeout of the nodes.
	NodeTimeout time.Duration
	// AwaitTimeout limits each call of Await. Zero means 2 minutes.
	AwaitTimeout time.Duration
}

// CombinedNodes describes n nodes that are both brokers and controllers of a static quorum.
func CombinedNodes(impl Implementation, n int, properties ...string) ClusterSpec {
	return ClusterSpec{InitialNodes: slices.Repeat([]NodeSpec{{Implementation: impl}}, n), Properties: properties}
}

// SingleController describes n brokers, the first of which is also the only controller of a dynamic
// quorum.
func SingleController(impl Implementation, n int, properties ...string) ClusterSpec {
	spec := CombinedNodes(impl, n, properties...)
	spec.Quorum = DynamicQuorum
	for i := 1; i < n; i++ {
		spec.InitialNodes[i].Roles = BrokerOnly
	}
	return spec
}

// StartCluster starts the initial nodes and waits until all brokers are unfenced.
func StartCluster(t testing.TB, spec ClusterSpec) *Cluster {
	t.Helper()
	c := NewCluster(t, spec)
	c.must(c.Run())
	c.AwaitUnfenced(c.Nodes...)
	return c
}

// NewCluster configures the initial nodes without starting them.
func NewCluster(t testing.TB, spec ClusterSpec) *Cluster {
	t.Helper()
	c := &Cluster{ClusterSpec: spec, t: t}
	if c.Dir == "" {
		c.Dir = tempDirKeptOnFailure(t)
	}
	// Every node's configuration lists all voters, so all addresses are allocated first.
	for _, node := range spec.InitialNodes {
		b := c.allocateNode(node)
		if b.spec.Roles != BrokerOnly {
			c.voters = append(c.voters, b)
		}
		if b.spec.Roles != ControllerOnly {
			c.Seeds = append(c.Seeds, b.Addr)
		}
	}
	if len(c.voters) == 0 {
		t.Fatal("ClusterSpec.InitialNodes has no controller")
	}
	if c.ID == "" && c.voters[0].Implementation == ApacheKafka {
		c.ID = DefaultClusterID
	}
	for _, b := range c.Nodes {
		c.must(b.Configure(c.nodeProperties(b)...))
	}
	return c
}

// ClusterOf returns a Cluster for the clients and commands of a running single-node broker. Such a
// broker has no controller listener, so no node can be added.
func ClusterOf(t testing.TB, b *Broker) *Cluster {
	return &Cluster{Nodes: []*Broker{b}, Seeds: []string{b.Addr}, t: t}
}

// Create configures another node without starting it. A controller joins the quorum automatically.
func (c *Cluster) Create(spec NodeSpec) *Broker {
	c.t.Helper()
	b := c.allocateNode(spec)
	c.must(b.Configure(c.nodeProperties(b)...))
	return b
}

// Add creates nodes, starts them concurrently and waits until the brokers among them are unfenced.
func (c *Cluster) Add(specs ...NodeSpec) []*Broker {
	c.t.Helper()
	var nodes []*Broker
	for _, spec := range specs {
		nodes = append(nodes, c.Create(spec))
	}
	c.must(ForEachConcurrently(nodes, (*Broker).Run))
	c.AwaitUnfenced(nodes...)
	return nodes
}

// Remove stops a node and removes it from Nodes, so that its ID can be reused. The node stays
// registered with the controller.
func (c *Cluster) Remove(b *Broker) {
	c.t.Helper()
	c.must(b.Stop())
	c.Nodes = slices.DeleteFunc(slices.Clone(c.Nodes), func(other *Broker) bool { return other == b })
}

// Node returns the node with the given ID, or nil if there is none.
func (c *Cluster) Node(id int32) *Broker {
	for _, b := range c.Nodes {
		if b.ID == id {
			return b
		}
	}
	return nil
}

// Addr returns Seeds as a comma-separated list.
func (c *Cluster) Addr() string { return strings.Join(c.Seeds, ",") }

// Run concurrently starts all nodes that are not running, and waits until they respond.
func (c *Cluster) Run() error {
	return ForEachConcurrently(slices.DeleteFunc(slices.Clone(c.Nodes), (*Broker).Running), (*Broker).Run)
}

// Kill sends SIGKILL to all nodes and waits for them to exit.
func (c *Cluster) Kill() error { return ForEachConcurrently(c.Nodes, (*Broker).Kill) }

// CutPower is like Broker.CutPower for all nodes at once. No node executes when the first disk fails.
func (c *Cluster) CutPower(disks interface{ CutPower() error }) error {
	var err error
	for _, b := range c.Nodes {
		err = errors.Join(err, b.Signal(syscall.SIGKILL))
	}
	return errors.Join(err, disks.CutPower(), c.Kill())
}

// Stop sends SIGTERM to all nodes and waits for them to exit.
func (c *Cluster) Stop() error { return ForEachConcurrently(c.Nodes, (*Broker).Stop) }

// Running reports whether all nodes are running.
func (c *Cluster) Running() bool {
	return !slices.ContainsFunc(c.Nodes, func(b *Broker) bool { return !b.Running() })
}

// Client returns a new client of the cluster. Test cleanup closes it.
func (c *Cluster) Client(opts ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	defaults := []kgo.Opt{kgo.SeedBrokers(c.Seeds...), kgo.MetadataMinAge(50 * time.Millisecond)}
	if c.TLS != nil {
		defaults = append(defaults, kgo.DialTLSConfig(c.TLS))
	}
	client, err := kgo.NewClient(slices.Concat(defaults, c.ClientOptions, opts)...)
	c.must(err)
	c.t.Cleanup(client.Close)
	return client
}

// CLI returns a minikafka command that connects to the cluster. It is killed when the test ends.
func (c *Cluster) CLI(args ...string) *exec.Cmd {
	c.t.Helper()
	binary, err := Binary()
	c.must(err)
	args = slices.Concat(c.CLIWrapper, []string{binary}, args, []string{"--bootstrap-server", c.Addr()}, c.CLIFlags)
	return exec.CommandContext(c.t.Context(), args[0], args[1:]...)
}

// RunCLI runs CLI(args...) and returns its combined output and exit status.
func (c *Cluster) RunCLI(args ...string) (output string, status int) {
	c.t.Helper()
	cmd := c.CLI(args...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		c.must(err)
	}
	return string(out), cmd.ProcessState.ExitCode()
}

// Await calls the package's Await with the cluster's AwaitTimeout.
func (c *Cluster) Await(description string, check func(context.Context) error) {
	c.t.Helper()
	Await(c.t, cmp.Or(c.AwaitTimeout, 2*time.Minute), description, check)
}

// AwaitUnfenced waits until each broker among nodes lists all of them in its Metadata response. Brokers
// apply the metadata log independently, so one broker's response says nothing about the others.
func (c *Cluster) AwaitUnfenced(nodes ...*Broker) {
	c.t.Helper()
	brokers := slices.DeleteFunc(slices.Clone(nodes), func(b *Broker) bool { return b.spec.Roles == ControllerOnly })
	for _, asked := range brokers {
		client := c.Client(kgo.SeedBrokers(asked.Addr))
		c.Await("unfenced brokers", func(ctx context.Context) error {
			request := kmsg.NewPtrMetadataRequest()
			request.Topics = []kmsg.MetadataRequestTopic{} // Nil would select all topics.
			response, err := request.RequestWith(ctx, client.SeedBrokers()[0])
			if err != nil {
				return err
			}
			for _, b := range brokers {
				hasID := func(listed kmsg.MetadataResponseBroker) bool { return listed.NodeID == b.ID }
				if !slices.ContainsFunc(response.Brokers, hasID) {
					return fmt.Errorf("broker %d does not list broker %d", asked.ID, b.ID)
				}
			}
			return nil
		})
		client.Close()
	}
}

func (c *Cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// Await calls check on the calling goroutine every 100 ms until it returns nil. After timeout, it
// fails the test with the last error. The context of each call expires after 30 seconds, so that a
// request to an unresponsive node is retried.
func Await(t testing.TB, timeout time.Duration, description string, check func(context.Context) error) {
	t.Helper()
	for deadline := time.Now().Add(timeout); ; time.Sleep(100 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		err := check(ctx)
		cancel()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("timed out after %v waiting for %s: %v", timeout, description, err)
		}
	}
}

// CheckFullISR returns an error unless every partition, including those of internal topics, has a
// leader and all of its replicas in the ISR.
func CheckFullISR(ctx context.Context, admin *kadm.Client) error {
	topics, err := admin.ListTopicsWithInternal(ctx)
	if err != nil {
		return err
	}
	for name, topic := range topics {
		if topic.Err != nil {
			return fmt.Errorf("%s: %w", name, topic.Err)
		}
		for _, p := range topic.Partitions {
			if p.Err != nil {
				return fmt.Errorf("%s-%d: %w", name, p.Partition, p.Err)
			}
			if p.Leader < 0 || len(p.ISR) != len(p.Replicas) {
				return fmt.Errorf("%s-%d has replicas %v, ISR %v and leader %d",
					name, p.Partition, p.Replicas, p.ISR, p.Leader)
			}
		}
	}
	return nil
}

// ForEachConcurrently calls fn on all nodes concurrently and returns the joined errors.
func ForEachConcurrently[Node any](nodes []Node, fn func(Node) error) error {
	errs := make([]error, len(nodes))
	var running sync.WaitGroup
	for i, node := range nodes {
		running.Go(func() { errs[i] = fn(node) })
	}
	running.Wait()
	return errors.Join(errs...)
}

// tempDirKeptOnFailure returns a temporary directory that is removed only if the test passes, so
// that divergent replica logs can be inspected.
func tempDirKeptOnFailure(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "cluster")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("node data and logs retained in %s", dir)
		} else if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}

var warningLine = regexp.MustCompile(`.*(WARN|ERROR|panic).*\n`)

// cleanUpNode kills b and, if the test failed, logs its last warnings and the end of its output.
func (c *Cluster) cleanUpNode(b *Broker) {
	_ = b.Kill()
	if err := b.checkInvariants(); err != nil {
		c.t.Error(err)
	}
	if c.t.Failed() {
		log := b.Log()
		c.t.Logf("%s (%s), last warnings:\n%s\nlog tail:\n%s", filepath.Base(b.Dir), b.Implementation,
			tail(strings.Join(warningLine.FindAllString(log, -1), ""), 2000), tail(log, 2000))
	}
}
