package network

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
	"weak"
)

// Huge frames are those above largestPooled. The processors can handle only a few at a time, so the others wait in their senders' memory
// instead of ours. Unlike the budget, this is no hard limit: it holds only while the senders are faster than the broker.

const (
	// peersPatience is how long a lane waits for a peer: for its whole frame, or until it has taken its earlier answers.
	peersPatience = 100 * time.Millisecond
	// longestForLane is how long a connection waits for a lane at most. The disk of the one before it may stall.
	longestForLane = 3 * time.Second
)

// lanes let huge frames in one after the other. When a peer is slow, all who wait go on without a lane: so any number of slow peers hold up
// a frame for peersPatience at most.
type lanes struct {
	taken chan struct{}                 // has a token for each huge frame that is read or handled
	slow  atomic.Pointer[chan struct{}] // is closed and replaced when a peer was slow
}

// newLanes has one for each two processors: half of them stay free for other clients.
func newLanes(processors int) *lanes {
	l := &lanes{taken: make(chan struct{}, max(1, processors/2))}
	l.slow.Store(new(make(chan struct{})))
	return l
}

// lane is what a connection has of the lanes. Its methods do nothing with the zero value.
type lane struct {
	patience *time.Timer // runs while the peer is waited for, and takes the lane away
	giveBack func()      // may be called again
}

// await returns a lane that waits for the peer's frame, or the zero value.
func (l *lanes) await(ctx context.Context) lane {
	if l == nil {
		return lane{}
	}
	enough := time.NewTimer(longestForLane)
	defer enough.Stop()
	select {
	case l.taken <- struct{}{}:
		giveBack := sync.OnceFunc(func() { <-l.taken })
		return lane{giveBack: giveBack, patience: time.AfterFunc(peersPatience, func() {
			close(*l.slow.Swap(new(make(chan struct{}))))
			giveBack()
		})}
	case <-*l.slow.Load():
	case <-enough.C:
	case <-ctx.Done():
	}
	return lane{}
}

// works says that the broker handles the frame: that may take as long as it needs.
func (l lane) works() {
	if l.patience != nil {
		l.patience.Stop()
	}
}

// waitsForPeer is the opposite of works.
func (l lane) waitsForPeer() {
	if l.patience != nil {
		l.patience.Reset(peersPatience)
	}
}

// leave gives the lane back. In the middle of a frame the timer fires at once, as for a slow peer. Else peers that hang up just in time
// could pass the lane on to each other.
func (l lane) leave() {
	switch {
	case l.patience == nil:
	case l.patience.Stop():
		l.patience.Reset(0)
	default:
		l.giveBack()
	}
}

// hugeBuffers are kept until the next garbage collection, so that frames which follow each other in a lane use the same one.
// A sync.Pool would keep one for each processor.
var hugeBuffers = make(chan weak.Pointer[[]byte], 16) //nolint:gochecknoglobals // memory is the process's

// frameBuffer is buffer, for huge frames too.
func frameBuffer(size int) []byte {
	for size > largestPooled {
		select {
		case kept := <-hugeBuffers:
			if b := kept.Value(); b != nil && size <= cap(*b) && cap(*b) <= size+size/4 { // the budget counts size alone
				return (*b)[:size]
			}
		default:
			return make([]byte, size, size+size/16) // the next frame may be a little longer
		}
	}
	return buffer(size)
}

// recycleFrame is recycle for what frameBuffer has given.
func recycleFrame(b []byte) {
	if cap(b) <= largestPooled {
		recycle(b)
		return
	}
	huge := b // a pointer to b would cost an allocation for small buffers, too
	poison(huge)
	select {
	case hugeBuffers <- weak.Make(&huge):
	default:
	}
}
