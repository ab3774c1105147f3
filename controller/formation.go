package controller

import (
	"fmt"
	"slices"

	"minikafka/metadata"
)

// formation is how the nodes of controller.quorum.voters become a quorum without a format step. That property has no
// directory ids, but a voter is a node with its directory: one that lost its disk has lost what it promised. It is pure.
//
//	what this node knows                              what it does
//	somebody's voters, and they name this directory   it takes them over: done
//	somebody's voters, and they do not                it follows them without a vote, until an operator makes it a voter (guests.go)
//	nobody has voters, this is the lowest node id     it waits until all have answered, then makes them: done
//	nobody has voters, another id is lower            it goes on asking
//
// One node alone makes voters, and it does so only while no other node has any. A quorum that has stored something is known
// to more than half of its nodes, so a second one cannot come into being beside it.
type formation struct {
	self   introduction
	others map[int32]*introduction // by node id; nil: not heard of
	// follows: there is a quorum, which does not know this directory. It is not written down, and others do not hear of it from here: as
	// long as that quorum has stored nothing, the nodes may have to form another one.
	follows bool
}

// introduction is what a controller says of itself to those that may be its peers.
type introduction struct {
	ClusterID string
	Node      metadata.KRaftVoter
	Voters    voters // of the quorum that it belongs to; nil: of none yet
	// Incarnation is random per process, which distinguishes a controller from a copy of its disk.
	Incarnation string `json:",omitempty"`
}

// apart says that two nodes with one cluster id belong to different quorums: a node has lost its disk, and was told to begin a cluster.
// They must not speak. It needs nobody's vote, so it would lead in a later epoch, and replace the other's log.
//
// A voter that was away while all voters were replaced looks the same. It is kept apart, too, and has to begin empty.
func (i introduction) apart(other introduction) bool {
	shared := slices.ContainsFunc(i.Voters.raftIDs(), func(id uint64) bool { return other.Voters.member(id) != nil })
	return i.votes() && other.votes() && !shared || i.beganAnew(other) || other.beganAnew(i)
}

// beganAnew says that this node is the only voter of its quorum, while the other knows it with another disk.
func (i introduction) beganAnew(other introduction) bool {
	was := other.Voters.node(i.Node.VoterID)
	return len(i.Voters) == 1 && i.votes() && was != nil && was.VoterDirectoryID != i.Node.VoterDirectoryID
}

func (i introduction) votes() bool {
	return i.Voters.member(raftID(i.Node.VoterID, i.Node.VoterDirectoryID)) != nil
}

func newFormation(self introduction, members []int32) *formation {
	f := &formation{self: self, others: map[int32]*introduction{}}
	for _, id := range members {
		if id != self.Node.VoterID {
			f.others[id] = nil
		}
	}
	return f
}

// hear takes what another node says of itself. An error is final: this node must not go on.
func (f *formation) hear(from introduction) error {
	id := from.Node.VoterID
	if _, ok := f.others[id]; !ok || f.self.Voters != nil || f.follows {
		return nil
	}
	if from.ClusterID != f.self.ClusterID {
		return fmt.Errorf("controller %d belongs to cluster %s, and this node, %d, to cluster %s: "+
			"correct controller.quorum.voters, or give all nodes the same CLUSTER_ID before their first start",
			id, from.ClusterID, f.self.Node.VoterID, f.self.ClusterID)
	}
	f.others[id] = &from
	if from.Voters == nil {
		return nil
	}
	if from.Voters.member(raftID(f.self.Node.VoterID, f.self.Node.VoterDirectoryID)) == nil {
		f.follows = true
		return nil
	}
	f.self.Voters = from.Voters
	return nil
}

// decide makes the voters when that is this node's part and all have answered. Nil: it is not known yet who they are.
func (f *formation) decide() voters {
	if f.self.Voters != nil || f.follows {
		return f.self.Voters
	}
	made := voters{f.self.Node}
	for id, other := range f.others {
		if other == nil || id < f.self.Node.VoterID {
			return nil
		}
		made = append(made, other.Node)
	}
	slices.SortFunc(made, func(a, b metadata.KRaftVoter) int { return int(a.VoterID) - int(b.VoterID) })
	f.self.Voters = made
	return made
}

// missing are the nodes that have not been heard of.
func (f *formation) missing() (ids []int32) {
	for id, other := range f.others {
		if other == nil {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}
