package testcluster

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"minikafka/broker"
	"minikafka/config"
	"minikafka/internal/lib/vfs"
	"minikafka/protocol"
)

// Cluster implements brokertest.Cluster.
type Cluster struct {
	Fixtures
	id             string // The cluster ID, or "" if the nodes choose it.
	starter        Starter
	logger         *slog.Logger
	dir            string
	properties     []string
	controller     int            // ID of the only controller, or 0 if there are several
	controllerAddr string         // host:port of the only controller
	voters         map[int]string // controller host:port by node ID; nil with one controller
	// dynamicQuorum is true if node 1 starts as the only voter and the other controllers start as
	// observers.
	dynamicQuorum bool
	nodes         map[int]*process
	ports         map[int]string    // client listener host:port by node ID
	reservations  map[string]func() // release function by reserved host:port
	network       *network
	clock         *Clock
	unreadable    map[int][]fs.FileInfo // See FailReads.
}

// ControllerID is the node ID of the controller started by [Starter.StartWithDedicatedController].
const ControllerID = 100

// StartCluster implements brokertest.StartCluster.
func (s Starter) StartCluster(t testing.TB, n int, properties ...string) *Cluster {
	t.Helper()
	var defaults []string
	for name, value := range config.DevReplication(n) {
		defaults = append(defaults, name+"="+value)
	}
	properties = append(defaults, properties...)
	if n < 3 {
		return s.startWithSingleController(t, 1, n, properties)
	}
	c := s.newCluster(t, 0, properties)
	ids := c.reserveControllerPorts(3)
	for id := 4; id <= n; id++ {
		ids = append(ids, id)
	}
	c.StartNodes(ids...)
	c.awaitBrokers(n)
	return c
}

// StartWithSingleController implements brokertest.StartWithSingleController.
func (s Starter) StartWithSingleController(t testing.TB, n int, properties ...string) *Cluster {
	t.Helper()
	return s.startWithSingleController(t, 1, n, properties)
}

// StartWithDedicatedController implements brokertest.StartWithDedicatedController.
func (s Starter) StartWithDedicatedController(t testing.TB, n int, properties ...string) *Cluster {
	t.Helper()
	return s.startWithSingleController(t, ControllerID, n, properties)
}

// StartStaticQuorum implements brokertest.StartStaticQuorum.
func (s Starter) StartStaticQuorum(t testing.TB, n int, properties ...string) *Cluster {
	t.Helper()
	c := s.newCluster(t, 0, properties)
	c.StartNodes(c.reserveControllerPorts(n)...)
	c.awaitBrokers(n)
	return c
}

// StartDynamicQuorum implements brokertest.StartDynamicQuorum.
func (s Starter) StartDynamicQuorum(t testing.TB, n int, properties ...string) *Cluster {
	t.Helper()
	c := s.newCluster(t, 0, properties)
	c.dynamicQuorum = true
	c.reserveControllerPorts(n)
	c.StartNode(1)
	return c
}

// reserveControllerPorts reserves controller ports for nodes 1 to n and returns the node IDs.
func (c *Cluster) reserveControllerPorts(n int) (ids []int) {
	c.T.Helper()
	c.voters = map[int]string{}
	for id := 1; id <= n; id++ {
		c.ChangeControllerAddress(id)
		ids = append(ids, id)
	}
	return ids
}

// ChangeControllerAddress implements brokertest.Cluster.ChangeControllerAddress.
func (c *Cluster) ChangeControllerAddress(id int) {
	c.T.Helper()
	c.voters[id] = c.reservePort()
}

func (s Starter) newCluster(t testing.TB, controller int, properties []string) *Cluster {
	c := &Cluster{
		starter: s, logger: newTestLogger(t),
		dir: t.TempDir(), properties: properties, controller: controller,
		nodes: map[int]*process{}, ports: map[int]string{}, network: newNetwork(), clock: newClock(),
		unreadable:   map[int][]fs.FileInfo{},
		reservations: map[string]func(){},
	}
	c.Fixtures = s.newFixtures(t)
	c.Kit.StartStoppedNodes = c.startStoppedNodes
	c.addrs = c.Addrs
	if s.IsBrokertest { // Without an ID, the voters first search for an existing cluster until a timeout.
		c.id = base64.RawURLEncoding.EncodeToString(new(protocol.NewUUID())[:])
	}
	t.Cleanup(c.close)
	if controller != 0 {
		c.controllerAddr = c.reservePort()
	}
	return c
}

func (s Starter) startWithSingleController(t testing.TB, controller, n int, properties []string) *Cluster {
	t.Helper()
	c := s.newCluster(t, controller, properties)
	c.StartNode(controller)
	for id := 1; id <= n; id++ {
		if id != controller {
			c.StartNode(id)
		}
	}
	c.awaitBrokers(n)
	return c
}

// awaitBrokers waits until the metadata on each of the brokers 1 to n lists all n brokers.
func (c *Cluster) awaitBrokers(n int) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.T.Context(), brokerDiscoveryTimeout)
	defer cancel()
	for id := 1; id <= n; id++ {
		if err := c.nodes[id].AwaitBrokers(ctx, n); err != nil {
			c.T.Fatalf("brokertest: %v", err)
		}
	}
}

const brokerDiscoveryTimeout = 30 * time.Second

// close stops all running nodes. A single controller stops last, because brokers need it for
// controlled shutdown. If it is already down, the brokers are killed.
func (c *Cluster) close() {
	defer func() {
		for _, release := range c.reservations {
			release()
		}
	}()
	c.HealNetwork()
	if c.starter.IsBrokertest { // The data is discarded, and the test may have left no quorum.
		for _, p := range c.nodes {
			p.disconnected.Store(true) // No node logs the loss of the others.
		}
		for id := range c.nodes {
			c.KillNode(id)
		}
		return
	}
	if c.voters != nil {
		c.StopAll()
		return
	}
	finish := c.StopNode
	if c.nodes[c.controller] == nil {
		finish = c.KillNode
	}
	for id := range c.nodes {
		if id != c.controller {
			finish(id)
		}
	}
	if c.nodes[c.controller] != nil {
		c.StopNode(c.controller)
	}
}

// Node implements brokertest.Cluster.Node.
func (c *Cluster) Node(id int) *Broker { return c.nodes[id].Broker }

// Addrs implements brokertest.Cluster.Addrs.
func (c *Cluster) Addrs() (addrs []string) {
	for _, id := range slices.Sorted(maps.Keys(c.nodes)) {
		if id != ControllerID {
			addrs = append(addrs, c.nodes[id].Addr)
		}
	}
	return addrs
}

// Clock implements brokertest.Cluster.Clock.
func (c *Cluster) Clock() *Clock { return c.clock }

// AddProperties overrides configs, given as name=value, for every later start of a node.
func (c *Cluster) AddProperties(properties ...string) {
	c.properties = slices.Concat(c.properties, properties)
}

// StartNode implements brokertest.Cluster.StartNode.
func (c *Cluster) StartNode(id int) *Broker {
	c.T.Helper()
	c.StartNodes(id)
	return c.nodes[id].Broker
}

// TryStartNode implements brokertest.Cluster.TryStartNode.
func (c *Cluster) TryStartNode(id int) error { return c.TryStartNodes(id)[0] }

// StartNodes implements brokertest.Cluster.StartNodes.
func (c *Cluster) StartNodes(ids ...int) {
	c.T.Helper()
	errs := c.TryStartNodes(ids...)
	for i, id := range ids {
		if errs[i] != nil {
			c.T.Fatalf("brokertest: node %d: %v", id, errs[i])
		}
	}
}

// TryStartNodes starts nodes concurrently and returns the error of each, in the order of ids.
func (c *Cluster) TryStartNodes(ids ...int) []error {
	started := make([]*process, len(ids))
	errs := make([]error, len(ids))
	var wg sync.WaitGroup
	for _, id := range ids {
		c.assignPorts(id)
	}
	for i, id := range ids {
		wg.Go(func() { started[i], errs[i] = c.startProcess(id) })
	}
	wg.Wait()
	for i, id := range ids {
		if errs[i] == nil {
			c.nodes[id] = started[i]
		}
	}
	return errs
}

// startStoppedNodes implements broker.TestKit.StartStoppedNodes. A node can start only if it reaches the others.
func (c *Cluster) startStoppedNodes(context.Context) error {
	c.HealNetwork()
	var stopped []int
	for id := range c.ports {
		if c.nodes[id] == nil {
			stopped = append(stopped, id)
		}
	}
	return errors.Join(c.TryStartNodes(stopped...)...)
}

// assignPorts reserves the node's client port on first use and registers its controller address
// with the network.
func (c *Cluster) assignPorts(id int) {
	if c.ports[id] == "" {
		c.ports[id] = c.reservePort()
	}
	if address := c.voters[id]; address != "" {
		c.network.registerAddress(address, id)
	}
}

func (c *Cluster) startProcess(id int) (*process, error) {
	dir := filepath.Join(c.dir, fmt.Sprint("node", id))
	p := &process{network: c.network, id: id, unreadable: c.unreadable[id], reservations: maps.Clone(c.reservations)}
	properties := make([]string, len(c.properties))
	for i, p := range c.properties {
		if c.starter.IsBrokertest && strings.HasPrefix(p, "listeners=") {
			return nil, errors.New("a cluster sets its own listeners, named PLAINTEXT and CONTROLLER; to secure them, set " +
				"listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:PLAINTEXT and inter.broker.listener.name=PLAINTEXT")
		}
		properties[i] = expandDir(p, dir)
	}
	var onFlushConfig func()
	disk := vfs.OS()
	if c.starter.SkipFsync {
		disk, onFlushConfig = c.starter.newUnsyncedDisk()
	}
	b, err := c.starter.tryStart(c.Fixtures, c.nodeProperties(id, dir), properties, broker.Options{
		Logger:     slog.New(p.muteAfterKill(c.logger.Handler())).With("node", id),
		Clock:      c.clock.offsetClock,
		Version:    c.starter.Versions[id],
		ClusterID:  c.id,
		Standalone: c.dynamicQuorum && id == 1,
		FS:         p.fileSystem(disk),
		Listen:     p.listen,
		IsKillable: true,
		Dial:       c.network.dialer(id, p.connected),

		OnFlushConfig: onFlushConfig,
	})
	if err != nil {
		return nil, err
	}
	p.Broker = b
	p.Dir, p.clock = dir, c.clock
	for _, e := range append(p.Endpoints(), p.ControllerEndpoints()...) {
		c.network.registerAddress(e.Address(), id)
	}
	return p, nil
}

// expandDir replaces {dir} in a name=value property. dir contains the test's name, and so may
// contain commas.
func expandDir(property, dir string) string {
	if name, _, _ := strings.Cut(property, "="); config.IsPathList(strings.TrimSpace(name)) {
		dir = config.EscapePath(dir)
	}
	return strings.ReplaceAll(property, "{dir}", dir)
}

func (c *Cluster) nodeProperties(id int, dir string) map[string]string {
	p := config.DevDefaults(dir)
	delete(p, "advertised.listeners")
	p["node.id"] = fmt.Sprint(id)
	p["process.roles"] = "broker"
	p["listeners"] = "PLAINTEXT://" + c.ports[id]
	p["controller.listener.names"] = "CONTROLLER"
	p["controller.quorum.bootstrap.servers"] = c.controllerAddr
	p["offsets.topic.replication.factor"] = "3"
	p["transaction.state.log.replication.factor"] = "3"
	if c.voters != nil {
		var voters []string
		for voter, address := range c.voters {
			voters = append(voters, fmt.Sprintf("%d@%s", voter, address))
		}
		if c.dynamicQuorum {
			p["controller.quorum.bootstrap.servers"] = strings.Join(slices.Sorted(maps.Values(c.voters)), ",")
		} else {
			delete(p, "controller.quorum.bootstrap.servers")
			p["controller.quorum.voters"] = strings.Join(voters, ",")
		}
		// Nodes without a controller address are broker-only.
		if address := c.voters[id]; address != "" {
			p["process.roles"], p["listeners"] = "broker,controller", p["listeners"]+",CONTROLLER://"+address
		}
		return p
	}
	switch id {
	case ControllerID:
		p["process.roles"] = "controller"
		p["listeners"] = "CONTROLLER://" + c.controllerAddr
	case c.controller:
		p["process.roles"] = "broker,controller"
		p["listeners"] += ",CONTROLLER://" + c.controllerAddr
	}
	return p
}

// StopNode implements brokertest.Cluster.StopNode.
func (c *Cluster) StopNode(id int) {
	c.T.Helper()
	stopBroker(c.T, c.nodes[id].Broker, fmt.Sprint("node ", id))
	delete(c.nodes, id)
}

// StopAll implements brokertest.Cluster.StopAll.
func (c *Cluster) StopAll() {
	c.T.Helper()
	var wg sync.WaitGroup
	for id, p := range c.nodes {
		wg.Go(func() { stopBroker(c.T, p.Broker, fmt.Sprint("node ", id)) })
	}
	wg.Wait()
	clear(c.nodes)
}

// KillNode implements brokertest.Cluster.KillNode.
func (c *Cluster) KillNode(id int) {
	c.nodes[id].kill()
	delete(c.nodes, id)
}

// StallDisk implements brokertest.Cluster.StallDisk.
func (c *Cluster) StallDisk(id int) (resume func()) {
	stall := &c.nodes[id].stall
	stall.Lock()
	return sync.OnceFunc(stall.Unlock)
}

// FillDisk implements brokertest.Cluster.FillDisk.
func (c *Cluster) FillDisk(id int) (free func()) {
	full := &c.nodes[id].diskFull
	full.Store(true)
	return func() { full.Store(false) }
}

// FailReads makes reads of a file fail with EIO from the node's next start on, until the file is
// written or replaced.
func (c *Cluster) FailReads(id int, file fs.FileInfo) {
	c.unreadable[id] = append(c.unreadable[id], file)
}

// PartitionNetwork implements brokertest.Cluster.PartitionNetwork.
func (c *Cluster) PartitionNetwork(a, b int) { c.network.setPartitioned(a, b, true) }

// BlockBrokerPort drops the traffic of other nodes to a node's broker listener, as a firewall rule
// would. Clients, the controller quorum and the node's own connections are not affected.
func (c *Cluster) BlockBrokerPort(id int) (unblock func()) {
	return c.network.block(blockRule{address: c.ports[id]})
}

// BlockControllerPort is like BlockBrokerPort for the controller listener in a multi-voter quorum.
func (c *Cluster) BlockControllerPort(id int) (unblock func()) {
	return c.network.block(blockRule{address: c.voters[id]})
}

// BlockOutbound drops the traffic of the connections that a node opens to other nodes. The connections
// that they open to it are not affected.
func (c *Cluster) BlockOutbound(id int) (unblock func()) { return c.network.block(blockRule{from: id}) }

// HealNetwork implements brokertest.Cluster.HealNetwork.
func (c *Cluster) HealNetwork() { c.network.heal() }
