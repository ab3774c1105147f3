package replication

import (
	"errors"
	"fmt"
	"slices"

	"minikafka/logstore"
	"minikafka/replication/internal/recovery"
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
	if p.NeedsLogOpen() {
		return nil
	}
	role := p.role.Load()
	if err := p.admit(opRevealEnd, role, -1); err != nil {
		return err
	}
	if role.soleReplica || !m.mayBeFenced() {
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

// ConfirmLogEnd compares the log of a leader that waits for a peer with that of a follower that cannot fetch.
// It records no progress. The caller must have authorized the follower and checked its broker epoch.
func (p *Partition) ConfirmLogEnd(f FollowerFetch, currentLeaderEpoch int32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if role := p.role.Load(); role.recovery.AwaitsPeer && role.isLeader && role.leaderEpoch == currentLeaderEpoch {
		p.reconcileLocked(p.peerFetched(f), nil)
	}
}

// AwaitingPeer returns the partitions that this broker leads but cannot serve because their logs may be
// incomplete, and the sorted IDs of the eligible replicas for which they wait.
func (m *Manager) AwaitingPeer() (list []logstore.TopicPartition, peers []int32) {
	m.forEachReplicatedLeader(func(p *Partition) {
		if p.role.Load().recovery.AwaitsPeer {
			list = append(list, p.tp)
			peers = append(peers, recovery.CompletePeers(p.state.Load(), m.o.NodeID)...)
		}
	})
	slices.Sort(peers)
	return list, slices.Compact(peers)
}

// AwaitedPeers returns the eligible replicas for which this leader waits. waits is false if it serves or is
// about to yield. A leader that waits without peers waits for the controller to compare the logs.
func (p *Partition) AwaitedPeers() (peers []int32, waits bool) {
	if p.NeedsLogOpen() || !p.role.Load().recovery.AwaitsPeer {
		return nil, false
	}
	p.mu.RLock()
	defer p.mu.RUnlock()
	if !p.recovery.End.IsWaiting() {
		return nil, false
	}
	return recovery.CompletePeers(p.state.Load(), p.manager.o.NodeID), true
}
