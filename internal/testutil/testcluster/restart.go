package testcluster

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"

	"minikafka/internal/testutil/testport"
)

// singleNode is the state with which a broker that is not part of a Cluster stops and starts again.
type singleNode struct {
	start     func() (*Broker, error)
	isStopped bool

	mu sync.Mutex
	// bound holds the addresses that the first start has got for port 0, in the order of their requests.
	// Each later start requests them in the same order, and has received the first next of them.
	bound []string
	next  int
}

// listen implements broker.Options.Listen, so that a restarted broker has the same ports.
func (n *singleNode) listen(network, address string) (net.Listener, error) {
	if !strings.HasSuffix(address, ":0") {
		return net.Listen(network, address)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.next < len(n.bound) {
		n.next++
		return testport.Listen(network, n.bound[n.next-1])
	}
	l, err := net.Listen(network, address)
	if err == nil {
		n.bound = append(n.bound, l.Addr().String())
		n.next++
	}
	return l, err
}

// IsSingle reports whether b was started alone, so that StopNode, KillNode and TryStartNode apply.
func (b *Broker) IsSingle() bool { return b.single != nil }

// StopNode implements brokertest.Broker.StopNode.
func (b *Broker) StopNode() error {
	b.single.isStopped = true
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	return b.Stop(ctx)
}

// KillNode implements brokertest.Broker.KillNode.
func (b *Broker) KillNode() error {
	b.single.isStopped = true
	return b.Kill()
}

// TryStartNode implements brokertest.Broker.StartNode. It replaces b.Broker.
func (b *Broker) TryStartNode() error {
	if !b.single.isStopped {
		return errors.New("the broker is running")
	}
	b.single.mu.Lock()
	b.single.next = 0
	b.single.mu.Unlock()
	started, err := b.single.start()
	if err != nil {
		return err
	}
	b.Broker = started.Broker
	b.single.isStopped = false
	return nil
}

// startIfStopped implements broker.TestKit.StartStoppedNodes.
func (b *Broker) startIfStopped(context.Context) error {
	if !b.single.isStopped {
		return nil
	}
	return b.TryStartNode()
}
