package controller

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"minikafka/config"
	"minikafka/protocol"
)

// member is what a replica has beside the others of its quorum. The replica's goroutine owns it.
type member struct {
	peers *peers
	way   *forwarder
	// events are run by the replica's goroutine: what others say, ticks, snapshots that are here.
	events  chan func() error
	heard   atomic.Int64 // bytes of messages that wait there
	tenures chan tenure  // of this node as the active controller
	tenure  *tenure      // the present one
	// resigned is the epoch in which this leader has offered its place to others: it decides nothing more in it.
	resigned int32

	tickQueued    atomic.Bool // a tick is waiting in events
	electionTimer electionTimer
	// keepaliveStatus is the raft status as of the start of the current disk write.
	keepaliveStatus atomic.Pointer[raft.BasicStatus]

	first    chan int64 // gets the end of what was committed when a leader first answered; nil: it has
	readable uint64     // the entry at that end; 0: no leader has answered
	fetching bool       // a snapshot of the leader
	arrived  []byte     // its content, until raft takes it over
	offers   []uint64   // voters to whom this leader has just offered one

	guests guests
	// introduction is what this node says of itself.
	introduction func() introduction

	// lost is the leader whose process has ended, for as long as there is no other; orphaned counts the ticks since.
	lost      uint64
	orphaned  int
	lostEpoch int32 // epoch in which the leader exited
}

// nobody is no voter's id in raft.
const nobody = math.MaxUint64

// leadership is who leads the quorum, as one node knows it; id and epoch belong together.
type leadership struct {
	id    int32  // -1: nobody is known
	voter uint64 // the same in raft
	epoch int32
	// knows: it is this node, and it knows all that was ever committed.
	knows bool
}

// tenure is a time in which this node is the active controller.
type tenure struct {
	epoch int32
	end   int64         // of the log when it began: the active part begins with all of that
	over  chan struct{} // closed when another node may lead
	idle  chan struct{} // replica.idle
}

// post has the replica's goroutine run f; false: too much waits already.
func (m *member) post(f func() error) bool {
	select {
	case m.events <- f:
		return true
	default:
		return false
	}
}

// others are events, or nil where there are no others.
func (r *replica) others() <-chan func() error {
	if r.member == nil {
		return nil
	}
	return r.events
}

// firstRead is what raft is asked for where the first image has to end.
var firstRead = []byte("first") //nolint:gochecknoglobals // a constant

func (r *replica) tick() error {
	r.tickQueued.Store(false)
	r.disk.recordProgress()
	for range r.electionTimer.raftTicks(r.o, *r.leader.Load(), r.quorum.stateWriteLatency) {
		r.quorum.node.Tick()
	}
	r.host()
	r.seek()
	if r.first != nil && r.readable == 0 {
		r.quorum.node.ReadIndex(firstRead) // nothing comes of it while nobody leads
	}
	if r.lost != raft.None {
		r.orphaned++
		r.succeed()
	}
	if r.quorum.leading() && r.resigned == r.quorum.epoch() {
		return r.handOver() // nobody has taken its place yet
	}
	return r.advance()
}

// receive takes what another voter said. Raft ignores what does not fit any more.
func (r *replica) receive(messages []*raftpb.Message) error {
	for _, m := range messages {
		if r.quorum.known(m.GetFrom()) == nil {
			continue // it was removed meanwhile
		}
		r.hears(m)
		if err := r.forgotten(m); err != nil {
			return err
		}
		if !r.plausible(m) {
			r.o.Logger.Warn("a message that no voter sends is dropped", "type", m.GetType(), "term", m.GetTerm(), "commit", m.GetCommit())
			continue
		}
		if m.GetType() == raftpb.MsgSnap {
			r.offer(m)
			continue
		}
		if r.abstains(m) {
			r.o.Logger.Warn("this controller is empty, and may have lost what it promised: it votes when an active controller has sent it the metadata. " +
				"Start the other controllers")
			continue
		}
		if err := r.quorum.node.Step(m); err != nil {
			r.o.Logger.Debug("a message of another voter is dropped", "error", err)
		}
		if err := r.advance(); err != nil { // before the next one: it may be of another epoch
			return err
		}
	}
	return nil
}

// mostTermsAhead is how many elections a voter may have missed.
const mostTermsAhead = 1_000_000

// forgotten is an error where a leader knows more metadata of this node, which starts, than there is. Raft would wait for a log that nobody
// sends, and vote without what it promised.
func (r *replica) forgotten(m *raftpb.Message) error {
	if r.first == nil || m.GetType() != raftpb.MsgHeartbeat || m.GetCommit() <= r.quorum.lastIndex() {
		return nil
	}
	return fmt.Errorf("this controller had metadata that is not here any more: its disk was lost, or is an old copy. As a voter it could undo changes. "+
		"Remove it with `kafka-metadata-quorum remove-controller --controller-id %d --controller-directory-id %s`, start it again, and add it",
		r.o.NodeID, r.o.DirectoryID)
}

// abstains says that an empty voter is asked for its vote in a cluster that is not new. --initial-controllers gives a new disk the id of the one
// before it. So it may have held metadata that the candidate lacks, and that only a node which is away still has.
//
// A log with more entries than epochs has more than the first entry of each leader: so something was committed.
func (r *replica) abstains(m *raftpb.Message) bool {
	asks := m.GetType() == raftpb.MsgVote || m.GetType() == raftpb.MsgPreVote
	if !asks || r.quorum.lastIndex() > 0 || m.GetIndex() <= m.GetLogTerm() {
		return false
	}
	return len(r.o.Initial) > 0 || !config.HasStaticVoters(r.o.Config) // those that found each other have ids that no disk had before
}

// plausible says whether a message may come from a voter. Raft ends the process at some that cannot.
func (r *replica) plausible(m *raftpb.Message) bool {
	if m.GetTerm() > uint64(r.quorum.epoch())+mostTermsAhead {
		return false
	}
	switch m.GetType() { //nolint:exhaustive // the others are no voter's words
	case raftpb.MsgHeartbeat:
		return m.GetCommit() <= r.quorum.lastIndex()
	case raftpb.MsgReadIndex, raftpb.MsgReadIndexResp:
		return len(m.GetEntries()) == 1
	case raftpb.MsgAppResp: // nobody has more than the leader
		return m.GetReject() || m.GetIndex() <= r.quorum.lastIndex()
	case raftpb.MsgHeartbeatResp: // raft reads a number from it
		return len(m.GetContext()) == 0 || len(m.GetContext()) == 8
	case raftpb.MsgApp, raftpb.MsgVote, raftpb.MsgVoteResp, raftpb.MsgPreVote, raftpb.MsgPreVoteResp, raftpb.MsgSnap, raftpb.MsgTimeoutNow:
		return true
	}
	return false
}

// bereaved is told that a voter's process has ended. If it led, nobody has to wait until its silence is noticed.
func (r *replica) bereaved(id uint64) error {
	leader := r.quorum.known(id)
	if r.quorum.node.BasicStatus().Lead != id || leader == nil {
		return nil
	}
	r.o.Logger.Warn("the active controller's process has ended: another one is elected", "controller", leader.VoterID)
	if err := r.quorum.node.ForgetLeader(); err != nil {
		return fmt.Errorf("forgetting the leader: %w", err)
	}
	r.lost, r.lostEpoch, r.orphaned = id, r.quorum.epoch(), 0
	r.succeed()
	return r.advance()
}

// succeed has the remaining voters stand for election in turn, a tick each: two at once would get half of the votes each.
func (r *replica) succeed() {
	heirs := slices.DeleteFunc(r.quorum.members.raftIDs(), func(id uint64) bool { return id == r.lost })
	// A pre-vote is ignored by voters that have not yet detected the exit, so it is repeated. Once the
	// epoch has changed, an election is in progress and another campaign would abort it.
	const rounds = 3
	if r.quorum.epoch() == r.lostEpoch && r.orphaned < rounds*len(heirs) && heirs[r.orphaned%len(heirs)] == r.quorum.id {
		_ = r.quorum.node.Campaign() // it fails where this node leads already
	}
}

// advance does what raft asks for, and tells who leads.
func (r *replica) advance() error {
	if r.member != nil {
		r.keepaliveStatus.Store(new(r.quorum.node.BasicStatus()))
	}
	if err := r.quorum.advance(); err != nil {
		return err
	}
	if r.member != nil { // they say when they have it; until then it is offered again
		for _, id := range r.offers {
			r.quorum.node.ReportSnapshot(id, raft.SnapshotFinish)
		}
		r.offers = r.offers[:0]
	}
	s := r.quorum.node.BasicStatus()
	r.countElection(s)
	now := leadership{id: -1, epoch: int32(s.GetTerm())}
	if leader := r.quorum.known(s.Lead); leader != nil && (s.Lead == r.quorum.id || leader.VoterID != r.o.NodeID) {
		now.id, now.voter = leader.VoterID, s.Lead
	}
	now.knows = s.RaftState == raft.StateLeader && r.quorum.agreed == s.GetTerm()
	before := *r.leader.Load()
	r.leader.Store(&now)
	if r.member == nil {
		return nil
	}
	r.answerFirst(s.GetCommit())
	if now != before {
		r.follow(before, now)
	}
	return nil
}

// follow tells the node's other parts that the leadership has changed.
func (r *replica) follow(before, now leadership) {
	r.way.led(now, *r.contacts.Load())
	if now.id >= 0 && now.id != before.id {
		r.lost = raft.None
		r.o.Logger.Info("the active controller", "controller", now.id, "epoch", now.epoch)
	}
	if !now.knows || r.tenure != nil && now.epoch != r.tenure.epoch {
		r.endTenure()
	}
	if now.knows && r.tenure == nil && now.epoch != r.resigned {
		end, _ := r.applier.committed.get()
		r.idle = make(chan struct{}, 1) // an active part that is over may have the other one's token, or a batch on its way
		r.tenure = &tenure{epoch: now.epoch, end: end, over: make(chan struct{}), idle: r.idle}
		r.ready()
		select {
		case <-r.tenures: // one that is over, and was never begun
		default:
		}
		r.tenures <- *r.tenure
	}
}

// readUpTo implements quorumOwner: all that was committed when a leader was asked ends with this entry.
func (r *replica) readUpTo(index uint64) { r.readable = index }

// answerFirst tells where the first image has to end, as soon as the log is there.
func (r *replica) answerFirst(commit uint64) {
	if r.first == nil || r.readable == 0 || commit < r.readable {
		return
	}
	end := r.snapshots.latest.Load().EndOffset
	if r.readable > r.store.snapIndex {
		end = r.store.meta(r.readable).last + 1
	}
	r.first <- end
	r.first = nil
}

func (r *replica) endTenure() {
	if r.tenure != nil {
		close(r.tenure.over)
		r.tenure = nil
	}
}

// handOver offers the leadership to the voter that has the most. Raft takes no more batches meanwhile, and the active part would
// build on those that were dropped.
func (r *replica) handOver() error {
	next, most := raft.None, uint64(0)
	r.quorum.node.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if id != r.quorum.id && p.RecentActive && r.peers.reaches(id) && !p.IsLearner && p.Match >= most {
			next, most = id, p.Match
		}
	})
	if next != raft.None && r.quorum.leading() {
		r.resigned = r.quorum.epoch()
		r.endTenure()
		r.quorum.node.TransferLeader(next)
	}
	return r.advance()
}

// offer fetches the snapshot that a leader offers. Raft hears of it when it is here.
func (r *replica) offer(m *raftpb.Message) {
	id, ok := parseSnapshotName(string(m.GetSnapshot().GetData()), "")
	leader := r.contacts.Load().member(m.GetFrom())
	if r.fetching || !ok || leader == nil {
		return
	}
	r.fetching = true
	r.o.beside(func() {
		client := protocol.Client{ID: "raft-client", Address: addressOf(leader), Dial: r.o.dialController(), AskVersions: true}
		defer client.Close()
		ctx, cancel := context.WithTimeout(r.peers.running, time.Minute)
		defer cancel()
		content, err := fetchSnapshot(ctx, &client, r.o, int32(m.GetTerm()), id)
		if errors.Is(err, protocol.ErrCorrupt) && r.o.ask == nil {
			select {
			case <-time.After(damagedPause):
			case <-r.peers.running.Done():
			}
		}
		for r.peers.running.Err() == nil && !r.post(func() error { return r.take(m, id, content, err) }) {
			time.Sleep(time.Millisecond)
		}
	})
}

// take writes a snapshot that was fetched, and has raft go on behind it.
func (r *replica) take(m *raftpb.Message, id snapshotID, content []byte, failure error) error {
	r.fetching = false
	index := m.GetSnapshot().GetMetadata().GetIndex()
	switch {
	case failure != nil:
		r.o.Logger.Warn("cannot fetch a snapshot of the metadata", "snapshot", id.name(), "error", failure)
		return nil // the leader offers one again
	case index <= r.quorum.node.BasicStatus().GetCommit():
		return nil // the log came meanwhile
	}
	r.arrived = content
	defer func() { r.arrived = nil }()
	m.GetSnapshot().GetMetadata().ConfState = r.quorum.receiving(m.GetFrom())
	if err := r.quorum.node.Step(m); err != nil {
		return fmt.Errorf("taking over the snapshot %s: %w", id.name(), err)
	}
	return r.advance()
}

// restore implements quorumOwner.
func (r *replica) restore(s *raftpb.Snapshot) error {
	id, _ := parseSnapshotName(string(s.GetData()), "")
	index, term := s.GetMetadata().GetIndex(), s.GetMetadata().GetTerm()
	err := errors.Join(r.snapshots.end(), writeSnapshot(r.o.FS, r.dir, id, raftIndexFile{Index: index, TakesOver: true}, r.arrived))
	if err == nil {
		err = r.snapshots.install(r.applier, id)
	}
	if err == nil {
		err = raftIndexFile{Index: index}.write(r.o.FS, r.dir, id)
	}
	if err != nil {
		return err
	}
	r.store.restart(index, term, r.applier.publisher.Image().Quorum())
	r.quorum.agreed = term
	r.applier.committed.raise(id.EndOffset)
	return nil
}
