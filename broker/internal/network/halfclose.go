package network

import (
	"errors"
	"syscall"
	"time"
)

// A peer that hangs up and one that only closes its sending side look the same: both send no more. The first must not
// keep its connection for as long as a Fetch may wait (24 days); the second is owed its answers. Which it is shows when it
// is sent something: a peer that has hung up answers with a reset. An answer below 16 MiB begins with a byte 0, the first
// of its size. So that byte is sent ahead, and whoever listens has lost nothing.

// Pauses between two looks at a peer: the first, and the longest. They double.
const (
	firstLook = 10 * time.Millisecond
	laterLook = time.Second
)

// errTooLargeAhead ends a connection whose answer does not begin with the byte that was sent ahead: a Fetch that waited, and then found
// 16 MiB or more.
var errTooLargeAhead = errors.New("an answer of 16 MiB or more for a peer that has closed its sending side")

// peerWatch looks at a peer from which nothing is read. Its owner's mutex guards it.
type peerWatch struct {
	waiting bool
	armed   bool // the timer runs
	pause   time.Duration
	timer   *time.Timer
}

// begin starts the timer where it does not run. It is left alone when the wait ends: the next one is often near.
func (w *peerWatch) begin(look func()) {
	if w.armed {
		return
	}
	w.armed, w.pause = true, firstLook
	if w.timer == nil {
		w.timer = time.AfterFunc(w.pause, look)
		return
	}
	w.timer.Reset(w.pause)
}

// look ends the connection if its peer has gone.
func (a *answers) look() {
	if a.lookOn() && a.sink.to.peer() == peerGone {
		a.fail(syscall.ECONNRESET)
	}
}

// lookOn asks a silent peer whether it still listens, and sets the time of the next look.
func (a *answers) lookOn() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.watch.waiting {
		a.watch.armed = false
		return false
	}
	if !a.writing && len(a.queue) > 0 && a.sink.to.peer() == peerSilent {
		a.sink.sendAhead()
	}
	a.watch.pause = min(2*a.watch.pause, laterLook)
	a.watch.timer.Reset(a.watch.pause)
	return true
}

// peerState is what a socket knows of its peer.
type peerState int

const (
	peerSends  peerState = iota // or nothing is known
	peerSilent                  // it has closed its sending side, or all
	peerGone                    // nothing that is sent can arrive
)

// sendAhead sends the first byte of the next answer, unless the socket is full: then it has sent enough for a reset.
func (s *sink) sendAhead() {
	s.ahead = s.ahead || s.to.sendAhead(s)
}
