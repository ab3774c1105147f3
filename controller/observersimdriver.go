package controller

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/protocol"
)

// ObserverSimDriver runs an Observer without goroutines, for deterministic simulation.
type ObserverSimDriver struct {
	ob            *Observer
	nextServer    int // index of the next bootstrap server
	catchUpOffset <-chan int64
	// targetOffset is the first high watermark that a leader reported, or -1 if none has.
	targetOffset int64
}

// OpenObserverSimDriver opens a broker's metadata log. The image is stale until CaughtUp returns
// true. syncRequest performs FetchSnapshot requests.
func OpenObserverSimDriver(
	opts Options, servers []string, syncRequest func(address string, req kmsg.Request) (kmsg.Response, error),
) (*ObserverSimDriver, error) {
	opts.syncRequest = syncRequest
	ob, err := newObserver(context.Background(), opts, servers)
	if err != nil {
		return nil, err
	}
	ob.loader.synchronous = true
	return &ObserverSimDriver{ob: ob, catchUpOffset: ob.catchUpOffset, targetOffset: -1}, nil
}

// NextFetch returns the next metadata fetch request and its destination address.
func (s *ObserverSimDriver) NextFetch() (to string, req *kmsg.FetchRequest) {
	if s.ob.client.Address == "" {
		s.ob.client.Address = s.ob.servers[s.nextServer%len(s.ob.servers)]
		s.nextServer++
	}
	return s.ob.client.Address, s.ob.buildFetchRequest()
}

// HandleFetchResponse processes the response or transport error of the last fetch and publishes new
// records. It returns the backoff before the next fetch. An error is fatal.
func (s *ObserverSimDriver) HandleFetchResponse(resp kmsg.Response, cause error) (backoff time.Duration, err error) {
	backoff, err = s.ob.handleFetchResponse(s.ob.ctx, resp, cause)
	if err != nil {
		return backoff, err
	}

	end, _ := s.ob.loader.committed.get()
	if err := s.ob.loader.apply(end); err != nil {
		return backoff, err
	}
	select {
	case s.targetOffset = <-s.catchUpOffset:
	default:
	}
	s.ob.snapshots.maybeSnapshotBySize()
	if s.ob.snapshots.writing {
		return backoff, s.ob.snapshots.waitForWrite()
	}
	return backoff, nil
}

// LeaderAddress returns the active controller's address, or "" if it is unknown.
func (s *ObserverSimDriver) LeaderAddress() string {
	address, _ := s.ob.leader.get()
	return address
}

// HighWatermark returns the high watermark of the local metadata log.
func (s *ObserverSimDriver) HighWatermark() int64 {
	end, _ := s.ob.loader.committed.get()
	return end
}

// Batches visits the batches of the local metadata log. See [SimDriver.Batches].
func (s *ObserverSimDriver) Batches(from, to int64, visit func(protocol.Batch) error) (start int64, err error) {
	return visitBatches(s.ob.log, from, to, visit)
}

// CaughtUp reports whether the image has reached the leader's high watermark at first contact.
func (s *ObserverSimDriver) CaughtUp() bool {
	return s.targetOffset >= 0 && s.ob.loader.nextOffset >= s.targetOffset
}

// Image returns the latest committed metadata image.
func (s *ObserverSimDriver) Image() *metadata.Image { return s.ob.Image() }

// Subscribe adds a metadata subscriber. See [Controller.Subscribe].
func (s *ObserverSimDriver) Subscribe(name string, to metadata.Subscriber) {
	s.ob.loader.publisher.Subscribe(name, to)
}
