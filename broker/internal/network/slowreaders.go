package network

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// errUnread ends a connection for the sake of others.
var errUnread = errors.New("the peer does not read its answer, and others need the memory")

// unreadAnswers are the large answers that are being written, the oldest first. A peer that reads takes them in moments, unless hundreds read
// at once. When they take more than limit bytes together, one is given up that its peer has ceased to read, or else that of which its peer has taken
// the least. Were it the oldest, nobody would get a whole one where more is asked for than the network carries.
type unreadAnswers struct {
	limit int

	mu    sync.Mutex
	bytes int
	all   []*unreadAnswer
}

type unreadAnswer struct {
	bytes  int
	giveUp func(error)
	sent   *atomic.Int64 // what the peer has taken on this connection
	before int64         // of that, when this answer began
	begun  time.Time
	taken  int64 // of this answer, when somebody looked last
	moved  time.Time
}

const (
	firstTaken = 100 * time.Millisecond // is the time that a peer has to begin
	standsFor  = 5 * time.Second        // of a peer that does not read any more
)

// write runs a write of so many bytes of memory. sent counts what the peer takes; giveUp makes the write fail.
func (u *unreadAnswers) write(bytes int, sent *atomic.Int64, giveUp func(error), write func() error) error {
	if bytes < burstBuffer { // some thousand connections would hold gigabytes with what is larger
		return write()
	}
	now := time.Now()
	a := &unreadAnswer{bytes: bytes, giveUp: giveUp, sent: sent, before: sent.Load(), begun: now, moved: now}
	for _, old := range u.add(a) {
		old.giveUp(errUnread)
	}
	defer u.remove(a)
	return write()
}

// add returns those that have to go. The new one is never among them.
func (u *unreadAnswers) add(a *unreadAnswer) (gone []*unreadAnswer) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for u.bytes+a.bytes > u.limit && len(u.all) > 0 {
		least := u.leastRead(a.begun)
		gone = append(gone, u.all[least])
		u.bytes -= u.all[least].bytes
		u.all = slices.Delete(u.all, least, least+1)
	}
	u.all = append(u.all, a)
	u.bytes += a.bytes
	return gone
}

// leastRead is the oldest where all have just begun. It is called with mu held.
func (u *unreadAnswers) leastRead(now time.Time) (least int) {
	for i, a := range u.all {
		if taken := a.sent.Load() - a.before; taken > a.taken {
			a.taken, a.moved = taken, now
		}
		switch {
		case now.Sub(a.moved) > standsFor:
			return i
		case now.Sub(a.begun) < firstTaken:
			return least
		case a.taken < u.all[least].taken:
			least = i
		}
	}
	return least
}

func (u *unreadAnswers) remove(a *unreadAnswer) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if i := slices.Index(u.all, a); i >= 0 { // else it was given up
		u.all = slices.Delete(u.all, i, i+1)
		u.bytes -= a.bytes
	}
}
