// Package interbroker sends the requests that brokers exchange for transactions: WriteTxnMarkers from
// a coordinator to partition leaders, and AddPartitionsToTxn from a leader to the coordinator.
// Requests are queued and batched per destination broker; local destinations are called directly.
package interbroker

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/clock"
	"minikafka/metadata"
	"minikafka/protocol"
)

// Options describes the local broker and how it reaches other brokers.
type Options struct {
	NodeID int32
	Config *config.Values
	Clock  clock.Clock
	// Image returns the current metadata image.
	Image func() *metadata.Image
	// Listener is the name of the inter-broker listener.
	Listener string
	// Dial opens an authenticated connection to another broker's inter-broker listener.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// maxSentPartitions bounds the partitions that one request to another broker names.
const maxSentPartitions = 10_000

// nodeTimeout is how long another broker may take for an answer. Its word on each partition comes sooner (handlers.markersTimeout).
const nodeTimeout = 35 * time.Second

var errNodeAway = errors.New("the broker is not there")

// nodeSenders send requests of one kind to other brokers, over one connection to each. What waits for a broker goes out in one
// request when the answer to the last one has come. No broker waits for another.
type nodeSenders[T any] struct {
	opts     Options
	clientID string
	// exchange sends the first of what waits, and gives each of it its answer. It returns the rest.
	exchange func(ask askNode, waiting []T) (rest []T)

	mu     sync.Mutex
	nodes  map[int32]*nodeSender[T]
	closed bool
	ended  sync.WaitGroup
}

type askNode func(kmsg.Request) (kmsg.Response, error)

// nodeSender is the connection to a broker in one of its lives.
type nodeSender[T any] struct {
	client  protocol.Client // of the goroutine that runs, if one does
	used    bool            // the connection had an answer already
	epoch   int64
	life    context.Context //nolint:containedctx // ends with the broker's
	end     context.CancelFunc
	waiting []T
	running bool
}

func newNodeSenders[T any](opts Options, clientID string, exchange func(askNode, []T) []T) *nodeSenders[T] {
	return &nodeSenders[T]{opts: opts, clientID: clientID, exchange: exchange, nodes: map[int32]*nodeSender[T]{}}
}

// send has work go to a broker, and does not wait. After an error it does not go.
func (s *nodeSenders[T]) send(to int32, work ...T) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.nodes[to]
	if n == nil {
		broker := s.opts.Image().Broker(to)
		if broker == nil || broker.Fenced || s.closed {
			return errNodeAway
		}
		e, ok := broker.Endpoint(s.opts.Listener)
		if !ok {
			return fmt.Errorf("%w: it has no listener %s", errNodeAway, s.opts.Listener)
		}
		address := net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port)))
		n = &nodeSender[T]{epoch: broker.Epoch, client: protocol.Client{ID: s.clientID, Address: address, Dial: s.opts.Dial, AskVersions: true}}
		n.life, n.end = context.WithCancel(context.Background()) //nolint:gosec // drop calls it
		s.nodes[to] = n
	}
	n.waiting = append(n.waiting, work...)
	if !n.running {
		n.running = true
		s.ended.Go(func() { s.run(n) })
	}
	return nil
}

// run sends until nothing waits.
func (s *nodeSenders[T]) run(n *nodeSender[T]) {
	var rest []T
	for {
		s.mu.Lock()
		waiting := append(rest, n.waiting...)
		n.waiting = nil
		if len(waiting) == 0 {
			n.running = false
			if n.life.Err() != nil {
				n.client.Close()
			}
			s.mu.Unlock()
			return
		}
		s.mu.Unlock()
		rest = s.exchange(n.ask, waiting)
	}
}

// ask sends a request that may arrive twice: the other broker may have closed a connection that was idle, which shows only now.
func (n *nodeSender[T]) ask(req kmsg.Request) (kmsg.Response, error) {
	ctx, cancel := context.WithTimeout(n.life, nodeTimeout)
	defer cancel()
	resp, err := n.client.Do(ctx, req)
	if err != nil && n.used && ctx.Err() == nil {
		resp, err = n.client.Do(ctx, req)
	}
	n.used = err == nil
	return resp, err
}

// Apply is the metadata.Subscriber: requests that wait for a broker end when it is fenced, or lives anew.
func (s *nodeSenders[T]) Apply(image *metadata.Image, delta *metadata.Delta) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id := range delta.Brokers {
		n, broker := s.nodes[id], image.Broker(id)
		if n != nil && (broker == nil || broker.Fenced || broker.Epoch != n.epoch) {
			s.drop(id, n)
		}
	}
}

// drop ends what a broker is asked. Caller holds mu.
func (s *nodeSenders[T]) drop(id int32, n *nodeSender[T]) {
	delete(s.nodes, id)
	n.end()
	if !n.running {
		n.client.Close()
	}
}

func (s *nodeSenders[T]) close() {
	s.mu.Lock()
	s.closed = true
	for id, n := range s.nodes {
		s.drop(id, n)
	}
	s.mu.Unlock()
	s.ended.Wait()
}
