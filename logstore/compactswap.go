package logstore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"minikafka/internal/lib/vfs"
	"minikafka/logstore/internal/layout"
	"minikafka/logstore/internal/segmentfile"
)

// segmentSuffixes lists the suffixes of a segment's log and index files.
//
//nolint:gochecknoglobals // a constant list
var segmentSuffixes = [...]string{layout.LogSuffix, layout.IndexSuffix, layout.TimeIndexSuffix, layout.TxnIndexSuffix}

// cleanedSegment is the output segment of a compaction. Until it is swapped in, its files have a
// temporary suffix and its indexes stay in memory.
type cleanedSegment struct {
	segment *segment
	// inputBytes is the total size of the segments that the cleaned segment replaces.
	inputBytes int64
}

// append writes and indexes batches at the end of the cleaned segment.
func (c *cleanedSegment) append(b []byte, indexInterval int32) error {
	s := c.segment
	if err := s.write(b, true); err != nil {
		return err
	}
	if err := s.indexAppended(b, indexInterval); err != nil {
		return err
	}
	s.size.Add(int64(len(b)))
	return nil
}

func (c *cleanedSegment) txnIndex() *segmentfile.TxnIndex { return c.segment.txnIndex }

// finalize writes the indexes and syncs all .cleaned files.
func (c *cleanedSegment) finalize() error {
	s := c.segment
	if err := s.trim(); err != nil {
		return err
	}
	if err := s.timeIndex.MaybeAppend(s.maxTimestamp.Load(), s.maxTimestampOffset, true); err != nil {
		return err
	}
	if err := errors.Join(s.writeIndexFiles(s, layout.CleanedSuffix, true), s.txnIndex.Sync()); err != nil {
		return err
	}
	return s.sync(false)
}

// renameToSwap renames the .cleaned files to .swap. If startup finds a remaining .cleaned file, it
// rolls back the swap.
func (c *cleanedSegment) renameToSwap() error {
	if err := c.renameIndexes(layout.CleanedSuffix, layout.SwapSuffix); err != nil {
		return err
	}
	return c.segment.log.rename(layout.LogSuffix + layout.SwapSuffix)
}

// removeSwapSuffix gives the .swap files their final names. The .log is renamed first, because
// startup deletes the log and index files that a .log.swap replaces.
func (c *cleanedSegment) removeSwapSuffix() error {
	if err := c.segment.log.rename(layout.LogSuffix); err != nil {
		return err
	}
	return c.renameIndexes(layout.SwapSuffix, "")
}

func (c *cleanedSegment) renameIndexes(from, to string) error {
	s := c.segment
	for _, suffix := range segmentSuffixes[1:] {
		err := s.log.cache.fs.Rename(s.filePath(suffix+from), s.filePath(suffix+to))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// discardCleaned removes the .cleaned files of a failed compaction. Startup removes any that
// remain.
func (l *Log) discardCleaned(c *cleanedSegment) {
	if l.logDir().checkOnline() != nil {
		return
	}
	s := c.segment
	s.log.openMu.Lock()
	suffix := s.log.suffix
	s.log.openMu.Unlock()
	if suffix != layout.LogSuffix+layout.CleanedSuffix {
		return // The swap has started. The next startup completes it.
	}
	s.log.close()
	for _, suffix := range segmentSuffixes {
		err := l.fs.Remove(s.filePath(suffix + layout.CleanedSuffix))
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			l.cleanerLogger().Warn("failed to remove incomplete cleaned segment", "error", err)
		}
	}
}

// replaceSegments replaces a group of segments with their cleaned segment. A crash at any step
// leaves either the old segments or, once the .swap names are durable, the new one
// (docs/internals/storage-format.md). The in-memory list changes atomically, and active readers
// keep the old files open.
//
// Holding flushMu blocks truncation, deletion and flushes during the renames, but not appends.
func (l *Log) replaceSegments(c *cleanedSegment, group segmentList, truncationSeq int64) error {
	l.flushMu.Lock()
	defer l.flushMu.Unlock()
	if err := l.checkOnline(); err != nil {
		return err
	}
	hasChanged := l.truncationSeq.Load() != truncationSeq || !slices.Contains(l.segments(), group[0])
	if hasChanged || l.corruption.first() != nil {
		return errCompactionAborted
	}
	// Compaction keeps only the last of the batches that a producer may retry.
	if err := l.syncProducerSnapshot(l.segments().active().base); err != nil {
		return err
	}
	if err := l.leaveJournal(); err != nil {
		return err
	}
	// After a crash, a manifest that lists the old segments would make the swap look like a loss.
	if err := l.removeManifest(); err != nil {
		return err
	}
	failed := func(err error) error { return l.handleIOError("replacing a cleaned segment of", err) }
	if err := c.renameToSwap(); err != nil {
		return failed(err)
	}
	if err := l.fs.SyncDir(l.path().get()); err != nil {
		return failed(err)
	}
	// This is the commit point: from here on, startup completes the swap. Publish the new segment
	// before closing the old ones, so that a reader that loses its segment finds the new one on retry.
	l.swapIn(c.segment, group)
	if err := l.removeSegments(slices.Clone(group), l.config.Load().FileDeleteDelay); err != nil {
		return err
	}
	for _, merged := range group[1:] {
		if err := l.snapshots().remove([]int64{merged.base}, nil /* keep */); err != nil {
			return failed(err)
		}
	}
	// Removal of the old segments must be durable before the .swap suffix is removed.
	if err := l.fs.SyncDir(l.path().get()); err != nil {
		return failed(err)
	}
	if err := c.removeSwapSuffix(); err != nil {
		return failed(err)
	}
	if err := l.fs.SyncDir(l.path().get()); err != nil {
		return failed(err)
	}
	s := c.segment
	s.indexMu.Lock()
	s.txnIndex.SetPath(s.filePath(layout.TxnIndexSuffix))
	// Lookups now use the index files.
	s.offsetIndex = nil
	s.timeIndex = nil
	s.indexMu.Unlock()
	return l.saveManifest()
}

// swapIn publishes a segment list in which s replaces group, and any other segment with its base offset.
func (l *Log) swapIn(s *segment, group segmentList) {
	l.assertLeftJournal("replacing a segment of")
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	old := l.segments()
	isReplaced := func(other *segment) bool { return other.base == s.base || slices.Contains(group, other) }
	next := slices.DeleteFunc(slices.Clone(old), isReplaced)
	next = slices.Insert(next, len(old.below(s.base)), s)
	l.setSegments(next)
}

// recoverSwapFiles rolls back an interrupted compaction that left .cleaned files and completes one
// that left only .swap files. It reports whether it changed the directory.
func recoverSwapFiles(fsys vfs.FS, dir string, entries []fs.DirEntry) (changed bool, err error) {
	minCleanedBase := int64(-1) // Swaps at or above the lowest .cleaned base offset are incomplete.
	var cleaned, swaps []string
	for _, e := range entries {
		base, suffix, ok := layout.ParseSegmentFileName(e.Name())
		switch {
		case !ok:
		case strings.HasSuffix(suffix, layout.CleanedSuffix):
			if minCleanedBase < 0 || base < minCleanedBase {
				minCleanedBase = base
			}
			cleaned = append(cleaned, e.Name())
		case suffix == layout.LogSuffix+layout.SwapSuffix:
			// Process the .log first, because doing so deletes the old index files.
			swaps = slices.Insert(swaps, 0, e.Name())
		case strings.HasSuffix(suffix, layout.SwapSuffix):
			swaps = append(swaps, e.Name())
		}
	}
	for _, name := range swaps {
		if base, _, _ := layout.ParseSegmentFileName(name); minCleanedBase >= 0 && base >= minCleanedBase {
			err = fsys.Remove(filepath.Join(dir, name))
		} else {
			err = completeSwap(fsys, dir, name, entries)
		}
		if err != nil {
			return true, err
		}
	}
	// Only the .cleaned files mark a swap as incomplete, so the removal of its .swap files must be
	// durable first. Otherwise a second crash could install new indexes over the old segment.
	if len(swaps) > 0 && len(cleaned) > 0 {
		if err := fsys.SyncDir(dir); err != nil {
			return true, err
		}
	}
	for _, name := range cleaned {
		if err := fsys.Remove(filepath.Join(dir, name)); err != nil {
			return true, err
		}
	}
	return len(swaps)+len(cleaned) > 0, nil
}

// completeSwap removes the .swap suffix from a file. For a .log file it first deletes the replaced
// segments.
func completeSwap(fsys vfs.FS, dir, name string, entries []fs.DirEntry) error {
	base, suffix, _ := layout.ParseSegmentFileName(name)
	if suffix == layout.LogSuffix+layout.SwapSuffix {
		end, err := readFileEndOffset(fsys, filepath.Join(dir, name), base)
		if err != nil {
			return err
		}
		for _, e := range entries {
			other, suffix, ok := layout.ParseSegmentFileName(e.Name())
			isSegmentFile := ok && slices.Contains(segmentSuffixes[:], suffix)
			isReplaced := base <= other && other < end
			if !isSegmentFile || !isReplaced {
				continue
			}
			if err := fsys.Remove(filepath.Join(dir, e.Name())); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
		// The old segments must not reappear after the .swap suffix is removed.
		if err := fsys.SyncDir(dir); err != nil {
			return err
		}
	}
	return fsys.Rename(filepath.Join(dir, name), filepath.Join(dir, strings.TrimSuffix(name, layout.SwapSuffix)))
}

// readFileEndOffset returns the offset after the last batch of a segment file.
func readFileEndOffset(fsys vfs.FS, path string, base int64) (int64, error) {
	f, err := fsys.OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		return 0, err
	}
	defer func() { _ = f.Close() }() // Closing a read-only file cannot lose data.
	size, err := f.Size()
	if err != nil {
		return 0, err
	}
	end := base
	position := int64(0)
	err = segmentfile.EachHeader(f, 0, size, func(h *segmentfile.Header) error {
		end = h.LastOffset + 1
		position = h.EndPosition()
		return nil
	})
	if err != nil {
		return 0, fmt.Errorf("reading batch header in %s at position %d: %w", path, position, err)
	}
	return end, nil
}
