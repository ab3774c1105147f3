package logstore

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"sort"
	"sync"
	"sync/atomic"

	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/invariant"
	"minikafka/internal/lib/vfs"
	"minikafka/logstore/internal/epochs"
	"minikafka/logstore/internal/producers"
)

// Log is the log of one partition (Kafka's UnifiedLog). It is safe for concurrent use. Appends are
// serialized and do not block readers.
type Log struct {
	tp             TopicPartition
	topicID        UUID
	topicIDMissing bool // topicIDMissing is set if partition.metadata was missing or torn.
	// topicIDUnreadable is set if a read error was the reason for topicIDMissing. It is immutable.
	topicIDUnreadable bool
	location          atomic.Pointer[logLocation]
	fs                vfs.FS
	files             *fileCache
	clock             clock.Clock
	logger            *slog.Logger
	config            atomic.Pointer[Config]
	redundancy        atomic.Pointer[Redundancy]
	env               *logEnv
	// flushScheduled is true while a flush of the inactive segments waits for the scheduler.
	flushScheduled atomic.Bool

	// State that readers load without locking. leo is the log end offset (exclusive). The segment
	// list and offset range change only under appendMu.
	//
	// Invariants: the recovery point and the log start offset are at most leo, except that resetToBatchBase
	// lowers leo before it appends. The high watermark is too, unless SetHighWatermark races with a truncation.
	segmentList   atomic.Pointer[segmentList]
	leo, logStart atomic.Int64
	highWatermark atomic.Int64
	unstable      atomic.Pointer[producers.UnstableTxns]
	offline       atomic.Pointer[offlineState] // Nil while the log is Online.
	recoveryPoint atomic.Int64                 // recoveryPoint is the offset below which all records are flushed.
	// journaledEnd is an offset below which all records are durable, in the segments or in the journal. It is at
	// most leo, and changes under flushMu.
	journaledEnd atomic.Int64
	// flushedStart is a lower bound of the log start offset after a power failure. It changes under flushMu.
	flushedStart atomic.Int64
	// cleanedTo is the first uncompacted offset, or -1 if the log is not known to be compacted.
	cleanedTo atomic.Int64
	lastFlush atomic.Int64 // Time of the last flush in Unix ms.
	// uncleanable is set after a failed compaction, which is not retried until restart.
	uncleanable atomic.Bool
	corruption  corruptRanges
	manifest    manifestState
	// orphanedIndexBases holds the base offsets of the segments that had indexes but no .log file
	// when the log was loaded. It is immutable afterwards.
	orphanedIndexBases []int64
	// unconfirmedTail is Condition.UnconfirmedTail. It is immutable once the log is loaded.
	unconfirmedTail OffsetRange
	// salvageBytes is the disk space for lack of which a salvage has failed, or 0. Only loading sets it.
	salvageBytes int64

	// truncationSeq is a sequence lock: it is incremented before and after each truncation, so it
	// is odd during one. A read error that overlaps a truncation does not indicate corruption, and
	// an overlapping compaction is aborted.
	truncationSeq atomic.Int64
	// resetting is set while the only segment is being replaced. The high watermark is then checkpointed as 0.
	resetting atomic.Bool
	// announced is nil unless a truncation has been announced (see AnnounceTruncation).
	announced atomic.Pointer[announcedTruncation]

	lastLookup atomic.Pointer[cachedLookup] // Result of the last timestamp lookup.

	// hasTailReader is set by the first tailing read. Appends skip the tail cache until then.
	hasTailReader atomic.Bool

	dirDirty atomic.Bool // dirDirty is set while the partition directory has unsynced entries.

	epochs *epochs.Cache

	appendMu  sync.Mutex
	producers *producers.State
	// lastSnapshot is the offset of the newest producer snapshot, or -1 if unknown.
	lastSnapshot int64

	flushRequest flushRequest
	flushMu      sync.Mutex // flushMu is held across fdatasync. Acquire it before appendMu.
	// recoverySnapshot is the offset of the last producer snapshot written for fast recovery.
	// Guarded by flushMu.
	recoverySnapshot int64
	// dirDurable is set once partition.metadata and the partition's directory entry are synced.
	// Guarded by flushMu.
	dirDurable bool
	// isNew is set while a replay of the journal can create the log, because this process has created it and has
	// only appended to it. Guarded by flushMu.
	isNew bool

	endUnconfirmed atomic.Bool
	lostEnd        atomic.Pointer[lostEnd] // Nil unless Condition.EndLoss is LostEnd.
	// checkpointedEnd is the high watermark that the log was loaded with while EndsBelowCheckpoint, and otherwise 0.
	checkpointedEnd atomic.Int64
}

// logLocation is a log's log directory and path. A move replaces it, while files that are already
// open keep the old path.
type logLocation struct {
	logDir *logDir
	dirPath
}

func (l *Log) logDir() *logDir { return l.location.Load().logDir }

// path returns the path of the partition directory.
func (l *Log) path() *dirPath { return &l.location.Load().dirPath }

// lockWrites acquires flushMu and appendMu, which excludes every change to the log's records until unlock.
func (l *Log) lockWrites() (unlock func()) {
	l.flushMu.Lock()
	l.appendMu.Lock()
	return func() {
		l.appendMu.Unlock()
		l.flushMu.Unlock()
	}
}

// segmentList is an immutable, non-empty list of segments sorted by base offset.
type segmentList []*segment

// floor returns the index of the last segment with base offset <= offset, or 0 if there is none.
func (s segmentList) floor(offset int64) int {
	i := sort.Search(len(s), func(i int) bool { return s[i].base > offset })
	return max(i-1, 0)
}

func (s segmentList) active() *segment { return s[len(s)-1] }

func (l *Log) segments() segmentList { return *l.segmentList.Load() }

// setSegments publishes a segment list, which must not be modified afterwards.
func (l *Log) setSegments(segments segmentList) {
	if invariant.Enabled {
		invariant.Check(len(segments) > 0, "%s has no segment", l.tp)
		for i, s := range segments[1:] {
			if previous := segments[i]; s.base <= previous.base {
				invariant.Check(false, "segment %d of %s follows segment %d", s.base, l.tp, previous.base)
			}
		}
	}
	l.segmentList.Store(&segments)
}

// assertOffsets checks the order of an online log's offsets in tests. The caller must hold appendMu, or be
// loading the log.
func (l *Log) assertOffsets() {
	if !invariant.Enabled {
		return
	}
	start, base := l.logStart.Load(), l.segments().active().base
	flushed, end := l.durableEnd(), l.leo.Load()
	if max(start, base, flushed) > end {
		invariant.Check(false, "%s ends at %d, but has log start offset %d, active segment %d and durable end %d",
			l.tp, end, start, base, flushed)
	}
}

// checkOnline returns an ErrStorage if the log or its directory is offline.
func (l *Log) checkOnline() error {
	if o := l.offline.Load(); o != nil {
		return fmt.Errorf("%w: %s: %w", ErrStorage, l.tp, o.cause)
	}
	return l.logDir().checkOnline()
}

// CheckOnline returns an ErrStorage if the log is closed or corrupt or its directory is offline.
func (l *Log) CheckOnline() error { return l.checkOnline() }

// handleIOError classifies the error of an operation on the log's files, and returns an ErrStorage:
//
//   - A missing file of a concurrently deleted log, or an unusable name, takes nothing offline.
//   - An error that the log's own data caused takes only this log offline.
//   - So does an unreadable file, if confinesReadErrors. If the entire disk has failed, the next
//     write or probe takes the directory offline.
//   - Any other error takes the log directory offline.
func (l *Log) handleIOError(op string, cause error) error {
	err := fmt.Errorf("%s %s: %w", op, l.tp, cause)
	if o := l.offline.Load(); o != nil && o.state == Closed && errors.Is(cause, fs.ErrNotExist) {
		return fmt.Errorf("%w: %w", ErrStorage, err)
	}
	switch {
	case errors.Is(cause, ErrUnusableName):
		return fmt.Errorf("%w: %w", ErrStorage, cause)
	case isContentError(cause):
		l.markCorrupt(err)
	case vfs.IsUnreadable(cause) && l.env.confinesReadErrors():
		l.MarkUnrepairable(err)
	default:
		l.logDir().markOffline(err)
	}
	return fmt.Errorf("%w: %w", ErrStorage, err)
}

// markCorrupt takes this log offline and forces a full recovery of its directory at the next start.
// The other logs in the directory stay online.
func (l *Log) markCorrupt(cause error) {
	l.logger.Error("log is corrupt; taking the partition offline", "error", cause)
	l.offline.CompareAndSwap(nil, &offlineState{state: Corrupt, cause: cause})
	l.logDir().invalidateRunningMarker()
	l.env.notifyCorruptionChange(l)
}

// markClosed makes all operations fail, unless the log is offline already.
func (l *Log) markClosed() {
	l.offline.CompareAndSwap(nil, &offlineState{state: Closed, cause: errClosed})
}

// TopicPartition returns the partition that the log belongs to.
func (l *Log) TopicPartition() TopicPartition { return l.tp }

// TopicID returns the topic ID, or zero if partition.metadata was missing.
func (l *Log) TopicID() UUID { return l.topicID }

// DirID returns the ID of the log directory that contains the log.
func (l *Log) DirID() UUID { return l.logDir().id }

// Dir returns the path of the log directory (one of log.dirs) that contains the log.
func (l *Log) Dir() string { return l.logDir().path }

// ConfirmEnd records that the log lacks no committed records that another replica could supply.
func (l *Log) ConfirmEnd() { l.endUnconfirmed.Store(false) }

// SetConfig applies an updated topic configuration.
func (l *Log) SetConfig(c Config) {
	c = c.withDefaults()
	l.config.Store(&c)
}

// Config returns the current configuration.
func (l *Log) Config() Config { return *l.config.Load() }

// LogStartOffset returns the first readable offset.
func (l *Log) LogStartOffset() int64 { return l.logStart.Load() }

// LogEndOffset returns the offset of the next record to be appended.
func (l *Log) LogEndOffset() int64 { return l.leo.Load() }

// HighWatermark returns the high watermark, which is initialized from its checkpoint.
func (l *Log) HighWatermark() int64 { return l.highWatermark.Load() }

// SizeBytes returns the total size of the segments, excluding indexes.
func (l *Log) SizeBytes() int64 {
	total := int64(0)
	for _, s := range l.segments() {
		total += s.size.Load()
	}
	return total
}

// AssignEpoch records the start offset of a leader epoch. A new leader calls it before appending
// any data.
func (l *Log) AssignEpoch(epoch int32, start int64) error {
	l.appendMu.Lock()
	defer l.appendMu.Unlock()
	if err := l.checkOnline(); err != nil {
		return err
	}
	// The epoch is persisted when its first record is flushed. Until then, recovery reads it from
	// the batches.
	l.epochs.AssignInMemory(epoch, start)
	return nil
}

// LatestEpoch returns the latest leader epoch, or -1 if there is none.
func (l *Log) LatestEpoch() int32 { return l.epochs.Entries().Latest() }

// EndOffsetForEpoch returns the largest leader epoch <= epoch and its end offset, or (-1, -1) if
// undefined (KIP-101, KIP-279).
func (l *Log) EndOffsetForEpoch(epoch int32) (foundEpoch int32, endOffset int64) {
	return l.epochs.Entries().EndOffsetFor(epoch, l.leo.Load())
}

// EpochAt returns the leader epoch of offset, or -1 if unknown.
func (l *Log) EpochAt(offset int64) int32 { return l.epochs.Entries().EpochForOffset(offset) }

// EpochStartAt returns the leader epoch of offset and that epoch's start offset, or (-1, 0) if unknown.
func (l *Log) EpochStartAt(offset int64) (epoch int32, startOffset int64) {
	return l.epochs.Entries().StartAt(offset)
}
