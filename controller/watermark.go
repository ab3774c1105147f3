package controller

import "sync"

// watermark is a monotonically increasing offset that goroutines can wait on.
type watermark struct {
	mu       sync.Mutex
	value    int64
	advanced chan struct{} // closed and replaced when value increases
}

func newWatermark(value int64) *watermark {
	return &watermark{value: value, advanced: make(chan struct{})}
}

// advance sets the watermark to value if that is higher.
func (m *watermark) advance(value int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if value > m.value {
		m.value = value
		close(m.advanced)
		m.advanced = make(chan struct{})
	}
}

// get returns the watermark and a channel that is closed when it advances.
func (m *watermark) get() (value int64, advanced <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.value, m.advanced
}
