package logstore

import (
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/vfs"
)

// logDir is one directory in log.dirs. The first I/O error takes it and all its logs offline until
// restart.
type logDir struct {
	fs        vfs.FS // fs is nil for a log opened with OpenLog, which skips disk space checks.
	directFS  vfs.FS // directFS is like fs, but fails instead of waiting for space or file descriptors.
	clock     clock.Clock
	path      string
	id        UUID
	lock      vfs.Lock
	logger    *slog.Logger
	onFailure func(dir string, cause error)
	failed    atomic.Pointer[error] // The reason why the directory is offline, or nil.

	flushes flushQueue
	journal *journal // Nil if the directory has none. It is immutable once the store is open.

	health dirHealth
	space  diskSpace
	scan   dirScan // Directory contents at startup.
	// hadCleanShutdown is set if the clean shutdown marker was present at startup.
	hadCleanShutdown bool
	// unconfirmedLogs is layout.CleanShutdownMarker.UnconfirmedLogs at startup. It is immutable afterwards.
	unconfirmedLogs []string
	// Broker epoch of the previous run, or -1 if records may have been lost.
	prevBrokerEpoch int64
	// writesIntact is set if the .running file showed at startup that no writes were lost.
	writesIntact bool
	hasMarker    atomic.Bool
	markerMu     sync.Mutex // markerMu serializes writes of the .running file.
	// markerDisabled is set if the .running file must not be written again until restart.
	markerDisabled bool
	// lossMu keeps an acknowledgment from deleting a loss report that is being replaced.
	lossMu sync.Mutex
	// cordoned is set if new logs should be placed in other directories.
	cordoned atomic.Bool
	// logCount is the number of entries of Store.logs and Store.unloaded in this directory. It only guides placement.
	logCount atomic.Int64

	// hasNewLogs is set while the directory entry of a created log may not be durable. Startup syncs
	// the entries that it finds, and whatever renames a directory to a log's name syncs that itself.
	hasNewLogs atomic.Bool
	newLogsMu  sync.Mutex // newLogsMu is held across the sync that clears hasNewLogs.

	renamed          unsyncedRenames
	busyRenameLogged sync.Once
	inactive         inactiveLogs
	deletionPermits  deletionPermits

	deletedOrStray map[TopicPartition]bool // Partitions with a deleted or stray log at startup.
	// checkpoints caches the contents of each checkpoint file by file name.
	checkpoints map[string]map[TopicPartition]int64
	// pendingCheckpoints holds the contents that are being written, by file name.
	pendingCheckpoints map[string]map[TopicPartition]int64
	// checkpointMu serializes checkpoint writes. Acquire it before Store.mu.
	checkpointMu sync.Mutex
	// checkpointCacheMu is a leaf lock. checkpoints and pendingCheckpoints change under both locks.
	checkpointCacheMu sync.Mutex
}

// syncNewLogs makes the directory entries of all logs durable. The logs that were created since the
// last call share one sync.
func (d *logDir) syncNewLogs() error {
	d.newLogsMu.Lock()
	defer d.newLogsMu.Unlock()
	if !d.hasNewLogs.Swap(false) {
		return nil
	}
	err := d.fs.SyncDir(d.path)
	if err != nil {
		d.hasNewLogs.Store(true)
	}
	return err
}

// prefersSyncFS reports whether the files of the given number of logs should be synced with one call
// of Lock.SyncFS. Unless that is selective, it is worth its cost only above threshold.
func (d *logDir) prefersSyncFS(logs, threshold int) bool {
	if d.lock == nil || logs == 0 {
		return false
	}
	return d.lock.IsSyncFSSelective() || (logs > threshold && d.lock.HasSyncFS())
}

// checkOnline returns an ErrStorage if the directory is offline.
func (d *logDir) checkOnline() error {
	if cause := d.failed.Load(); cause != nil {
		return fmt.Errorf("%w: log directory %s is offline: %w", ErrStorage, d.path, *cause)
	}
	return nil
}

// markOffline takes the directory offline. onFailure runs on its own goroutine because the caller
// may hold locks that the callback needs.
func (d *logDir) markOffline(cause error) {
	if !d.failed.CompareAndSwap(nil, &cause) {
		return
	}
	d.logger.Error("log directory is offline", "dir", d.path, "error", cause)
	d.invalidateRunningMarker()
	if d.onFailure != nil {
		go d.onFailure(d.path, cause)
	}
}

// dirList is an immutable list of directories.
type dirList []*logDir

// byPath returns the log directory with the given path, or nil.
func (dirs dirList) byPath(path string) *logDir {
	for _, d := range dirs {
		if d.path == path {
			return d
		}
	}
	return nil
}

// containing returns the innermost directory that contains path, or nil.
func (dirs dirList) containing(path string) (found *logDir) {
	for _, d := range dirs {
		// A prefix is no test, because the paths in the directory "." lack it.
		relative, err := filepath.Rel(d.path, path)
		containsPath := err == nil && filepath.IsLocal(relative)
		isInnermost := found == nil || len(d.path) > len(found.path)
		if containsPath && isInnermost {
			found = d
		}
	}
	return found
}

// anyFull reports whether a directory is full. Deleted files are then removed without delay.
func (dirs dirList) anyFull() bool {
	return slices.ContainsFunc(dirs, func(d *logDir) bool { return d.health.full.Load() })
}

// splitByStall divides the log directories by logDir.mayBlock. If that holds for all of them and some
// are in DirStalled, the others count as responsive, because one late fsync is common on a healthy disk.
func (dirs dirList) splitByStall() (responsive, stalled []*logDir) {
	isStalled := func(d *logDir) bool { return d.state() == DirStalled }
	isPrompt := func(d *logDir) bool { return !d.mayBlock() }
	toleratesOverdue := slices.ContainsFunc(dirs, isStalled) && !slices.ContainsFunc(dirs, isPrompt)
	for _, d := range dirs {
		countsAsStalled := d.mayBlock() && !toleratesOverdue
		if isStalled(d) || countsAsStalled {
			stalled = append(stalled, d)
		} else {
			responsive = append(responsive, d)
		}
	}
	return responsive, stalled
}

// responsive returns the directory with the given path, or an error if it is unknown, stalled or offline.
// Paths are compared in absolute form, because clients know only that form.
func (dirs dirList) responsive(path string) (*logDir, error) {
	for _, d := range dirs {
		switch {
		case absolutePath(d.path) != absolutePath(path):
		case d.state() >= DirStalled:
			return nil, fmt.Errorf("%w: log directory %s is stalled or offline", ErrStorage, path)
		default:
			return d, nil
		}
	}
	return nil, fmt.Errorf("%s is not a log directory", path)
}

func (dirs dirList) unlock() {
	for _, d := range dirs {
		if d.lock != nil {
			_ = d.lock.Close()
			d.lock = nil
		}
	}
}

func (dirs dirList) paths() []string {
	paths := make([]string, len(dirs))
	for i, d := range dirs {
		paths[i] = d.path
	}
	return paths
}

// maxConcurrentDeletions limits the threads and files that a mass deletion uses in one directory. Each deleted
// topic has its own goroutine, and the runtime never releases the threads that blocked in a system call.
const maxConcurrentDeletions = 8

// deletionPermits is the semaphore of one directory, so that a stalled directory delays only its own logs. The zero
// value is ready to use.
type deletionPermits struct {
	init    sync.Once
	running chan struct{}
}

// acquire blocks until fewer than maxConcurrentDeletions permits are held.
func (p *deletionPermits) acquire() (release func()) {
	p.init.Do(func() { p.running = make(chan struct{}, maxConcurrentDeletions) })
	p.running <- struct{}{}
	return func() { <-p.running }
}

// acquireDeletionPermit acquires a permit of d, which may be nil.
func acquireDeletionPermit(d *logDir) (release func()) {
	// A deletion in an offline directory fails without I/O, so it must not wait for deletions that hang there.
	if d == nil || d.checkOnline() != nil {
		return func() {}
	}
	return d.deletionPermits.acquire()
}

// Deleting a log waits neither for the rename of its directory nor for the cancellation of its journal
// entries. Both must be durable before the partition gets another log. Otherwise a power failure could leave two
// logs that are indistinguishable if their topic IDs are lost, or replay the entries of one log into the other.

// maxUnsyncedRenames is the number of tracked renames that forces a sync, to bound memory.
const maxUnsyncedRenames = 10_000

// unsyncedRenames tracks the logs in a log directory that were deleted or marked stray since the
// last syncRenames.
type unsyncedRenames struct {
	mu    sync.Mutex
	count int64
	// logs maps each renamed partition to the sequence number (count) of its rename.
	logs map[TopicPartition]int64
}

func (r *unsyncedRenames) contains(tp TopicPartition) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.logs[tp] > 0
}

func (d *logDir) trackRename(tp TopicPartition) {
	r := &d.renamed
	r.mu.Lock()
	if r.logs == nil {
		r.logs = map[TopicPartition]int64{}
	}
	r.count++
	r.logs[tp] = r.count
	full := len(r.logs) >= maxUnsyncedRenames
	r.mu.Unlock()
	if full {
		_ = d.syncRenames() // After an error, the next creation tries again or finds the directory offline.
	}
}

// syncRenamesOf makes the removal of the partition's earlier logs durable, before it gets a log in target. It
// ignores other directories that are offline.
func (s *Store) syncRenamesOf(tp TopicPartition, target *logDir) error {
	for _, d := range s.dirs {
		if !d.renamed.contains(tp) {
			continue
		}
		// A deletion of tp ends the wait for space.
		err := s.retry.do(filepath.Join(d.path, tp.DirName()), isDiskFullError, d.syncRenames)
		if err != nil && (d == target || d.checkOnline() == nil) {
			return err
		}
	}
	return nil
}

// syncRenames fsyncs the log directory without holding a lock, so other logs can be created
// concurrently. It returns ErrDiskFull if the journal lacks space. Any other error takes the directory offline.
func (d *logDir) syncRenames() error {
	r := &d.renamed
	r.mu.Lock()
	synced := r.count
	r.mu.Unlock()
	if d.syncEntries() == nil {
		if err := d.journal.writeCancellations(); err != nil {
			return err
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.logs, func(_ TopicPartition, count int64) bool { return count <= synced })
	return d.checkOnline()
}

// syncEntries makes the renames in the log directory durable, and queues the cancellations that have waited for
// that. An error takes the directory offline.
func (d *logDir) syncEntries() error {
	if err := d.checkOnline(); err != nil {
		return err
	}
	last := d.journal.lastRenamed()
	if err := d.fs.SyncDir(d.path); err != nil {
		d.markOffline(fmt.Errorf("syncing renames of deleted logs: %w", err))
		return d.checkOnline()
	}
	if last != nil {
		d.journal.queueRenamedUpTo(last)
	}
	return nil
}
