package network

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

// errNoMemory: too many bytes of requests were in work for too long.
var errNoMemory = errors.New("no memory for the request within the time allowed (queued.max.request.bytes)")

// errHeldInVain ends a connection for the sake of others.
var errHeldInVain = errors.New("a large request makes no progress, and others need the memory")

// A share whose peer has sent nothing for inVain is taken away when others need it. While somebody waits for memory, such shares are
// looked for every lookForMemory.
const (
	inVain        = 500 * time.Millisecond
	lookForMemory = 20 * time.Millisecond
)

// slowestFill is how long a peer may take to fill its share while others need the memory. Without it a few trickles could hold
// the whole budget for minutes. A peer is slow if it is inVain behind this pace, or takes inVain for progressBytes.
const slowestFill = 8 * time.Second

// budget bounds the bytes of large read buffers over all connections. A connection that waits reads nothing meanwhile.
// Two shares at most take memory beyond the limit: the one that exceeds it, and the spared one.
type budget struct {
	mu      sync.Mutex
	limit   int
	used    int
	waiters []*budgetWaiter
	// exceeded: a share has gone over the limit. One share may do so. Else all memory could be held by shares that wait for more.
	exceeded bool
	// spared is a slow share that is not counted and not taken away. So slow clients that try again cannot cut each other for ever,
	// and the one that comes to its end holds up nobody.
	spared *share

	held    map[*share]struct{} // those that can be given up
	leaving int                 // bytes of those that were, and are not back yet
	looks   bool                // a timer runs, because somebody waits
	// patience is inVain, unless a test says otherwise.
	patience time.Duration

	// inTurn: a wait only ends when nobody was given anything for so long. Whoever waits comes to its turn, however many there are.
	inTurn    bool
	lastGiven time.Time
}

// share is what its owner has of a budget.
type share struct {
	bytes   int
	exceeds bool // the limit

	giveUp    func(error)   // ends the owner; nil: it is never given up
	idleSince time.Time     // since when it has been of no use; zero: it is in use
	behind    time.Duration // its peer is slow if this reaches inVain; counts only while idle
	began     time.Time
	leaving   int // bytes that it had when it was given up
}

type budgetWaiter struct {
	share   *share
	more    int // bytes that it waits for
	granted chan struct{}
}

// enlarge waits until a share may have n bytes in all.
func (b *budget) enlarge(ctx context.Context, s *share, n int, timeout time.Duration) error {
	more := min(n, b.limit) - s.bytes
	b.mu.Lock()
	if s == b.spared {
		s.bytes += more
		b.mu.Unlock()
		return nil
	}
	if len(b.waiters) == 0 && b.used+more <= b.limit {
		b.add(s, more)
		b.mu.Unlock()
		return nil
	}
	w := &budgetWaiter{share: s, more: more, granted: make(chan struct{})}
	b.waiters = append(b.waiters, w)
	b.grant()
	b.lookLater()
	b.mu.Unlock()
	if b.await(ctx, w, timeout) {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	i := slices.Index(b.waiters, w)
	if i < 0 { // granted at the same moment
		return nil
	}
	b.waiters = slices.Delete(b.waiters, i, i+1)
	b.grant() // the one behind may fit
	return errNoMemory
}

// await says whether the waiter was given what it waits for.
func (b *budget) await(ctx context.Context, w *budgetWaiter, timeout time.Duration) bool {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	for {
		select {
		case <-w.granted:
			return true
		case <-ctx.Done():
			return false
		case <-timer.C:
		}
		b.mu.Lock()
		left := timeout - time.Since(b.lastGiven)
		b.mu.Unlock()
		if !b.inTurn || left <= 0 {
			return false
		}
		timer.Reset(left)
	}
}

// giveBack ends a share.
func (b *budget) giveBack(s *share) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if s == b.spared {
		b.spared = nil
	} else {
		b.uncount(s)
	}
	*s = share{giveUp: s.giveUp}
	b.grant()
}

// uncount is called with mu held.
func (b *budget) uncount(s *share) {
	b.used -= s.bytes
	b.leaving -= s.leaving
	b.exceeded = b.exceeded && !s.exceeds
	delete(b.held, s)
}

// grant serves the waiters in their order, as far as they fit. Then new shares pass those that wait to grow. Then one of those may exceed
// the limit. It is called with mu held.
func (b *budget) grant() {
	for len(b.waiters) > 0 && b.used+b.waiters[0].more <= b.limit {
		b.give(0)
	}
	for i := 0; i < len(b.waiters); {
		if w := b.waiters[i]; w.share.bytes > 0 {
			i++
		} else if b.used+w.more <= b.limit {
			b.give(i)
		} else {
			break
		}
	}
	for i := 0; i < len(b.waiters); i++ {
		if s := b.waiters[i].share; s.exceeds || (s.bytes > 0 && !b.exceeded) {
			s.exceeds, b.exceeded = true, true
			b.give(i)
			return
		}
	}
}

func (b *budget) give(i int) {
	w := b.waiters[i]
	b.waiters = slices.Delete(b.waiters, i, i+1)
	b.add(w.share, w.more)
	b.lastGiven = time.Now()
	close(w.granted)
}

// add is called with mu held.
func (b *budget) add(s *share, more int) {
	if s.bytes == 0 && s.giveUp != nil {
		s.began = time.Now()
	}
	b.used += more
	s.bytes += more
	if s.giveUp != nil && s.leaving == 0 {
		if b.held == nil {
			b.held = map[*share]struct{}{}
		}
		b.held[s] = struct{}{}
	}
}

// idleSince says since when a share has been of no use; zero: it is in use.
func (b *budget) idleSince(s *share, t time.Time, behind time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	s.idleSince, s.behind = t, behind
}

// lookLater is called with mu held.
func (b *budget) lookLater() {
	if !b.looks && len(b.waiters) > 0 {
		b.looks = true
		time.AfterFunc(lookForMemory, b.look)
	}
}

// look ends connections that hold in vain what others wait for.
func (b *budget) look() {
	for _, giveUp := range b.takeAway(time.Now()) {
		giveUp(errHeldInVain)
	}
}

// takeAway takes as many shares as the waiters need: the longest idle first, then slow ones, the youngest first. The oldest slow one
// is spared, if no other is, until it stands still.
func (b *budget) takeAway(now time.Time) (gone []func(error)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.looks = false
	b.lookLater()
	patience := cmp.Or(b.patience, inVain)
	if s := b.spared; s != nil && len(b.waiters) > 0 && !s.idleSince.IsZero() && now.Sub(s.idleSince) >= patience {
		b.spared, b.used, s.exceeds = nil, b.used+s.bytes, false
		b.held[s] = struct{}{}
	}
	var idle, slow []*share
	for s := range b.held {
		switch {
		case s.idleSince.IsZero():
		case now.Sub(s.idleSince) >= patience:
			idle = append(idle, s)
		case s.behind >= patience:
			slow = append(slow, s)
		}
	}
	slices.SortFunc(idle, func(x, y *share) int { return x.idleSince.Compare(y.idleSince) })
	slices.SortFunc(slow, func(x, y *share) int { return y.began.Compare(x.began) })
	if oldest := len(slow) - 1; oldest >= 0 && b.spared == nil && b.missing() > 0 {
		b.spared, slow = slow[oldest], slow[:oldest]
		b.uncount(b.spared)
		b.grant()
	}
	missing := b.missing()
	for _, s := range append(idle, slow...) {
		if missing <= 0 {
			break
		}
		missing -= s.bytes
		s.leaving = s.bytes
		b.leaving += s.bytes
		delete(b.held, s)
		gone = append(gone, s.giveUp)
	}
	return gone
}

// missing is how many bytes must come back until all waiters fit. It is called with mu held.
func (b *budget) missing() int {
	if len(b.waiters) == 0 {
		return 0
	}
	missing := b.used - b.leaving - b.limit
	for _, w := range b.waiters {
		missing += w.more
	}
	return missing
}
