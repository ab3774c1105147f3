package logstore

import (
	"errors"
	"strings"

	"minikafka/internal/lib/invariant"
	"minikafka/logstore/internal/journalfile"
	"minikafka/logstore/internal/layout"
	"minikafka/logstore/internal/segmentfile"
)

// This file is a log's side of the journal (journal.go).
//
// Invariants:
//
//   - An entry continues durable bytes of the active segment, whose directory entries are durable too. The only
//     exception is a new log, which a replay can create from its first entry.
//   - While a replay could write to a segment, its batches do not change, unless it is deleted. Before a log truncates
//     or rewrites a segment, or moves, it syncs its files and durably cancels its entries (leaveJournal).
//     The steps that make such a change call assertLeftJournal.
//   - A deleted or stray log does not wait for its cancellation, so a crash can bring it back, as if it had not been
//     renamed yet. First the rename becomes durable, then the cancellation, and only then does the next log of that
//     name exist (logDir.syncRenames). A log that comes back thus has its topic ID and its records.
//   - The journal does not advance the recovery point, so recovery verifies replayed bytes like any unflushed ones.

// maxJournalEntryBytes is the amount of new bytes above which a log syncs its own segment. Writing more
// than that twice costs more than the sync.
const maxJournalEntryBytes = 128 << 10

// durableEnd returns the offset below which all records survive a power failure.
func (l *Log) durableEnd() int64 { return max(l.recoveryPoint.Load(), l.journaledEnd.Load()) }

// durableSize returns the number of bytes of the .log file that survive a power failure.
func (s *segment) durableSize() int64 { return max(s.synced.Load(), s.journaled.Load()) }

// MayUseJournal is a lock-free estimate of whether the next flush shares the journal's sync. It keeps the others from
// first waiting for that sync.
func (l *Log) MayUseJournal() bool {
	if l.logDir().journal == nil || l.checkOnline() != nil || l.StartNeedsFlush() {
		return false
	}
	s := l.segments().active()
	return s.size.Load()-s.durableSize() <= maxJournalEntryBytes
}

// journaledRange is the result of a journal entry that is not durable yet.
type journaledRange struct {
	segment   *segment
	size, end int64 // The entry ends at this file position and offset.
}

// addJournalEntry copies the bytes that are not durable to frame. ok is false if the log must sync its own
// files instead. The caller must hold flushMu until it has called markJournaled, or the write has failed.
// It does not take appendMu, so that one stalled append cannot delay the other logs.
func (l *Log) addJournalEntry(frame *journalfile.Frame) (r journaledRange, ok bool) {
	if !l.MayUseJournal() {
		return r, false
	}
	// A roll sets dirDirty before it publishes the segment, so the segment must be loaded first.
	s := l.segments().active()
	isReachable := s.wasReplayed || (l.dirDurable && !l.dirDirty.Load())
	canBeCreated := l.isNew && s.base == 0
	continuesDurableBytes := s.base <= l.durableEnd() && !s.truncated.Load() && !s.syncFailed.Load()
	position := s.durableSize()
	r = journaledRange{segment: s, size: s.size.Load()}
	if (!isReachable && !canBeCreated) || !continuesDurableBytes || r.size == position {
		return r, false
	}
	f, err := s.log.acquire()
	if err != nil {
		return r, false // The log's own flush reports the error.
	}
	defer s.log.release()
	anchor := journalfile.AnchorSize(position)
	entry := journalfile.Entry{Partition: l.tp, TopicID: l.topicID, Base: s.base, Position: position}
	err = frame.Add(entry, int(anchor+r.size-position), func(data []byte) error {
		if err := segmentfile.ReadFull(f, data, position-anchor); err != nil {
			return err
		}
		return segmentfile.EachBatch(data[anchor:], position, func(h segmentfile.Header, _ []byte) error {
			r.end = h.LastOffset + 1
			return nil
		})
	})
	return r, err == nil
}

// markJournaled records that the entry for r is durable.
func (l *Log) markJournaled(r journaledRange) {
	r.segment.journaled.Store(r.size)
	l.journaledEnd.Store(r.end)
}

// leaveJournal makes the log's files independent of the journal. It must precede any change to stored bytes other
// than the deletion of a segment, and any move. The caller must hold flushMu.
func (l *Log) leaveJournal() error {
	l.isNew = false
	j := l.logDir().journal
	if j.hasEntriesOf(l) {
		if err := l.syncJournaledFiles(); err != nil {
			return err
		}
		j.queueCancellation(l)
	}
	if !j.hasQueuedCancellation(l.tp) { // A failed call leaves one.
		return nil
	}
	return l.env.retry.do(l.path().get(), isDiskFullError, j.writeCancellations)
}

// assertLeftJournal checks in tests that no replay can undo a change, which leaveJournal must precede. It compares
// names, because the entries may be those of an earlier Log with the same files.
func (l *Log) assertLeftJournal(change string) {
	if !invariant.Enabled {
		return
	}
	d := l.logDir()
	if d.journal.mayReplay(l.tp) {
		invariant.Check(false, "%s %s, which has entries in the journal of %s", change, l.tp, d.path)
	}
}

// syncJournaledFiles syncs what the log's entries cover. Unlike a flush, it creates no file, so it also works on
// a full disk and for a corrupt log. The caller must hold flushMu.
func (l *Log) syncJournaledFiles() error {
	if err := l.logDir().checkOnline(); err != nil {
		return err
	}
	return l.syncSegments(l.unflushedSegments())
}

// flushJournaled makes the log's entries in j unnecessary, for a checkpoint.
func (l *Log) flushJournaled(j *journal) error {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	switch {
	case j.isClosed.Load():
		return errClosed
	case !j.hasEntriesOf(l):
		return nil
	case l.checkOnline() != nil, l.DirFull():
		return l.syncJournaledFiles()
	}
	return l.flushLocked()
}

// syncForRename prepares the rename to dir of a log that has entries. A deletion does not wait for the disk.
// The caller must hold flushMu.
func (l *Log) syncForRename(dir string) error {
	if strings.HasSuffix(dir, layout.DeleteDirSuffix) {
		return nil
	}
	if err := l.syncJournaledFiles(); !errors.Is(err, ErrDiskFull) {
		return err
	}
	return nil // A stray log may lack its end, but must not block the log that replaces it.
}
