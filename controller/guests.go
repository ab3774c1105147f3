package controller

import (
	"context"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"minikafka/config"
	"minikafka/metadata"
	"minikafka/protocol"
)

// A guest is a controller that does not vote, as far as this node knows: a new one, one with a new disk, one that was removed. It
// introduces itself to the voters, and the leader sends it the log, as it does to them (raft: a learner). So it has all metadata before
// it is made a voter, and its broker goes on when it is none any more.
type guests struct {
	silence map[uint64]int // ticks since a guest spoke
	// alone counts the ticks since a leader spoke that hears this node, too. A node without a leader seeks one: its voters may all be gone, or elsewhere.
	alone   int
	seeking bool
}

const (
	mostGuests             = 16
	guestForgotten         = 600 // ticks
	discoveryIntervalTicks = 5
	seekAfter              = 2 * discoveryIntervalTicks
)

// hears takes note of who speaks.
func (m *member) hears(said *raftpb.Message) {
	from, g := said.GetFrom(), &m.guests
	if _, ok := g.silence[from]; ok {
		g.silence[from] = 0
	}
	switch said.GetType() { //nolint:exhaustive // only a leader sends these
	case raftpb.MsgApp, raftpb.MsgHeartbeat, raftpb.MsgSnap:
		if m.peers.reaches(from) {
			g.alone = 0
		}
	}
}

// meet takes what another controller says of itself. A voter may be elsewhere than the log says, and may come back there.
func (r *replica) meet(v metadata.KRaftVoter) error {
	id := raftID(v.VoterID, v.VoterDirectoryID)
	q := r.quorum
	known := q.guests.member(id)
	if member := q.members.member(id); id == q.id || known == nil && member != nil && addressOf(member) == addressOf(&v) {
		return nil
	}
	if known == nil && len(q.guests) >= mostGuests {
		return nil
	}
	r.guests.silence[id] = 0
	if known != nil && addressOf(known) == addressOf(&v) {
		return nil
	}
	r.part(id)
	q.guests = append(q.guests, v)
	r.acquaint()
	return nil
}

// part forgets a guest.
func (r *replica) part(id uint64) {
	r.quorum.guests = slices.DeleteFunc(slices.Clone(r.quorum.guests), func(v metadata.KRaftVoter) bool {
		return raftID(v.VoterID, v.VoterDirectoryID) == id
	})
}

// acquaint has this node speak with members and guests, and with nobody else.
func (r *replica) acquaint() {
	q := r.quorum
	all := slices.Clone(q.guests)
	for _, v := range q.members {
		if all.member(raftID(v.VoterID, v.VoterDirectoryID)) == nil {
			all = append(all, v)
		}
	}
	all = all.withStaticAddresses(r.o.Config)
	r.contacts.Store(&all)
	r.peers.set(all)
	r.way.led(*r.leader.Load(), all)
}

// renamed implements quorumOwner. A node that was a voter until now stays known: it follows.
func (r *replica) renamed() {
	if r.member == nil {
		return
	}
	members := r.quorum.members
	for _, v := range *r.members.Load() {
		id := raftID(v.VoterID, v.VoterDirectoryID)
		if id == r.quorum.id || members.member(id) != nil {
			continue
		}
		if r.guests.silence[id] = 0; r.quorum.guests.member(id) == nil {
			r.quorum.guests = append(slices.Clone(r.quorum.guests), v)
		}
	}
	for _, v := range members { // one that has said that it is elsewhere is looked for there, until the log says so, too
		id := raftID(v.VoterID, v.VoterDirectoryID)
		if met := r.quorum.guests.member(id); met != nil && addressOf(met) == addressOf(&v) {
			r.part(id)
			delete(r.guests.silence, id)
		}
	}
	r.members.Store(&members)
	r.acquaint()
	r.o.Logger.Info("the controllers that vote", "controllers", members.ids())
}

// host has a leader send the log to guests, and forgets those that are gone. While a change of the voters is not committed it takes
// nobody in: a voter that is being removed must not have a longer log than those whose votes the change needs, if this leader ends.
func (r *replica) host() {
	q, gone := r.quorum, false
	for id := range r.guests.silence {
		r.guests.silence[id]++
		if r.guests.silence[id] > guestForgotten {
			r.part(id)
			delete(r.guests.silence, id)
			gone = true
		}
	}
	if gone {
		r.acquaint()
	}
	if !r.leader.Load().knows || !q.settled() {
		return
	}
	served := map[uint64]bool{}
	q.node.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) { served[id] = p.IsLearner })
	for id := range r.guests.silence {
		if _, ok := served[id]; !ok {
			q.change(raftpb.ConfChangeAddLearnerNode, id)
		}
	}
	for id, learns := range served {
		if _, ok := r.guests.silence[id]; learns && !ok {
			q.change(raftpb.ConfChangeRemoveNode, id)
		}
	}
}

// seek introduces this node to whoever may know a leader.
func (r *replica) seek() {
	g := &r.guests
	if r.leader.Load().id == r.o.NodeID {
		g.alone = 0
		return
	}
	g.alone++
	if g.alone < seekAfter || g.alone%discoveryIntervalTicks != 0 || g.seeking {
		return
	}
	g.seeking = true
	addresses := config.QuorumServers(r.o.Config)
	for i := range *r.contacts.Load() {
		addresses = append(addresses, addressOf(&(*r.contacts.Load())[i]))
	}
	self := r.introduction()
	go func() {
		r.introduce(self, addresses)
		for r.peers.running.Err() == nil && !r.post(func() error { g.seeking = false; return nil }) {
			time.Sleep(time.Millisecond)
		}
	}()
}

// Bounds of a search.
const mostAsked = 64

// introduce tells controllers who this one is, and also those that they name.
func (r *replica) introduce(self introduction, addresses []string) {
	asked := map[string]bool{}
	for len(addresses) > 0 && len(asked) < mostAsked {
		address := addresses[0]
		addresses = addresses[1:]
		if asked[address] {
			continue
		}
		asked[address] = true
		client := protocol.Client{ID: fmt.Sprintf("controller-%d", r.o.NodeID), Address: address, Dial: r.o.dialController()}
		ctx, cancel := context.WithTimeout(r.peers.running, r.o.requestTimeout())
		other, err := askWho(ctx, &client, self)
		cancel()
		client.Close()
		if err != nil || other.ClusterID != self.ClusterID || self.apart(other) {
			continue
		}
		r.admitPeer(other)
		for _, v := range other.Voters.withStaticAddresses(r.o.Config) {
			addresses = append(addresses, addressOf(&v))
		}
	}
}
