package handlers

import (
	"sync"

	"minikafka/internal/server/metadata"
)

// maxRecentlyDeletedTopics limits how many deleted topic names are remembered. A small limit
// suffices, because clients verify a deletion promptly.
const maxRecentlyDeletedTopics = 1000

// recentlyDeletedTopics holds deleted topic names until a Metadata request names them. Many clients
// verify a deletion with a request that auto-creates the topic; like Apache Kafka, that first
// response must report it as unknown.
type recentlyDeletedTopics struct {
	mu    sync.Mutex
	names map[string]struct{}
}

// OnMetadataUpdate is a metadata.Subscriber that records deleted topics.
func (h *Handlers) OnMetadataUpdate(_ *metadata.Image, delta *metadata.Delta) {
	for _, t := range delta.DeletedTopics {
		h.deleted.add(t.Name)
	}
}

func (d *recentlyDeletedTopics) add(name string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.names == nil {
		d.names = map[string]struct{}{}
	}
	if _, known := d.names[name]; known {
		return
	}
	for old := range d.names {
		if len(d.names) < maxRecentlyDeletedTopics {
			break
		}
		delete(d.names, old) // Evict an arbitrary entry.
	}
	d.names[name] = struct{}{}
}

// remove deletes name from the set and reports whether it was present.
func (d *recentlyDeletedTopics) remove(name string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, ok := d.names[name]
	delete(d.names, name)
	return ok
}
