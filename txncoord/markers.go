package txncoord

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"minikafka/coordinator"
)

// ErrMarkerFenced is a MarkerWriter's word that another coordinator, or a newer epoch of the producer, was
// there before.
var ErrMarkerFenced = errors.New("the marker is fenced")

// Partitions that take no markers are left alone for the first of these, then each time for that much longer, up to the last.
const (
	markerRetryDelay    = 50 * time.Millisecond
	maxMarkerRetryDelay = time.Second
)

// Marker ends a transaction on a partition.
type Marker = coordinator.Marker

// MarkerWriter takes markers to the leaders of their partitions.
type MarkerWriter interface {
	// WriteMarkers begins to write a marker on partitions and does not wait for what becomes of it, so that no partition
	// and no broker holds up another's. done is called once for each partition and must not wait: with nil when the
	// marker is committed or the partition is no more, with ErrMarkerFenced when it never will be, with any other error
	// when it should be tried again. When ctx has ended, done comes soon. What is given later to the same partition is
	// written later.
	WriteMarkers(ctx context.Context, on []TopicPartition, m Marker, done func(TopicPartition, error))
}

// senders write the markers of a shard's transactions: a goroutine for each transaction that ends, however many
// partitions it has.
type senders struct {
	writer  MarkerWriter
	clock   coordinator.Clock
	logger  *slog.Logger
	shard   *shard
	started sync.WaitGroup // until the shard is there to be told

	mu      sync.Mutex
	running map[string]*sender
	stopped bool
	all     sync.WaitGroup
}

type sender struct {
	cancel context.CancelFunc
	done   chan struct{}
}

func newSenders(w MarkerWriter, c coordinator.Clock, l *slog.Logger, sh *shard) *senders {
	return &senders{writer: w, clock: c, logger: l, shard: sh, running: map[string]*sender{}}
}

// send starts a sender. One of the same id that is still at work belongs to an earlier life of the
// shard: it is stopped first.
func (s *senders) send(m markers) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	mine, before := &sender{cancel, make(chan struct{})}, s.running[m.id]
	s.running[m.id] = mine
	s.all.Go(func() {
		defer s.finished(m.id, mine)
		if before != nil {
			before.cancel()
			<-before.done
		}
		s.started.Wait()
		if s.write(ctx, m) {
			s.complete(ctx, m)
		}
	})
}

func (s *senders) finished(id string, mine *sender) {
	mine.cancel()
	close(mine.done)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running[id] == mine {
		delete(s.running, id)
	}
}

// stop ends all senders and waits for them.
func (s *senders) stop() {
	s.mu.Lock()
	s.stopped = true
	for _, one := range s.running {
		one.cancel()
	}
	s.mu.Unlock()
	s.all.Wait()
}

// write has all markers of a transaction written, each tried until it is there; false: the sender was stopped.
func (s *senders) write(ctx context.Context, m markers) bool {
	type result struct {
		on  TopicPartition
		err error
	}
	marker := coordinator.Marker{
		ProducerID: m.producerID, ProducerEpoch: m.epoch, Commit: m.commit,
		CoordinatorEpoch: s.shard.epoch, Version: int8(m.version),
	}
	results := make(chan result, len(m.partitions)) // has room for all: no sender waits
	due, failed, underWay := m.partitions, []TopicPartition(nil), 0
	delay, retry := markerRetryDelay, (<-chan time.Time)(nil)
	for len(due)+len(failed)+underWay > 0 {
		if len(due) > 0 {
			underWay += len(due)
			s.writer.WriteMarkers(ctx, due, marker, func(on TopicPartition, err error) { results <- result{on, err} })
			due = nil
		}
		select {
		case r := <-results:
			underWay--
			if s.settled(m, r.on, r.err, delay == markerRetryDelay && failed == nil) {
				continue
			}
			if failed = append(failed, r.on); len(failed) == 1 {
				retry, delay = s.clock.NewTimer(delay).C(), min(delay+markerRetryDelay, maxMarkerRetryDelay)
			}
		case <-retry:
			due, failed = failed, nil
		case <-ctx.Done():
			for ; underWay > 0; underWay-- {
				<-results
			}
			return false
		}
	}
	return true
}

// settled says whether a marker needs no other try. Of the partitions that do, the first is worth a line.
func (s *senders) settled(m markers, on TopicPartition, err error, first bool) bool {
	if err == nil {
		return true
	}
	args := []any{"transactionalId", m.id, "topic", on.Topic, "partition", on.Partition, "producerId", m.producerID, "epoch", m.epoch, "error", err}
	switch {
	case errors.Is(err, ErrMarkerFenced):
		s.logger.Warn("transaction marker is fenced", args...)
		return true
	case first:
		s.logger.Info("transaction marker is tried again", args...)
	}
	return false
}

// complete tells the machine that all markers are written.
func (s *senders) complete(ctx context.Context, m markers) {
	for {
		_, err := s.shard.Write(func(machine *Machine, now time.Time, t coordinator.Token) coordinator.Outcome {
			return machine.Completed(now, t, m)
		}).Wait(ctx)
		if err == nil || errors.Is(err, coordinator.ErrNotCoordinator) || errors.Is(err, coordinator.ErrFailed) {
			return // a shard that loads anew sends the markers once more
		}
		select {
		case <-s.clock.NewTimer(markerRetryDelay).C():
		case <-ctx.Done():
			return
		}
	}
}
