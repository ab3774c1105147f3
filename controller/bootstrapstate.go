package controller

import (
	"fmt"
	"slices"

	"minikafka/metadata"
)

// quorumBootstrap is the pure state machine by which the nodes in controller.quorum.voters agree on
// a voter set without a format step. The config lacks directory IDs, which are part of a voter's
// identity because a lost disk loses votes and acknowledged entries.
//   - If a peer's voter set includes this directory, the node adopts that set.
//   - If a peer's voter set does not, the node is a learner until it has caught up and
//     added itself.
//   - If no node has a voter set, the lowest node ID creates it after all peers have responded. The
//     other nodes keep polling.
//
// Only one node creates a voter set, and only while no peer has one. A quorum that has committed
// anything is known to a majority, so a second quorum cannot form.
type quorumBootstrap struct {
	self peerHandshake
	// peers holds each peer's handshake by node ID. A value is nil until that peer responds.
	peers map[int32]*peerHandshake
	// isLearner is true if a quorum exists that does not include this directory. That voter set is
	// neither persisted nor passed on: until it commits something, the nodes may have to bootstrap
	// again.
	isLearner bool
}

// peerHandshake identifies a controller to its peers. It is sent as JSON, so the field names are
// part of the wire format.
type peerHandshake struct {
	ClusterID string
	Node      metadata.KRaftVoter
	Voters    voterSet // sender's voter set; nil before bootstrap
	// Incarnation is random per process, which distinguishes a controller from a copy of its disk.
	Incarnation string `json:",omitempty"`
	// LastEpoch and EndOffset locate the end of the sender's log. Both are 0 if the log is empty or
	// the sender runs an older version.
	LastEpoch int32 `json:",omitempty"`
	EndOffset int64 `json:",omitempty"`
	// HasLeader is true if the sender knows an active controller.
	HasLeader bool `json:",omitempty"`
}

// isSeparateQuorum reports whether two nodes with the same cluster ID belong to different quorums,
// as happens when a node loses its disk and restarts with --standalone. They must not exchange raft
// messages: the standalone node needs no votes, so it could reach a higher epoch and overwrite the
// other log.
//
// A voter that was offline while all voters were replaced is indistinguishable and must restart
// with an empty directory.
func (i peerHandshake) isSeparateQuorum(other peerHandshake) bool {
	shared := slices.ContainsFunc(i.Voters.raftIDs(), func(id uint64) bool { return other.Voters.byRaftID(id) != nil })
	return i.isVoter() && other.isVoter() && !shared || i.wasReformatted(other) || other.wasReformatted(i)
}

// wasReformatted reports whether this node is the sole voter of its quorum while other's voter set
// lists it with a different directory ID.
func (i peerHandshake) wasReformatted(other peerHandshake) bool {
	previous := other.Voters.byNodeID(i.Node.VoterID)
	return len(i.Voters) == 1 && i.isVoter() && previous != nil && previous.VoterDirectoryID != i.Node.VoterDirectoryID
}

func (i peerHandshake) isVoter() bool {
	return i.Voters.byRaftID(raftID(i.Node.VoterID, i.Node.VoterDirectoryID)) != nil
}

func newQuorumBootstrap(self peerHandshake, members []int32) *quorumBootstrap {
	f := &quorumBootstrap{self: self, peers: map[int32]*peerHandshake{}}
	for _, id := range members {
		if id != self.Node.VoterID {
			f.peers[id] = nil
		}
	}
	return f
}

// handleHandshake records a peer's handshake. An error is fatal for this node.
func (f *quorumBootstrap) handleHandshake(from peerHandshake) error {
	id := from.Node.VoterID
	if _, ok := f.peers[id]; !ok || f.self.Voters != nil || f.isLearner {
		return nil
	}
	if from.ClusterID != f.self.ClusterID {
		return fmt.Errorf("controller %d belongs to cluster %s, but this node (%d) belongs to cluster %s: "+
			"correct controller.quorum.voters, or empty this node's log directories and give it the same CLUSTER_ID",
			id, from.ClusterID, f.self.Node.VoterID, f.self.ClusterID)
	}
	f.peers[id] = &from
	if from.Voters == nil {
		return nil
	}
	if from.Voters.byRaftID(raftID(f.self.Node.VoterID, f.self.Node.VoterDirectoryID)) == nil {
		f.isLearner = true
		return nil
	}
	f.self.Voters = from.Voters
	return nil
}

// resolveVoters returns the voter set, or nil if it is not yet known. It creates the set if this
// node has the lowest ID and all peers have responded.
func (f *quorumBootstrap) resolveVoters() voterSet {
	if f.self.Voters != nil || f.isLearner {
		return f.self.Voters
	}
	created := voterSet{f.self.Node}
	for id, other := range f.peers {
		if other == nil || id < f.self.Node.VoterID {
			return nil
		}
		created = append(created, other.Node)
	}
	slices.SortFunc(created, func(a, b metadata.KRaftVoter) int { return int(a.VoterID) - int(b.VoterID) })
	f.self.Voters = created
	return created
}

// missingPeers returns the sorted IDs of the peers that have not responded.
func (f *quorumBootstrap) missingPeers() (ids []int32) {
	for id, other := range f.peers {
		if other == nil {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}
