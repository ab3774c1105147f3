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
func (w *watermark) advance(value int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if value > w.value {
		w.value = value
		close(w.advanced)
		w.advanced = make(chan struct{})
	}
}

// get returns the watermark and a channel that is closed when it advances.
func (w *watermark) get() (value int64, advanced <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.value, w.advanced
}
