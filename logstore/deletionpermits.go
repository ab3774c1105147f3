package logstore

import "sync"

// maxConcurrentDeletions limits the threads and files that a mass deletion uses in one directory. Each deleted
// topic has its own goroutine, and the runtime never releases the threads that blocked in a system call.
const maxConcurrentDeletions = 8

// deletionPermits is the semaphore of one directory, so that a stalled directory delays only its own logs. The zero
// value is ready to use.
type deletionPermits struct {
	init    sync.Once
	running chan struct{}
}

// acquire blocks until fewer than maxConcurrentDeletions permits are held.
func (p *deletionPermits) acquire() (release func()) {
	p.init.Do(func() { p.running = make(chan struct{}, maxConcurrentDeletions) })
	p.running <- struct{}{}
	return func() { <-p.running }
}

// acquireDeletionPermit acquires a permit of d, which may be nil.
func acquireDeletionPermit(d *logDir) (release func()) {
	// A deletion in an offline directory fails without I/O, so it must not wait for deletions that hang there.
	if d == nil || d.checkOnline() != nil {
		return func() {}
	}
	return d.deletionPermits.acquire()
}
