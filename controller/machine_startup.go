package controller

import (
	"cmp"
	"fmt"
	"slices"

	"minikafka/internal/server/metadata"
)

// quorumBootstrap decides how a controller of a multi-voter quorum starts. It is a pure state
// machine: decide maps the disk state, the configuration and the peers' handshakes to the next
// action, and quorumStartup performs the probes and disk writes, in production and in simulation.
// A single controller that expects no peers skips it and elects itself.
//
// Raft is safe only if each voter is one process that remembers its votes and acknowledged entries,
// and if a cluster has one log. An operator can break each assumption with a copied, wiped or
// restored disk, and the disk alone does not show it: an empty disk looks like a new cluster, and a
// sole voter needs no votes. Startup therefore consults the other controllers before raft runs, to
// maintain these invariants (docs/design/quorum.md):
//
//  1. One process per voter. A voter is a node ID and a directory ID. A dynamic voter with a new
//     address does not start while that identity responds at the old address.
//  2. One log per cluster. A new multi-voter quorum starts only after every voter has responded and
//     none has a log. A majority would not do: two wiped voters of three would elect a leader with
//     an empty log. With controller.quorum.voters, only the lowest node ID creates the voter set,
//     so concurrent starts cannot create two.
//  3. No vote from a voter that is known to have lost state. It recovers: it neither votes nor
//     campaigns until it has caught up with a leader (voterrecovery.go). A new directory ID needs
//     no recovery, because it is not a voter until the leader adds it.
//
// The steps run in this order:
//
//	checkNotClone       refuse if the original of this disk is running
//	verifySoleVoter     refuse, adopt the peers' voter set or recover if the disk is outdated
//	                    (startupServe: the node now responds to handshakes)
//	then one of:
//	  bootstrapStatic   no voter set, several static voters: create or adopt a voter set
//	  joinDynamic       no voter set otherwise: start as a learner
//	  verifyNewCluster  a voter with no log and no epoch: wait for all voters, or recover
//	  (no probe)        any other restart; recover if quorum-state is older than the log
//
// The first two steps precede startupServe, so that no peer sees the handshake of a node that then
// refuses to start, or a standalone voter set that the node then abandons. Each probes only once,
// because a voter must be able to move, and a sole voter to start, while the other controllers are
// down. The clone check is first because verifySoleVoter overwrites the address that it needs. The
// remaining steps follow startupServe because they may wait for peers that are waiting for this
// node.
//
// A check that probes only once misses the fault if the relevant peers are down. Later checks cover
// part of that gap: detectRollback and checkHistory examine the leader's messages, verifySender and
// failIfDuplicate find duplicates, and a sole voter repeats checkNotSuperseded periodically.
type quorumBootstrap struct {
	startupState
	// step consumes the responses to the previous action's probe and returns the next action.
	step func(responses []peerHandshake) startupAction

	// peers holds the handshake of each static voter by node ID. A value is nil until that peer
	// responds.
	peers map[int32]*peerHandshake
	// isLearner is true if a quorum of the static voters exists that does not include this
	// directory. That voter set is neither persisted nor passed on: until it commits something, the
	// nodes may have to bootstrap again.
	isLearner bool
	// unverified lists the initial voters that have not yet reported an empty log.
	unverified voterSet
	// peerHasLog is true once a controller of this cluster has reported a log.
	peerHasLog bool
	// writes collects the disk writes for the next action.
	writes startupWrites
}

// startupState is what a controller knows from its disk and configuration.
type startupState struct {
	// self holds the node's identity and current address, and the voter set and log end on its
	// disk.
	self peerHandshake
	// dir and logDir are the metadata log directory and the partition's directory, for errors.
	dir, logDir string
	// staticVoters lists the node IDs in controller.quorum.voters.
	staticVoters []int32
	// soleVoter is true if the disk shows that this node is the only voter.
	soleVoter bool
	// stateEpoch is the epoch in the quorum-state file, or 0 if there is none.
	stateEpoch int32
	// staleQuorumState is true if stateEpoch is below the log's last epoch.
	staleQuorumState bool
	// recovering and rejoining give the durable voterState.
	recovering, rejoining bool
}

// startupActionKind selects how startup continues. The last four kinds end it.
type startupActionKind int8

const (
	startupProbe     startupActionKind = iota // send the probe now
	startupWait                               // send the probe again after a backoff
	startupServe                              // respond to handshakes from now on
	startupBootstrap                          // start raft as a voter of a new cluster
	startupJoin                               // start raft as a voter or learner of an existing cluster
	startupRecover                            // start raft with the vote suspended
	startupRefuse                             // fail with an error
)

// probeKind selects the controllers whose handshakes the next decision needs.
type probeKind int8

const (
	probeNone            probeKind = iota
	probePreviousAddress           // this node's address in the voter set
	probeConfigured                // the other controllers in the configuration
	probeVoters                    // as probeConfigured, and the other members of the voter set
	// probeStaticVoters sends this node's own handshake to the other static voters.
	probeStaticVoters
)

// startupAction is one decision of quorumBootstrap.
type startupAction struct {
	kind startupActionKind
	// voters is the voter set so far. It is nil if the node does not know it.
	voters voterSet
	// rejoining is true if the node must be in the state voterRejoining, unless it is recovering.
	rejoining bool
	startupWrites

	probe   probeKind // for startupProbe and startupWait
	missing []int32   // for startupWait: the controllers that have not responded
	message string    // for startupWait: the log message
	err     error     // for startupRefuse
}

// startupWrites lists the changes that must be durable before an action takes effect.
type startupWrites struct {
	// recoveryReason, if not empty, requests the state voterRecovering.
	recoveryReason string
	// storeVoters requests that the bootstrap snapshot be rewritten with the action's voter set.
	storeVoters bool
}

func newQuorumBootstrap(state startupState) *quorumBootstrap {
	f := &quorumBootstrap{startupState: state, peers: map[int32]*peerHandshake{}}
	for _, id := range state.staticVoters {
		if id != state.self.Node.VoterID {
			f.peers[id] = nil
		}
	}
	f.step = f.startCloneCheck
	return f
}

// decide returns the next action. responses holds the handshakes that the previous action's probe
// returned; a peer that did not respond is absent. Do not call decide after an action that ends
// startup.
func (b *quorumBootstrap) decide(responses []peerHandshake) startupAction {
	for _, other := range responses {
		if other.ClusterID == b.self.ClusterID && other.EndOffset > 0 {
			b.peerHasLog = true
		}
	}
	b.writes = startupWrites{}
	action := b.step(responses)
	action.voters = b.self.Voters
	action.rejoining = b.rejoining
	action.startupWrites = b.writes
	return action
}

// probe returns an action that sends a probe, whose responses go to next.
func (b *quorumBootstrap) probe(kind probeKind, next func([]peerHandshake) startupAction) startupAction {
	b.step = next
	return startupAction{kind: startupProbe, probe: kind}
}

// serve returns the action that opens the listeners.
func (b *quorumBootstrap) serve() startupAction {
	b.step = b.chooseVoterSource
	return startupAction{kind: startupServe}
}

// startRaft returns the action that ends a successful startup.
func (b *quorumBootstrap) startRaft() startupAction {
	switch {
	case b.recovering:
		return startupAction{kind: startupRecover}
	case b.self.EndOffset == 0 && b.self.isVoter() && !b.peerHasLog:
		return startupAction{kind: startupBootstrap}
	}
	return startupAction{kind: startupJoin}
}

func refuseStartup(err error) startupAction { return startupAction{kind: startupRefuse, err: err} }

// requireRecovery suspends the vote of this node, which has lost state as a member of voters.
func (b *quorumBootstrap) requireRecovery(voters voterSet, reason string) {
	if !b.recovering && voters.needsRecovery() {
		b.recovering = true
		b.writes.recoveryReason = reason
	}
}

// reasonEmptyLog is the recovery reason of a voter whose log is empty while a peer's is not.
const reasonEmptyLog = "the local log is empty, but the cluster is not new"

// recoverIfVoter requires recovery if this node, whose log is empty, is a voter of other's log.
func (b *quorumBootstrap) recoverIfVoter(other peerHandshake) {
	if other.EndOffset > 0 && other.Voters.byRaftID(b.self.raftID()) != nil {
		b.requireRecovery(other.Voters, reasonEmptyLog)
	}
}

// startCloneCheck probes the address in the voter set if this dynamic voter now has another one.
// Static voters are exempt: their peers dial only the configured address, so a clone of a whole
// static quorum is a separate cluster.
func (b *quorumBootstrap) startCloneCheck([]peerHandshake) startupAction {
	previous := b.self.Voters.byRaftID(b.self.raftID())
	if len(b.staticVoters) > 0 || previous == nil || voterAddress(previous) == voterAddress(&b.self.Node) {
		return b.startSoleVoterCheck()
	}
	return b.probe(probePreviousAddress, b.checkNotClone)
}

// checkNotClone refuses to start if a process with this node's identity responded at its previous
// address. Otherwise the voter has moved.
func (b *quorumBootstrap) checkNotClone(responses []peerHandshake) startupAction {
	node := &b.self.Node
	for _, other := range responses {
		if other.isFrom(b.self.ClusterID, node) {
			return refuseStartup(fmt.Errorf("controller %d with directory ID %s is already running at %s, "+
				"so %s is a copy of its disk: stop the original first, or list all cloned controllers in "+
				"controller.quorum.voters to run them as a separate cluster",
				node.VoterID, node.VoterDirectoryID, voterAddress(b.self.Voters.byRaftID(b.self.raftID())), b.dir))
		}
	}
	return b.startSoleVoterCheck()
}

// startSoleVoterCheck probes the configured controllers if this node could elect itself. A
// recovering voter cannot, because it does not campaign.
func (b *quorumBootstrap) startSoleVoterCheck() startupAction {
	if !b.soleVoter || b.recovering {
		return b.serve()
	}
	// A sole voter can update its own entry without a vote. It keeps the previous endpoints only if
	// it has none and no other static voter will dial it.
	voter := b.self.Node
	if len(voter.Endpoints) == 0 && len(b.staticVoters) <= 1 {
		voter.Endpoints = b.self.Voters[0].Endpoints
	}
	b.self.Voters = voterSet{voter}
	return b.probe(probeConfigured, b.verifySoleVoter)
}

// verifySoleVoter checks that the quorum has not outgrown the state in which this node is its only
// voter.
func (b *quorumBootstrap) verifySoleVoter(responses []peerHandshake) startupAction {
	peers := b.rankPeers(responses)
	hasPeerLog := len(peers) > 0 && peers[0].EndOffset > 0 && peers[0].Voters != nil
	if b.self.EndOffset == 0 && hasPeerLog {
		// The disk was wiped and formatted again with --standalone. It holds nothing yet, so the
		// node can still discard its own voter set.
		b.recoverIfVoter(peers[0])
		b.self.Voters = peers[0].Voters
		b.writes.storeVoters = true
		return b.serve()
	}

	if err := checkNotSuperseded(b.logDir, b.self, peers); err != nil {
		return refuseStartup(err)
	}
	for _, other := range peers {
		// No other member of this quorum can be ahead of its only voter, so the disk is an old
		// copy.
		if other.compareLogs(b.self) > 0 && !b.self.isSeparateQuorum(other) {
			b.requireRecovery(b.self.Voters, "another controller has a more recent metadata log")
		}
	}
	return b.serve()
}

// checkNotSuperseded returns an error if the sole voter self runs outside the cluster's actual
// quorum, as happens if it starts from an empty or old disk while all other controllers are down. A
// quorum that replaced another on purpose has the higher epoch.
func checkNotSuperseded(logDir string, self peerHandshake, peers []peerHandshake) error {
	for _, other := range peers {
		lostDisk := self.wasReformatted(other) && self.LastEpoch < takeoverEpochGap
		isOutdated := lostDisk || other.compareLogs(self) > 0
		isWorkingQuorum := other.HasLeader && other.Voters.isMultiVoter()
		if isOutdated && isWorkingQuorum && self.isSeparateQuorum(other) {
			return historyConflictError(logDir, fmt.Sprintf(
				"this node is the only voter of its log, but voters %v have an active controller",
				other.Voters.nodeIDs()))
		}
	}
	return nil
}

// chooseVoterSource selects the step that determines or verifies the voter set.
func (b *quorumBootstrap) chooseVoterSource([]peerHandshake) startupAction {
	voters := b.self.Voters
	switch {
	case voters == nil && len(b.staticVoters) > 1:
		return b.probe(probeStaticVoters, b.bootstrapStatic)
	case voters == nil:
		return b.probe(probeConfigured, b.joinDynamic)
	case b.recovering || !voters.isMultiVoter() || !b.self.isVoter():
		// The node casts no vote, or verifySoleVoter has checked it.
		return b.startRaft()
	case b.self.EndOffset == 0 && b.stateEpoch == 0:
		// An epoch would show that this disk has passed the check before and then run raft.
		b.unverified = voters.without(b.self.Node.VoterID)
		return b.probe(probeVoters, b.verifyNewCluster)
	case b.staleQuorumState:
		// The file that records votes was lost, so the node could vote twice in one epoch.
		b.requireRecovery(voters, "the quorum-state file is missing or older than the log")
	}
	return b.startRaft()
}

// joinDynamic starts a node without a voter set as a learner. It need not wait for a response,
// because it cannot elect itself and raft's discovery keeps looking for the leader.
func (b *quorumBootstrap) joinDynamic(responses []peerHandshake) startupAction {
	// The most recent log has the most recent voter set.
	for _, other := range b.rankPeers(responses) {
		if other.EndOffset > 0 {
			b.recoverIfVoter(other)
			break
		}
	}
	return b.startRaft()
}

// verifyNewCluster blocks an initial voter with an empty log until all other voters have shown
// that their logs are empty too. If any peer has a log, this node has lost its own and recovers.
func (b *quorumBootstrap) verifyNewCluster(responses []peerHandshake) startupAction {
	for _, other := range b.rankPeers(responses) {
		if other.EndOffset > 0 {
			b.requireRecovery(other.Voters, reasonEmptyLog)
			return b.startRaft()
		}
		b.unverified = b.unverified.without(other.Node.VoterID)
	}
	if len(b.unverified) > 0 {
		return startupAction{
			kind: startupWait, probe: probeVoters, missing: b.unverified.nodeIDs(),
			message: "waiting for all initial controllers, to verify that the cluster is new",
		}
	}
	return b.startRaft()
}

// bootstrapStatic makes the nodes in controller.quorum.voters agree on a voter set without a format
// step. The config lacks their directory IDs, so they exchange handshakes:
//   - If a peer's voter set includes this directory, the node adopts that set.
//   - If a peer's voter set does not, the node is a learner until it has caught up and added
//     itself.
//   - If no node has a voter set, the lowest node ID creates it after all peers have responded. The
//     other nodes keep polling.
//
// Only one node creates a voter set, and only while no peer has one. A quorum that has committed
// anything is known to a majority, so a second quorum cannot form.
func (b *quorumBootstrap) bootstrapStatic(responses []peerHandshake) startupAction {
	for _, other := range responses {
		err := b.recordStaticPeer(other)
		switch {
		case err != nil && other.EndOffset > 0:
			return refuseStartup(&ClusterIDMismatchError{ClusterID: other.ClusterID, cause: err})
		case err != nil:
			return refuseStartup(err)
		}
		// Check every response, because the peer that supplied the voter set may have no log.
		b.recoverIfVoter(other)
	}

	if b.self.Voters == nil && !b.isLearner {
		b.self.Voters = b.createVoterSet()
	}
	if b.self.Voters == nil && !b.isLearner {
		return startupAction{
			kind: startupWait, probe: probeStaticVoters, missing: b.missingPeers(),
			message: "waiting for all configured controllers to bootstrap a new quorum",
		}
	}
	b.rejoining = b.isLearner && slices.Contains(b.staticVoters, b.self.Node.VoterID)
	b.writes.storeVoters = !b.isLearner
	return b.startRaft()
}

// recordStaticPeer records a static voter's handshake and adopts its voter set, if it has one that
// includes this directory. It returns an error if the peer belongs to another cluster.
func (b *quorumBootstrap) recordStaticPeer(from peerHandshake) error {
	id := from.Node.VoterID
	if _, ok := b.peers[id]; !ok || b.self.Voters != nil || b.isLearner {
		return nil
	}
	if from.ClusterID != b.self.ClusterID {
		return fmt.Errorf("controller %d belongs to cluster %s, but this node (%d) belongs to cluster %s: "+
			"correct controller.quorum.voters, or empty this node's log directories and give it the same CLUSTER_ID",
			id, from.ClusterID, b.self.Node.VoterID, b.self.ClusterID)
	}
	b.peers[id] = &from
	if from.Voters == nil {
		return nil
	}
	if from.Voters.byRaftID(raftID(b.self.Node.VoterID, b.self.Node.VoterDirectoryID)) == nil {
		b.isLearner = true
		return nil
	}
	b.self.Voters = from.Voters
	return nil
}

// createVoterSet returns a new voter set if this node has the lowest ID and all peers have
// responded, and nil otherwise.
func (b *quorumBootstrap) createVoterSet() voterSet {
	created := voterSet{b.self.Node}
	for id, other := range b.peers {
		if other == nil || id < b.self.Node.VoterID {
			return nil
		}
		created = append(created, other.Node)
	}
	slices.SortFunc(created, func(x, y metadata.KRaftVoter) int { return cmp.Compare(x.VoterID, y.VoterID) })
	return created
}

// missingPeers returns the sorted IDs of the static voters that have not responded.
func (b *quorumBootstrap) missingPeers() (ids []int32) {
	for id, other := range b.peers {
		if other == nil {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

func (b *quorumBootstrap) rankPeers(responses []peerHandshake) []peerHandshake {
	return rankPeers(b.self.ClusterID, b.self.Node.VoterID, responses)
}

// rankPeers returns the responses of the cluster's controllers other than nodeID, with the most
// up-to-date log first.
func rankPeers(clusterID string, nodeID int32, responses []peerHandshake) []peerHandshake {
	peers := slices.DeleteFunc(slices.Clone(responses), func(other peerHandshake) bool {
		return other.ClusterID != clusterID || other.Node.VoterID == nodeID
	})
	slices.SortFunc(peers, func(a, b peerHandshake) int { return b.compareLogs(a) })
	return peers
}

// ClusterIDMismatchError means that a controller with an empty log found the configured quorum
// running under another cluster ID.
type ClusterIDMismatchError struct {
	ClusterID string // the quorum's cluster ID
	cause     error
}

func (e *ClusterIDMismatchError) Error() string { return e.cause.Error() }

// peerHandshake identifies a controller to its peers. It is sent as JSON, so the field names are
// part of the wire format.
type peerHandshake struct {
	ClusterID string
	Node      metadata.KRaftVoter
	Voters    voterSet // sender's voter set; nil before bootstrap
	// Incarnation is random per process, which distinguishes a controller from a copy of its disk.
	Incarnation string `json:",omitempty"`
	// LastEpoch and EndOffset locate the end of the sender's log. Both are 0 if the log is empty.
	LastEpoch int32 `json:",omitempty"`
	EndOffset int64 `json:",omitempty"`
	// HasLeader is true if the sender knows an active controller.
	HasLeader bool `json:",omitempty"`
	// StaticAddresses maps each node ID in the sender's controller.quorum.voters to its host:port.
	// It is set only in the response to a probe.
	StaticAddresses map[int32]string `json:",omitempty"`
}

// isSeparateQuorum reports whether two nodes with the same cluster ID belong to different quorums,
// as happens when a node loses its disk and restarts with --standalone. They must not exchange raft
// messages: the standalone node needs no votes, so it could reach a higher epoch and overwrite the
// other log.
//
// A voter that was offline while all voters were replaced is indistinguishable and must restart
// with an empty directory.
func (h peerHandshake) isSeparateQuorum(other peerHandshake) bool {
	sharesVoter := slices.ContainsFunc(h.Voters.raftIDs(), func(id uint64) bool {
		return other.Voters.byRaftID(id) != nil
	})
	areDisjointVoters := h.isVoter() && other.isVoter() && !sharesVoter
	return areDisjointVoters || h.wasReformatted(other) || other.wasReformatted(h)
}

// wasReformatted reports whether this node is the sole voter of its quorum while other's voter set
// lists it with a different directory ID.
func (h peerHandshake) wasReformatted(other peerHandshake) bool {
	previous := other.Voters.byNodeID(h.Node.VoterID)
	isSoleVoter := len(h.Voters) == 1 && h.isVoter()
	return isSoleVoter && previous != nil && previous.VoterDirectoryID != h.Node.VoterDirectoryID
}

func (h peerHandshake) raftID() uint64 { return raftID(h.Node.VoterID, h.Node.VoterDirectoryID) }

func (h peerHandshake) isVoter() bool { return h.Voters.byRaftID(h.raftID()) != nil }

// isFrom reports whether the sender has the given cluster ID and v's node ID and directory ID.
func (h peerHandshake) isFrom(clusterID string, v *metadata.KRaftVoter) bool {
	return h.ClusterID == clusterID && h.Node.VoterID == v.VoterID && h.Node.VoterDirectoryID == v.VoterDirectoryID
}

// compareLogs orders two controllers' logs by raft's election rule.
func (h peerHandshake) compareLogs(other peerHandshake) int {
	return cmp.Or(cmp.Compare(h.LastEpoch, other.LastEpoch), cmp.Compare(h.EndOffset, other.EndOffset))
}
