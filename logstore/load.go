package logstore

import (
	"cmp"
	"errors"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// checkpointed is what the checkpoint files say of a log; zero when they say nothing.
type checkpointed struct {
	recoveryPoint, logStart, highWatermark int64
	clean                                  bool  // the last stop was clean
	intact                                 bool  // it was a kill, and every write of before is still there
	compacted                              bool  // offsets may be missing between batches
	cleanedTo                              int64 // -1: never compacted
}

// loading is a log that is being opened, with what only that needs to know. recover.go verifies what a power failure may have
// left, recoverkilled.go what a kill may have; recovertail.go tells a torn tail from a corrupt log.
type loading struct {
	*Log
	was    checkpointed
	onDisk segmentFiles
	found  segmentList
	// producersAt is the offset that the producer state was brought to; 0 and below: none.
	producersAt int64
}

// load opens a partition's directory: what is whole and trusted is only looked at, what a kill may have
// torn is read and verified (docs/internals/storage-format.md). A *CorruptError leaves everything as it was.
func (l *Log) load(was checkpointed) error {
	files, err := l.sweep()
	if err != nil {
		return err
	}
	w := &loading{Log: l, was: was, onDisk: files, found: l.openSegments(files)}
	return w.load()
}

func (l *loading) load() error {
	if len(l.found) == 0 {
		s, err := l.createSegment(l.was.logStart)
		if err != nil {
			return err
		}
		l.found = segmentList{s}
	}
	rebuildEpochs, err := l.loadEpochCache()
	if err != nil {
		return err
	}
	noted := !l.was.clean && l.found.floor(l.was.recoveryPoint) == 0 // recovery notes the epochs that it meets: here all
	l.logStart.Store(max(l.was.logStart, l.found[0].base))
	end, err := l.recoverSegments()
	if err != nil {
		return err
	}
	if end < l.was.logStart {
		l.logger.Warn("the log ends below its checkpointed start: starting anew there", "logEndOffset", end, "logStartOffset", l.was.logStart)
		if l.found, err = l.replaceAll(l.found, l.was.logStart); err != nil {
			return err
		}
		end, noted = l.was.logStart, false
	}
	l.show(end)
	if rebuildEpochs && !noted {
		if err := l.rebuildEpochs(); err != nil {
			return err
		}
	}
	if err := l.trimEpochs(); err != nil {
		return err
	}
	return l.loadProducers()
}

// show makes the recovered segments the log.
func (l *loading) show(end int64) {
	l.list.Store(&l.found)
	l.leo.Store(end)
	l.logStart.Store(max(l.was.logStart, l.found[0].base))
	l.recoveryPoint.Store(min(l.was.recoveryPoint, end))
	if l.was.clean {
		l.recoveryPoint.Store(end)
	}
	l.highWatermark.Store(min(max(l.was.highWatermark, l.logStart.Load()), end))
	l.lastFlush.Store(l.clock.Now().UnixMilli())
	l.newFiles.Store(!l.was.clean) // nobody knows which names the last process left unsynced
	l.dirDurable = l.recoveryPoint.Load() > l.logStart.Load()
}

// replaceAll removes the segments and starts empty at base.
func (l *Log) replaceAll(segments segmentList, base int64) (segmentList, error) {
	if err := l.removeSegments(segments, 0); err != nil {
		return nil, err
	}
	s, err := l.createSegment(base)
	if err != nil {
		return nil, err
	}
	return segmentList{s}, nil
}

// segmentFiles are the sizes of a directory's segment files by base offset.
type segmentFiles struct {
	logs      map[int64]int64
	indexed   map[int64]bool // segments that have an .index, and no corrupt .txnindex
	snapshots []int64        // offsets, ascending
}

// sweep lists the directory, finishes or undoes what compaction left, and removes what was deleted
// before the stop, and indexes without a log.
func (l *Log) sweep() (segmentFiles, error) {
	dir := l.path().get()
	files := segmentFiles{logs: map[int64]int64{}, indexed: map[int64]bool{}}
	entries, err := l.fs.ReadDir(dir)
	if err != nil {
		return files, err
	}
	swapped, err := l.finishSwaps(entries)
	if err != nil {
		return files, err
	}
	if swapped {
		if entries, err = l.fs.ReadDir(dir); err != nil {
			return files, err
		}
	}
	var derived []string
	for _, e := range entries {
		base, suffix, ok := parseSegmentFileName(e.Name())
		switch {
		case e.Name() == copyMarker:
			if err := unmark(l); err != nil {
				return files, err
			}
		case !ok || e.IsDir():
		case strings.HasSuffix(suffix, deletedSuffix):
			if err := l.fs.Remove(filepath.Join(dir, e.Name())); err != nil {
				return files, err
			}
		case suffix == logSuffix:
			info, err := e.Info()
			if err != nil {
				return files, err
			}
			files.logs[base] = info.Size()
		case suffix == indexSuffix:
			files.indexed[base] = true
			derived = append(derived, e.Name())
		case suffix == snapshotSuffix:
			files.snapshots = append(files.snapshots, base)
		case suffix == txnIndexSuffix:
			_, err := loadAborted(l.fs, filepath.Join(dir, e.Name()), base)
			if errors.Is(err, errCorruptIndex) {
				l.logger.Warn("rebuilding a transaction index", "err", err)
				files.indexed[base] = false // its .index was listed before
			} else if err != nil {
				return files, err
			}
			derived = append(derived, e.Name())
		case suffix == timeIndexSuffix:
			derived = append(derived, e.Name())
		}
	}
	return files, l.removeOrphans(derived, files)
}

// removeOrphans removes indexes without a log.
func (l *Log) removeOrphans(derived []string, files segmentFiles) error {
	for _, name := range derived {
		base, _, _ := parseSegmentFileName(name)
		if _, ok := files.logs[base]; ok {
			continue
		}
		if err := l.fs.Remove(filepath.Join(l.path().get(), name)); err != nil {
			return err
		}
	}
	return nil
}

// parseSegmentFileName splits "00000000000000000042.log" and the like; what follows the digits is the suffix.
func parseSegmentFileName(name string) (base int64, suffix string, ok bool) {
	const digits = 20
	if len(name) <= digits || name[digits] != '.' {
		return 0, "", false
	}
	base, err := strconv.ParseInt(name[:digits], 10, 64)
	return base, name[digits:], err == nil && base >= 0
}

// openSegments makes the segments of the files, sorted, with the sizes of the files.
func (l *Log) openSegments(files segmentFiles) segmentList {
	segments := make(segmentList, 0, len(files.logs))
	for base, size := range files.logs {
		s := newSegment(l.files, l.path(), base, l.clock.Now(), l.config.Load())
		s.size.Store(size)
		s.synced.Store(0)
		s.maxTimestamp.Store(timestampUnknown)
		segments = append(segments, s)
	}
	slices.SortFunc(segments, func(a, b *segment) int { return cmp.Compare(a.base, b.base) })
	return segments
}

// loadEpochCache reads leader-epoch-checkpoint; rebuild says that it has to be made from the batches.
func (l *Log) loadEpochCache() (rebuild bool, err error) {
	path := filepath.Join(l.path().get(), epochsFile)
	l.epochs, err = loadEpochs(l.fs, path)
	if errors.Is(err, errMalformedCheckpoint) {
		l.logger.Warn("rebuilding the leader epochs", "err", err)
		l.epochs = newEpochCache(l.fs, path)
		l.epochs.exists = true
		return true, nil
	}
	return err == nil && len(l.epochs.entries()) == 0, err
}

// rebuildEpochs makes the leader-epoch cache from the batches' headers. What recovery noted begins where it began to read.
func (l *Log) rebuildEpochs() error {
	var e epochEntries
	err := l.eachHeader(l.logStart.Load(), func(h *batchHeader) error {
		if h.epoch >= 0 && h.epoch != e.latest() {
			e = e.assign(h.epoch, h.baseOffset)
		}
		return nil
	})
	l.epochs.value.Store(&e)
	return err
}

// trimEpochs holds the cache against what the log holds: recovery may have cut, and records of an epoch
// may have been written without the cache's file.
func (l *Log) trimEpochs() error {
	if err := l.epochs.truncateFromEnd(l.leo.Load()); err != nil {
		return err
	}
	l.epochs.truncateFromStart(l.logStart.Load())
	if l.logStart.Load() >= l.leo.Load() { // the file may not know the epochs of the last records, which are gone
		l.epochs.value.Store(&epochEntries{})
	}
	return nil
}

// noteEpoch is for recovery. trimEpochs writes the file.
func (l *Log) noteEpoch(h *batchHeader) {
	if h.epoch > l.epochs.entries().latest() {
		l.epochs.assignInMemory(h.epoch, h.baseOffset)
	}
}

// loadProducers brings the producer state to the log end, if recovery did not. Snapshots that no segment begins at are
// removed, except the newest. After an unclean stop those that a crash tore are removed, too, from the segment on where recovery began:
// there are thousands further back, and producerStateAt drops a damaged one when it is needed.
func (l *loading) loadProducers() error {
	snapshots, end, newest := l.onDisk.snapshots, l.leo.Load(), int64(-1)
	if !l.was.clean { // recovery wrote some
		var err error
		if snapshots, err = l.snapshots(); err != nil {
			return err
		}
	}
	for _, at := range snapshots {
		if at <= end {
			newest = at
		}
	}
	kept, whole := snapshots[:0:0], l.found[l.found.floor(l.was.recoveryPoint)].base
	err := l.dropSnapshots(snapshots, func(at int64) bool {
		keep := at <= end && (at == newest && at > l.found.active().base || l.found[l.found.floor(at)].base == at)
		if keep && !l.was.clean && at >= whole {
			data, err := l.fs.ReadFile(l.snapshotPath(at))
			if err == nil {
				_, err = parseSnapshot(data)
			}
			keep = !errors.Is(err, errCorruptSnapshot)
		}
		if keep {
			kept = append(kept, at)
		}
		return keep
	})
	if err == nil && (l.producersAt != end || end == 0) {
		err = l.restoreProducers(l.found, kept, end)
	}
	if err == nil {
		l.updateUnstable()
	}
	return err
}
