package controller

import "sync"

// leaderTracker holds the ID and address of the active controller, as last seen by this node.
type leaderTracker struct {
	mu      sync.Mutex
	id      int32
	address string // host:port; empty if unknown
	changed chan struct{}
}

func (t *leaderTracker) set(id int32, address string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.id == id && t.address == address {
		return
	}
	t.id = id
	t.address = address
	if t.changed != nil {
		close(t.changed)
		t.changed = nil
	}
}

// get returns the leader's address and a channel that is closed when the leader changes.
func (t *leaderTracker) get() (address string, changed <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.changed == nil {
		t.changed = make(chan struct{})
	}
	return t.address, t.changed
}
