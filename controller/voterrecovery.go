package controller

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"minikafka/internal/lib/vfs"
	"minikafka/logstore"
)

// A voter whose disk was wiped or rolled back but kept its directory ID has lost votes and
// acknowledged entries. It recovers in two phases (docs/design/quorum.md):
//
//  1. It acknowledges nothing until the leader has confirmed a ReadIndex request with a majority
//     that excludes it. It could otherwise help a deposed leader to commit.
//  2. It replicates the log up to that index. Only then does it vote or campaign again.

// voterStateFile exists in the metadata partition's directory until a controller has regained its
// vote. It holds rejoiningContent in the state voterRejoining. Any other content means
// voterRecovering, the safe state.
const (
	voterStateFile   = "voter-recovering"
	rejoiningContent = "rejoining\n"
)

// The steps by which a controller regains its vote.
const (
	voterNormal int32 = iota
	// voterRecovering lasts until a voter that lost state has caught up.
	voterRecovering
	// voterRejoining lasts while a non-voter is entitled to add itself to the voter set.
	voterRejoining
)

// voterState mirrors voterStateFile. It may be read concurrently with store.
type voterState struct {
	fs    vfs.FS
	path  string
	value atomic.Int32
}

func (s *voterState) load(fsys vfs.FS, dir string) error {
	s.fs = fsys
	s.path = filepath.Join(dir, voterStateFile)
	content, err := fsys.ReadFile(s.path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil // The zero value is voterNormal.
	case err != nil && !vfs.IsUnreadable(err):
		return err
	case string(content) == rejoiningContent:
		s.value.Store(voterRejoining)
	default:
		s.value.Store(voterRecovering)
	}
	return nil
}

func (s *voterState) isRecovering() bool { return s.value.Load() == voterRecovering }

func (s *voterState) isRejoining() bool { return s.value.Load() == voterRejoining }

func (s *voterState) store(value int32) (err error) {
	switch value {
	case s.value.Load():
		return nil
	case voterRecovering:
		err = logstore.WriteAtomic(s.fs, s.path, nil)
	case voterRejoining:
		err = logstore.WriteAtomic(s.fs, s.path, []byte(rejoiningContent))
	default:
		err = errors.Join(s.fs.Remove(s.path), s.fs.SyncDir(filepath.Dir(s.path)))
	}
	if err != nil {
		return fmt.Errorf("updating %s: %w", s.path, err)
	}
	s.value.Store(value)
	return nil
}

// needsRecovery reports whether a member of v that has lost state must suspend its vote. One of two
// voters need not: the other has every committed entry and took part in every election.
func (v voterSet) needsRecovery() bool { return len(v) != 2 }

// suspendVote starts recovery, which lasts until this node has caught up with a leader.
func (r *replica) suspendVote(reason string) error {
	r.opts.Logger.Info("not voting until the metadata log has caught up with the active controller", "reason", reason)
	if r.raftMember != nil {
		r.readIndex = 0 // This node's own acknowledgment may have confirmed it.
	}
	return r.voter.store(voterRecovering)
}

// detectRollback starts recovery if, during startup, a heartbeat shows that this node acknowledged
// entries that it no longer has. A heartbeat's commit index never exceeds the index that the
// recipient acknowledged in that epoch.
func (r *replica) detectRollback(m *raftpb.Message) error {
	q := r.quorum
	epoch := uint64(q.epoch())
	if r.catchUpOffset == nil || m.GetType() != raftpb.MsgHeartbeat {
		return nil
	}
	if m.GetCommit() == 0 || m.GetTerm() < epoch {
		return nil // The heartbeat shows no acknowledgment, or its sender is deposed.
	}

	// An acknowledgment in a later epoch would have required this node to persist that epoch.
	lost := m.GetCommit() > q.lastIndex() || m.GetTerm() > epoch
	if lost || q.store.lastTerm() != m.GetTerm() {
		m.Commit = nil // The local log may end in entries that the leader has since replaced.
	}
	hasVote := q.members.byRaftID(q.id) != nil && !r.voter.isRecovering()
	if !lost || !hasVote || !q.members.needsRecovery() {
		return nil
	}

	return r.suspendVote("the disk was wiped or restored from an old copy")
}

// admitDuringRecovery reports whether a recovering voter may process m. It removes the fields of m
// that the voter must not acknowledge yet.
func (r *replica) admitDuringRecovery(m *raftpb.Message) bool {
	switch m.GetType() { //nolint:exhaustive // all other types concern elections or a leader
	case raftpb.MsgHeartbeat:
		if r.readIndex == 0 {
			m.Context = nil
		}
		return true
	case raftpb.MsgApp, raftpb.MsgSnap:
		return r.readIndex > 0
	case raftpb.MsgReadIndexResp:
		return true
	}
	return false
}

// startupReadPrefix returns the start of the context of this process's ReadIndex requests. It
// distinguishes their responses from those meant for an earlier process or sent before recovery.
func (r *replica) startupReadPrefix() []byte {
	return fmt.Appendf(nil, "%s %t", r.peers.incarnation, r.voter.isRecovering())
}

// logPositionBytes is the size of the last index and term that end a startup ReadIndex context.
const logPositionBytes = 16

// requestStartupReadIndex asks the leader how far the initial image must catch up, and reports the
// end of the local log.
func (r *replica) requestStartupReadIndex() {
	request := binary.BigEndian.AppendUint64(r.startupReadPrefix(), r.quorum.lastIndex())
	r.quorum.node.ReadIndex(binary.BigEndian.AppendUint64(request, r.store.lastTerm()))
}

// handleReadIndexResponse accepts the current leader's response to this process's request. Raft
// would drop it if the local voter set does not include the leader yet.
func (r *replica) handleReadIndexResponse(m *raftpb.Message) error {
	if m.GetTerm() == uint64(r.quorum.epoch()) && bytes.HasPrefix(m.GetEntries()[0].GetData(), r.startupReadPrefix()) {
		r.onReadIndex(m.GetIndex())
	}
	return r.processReady()
}

// phantomRaftID is a raft ID that neither a controller nor etcd raft uses.
const phantomRaftID = 1 << 63

// resetProgressIfRolledBack makes the leader forget what a restarted peer has acknowledged if the
// peer's startup ReadIndex request shows a log without those entries.
//
// Raft assumes that a follower keeps what it has acknowledged, so within one term a leader never
// lowers Progress.Match. After the peer's disk was wiped or restored, that has three effects. The
// leader never resends the lost entries. It counts the peer toward their majority. And its
// heartbeats carry a commit index beyond the peer's log, so isValidMessage drops them.
//
// etcd raft has no call that lowers Match, but a new member starts at 0. The function therefore
// removes the peer from the configuration and adds it again. These changes are applied only to the
// leader's memory and are never proposed. They are safe because of two invariants:
//
//   - The configuration is the same before and after, and no message or tick is processed between
//     the changes. No election or other node can observe the intermediate configurations.
//   - Raft recomputes the commit index after every change, so no intermediate configuration may
//     commit an entry that the real one would not. Removing a voter could: of two voters, the
//     leader alone would be a majority. A phantom voter with Match 0 is therefore added first and
//     removed last. The number of voters never falls, and no Match rises.
//
// It must run after raft steps m, and before raft's output is sent:
//
//   - Raft confirms the request with heartbeats. They must carry the commit index from before the
//     reset, because detectRollback has no other evidence if the peer learned of the leader from an
//     append.
//   - A recovering peer accepts entries only after the response to m, so the leader then probes its
//     log from a progress that is already reset.
//
// A needless reset, for example by a delayed request, costs only a probe: the commit index never
// decreases, and the peer's next acknowledgment restores Match.
func (q *quorum) resetProgressIfRolledBack(m *raftpb.Message) {
	if m.GetType() != raftpb.MsgReadIndex || !q.isLeader() {
		return
	}
	request := m.GetEntries()[0].GetData()
	peer := m.GetFrom()
	if len(request) < logPositionBytes {
		return // The request is malformed.
	}
	position := request[len(request)-logPositionBytes:]
	index := binary.BigEndian.Uint64(position)
	term := binary.BigEndian.Uint64(position[8:])

	var progress tracker.Progress
	q.node.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if id == peer {
			progress = p
		}
	})
	// By Raft's Log Matching property, a log that ends with one of the leader's entries has all
	// earlier ones. Any other position, including a compacted one, does not prove Match.
	localTerm, err := q.store.Term(index)
	provesMatch := err == nil && localTerm == term && progress.Match <= index
	if peer == q.id || progress.Match == 0 || provesMatch {
		return
	}

	if progress.IsLearner { // A learner is not part of any majority, so it needs no phantom.
		q.applyConfChange(raftpb.ConfChangeRemoveNode, peer)
		q.applyConfChange(raftpb.ConfChangeAddLearnerNode, peer)
		return
	}
	// Raft may queue messages for the phantom. The transport drops them, because it has no such
	// peer.
	q.applyConfChange(raftpb.ConfChangeAddNode, phantomRaftID)
	q.applyConfChange(raftpb.ConfChangeRemoveNode, peer)
	q.applyConfChange(raftpb.ConfChangeAddNode, peer)
	q.applyConfChange(raftpb.ConfChangeRemoveNode, phantomRaftID)
}

// finishCatchUp runs when the log first reaches the leader's commit index. It ends recovery, and
// decides whether a non-voter has lost its vote involuntarily and should rejoin.
func (r *replica) finishCatchUp() error {
	q := r.quorum
	hasLostVote := false
	if q.members.byRaftID(q.id) == nil {
		hasLostVote = r.voter.isRecovering() || r.hasVoterAddress(q.members) || r.wasForcedOut()
	}
	next := voterNormal
	if hasLostVote || r.voter.isRejoining() {
		next = voterRejoining
	}
	if r.voter.isRecovering() {
		r.opts.Logger.Info("metadata log caught up; voting is no longer suspended", "offset", r.log.LogEndOffset())
	}
	err := r.voter.store(next)
	r.caughtUp.Store(err == nil)
	return err
}

// hasVoterAddress reports whether the voter with this node's ID has this node's address. If the
// leader replicates to this process at that address, the voter's former disk is no longer there.
func (r *replica) hasVoterAddress(members voterSet) bool {
	voter := members.withStaticAddresses(r.opts.Config).byNodeID(r.opts.NodeID)
	self := r.localHandshake().Node
	return voter != nil && voterAddress(voter) == voterAddress(&self)
}

// wasForcedOut reports whether RecoverQuorum removed this node. Only that removes several voters at
// once or leaves a gap in the epochs. If a snapshot hides the removal, any gap since this node was
// a voter counts.
func (r *replica) wasForcedOut() bool {
	followsGap := func(epoch int32) bool { return r.voterEpoch > 0 && epoch-r.voterEpoch >= takeoverEpochGap }
	history := r.store.history
	for i := len(history) - 1; i > 0; i-- {
		if before := history[i-1].voters; before.byRaftID(r.quorum.id) != nil {
			term, _ := r.store.Term(history[i].index) // It is 0 if the entry was compacted.
			return len(before)-len(history[i].voters) > 1 || followsGap(int32(term))
		}
	}
	return followsGap(r.quorum.epoch())
}

// provenCommitIndex returns the highest index that the log itself shows to be committed. A leader
// proposes an entry only after its previous entry is committed.
func (s *raftStore) provenCommitIndex() uint64 {
	for i := len(s.entries) - 1; i > 0; i-- {
		if s.entries[i].term == s.entries[i-1].term {
			return s.snapIndex + uint64(i)
		}
	}
	return s.snapIndex
}

// contradicts reports whether a log that has the given term at index differs from the local log at
// or below the committed index.
func (s *raftStore) contradicts(committed, index, term uint64) bool {
	local, _ := s.Term(min(max(index, s.snapIndex), committed)) // The index is in range.
	switch {
	case index < s.snapIndex:
		return term > local
	case index > committed:
		return term < local
	}
	return term != local
}

// checkHistory returns an error if a current leader's log lacks entries that are committed in the
// local log. That happens only after the quorum has lost metadata, and following the leader would
// make the broker discard the logs of topics that the leader does not know.
func (r *replica) checkHistory(m *raftpb.Message) error {
	index := m.GetIndex()
	term := m.GetLogTerm()
	if m.GetType() == raftpb.MsgSnap {
		index = m.GetSnapshot().GetMetadata().GetIndex()
		term = m.GetSnapshot().GetMetadata().GetTerm()
	} else if m.GetType() != raftpb.MsgApp {
		return nil
	}

	status := r.quorum.node.BasicStatus()
	committed := max(status.GetCommit(), r.store.provenCommitIndex())
	conflict := r.store.contradicts(committed, index, term)
	for _, e := range m.GetEntries() {
		conflict = conflict || r.store.contradicts(committed, e.GetIndex(), e.GetTerm())
	}
	if !conflict || m.GetTerm() < status.GetTerm() {
		return nil
	}
	return historyConflictError(
		r.dir, fmt.Sprintf("the active controller of epoch %d lacks committed records", m.GetTerm()),
	)
}

// historyConflictError returns the fatal error of a node whose metadata log in dir cannot be
// reconciled with the quorum's.
func historyConflictError(dir, detail string) error {
	return fmt.Errorf("the local metadata log conflicts with the quorum's: %s. The controllers lost metadata, or were recovered or recreated "+
		"without this node. No data was changed. To accept the quorum's history, move %s out of the log directory and restart; logs of topics "+
		"that the quorum lacks are then marked stray. See docs/operations/recovery.md", detail, dir)
}
