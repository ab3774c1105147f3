package logstore

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"

	"minikafka/internal/lib/vfs"
	"minikafka/logstore/internal/journalfile"
	"minikafka/logstore/internal/layout"
	"minikafka/logstore/internal/segmentfile"
	"minikafka/protocol"
)

// This file empties the journal that a crash has left, before any log of its directory is loaded. After a power
// failure it first writes the entries back. It then syncs the files that they name, and only then deletes the
// journal, so it can be repeated after another crash. Loading does not repeat these syncs (resumeJournaling).
//
// A replay never removes a record. Meanwhile, an operator may have replaced a log, or a broker that ignores the
// journal may have written to it. An entry is therefore skipped, with the later ones of its segment, unless:
//
//   - the partition directory has the entry's topic ID, or none;
//   - the segment exists, or the entry starts a new log and the directory has no segment;
//   - the file has the entry's anchor bytes, so that the entry continues it;
//   - the file has no other valid batch where the entry has one, and no later segment has the entry's offsets.
//
// A damaged journal ends early. Its logs are then recovered like any that have lost their unflushed end, or whose
// truncation was interrupted.

// journalSource is a journal file at startup.
type journalSource struct {
	path       string
	generation uint64
	hasFrames  bool
}

// segmentName identifies a segment of a log that is not loaded.
type segmentName struct {
	tp   TopicPartition
	base int64
}

// replayedSegment is the state of a segment with live entries.
type replayedSegment struct {
	dir      dirPath
	file     cachedFile
	nextBase int64 // The base offset of the next segment, or math.MaxInt64.
	isNew    bool  // The entries start the log, so its directory may not be durable.
	// isSkipped is set if the remaining entries must not be written.
	isSkipped bool
}

// journalReplay holds the state of one replay.
type journalReplay struct {
	dir      *logDir
	files    *fileCache
	retry    *retryFS
	sources  [2]journalSource // The older file comes first.
	segments map[segmentName]*replayedSegment
	buf      []byte

	restoredBytes int64
}

var errOtherRecords = errors.New("the log has other records in its place")

// recoverJournal replaces the journal of d with an empty one, and returns the segments that it has
// synced. The caller must then sync d.
func (s *Store) recoverJournal(d *logDir) (synced map[TopicPartition][]int64, err error) {
	r := &journalReplay{dir: d, files: s.files, retry: s.retry}
	err = s.retry.do(journalPaths(d.path)[0], vfs.IsDiskFull, func() error {
		err := r.run(s.syncFSThreshold)
		if vfs.IsDiskFull(err) {
			// A failed sync drops its pages, so the next replay must write them again.
			d.writesIntact = false
			d.invalidateRunningMarker()
		}
		return err
	})
	if err == nil {
		err = d.removeJournalFiles(r.sources[0].path, r.sources[1].path, r.sources[0].hasFrames)
	}
	if err != nil {
		return nil, fmt.Errorf("replaying the journal of %s: %w", d.path, err)
	}
	return r.syncedSegments(), s.openJournal(d)
}

func (r *journalReplay) run(syncFSThreshold int) error {
	d := r.dir
	if err := r.findSources(); err != nil || !r.sources[1].hasFrames {
		return err
	}
	if d.hadCleanShutdown {
		d.logger.Warn("discarding the journal, because another broker has used the directory since it was written",
			"dir", d.path)
		return nil
	}
	r.segments = map[segmentName]*replayedSegment{}
	defer func() {
		for _, s := range r.segments {
			s.file.close()
		}
	}()
	if err := r.eachLiveEntry(r.replayEntry); err != nil {
		return err
	}
	if !d.writesIntact {
		for _, s := range r.segments {
			// A copy-on-write file system may need space for this, but never exposes stale data.
			if err := s.eraseBeyondEnd(); err != nil && !vfs.IsDiskFull(err) {
				return err
			}
		}
	}
	if r.restoredBytes > 0 {
		d.logger.Info("restored records from the journal", "dir", d.path, "bytes", r.restoredBytes)
		var err error
		if d.scan.entries, err = d.fs.ReadDir(d.path); err != nil { // The replay may have created logs.
			return err
		}
	}
	return r.syncSegments(syncFSThreshold)
}

// findSources orders the files by age. A file without frames counts as the older one.
func (r *journalReplay) findSources() error {
	errFound := errors.New("found a frame")
	for i, path := range journalPaths(r.dir.path) {
		source := &r.sources[i]
		source.path = path
		err := r.eachFrame(path, func(generation uint64, _ []journalfile.Entry) error {
			source.generation = generation
			source.hasFrames = true
			return errFound
		})
		if err != nil && !source.hasFrames {
			return err
		}
	}
	if r.sources[0].generation > r.sources[1].generation {
		slices.Reverse(r.sources[:])
	}
	return nil
}

// eachFrame calls f for each frame of a file, until f fails. A missing file has none, and a bad sector ends it.
func (r *journalReplay) eachFrame(path string, f func(generation uint64, entries []journalfile.Entry) error) error {
	file, err := r.dir.fs.OpenFile(path, os.O_RDONLY, 0)
	var reader *journalfile.Reader
	if err == nil {
		defer func() { _ = file.Close() }() // The file is only read.
		reader, err = journalfile.NewReader(file)
	}
	for err == nil {
		var entries []journalfile.Entry
		if entries, err = reader.Next(); err != nil {
			break
		}
		if err := f(reader.Generation(), entries); err != nil {
			return err
		}
	}
	switch {
	case vfs.IsUnreadable(err):
		r.dir.logger.Warn("failed to read the journal; logs may have lost their last records",
			"file", path, "error", err)
	case !errors.Is(err, io.EOF) && !errors.Is(err, fs.ErrNotExist):
		return err
	}
	return nil
}

// eachLiveEntry calls f, in order, for each entry that is not canceled. It reads the journal twice, so that its
// memory does not grow with the journal's size.
func (r *journalReplay) eachLiveEntry(f func(journalfile.Entry) error) error {
	eachEntry := func(f func(index [2]int, e journalfile.Entry) error) error {
		for i, source := range r.sources {
			index := [2]int{i, 0}
			err := r.eachFrame(source.path, func(_ uint64, entries []journalfile.Entry) error {
				for _, e := range entries {
					index[1]++
					if err := f(index, e); err != nil {
						return err
					}
				}
				return nil
			})
			if err != nil {
				return err
			}
		}
		return nil
	}
	canceledUpTo := map[TopicPartition][2]int{}
	err := eachEntry(func(index [2]int, e journalfile.Entry) error {
		if len(e.Data) == 0 {
			canceledUpTo[e.Partition] = index
		}
		return nil
	})
	if err != nil {
		return err
	}
	return eachEntry(func(index [2]int, e journalfile.Entry) error {
		if canceled := canceledUpTo[e.Partition]; slices.Compare(index[:], canceled[:]) <= 0 {
			return nil
		}
		return f(e)
	})
}

// replayEntry writes one entry back, unless the process was only killed and so has lost no write.
func (r *journalReplay) replayEntry(e journalfile.Entry) error {
	name := segmentName{e.Partition, e.Base}
	s := r.segments[name]
	var err error
	if s == nil {
		s = &replayedSegment{isNew: e.Base == 0 && e.Position == 0, isSkipped: r.dir.writesIntact}
		s.dir.set(filepath.Join(r.dir.path, e.Partition.DirName()))
		s.file = cachedFile{cache: r.files, dir: &s.dir, base: e.Base, suffix: layout.LogSuffix}
		r.segments[name] = s
		if !s.isSkipped {
			err = r.prepareSegment(s, e)
		}
	}
	if err == nil && !s.isSkipped {
		err = r.restore(s, e)
	}
	if errors.Is(err, errOtherRecords) {
		s.isSkipped = true
		r.dir.logger.Warn("not restoring records from the journal", "file", s.file.path(), "position", e.Position,
			"reason", err)
		return nil
	}
	return err
}

// prepareSegment finds the segment of e, its first live entry, and creates what a new log lacks.
func (r *journalReplay) prepareSegment(s *replayedSegment, e journalfile.Entry) error {
	fsys := r.dir.fs
	dir := s.dir.get()
	entries, err := fsys.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	var bases []int64 // In ascending order, like the names.
	for _, entry := range entries {
		if base, suffix, ok := layout.ParseSegmentFileName(entry.Name()); ok && suffix == layout.LogSuffix {
			bases = append(bases, base)
		}
	}
	i, exists := slices.BinarySearch(bases, e.Base)
	createsSegment := s.isNew && len(bases) == 0
	// Otherwise retention has deleted the segment, or loading reports it as missing.
	s.isSkipped = !exists && !createsSegment
	s.nextBase = math.MaxInt64
	if i+1 < len(bases) {
		s.nextBase = bases[i+1]
	}

	id, err := layout.ReadPartitionMetadata(fsys, dir)
	lacksID := errors.Is(err, fs.ErrNotExist) || errors.Is(err, layout.ErrMalformedFile)
	switch {
	case err == nil && id != e.TopicID:
		return errOtherRecords
	case lacksID && s.isNew:
		if err := fsys.MkdirAll(dir, dirMode); err != nil {
			return err
		}
		return writeNewPartitionMetadata(fsys, dir, e.TopicID)
	case lacksID, vfs.IsUnreadable(err):
		return nil // Loading restores it.
	}
	return err
}

// restore writes the batches of e to its segment.
func (r *journalReplay) restore(s *replayedSegment, e journalfile.Entry) error {
	f, err := s.file.acquireOrCreate()
	if err != nil {
		return err
	}
	defer s.file.release()
	isIntact, err := r.compare(f, e, s.nextBase)
	// A sector that a power failure has torn can be unreadable until it is written again.
	if err != nil && !vfs.IsUnreadable(err) {
		return err
	}
	batches := e.Data[journalfile.AnchorSize(e.Position):]
	if !isIntact {
		r.restoredBytes += int64(len(batches))
	}
	// Even intact bytes are written, because after a failed sync they may be only in the page cache.
	err = r.retry.do(f.Name(), vfs.IsDiskFull, func() error {
		_, err := f.WriteAt(batches, e.Position)
		return err
	})
	if isIntact && vfs.IsDiskFull(err) {
		return nil // A copy-on-write file system needs space for that, but the broker must start to free any.
	}
	return err
}

// compare reports whether f already has the batches of e. It returns errOtherRecords if they must not be written.
func (r *journalReplay) compare(f vfs.File, e journalfile.Entry, nextBase int64) (isIntact bool, err error) {
	anchor := journalfile.AnchorSize(e.Position)
	r.buf = slices.Grow(r.buf[:0], len(e.Data))[:len(e.Data)]
	n, err := f.ReadAt(r.buf, e.Position-anchor)
	if err != nil && !errors.Is(err, io.EOF) {
		return false, err
	}
	stored := r.buf[:n]
	if !bytes.HasPrefix(stored, e.Data[:anchor]) {
		return false, errOtherRecords
	}
	isIntact = bytes.Equal(stored, e.Data)
	return isIntact, segmentfile.EachBatch(e.Data[anchor:], e.Position, func(h segmentfile.Header, batch []byte) error {
		if h.LastOffset >= nextBase {
			return errOtherRecords
		}
		isBeyondEnd := h.Position >= e.Position-anchor+int64(n)
		if isIntact || isBeyondEnd {
			return nil
		}
		return checkMayOverwrite(f, h.Position, batch)
	})
}

// checkMayOverwrite returns errOtherRecords if f has a valid batch at position that is not batch. It ignores the base
// offset and the leader epoch, which a torn write can change without invalidating the checksum.
func checkMayOverwrite(f vfs.File, position int64, batch protocol.Batch) error {
	size, err := f.Size()
	if err != nil {
		return err
	}
	h, err := segmentfile.ReadHeaderAt(f, position)
	var stored []byte
	if err == nil && h.EndPosition() <= size {
		_, stored, err = segmentfile.NewBatchReader(f, position, h.EndPosition(), nil).Next()
	}
	const uncoveredBytes = segmentfile.LogOverhead + 4
	switch {
	case err != nil && !isContentError(err):
		return err
	case stored != nil && !bytes.Equal(stored[uncoveredBytes:], batch[uncoveredBytes:]):
		return errOtherRecords
	}
	return nil
}

// eraseBeyondEnd erases the stale data that a power failure can leave beyond the end of the file. Recovery does so
// too, but after the sync. If that data reappeared, the next replay would take it for other records.
func (s *replayedSegment) eraseBeyondEnd() error {
	f, err := s.file.acquire()
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer s.file.release()
	size, err := f.Size()
	if err != nil {
		return err
	}
	return f.Truncate(size)
}

// syncSegments syncs the segments that the live entries name, with their directory entries.
func (r *journalReplay) syncSegments(threshold int) error {
	d := r.dir
	segments := slices.Collect(maps.Values(r.segments))
	if !d.prefersSyncFS(len(segments), threshold) {
		if err := eachConcurrently(segments, closeConcurrency, r.syncSegment); err != nil {
			return err
		}
		return d.fs.SyncDir(d.path)
	}
	paths := func(s *replayedSegment) []string { return append(s.files(), s.dir.get()) }
	if err := d.lock.SyncFS(pathsWithParent(d, segments, paths)); err != nil || d.lock.IsSyncFSSelective() {
		return err
	}
	// Only a sync of the file itself is sure to report that the kernel has failed to write it, for
	// example while no broker was running. The journal then still has the bytes.
	return eachConcurrently(segments, closeConcurrency, func(s *replayedSegment) error {
		return layout.SyncFile(d.fs, s.file.path())
	})
}

// syncSegment syncs one segment and its partition directory. Both may have been deleted.
func (r *journalReplay) syncSegment(s *replayedSegment) error {
	for _, path := range s.files() {
		if err := layout.SyncFile(r.dir.fs, path); err != nil {
			return err
		}
	}
	if err := r.dir.fs.SyncDir(s.dir.get()); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// files returns the paths of the files whose contents only the journal has made durable.
func (s *replayedSegment) files() []string {
	if s.isNew {
		return []string{s.file.path(), filepath.Join(s.dir.get(), layout.PartitionMetadataFile)}
	}
	return []string{s.file.path()}
}

// syncedSegments returns the base offsets of the segments that a successful replay has synced.
func (r *journalReplay) syncedSegments() map[TopicPartition][]int64 {
	bases := map[TopicPartition][]int64{}
	for name := range r.segments {
		bases[name.tp] = append(bases[name.tp], name.base)
	}
	return bases
}

// resumeJournaling spares a log that was just loaded the syncs that the replay has made. synced lists
// the segments that the replay has synced, with the directory entries of the log. If no other segment
// can have unsynced bytes, all records are durable, as if the journal still had them. The next
// checkpoint of the journal then flushes the log, which advances its recovery point.
func (l *logLoader) resumeJournaling(synced []int64) {
	j := l.logDir().journal
	segments := l.unflushedSegments()
	// Recovery does not sync what it changes. A segment that it has removed could return.
	hasLostSegments := len(l.onDisk.logs) != len(l.segments())
	mayBeUnsynced := func(s *segment) bool {
		size := s.size.Load()
		return !slices.Contains(synced, s.base) || size == 0 || size != l.onDisk.logs[s.base]
	}
	if j == nil || hasLostSegments || slices.ContainsFunc(segments, mayBeUnsynced) {
		return
	}
	active := segments.active()
	active.wasReplayed = true
	l.markJournaled(journaledRange{segment: active, size: active.size.Load(), end: l.leo.Load()})
	j.adopt(l.Log)
}
