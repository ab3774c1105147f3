package testcluster

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// network injects partitions into the connections between nodes. Client connections are not
// affected.
type network struct {
	mu          sync.Mutex
	owners      map[string]int // node ID by listener host:port
	partitioned map[[2]int]bool
	blocked     map[blockRule]bool
	conns       map[*conn]struct{}
	changed     chan struct{} // closed and replaced when a link or deadline changes
}

func newNetwork() *network {
	return &network{
		owners:      map[string]int{},
		partitioned: map[[2]int]bool{},
		blocked:     map[blockRule]bool{},
		conns:       map[*conn]struct{}{},
		changed:     make(chan struct{}),
	}
}

// notifyLocked wakes all blocked connections. The caller must hold mu.
func (n *network) notifyLocked() {
	close(n.changed)
	n.changed = make(chan struct{})
}

// registerAddress records that node id listens on address.
func (n *network) registerAddress(address string, id int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.owners[address] = id
}

func linkKey(a, b int) [2]int { return [2]int{min(a, b), max(a, b)} }

// setPartitioned blocks or unblocks the link between two nodes.
func (n *network) setPartitioned(a, b int, partitioned bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.partitioned[linkKey(a, b)] = partitioned
	n.applyChangeLocked()
}

// blockRule selects connections by one of its fields.
type blockRule struct {
	from    int    // The node that opens them.
	address string // The listener that accepts them.
}

// block drops the traffic of the connections that match rule.
func (n *network) block(rule blockRule) (unblock func()) {
	set := func(blocked bool) {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.blocked[rule] = blocked
		n.applyChangeLocked()
	}
	set(true)
	return func() { set(false) }
}

// applyChangeLocked wakes blocked connections and delivers postponed closes. The caller must hold mu.
func (n *network) applyChangeLocked() {
	n.notifyLocked()
	for c := range n.conns {
		if c.closed && !c.isCutLocked() {
			c.closeLocked()
		}
	}
}

func (n *network) heal() {
	n.mu.Lock()
	links := make([][2]int, 0, len(n.partitioned))
	for l := range n.partitioned {
		links = append(links, l)
	}
	n.mu.Unlock()
	for _, l := range links {
		n.setPartitioned(l[0], l[1], false)
	}
}

// closeNodeConns closes all outgoing connections of a node, as a process exit would.
func (n *network) closeNodeConns(id int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		if c.from == id {
			c.closed = true
			c.closeLocked()
		}
	}
	n.notifyLocked()
}

// dialer returns the dial function for a node. Dials fail once alive returns false.
func (n *network) dialer(from int, alive func() bool) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		// The exit detector of a killed node would retry ECONNRESET every millisecond.
		if !alive() {
			return nil, syscall.ENETDOWN
		}
		n.mu.Lock()
		c := &conn{network: n, from: from, address: address, link: linkKey(from, n.owners[address])}
		n.mu.Unlock()
		if err := c.awaitLink(func() time.Time { return time.Time{} }, ctx.Done()); err != nil {
			return nil, errors.Join(ctx.Err(), err)
		}
		var err error
		if c.Conn, err = (&net.Dialer{}).DialContext(ctx, network, address); err != nil {
			return nil, err
		}
		n.mu.Lock()
		defer n.mu.Unlock()
		if !alive() {
			_ = c.Conn.Close()
			return nil, syscall.ECONNRESET
		}
		n.conns[c] = struct{}{}
		return c, nil
	}
}

// conn is a connection between two nodes. While their link is partitioned, reads and writes block
// instead of failing, as with TCP. All fields are guarded by network.mu.
type conn struct {
	net.Conn
	network                     *network
	from                        int
	address                     string
	link                        [2]int
	closed                      bool // closed locally; the peer sees it once the link is healed
	readDeadline, writeDeadline time.Time
}

// isCutLocked reports whether the connection's traffic is dropped. The caller must hold network.mu.
func (c *conn) isCutLocked() bool {
	n := c.network
	isBlocked := n.blocked[blockRule{address: c.address}] || n.blocked[blockRule{from: c.from}]
	return n.partitioned[c.link] || isBlocked && c.link[0] != c.link[1]
}

// closeLocked closes the underlying connection. The caller must hold network.mu.
func (c *conn) closeLocked() {
	_ = c.Conn.Close()
	delete(c.network.conns, c)
}

// awaitLink blocks while the link is partitioned, until the deadline passes or cancel is closed.
func (c *conn) awaitLink(deadline func() time.Time, cancel <-chan struct{}) error {
	n := c.network
	for {
		n.mu.Lock()
		partitioned := c.isCutLocked()
		closed := c.closed
		changed := n.changed
		until := deadline()
		n.mu.Unlock()
		switch {
		case closed:
			return net.ErrClosed
		case !partitioned:
			return nil
		}
		var expired <-chan time.Time
		if !until.IsZero() {
			expired = time.After(time.Until(until))
		}
		select {
		case <-changed:
		case <-expired:
			return os.ErrDeadlineExceeded
		case <-cancel:
			return os.ErrDeadlineExceeded
		}
	}
}

func (c *conn) Read(p []byte) (int, error) {
	got, err := c.Conn.Read(p)
	if linkErr := c.awaitLink(func() time.Time { return c.readDeadline }, nil); linkErr != nil {
		return 0, linkErr
	}
	return got, err
}

func (c *conn) Write(p []byte) (int, error) {
	if err := c.awaitLink(func() time.Time { return c.writeDeadline }, nil); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}

func (c *conn) SetDeadline(t time.Time) error {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	c.readDeadline, c.writeDeadline = t, t
	if c.isCutLocked() {
		c.network.notifyLocked()
	}
	return c.Conn.SetDeadline(t)
}

func (c *conn) Close() error {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	c.closed = true
	if c.isCutLocked() {
		c.network.notifyLocked()
		return nil
	}
	c.closeLocked()
	return nil
}
