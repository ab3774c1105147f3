package interbroker

import (
	"context"
	"errors"
	"hash/maphash"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/internal/lib/clock"
	"minikafka/internal/server/metadata"
	"minikafka/internal/server/sharecoord"
	"minikafka/protocol"
)

const (
	// shareStateTimeout limits the retries of one share state request. It covers a coordinator
	// failover after broker.session.timeout.ms.
	shareStateTimeout = 30 * time.Second
	// The retry backoff doubles from the minimum to the maximum.
	minShareStateBackoff, maxShareStateBackoff = 2 * time.Millisecond, 250 * time.Millisecond
	// shareStateConnections is the maximum number of connections to each coordinator. A request
	// names one group and waits for replication, so groups are spread over several connections.
	shareStateConnections = 8
	// maxConcurrentShareRequests limits the requests of one Do call that are in flight, to stay
	// below the coordinators' queue limit.
	maxConcurrentShareRequests = 4096
	// maxShareWritesPerRequest limits the partitions of a WriteShareGroupState request. Their private tags take
	// much more memory decoded than encoded, so protocol.CheckRequest rejects a request with about 3,000.
	maxShareWritesPerRequest = 1000
)

// SharePersister sends share state requests to the local or a remote share coordinator. It
// implements sharecoord.Persister and sharecoord.Client, and corresponds to Apache Kafka's
// PersisterStateManager.
type SharePersister struct {
	opts  Options
	clock clock.Clock
	local *sharecoord.Service
	// createTopic creates __share_group_state.
	createTopic func(context.Context) error
	creating    chan struct{} // Semaphore of capacity 1 for createTopic.
	senders     [shareStateConnections]*batchSender[*shareStateCall]
	seed        maphash.Seed
	closed      atomic.Bool
}

// NewSharePersister returns a SharePersister that calls local when this broker is the coordinator.
// It calls createTopic before the first share partition is initialized.
func NewSharePersister(
	opts Options, local *sharecoord.Service, createTopic func(context.Context) error,
) *SharePersister {
	p := &SharePersister{
		opts: opts, clock: clock.WithoutOffset(opts.Clock), local: local, createTopic: createTopic,
		creating: make(chan struct{}, 1), seed: maphash.MakeSeed(),
	}
	for i := range p.senders {
		p.senders[i] = newBatchSender(opts, "Persister-client-"+strconv.Itoa(int(opts.NodeID)), sendShareStateBatch)
	}
	return p
}

// Apply is a metadata.Subscriber. It retries pending requests to fenced or restarted brokers.
func (p *SharePersister) Apply(image *metadata.Image, delta *metadata.Delta) {
	for _, s := range p.senders {
		s.Apply(image, delta)
	}
}

// Close stops retries, cancels remote requests and waits for the sender goroutines to exit.
func (p *SharePersister) Close() {
	p.closed.Store(true)
	for _, s := range p.senders {
		s.close()
	}
}

// Read implements sharecoord.Persister.
func (p *SharePersister) Read(key sharecoord.Key, leaderEpoch int32, done func(sharecoord.State, error)) {
	r := sharecoord.Request{Operation: sharecoord.Read, Key: key, State: sharecoord.State{LeaderEpoch: leaderEpoch}}
	p.start(nil, r, func(resp sharecoord.Response) { done(resp.State, responseError(resp)) })
}

// Write implements sharecoord.Persister.
func (p *SharePersister) Write(key sharecoord.Key, update sharecoord.State, done func(error)) {
	r := sharecoord.Request{Operation: sharecoord.Write, Key: key, State: update}
	p.start(nil, r, func(resp sharecoord.Response) { done(responseError(resp)) })
}

func responseError(resp sharecoord.Response) error {
	if resp.Err == nil {
		return nil
	}
	return resp.Err
}

// Do implements sharecoord.Client. After ctx is done, it starts no further attempts but waits for
// those in flight.
func (p *SharePersister) Do(ctx context.Context, requests []sharecoord.Request) []sharecoord.Response {
	responses := make([]sharecoord.Response, len(requests))
	ctx, cancel := context.WithTimeout(ctx, shareStateTimeout)
	defer cancel()
	var wg sync.WaitGroup
	var createErr error
	permits := make(chan struct{}, maxConcurrentShareRequests)
	for i, r := range requests {
		if createErr == nil && r.Operation == sharecoord.Initialize {
			createErr = p.ensureTopic(ctx)
		}
		switch {
		case createErr != nil:
			responses[i].Err = protocol.NewAPIError(
				kerr.CoordinatorNotAvailable, "Failed to create %s: %v", sharecoord.Topic, createErr,
			)
		case r.Operation != sharecoord.Initialize && !p.topicExists():
			responses[i].State = sharecoord.Uninitialized()
		default:
			permits <- struct{}{}
			wg.Add(1)
			p.start(ctx.Done(), r, func(resp sharecoord.Response) {
				responses[i] = resp
				<-permits
				wg.Done()
			})
		}
	}
	wg.Wait()
	return responses
}

func (p *SharePersister) topicExists() bool {
	return p.opts.Image().TopicByName(sharecoord.Topic) != nil
}

// ensureTopic creates __share_group_state if it does not exist.
func (p *SharePersister) ensureTopic(ctx context.Context) error {
	if p.topicExists() {
		return nil
	}
	select {
	case p.creating <- struct{}{}:
		defer func() { <-p.creating }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if p.topicExists() {
		return nil
	}
	return p.createTopic(ctx)
}

// shareStateCall is a request with its retry state. At most one attempt is in flight.
type shareStateCall struct {
	sharecoord.Request
	persister *SharePersister
	done      func(sharecoord.Response)
	canceled  <-chan struct{} // Nil if the caller cannot cancel.
	deadline  time.Time       // Zero until the first retry.
	backoff   time.Duration
}

func (p *SharePersister) start(canceled <-chan struct{}, r sharecoord.Request, done func(sharecoord.Response)) {
	(&shareStateCall{Request: r, persister: p, done: done, canceled: canceled}).attempt()
}

// attempt sends the request to its current coordinator.
func (c *shareStateCall) attempt() {
	if err := c.send(); err != nil {
		// The caller of Read or Write may hold a lock that its callback needs.
		go c.complete(sharecoord.ErrorResponse(err))
	}
}

func (c *shareStateCall) send() *kerr.Error {
	p := c.persister
	t := p.opts.Image().TopicByName(sharecoord.Topic)
	if t == nil || c.isCanceled() {
		return kerr.CoordinatorNotAvailable
	}
	partition := c.Key.PartitionIn(t)
	switch leader := t.Partitions[partition].Leader; {
	case leader == p.opts.NodeID:
		return p.local.Submit(partition, c.Request, c.complete)
	case p.senders[maphash.String(p.seed, c.Key.Group)%shareStateConnections].enqueue(leader, c) != nil:
		return kerr.CoordinatorNotAvailable
	}
	return nil
}

func (c *shareStateCall) isCanceled() bool {
	select {
	case <-c.canceled:
		return true
	default:
		return c.persister.closed.Load()
	}
}

// complete delivers the result of an attempt, or schedules a retry.
func (c *shareStateCall) complete(resp sharecoord.Response) {
	if resp.Err == nil || !c.isRetriable(resp.Err.Code) {
		c.done(resp)
		return
	}
	now := c.persister.clock.Now()
	if c.deadline.IsZero() {
		c.deadline = now.Add(shareStateTimeout)
	}
	if c.isCanceled() || !now.Before(c.deadline) || c.isSummaryOfOfflinePartition() {
		c.done(sharecoord.Response{
			Err: protocol.NewAPIError(
				kerr.CoordinatorNotAvailable, "The share coordinator is not available: %s", resp.Err.Text,
			),
		})
		return
	}
	c.backoff = min(max(2*c.backoff, minShareStateBackoff), maxShareStateBackoff)
	c.persister.clock.AfterFunc(c.backoff, c.attempt)
}

// isSummaryOfOfflinePartition reports whether the call reads a summary from a partition without a leader. Such
// an outage can last, and DescribeShareGroupOffsets must still return the other partitions and groups in time.
func (c *shareStateCall) isSummaryOfOfflinePartition() bool {
	t := c.persister.opts.Image().TopicByName(sharecoord.Topic)
	return c.Operation == sharecoord.ReadSummary && t != nil && t.Partitions[c.Key.PartitionIn(t)].Leader < 0
}

func (c *shareStateCall) isRetriable(code *kerr.Error) bool {
	if errors.Is(code, kerr.UnknownTopicOrPartition) { // The coordinator's metadata may lag.
		return c.Key.ExistsIn(c.persister.opts.Image())
	}
	for _, retriable := range [...]*kerr.Error{
		kerr.NotCoordinator, kerr.CoordinatorNotAvailable, kerr.CoordinatorLoadInProgress, kerr.NetworkException,
		kerr.RequestTimedOut,
	} {
		if errors.Is(code, retriable) {
			return true
		}
	}
	return false
}

// sendShareStateBatch sends the queued calls that have the first one's operation and group, and
// returns the other calls. It includes each share partition at most once, because results are
// matched by key.
func sendShareStateBatch(roundTrip roundTripFunc, queued []*shareStateCall) (remaining []*shareStateCall) {
	var requests []sharecoord.Request
	sent := map[sharecoord.Key]*shareStateCall{}
	elements := 0
	for _, c := range queued {
		size := 2 + len(c.State.Batches)
		switch {
		case c.isCanceled():
			c.complete(sharecoord.ErrorResponse(kerr.CoordinatorNotAvailable))
		case sent[c.Key] != nil, !fitsInShareStateBatch(requests, &c.Request, elements+size):
			remaining = append(remaining, c)
		default:
			sent[c.Key] = c
			requests = append(requests, c.Request)
			elements = elements + size
		}
	}
	if len(requests) == 0 {
		return nil
	}
	missing := protocol.NewAPIError(kerr.UnknownServerError, "The share coordinator's response omits the partition.")
	if resp, err := roundTrip(sharecoord.EncodeRequests(requests)); err != nil {
		missing = protocol.NewAPIError(kerr.NetworkException, "%v", err)
	} else {
		for key, result := range sharecoord.DecodeResponses(requests[0].Key.Group, resp) {
			if c := sent[key]; c != nil {
				delete(sent, key)
				if c.Operation == sharecoord.Read {
					result.State.LeaderEpoch = c.State.LeaderEpoch
				}
				c.complete(result)
			}
		}
	}
	for _, c := range sent {
		c.complete(sharecoord.Response{Err: missing})
	}
	return remaining
}

// fitsInShareStateBatch reports whether next can be sent together with requests. elements is the
// number of array elements that they would have in total. The first request always fits.
func fitsInShareStateBatch(requests []sharecoord.Request, next *sharecoord.Request, elements int) bool {
	if len(requests) == 0 {
		return true
	}
	isCompatible := next.Operation == requests[0].Operation && next.Key.Group == requests[0].Key.Group
	hasTooManyWrites := next.Operation == sharecoord.Write && len(requests) >= maxShareWritesPerRequest
	keyBytes := (len(requests) + 1) * len(next.Key.Group)
	isTooLarge := elements > maxPartitionsPerRequest || keyBytes > sharecoord.MaxRequestKeyBytes
	return isCompatible && !hasTooManyWrites && !isTooLarge
}
