package network

import (
	"errors"
	"syscall"
	"time"
)

// A closed and a half-closed TCP connection look the same to the reader. A closed one must not be
// kept for the maximum Fetch wait (24 days), while a half-closed client still expects its
// responses. Sending data tells them apart, because a closed peer replies with RST. The size prefix
// of any response below 16 MiB starts with a zero byte, so that byte is sent early as a probe
// without corrupting the stream.

// The interval between disconnect checks doubles from the minimum to the maximum.
const (
	minDisconnectCheckInterval = 10 * time.Millisecond
	maxDisconnectCheckInterval = time.Second
)

// errResponseTooLargeAfterProbe closes a half-closed connection whose next response is 16 MiB or
// larger. The first byte of its size prefix is not zero, but a zero byte was already sent to test
// whether the peer had disconnected.
var errResponseTooLargeAfterProbe = errors.New("cannot send a response of 16 MiB or more on a half-closed connection")

// disconnectMonitor schedules disconnect checks while a connection is not being read. It is guarded
// by responseQueue.mu.
type disconnectMonitor struct {
	waiting  bool
	armed    bool // Whether timer is running.
	interval time.Duration
	timer    *time.Timer
}

// start starts the timer unless it is running. The timer is not stopped when a wait ends, because
// another wait usually follows soon.
func (w *disconnectMonitor) start(check func()) {
	if w.armed {
		return
	}
	w.armed = true
	w.interval = minDisconnectCheckInterval
	if w.timer == nil {
		w.timer = time.AfterFunc(w.interval, check)
		return
	}
	w.timer.Reset(w.interval)
}

// checkDisconnect closes the connection if the peer has disconnected.
func (q *responseQueue) checkDisconnect() {
	if q.probePeer() && q.writer.transport.peerState() == peerClosed {
		q.fail(syscall.ECONNRESET)
	}
}

// probePeer sends a probe byte to a half-closed peer and schedules the next check. It returns false
// if the connection is being read again.
func (q *responseQueue) probePeer() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.monitor.waiting {
		q.monitor.armed = false
		return false
	}
	if !q.writing && len(q.queue) > 0 && q.writer.transport.peerState() == peerHalfClosed {
		q.writer.sendProbe()
	}
	q.monitor.interval = min(2*q.monitor.interval, maxDisconnectCheckInterval)
	q.monitor.timer.Reset(q.monitor.interval)
	return true
}

// peerState is the state of the remote end of a TCP connection.
type peerState int

const (
	peerOpen peerState = iota // The peer may still send, or its state is unknown.
	// The peer sent FIN: it has half-closed or closed the connection.
	peerHalfClosed
	peerClosed // The connection was reset or fully closed.
)

// sendProbe tests whether the peer has disconnected by sending the first byte of the next response
// early; a closed peer replies with a TCP RST. It does nothing if the socket buffer is full, since
// the data already sent has the same effect.
func (w *responseWriter) sendProbe() {
	w.probeSent = w.probeSent || w.transport.sendProbe(w)
}
