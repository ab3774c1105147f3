package locks

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"minikafka/compat-tests/harness/brokerproc"
)

// host is a broker or contender. Traffic flows only between hosts on the same side of the network.
type host struct {
	pid  atomic.Int64
	side atomic.Int64 // 0 is the side of the test process
}

// network proxies all Kafka connections. It identifies a connection's source by its process, so that
// it can partition brokers and contenders without root privileges.
type network struct {
	t     *testing.T
	mu    sync.Mutex
	hosts []*host
	sides atomic.Int64
}

func (n *network) addHost() *host {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.hosts = append(n.hosts, new(host))
	return n.hosts[len(n.hosts)-1]
}

// isolate moves the hosts to a new side until heal is called.
func (n *network) isolate(hosts ...*host) (heal func()) {
	side := n.sides.Add(1)
	for _, h := range hosts {
		h.side.Store(side)
	}
	return func() {
		for _, h := range hosts {
			h.side.CompareAndSwap(side, 0)
		}
	}
}

// findSource returns the host that opened conn, or a new host on side 0 for any other process.
func (n *network) findSource(conn net.Conn) *host {
	// Java connects to IPv4 addresses with IPv6 sockets.
	var line string
	for path, loopback := range map[string]string{
		"/proc/net/tcp":  "0100007F",
		"/proc/net/tcp6": "0000000000000000FFFF00000100007F",
	} {
		table, _ := os.ReadFile(path)
		ends := fmt.Sprintf(":%04X %s:%04X ", conn.RemoteAddr().(*net.TCPAddr).Port, loopback,
			conn.LocalAddr().(*net.TCPAddr).Port)
		if _, rest, found := strings.Cut(string(table), ends); found {
			line, _, _ = strings.Cut(rest, "\n")
		}
	}
	const inodeField = 6
	if fields := strings.Fields(line); len(fields) > inodeField {
		n.mu.Lock()
		hosts := n.hosts
		n.mu.Unlock()
		for i := range hosts {
			h := hosts[len(hosts)-1-i] // Contenders have fewer descriptors than brokers.
			descriptors, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", h.pid.Load()))
			for _, path := range descriptors {
				if target, _ := os.Readlink(path); target == "socket:["+fields[inodeField]+"]" {
					return h
				}
			}
		}
	}
	return new(host)
}

// proxy forwards connections from addr to a new address of the host, which it returns.
func (n *network) proxy(addr string, to *host) string {
	backend, err := brokerproc.FreeAddr()
	require.NoError(n.t, err)
	listener, err := net.Listen("tcp", addr)
	require.NoError(n.t, err)
	n.t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go func() {
				server, err := net.Dial("tcp", backend)
				if err != nil {
					_ = client.Close()
					return
				}
				// The lookup is slow, so it is deferred until a partition exists.
				from := sync.OnceValue(func() *host { return n.findSource(client) })
				connected := func() bool { return !n.isPartitioned() || from().side.Load() == to.side.Load() }
				go n.forward(client, server, connected)
				n.forward(server, client, connected)
			}()
		}
	}()
	return backend
}

func (n *network) isPartitioned() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, h := range n.hosts {
		if h.side.Load() != 0 {
			return true
		}
	}
	return false
}

// forward copies data and the close of a connection. Like TCP, it delivers both when a partition heals.
func (n *network) forward(dst, src net.Conn, connected func() bool) {
	defer func() { _ = dst.Close() }()
	buf := make([]byte, 16<<10)
	for {
		size, readErr := src.Read(buf)
		for !connected() && n.t.Context().Err() == nil {
			time.Sleep(20 * time.Millisecond)
		}
		if _, err := dst.Write(buf[:size]); err != nil || readErr != nil {
			return
		}
	}
}

// cluster is three combined broker and controller nodes behind a network.
type cluster struct {
	*network
	brokers     []*brokerproc.Broker
	brokerHosts []*host
	addrs       []string
}

func startCluster(t *testing.T) *cluster {
	c := &cluster{network: &network{t: t}}
	impl := brokerproc.MiniKafka
	if onKafka {
		impl = brokerproc.ApacheKafka
	}
	spec := brokerproc.CombinedNodes(impl, 3,
		"group.min.session.timeout.ms=1000", "offsets.topic.num.partitions=1", "min.insync.replicas=2",
		"broker.session.timeout.ms=4000", "broker.heartbeat.interval.ms=500", "replica.lag.time.max.ms=5000")
	for i := range spec.InitialNodes {
		h := c.addHost()
		c.brokerHosts = append(c.brokerHosts, h)
		node := &spec.InitialNodes[i]
		node.Addr = brokerproc.MustFreeAddr(t)
		node.ControllerAddr = brokerproc.MustFreeAddr(t)
		node.Properties = []string{
			"advertised.listeners=PLAINTEXT://" + node.Addr + ",CONTROLLER://" + node.ControllerAddr,
			"listeners=PLAINTEXT://" + c.proxy(node.Addr, h) + ",CONTROLLER://" + c.proxy(node.ControllerAddr, h),
		}
	}
	started := brokerproc.StartCluster(t, spec)
	c.brokers = started.Nodes
	c.addrs = started.Seeds
	for i, b := range c.brokers {
		c.brokerHosts[i].pid.Store(int64(b.Pid()))
	}
	return c
}
