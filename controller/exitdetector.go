package controller

import (
	"context"
	"errors"
	"net"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/controller/fsm"
	"minikafka/internal/lib/neterr"
	"minikafka/internal/server/metadata"
)

// exitDetector detects a broker's process exit long before its session expires: the kernel closes
// its connections and its ports refuse new ones. A host failure causes neither and is left to the
// session timeout.
type exitDetector struct {
	mu    sync.Mutex
	conns map[int32]context.Context //nolint:containedctx // watched connection, by broker ID
}

// WatchHeartbeatConn registers the connection on which a broker sends heartbeats, to detect the
// broker's exit. conn must be canceled when the connection closes.
func (c *Controller) WatchHeartbeatConn(conn context.Context, id int32, epoch int64) {
	if b := c.Image().Broker(id); b == nil || b.Epoch != epoch {
		return
	}
	c.watchBrokerConn(conn, id, epoch, true /* isHeartbeatConn */)
}

// watchBrokerConn checks for a broker's exit when conn closes. Only one connection per broker is
// watched, and a heartbeat connection replaces the one watched before.
func (c *Controller) watchBrokerConn(conn context.Context, id int32, epoch int64, isHeartbeatConn bool) {
	detector := &c.exitDetector
	detector.mu.Lock()
	defer detector.mu.Unlock()
	previous := detector.conns[id]
	mayReplace := previous == nil || isHeartbeatConn
	if previous == conn || !mayReplace {
		return
	}
	if detector.conns == nil {
		detector.conns = map[int32]context.Context{}
	}
	detector.conns[id] = conn
	context.AfterFunc(conn, func() { c.onBrokerDisconnect(conn, id, epoch) })
}

// onBrokerDisconnect checks whether a broker has exited after its watched connection closed, unless
// it has already reconnected.
func (c *Controller) onBrokerDisconnect(conn context.Context, id int32, epoch int64) {
	detector := &c.exitDetector
	detector.mu.Lock()
	isCurrent := detector.conns[id] == conn
	if isCurrent {
		delete(detector.conns, id)
	}
	detector.mu.Unlock()

	b := c.Image().Broker(id)
	isRegistered := b != nil && b.Epoch == epoch
	if !isCurrent || !isRegistered || c.replica.leader.Load().id != c.opts.NodeID {
		return
	}

	// Mark the session as disconnected first, so that a restarted broker can register without
	// waiting for the port probe.
	c.submitBrokerDisconnect(id, epoch, false /* exited */)

	if !c.brokerExited(b) || c.cannotReachOtherBrokers(b) {
		return
	}
	if !b.Fenced {
		c.opts.Logger.Info("proposing to fence broker: process exited", "broker", id, "brokerEpoch", epoch)
	}
	c.submitBrokerDisconnect(id, epoch, true /* exited */)
}

func (c *Controller) submitBrokerDisconnect(id int32, epoch int64, exited bool) {
	event := newInternalEvent(func(v fsm.View) []metadata.Record {
		return c.stateMachine.HandleBrokerDisconnect(v, id, epoch, exited)
	})
	err := c.submit(context.Background(), event, 0 /* timeout */)
	// NOT_CONTROLLER is not logged, because the next active controller will fence the broker if it
	// has exited.
	if err != nil && !errors.Is(err, kerr.NotController) {
		c.opts.Logger.Error("failed to fence broker", "broker", id, "error", err)
	}
}

// portProbeTimeout limits the check of whether a node's ports are closed. If the check times out,
// the node is assumed to be running.
const portProbeTimeout = 2 * time.Second

// brokerExited reports whether all of a broker's advertised ports are closed. One closed port is
// inconclusive because some endpoints, such as localhost, are not valid from this node.
func (c *Controller) brokerExited(b *metadata.Broker) bool { return c.allPortsClosed(b.Endpoints) }

// cannotReachOtherBrokers reports whether a dedicated controller fails to connect to all other
// brokers too, which suggests a firewall or DNS problem. Kafka deployments need no route from
// controllers to brokers; without one, only the session timeout applies.
func (c *Controller) cannotReachOtherBrokers(suspect *metadata.Broker) bool {
	if !c.opts.NoBroker {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), portProbeTimeout)
	defer cancel()
	others := 0
	for b := range c.Image().Brokers() {
		if b.ID == suspect.ID || b.Fenced {
			continue
		}
		others++
		for _, e := range b.Endpoints {
			if conn, err := c.opts.dial(ctx, hostPort(e)); err == nil {
				_ = conn.Close()
				return false
			}
		}
	}
	// Dials that time out do not show that a firewall rejects this controller's connections.
	return others > 0 && ctx.Err() == nil
}

func hostPort(e metadata.Endpoint) string { return net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port))) }

func (c *Controller) allPortsClosed(endpoints []metadata.Endpoint) bool {
	ctx, cancel := context.WithTimeout(context.Background(), portProbeTimeout)
	defer cancel()
	for _, e := range endpoints {
		if !c.isPortClosed(ctx, e) {
			return false
		}
	}
	return len(endpoints) > 0
}

// isPortClosed reports whether a port is closed or about to close. The kernel closes an exiting
// process's connections before its listeners, so a port that accepts and then disconnects is probed
// again. An unknown host counts as closed because a container's DNS name disappears with it.
func (c *Controller) isPortClosed(ctx context.Context, e metadata.Endpoint) bool {
	for {
		conn, err := c.opts.dial(ctx, hostPort(e))
		if err == nil && !closedByPeer(ctx, conn) {
			return false
		}
		// A reset means that the connection was accepted and closed before the dial returned.
		if err != nil && !neterr.IsReset(err) {
			var dnsErr *net.DNSError
			isUnknownHost := errors.As(err, &dnsErr) && dnsErr.IsNotFound
			return isUnknownHost || neterr.IsRefused(err)
		}

		select {
		case <-time.After(time.Millisecond):
			// A broker at its connection limit also disconnects, so avoid spinning.
		case <-ctx.Done():
			return false
		}
	}
}

// closedByPeer reports whether the remote side closes a new connection before ctx's deadline. It
// closes conn.
func closedByPeer(ctx context.Context, conn net.Conn) bool {
	deadline, _ := ctx.Deadline()
	_ = conn.SetReadDeadline(deadline)
	_, err := conn.Read(make([]byte, 1)) // A Kafka server sends nothing before the first request.
	_ = conn.Close()
	return err != nil && !errors.Is(err, os.ErrDeadlineExceeded)
}
