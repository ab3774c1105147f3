package brokertest

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"minikafka/broker"
	"minikafka/config"
)

// Cluster is several brokers on the loopback interface, as real as any: they replicate, elect leaders and fail over. A
// test can stop and kill them, part them from each other, and move their time ahead.
type Cluster struct {
	t          testing.TB
	dir        string
	properties []string
	controller int            // the node that is their controller; 0: all are
	quorum     string         // host:port of it
	voters     map[int]string // host:port of each controller, where all nodes are
	grows      bool           // node 1 begins alone, the others follow it until they are made voters
	nodes      map[int]*process
	ports      map[int]string // host:port of each node
	claims     []net.PacketConn
	network    *network
	clock      *Clock
}

// ControllerID is the node that is the controller and no broker, in a cluster that Apart made.
const ControllerID = 100

// Nodes runs a fresh cluster of n brokers, 1 to n, with the given properties ("name=value"), in which {dir} is the directory
// of each node. Node 1 is their controller, too.
func Nodes(t testing.TB, n int, properties ...string) *Cluster {
	t.Helper()
	return nodes(t, 1, n, properties)
}

// Apart is Nodes with a controller in a node of its own, ControllerID.
func Apart(t testing.TB, n int, properties ...string) *Cluster {
	t.Helper()
	return nodes(t, ControllerID, n, properties)
}

// Quorum is Nodes with a controller in every node: the cluster lives as long as more than half of them do.
func Quorum(t testing.TB, n int, properties ...string) *Cluster {
	t.Helper()
	c := newCluster(t, 0, properties)
	c.StartNodes(c.reserve(n)...)
	c.meet(n)
	return c
}

// Growing is a cluster whose node 1 is its only controller at first. Up to n nodes can be started, each with a controller that does not vote
// until it is made a voter.
func Growing(t testing.TB, n int, properties ...string) *Cluster {
	t.Helper()
	c := newCluster(t, 0, properties)
	c.grows = true
	c.reserve(n)
	c.StartNode(1)
	return c
}

// reserve finds ports for the controllers of nodes 1 to n.
func (c *Cluster) reserve(n int) (ids []int) {
	c.t.Helper()
	c.voters = map[int]string{}
	for id := 1; id <= n; id++ {
		c.MoveController(id)
		ids = append(ids, id)
	}
	return ids
}

// MoveController has the controller of a node that is stopped listen elsewhere from then on.
func (c *Cluster) MoveController(id int) {
	c.t.Helper()
	c.voters[id] = c.claim()
}

func newCluster(t testing.TB, controller int, properties []string) *Cluster {
	c := &Cluster{
		t: t, dir: t.TempDir(), properties: properties, controller: controller,
		nodes: map[int]*process{}, ports: map[int]string{}, network: newNetwork(), clock: newClock(),
	}
	t.Cleanup(c.end)
	if controller != 0 {
		c.quorum = c.claim()
	}
	return c
}

func nodes(t testing.TB, controller, n int, properties []string) *Cluster {
	t.Helper()
	c := newCluster(t, controller, properties)
	c.StartNode(controller)
	for id := 1; id <= n; id++ {
		if id != controller {
			c.StartNode(id)
		}
	}
	c.meet(n)
	return c
}

// meet waits until each of the brokers 1 to n knows all.
func (c *Cluster) meet(n int) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), meetTimeout)
	defer cancel()
	for id := 1; id <= n; id++ {
		if err := c.nodes[id].AwaitBrokers(ctx, n); err != nil {
			c.t.Fatalf("brokertest: %v", err)
		}
	}
}

const meetTimeout = 30 * time.Second

// end stops what runs, the controller last: brokers hand over to it. Where there is none, there is nobody to hand over to.
func (c *Cluster) end() {
	defer func() {
		for _, claim := range c.claims {
			_ = claim.Close()
		}
	}()
	c.Heal()
	if c.voters != nil {
		c.StopNodes()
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

// Node is a running node, by its number.
func (c *Cluster) Node(id int) *Broker { return c.nodes[id].Broker }

// Addrs are the addresses of all running brokers.
func (c *Cluster) Addrs() (addrs []string) {
	for id, b := range c.nodes {
		if id != ControllerID {
			addrs = append(addrs, b.Addr)
		}
	}
	return addrs
}

// Clock is the time of all nodes.
func (c *Cluster) Clock() *Clock { return c.clock }

// StartNode starts a node, on the data and the port that it had.
func (c *Cluster) StartNode(id int) *Broker {
	c.t.Helper()
	c.StartNodes(id)
	return c.nodes[id].Broker
}

// TryStartNode is StartNode for one that may not start.
func (c *Cluster) TryStartNode(id int) error {
	c.place(id)
	p, err := c.start(id)
	if err == nil {
		c.nodes[id] = p
	}
	return err
}

// StartNodes starts several at once, and returns when all are there.
func (c *Cluster) StartNodes(ids ...int) {
	c.t.Helper()
	started, errs := make([]*process, len(ids)), make([]error, len(ids))
	var all sync.WaitGroup
	for _, id := range ids {
		c.place(id)
	}
	for i, id := range ids {
		all.Go(func() { started[i], errs[i] = c.start(id) })
	}
	all.Wait()
	for i, id := range ids {
		if errs[i] != nil {
			c.t.Fatalf("brokertest: node %d: %v", id, errs[i])
		}
		c.nodes[id] = started[i]
	}
}

// place gives a node its port, once.
func (c *Cluster) place(id int) {
	if c.ports[id] == "" {
		c.ports[id] = c.claim()
	}
	if address := c.voters[id]; address != "" {
		c.network.own(address, id)
	}
}

func (c *Cluster) start(id int) (*process, error) {
	dir := filepath.Join(c.dir, fmt.Sprint("node", id))
	p := &process{network: c.network, id: id}
	properties := make([]string, len(c.properties))
	for i, p := range c.properties {
		properties[i] = strings.ReplaceAll(p, "{dir}", dir)
	}
	b, err := tryStart(c.t, c.nodeProperties(id, dir), properties, broker.Options{
		Logger: slog.New(p.muted(logger(c.t).Handler())).With("node", id), Clock: c.clock.movable,
		Standalone: c.grows && id == 1, FS: p.disk(), Listen: p.listen, Dial: c.network.dial(id, p.connected),
	})
	if err != nil {
		return nil, err
	}
	p.Broker = b
	p.Dir, p.clock = dir, c.clock
	for _, e := range append(p.Endpoints(), p.ControllerEndpoints()...) {
		c.network.own(e.Address(), id)
	}
	return p, nil
}

func (c *Cluster) nodeProperties(id int, dir string) map[string]string {
	p := config.Dev(dir)
	delete(p, "advertised.listeners")
	p["node.id"], p["process.roles"], p["listeners"] = fmt.Sprint(id), "broker", "PLAINTEXT://"+c.ports[id]
	p["controller.listener.names"], p["controller.quorum.bootstrap.servers"] = "CONTROLLER", c.quorum
	p["offsets.topic.replication.factor"], p["transaction.state.log.replication.factor"] = "3", "3"
	if c.voters != nil {
		var voters []string
		for voter, at := range c.voters {
			voters = append(voters, fmt.Sprintf("%d@%s", voter, at))
		}
		if c.grows {
			p["controller.quorum.bootstrap.servers"] = strings.Join(slices.Sorted(maps.Values(c.voters)), ",")
		} else {
			delete(p, "controller.quorum.bootstrap.servers")
			p["controller.quorum.voters"] = strings.Join(voters, ",")
		}
		if at := c.voters[id]; at != "" { // else a broker beside them
			p["process.roles"], p["listeners"] = "broker,controller", p["listeners"]+",CONTROLLER://"+at
		}
		return p
	}
	switch id {
	case ControllerID:
		p["process.roles"], p["listeners"] = "controller", "CONTROLLER://"+c.quorum
	case c.controller:
		p["process.roles"] = "broker,controller"
		p["listeners"] += ",CONTROLLER://" + c.quorum
	}
	return p
}

// StopNode stops a node as it should be stopped: others lead its partitions before it ends.
func (c *Cluster) StopNode(id int) {
	c.t.Helper()
	stop(c.t, c.nodes[id].Broker, fmt.Sprint("node ", id))
	delete(c.nodes, id)
}

// StopNodes stops all nodes at once, as the end of a compose file does.
func (c *Cluster) StopNodes() {
	c.t.Helper()
	var all sync.WaitGroup
	for id, p := range c.nodes {
		all.Go(func() { stop(c.t, p.Broker, fmt.Sprint("node ", id)) })
	}
	all.Wait()
	clear(c.nodes)
}

// KillNode ends a node as kill -9 does: it says good-bye to nobody, and closes no file.
func (c *Cluster) KillNode(id int) {
	c.nodes[id].kill()
	delete(c.nodes, id)
}

// StallDisk has the disk of a node stand still until resume is called, which has to be before the node ends. The node can still read.
func (c *Cluster) StallDisk(id int) (resume func()) {
	stall := &c.nodes[id].stall
	stall.Lock()
	return sync.OnceFunc(stall.Unlock)
}

// Partition parts two nodes: they hear nothing of each other any more. Their machines run on, so others notice after
// broker.session.timeout.ms alone. Clients reach both.
func (c *Cluster) Partition(a, b int) { c.network.partition(a, b, true) }

// Heal ends all that Partition did.
func (c *Cluster) Heal() { c.network.heal() }
