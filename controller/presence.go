package controller

import (
	"context"
	"errors"
	"net"
	"os"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/controller/fsm"
	"minikafka/metadata"
)

// presence sees a broker's process end, long before its session does: the kernel closes its connections, and its port
// refuses. A machine that falls silent does neither; for that there is the session's end.
type presence struct {
	mu    sync.Mutex
	conns map[int32]context.Context //nolint:containedctx // the connection by which a broker says that it lives
}

// Heard notes the connection by which a broker says that it lives; conn ends with it.
func (c *Controller) Heard(conn context.Context, id int32, epoch int64) {
	if b := c.Image().Broker(id); b == nil || b.Epoch != epoch {
		return
	}
	c.watch(conn, id, epoch, true)
}

// watch notes a broker's connection. One that carries heartbeats takes the place of any other.
func (c *Controller) watch(conn context.Context, id int32, epoch int64, heartbeats bool) {
	p := &c.presence
	p.mu.Lock()
	defer p.mu.Unlock()
	if had := p.conns[id]; had == conn || had != nil && !heartbeats {
		return
	}
	if p.conns == nil {
		p.conns = map[int32]context.Context{}
	}
	p.conns[id] = conn
	context.AfterFunc(conn, func() { c.hungUp(conn, id, epoch) })
}

// hungUp looks what became of a broker whose connection ended, unless it has another one already.
func (c *Controller) hungUp(conn context.Context, id int32, epoch int64) {
	p := &c.presence
	p.mu.Lock()
	last := p.conns[id] == conn
	if last {
		delete(p.conns, id)
	}
	p.mu.Unlock()
	b := c.Image().Broker(id)
	if !last || b == nil || b.Epoch != epoch || c.replica.leader.Load().id != c.o.NodeID {
		return
	}
	c.vanished(id, epoch, false) // its next process need not wait until it is known what became of this one
	if !c.gone(b) || c.blind(b) {
		return
	}
	if !b.Fenced {
		c.o.Logger.Warn("a broker's process has ended: others take its partitions", "broker", id, "epoch", epoch)
	}
	c.vanished(id, epoch, true)
}

func (c *Controller) vanished(id int32, epoch int64, ended bool) {
	err := c.submit(context.Background(), &change{divisible: true, done: make(chan error, 1), decide: func(v fsm.View) ([]metadata.Record, error) {
		return c.machine.HandleBrokerDisconnect(v, id, epoch, ended), nil
	}}, 0)
	if err != nil && !errors.Is(err, kerr.NotController) { // another one does it, or this one has ended
		c.o.Logger.Error("fencing a broker", "broker", id, "error", err)
	}
}

// refuseWithin is how long a port is waited for: one that does not answer at all says nothing.
const refuseWithin = 2 * time.Second

// gone says whether nobody listens any more wherever a broker said that it does. Some of these places are for others than
// this node, such as localhost, so that one alone says nothing.
func (c *Controller) gone(b *metadata.Broker) bool { return c.closed(b.Endpoints) }

// blind says that this controller reaches no other broker, either: a firewall refuses, or it does not know their names. Brokers need a way to each
// other, but none leads from Apache Kafka's controllers to them. Only the session's end tells then.
func (c *Controller) blind(gone *metadata.Broker) bool {
	if !c.o.NoBroker {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), refuseWithin)
	defer cancel()
	others := 0
	for b := range c.Image().Brokers() {
		if b.ID == gone.ID || b.Fenced {
			continue
		}
		others++
		for _, e := range b.Endpoints {
			if conn, err := c.o.dial(ctx, hostPort(e)); err == nil {
				_ = conn.Close()
				return false
			}
		}
	}
	return others > 0 && ctx.Err() == nil // who is silent refuses nothing
}

func hostPort(e metadata.Endpoint) string { return net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port))) }

func (c *Controller) closed(endpoints []metadata.Endpoint) bool {
	ctx, cancel := context.WithTimeout(context.Background(), refuseWithin)
	defer cancel()
	for _, e := range endpoints {
		if !c.refuses(ctx, e) {
			return false
		}
	}
	return len(endpoints) > 0
}

// refuses says whether a port is closed, or is about to be. The kernel closes the connections of a process that has ended, and
// then its ports: one that still accepts is asked again when it has hung up. The name of a container goes with it.
func (c *Controller) refuses(ctx context.Context, e metadata.Endpoint) bool {
	for {
		conn, err := c.o.dial(ctx, hostPort(e))
		switch {
		case errors.Is(err, syscall.ECONNRESET): // it accepted, and hung up before the dial had returned
		case err != nil:
			var unknown *net.DNSError
			return errors.Is(err, syscall.ECONNREFUSED) || errors.As(err, &unknown) && unknown.IsNotFound
		case !hangsUp(ctx, conn):
			return false
		}
		select {
		case <-time.After(time.Millisecond): // a broker that has too many connections hangs up, too
		case <-ctx.Done():
			return false
		}
	}
}

// hangsUp says whether the other side ends a new connection before ctx's deadline. It closes the connection.
func hangsUp(ctx context.Context, conn net.Conn) bool {
	end, _ := ctx.Deadline()
	_ = conn.SetReadDeadline(end)
	_, err := conn.Read(make([]byte, 1)) // nobody speaks before he is asked
	_ = conn.Close()
	return err != nil && !errors.Is(err, os.ErrDeadlineExceeded)
}
