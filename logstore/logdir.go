package logstore

import (
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"minikafka/internal/vfs"
)

// logDir is one of log.dirs. Its first I/O error takes it offline for good, with every log in it.
type logDir struct {
	fs        vfs.FS // nil for the directory of a log outside of a store: it is not bounded
	path      string
	id        UUID
	lock      vfs.Lock
	logger    *slog.Logger
	onFailure func(dir string, cause error)
	failed    atomic.Pointer[offlineError]

	room         room
	found        found // at start
	hadCleanStop bool  // what the marker said at start
	lastEpoch    int64 // at start: the broker epoch in which all records were written that it has; -1: some may be missing
	intact       bool  // at start: it was a kill, and every write of before is still there (lifetime.go)
	marked       atomic.Bool
	markMu       sync.Mutex  // around the writes of that marker
	unmarked     bool        // it has gone, and does not come back in this life
	cordoned     atomic.Bool // new logs go elsewhere

	renamed unsyncedRenames

	retired map[TopicPartition]bool // at start: logs that were deleted or put aside
	// onDisk is what each checkpoint file says on disk, by file name; guarded by Store.cpMu.
	onDisk map[string]map[TopicPartition]int64
}

// usable is nil while the directory serves.
func (d *logDir) usable() error {
	if f := d.failed.Load(); f != nil {
		return fmt.Errorf("%w: %s: %w", ErrStorage, d.path, f.cause)
	}
	return nil
}

// fail takes the directory offline. The callback has its own goroutine: the failure came up under locks
// that the callback may want.
func (d *logDir) fail(cause error) {
	if !d.failed.CompareAndSwap(nil, &offlineError{cause}) {
		return
	}
	d.logger.Error("log directory is offline", "dir", d.path, "err", cause)
	d.forgetLifetime()
	if d.onFailure != nil {
		go d.onFailure(d.path, cause)
	}
}
