package brokerproc

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Implementation identifies the server that a node runs.
type Implementation string

// The server implementations.
const (
	MiniKafka   Implementation = "minikafka"
	ApacheKafka Implementation = "Apache Kafka"
)

// Roles is a node's process.roles.
type Roles int

// The roles of a node.
const (
	Combined Roles = iota
	BrokerOnly
	ControllerOnly
)

// Quorum selects how nodes find the controllers.
type Quorum int

const (
	// StaticQuorum lists the initial controllers in controller.quorum.voters.
	StaticQuorum Quorum = iota
	// DynamicQuorum lists their addresses in controller.quorum.bootstrap.servers (KIP-853).
	DynamicQuorum
)

// DefaultClusterID is the ID of a cluster whose first controller is Apache Kafka.
const DefaultClusterID = "AAAAAAAAQACEAAAAAAAAAA"

// NodeSpec describes one node. The zero value is a combined Mini Kafka node on free loopback ports.
type NodeSpec struct {
	// ID is the node.id. Zero means one more than the highest ID in the cluster.
	ID             int32
	Roles          Roles
	Implementation Implementation
	Process
	// Addr and ControllerAddr are the host:port of the listeners named PLAINTEXT and CONTROLLER. To
	// secure them, override listener.security.protocol.map.
	Addr           string
	ControllerAddr string
	// Listeners holds additional broker listeners.
	Listeners []Listener
	Rack      string
	// LogDirs is the value of log.dirs. It defaults to "data" in the node's directory.
	LogDirs []string
	// Properties holds "key=value" configs. They override all other configs.
	Properties []string
}

// Listener is an additional broker listener.
type Listener struct {
	Name     string
	Protocol string // Security protocol.
	Addr     string // Bind address, as host:port.
	// Advertised is the advertised host:port. It defaults to Addr.
	Advertised string
}

// allocateNode fills in the defaults of spec, creates the node's directory and appends it to Nodes.
func (c *Cluster) allocateNode(spec NodeSpec) *Broker {
	c.t.Helper()
	if spec.ID == 0 {
		spec.ID = 1
		for _, b := range c.Nodes {
			spec.ID = max(spec.ID, b.ID+1)
		}
	}
	if c.Node(spec.ID) != nil {
		c.t.Fatalf("node %d already exists; remove it before reusing its ID", spec.ID)
	}
	if spec.Addr == "" && spec.Roles != ControllerOnly {
		spec.Addr = MustFreeAddr(c.t)
	}
	if spec.ControllerAddr == "" && spec.Roles != BrokerOnly {
		spec.ControllerAddr = MustFreeAddr(c.t)
	}
	// The random suffix gives a node that reuses an ID an empty directory.
	dir, err := os.MkdirTemp(c.Dir, fmt.Sprintf("node%d-", spec.ID))
	c.must(err)
	if len(spec.LogDirs) == 0 {
		spec.LogDirs = []string{filepath.Join(dir, "data")}
	}
	b := &Broker{
		ID:             spec.ID,
		Implementation: cmp.Or(spec.Implementation, MiniKafka),
		Process:        spec.Process,
		Addr:           spec.Addr,
		ControllerAddr: spec.ControllerAddr,
		Dir:            dir,
		Timeout:        c.NodeTimeout,
		TLS:            c.TLS,
		cluster:        c,
		spec:           spec,
	}
	if spec.Roles == ControllerOnly {
		b.Addr = spec.ControllerAddr
	}
	c.Nodes = append(c.Nodes, b)
	c.t.Cleanup(func() { c.cleanUpNode(b) })
	return b
}

// DropBrokerRole reconfigures a stopped combined node as a dedicated controller, with the cluster's
// current Quorum and Properties.
func (c *Cluster) DropBrokerRole(b *Broker) {
	c.t.Helper()
	b.spec.Roles = ControllerOnly
	b.Addr = b.ControllerAddr
	c.must(os.Remove(b.PropertiesPath()))
	c.must(b.Configure(c.nodeProperties(b)...))
}

// nodeProperties returns the lines of a node's server.properties. Both implementations use the last
// occurrence of a key.
func (c *Cluster) nodeProperties(b *Broker) []string {
	roles := map[Roles]string{Combined: "broker,controller", BrokerOnly: "broker", ControllerOnly: "controller"}
	lines := []string{
		fmt.Sprint("node.id=", b.ID),
		"process.roles=" + roles[b.spec.Roles],
		"log.dirs=" + strings.Join(b.spec.LogDirs, ","),
		"group.initial.rebalance.delay.ms=0",
		c.quorumProperty(),
	}
	if b.spec.Rack != "" {
		lines = append(lines, "broker.rack="+b.spec.Rack)
	}
	if b.spec.Roles != BrokerOnly && !slices.Contains(c.voters, b) {
		lines = append(lines, "controller.quorum.auto.join.enable=true")
	}
	isKafka := func(node *Broker) bool { return node.Implementation == ApacheKafka }
	hasKafka := isKafka(b) || slices.ContainsFunc(c.voters, isKafka)
	if hasKafka && len(c.Nodes) > 1 {
		// A broker of either implementation exits if the controllers' JVMs do not start within this time.
		lines = append(lines, "initial.broker.registration.timeout.ms=300000")
	}
	return slices.Concat(lines, b.spec.listenerProperties(), c.replicationProperties(), c.Properties, b.spec.Properties)
}

func (c *Cluster) quorumProperty() string {
	var voters, addrs []string
	for _, b := range c.voters {
		voters = append(voters, fmt.Sprintf("%d@%s", b.ID, b.ControllerAddr))
		addrs = append(addrs, b.ControllerAddr)
	}
	if c.Quorum == DynamicQuorum {
		return "controller.quorum.bootstrap.servers=" + strings.Join(addrs, ",")
	}
	return "controller.quorum.voters=" + strings.Join(voters, ",")
}

func (s NodeSpec) listenerProperties() []string {
	protocols := []string{"PLAINTEXT:PLAINTEXT", "CONTROLLER:PLAINTEXT"}
	var bound, advertised []string
	if s.Roles != ControllerOnly {
		bound = append(bound, "PLAINTEXT://"+s.Addr)
		advertised = append(advertised, "PLAINTEXT://"+s.Addr)
		for _, l := range s.Listeners {
			protocols = append(protocols, l.Name+":"+l.Protocol)
			bound = append(bound, l.Name+"://"+l.Addr)
			advertised = append(advertised, l.Name+"://"+cmp.Or(l.Advertised, l.Addr))
		}
	}
	if s.Roles != BrokerOnly {
		bound = append(bound, "CONTROLLER://"+s.ControllerAddr)
	}
	if s.Roles == ControllerOnly {
		advertised = bound
	}
	return []string{
		"controller.listener.names=CONTROLLER",
		"listener.security.protocol.map=" + strings.Join(protocols, ","),
		"listeners=" + strings.Join(bound, ","),
		"advertised.listeners=" + strings.Join(advertised, ","),
	}
}

// replicationProperties gives the coordinators' topics as many replicas as there are initial
// brokers, up to the default of three.
func (c *Cluster) replicationProperties() []string {
	brokers := 0
	for _, spec := range c.InitialNodes {
		if spec.Roles != ControllerOnly {
			brokers++
		}
	}
	replicas := min(cmp.Or(brokers, 3), 3)
	minISR := max(replicas-1, 1)
	return []string{
		fmt.Sprint("offsets.topic.replication.factor=", replicas),
		fmt.Sprint("transaction.state.log.replication.factor=", replicas),
		fmt.Sprint("transaction.state.log.min.isr=", minISR),
		fmt.Sprint("share.coordinator.state.topic.replication.factor=", replicas),
		fmt.Sprint("share.coordinator.state.topic.min.isr=", minISR),
	}
}

// Format formats the storage of a cluster's node with Apache Kafka's kafka-storage. Run does so for
// an Apache Kafka node that has no meta.properties.
func (b *Broker) Format() error {
	if err := FetchKafka(); err != nil {
		return err
	}
	id, err := b.cluster.ClusterID()
	if err != nil {
		return err
	}
	args := append([]string{"format", "-t", id, "-c", b.PropertiesPath()}, b.cluster.formatFlags(b)...)
	args = append(args, b.cluster.FormatFlags...)
	if out, err := KafkaJava(b.kafkaJars(), "256m", "kafka.tools.StorageTool", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("kafka-storage format: %w\n%s", err, out)
	}
	return nil
}

// formatFlags returns the kafka-storage flags that define a node's initial voter set.
func (c *Cluster) formatFlags(b *Broker) []string {
	switch {
	case c.Quorum == StaticQuorum || b.spec.Roles == BrokerOnly:
		return nil
	case !slices.Contains(c.voters, b):
		return []string{"--no-initial-controllers"}
	case len(c.voters) == 1:
		return []string{"--standalone"}
	}
	var voters []string
	for i, voter := range c.voters {
		directoryID := [16]byte{0: 1, 15: byte(i + 1)}
		voters = append(voters, fmt.Sprintf("%d@%s:%s",
			voter.ID, voter.ControllerAddr, base64.RawURLEncoding.EncodeToString(directoryID[:])))
	}
	return []string{"--initial-controllers", strings.Join(voters, ",")}
}

func (b *Broker) metaPropertiesPath() string {
	return filepath.Join(b.spec.LogDirs[0], "meta.properties")
}

var clusterIDLine = regexp.MustCompile(`(?m)^cluster\.id=(\S+)\n`)

// ClusterID returns ClusterSpec.ID if it is set. Otherwise it waits until the first controller, which
// may be starting concurrently, has stored the ID that Mini Kafka generates.
func (c *Cluster) ClusterID() (string, error) {
	if c.ID != "" {
		return c.ID, nil
	}
	path := c.voters[0].metaPropertiesPath()
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		text, _ := os.ReadFile(path) // The file does not exist until the controller has started.
		if match := clusterIDLine.FindSubmatch(text); match != nil {
			return string(match[1]), nil
		}
	}
	return "", fmt.Errorf("no cluster ID in %s; start the controllers or set ClusterSpec.ID", path)
}
