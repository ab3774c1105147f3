package logstore

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"minikafka/internal/lib/vfs"
	"minikafka/logstore/internal/journalfile"
)

// The journal of a log directory lets one sync make the appends of many logs durable. It holds a copy of
// the bytes that these logs have not synced (journallog.go). Only startup reads it: it writes the bytes back
// before any log is loaded, so recovery sees files that have lost nothing acknowledged (journalreplay.go).
//
// The journal is an optimization. Whenever it is full, unavailable or unsuitable, a log syncs its own files.
//
// It has two files. Frames go to the active one. When that is full, and also periodically, the two change places,
// and a checkpoint flushes the logs that have entries in the previous one. It then empties that file.
//
// Invariants:
//
//   - A log is listed in journalHalf.logs from before its entry is written until that entry is durably
//     gone, until a cancellation is queued, or until it is listed in journal.renamed. A log whose
//     entries a replay has consumed is listed too, until a checkpoint has flushed it.
//   - The entries of a renamed log stay until the rename is durable. They may be the only record of its topic ID.
//   - Queued cancellations precede all later entries, because each write starts with them.
//   - The files are emptied in the order of their generations, so a cancellation outlives what it cancels.
//   - The holder of writeMu waits neither for a lock of a log nor for disk space.

const (
	// journalFilePrefix is followed by 0 or 1. Apache Kafka ignores the files, and a clean shutdown removes them.
	journalFilePrefix = ".journal-"
	// defaultJournalBytes is the size at which a file is full. A checkpoint syncs each log that was written, so
	// this is the amount of records over which that cost is spread.
	defaultJournalBytes = 64 << 20
	// journalCheckpointInterval is the interval of the checkpoints of a journal that does not become full.
	journalCheckpointInterval = time.Minute
	// A file grows only while it is smaller than 1/journalSpaceDivisor of the free disk space.
	journalSpaceDivisor = 32
	// checkpointConcurrency is the number of logs that a checkpoint flushes at a time. On a disk with limited
	// operations, the sync that producers wait for is queued behind them.
	checkpointConcurrency = 4
)

// errJournalFull means that the logs of a frame must sync their own files.
var errJournalFull = errors.New("the journal is full")

// journalHalf is one of the journal's two files.
type journalHalf struct {
	journalfile.Writer
	logs map[*Log]struct{} // The logs with entries in the file. Guarded by journal.mu.
}

// isEmpty reports whether a checkpoint of the file would have no effect. The caller must hold
// journal.mu and own the Writer.
func (h *journalHalf) isEmpty() bool { return h.Allocated() == 0 && len(h.logs) == 0 }

// journal is the journal of one log directory.
type journal struct {
	dir      *logDir
	maxBytes int64
	// isManual makes background work run on the goroutine that requests them.
	isManual bool
	// isClosed is set before the logs are closed. A closed log skips its syncs, so no checkpoint may complete.
	isClosed    atomic.Bool
	checkpoints sync.WaitGroup
	// renameSyncMu lets the background cancellations of many logs share one sync. Acquire it before writeMu.
	renameSyncMu sync.Mutex

	// writeMu is held across the sync of the active file, and guards the following fields. While isCheckpointing is
	// set, the checkpoint owns the Writer of previous.
	writeMu         sync.Mutex
	isCheckpointing bool
	// wasFilled is set if a file has become full since the last periodic checkpoint.
	wasFilled bool

	// mu is a leaf lock. active and previous change under both locks.
	mu               sync.Mutex
	active, previous *journalHalf
	cancellations    []TopicPartition // Queued, and not durable yet.
	// renamed lists the deleted and stray logs whose cancellation waits for a sync of the directory, oldest first.
	renamed []*Log
}

func journalPaths(dir string) (paths [2]string) {
	for i := range paths {
		paths[i] = filepath.Join(dir, journalFilePrefix+strconv.Itoa(i))
	}
	return paths
}

// openJournal creates the files of d's journal, which must not exist. The caller must then sync d. If the disk is
// full, d gets no journal.
func (s *Store) openJournal(d *logDir) error {
	var halves [2]*journalHalf
	for i, path := range journalPaths(d.path) {
		f, err := d.directFS.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, recordFileMode)
		if err != nil {
			if i > 0 {
				_ = halves[0].File.Close() // Nothing was written.
			}
			if isExhaustion(err) {
				d.logger.Warn("failed to create the journal; each partition syncs its own files until the next start",
					"file", path, "error", err)
				return nil
			}
			return err
		}
		halves[i] = &journalHalf{Writer: journalfile.Writer{File: f}, logs: map[*Log]struct{}{}}
	}
	//nolint:gosec // The global generator is ChaCha8, seeded by the operating system.
	halves[0].Generation = rand.Uint64() >> 1
	d.journal = &journal{
		dir: d, maxBytes: s.opts.JournalBytes, isManual: s.opts.ManualFlushes,
		active: halves[0], previous: halves[1],
	}
	return nil
}

// commit durably writes a frame with entries of the given logs, whose flushMu the caller holds. After an
// error, these logs must sync their own files. The caller must call startCheckpoint without locks if isRotated.
func (j *journal) commit(frame *journalfile.Frame, logs []*Log) (isRotated bool, err error) {
	j.writeMu.Lock()
	defer j.writeMu.Unlock()
	if !j.makeRoomLocked(frame.Size()) {
		j.wasFilled = true
		isRotated = j.rotateLocked()
		if !isRotated || !j.makeRoomLocked(frame.Size()) {
			return isRotated, errJournalFull
		}
	}
	if err := j.writeCancellationsLocked(); err != nil {
		return isRotated, err
	}
	j.mu.Lock()
	for _, l := range logs {
		j.active.logs[l] = struct{}{}
	}
	j.mu.Unlock()
	return isRotated, j.writeLocked(frame)
}

// makeRoomLocked reports whether the active file has, or could be given, space for size more bytes.
func (j *journal) makeRoomLocked(size int64) bool {
	end := j.active.Used() + size
	if end > j.maxBytes {
		return false
	}
	if end <= j.active.Allocated() {
		return true
	}
	if free, err := j.dir.availableBytes(); err == nil && end > free/journalSpaceDivisor {
		return false
	}
	return j.active.Grow(size) == nil // The logs' own flushes report a failed disk.
}

// writeLocked writes a frame to the active file. Any error but a full disk takes the directory offline.
func (j *journal) writeLocked(frame *journalfile.Frame) error {
	if j.isClosed.Load() {
		return fmt.Errorf("%w: %w", ErrStorage, errClosed)
	}
	if err := j.dir.checkOnline(); err != nil {
		return err // A sync that follows a failed one proves nothing.
	}
	return j.handleError(j.active.Write(frame))
}

func (j *journal) handleError(err error) error {
	switch {
	case err == nil:
		return nil
	case vfs.IsDiskFull(err):
		j.dir.markFull()
		return fmt.Errorf("%w: %w", ErrDiskFull, err)
	}
	j.dir.markOffline(fmt.Errorf("writing the journal: %w", err))
	return j.dir.checkOnline()
}

// hasEntriesOf reports whether a replay could write to the files of l. j may be nil.
func (j *journal) hasEntriesOf(l *Log) bool {
	if j == nil {
		return false
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	_, inActive := j.active.logs[l]
	_, inPrevious := j.previous.logs[l]
	return inActive || inPrevious
}

// adopt lists a log whose entries a replay has consumed, so that the next checkpoint flushes it.
func (j *journal) adopt(l *Log) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.active.logs[l] = struct{}{}
}

// mayReplay reports whether the journal has entries of tp that are not durably canceled. Its cost grows with the
// number of logs, so it is only for assertions. j may be nil.
func (j *journal) mayReplay(tp TopicPartition) bool {
	if j == nil {
		return false
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	logs := slices.Clone(j.renamed)
	logs = slices.AppendSeq(logs, maps.Keys(j.active.logs))
	logs = slices.AppendSeq(logs, maps.Keys(j.previous.logs))
	hasName := func(l *Log) bool { return l.tp == tp }
	return slices.ContainsFunc(logs, hasName) || slices.Contains(j.cancellations, tp)
}

// queueCancellation cancels the entries of l with the next write. The caller must hold l.flushMu.
func (j *journal) queueCancellation(l *Log) {
	j.mu.Lock()
	defer j.mu.Unlock()
	delete(j.active.logs, l)
	delete(j.previous.logs, l)
	j.cancellations = append(j.cancellations, l.tp)
}

// hasQueuedCancellation reports whether a cancellation of tp is not durable yet. j may be nil.
func (j *journal) hasQueuedCancellation(tp TopicPartition) bool {
	if j == nil {
		return false
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Contains(j.cancellations, tp)
}

func (j *journal) queuedCancellations() []TopicPartition {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.cancellations
}

// writeCancellations makes the queued cancellations durable. j may be nil.
func (j *journal) writeCancellations() error {
	if j == nil || len(j.queuedCancellations()) == 0 {
		return nil
	}
	j.writeMu.Lock()
	defer j.writeMu.Unlock()
	return j.writeCancellationsLocked()
}

// startCancellation makes the rename of l durable in the background, and then cancels its entries. On a full disk,
// the next write cancels them. The caller must hold l.flushMu.
func (j *journal) startCancellation(l *Log) {
	j.mu.Lock()
	delete(j.active.logs, l)
	delete(j.previous.logs, l)
	j.renamed = append(j.renamed, l)
	j.mu.Unlock()
	j.runInBackground(func() {
		j.renameSyncMu.Lock()
		defer j.renameSyncMu.Unlock()
		if j.lastRenamed() != nil && !j.isClosed.Load() {
			_ = j.dir.syncRenames() // After an error, the directory is offline or the cancellation is queued.
		}
	})
}

// lastRenamed returns the last element of j.renamed, or nil. j may be nil.
func (j *journal) lastRenamed() *Log {
	if j == nil {
		return nil
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(j.renamed) == 0 {
		return nil
	}
	return j.renamed[len(j.renamed)-1]
}

// queueRenamedUpTo queues the cancellations of j.renamed up to last, unless another call has done that. A second
// cancellation could follow the entries of a new log with the same name.
func (j *journal) queueRenamedUpTo(last *Log) {
	j.mu.Lock()
	defer j.mu.Unlock()
	n := slices.Index(j.renamed, last) + 1
	for _, l := range j.renamed[:n] {
		j.cancellations = append(j.cancellations, l.tp)
	}
	j.renamed = slices.Delete(j.renamed, 0, n)
}

func (j *journal) runInBackground(f func()) {
	if j.isManual {
		f()
	} else {
		go f()
	}
}

func (j *journal) writeCancellationsLocked() error {
	queued := j.queuedCancellations()
	if len(queued) == 0 {
		return nil
	}
	var frame journalfile.Frame
	for _, tp := range queued {
		frame.AddCancellation(tp)
	}
	// The frame may exceed maxBytes, because a cancellation has no alternative.
	if err := j.writeLocked(&frame); err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.cancellations = slices.Delete(j.cancellations, 0, len(queued))
	return nil
}

// rotateLocked prepares a checkpoint, and reports whether it did. It makes the other file the active one, unless a
// failed checkpoint has left entries in it.
func (j *journal) rotateLocked() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.isCheckpointing || j.isClosed.Load() || (j.active.isEmpty() && j.previous.isEmpty()) {
		return false
	}
	j.isCheckpointing = true
	j.checkpoints.Add(1)
	if j.previous.Used() == 0 && len(j.previous.logs) == 0 {
		j.previous.Generation = j.active.Generation + 1
		j.active, j.previous = j.previous, j.active
	}
	return true
}

// startCheckpoint empties the previous file in the background. It must follow each successful rotateLocked.
func (j *journal) startCheckpoint(empty func(*journalfile.Writer) error) {
	j.runInBackground(func() { j.checkpoint(empty) })
}

// checkpoint flushes the logs of the previous file and then empties it. After an error, the next checkpoint
// tries again.
func (j *journal) checkpoint(empty func(*journalfile.Writer) error) {
	defer j.checkpoints.Done()
	j.mu.Lock()
	previous := j.previous
	logs := slices.Collect(maps.Keys(previous.logs))
	j.mu.Unlock()
	err := eachConcurrently(logs, checkpointConcurrency, func(l *Log) error { return l.flushJournaled(j) })
	if err == nil && j.lastRenamed() != nil {
		err = j.dir.syncEntries()
	}
	mayEmpty := err == nil && !j.isClosed.Load() && j.dir.checkOnline() == nil
	if mayEmpty && j.handleError(empty(&previous.Writer)) == nil {
		j.mu.Lock()
		clear(previous.logs)
		j.mu.Unlock()
	}
	j.writeMu.Lock()
	defer j.writeMu.Unlock()
	j.isCheckpointing = false
}

// checkpointJournals is a periodic task that empties the journals that traffic does not fill. It releases their disk
// space, and with it their copies of records that have since been deleted.
func (s *Store) checkpointJournals(time.Time) {
	s.forEachDir("journal", func(d *logDir) {
		j := d.journal
		if j == nil || !d.acceptsPeriodicWrites() {
			return
		}
		j.writeMu.Lock()
		isRotated := !j.wasFilled && j.rotateLocked()
		j.wasFilled = false
		j.writeMu.Unlock()
		if isRotated {
			j.startCheckpoint((*journalfile.Writer).Truncate)
		}
	})
}

// close closes the files once a running checkpoint has ended. It must precede the closing of the logs. j may be nil.
func (j *journal) close() {
	if j == nil {
		return
	}
	j.writeMu.Lock()
	wasClosed := j.isClosed.Swap(true)
	j.writeMu.Unlock()
	j.checkpoints.Wait()
	if !wasClosed {
		_ = errors.Join(j.active.File.Close(), j.previous.File.Close()) // Every write was synced.
	}
}

// remove deletes the files of a closed journal, once every log has synced its own. j may be nil.
func (j *journal) remove() error {
	if j == nil {
		return nil
	}
	return j.dir.removeJournalFiles(j.previous.File.Name(), j.active.File.Name(), j.previous.Used() > 0)
}

// removeJournalFiles deletes both files of the journal. The caller must then sync d.
func (d *logDir) removeJournalFiles(older, newer string, olderHasFrames bool) error {
	if err := d.fs.Remove(older); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if olderHasFrames { // The newer file may have their cancellations.
		if err := d.fs.SyncDir(d.path); err != nil {
			return err
		}
	}
	if err := d.fs.Remove(newer); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
