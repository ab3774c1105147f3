package logstore

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"

	"minikafka/internal/lib/vfs"
	"minikafka/logstore/internal/epochs"
	"minikafka/logstore/internal/layout"
	"minikafka/logstore/internal/producers"
	"minikafka/logstore/internal/segmentfile"
)

// checkpointState holds a log's checkpointed offsets and shutdown status. Offsets without a
// checkpoint entry are zero.
type checkpointState struct {
	recoveryPoint, logStart, highWatermark int64
	// cleanShutdown is set if the last shutdown was clean.
	cleanShutdown bool
	// hasFinalLogStart is set if a clean shutdown has checkpointed logStart, so no retention can have followed.
	hasFinalLogStart bool
	// writesIntact is set if even the unsynced writes of the previous process survived (see
	// runningMarkerFile).
	writesIntact bool
	compacted    bool // compacted is set if compaction may have left offset gaps in the log.
	// cleanedTo is the first uncompacted offset, or -1 if the checkpoint has no entry.
	cleanedTo int64
}

// loadEvidence is what loading knows about a log's files and other copies. Its methods decide whether a
// tail is torn or an end is lost. They may read segments, but change nothing.
type loadEvidence struct {
	checkpoint checkpointState
	replicas   Redundancy
	onDisk     segmentFiles
	loaded     segmentList
	expected   *manifest // Nil if the log has no intact manifest.
}

// logLoader holds the temporary state for loading and recovering a log (Kafka's LogLoader). See
// also recover.go, fastrecovery.go and recovertail.go.
type logLoader struct {
	*Log
	loadEvidence
	// refetchesEnd is set if the last segments are missing, and the replica fetches them again like new records.
	refetchesEnd bool
	// producerStateOffset is the offset up to which producer state has been rebuilt, or <= 0 if
	// none has.
	producerStateOffset int64
}

func newLogLoader(l *Log, c checkpointState, r Redundancy) *logLoader {
	return &logLoader{Log: l, loadEvidence: loadEvidence{checkpoint: c, replicas: r}}
}

// logRebuild logs that a file which the broker can rebuild failed to load with err. A torn file is expected
// after a power failure, so it is then no warning.
func (l *logLoader) logRebuild(message string, err error) {
	level := slog.LevelWarn
	if !l.lostNoWrites() && !vfs.IsUnreadable(err) {
		level = slog.LevelInfo
	}
	l.logger.Log(context.Background(), level, message, "error", err)
}

// open opens the partition directory and recovers the segments that may be torn
// (docs/internals/storage-format.md). If it returns a *CorruptError, no records were removed.
func (l *logLoader) open() error {
	l.assertLeftJournal("recovering")
	files, err := l.scanSegmentFiles()
	if err != nil {
		return err
	}
	l.onDisk = files
	l.orphanedIndexBases = files.orphans
	l.loaded = l.openSegments(files)
	if err := l.load(); err != nil {
		return err
	}
	l.installTxnIndexes()
	if err := l.verifyLogEnd(); err != nil {
		return err
	}
	if files.corruption == nil {
		return nil
	}
	return l.restoreCorruption(files.corruption)
}

// load recovers the segments and the state that is derived from them, in the order that recover.go
// describes. A log without segments, or one that ends below its log start offset, gets an empty
// segment at that offset. The leader epochs are rebuilt if their file is missing, malformed or wrong.
func (l *logLoader) load() error {
	l.applyManifest()
	l.forgetLostSegments()
	if len(l.loaded) == 0 {
		if err := l.checkEmptiedDir(); err != nil {
			return err
		}
		s, err := l.createSegment(l.checkpoint.logStart)
		if err != nil {
			return err
		}
		l.loaded = segmentList{s}
	}
	rebuildEpochs, err := l.loadEpochCache()
	if err != nil {
		return err
	}
	// Recovery from the first segment sees every leader epoch.
	epochsRecovered := !l.checkpoint.cleanShutdown && l.loaded.floor(l.checkpoint.recoveryPoint) == 0
	l.logStart.Store(l.startOffset())
	end, err := l.recoverSegments()
	if err != nil {
		return err
	}
	if err := l.checkLogEnd(end); err != nil {
		return err
	}
	if end < l.checkpoint.logStart {
		l.logger.Warn("log end offset is below the checkpointed log start offset; resetting the log",
			"logEndOffset", end, "logStartOffset", l.checkpoint.logStart)
		l.loaded, err = l.replaceWithEmptySegment(l.loaded, l.checkpoint.logStart)
		if err != nil {
			return err
		}
		end = l.checkpoint.logStart
		epochsRecovered = false
	}
	l.publishSegments(end)
	if err := l.checkSegments(); err != nil {
		return err
	}

	rebuildEpochs = rebuildEpochs && !epochsRecovered
	if !rebuildEpochs {
		rebuildEpochs, err = l.epochsContradictLog()
		if err != nil {
			return err
		}
	}
	if rebuildEpochs {
		if err := l.rebuildEpochs(); err != nil {
			return err
		}
	}
	if err := l.trimEpochs(); err != nil {
		return err
	}
	if err := l.trimSnapshots(); err != nil {
		return err
	}
	return l.loadProducerState()
}

// publishSegments installs the recovered segments and initializes the log's offsets.
func (l *logLoader) publishSegments(end int64) {
	for _, s := range l.loaded {
		if !l.env.standalone { // The metadata log is verified entirely at startup.
			s.loadedSize = s.size.Load()
		}
	}
	l.segmentList.Store(&l.loaded)
	l.leo.Store(end)
	l.logStart.Store(l.startOffset())
	l.recoveryPoint.Store(min(l.checkpoint.recoveryPoint, end))
	if l.checkpoint.cleanShutdown {
		l.recoveryPoint.Store(end)
	}
	l.highWatermark.Store(min(max(l.checkpoint.highWatermark, l.logStart.Load()), end))
	l.lastFlush.Store(l.clock.Now().UnixMilli())
	// A crashed process may have left unsynced directory entries.
	l.dirDirty.Store(!l.checkpoint.cleanShutdown)
	l.dirDurable = l.recoveryPoint.Load() > l.logStart.Load()
	l.assertOffsets()
}

// replaceWithEmptySegment deletes the segments and creates an empty one at base.
func (l *logLoader) replaceWithEmptySegment(segments segmentList, base int64) (segmentList, error) {
	if err := l.removeManifest(); err != nil {
		return nil, err
	}
	if err := l.removeSegments(segments, 0); err != nil {
		return nil, err
	}
	s, err := l.createSegment(base)
	if err != nil {
		return nil, err
	}
	return segmentList{s}, nil
}

// segmentFiles lists the files in a partition directory. logs maps base offsets to .log file sizes.
type segmentFiles struct {
	logs       map[int64]int64
	indexed    map[int64]bool // Segments with an .index file and no corrupt .txnindex file.
	snapshots  []int64        // Producer snapshot offsets in ascending order.
	corruption []byte         // Contents of corruptionFile, or nil if it does not exist.
	manifest   []byte         // Contents of manifestFile, or nil if it does not exist.
	orphans    []int64        // See Log.orphanedIndexBases.

	txns map[int64][]segmentfile.TxnEntry // Entries of the .txnindex files by base offset.
	// txnsVerified holds the segments whose transaction index the manifest confirms or recovery has rebuilt.
	txnsVerified map[int64]bool
}

// scanSegmentFiles lists the partition directory. It also recovers interrupted compactions and
// removes .deleted files and orphaned indexes.
func (l *logLoader) scanSegmentFiles() (segmentFiles, error) {
	dir := l.path().get()
	files := segmentFiles{
		logs: map[int64]int64{}, indexed: map[int64]bool{},
		txns: map[int64][]segmentfile.TxnEntry{}, txnsVerified: map[int64]bool{},
	}
	entries, err := l.fs.ReadDir(dir)
	if err != nil {
		return files, err
	}
	swapped, err := recoverSwapFiles(l.fs, dir, entries)
	if err != nil {
		return files, err
	}
	if swapped {
		entries, err = l.fs.ReadDir(dir)
		if err != nil {
			return files, err
		}
	}
	var indexFiles []string
	for _, e := range entries {
		base, suffix, ok := layout.ParseSegmentFileName(e.Name())
		switch {
		case e.Name() == futureMarkerFile:
			// The log may now receive records, so a later start must not take it for a future log.
			err = removeFutureMarker(l.fs, l.path().get())
		case e.Name() == corruptionFile:
			files.corruption, err = l.fs.ReadFile(filepath.Join(dir, corruptionFile))
		case e.Name() == manifestFile:
			files.manifest, err = l.fs.ReadFile(l.manifestPath())
			if vfs.IsUnreadable(err) {
				files.manifest = []byte{} // It is replaced, like an incomplete one.
				err = nil
			}
		case !ok || e.IsDir():
		case strings.HasSuffix(suffix, layout.DeletedSuffix):
			err = l.fs.Remove(filepath.Join(dir, e.Name()))
		case suffix == layout.LogSuffix:
			info, err := e.Info()
			if err != nil {
				return files, err
			}
			files.logs[base] = info.Size()
		case suffix == layout.IndexSuffix:
			files.indexed[base] = true
			indexFiles = append(indexFiles, e.Name())
		case suffix == layout.SnapshotSuffix:
			files.snapshots = append(files.snapshots, base)
		case suffix == layout.TxnIndexSuffix:
			err = l.scanTxnIndex(&files, filepath.Join(dir, e.Name()), base)
			indexFiles = append(indexFiles, e.Name())
		case suffix == layout.TimeIndexSuffix:
			indexFiles = append(indexFiles, e.Name())
		}
		if err != nil {
			return files, err
		}
	}
	// An index without a .log file is evidence of a lost segment; see classifyGap.
	orphans, err := l.removeOrphanedIndexes(indexFiles, files)
	if !swapped { // An interrupted swap can leave the indexes of the segments that it replaced.
		files.orphans = orphans
	}
	return files, err
}

// scanTxnIndex adds a transaction index to files, or forces its rebuild if it is corrupt.
func (l *logLoader) scanTxnIndex(files *segmentFiles, path string, base int64) error {
	x, err := segmentfile.LoadTxnIndex(l.fs, path, base)
	if errors.Is(err, segmentfile.ErrCorruptIndex) {
		l.logRebuild("rebuilding corrupt transaction index", err)
		files.indexed[base] = false // The .index file sorts earlier, so it cannot set the flag again.
		return nil
	}
	if err != nil {
		return err
	}
	files.txns[base] = x.Entries()
	return nil
}

// removeOrphanedIndexes removes index files that have no .log file and returns their base offsets.
func (l *logLoader) removeOrphanedIndexes(indexFiles []string, files segmentFiles) (bases []int64, err error) {
	for _, name := range indexFiles {
		base, _, _ := layout.ParseSegmentFileName(name)
		if _, ok := files.logs[base]; ok {
			continue
		}
		if err := l.fs.Remove(filepath.Join(l.path().get(), name)); err != nil {
			return nil, err
		}
		bases = append(bases, base)
	}
	return bases, nil
}

// openSegments returns a segment for each .log file, sorted by base offset.
func (l *logLoader) openSegments(files segmentFiles) segmentList {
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

// loadEpochCache reads leader-epoch-checkpoint and reports whether the cache must be rebuilt from
// the batches.
func (l *logLoader) loadEpochCache() (rebuild bool, err error) {
	path := filepath.Join(l.path().get(), layout.EpochsFile)
	l.epochs, err = epochs.LoadCache(l.fs, path)
	if errors.Is(err, layout.ErrMalformedCheckpoint) || vfs.IsUnreadable(err) {
		l.logRebuild("rebuilding malformed leader epoch checkpoint", err)
		l.epochs = epochs.NewCacheOverMalformedFile(l.fs, path)
		return true, nil
	}
	if err != nil {
		return false, err
	}
	if l.env.standalone { // Its flushes do not sync the file, and it has no manifest to reveal a torn one.
		l.epochs.ResetInMemory(nil)
	}
	return len(l.epochs.Entries()) == 0, nil
}

// rebuildEpochs rebuilds the leader epoch cache from all batch headers. It discards the epochs
// found during recovery, which cover only the recovered segments.
func (l *logLoader) rebuildEpochs() error {
	var e epochs.Entries
	err := l.segments().eachHeader(l.logStart.Load(), func(h *segmentfile.Header) error {
		if h.LeaderEpoch >= 0 && h.LeaderEpoch != e.Latest() {
			e = e.Assign(h.LeaderEpoch, h.BaseOffset)
		}
		return nil
	})
	l.epochs.ResetInMemory(e)
	return err
}

// trimEpochs truncates the leader epoch cache to the log's offset range and persists the epochs
// found during recovery, unless the next recovery would find them again.
func (l *logLoader) trimEpochs() error {
	var err error
	switch end := l.leo.Load(); {
	case l.epochs.LacksOnlyEpochsIn(l.recoveryPoint.Load(), end):
		// As before the crash, the next flush persists them. Doing so now would cost two fsyncs per log.
	case l.epochs.HasFile():
		err = l.epochs.TruncateFromEnd(end)
	case l.logDir().isExhausted():
		// The log must load to be deleted from. Until a flush creates the file, each load rebuilds it.
		l.epochs.ResetInMemory(l.epochs.Entries().TruncateFromEnd(end))
	default:
		// Create a missing file with Persist, which unlike TruncateFromEnd needs no fsync.
		if err := l.epochs.Persist(end); err != nil {
			return err
		}
		err = l.epochs.TruncateFromEnd(end)
	}
	if err != nil {
		return err
	}
	l.epochs.TruncateFromStartInMemory(l.logStart.Load())
	// Clear the epoch cache of an empty log, because the checkpoint file may lack the epochs of the
	// last deleted records.
	if l.logStart.Load() >= l.leo.Load() {
		l.epochs.ResetInMemory(epochs.Entries{})
	}
	return nil
}

// trimSnapshots durably deletes the producer snapshots of lost records. New records reuse their
// offsets, and the journal can acknowledge those without a sync of the partition directory.
func (l *logLoader) trimSnapshots() error {
	end := l.leo.Load()
	if !slices.ContainsFunc(l.onDisk.snapshots, func(offset int64) bool { return offset > end }) {
		return nil
	}
	return l.removeSnapshotsAbove(end)
}

// recoverEpoch adds the leader epoch of a recovered batch to the cache. See trimEpochs.
func (l *logLoader) recoverEpoch(h *segmentfile.Header) {
	if h.LeaderEpoch > l.epochs.Entries().Latest() {
		l.epochs.AssignInMemory(h.LeaderEpoch, h.BaseOffset)
	}
}

// loadProducerState rebuilds producer state up to the log end offset unless recovery already did.
// It deletes snapshots that are neither the newest nor at a segment base offset. After an unclean
// shutdown it also deletes torn snapshots in the recovered range. Older snapshots, possibly
// thousands, are validated on use.
func (l *logLoader) loadProducerState() error {
	snapshots := l.onDisk.snapshots
	end := l.leo.Load()
	newest := int64(-1)
	// Recovery may have written snapshots at the base offsets of segments, but not at offset 0.
	if !l.checkpoint.cleanShutdown && l.loaded.active().base > 0 {
		var err error
		snapshots, err = l.snapshots().list()
		if err != nil {
			return err
		}
	}
	for _, offset := range snapshots {
		if offset <= end {
			newest = offset
		}
	}
	retained := snapshots[:0:0]
	recoveredFrom := l.loaded[l.loaded.floor(l.checkpoint.recoveryPoint)].base
	err := l.snapshots().remove(snapshots, func(offset int64) bool {
		isNewestInActiveSegment := offset == newest && offset > l.loaded.active().base
		isAtSegmentBase := l.loaded[l.loaded.floor(offset)].base == offset
		isNeeded := isNewestInActiveSegment || isAtSegmentBase
		if offset > end || !isNeeded {
			return false
		}
		mayBeTorn := !l.checkpoint.cleanShutdown && offset >= recoveredFrom
		if mayBeTorn && l.isSnapshotCorrupt(offset) {
			return false
		}
		retained = append(retained, offset)
		return true
	})
	if err != nil {
		return err
	}
	// producerStateOffset is also 0 if recovery has rebuilt nothing.
	if l.producerStateOffset != end || end == 0 {
		if err := l.restoreProducers(l.loaded, retained, end); err != nil {
			return err
		}
	}
	l.producers.CompleteWriteTimes(end, l.clock.Now().UnixMilli())
	l.publishUnstableTxns()
	return nil
}

// isSnapshotCorrupt reports whether the producer snapshot at offset fails with producers.ErrCorruptSnapshot.
func (l *logLoader) isSnapshotCorrupt(offset int64) bool {
	data, err := l.snapshots().read(offset)
	if err == nil {
		err = producers.ValidateSnapshot(data)
	}
	return errors.Is(err, producers.ErrCorruptSnapshot)
}
