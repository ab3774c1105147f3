package logstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"minikafka/internal/lib/vfs"
	"minikafka/logstore/internal/journal"
)

// A directory's journal lets one sync satisfy flush.messages for many logs (ADR 0058). It receives a copy of the bytes
// that were appended to their active segments, and is read only at startup (journalreplay.go). It is an optimization:
// whenever it is absent, full or unsuitable, a log is flushed directly.
//
// Invariants:
//
//   - An entry continues its segment's durable bytes. The earlier segments and all directory entries are synced, so a
//     replay only writes to files that exist.
//   - The journal never advances the recovery point. Recovery thus verifies replayed bytes like any unflushed ones.
//   - A checkpoint syncs the segments of all logs with entries, and only then releases these entries.
//   - An entry is replayed only if its partition directory has the marker file that the entry names. The marker is
//     durable before the first entry. Before a log loses records or its directory is renamed, it syncs its segment
//     and then durably deletes the marker (leaveJournal). Its next marker has another name.
const (
	journalFile = ".journal"
	// The name of a marker continues with the journal's ID, a random token and deletedSuffix. Like the manifest, it is
	// deleted by every other broker that loads the log, so no entry is replayed into a log that they have written.
	journalMarkerPrefix = "09223372036854775807.journal-"

	// maxJournalEntryBytes is the number of bytes above which a log is flushed directly, so that they are written once.
	maxJournalEntryBytes = 16 << 10
	// A journal takes at most 1/journalSpaceDivisor of the free disk space.
	journalSpaceDivisor = 64
	// checkpointConcurrency is the number of logs that a checkpoint flushes at a time. More would delay the commits.
	checkpointConcurrency = 4
)

// JournalConfig configures the journal of each log directory. Only tests set it.
type JournalConfig struct {
	// Bytes is the size of the file. Zero means 32 MiB.
	Bytes int64
	// MinFlushes is the number of simultaneous flushes at which the journal is created. Zero means 4.
	MinFlushes int
}

func (c JournalConfig) withDefaults() JournalConfig {
	return JournalConfig{Bytes: cmp.Or(c.Bytes, 32<<20), MinFlushes: cmp.Or(c.MinFlushes, 4)}
}

// dirJournal is the journal of a log directory.
type dirJournal struct {
	config JournalConfig
	// id is the ID of the intact journal that startup has found, or else a new one. It is immutable afterwards.
	id     uint64
	writer atomic.Pointer[journal.Writer] // Nil until enough flushes have coincided.
	// isDue is set while the scheduler should create the journal or checkpoint it.
	isDue atomic.Bool
	wake  func() // Wakes the scheduler.

	// mu guards the use of writer and the following fields, and is held across a sync. Its holder never waits
	// for a lock of a log.
	mu    sync.Mutex
	frame journal.Frame
	// logs holds the logs that have committed an entry since the last checkpoint began.
	logs map[*Log]struct{}
}

// journalState is the state of a log that uses the journal.
type journalState struct {
	// end is an offset below which all records are durable, in the journal or in the segments.
	end atomic.Int64
	// token names the log's marker, and is 0 if it has none. It changes under Log.flushMu.
	token atomic.Uint64
	// The first size bytes of segment are durable. No other segment depends on the journal. Both change under
	// Log.flushMu.
	segment *segment
	size    atomic.Int64
	// wasLost is Condition.LostJournal.
	wasLost atomic.Bool
	// unreported is the result of Log.ConfirmEnd.
	unreported atomic.Pointer[JournalLoss]
}

// randomID returns a number that is not 0 and that clients cannot predict.
func randomID() uint64 {
	return rand.Uint64() | 1 //nolint:gosec // The global generator is ChaCha8, seeded by the operating system.
}

func journalMarkerName(id, token uint64) string {
	return fmt.Sprintf("%s%016x-%016x%s", journalMarkerPrefix, id, token, deletedSuffix)
}

// flushedEnd returns the offset below which all records survive a power failure.
func (l *Log) flushedEnd() int64 { return max(l.recoveryPoint.Load(), l.journal.end.Load()) }

// mayUseJournal is a lock-free estimate of whether addEntry can succeed. It keeps a large flush from first waiting
// for a commit.
func (f queuedFlush) mayUseJournal() bool {
	j, segments := &f.log.journal, f.log.segments()
	if j.token.Load() == 0 {
		return false
	}
	s := segments.active()
	size, durable := s.size.Load(), s.synced.Load()
	if journaled := j.size.Load(); journaled <= size { // A larger value belongs to an earlier segment.
		durable = max(durable, journaled)
	}
	return size-durable <= maxJournalEntryBytes
}

// joinJournal creates the log's marker if its directory has a journal. The next direct flush makes it durable.
func (f queuedFlush) joinJournal() {
	l := f.log
	if l.logDir().journal.writer.Load() == nil || l.journal.token.Load() != 0 || !l.config.Load().flushesByCount() {
		return
	}
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	d, token := l.logDir(), randomID()
	if d.journal.writer.Load() == nil || l.checkOnline() != nil { // The log may have moved.
		return
	}
	marker := filepath.Join(l.path().get(), journalMarkerName(d.journal.id, token))
	// After an error, the log continues with direct flushes, which detect a failed disk.
	if writeInPlace(d.directFS, marker, nil, false) == nil {
		l.dirDirty.Store(true)
		l.journal.token.Store(token)
	}
}

// leaveJournal makes the log independent of its entries, and then keeps them from being replayed. An error takes the
// directory offline. The caller must hold flushMu.
func (l *Log) leaveJournal() error {
	token, d, dir := l.journal.token.Load(), l.logDir(), l.path().get()
	if token == 0 {
		return nil
	}
	if err := l.journal.syncSegment(d, l.config.Load()); err != nil {
		return err
	}
	err := d.fs.Remove(filepath.Join(dir, journalMarkerName(d.journal.id, token)))
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		err = d.fs.SyncDir(dir)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return d.handleJournalError(err)
	}
	l.journal.token.Store(0)
	return nil
}

// syncSegment syncs the segment that depends on the journal of d, even if its log is offline. The caller must hold
// Log.flushMu.
func (j *journalState) syncSegment(d *logDir, c *Config) error {
	// A sync that follows a failed one can succeed although the data is lost.
	if err := d.checkOnline(); err != nil || j.segment == nil {
		return err
	}
	switch err := j.segment.sync(false); {
	case errors.Is(err, errSegmentRemoved): // The store is closing.
		return fmt.Errorf("%w: %w", ErrStorage, err)
	case err != nil:
		j.segment.dropUnflushedPages(c)
		return d.handleJournalError(err)
	}
	j.segment = nil
	return nil
}

// journalEntry describes the entry that a commit has added for a log.
type journalEntry struct {
	segment   *segment
	size, end int64 // The segment's size and the log's end offset after the entry.
}

// addEntry adds the log's unflushed bytes to the frame of d. It reports false if the log must be flushed directly.
// The caller must hold flushMu. It does not take appendMu, which a roll can hold for long.
func (f queuedFlush) addEntry(d *logDir, capacity int64) (e journalEntry, ok bool) {
	l := f.log
	token := l.journal.token.Load()
	if token == 0 || l.logDir() != d || l.checkOnline() != nil || l.StartNeedsFlush() {
		return e, false
	}
	// A roll sets dirDirty before it publishes the segment, so load them in the opposite order.
	s := l.segments().active()
	isRestDurable := l.dirDurable && !l.dirDirty.Load() && l.recoveryPoint.Load() >= s.base && !s.truncated.Load()
	from := s.synced.Load()
	if s == l.journal.segment {
		from = max(from, l.journal.size.Load())
	}
	e = journalEntry{segment: s, size: s.size.Load()}
	name, size := filepath.Base(l.path().get()), e.size-from
	isSmall := size <= maxJournalEntryBytes && d.journal.frame.Size()+journal.EntrySize(name, size) <= capacity
	if !isRestDurable || size <= 0 || !isSmall {
		return e, false
	}
	entry := journal.Entry{Log: name, Token: token, Segment: s.base, Position: from}
	err := d.journal.frame.Add(entry, int(size), func(data []byte) (err error) {
		e.end, err = s.readBatches(data, from)
		return err
	})
	return e, err == nil
}

// readBatches fills data with the complete batches at position, and returns the offset after them.
func (s *segment) readBatches(data []byte, position int64) (end int64, err error) {
	f, err := s.log.acquire(false)
	if err != nil {
		return 0, err
	}
	defer s.log.release()
	if err := readFull(f, data, position); err != nil {
		return 0, err
	}
	for len(data) > 0 {
		h, err := parseHeader(data, 0)
		if err != nil || h.endPosition() > int64(len(data)) {
			return 0, cmp.Or(err, errPartialBatch)
		}
		data, end = data[h.size:], h.lastOffset+1
	}
	return end, nil
}

// commit makes the records of as many logs as possible durable with one sync. Before that sync, it calls flushDirectly
// for each of the others. An error takes the directory offline, unless it is journal.ErrNotWritten.
func (d *logDir) commit(group []queuedFlush, flushDirectly func(queuedFlush)) (committed []queuedFlush, err error) {
	j := &d.journal
	w := j.writer.Load()
	j.mu.Lock()
	defer j.mu.Unlock()
	j.frame.Reset()
	entries, capacity := make([]journalEntry, 0, len(group)), w.Capacity()
	committed = group[:0]
	for _, f := range group {
		// One busy log must not delay the others. This also rules out a deadlock with the holders of two locks.
		if !f.log.flushMu.TryLock() {
			flushDirectly(f)
		} else if e, ok := f.addEntry(d, capacity); ok {
			committed, entries = append(committed, f), append(entries, e)
		} else {
			f.log.flushMu.Unlock()
			flushDirectly(f)
		}
	}
	if len(committed) > 0 {
		err = d.handleJournalError(w.Commit(&j.frame))
	}
	now := d.clock.Now().UnixMilli()
	for i, f := range committed {
		if l, e := f.log, entries[i]; err == nil {
			l.journal.segment = e.segment
			l.journal.size.Store(e.size)
			l.journal.end.Store(e.end)
			l.lastFlush.Store(now)
			j.logs[l] = struct{}{}
		}
		f.log.flushMu.Unlock()
	}
	if w.IsHalfFull() {
		j.requestMaintenance()
	}
	return committed, err
}

func (d *logDir) handleJournalError(err error) error {
	if err == nil || errors.Is(err, journal.ErrNotWritten) {
		return err
	}
	d.markOffline(fmt.Errorf("journaling: %w", err))
	return d.checkOnline()
}

func (d *logDir) journalPath() string { return filepath.Join(d.path, journalFile) }

func (j *dirJournal) requestMaintenance() {
	if !j.isDue.Swap(true) {
		j.wake()
	}
}

// maintainJournal creates or checkpoints the journal. If that is not possible now, it stays due, and logs are flushed
// directly in the meantime.
func (d *logDir) maintainJournal(isStopping func() bool) {
	// A flush that waits for space would block retention.
	mustPause := func() bool { return !d.acceptsPeriodicWrites() || d.isExhausted() || isStopping() }
	switch {
	case mustPause():
	case d.journal.writer.Load() == nil:
		d.createJournal()
	default:
		d.checkpointJournal(mustPause)
	}
}

func (d *logDir) createJournal() {
	j := &d.journal
	free, err := d.availableBytes()
	size := j.config.Bytes
	if err == nil {
		size = min(size, free/journalSpaceDivisor)
	}
	if size < journal.MinSize {
		return
	}
	w, err := journal.Create(d.directFS, d.journalPath(), j.id, randomID(), size)
	switch {
	case err == nil:
		j.logs = map[*Log]struct{}{}
		j.writer.Store(w)
		j.isDue.Store(false)
		d.logger.Info("created a journal for concurrent flushes", "file", d.journalPath(), "bytes", size)
	case vfs.IsDiskFull(err), vfs.IsUnsupported(err):
		j.config.Bytes = 0 // Free space does not show a quota, which each attempt would exhaust again.
		d.logger.Warn("failed to create a journal; each log is flushed separately until restart", "error", err)
	case !vfs.IsTooManyOpenFiles(err):
		_ = d.handleJournalError(err) // It is logged.
	}
}

// checkpointJournal flushes the logs that have entries, and then releases these entries. Commits continue meanwhile.
func (d *logDir) checkpointJournal(mustPause func() bool) {
	j := &d.journal
	w := j.writer.Load()
	j.mu.Lock()
	end, logs, isHalfFull := w.End(), j.logs, w.IsHalfFull()
	j.logs = make(map[*Log]struct{}, len(logs))
	j.mu.Unlock()
	if len(logs) == 0 && !isHalfFull {
		j.isDue.Store(false)
		return
	}
	err := d.flushJournaledLogs(logs, mustPause)
	j.mu.Lock()
	defer j.mu.Unlock()
	if err != nil || d.checkOnline() != nil || d.handleJournalError(w.Release(end)) != nil {
		maps.Copy(j.logs, logs)
		return
	}
	j.isDue.Store(false) // The next commit sets it again if necessary.
}

// flushJournaledLogs makes the logs independent of their entries.
func (d *logDir) flushJournaledLogs(logs map[*Log]struct{}, mustPause func() bool) error {
	// The order keeps a simulation reproducible.
	sorted := slices.SortedFunc(maps.Keys(logs), func(a, b *Log) int {
		return cmp.Or(cmp.Compare(a.tp.Topic, b.tp.Topic), cmp.Compare(a.tp.Partition, b.tp.Partition))
	})
	return eachConcurrently(sorted, d.flushes.limit(checkpointConcurrency), func(l *Log) error {
		if mustPause() {
			return context.Canceled
		}
		isFlushed := l.logDir() == d && l.Flush() == nil
		l.flushMu.Lock()
		defer l.flushMu.Unlock()
		token := l.journal.token.Load()
		if token == 0 || l.logDir() != d { // The log has left the journal, as it does before it moves.
			return nil
		}
		// An operator may have deleted all files with deletedSuffix. The next flush then creates a new marker.
		_, err := d.fs.Stat(filepath.Join(l.path().get(), journalMarkerName(d.journal.id, token)))
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return l.leaveJournal()
		case isFlushed:
			return nil
		}
		return l.journal.syncSegment(d, l.config.Load())
	})
}

// closeJournal closes the journal. If the logs are all closed and synced, it deletes the entries and the markers.
func (d *logDir) closeJournal(logs []*Log, isSynced bool) error {
	w := d.journal.writer.Load()
	if w == nil {
		return nil
	}
	if err := w.Close(); err != nil || !isSynced {
		return err
	}
	for _, l := range logs {
		if token := l.journal.token.Load(); token != 0 && l.logDir() == d {
			// A marker that remains matters only if its log is copied to another directory.
			_ = d.fs.Remove(filepath.Join(l.path().get(), journalMarkerName(d.journal.id, token)))
		}
	}
	return d.emptyJournal()
}

// emptyJournal discards all entries. The file stays, because markers without a journal are evidence of a loss.
func (d *logDir) emptyJournal() error {
	empty := journal.Empty(d.journal.id)
	if err := WriteAtomic(d.fs, d.journalPath(), empty); !vfs.IsDiskFull(err) {
		return err
	}
	// The broker must start even without reserve files. This needs no space, but a power failure can tear it.
	return overwriteFile(d.fs, d.journalPath(), empty, true)
}
