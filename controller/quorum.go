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

	"minikafka/internal/clock"
	"minikafka/internal/vfs"
	"minikafka/metadata"
	"minikafka/protocol"
)

// Raft settings. A single voter needs no ticks because it campaigns at startup and has no peers.
const (
	tick                = 100 * time.Millisecond
	heartbeatTicks      = 1
	maxUncommittedBytes = 64 << 20
	maxApplyBytes       = 8 << 20 // per round of Ready
)

// quorum drives raft over the metadata log. One goroutine owns it. Rules: entries and votes are on disk
// before anything that follows from them leaves; an error of writing or flushing ends the process and is
// never tried again.
type quorum struct {
	fs     vfs.FS
	clock  clock.Clock
	dir    string // of the log
	nodeID int32
	id     uint64 // raft's

	directoryID metadata.UUID
	members     voters // as the log has them, which may not be committed yet; this node need not be one of them
	guests      voters // other controllers that this one has heard of: they follow, and may become members

	node  *raft.RawNode
	store *raftStore
	state quorumState // as on disk
	// stateWriteLatency is the duration of the last write of the quorum-state file.
	stateWriteLatency time.Duration

	owner quorumOwner
	// agreed is the term of the last committed entry: a leader knows all that is committed once it is its own.
	agreed uint64
}

// quorumOwner is told what raft wants, when all that has to be on disk before is there.
type quorumOwner interface {
	// committed says where the committed part of the log ends, and how many bytes were added to it.
	committed(end int64, bytes int)
	// send takes messages to other voters.
	send([]*raftpb.Message)
	// restore puts a snapshot, which is on disk, in the place of the log.
	restore(*raftpb.Snapshot) error
	// readUpTo answers RawNode.ReadIndex.
	readUpTo(index uint64)
	// renamed is told that the log has other voters, before anything goes to them.
	renamed()
}

// newQuorum begins with the voters that the log names; members nil: this node is the only one, whatever is there.
func newQuorum(o Options, dir string, store *raftStore, state quorumState, members voters, owner quorumOwner) (*quorum, error) {
	q := &quorum{
		fs: o.FS, clock: o.Clock, dir: dir, nodeID: o.NodeID, id: raftID(o.NodeID, o.DirectoryID), directoryID: o.DirectoryID,
		members: members, store: store, state: state, owner: owner,
	}
	if members == nil {
		q.members = ownVoter(o, store.history.last().voters)
	} else if err := store.log.Flush(); err != nil { // a killed process may have written what raft now takes for stored, and tells the others
		return nil, fmt.Errorf("flushing the metadata log: %w", err)
	}
	store.renamed = false
	store.conf = raftpb.EnsureConfState(&raftpb.ConfState{Voters: q.members.raftIDs()})
	store.hard = q.hardState()
	store.leaderChange = q.leaderChangeBatch
	store.unapplied = map[uint64][]byte{}
	node, err := raft.NewRawNode(&raft.Config{
		ID: q.id, ElectionTick: int(o.fetchTimeout() / tick), HeartbeatTick: heartbeatTicks, Storage: store, Applied: store.hard.GetCommit(),
		MaxSizePerMsg: 1 << 20, MaxCommittedSizePerReady: maxApplyBytes, MaxUncommittedEntriesSize: maxUncommittedBytes,
		MaxInflightMsgs: 256, CheckQuorum: true, PreVote: true, DisableProposalForwarding: true,
		Logger: raftLogger{o.Logger},
	})
	if err != nil {
		return nil, fmt.Errorf("starting raft: %w", err)
	}
	q.node = node
	return q, nil
}

// hardState is term and vote as raft wants them. Whoever knows a term's leader votes for nobody else in it: Kafka keeps
// no vote beside the leader. All that the only voter has on disk is committed; several agree on that anew.
func (q *quorum) hardState() *raftpb.HardState {
	term, vote, commit := uint64(q.state.leaderEpoch), raft.None, q.store.snapIndex
	if q.alone() {
		commit = q.lastIndex()
	}
	if last := q.store.lastTerm(); last > term {
		term, vote = last, q.id // quorum-state is older than the log, it was lost or restored: nobody else gets a vote in that term
	} else if q.state.leaderID >= 0 {
		vote = nobody // the file does not say in which directory the leader was: a new one would get a second vote
	} else if q.state.votedID >= 0 {
		vote = q.voted()
	}
	return &raftpb.HardState{Term: &term, Vote: &vote, Commit: &commit}
}

// alone says that this node is the only voter.
func (q *quorum) alone() bool { return len(q.members) == 1 && q.members.member(q.id) != nil }

// voted is whom this node voted for. Static voters have no directory on disk, and never get another one.
func (q *quorum) voted() uint64 {
	if v := q.members.node(q.state.votedID); q.state.version == 0 && v != nil {
		return raftID(v.VoterID, v.VoterDirectoryID)
	}
	return raftID(q.state.votedID, q.state.votedDir)
}

// known is a controller by its id in raft: a member, a guest, or this one. Nil: a stranger.
func (q *quorum) known(id uint64) *metadata.KRaftVoter {
	if v := q.members.member(id); v != nil {
		return v
	}
	if id == q.id {
		self := voterAt(q.nodeID, q.directoryID, nil)
		return &self
	}
	return q.guests.member(id)
}

// heed has raft count the voters that the log names last. One change is committed before the next is written (changevoters.go), so
// any majority before it has a node in common with any after it. A node that was away, or has to take a change back, may see several at once: it
// leads nobody then, and does not count.
func (q *quorum) heed() (removed []uint64) {
	named := q.store.history.last()
	if !q.store.renamed || named.voters == nil {
		return nil
	}
	q.store.renamed = false
	q.members = named.voters
	before, after := q.node.Status().Config, q.members.raftIDs()
	for _, id := range after {
		if _, had := before.Voters[0][id]; !had {
			q.change(raftpb.ConfChangeAddNode, id)
		}
	}
	for id := range before.Voters[0] {
		if !slices.Contains(after, id) {
			q.change(raftpb.ConfChangeRemoveNode, id)
			removed = append(removed, id)
		}
	}
	q.store.conf = raftpb.EnsureConfState(&raftpb.ConfState{Voters: after})
	q.owner.renamed()
	return removed
}

// settled says whether the voters that count are committed.
func (q *quorum) settled() bool {
	return q.node.BasicStatus().GetCommit() >= q.store.history.last().index
}

// receiving is a configuration that raft takes a snapshot with: it has to have this node. The snapshot's own comes with heed.
func (q *quorum) receiving(from uint64) *raftpb.ConfState {
	s := &raftpb.ConfState{Voters: q.members.raftIDs()}
	if len(q.members) == 0 {
		s.Voters = []uint64{from}
	}
	if q.members.member(q.id) == nil {
		s.Learners = []uint64{q.id}
	}
	return raftpb.EnsureConfState(s)
}

func (q *quorum) change(what raftpb.ConfChangeType, id uint64) {
	q.node.ApplyConfChange(&raftpb.ConfChangeV2{Changes: []*raftpb.ConfChangeSingle{{Type: what.Enum(), NodeId: &id}}})
}

// campaign makes the only voter the leader, with its empty entry committed.
func (q *quorum) campaign() error {
	if err := q.node.Campaign(); err != nil {
		return fmt.Errorf("campaigning: %w", err)
	}
	if err := q.advance(); err != nil {
		return err
	}
	if !q.leading() {
		return errNotLeader
	}
	return nil
}

func (q *quorum) leading() bool { return q.node.BasicStatus().RaftState == raft.StateLeader }

// epoch is raft's term, Kafka's leader epoch.
func (q *quorum) epoch() int32 { return int32(q.node.BasicStatus().GetTerm()) }

// propose hands a batch to raft; advance stores it. Its place is written into it, so that every voter stores the same bytes.
func (q *quorum) propose(batch []byte) error {
	protocol.Batch(batch).SetBaseOffset(q.store.log.LogEndOffset())
	protocol.Batch(batch).SetLeaderEpoch(q.epoch())
	if err := q.node.Propose(batch); err != nil {
		return fmt.Errorf("proposing %d bytes: %w", len(batch), err)
	}
	return nil
}

// lastIndex is the index of the last stored entry.
func (q *quorum) lastIndex() uint64 {
	last, _ := q.store.LastIndex() // never fails
	return last
}

// advance does what raft asks for until nothing is left: it stores, then sends, then tells what is committed.
func (q *quorum) advance() error {
	for q.node.HasReady() {
		rd := q.node.Ready()
		if err := q.saveState(rd); err != nil {
			return err
		}
		if !raft.IsEmptySnap(rd.Snapshot) {
			if err := q.owner.restore(rd.Snapshot); err != nil {
				return err
			}
		}
		if len(rd.Entries) > 0 {
			if err := q.store.append(rd.Entries, q.epoch()); err != nil {
				return err
			}
		}
		// A voter that has its own removal, and nobody else has it, would neither vote for the others nor stand. It gets it when it is committed.
		if removed := q.heed(); len(removed) > 0 {
			rd.Messages = slices.DeleteFunc(rd.Messages, func(m *raftpb.Message) bool {
				return m.GetType() == raftpb.MsgApp && slices.Contains(removed, m.GetTo())
			})
		}
		if len(rd.Messages) > 0 {
			q.owner.send(q.store.complete(rd.Messages))
		}
		for _, e := range rd.CommittedEntries {
			m := q.store.meta(e.GetIndex())
			q.store.applied(e.GetIndex())
			q.store.log.SetHighWatermark(m.last + 1)
			q.agreed = m.term
			q.owner.committed(m.last+1, len(e.GetData()))
		}
		for _, s := range rd.ReadStates {
			q.owner.readUpTo(s.Index)
		}
		q.node.Advance(rd)
	}
	return nil
}

// saveState writes term and vote when they changed, and who leads, as Kafka's quorum-state has it.
func (q *quorum) saveState(rd raft.Ready) error {
	next := q.state
	if !raft.IsEmptyHardState(rd.HardState) {
		epoch := rd.GetTerm()
		if epoch > math.MaxInt32 {
			return fmt.Errorf("term %d does not fit a leader epoch", epoch)
		}
		if int32(epoch) != next.leaderEpoch { // within one a vote stays, also for a voter that was removed meanwhile
			next.leaderEpoch, next.leaderID, next.votedID, next.votedDir = int32(epoch), -1, -1, metadata.UUID{}
		}
		if v := q.known(rd.GetVote()); v != nil && next.leaderID < 0 {
			next.votedID = v.VoterID
			if next.version > 0 {
				next.votedDir = v.VoterDirectoryID
			}
		}
	}
	if rd.SoftState != nil {
		lead := rd.Lead
		if rd.RaftState == raft.StateCandidate && q.alone() { // its own vote elects it: one write of the file does for both
			lead = q.id
		}
		if leader := q.known(lead); leader != nil {
			next.leaderID, next.votedID, next.votedDir = leader.VoterID, -1, metadata.UUID{}
		}
	}
	if next.same(q.state) {
		return nil
	}
	start := clock.Steady(q.clock).Now()
	if err := next.write(q.fs, q.dir); err != nil {
		return err
	}
	q.state, q.stateWriteLatency = next, clock.Steady(q.clock).Now().Sub(start)
	return nil
}

// leaderChangeBatch is the leader's empty entry on disk.
func (q *quorum) leaderChangeBatch() []byte {
	all := make([]metadata.LeaderChangeVoter, len(q.members))
	for i, v := range q.members {
		all[i].VoterID = v.VoterID
	}
	change := &metadata.LeaderChangeMessage{LeaderID: q.nodeID, Voters: all, GrantingVoters: []metadata.LeaderChangeVoter{{VoterID: q.nodeID}}}
	return controlBatch(q.clock.Now().UnixMilli(), append([]metadata.ControlRecord{change}, q.namedVoters()...)...)
}

// namedVoters follow the LeaderChange record, as in Apache Kafka, where the log does not say who votes, or says something else than is
// true: brokers find the active controller by it. They fetch no snapshot that ends at 0.
func (q *quorum) namedVoters() []metadata.ControlRecord {
	known := q.store.history.last()
	if known.version == 0 || q.store.log.LogEndOffset() > 0 && reflect.DeepEqual(known.voters, q.members) {
		return nil
	}
	return q.members.controls()
}

// raftLogger gives raft our logger. Raft panics where its own invariants break.
type raftLogger struct{ to *slog.Logger }

func (l raftLogger) log(level slog.Level, text string) {
	l.to.Log(context.Background(), level, text, "component", "raft")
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

// logf formats only what will be written.
func (l raftLogger) logf(level slog.Level, format string, v []any) {
	if l.to.Enabled(context.Background(), level) {
		l.log(level, fmt.Sprintf(format, v...))
	}
}
