package controller

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/internal/lib/clock"
	"minikafka/internal/server/metadata"
	"minikafka/protocol"
)

// metadataLoader builds images from the committed metadata log and publishes them, like Kafka's
// MetadataLoader. Subscribers run on its goroutine, so a slow subscriber (for example one deleting
// a large topic's logs) blocks neither raft nor the active controller.
type metadataLoader struct {
	log        metadataLog
	publisher  *metadata.Publisher
	replay     *metadata.Replayer
	nextOffset int64 // first offset not yet applied
	// sawRecords is true if the log has metadata records or a snapshot with a positive end offset.
	sawRecords bool
	// lastRecordOffset is the offset of the last published metadata record, or 0 if there is none.
	lastRecordOffset int64
	// synchronous is true in simulation, where the loader has no goroutine and the simulator calls
	// apply.
	synchronous bool

	committed *watermark // high watermark: records below it may be applied
	// finished is closed at shutdown, when the high watermark will no longer advance.
	finished chan struct{}
	// calls carries functions that the loader's goroutine runs between batches.
	calls   chan func()
	stopped chan struct{} // closed when the loader has stopped
	applied offsetWaiters
	// onPublish, if not nil, is called after each batch is published.
	onPublish func()
}

func newMetadataLoader(log metadataLog, image *metadata.Image, from int64) *metadataLoader {
	return &metadataLoader{
		log:        log,
		publisher:  metadata.NewPublisher(image),
		replay:     metadata.NewReplayer(image),
		nextOffset: from,
		sawRecords: from > 0,
		// If the snapshot covers the entire log, no batch is applied until the next metadata
		// change.
		applied:   offsetWaiters{end: from},
		committed: newWatermark(0),
		finished:  make(chan struct{}),
		calls:     make(chan func()),
		stopped:   make(chan struct{}),
	}
}

// reportReplay implements Options.OnUpdate. It must be called before the loader runs.
func (l *metadataLoader) reportReplay(onUpdate metadata.Subscriber) {
	if onUpdate != nil {
		l.publisher.Subscribe("updates", onUpdate)
	}
}

// run applies committed batches until finished is closed. It returns an error if the log cannot be
// read or decoded.
func (l *metadataLoader) run() error {
	defer close(l.stopped)
	for {
		end, advanced := l.committed.get()
		if err := l.apply(end); err != nil {
			return err
		}
		select {
		case call := <-l.calls:
			call()
		case <-advanced:
		case <-l.finished:
			end, _ := l.committed.get()
			return l.apply(end)
		}
	}
}

// apply publishes the unapplied batches below offset end.
func (l *metadataLoader) apply(end int64) error {
	if end <= l.nextOffset {
		return nil
	}
	if err := l.log.Batches(l.nextOffset, end, l.applyBatch); err != nil {
		return fmt.Errorf("applying the metadata log from offset %d: %w", l.nextOffset, err)
	}
	return nil
}

// applyBatch applies the next batch, publishes the image, and completes the callers that wait for
// it. A control batch advances the image's offset and may change its voters, but has no delta.
func (l *metadataLoader) applyBatch(b protocol.Batch) error {
	batch, err := checkBatch(b)
	if err != nil {
		return err
	}
	if batch.BaseOffset() > l.nextOffset { // The checksum does not cover the base offset.
		return fmt.Errorf("%w: offset %d follows offset %d", protocol.ErrCorrupt, batch.BaseOffset(), l.nextOffset-1)
	}

	position := batchPosition(batch)
	hasNewVoters := false
	if batch.IsControl() {
		position.Timestamp = l.replay.Image().Timestamp
		controls, err := decodeControlRecords(batch)
		if err != nil {
			return err
		}
		voters := l.replay.Image().VoterIDs()
		l.replay.ApplyControl(controls)
		hasNewVoters = !slices.Equal(voters, l.replay.Image().VoterIDs())
	}

	records, err := decodeRecords(batch)
	if err != nil {
		return err
	}
	image, delta, err := l.replay.ApplyBatch(records, position)
	if err != nil {
		return err
	}
	switch {
	case !batch.IsControl():
		l.sawRecords = true
		if delta != nil {
			l.lastRecordOffset = position.Offset
		}
	case !hasNewVoters: // Subscribers need the voter set, because it selects a default of the broker.
		delta = nil
	}

	l.publisher.Publish(image, delta)
	l.nextOffset = position.Offset + 1
	l.applied.advance(l.nextOffset, position.Epoch)
	if l.onPublish != nil {
		l.onPublish()
	}
	return nil
}

// awaitInitialImage waits until the image reaches the offset received from catchUpOffset, the high
// watermark at first contact with the leader. In a new cluster it also waits for the bootstrap
// records.
func (l *metadataLoader) awaitInitialImage(ctx context.Context, opts Options, catchUpOffset <-chan int64) error {
	done := make(chan error, 1)
	logTicker := time.NewTicker(5 * time.Second)
	defer logTicker.Stop()
	for {
		select {
		case <-logTicker.C:
			l.logStartupWait(opts.Logger)
		case end := <-catchUpOffset:
			l.applied.add(end, anyEpoch, done)
		case err := <-done:
			if err != nil {
				return err
			}
			// Read the offset before the image, so that the next wait cannot miss a batch.
			end := l.applied.endOffset()
			if isBootstrapped := len(l.publisher.Image().Features()) > 0; isBootstrapped {
				return nil
			}
			l.applied.add(end+1, anyEpoch, done)
		case <-l.stopped:
			return ErrClosed
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// logStartupWait logs why the initial image is not ready. Committed records that are not yet
// applied mean that startup is waiting for this node's replay, not for the quorum.
func (l *metadataLoader) logStartupWait(logger *slog.Logger) {
	applied := l.applied.endOffset()
	if committed, _ := l.committed.get(); applied < committed {
		logger.Info("replaying the metadata log", "appliedOffset", applied, "highWatermark", committed)
		return
	}
	logger.Info(
		"waiting for an active controller; a majority of the voters must be running. If they are, check " +
			"the network and that no other process uses this node.id. For lost disks, see docs/operations/recovery.md")
}

// subscribe adds a subscriber and immediately calls it with the current image.
func (l *metadataLoader) subscribe(name string, s metadata.Subscriber) {
	l.runExclusive(func() { l.publisher.Subscribe(name, s) })
}

// runExclusive runs f while no batch is being applied and waits for it to return. It does nothing
// if the loader has stopped.
func (l *metadataLoader) runExclusive(f func()) {
	if l.synchronous {
		f()
		return
	}
	done := make(chan struct{})
	call := func() {
		f()
		close(done)
	}
	select {
	case l.calls <- call:
		<-done
	case <-l.stopped:
	}
}

// loadSnapshot replaces the current image with a snapshot's. It calls truncateLog while the loader
// is not reading the log.
func (l *metadataLoader) loadSnapshot(image *metadata.Image, id snapshotID, truncateLog func() error) error {
	err := ErrClosed
	l.runExclusive(func() {
		err = truncateLog()
		if err != nil {
			return
		}
		delta := metadata.Diff(l.replay.Image(), image)
		delta.SkipsRecords = true
		l.replay = metadata.NewReplayer(image)
		l.nextOffset = id.EndOffset
		l.sawRecords = true
		l.publisher.Publish(image, delta)
		l.applied.advanceToSnapshot(l.nextOffset, id.Epoch)
	})
	return err
}

// errSuperseded fails an event whose uncommitted records were overwritten by a later leader.
var errSuperseded = fmt.Errorf("%w: records were overwritten by a later leader", kerr.NotController)

// offsetWaiters tracks callers that wait for all subscribers to apply the log up to an offset.
type offsetWaiters struct {
	mu      sync.Mutex
	end     int64 // all records below this offset are applied
	epoch   int32 // leader epoch of the last applied batch
	waiters []offsetWaiter
}

type offsetWaiter struct {
	end   int64
	epoch int32 // expected leader epoch of the awaited batch, or anyEpoch
	done  chan<- error
}

// anyEpoch makes a waiter accept records from any leader epoch.
const anyEpoch = -1

// add registers a waiter for offset end. The buffered channel done receives nil once that offset is
// applied, or errSuperseded as soon as the batch there is certain to have a different epoch (epochs
// in the log never decrease).
func (w *offsetWaiters) add(end int64, epoch int32, done chan<- error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	waiter := offsetWaiter{end: end, epoch: epoch, done: done}
	if waiter.isDecided(w.end, w.epoch) {
		waiter.complete(w.epoch)
		return
	}
	w.waiters = append(w.waiters, waiter)
}

// wait blocks until the log is applied up to end. A timeout is not an error because the records are
// already committed.
func (w *offsetWaiters) wait(ctx context.Context, c clock.Clock, end int64, timeout time.Duration) {
	done := make(chan error, 1)
	w.add(end, anyEpoch, done)
	if len(done) > 0 {
		return
	}
	timer := c.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-done: //nolint:errcheck // anyEpoch waiters never fail
	case <-timer.C():
	case <-ctx.Done():
	}
}

// endOffset returns the offset below which all subscribers have applied the log.
func (w *offsetWaiters) endOffset() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.end
}

// advanceToSnapshot advances the applied offset to a snapshot's end offset. A snapshot does not
// show which proposals were committed, so the pending writes that it covers fail with ErrTimedOut.
func (w *offsetWaiters) advanceToSnapshot(end int64, epoch int32) {
	w.expireWrites(end)
	w.advance(end, epoch)
}

// expireWrites fails the pending writes up to end with ErrTimedOut, which means that they may have
// been committed.
func (w *offsetWaiters) expireWrites(end int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.waiters = slices.DeleteFunc(w.waiters, func(waiter offsetWaiter) bool {
		expired := waiter.end <= end && waiter.epoch != anyEpoch
		if expired {
			waiter.done <- ErrTimedOut
		}
		return expired
	})
}

// hasPendingWrites reports whether any write event is waiting for its records.
func (w *offsetWaiters) hasPendingWrites() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.ContainsFunc(w.waiters, func(waiter offsetWaiter) bool { return waiter.epoch != anyEpoch })
}

// advance records that the log is applied up to end, by a batch of the given epoch, and completes
// the waiters whose result is then known.
func (w *offsetWaiters) advance(end int64, epoch int32) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.end = end
	w.epoch = epoch
	remaining := w.waiters[:0]
	for _, waiter := range w.waiters {
		if waiter.isDecided(end, epoch) {
			waiter.complete(epoch)
		} else {
			remaining = append(remaining, waiter)
		}
	}
	clear(w.waiters[len(remaining):])
	w.waiters = remaining
}

// isDecided reports whether the waiter's result is known at the given applied position. It is if
// the offset is reached, or if the waiter's leader epoch has ended, because its records can then no
// longer be committed.
func (w offsetWaiter) isDecided(appliedEnd int64, appliedEpoch int32) bool {
	hasEpochEnded := w.epoch != anyEpoch && w.epoch < appliedEpoch
	return w.end <= appliedEnd || hasEpochEnded
}

func (w offsetWaiter) complete(appliedEpoch int32) {
	if w.epoch != appliedEpoch && w.epoch != anyEpoch {
		w.done <- errSuperseded
		return
	}
	w.done <- nil
}
