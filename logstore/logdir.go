package logstore

import (
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"minikafka/internal/vfs"
)

// logDir is one directory in log.dirs. The first I/O error takes it and all its logs offline until
// restart.
type logDir struct {
	fs        vfs.FS // Nil for a standalone log, which skips disk space checks.
	path      string
	id        UUID
	lock      vfs.Lock
	logger    *slog.Logger
	onFailure func(dir string, cause error)
	failed    atomic.Pointer[offlineError]

	space            diskSpace
	scan             dirScan // Directory contents at startup.
	hadCleanShutdown bool    // The clean shutdown marker was present at startup.
	// Broker epoch of the previous run, or -1 if records may have been lost.
	prevBrokerEpoch int64
	writesIntact    bool // The running marker was valid at startup, so no writes were lost.
	hasMarker       atomic.Bool
	markerMu        sync.Mutex  // Serializes writes of the running marker.
	markerDisabled  bool        // The running marker must not be written again until restart.
	cordoned        atomic.Bool // New logs are placed in other directories.

	renamed unsyncedRenames

	deletedOrStray map[TopicPartition]bool // Partitions with a deleted or stray log at startup.
	// checkpoints caches the contents of each checkpoint file by file name. Guarded by
	// Store.checkpointMu.
	checkpoints map[string]map[TopicPartition]int64
}

// checkOnline returns an ErrStorage if the directory is offline.
func (d *logDir) checkOnline() error {
	if f := d.failed.Load(); f != nil {
		return fmt.Errorf("%w: %s: %w", ErrStorage, d.path, f.cause)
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
