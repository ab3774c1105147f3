package logstore

import (
	"errors"
	"fmt"
	"io"
	"math"
	"path/filepath"

	"minikafka/internal/lib/invariant"
	"minikafka/internal/lib/vfs"
	"minikafka/logstore/internal/layout"
	"minikafka/logstore/internal/segmentfile"
)

// Flush makes all records up to the log end offset durable in the log's own files. It returns ErrDiskFull if the
// sync lacks space, and can then be repeated. Any other failed sync takes the log directory offline and is never
// retried, because the kernel may have dropped the dirty pages.
func (l *Log) Flush() error {
	if target := l.leo.Load(); l.recoveryPoint.Load() >= target {
		return l.checkOnline()
	}
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	return l.flushLocked()
}

// flushLocked implements Flush. The caller must hold flushMu.
func (l *Log) flushLocked() error {
	if err := l.checkOnline(); err != nil {
		return err
	}
	if l.recoveryPoint.Load() >= l.leo.Load() {
		return nil
	}
	// Hold appendMu because an append publishes the log end offset before the segment size. A flush
	// that saw only the new offset would skip the sync and still advance the recovery point.
	l.appendMu.Lock()
	end, segments := l.leo.Load(), l.segments()
	l.appendMu.Unlock()
	return l.flushSegments(segments[segments.floor(l.recoveryPoint.Load()):], end)
}

// unflushedSegments returns the segment that contains the recovery point, and the later ones.
func (l *Log) unflushedSegments() segmentList { return l.segments().startingAt(l.recoveryPoint.Load()) }

// flushInactive syncs all inactive segments and their indexes.
func (l *Log) flushInactive() error {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	if err := l.checkOnline(); err != nil {
		return err
	}
	segments := l.segments()
	end := segments.active().base
	if l.recoveryPoint.Load() >= end {
		return nil
	}
	return l.flushSegments(segments[segments.floor(l.recoveryPoint.Load()):len(segments)-1], end)
}

// flushSegments syncs the segments and advances the recovery point to end. The caller must hold flushMu.
func (l *Log) flushSegments(segments segmentList, end int64) error {
	active := l.segments().active()
	if err := l.syncSegments(segments); err != nil {
		return err
	}
	// Below the recovery point, recovery reads leader epochs only from the checkpoint file. A
	// standalone log is recovered from its start.
	if err := l.epochs.PersistWith(end, !l.env.standalone /* sync */); err != nil {
		return l.handleIOError("writing the leader epochs of", err)
	}
	// If the segment was rolled during the flush, its indexes were not synced. Keep the recovery
	// point below its end so that they are not trusted.
	l.appendMu.Lock()
	if l.segments().active() != active {
		end = min(end, active.base)
	}
	if invariant.Enabled && end > l.leo.Load() {
		invariant.Check(false, "%s was flushed up to %d, above the log end %d", l.tp, end, l.leo.Load())
	}
	l.recoveryPoint.Store(max(end, l.recoveryPoint.Load()))
	l.appendMu.Unlock()
	l.lastFlush.Store(l.clock.Now().UnixMilli())
	l.manifest.current.Store(false) // The manifest has the sizes of flushed segments only.
	return nil
}

// syncSegments syncs the segments and their directory entries. It also syncs the indexes of inactive segments,
// because recovery rebuilds indexes only from the segment that contains the recovery point. The caller must hold
// flushMu.
func (l *Log) syncSegments(segments segmentList) error {
	if err := l.makeDirDurable(); err != nil {
		return err
	}
	active := l.segments().active()
	for _, s := range segments {
		if err := s.sync(s != active /* indexes */); err != nil && !errors.Is(err, errSegmentRemoved) {
			return l.handleSyncError(s, err)
		}
	}
	if !l.dirDirty.Load() {
		return nil
	}
	return l.syncDirLocked()
}

// SyncDir makes the entries of the log's directory durable, including files that the caller has put
// there. The next flush then need not sync the directory.
func (l *Log) SyncDir() error {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	return l.syncDirLocked()
}

// syncDirLocked implements SyncDir. The caller must hold flushMu.
func (l *Log) syncDirLocked() error {
	l.dirDirty.Store(false) // An entry that is added during the sync sets it again.
	if err := l.fs.SyncDir(l.path().get()); err != nil {
		return l.handleIOError("flushing the directory of", err)
	}
	return nil
}

// handleSyncError handles a failed sync of s. Some file systems allocate space only then, so a full disk leaves the
// log online, provided that the bytes can be written again for the next sync.
func (l *Log) handleSyncError(s *segment, cause error) error {
	if vfs.IsDiskFull(cause) && !l.env.standalone {
		l.logDir().markFull()
		l.logDir().invalidateRunningMarker() // After a kill, the page cache no longer proves that all writes survived.
		// Writing them now also keeps the pages in the cache.
		if err := s.rewriteUnsynced(); err == nil || vfs.IsDiskFull(err) {
			return fmt.Errorf("%w: flushing %s: %w", ErrDiskFull, l.tp, cause)
		}
	}
	err := l.handleIOError("flushing", cause)
	// A restart must not find the unwritten pages in the cache. It replays the journal, because the directory is
	// offline by now.
	if l.IsDurable() {
		s.dropUnflushedPages()
	}
	return err
}

// rewriteUnsynced verifies the batches that a failed sync has not made durable, and writes them again. The kernel
// has marked their pages as clean, or has dropped them.
func (s *segment) rewriteUnsynced() error {
	f, err := s.log.acquire()
	if err != nil {
		return err
	}
	defer s.log.release()
	r := segmentfile.NewBatchReader(f, s.synced.Load(), s.size.Load(), nil)
	for {
		h, batch, err := r.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			_, err = f.WriteAt(batch, h.Position)
		}
		if err != nil {
			return err
		}
	}
}

// IsDurable reports whether flush.messages is 1, so that nothing is acknowledged before it is durable.
func (l *Log) IsDurable() bool { return l.config.Load().FlushMessages == 1 }

// flushLogStart makes the log start offset durable if StartNeedsFlush. On a full disk it waits for space, but
// without locks, because only the deletion of segments may free any.
func (l *Log) flushLogStart() error {
	if !l.StartNeedsFlush() {
		return nil
	}
	err := l.env.retry.do(l.path().get(), isExhaustion, l.SaveLogStart)
	if isExhaustion(err) && l.checkOnline() == nil {
		return nil // The store is starting or closing, or the log is being deleted. flushedStart is unchanged.
	}
	return err
}

// SaveLogStart writes the log start offset to both files that loading reads it from. The manifest takes
// precedence, but a power failure can lose or tear it.
func (l *Log) SaveLogStart() error {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	if err := l.checkOnline(); err != nil {
		return err
	}
	start := l.logStart.Load()
	d := l.logDir()
	if err := l.saveManifest(); err != nil {
		return err
	}
	// One checkpoint covers all logs of the directory, so another log's flush may have written it.
	if d.checkpointedOffset(layout.LogStartFile, l.tp) < start {
		if err := l.env.writeCheckpoint(d, layout.LogStartFile, true); err != nil {
			return err
		}
	}
	l.flushedStart.Store(start)
	return nil
}

// dropUnflushedPages evicts a segment from the page cache after a failed sync. Linux marks the pages that
// it could not write as clean, so a restarted process would read them and take its own sync for a success.
// Only flush.messages=1 guarantees that the journal has their acknowledged records, so other logs must keep them.
func (s *segment) dropUnflushedPages() {
	if f, err := s.log.acquire(); err == nil {
		f.DropCache(0, math.MaxInt64)
		s.log.release()
	}
}

// makeDirDurable syncs partition.metadata and the partition's directory entry before the first
// flush, because a log without a topic ID would be treated as stray. Doing this on the first append
// would cost three syncs per new log. The caller must hold flushMu.
func (l *Log) makeDirDurable() error {
	if l.dirDurable {
		return nil
	}
	if err := layout.SyncFile(l.fs, filepath.Join(l.path().get(), layout.PartitionMetadataFile)); err != nil {
		return l.handleIOError("flushing partition.metadata of", err)
	}
	l.dirDirty.Store(true) // The caller syncs the partition directory last.
	if err := l.logDir().syncNewLogs(); err != nil {
		return l.handleIOError("flushing the directory of", err)
	}
	l.dirDurable = true
	l.isNew = false
	return nil
}
