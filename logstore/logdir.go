package logstore

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/vfs"
)

// logDir is one directory in log.dirs. The first I/O error takes it and all its logs offline until
// restart.
type logDir struct {
	fs        vfs.FS        // fs is nil for a log opened with OpenLog, which skips disk space checks.
	evictor   *RetainedLogs // evictor is nil for such a log too.
	directFS  vfs.FS        // directFS is like fs, but fails instead of waiting for space or file descriptors.
	clock     clock.Clock
	path      string
	volume    string // The vfs.VolumeID of path if the store has several directories. It is immutable.
	id        UUID
	lock      vfs.Lock
	logger    *slog.Logger
	onFailure func(dir string, cause error)
	failed    atomic.Pointer[offlineError]

	flushes flushQueue

	health dirHealth
	space  diskSpace
	scan   dirScan // Directory contents at startup.
	// hadCleanShutdown is set if the clean shutdown marker was present at startup.
	hadCleanShutdown bool
	// unconfirmedLogs is cleanShutdownMarker.UnconfirmedLogs at startup. It is immutable afterwards.
	unconfirmedLogs []string
	// Broker epoch of the previous run, or -1 if records may have been lost.
	prevBrokerEpoch int64
	// writesIntact is set if the .running file showed at startup that no writes were lost.
	writesIntact bool
	hasMarker    atomic.Bool
	markerMu     sync.Mutex // markerMu serializes writes of the .running file.
	// markerDisabled is set if the .running file must not be written again until restart.
	markerDisabled bool
	// cordoned is set if new logs should be placed in other directories.
	cordoned atomic.Bool

	renamed          unsyncedRenames
	busyRenameLogged sync.Once
	inactive         inactiveLogs
	retained         retainedIndex
	deletionPermits  deletionPermits

	deletedOrStray map[TopicPartition]bool // Partitions with a deleted or stray log at startup.
	// checkpoints caches the contents of each checkpoint file by file name.
	checkpoints map[string]map[TopicPartition]int64
	// checkpointMu serializes checkpoint writes and guards checkpoints. Acquire it before Store.mu.
	checkpointMu sync.Mutex
}

// checkOnline returns an ErrStorage if the directory is offline.
func (d *logDir) checkOnline() error {
	if f := d.failed.Load(); f != nil {
		return fmt.Errorf("%w: log directory %s is offline: %w", ErrStorage, d.path, f.cause)
	}
	return nil
}

// markOffline takes the directory offline. onFailure runs on its own goroutine because the caller
// may hold locks that the callback needs.
func (d *logDir) markOffline(cause error) {
	if !d.failed.CompareAndSwap(nil, &offlineError{cause}) {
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
		if (path == d.path || strings.HasPrefix(path, d.path+string(filepath.Separator))) &&
			(found == nil || len(d.path) > len(found.path)) {
			found = d
		}
	}
	return found
}

// anyFull reports whether a directory is full. Deleted files are then removed without delay.
func (dirs dirList) anyFull() bool {
	for _, d := range dirs {
		if d.health.full.Load() {
			return true
		}
	}
	return false
}

// splitByStall divides the log directories by logDir.mayBlock. If that holds for all of them and some
// are in DirStalled, the others count as responsive, because one late fsync is common on a healthy disk.
func (dirs dirList) splitByStall() (responsive, stalled []*logDir) {
	isStalled := func(d *logDir) bool { return d.state() == DirStalled }
	isPrompt := func(d *logDir) bool { return !d.mayBlock() }
	toleratesOverdue := slices.ContainsFunc(dirs, isStalled) && !slices.ContainsFunc(dirs, isPrompt)
	for _, d := range dirs {
		if isStalled(d) || d.mayBlock() && !toleratesOverdue {
			stalled = append(stalled, d)
		} else {
			responsive = append(responsive, d)
		}
	}
	return responsive, stalled
}

func (dirs dirList) responsive(path string) (*logDir, error) {
	for _, d := range dirs {
		switch {
		case d.path != path:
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
