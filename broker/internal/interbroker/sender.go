// Package interbroker sends the requests that brokers exchange for transactions and share groups:
// WriteTxnMarkers and ListOffsets from a coordinator to partition leaders, and AddPartitionsToTxn
// and the share group state APIs to a coordinator.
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
	"minikafka/internal/lib/clock"
	"minikafka/internal/server/metadata"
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

// maxPartitionsPerRequest limits the partitions in one inter-broker request.
const maxPartitionsPerRequest = 10_000

// requestTimeout limits one inter-broker request. It exceeds the receiver's timeout for writing
// transaction markers, so that the receiver's per-partition errors arrive before it expires.
const requestTimeout = 35 * time.Second

var errBrokerUnavailable = errors.New("broker is unavailable")

// batchSender sends one kind of request to other brokers, over one connection each, like Apache
// Kafka's InterBrokerSendThread. Items queued while a request is in flight are batched into the
// next request. A slow broker does not delay the others.
type batchSender[T any] struct {
	opts     Options
	clientID string
	// sendBatch sends as many queued items as fit in one request, delivers their results and
	// returns the remaining items.
	sendBatch func(roundTrip roundTripFunc, queued []T) (remaining []T)

	mu     sync.Mutex
	queues map[int32]*brokerQueue[T]
	closed bool
	wg     sync.WaitGroup
}

type roundTripFunc func(kmsg.Request) (kmsg.Response, error)

// brokerQueue holds the send queue and the connection for one broker in one broker epoch.
type brokerQueue[T any] struct {
	// client is used only by the drainQueue goroutine while running is true.
	client  protocol.Client
	reused  bool // The previous request succeeded, so the connection is being reused.
	epoch   int64
	ctx     context.Context //nolint:containedctx // Canceled when the destination is fenced or restarts.
	cancel  context.CancelFunc
	queued  []T
	running bool
}

func newBatchSender[T any](opts Options, clientID string, sendBatch func(roundTripFunc, []T) []T) *batchSender[T] {
	return &batchSender[T]{opts: opts, clientID: clientID, sendBatch: sendBatch, queues: map[int32]*brokerQueue[T]{}}
}

// enqueue queues items for a broker without blocking. If it returns an error, nothing was queued.
func (s *batchSender[T]) enqueue(brokerID int32, items ...T) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	q := s.queues[brokerID]
	if q == nil {
		broker := s.opts.Image().Broker(brokerID)
		if broker == nil || broker.Fenced || s.closed {
			return errBrokerUnavailable
		}
		e, ok := broker.Endpoint(s.opts.Listener)
		if !ok {
			return fmt.Errorf("%w: no endpoint for listener %s", errBrokerUnavailable, s.opts.Listener)
		}
		address := net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port)))
		q = &brokerQueue[T]{
			epoch:  broker.Epoch,
			client: protocol.Client{ID: s.clientID, Address: address, Dial: s.opts.Dial, NegotiateVersions: true},
		}
		q.ctx, q.cancel = context.WithCancel(context.Background()) //nolint:gosec // removeQueue calls cancel.
		s.queues[brokerID] = q
	}
	q.queued = append(q.queued, items...)
	if !q.running {
		q.running = true
		s.wg.Go(func() { s.drainQueue(q) })
	}
	return nil
}

// drainQueue sends batches until the queue is empty.
func (s *batchSender[T]) drainQueue(q *brokerQueue[T]) {
	var remaining []T
	for {
		s.mu.Lock()
		queued := append(remaining, q.queued...)
		q.queued = nil
		if len(queued) == 0 {
			q.running = false
			if q.ctx.Err() != nil {
				q.client.Close()
			}
			s.mu.Unlock()
			return
		}
		s.mu.Unlock()
		remaining = s.sendBatch(q.roundTrip, queued)
	}
}

// roundTrip sends req and returns the response. It retries once on a reused connection, which the
// peer may have closed as idle, so req must be idempotent.
func (q *brokerQueue[T]) roundTrip(req kmsg.Request) (kmsg.Response, error) {
	ctx, cancel := context.WithTimeout(q.ctx, requestTimeout)
	defer cancel()
	resp, err := q.client.Do(ctx, req)
	if err != nil && q.reused && ctx.Err() == nil {
		resp, err = q.client.Do(ctx, req)
	}
	q.reused = err == nil
	return resp, err
}

// Apply is a metadata.Subscriber. It cancels pending requests to fenced or restarted brokers.
func (s *batchSender[T]) Apply(image *metadata.Image, delta *metadata.Delta) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id := range delta.Brokers {
		q := s.queues[id]
		broker := image.Broker(id)
		if q != nil && (broker == nil || broker.Fenced || broker.Epoch != q.epoch) {
			s.removeQueue(id, q)
		}
	}
}

// removeQueue cancels all requests to a broker. The caller must hold mu.
func (s *batchSender[T]) removeQueue(id int32, q *brokerQueue[T]) {
	delete(s.queues, id)
	q.cancel()
	if !q.running {
		q.client.Close()
	}
}

func (s *batchSender[T]) close() {
	s.mu.Lock()
	s.closed = true
	for id, q := range s.queues {
		s.removeQueue(id, q)
	}
	s.mu.Unlock()
	s.wg.Wait()
}
