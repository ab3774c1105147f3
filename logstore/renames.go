package logstore

import (
	"fmt"
	"maps"
	"sync"
)

// To delete a log is to rename its directory, and nobody waits until that is durable. But if a log of the same name is made in another log
// directory, a power failure must not bring back the old one beside it: without their topic ids nobody could say which is which.

// mostUnsyncedRenames bounds the memory of a broker that only deletes.
const mostUnsyncedRenames = 10_000

// unsyncedRenames are the logs of a log directory that were deleted or marked stray since syncRenames.
type unsyncedRenames struct {
	mu    sync.Mutex
	count int64
	logs  map[TopicPartition]int64 // with the count at their rename
}

func (r *unsyncedRenames) has(tp TopicPartition) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.logs[tp] > 0
}

func (d *logDir) noteRenamed(tp TopicPartition) {
	r := &d.renamed
	r.mu.Lock()
	if r.logs == nil {
		r.logs = map[TopicPartition]int64{}
	}
	r.count++
	r.logs[tp] = r.count
	full := len(r.logs) >= mostUnsyncedRenames
	r.mu.Unlock()
	if full {
		d.syncRenames()
	}
}

// syncRenames holds no lock while it waits for the disk: logs of other names are made meanwhile. An error takes the directory offline.
func (d *logDir) syncRenames() {
	r := &d.renamed
	r.mu.Lock()
	synced := r.count
	r.mu.Unlock()
	if d.usable() == nil {
		if err := d.fs.SyncDir(d.path); err != nil {
			d.fail(fmt.Errorf("syncing the names of deleted logs: %w", err))
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.logs, func(_ TopicPartition, count int64) bool { return count <= synced })
}
