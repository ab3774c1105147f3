package controller

import (
	"sync/atomic"
	"time"

	"minikafka/config"
	"minikafka/internal/lib/clock"
	"minikafka/internal/server/metadata"
)

// snapshotGenerator snapshots the metadata log by size and by time and deletes the data that a
// snapshot covers, like Kafka's SnapshotGenerator. Images are immutable, so snapshots are written
// in the background, one at a time. Only the goroutine that owns the log may call its methods.
type snapshotGenerator struct {
	opts      Options
	dir       string // directory of the metadata partition
	log       metadataLog
	publisher *metadata.Publisher
	// index returns the raft index of the entry with the given end offset, or false if there is
	// none.
	index func(end int64) (uint64, bool)
	// compact discards the raft entries up to index.
	compact func(index uint64)

	latest             atomic.Pointer[snapshotID]
	bytesSinceSnapshot int64 // log bytes since the latest snapshot
	writing            bool
	written            chan snapshotResult
	timer              clock.Timer
}

type snapshotResult struct {
	id    snapshotID
	index uint64
	err   error
}

// startTimer starts the snapshot interval timer and returns a function that stops it.
func (s *snapshotGenerator) startTimer() (stop func()) {
	s.timer = s.opts.Clock.NewTimer(s.interval())
	return func() { s.timer.Stop() }
}

// interval returns the maximum time between snapshots.
func (s *snapshotGenerator) interval() time.Duration {
	if d := config.Get(s.opts.Config, config.MetadataLogMaxSnapshotIntervalMs); d > 0 {
		return d
	}
	return infiniteDuration
}

func (s *snapshotGenerator) onTimer() {
	s.startSnapshot()
	s.timer.Reset(s.interval())
}

func (s *snapshotGenerator) maybeSnapshotBySize() {
	if s.bytesSinceSnapshot >= config.Get(s.opts.Config, config.MetadataLogMaxRecordBytesBetweenSnapshots) {
		s.startSnapshot()
	}
}

// startSnapshot starts writing the latest image, unless it is unchanged or a write is in progress.
func (s *snapshotGenerator) startSnapshot() {
	image := s.publisher.Image()
	end := image.Offset + 1
	index, ok := s.index(end)
	if s.writing || !ok || end <= s.latest.Load().EndOffset {
		return
	}

	next := &snapshot{
		id:              snapshotID{EndOffset: end, Epoch: image.Epoch},
		index:           index,
		lastTimestamp:   image.Timestamp,
		controls:        image.QuorumRecords(),
		metadataVersion: image.MetadataVersion(),
	}
	s.writing = true
	s.bytesSinceSnapshot = 0
	now := s.opts.Clock.Now().UnixMilli()
	s.opts.runAsync(func() {
		for r := range image.Records() {
			next.records = append(next.records, r)
		}
		s.written <- snapshotResult{next.id, next.index, next.write(s.opts.FS, s.dir, now)}
	})
}

// onWritten deletes the raft entries, segments and older snapshots that a new snapshot covers.
func (s *snapshotGenerator) onWritten(result snapshotResult) error {
	s.writing = false
	if result.err != nil {
		return result.err
	}
	s.latest.Store(&result.id)
	s.compact(result.index)
	if err := s.log.IncrementLogStartOffset(result.id.EndOffset); err != nil {
		return err
	}
	s.opts.Logger.Info("metadata snapshot written", "snapshot", result.id.name())
	return removeSnapshotsBelow(s.opts.FS, s.dir, result.id)
}

// waitForWrite waits for the snapshot in progress, if any, and completes it.
func (s *snapshotGenerator) waitForWrite() error {
	if !s.writing {
		return nil
	}
	return s.onWritten(<-s.written)
}
