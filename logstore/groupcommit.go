package logstore

import (
	"runtime"
	"sync"
)

// groupCommitter lets concurrent flushes share one fdatasync. A caller syncs directly if no sync is
// running. Otherwise it waits for the next round, whose waiters are released together. Queuing on a
// mutex instead would leave the disk idle for one context switch per waiter.
type groupCommitter struct {
	mu      sync.Mutex
	running bool
	// next is the sync that waiting callers will share, or nil if no caller waits.
	next *flushRound
}

type flushRound struct {
	done chan struct{} // done is closed when the sync has finished and err is set.
	err  error
}

// flush returns after a sync that started after this call has completed. Calls to sync never
// overlap.
func (r *groupCommitter) flush(sync func() error) error {
	r.mu.Lock()
	if r.running {
		if r.next == nil {
			r.next = &flushRound{done: make(chan struct{})}
		}
		round := r.next
		r.mu.Unlock()
		<-round.done
		return round.err
	}
	r.running = true
	r.mu.Unlock()
	defer r.finishRound(sync)
	return sync()
}

// finishRound starts a goroutine to sync for any waiters, so that the current caller can send its
// response.
func (r *groupCommitter) finishRound(sync func() error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.next != nil {
		go r.runPendingRounds(sync)
		return
	}
	r.running = false
}

// runPendingRounds runs sync rounds until no waiters remain.
func (r *groupCommitter) runPendingRounds(sync func() error) {
	for {
		runtime.Gosched() // Let the released waiters append again and join this round.
		r.mu.Lock()
		round := r.next
		r.next = nil
		r.running = round != nil
		r.mu.Unlock()
		if round == nil {
			return
		}
		round.err = sync()
		close(round.done)
	}
}
