package logstore

import (
	"fmt"
	"maps"
	"sync"
)

// Deleting a log renames its directory without syncing. The rename must be synced before the
// partition is recreated in another log directory. Otherwise a power failure could leave two logs
// that are indistinguishable if their topic IDs are lost.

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
		d.syncRenames()
	}
}

// syncRenames fsyncs the log directory without holding a lock, so other logs can be created
// concurrently. An error takes the directory offline.
func (d *logDir) syncRenames() {
	r := &d.renamed
	r.mu.Lock()
	synced := r.count
	r.mu.Unlock()
	if d.checkOnline() == nil {
		if err := d.fs.SyncDir(d.path); err != nil {
			d.markOffline(fmt.Errorf("syncing renames of deleted logs: %w", err))
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.logs, func(_ TopicPartition, count int64) bool { return count <= synced })
}
