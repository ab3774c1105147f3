package controller

import "sync"

// leaderTracker holds the ID and address of the active controller, as last seen by this node.
type leaderTracker struct {
	mu      sync.Mutex
	id      int32
	address string // host:port; empty if unknown
	changed chan struct{}
}

func (m *leaderTracker) set(id int32, address string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.id == id && m.address == address {
		return
	}
	m.id = id
	m.address = address
	if m.changed != nil {
		close(m.changed)
		m.changed = nil
	}
}

// get returns the leader's address and a channel that is closed when the leader changes.
func (m *leaderTracker) get() (address string, changed <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.changed == nil {
		m.changed = make(chan struct{})
	}
	return m.address, m.changed
}
