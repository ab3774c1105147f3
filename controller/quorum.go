package controller

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"reflect"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"minikafka/internal/lib/clock"
	"minikafka/internal/lib/invariant"
	"minikafka/internal/lib/vfs"
	"minikafka/internal/server/metadata"
	"minikafka/protocol"
)

// Raft timing and size limits. A single voter needs no ticks because it campaigns at startup and
// has no peers.
const (
	tickInterval        = 100 * time.Millisecond
	heartbeatTicks      = 1
	maxUncommittedBytes = 64 << 20
	// maxApplyBytes limits the total size of the committed entries in one raft.Ready.
	maxApplyBytes = 8 << 20
)

// quorum drives etcd raft over the metadata log. A single goroutine owns it. Entries and votes are
// durable before any message that depends on them is sent. A write or fsync error is fatal and
// never retried.
type quorum struct {
	fs     vfs.FS
	clock  clock.Clock
	dir    string // directory of the metadata partition
	nodeID int32
	id     uint64 // this node's raft ID

	directoryID metadata.UUID
	// members is the latest voter set in the log. It may be uncommitted and may exclude this node.
	members voterSet
	// learners lists the non-voting controllers, and the voters whose current address differs from
	// the one in the log.
	learners voterSet

	node  *raft.RawNode
	store *raftStore
	state quorumState // contents of the quorum-state file
	// stateWriteLatency is the duration of the last write of the quorum-state file.
	stateWriteLatency time.Duration

	listener quorumListener
	// committedTerm is the term of the last committed entry. A leader's commit index is current
	// once this equals its own term.
	committedTerm uint64
}

// quorumListener receives raft's output after the state that it depends on is durable.
type quorumListener interface {
	// onCommit reports the new high watermark and the size of the committed entry.
	onCommit(end int64, bytes int)
	// send transmits raft messages to peers.
	send([]*raftpb.Message)
	// restoreSnapshot replaces the log with the leader's snapshot.
	restoreSnapshot(*raftpb.Snapshot) error
	// onReadIndex reports the result of RawNode.ReadIndex.
	onReadIndex(index uint64)
	// onVoterSetChange is called before any message is sent to a changed voter set.
	onVoterSetChange()
}

// newQuorum starts raft with the given voter set. If members is nil, this node is the only voter,
// regardless of the log.
func newQuorum(
	opts Options, dir string, store *raftStore, state quorumState, members voterSet, listener quorumListener,
) (*quorum, error) {
	q := &quorum{
		fs:          opts.FS,
		clock:       opts.Clock,
		dir:         dir,
		nodeID:      opts.NodeID,
		id:          raftID(opts.NodeID, opts.DirectoryID),
		directoryID: opts.DirectoryID,
		members:     members,
		store:       store,
		state:       state,
		listener:    listener,
	}
	if members == nil {
		q.members = soleVoterSet(opts, store.history.last().voters)
	} else if err := store.log.Flush(); err != nil {
		// A killed process may have left unsynced entries that raft would now acknowledge as
		// durable.
		return nil, fmt.Errorf("flushing the metadata log: %w", err)
	}

	store.votersChanged = false
	store.confState = raftpb.EnsureConfState(&raftpb.ConfState{Voters: q.members.raftIDs()})
	store.hardState = q.hardState()
	store.leaderChange = q.leaderChangeBatch
	store.unapplied = map[uint64][]byte{}

	// ElectionTick is the timeout for a known leader. Without one, electionTimer scales the ticks
	// to match the election timeout.
	node, err := raft.NewRawNode(&raft.Config{
		ID:                        q.id,
		ElectionTick:              int(opts.fetchTimeout() / tickInterval),
		HeartbeatTick:             heartbeatTicks,
		Storage:                   store,
		Applied:                   store.hardState.GetCommit(),
		MaxSizePerMsg:             1 << 20,
		MaxCommittedSizePerReady:  maxApplyBytes,
		MaxUncommittedEntriesSize: maxUncommittedBytes,
		MaxInflightMsgs:           256,
		CheckQuorum:               true,
		PreVote:                   true,
		DisableProposalForwarding: true,
		Logger:                    raftLogger{opts.Logger, q.lookupController},
	})
	if err != nil {
		return nil, fmt.Errorf("starting raft: %w", err)
	}
	q.node = node
	return q, nil
}

// hardState derives raft's HardState from the quorum-state file. Kafka's format drops the vote once
// the leader is known, so no further vote is granted in such a term. A sole voter's entire log is
// committed; multiple voters determine the commit index again.
func (q *quorum) hardState() *raftpb.HardState {
	term := uint64(q.state.leaderEpoch)
	vote := raft.None
	commit := q.store.snapIndex
	if q.isSoleVoter() {
		commit = q.lastIndex()
	}
	switch last := q.store.lastTerm(); {
	case last > term:
		// The quorum-state file was lost or restored, so grant no vote in the log's last term.
		term = last
		vote = q.id
	case q.state.leaderID >= 0:
		// Record a vote that matches no voter. The quorum-state file lacks the leader's directory
		// ID, so the same node with a new disk could otherwise get a second vote.
		vote = sentinelRaftID
	case q.state.votedID >= 0:
		vote = q.votedFor()
	}
	return &raftpb.HardState{Term: &term, Vote: &vote, Commit: &commit}
}

// isSoleVoter reports whether this node is the only voter.
func (q *quorum) isSoleVoter() bool { return len(q.members) == 1 && q.members.byRaftID(q.id) != nil }

// votedFor returns the raft ID of the persisted vote. Version 0 stores no directory ID, but a
// static voter's directory never changes.
func (q *quorum) votedFor() uint64 {
	if v := q.members.byNodeID(q.state.votedID); q.state.version == 0 && v != nil {
		return raftID(v.VoterID, v.VoterDirectoryID)
	}
	return raftID(q.state.votedID, q.state.votedDir)
}

// lookupController returns the voter, learner or local node with the given raft ID, or nil if it is
// unknown.
func (q *quorum) lookupController(id uint64) *metadata.KRaftVoter {
	if v := q.members.byRaftID(id); v != nil {
		return v
	}
	if id == q.id {
		self := newVoter(q.nodeID, q.directoryID, nil)
		return &self
	}
	return q.learners.byRaftID(id)
}

// applyVoterSet applies the log's latest voter set to raft and returns the removed raft IDs, which
// processReady uses to drop the appends addressed to them. Each change is committed before the next
// is written, so consecutive majorities overlap. A node that catches up or truncates may apply
// several changes at once, which is safe because it is not the leader then.
func (q *quorum) applyVoterSet() (removed []uint64) {
	latest := q.store.history.last()
	if !q.store.votersChanged || latest.voters == nil {
		return nil
	}
	q.store.votersChanged = false
	q.members = latest.voters

	before := q.node.Status().Config
	after := q.members.raftIDs()
	// Voters[0] is the whole configuration, because joint consensus is never used. Add before
	// removing: raft panics if no voter is left.
	for _, id := range after {
		if _, exists := before.Voters[0][id]; !exists {
			q.applyConfChange(raftpb.ConfChangeAddNode, id)
		}
	}
	for id := range before.Voters[0] {
		if !slices.Contains(after, id) {
			q.applyConfChange(raftpb.ConfChangeRemoveNode, id)
			removed = append(removed, id)
		}
	}

	q.store.confState = raftpb.EnsureConfState(&raftpb.ConfState{Voters: after})
	q.listener.onVoterSetChange()
	return removed
}

// voterSetCommitted reports whether the latest voter set is committed.
func (q *quorum) voterSetCommitted() bool {
	return q.node.BasicStatus().GetCommit() >= q.store.history.last().index
}

// snapshotConfState returns a ConfState that includes this node, which raft requires to accept a
// snapshot. applyVoterSet later applies the snapshot's actual voter set.
func (q *quorum) snapshotConfState(from uint64) *raftpb.ConfState {
	s := &raftpb.ConfState{Voters: q.members.raftIDs()}
	if len(q.members) == 0 {
		s.Voters = []uint64{from}
	}
	if q.members.byRaftID(q.id) == nil {
		s.Learners = []uint64{q.id}
	}
	return raftpb.EnsureConfState(s)
}

func (q *quorum) applyConfChange(changeType raftpb.ConfChangeType, id uint64) {
	q.node.ApplyConfChange(&raftpb.ConfChangeV2{Changes: []*raftpb.ConfChangeSingle{{
		Type:   changeType.Enum(),
		NodeId: &id,
	}}})
}

// campaign elects the sole voter and commits its initial empty entry.
func (q *quorum) campaign() error {
	if err := q.node.Campaign(); err != nil {
		return fmt.Errorf("starting a raft election: %w", err)
	}
	if err := q.processReady(); err != nil {
		return err
	}
	if !q.isLeader() {
		return errNotLeader
	}
	return nil
}

func (q *quorum) isLeader() bool { return q.node.BasicStatus().RaftState == raft.StateLeader }

// epoch returns the raft term, which is Kafka's leader epoch.
func (q *quorum) epoch() int32 { return int32(q.node.BasicStatus().GetTerm()) }

// propose passes a batch to raft; processReady persists it. The base offset and leader epoch are
// set first so that all voters store identical bytes.
func (q *quorum) propose(batch []byte) error {
	protocol.Batch(batch).SetBaseOffset(q.store.log.LogEndOffset())
	protocol.Batch(batch).SetLeaderEpoch(q.epoch())
	if err := q.node.Propose(batch); err != nil {
		return fmt.Errorf("proposing a metadata batch of %d bytes to raft: %w", len(batch), err)
	}
	return nil
}

// lastIndex returns the raft index of the last stored entry.
func (q *quorum) lastIndex() uint64 {
	last, _ := q.store.LastIndex() // LastIndex never fails.
	return last
}

// processReady handles every pending raft.Ready: it persists state, sends messages and then reports
// commits.
func (q *quorum) processReady() error {
	for q.node.HasReady() {
		rd := q.node.Ready()
		if err := q.saveState(rd); err != nil {
			return err
		}
		if !raft.IsEmptySnap(rd.Snapshot) {
			if err := q.listener.restoreSnapshot(rd.Snapshot); err != nil {
				return err
			}
		}
		if len(rd.Entries) > 0 {
			if err := q.store.append(rd.Entries, q.epoch()); err != nil {
				return err
			}
		}

		// Do not replicate a voter's removal to that voter until the entry is committed. If only
		// the removed voter had the entry, it would neither grant votes nor campaign.
		if removed := q.applyVoterSet(); len(removed) > 0 {
			rd.Messages = slices.DeleteFunc(rd.Messages, func(m *raftpb.Message) bool {
				return m.GetType() == raftpb.MsgApp && slices.Contains(removed, m.GetTo())
			})
		}
		if len(rd.Messages) > 0 {
			q.listener.send(q.store.fillEmptyEntries(rd.Messages))
		}

		for _, e := range rd.CommittedEntries {
			m := q.store.entryMeta(e.GetIndex())
			q.store.markApplied(e.GetIndex())
			if invariant.Enabled {
				end := q.store.log.LogEndOffset()
				invariant.Check(m.lastOffset < end, "committed offset %d, but the log ends at %d", m.lastOffset, end)
			}
			q.store.log.SetHighWatermark(m.lastOffset + 1)
			q.committedTerm = m.term
			q.listener.onCommit(m.lastOffset+1, len(e.GetData()))
		}
		for _, s := range rd.ReadStates {
			q.listener.onReadIndex(s.Index)
		}
		q.node.Advance(rd)
	}
	return nil
}

// saveState writes the quorum-state file if the term, vote or leader changed. Kafka's format holds
// either a vote or a leader: a new epoch clears both, and a known leader replaces the vote.
func (q *quorum) saveState(rd raft.Ready) error {
	next := q.state
	if !raft.IsEmptyHardState(rd.HardState) {
		epoch := rd.GetTerm()
		if epoch > math.MaxInt32 {
			return fmt.Errorf("raft term %d overflows the leader epoch", epoch)
		}
		// Within an epoch the vote is kept, even if the candidate has since been removed.
		if int32(epoch) != next.leaderEpoch {
			next.leaderEpoch = int32(epoch)
			next.leaderID = -1
			next.votedID = -1
			next.votedDir = metadata.UUID{}
		}
		if v := q.lookupController(rd.GetVote()); v != nil && next.leaderID < 0 {
			next.votedID = v.VoterID
			if next.version > 0 {
				next.votedDir = v.VoterDirectoryID
			}
		}
	}

	if rd.SoftState != nil {
		lead := rd.Lead
		// A sole voter always wins its election, so record it as the leader now and save a second
		// write of the quorum-state file.
		if rd.RaftState == raft.StateCandidate && q.isSoleVoter() {
			lead = q.id
		}
		if leader := q.lookupController(lead); leader != nil {
			next.leaderID = leader.VoterID
			next.votedID = -1
			next.votedDir = metadata.UUID{}
		}
	}

	if next.equal(q.state) {
		return nil
	}
	if invariant.Enabled {
		invariant.Check(next.leaderEpoch >= q.state.leaderEpoch,
			"the quorum's epoch falls from %d to %d", q.state.leaderEpoch, next.leaderEpoch)
	}
	start := clock.WithoutOffset(q.clock).Now()
	if err := next.replaceFile(q.fs, q.dir); err != nil {
		return err
	}
	if err := q.store.log.SyncDir(); err != nil { // This spares the log's first flush the same sync.
		return fmt.Errorf("writing %s: %w", quorumStateFileName, err)
	}
	q.state = next
	q.stateWriteLatency = clock.WithoutOffset(q.clock).Now().Sub(start)
	return nil
}

// leaderChangeBatch returns the LeaderChange control batch that represents a new leader's empty
// raft entry.
func (q *quorum) leaderChangeBatch() []byte {
	all := make([]metadata.LeaderChangeVoter, len(q.members))
	for i, v := range q.members {
		all[i].VoterID = v.VoterID
	}
	change := &metadata.LeaderChangeMessage{
		LeaderID:       q.nodeID,
		Voters:         all,
		GrantingVoters: []metadata.LeaderChangeVoter{{VoterID: q.nodeID}},
	}
	records := append([]metadata.ControlRecord{change}, q.voterRecordsToAppend()...)
	return encodeControlBatch(q.clock.Now().UnixMilli(), records...)
}

// voterRecordsToAppend returns the control records that follow LeaderChange if the log's voter set
// is missing or outdated, as in Apache Kafka. Brokers need them to locate the leader and never
// fetch the bootstrap snapshot.
func (q *quorum) voterRecordsToAppend() []metadata.ControlRecord {
	known := q.store.history.last()
	if known.version == 0 {
		return nil
	}
	isInLog := q.store.log.LogEndOffset() > 0 && reflect.DeepEqual(known.voters, q.members)
	if isInLog {
		return nil
	}
	return q.members.controlRecords()
}

// raftLogger adapts slog to raft.Logger. Fatal and Panic both panic; raft calls them on invariant
// violations.
type raftLogger struct {
	logger *slog.Logger
	lookup func(raftID uint64) *metadata.KRaftVoter
}

// raftNumber is an argument of a raft log message. Raft formats only raft IDs with %x, and
// operators know controllers by their node IDs.
type raftNumber struct {
	value  uint64
	lookup func(raftID uint64) *metadata.KRaftVoter
}

// Format implements fmt.Formatter.
func (n raftNumber) Format(f fmt.State, verb rune) {
	if v := n.lookup(n.value); v != nil && verb == 'x' {
		_, _ = fmt.Fprintf(f, "controller %d", v.VoterID)
		return
	}
	_, _ = fmt.Fprintf(f, fmt.FormatString(f, verb), n.value)
}

func (l raftLogger) log(logLevel slog.Level, message string) {
	l.logger.Log(context.Background(), logLevel, message, "component", "raft")
}

func (l raftLogger) Debug(v ...any)                 { l.log(slog.LevelDebug, fmt.Sprint(v...)) }
func (l raftLogger) Debugf(format string, v ...any) { l.logf(slog.LevelDebug, format, v) }
func (l raftLogger) Info(v ...any)                  { l.log(slog.LevelDebug, fmt.Sprint(v...)) }
func (l raftLogger) Infof(format string, v ...any)  { l.logf(slog.LevelDebug, format, v) }
func (l raftLogger) Warning(v ...any)               { l.log(slog.LevelWarn, fmt.Sprint(v...)) }
func (l raftLogger) Warningf(format string, v ...any) {
	l.logf(slog.LevelWarn, format, v)
}
func (l raftLogger) Error(v ...any)                 { l.log(slog.LevelError, fmt.Sprint(v...)) }
func (l raftLogger) Errorf(format string, v ...any) { l.logf(slog.LevelError, format, v) }
func (l raftLogger) Fatal(v ...any)                 { panic(fmt.Sprint(v...)) }
func (l raftLogger) Fatalf(format string, v ...any) { panic(fmt.Sprintf(format, v...)) }
func (l raftLogger) Panic(v ...any)                 { panic(fmt.Sprint(v...)) }
func (l raftLogger) Panicf(format string, v ...any) { panic(fmt.Sprintf(format, v...)) }

// logf skips formatting if the level is disabled.
func (l raftLogger) logf(logLevel slog.Level, format string, v []any) {
	if !l.logger.Enabled(context.Background(), logLevel) {
		return
	}
	args := slices.Clone(v)
	for i := range args {
		if value, ok := args[i].(uint64); ok {
			args[i] = raftNumber{value, l.lookup}
		}
	}
	l.log(logLevel, fmt.Sprintf(format, args...))
}
