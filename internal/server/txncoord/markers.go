package txncoord

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"minikafka/internal/server/coordinator"
)

// ErrMarkerFenced means that the partition has seen a newer coordinator epoch or producer epoch.
var ErrMarkerFenced = errors.New("transaction marker is fenced by a newer epoch")

// Failed marker writes are retried with a linear backoff between these bounds.
const (
	markerRetryDelay    = 50 * time.Millisecond
	maxMarkerRetryDelay = time.Second
)

// Marker commits or aborts a transaction on a partition.
type Marker = coordinator.Marker

// MarkerWriter sends transaction markers to partition leaders.
type MarkerWriter interface {
	// WriteMarkers writes m to each partition asynchronously, so that no partition or broker blocks
	// another. It calls done, which must not block, once per partition: with nil if the marker is
	// committed or the partition was deleted, with ErrMarkerFenced if it can never be written, and
	// with any other error if it should be retried. done is called promptly after ctx is canceled.
	// Markers for one partition are written in call order.
	WriteMarkers(ctx context.Context, partitions []TopicPartition, m Marker, done func(TopicPartition, error))
}

// markerSenders writes a shard's transaction markers, with one goroutine per completing
// transaction.
type markerSenders struct {
	writer  MarkerWriter
	clock   coordinator.Clock
	logger  *slog.Logger
	shard   *shard
	started sync.WaitGroup // Blocks the senders until the shard is initialized.

	mu      sync.Mutex
	running map[string]*markerSender
	stopped bool
	wg      sync.WaitGroup
}

type markerSender struct {
	cancel context.CancelFunc
	done   chan struct{}
}

func newMarkerSenders(o *ServiceOptions, logger *slog.Logger, sh *shard) *markerSenders {
	return &markerSenders{
		writer:  o.Markers,
		clock:   o.Clock,
		logger:  logger,
		shard:   sh,
		running: map[string]*markerSender{},
	}
}

// send starts a marker sender. It first stops any sender for the same transactional ID that remains
// from before the shard reloaded.
func (s *markerSenders) send(m writeMarkersAction) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	sender := &markerSender{cancel, make(chan struct{})}
	previous := s.running[m.id]
	s.running[m.id] = sender
	s.wg.Go(func() {
		defer s.removeSender(m.id, sender)
		if previous != nil {
			// A marker of the previous sender that is still in flight could otherwise be written
			// after this sender has completed the transaction, and end the next one.
			previous.cancel()
			<-previous.done
		}
		s.started.Wait()
		if s.writeMarkers(ctx, m) {
			s.completeTransaction(ctx, m)
		}
	})
}

func (s *markerSenders) removeSender(id string, sender *markerSender) {
	sender.cancel()
	close(sender.done)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running[id] == sender {
		delete(s.running, id)
	}
}

// stop cancels all senders and waits for them to exit.
func (s *markerSenders) stop() {
	s.mu.Lock()
	s.stopped = true
	for _, entry := range s.running {
		entry.cancel()
	}
	s.mu.Unlock()
	s.wg.Wait()
}

// writeMarkers writes all markers of a transaction, retrying failures. It returns false if ctx is
// canceled.
func (s *markerSenders) writeMarkers(ctx context.Context, m writeMarkersAction) bool {
	type result struct {
		tp  TopicPartition
		err error
	}
	marker := coordinator.Marker{
		ProducerID: m.producerID, ProducerEpoch: m.epoch, Commit: m.commit,
		CoordinatorEpoch: s.shard.epoch, Version: int8(m.version),
	}
	results := make(chan result, len(m.partitions)) // Buffered so that the callback never blocks.
	pending := m.partitions
	failed := []TopicPartition(nil)
	inflight := 0
	delay := markerRetryDelay
	retry := (<-chan time.Time)(nil)
	for len(pending)+len(failed)+inflight > 0 {
		if len(pending) > 0 {
			inflight += len(pending)
			s.writer.WriteMarkers(ctx, pending, marker, func(tp TopicPartition, err error) {
				results <- result{tp, err}
			})
			pending = nil
		}
		select {
		case r := <-results:
			inflight--
			if s.handleMarkerResult(m, r.tp, r.err, delay == markerRetryDelay && failed == nil) {
				continue
			}
			if failed = append(failed, r.tp); len(failed) == 1 {
				retry = s.clock.NewTimer(delay).C()
				delay = min(delay+markerRetryDelay, maxMarkerRetryDelay)
			}
		case <-retry:
			pending, failed = failed, nil
		case <-ctx.Done():
			// The next sender relies on no write being in flight once this one has exited.
			for ; inflight > 0; inflight-- {
				<-results
			}
			return false
		}
	}
	return true
}

// handleMarkerResult reports whether a marker needs no retry. It logs only the first retriable
// failure.
func (s *markerSenders) handleMarkerResult(m writeMarkersAction, tp TopicPartition, err error, first bool) bool {
	if err == nil {
		return true
	}
	args := []any{
		"transactionalId", m.id, "topic", tp.Topic, "partition", tp.Partition, "producerId", m.producerID, "epoch",
		m.epoch, "error", err,
	}
	switch {
	case errors.Is(err, ErrMarkerFenced):
		s.logger.Warn("partition rejected transaction marker with a stale epoch; not retrying", args...)
		return true
	case first:
		s.logger.Info("failed to write transaction marker; retrying", args...)
	}
	return false
}

// completeTransaction notifies the state machine that all markers are written.
func (s *markerSenders) completeTransaction(ctx context.Context, m writeMarkersAction) {
	for {
		_, err := s.shard.Write(func(machine *Machine, now time.Time, t coordinator.Token) coordinator.Result {
			return machine.OnMarkersWritten(now, t, m)
		}).Wait(ctx)
		if err == nil || errors.Is(err, coordinator.ErrNotCoordinator) || errors.Is(err, coordinator.ErrFailed) {
			return // After a failure, the reloaded shard resends the markers.
		}
		select {
		case <-s.clock.NewTimer(markerRetryDelay).C():
		case <-ctx.Done():
			return
		}
	}
}
