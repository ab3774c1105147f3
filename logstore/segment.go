package logstore

import (
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"minikafka/internal/lib/vfs"
	"minikafka/logstore/internal/layout"
	"minikafka/logstore/internal/segmentfile"
)

const (
	// writeChunkSize is the maximum size of one write call. Larger writes touch more new page cache
	// memory than fits in the CPU cache.
	writeChunkSize = 256 << 10
	// Once a segment reaches minSegmentBytesToReserve, it reserves disk space for later writes, up
	// to maxReserveBytes at a time.
	minSegmentBytesToReserve, maxReserveBytes = 1 << 20, 16 << 20
)

// segment is one .log file and its indexes (Kafka's LogSegment). Unless noted otherwise, fields are
// guarded by Log.appendMu while the segment is active and are immutable afterwards.
type segment struct {
	base int64
	log  cachedFile

	size      atomic.Int64 // Bytes of complete batches visible to readers.
	synced    atomic.Int64 // synced is the number of bytes of the .log file known to be durable.
	journaled atomic.Int64 // journaled is the position up to which the journal has had the bytes after synced.
	truncated atomic.Bool  // truncated is set if the .log file was truncated since the last sync.
	// wasReplayed is set if the journal's replay has synced the .log file and the directory entries that
	// lead to it. It is immutable once the log is loaded.
	wasReplayed bool
	// syncFailed is set if the last sync has failed. The log is online only if the reason was a full disk.
	syncFailed atomic.Bool
	// savedSize is the segment's size when its indexes were last saved for fast recovery.
	savedSize atomic.Int64
	// maxTimestamp is the largest record timestamp, -1 if there is none, or timestampUnknown if not
	// loaded. It is atomic for timestamp lookups. maxTimestampOffset is the last offset of its
	// batch.
	maxTimestamp       atomic.Int64
	maxTimestampOffset int64
	// firstTimestamp is the max timestamp of the first batch, for rolling by time.
	firstTimestamp  int64
	bytesSinceIndex int64 // Bytes appended since the last index entry.
	created         time.Time
	jitter          time.Duration
	// preallocated is set while the .log file is zero-padded to segment.bytes.
	preallocated bool
	reserved     int64 // reserved is the file position up to which disk space is reserved.
	indexesDirty bool  // indexesDirty is set if the index files may be stale or unsynced.

	// indexMu guards the in-memory indexes so that readers can search the active segment.
	// offsetIndex and timeIndex are nil for inactive segments, and txnIndex is nil until ensureTxnIndex.
	indexMu     sync.RWMutex
	offsetIndex *segmentfile.OffsetIndex
	timeIndex   *segmentfile.TimeIndex
	txnIndex    *segmentfile.TxnIndex
	// txnFileUnverified is set if loading could not verify the .txnindex file; see ensureTxnIndex. It is
	// immutable once the log is loaded.
	txnFileUnverified bool
	// txnVerifyMu makes concurrent users share one verification of that file. Acquire it before indexMu.
	txnVerifyMu sync.Mutex
	// stableAtBase caches Log.stableOffsetAtBase, or is 0.
	stableAtBase atomic.Int64

	// loadedSize is the size of the .log file when the log was loaded, and verified is the part of
	// these bytes that reads have verified. See firstread.go.
	loadedSize int64
	verified   atomic.Pointer[verifiedRange]
	// deletedCorruption is the last corrupt range below the log start offset. See deletedcorruption.go.
	deletedCorruption atomic.Pointer[Corruption]
	// offsetsChecksum covers the base offsets of an inactive segment, or is 0. offsetsVerified is set
	// once the loaded bytes have been compared with it. See offsetchecksum.go.
	offsetsChecksum atomic.Uint32
	offsetsVerified atomic.Bool
	// refilledEnd is the end offset of a segment to which Log.refill is still appending, and otherwise 0.
	refilledEnd atomic.Int64
	// setAsidePath, if not empty, is where renameDeleted moves the .log file. Guarded by Log.flushMu.
	setAsidePath string

	newestTail  tailID // The segment's newest batch in the tail cache. Guarded by tailCache.mu.
	coldExtents coldExtents
}

const timestampUnknown = -2

func newSegment(files *fileCache, dir *dirPath, base int64, now time.Time, c *Config) *segment {
	s := &segment{
		base:           base,
		log:            cachedFile{cache: files, dir: dir, base: base, suffix: layout.LogSuffix},
		firstTimestamp: timestampUnknown,
		created:        now,
	}
	if limit := min(c.SegmentJitterMs, c.effectiveSegmentMs()); limit > 0 {
		s.jitter = time.Duration(rand.Int64N(int64(limit))) //nolint:gosec // jitter is not security-sensitive
	}
	return s
}

// write appends b to the .log file in chunks. It does not advance s.size, so readers never see a
// partial write. reserveAhead allows reserving disk space for later writes.
func (s *segment) write(b []byte, reserveAhead bool) error {
	f, err := s.log.acquire()
	if err != nil {
		return err
	}
	defer s.log.release()
	pos := s.size.Load()
	if reserveAhead && pos+int64(len(b)) > s.reserved && pos >= minSegmentBytesToReserve {
		s.reserveSpace(f, pos+int64(len(b)))
	}
	for len(b) > 0 {
		// Align chunks so that each maps to one contiguous range of page cache pages.
		chunk := b[:min(int64(len(b)), writeChunkSize-pos%writeChunkSize)]
		n, err := f.WriteAt(chunk, pos)
		if err != nil {
			return err
		}
		b = b[n:]
		pos += int64(n)
	}
	return nil
}

// reserveSpace reserves disk space beyond end, at most doubling the segment's footprint. A lack of
// space is reported by the later write.
func (s *segment) reserveSpace(f vfs.File, end int64) {
	from := max(s.reserved, s.size.Load())
	s.reserved = end + min(end, maxReserveBytes)
	f.Reserve(from, s.reserved-from)
}

func (s *segment) filePath(suffix string) string {
	return filepath.Join(s.log.dir.get(), layout.SegmentFileName(s.base, suffix))
}

// create creates the files of a new segment, except for the .txnindex, which is created on demand.
func (s *segment) create(c *Config) error {
	f, err := s.log.acquireOrCreate()
	if err != nil {
		return err
	}
	defer s.log.release()
	if c.Preallocate {
		if err := f.Truncate(int64(c.SegmentBytes)); err != nil {
			return err
		}
		s.preallocated = true
	}
	s.offsetIndex = segmentfile.NewOffsetIndex(s.base, c.SegmentIndexBytes)
	s.timeIndex = segmentfile.NewTimeIndex(s.base, c.SegmentIndexBytes)
	return s.writeIndexes(false)
}

// trim releases the preallocated and reserved space of a finished segment. The next sync makes that durable.
func (s *segment) trim() error {
	if !s.preallocated && s.reserved == 0 {
		return nil
	}
	f, err := s.log.acquire()
	if err != nil {
		return err
	}
	defer s.log.release()
	if err := f.Truncate(s.size.Load()); err != nil {
		return err
	}
	if s.preallocated {
		s.truncated.Store(true)
	}
	s.preallocated = false
	s.reserved = 0
	return nil
}

// needsFinalize reports whether the active segment must be finalized before a clean shutdown.
func (s *segment) needsFinalize() bool {
	hasUnsavedIndexes := s.indexesDirty && s.size.Load() > 0
	return s.preallocated || hasUnsavedIndexes
}

// finalize trims a rolled or closed segment, appends the closing time index entry, and writes both
// index files.
func (s *segment) finalize(sync bool) error {
	if err := s.trim(); err != nil {
		return err
	}
	s.indexMu.Lock()
	defer s.indexMu.Unlock()
	if err := s.timeIndex.MaybeAppend(s.maxTimestamp.Load(), s.maxTimestampOffset, true /* closing */); err != nil {
		return err
	}
	if err := s.writeIndexes(sync); err != nil {
		return err
	}
	if !sync {
		return nil
	}
	// Loading trusts the length of a flushed segment, so a truncation by trim or by recovery must be durable.
	if err := s.sync(false /* indexes */); err != nil {
		return err
	}
	// The transaction index and the producer snapshot are already written, and need only a sync.
	if err := layout.SyncFile(s.log.cache.fs, s.filePath(layout.TxnIndexSuffix)); err != nil {
		return err
	}
	return layout.SyncFile(s.log.cache.fs, s.filePath(layout.SnapshotSuffix))
}

// sync fsyncs the .log file and, if indexes is set, the index files and producer snapshot.
func (s *segment) sync(indexes bool) error {
	if err := s.syncLog(); err != nil {
		return err
	}
	if !indexes {
		return nil
	}
	for _, path := range s.derivedFiles() {
		if err := layout.SyncFile(s.log.cache.fs, path); err != nil {
			return err
		}
	}
	return nil
}

// derivedFiles returns the paths of the indexes and of the producer snapshot at the base offset.
func (s *segment) derivedFiles() []string {
	return []string{
		s.filePath(layout.IndexSuffix), s.filePath(layout.TimeIndexSuffix), s.filePath(layout.TxnIndexSuffix),
		s.filePath(layout.SnapshotSuffix),
	}
}

// syncLog fsyncs the .log file if it has changed.
func (s *segment) syncLog() error {
	size := s.size.Load()
	hasFailed := s.syncFailed.Load()
	if !s.truncated.Swap(false) && s.synced.Load() >= size && !hasFailed {
		return nil
	}
	if hasFailed { // The failure may also have affected an append that had not published its size.
		if err := s.rewriteUnsynced(); err != nil {
			return err
		}
	}
	f, err := s.log.acquire()
	if err != nil {
		return err
	}
	defer s.log.release()
	err = f.Sync()
	s.syncFailed.Store(err != nil)
	if err == nil {
		s.synced.Store(size)
	}
	return err
}

// batchBaseOffset returns the base offset of the batch that contains offset, or offset if there is
// none.
func (s *segment) batchBaseOffset(offset int64) (int64, error) {
	h, err := s.headerAt(offset)
	if errors.Is(err, io.EOF) {
		return offset, nil
	}
	return min(h.BaseOffset, offset), err
}

// truncate removes the batch that contains offset and all later batches, and returns the new end
// offset. The segment becomes the active segment. Its transaction index must be loaded.
func (s *segment) truncate(offset int64, indexBytes int32) (end int64, err error) {
	f, err := s.log.acquire()
	if err != nil {
		return 0, err
	}
	defer s.log.release()
	h, found, err := s.findBatch(f, offset, s.size.Load())
	if err != nil {
		return 0, err
	}
	if found {
		s.log.cache.tail.forget(s)
		s.preallocated = false
		s.reserved = 0
		s.size.Store(h.Position)
		s.synced.Store(min(s.synced.Load(), h.Position))
		s.journaled.Store(0)
		if err := errors.Join(f.Truncate(h.Position), f.Sync()); err != nil {
			return 0, err
		}
	}
	s.firstTimestamp = timestampUnknown
	s.offsetsChecksum.Store(0)
	end, err = s.truncateIndexes(f, offset, indexBytes)
	if !needsIndexRebuild(err) {
		return end, err
	}
	s.unloadIndexes()
	if err := s.rebuildIndexes(f, s.size.Load()); err != nil {
		return 0, err
	}
	return s.truncateIndexes(f, offset, indexBytes)
}

// renameDeleted adds the .deleted suffix to the segment's files. It first marks the segment as
// removed, so a reader can detect that it may have read a replacement segment's index.
func (s *segment) renameDeleted() error {
	s.indexMu.Lock()
	s.log.close()
	s.indexMu.Unlock()
	fsys := s.log.cache.fs
	for _, suffix := range []string{layout.IndexSuffix, layout.TimeIndexSuffix, layout.TxnIndexSuffix} {
		path := s.filePath(suffix)
		if err := fsys.Rename(path, path+layout.DeletedSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if s.setAsidePath != "" {
		return s.moveAside()
	}
	return s.log.rename(layout.LogSuffix + layout.DeletedSuffix)
}

// remove deletes the .deleted files. Readers that have the .log open can still read it.
func (s *segment) remove(fsys vfs.FS) error {
	var errs error
	for _, suffix := range segmentSuffixes {
		err := fsys.Remove(s.filePath(suffix) + layout.DeletedSuffix)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			errs = errors.Join(errs, err)
		}
	}
	return errs
}
