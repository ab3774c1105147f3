package logstore

import (
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"minikafka/internal/lib/vfs"
)

// logDir is one directory in log.dirs. The first I/O error takes it and all its logs offline until
// restart.
type logDir struct {
	fs        vfs.FS // fs is nil for a log opened with OpenLog, which skips disk space checks.
	store     *Store // store is nil for such a log too.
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
	retained         retainedLogs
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
