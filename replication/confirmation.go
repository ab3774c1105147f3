package replication

import (
	"errors"
	"fmt"
)

// errUnconfirmed means that another broker may have become the leader without this one knowing.
var errUnconfirmed = fmt.Errorf(
	"%w: neither the controller nor the in-sync followers have confirmed the leadership recently",
	ErrNotLeader)

// CheckConfirmed returns an ErrNotLeader if this broker leads p but may have been replaced, so that
// its offsets may be stale. A leader is confirmed by the broker's lease with the controller or by
// the fetches or polls of all in-sync followers. It returns nil for a sole replica and for a follower. It
// also fails while the leader waits for a peer to confirm the end of its log.
func (m *Manager) CheckConfirmed(p *Partition) error {
	if !p.NeedsLogOpen() && p.role.Load().awaitsPeer {
		return errAwaitingPeer
	}
	if p.NeedsLogOpen() || p.role.Load().soleReplica || m.o.MayBeFenced == nil || !m.o.MayBeFenced() {
		return nil
	}
	p.mu.RLock()
	defer p.mu.RUnlock()
	if p.isr == nil || p.isr.confirmedByFollowers(p.now()) {
		return nil
	}
	return errUnconfirmed
}

// RecordFollowerPoll records that a follower that cannot fetch still follows this broker in leaderEpoch. It
// records no progress. The caller must have authorized the follower and checked its broker epoch.
func (p *Partition) RecordFollowerPoll(replica, leaderEpoch int32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isr == nil || p.isr.leaderEpoch != leaderEpoch {
		return
	}
	if f := p.isr.findFollower(replica); f != nil {
		f.recordContact(p.now())
	}
}

// IsAwaitingPeer reports whether err means that the leader waits, without a time limit, for a peer to
// confirm the end of its log. In Apache Kafka, such a partition has no leader.
func IsAwaitingPeer(err error) bool { return errors.Is(err, errAwaitingPeer) }
