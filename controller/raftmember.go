package controller

import (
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

// raftMember holds the replica state needed only in a multi-voter quorum. The raft goroutine owns
// it.
type raftMember struct {
	peers     *peerTransport
	forwarder *forwarder
	// events queues work for the raft goroutine: peer messages, ticks and downloaded snapshots.
	events      chan func() error
	queuedBytes atomic.Int64     // total size of the peer messages in events
	activations chan activeEpoch // notifies leadershipLoop when this node becomes active
	activeEpoch *activeEpoch     // nil unless this node is the active controller
	// resignedEpoch is the epoch in which this node started a leadership transfer. It proposes
	// nothing more in that epoch.
	resignedEpoch int32
	watchdog      leaderWatchdog
	// pipelineProgress returns this node's fields of a leaderProgress.
	pipelineProgress func() leaderProgress
	// appliedOffset returns the offset below which another node has applied the log, or 0.
	appliedOffset func(id int32) int64

	// tickQueued is true while a raft tick is waiting in the events channel.
	tickQueued    atomic.Bool
	electionTimer electionTimer
	// keepaliveStatus is the raft status as of the start of the current disk write.
	keepaliveStatus atomic.Pointer[raft.BasicStatus]

	// voterEpoch is the last epoch in the log at startup if that log listed this node as a voter,
	// and otherwise 0.
	voterEpoch int32
	// hasWithheldVote is true once mustWithholdVote has applied, which is logged only once.
	hasWithheldVote bool

	// catchUpOffset receives the offset that the image must reach before startup completes. It is
	// set to nil after that offset is sent.
	catchUpOffset chan int64
	// readIndex is the leader's commit index from the ReadIndex request sent at startup, or 0 until
	// a leader responds.
	readIndex          uint64
	fetchingSnapshot   bool     // a snapshot download is in progress
	fetchedSnapshot    []byte   // snapshot content, held until raft restores it
	snapshotRecipients []uint64 // peers that were just sent a MsgSnap

	discovery discoveryState
	// localHandshake returns this node's handshake.
	localHandshake func() peerHandshake

	// exitedLeader is the raft ID of the leader whose process exited, until a new leader is known.
	exitedLeader   uint64
	ticksSinceExit int
	exitEpoch      int32 // epoch in which the leader exited
}

// sentinelRaftID is a nonzero raft ID that matches no voter.
const sentinelRaftID = math.MaxUint64

// leaderAndEpoch is this node's view of the quorum leader, like Kafka's LeaderAndEpoch.
type leaderAndEpoch struct {
	id     int32  // leader's node ID; -1 if unknown
	raftID uint64 // leader's raft ID
	epoch  int32
	// established is true if this node is the leader and has committed an entry in its epoch, so
	// its high watermark is current.
	established bool
}

// activeEpoch describes a leader epoch in which this node is the active controller.
type activeEpoch struct {
	epoch       int32
	startOffset int64         // the log must be applied up to this offset before activation
	deposed     chan struct{} // closed on loss of leadership
	// proposalPermit is the semaphore that allows one uncommitted batch at a time in this epoch.
	proposalPermit chan struct{}
}

// enqueue queues f for the raft goroutine. It returns false if the queue is full.
func (m *raftMember) enqueue(f func() error) bool {
	select {
	case m.events <- f:
		return true
	default:
		return false
	}
}

// enqueueReliably queues f for the raft goroutine, and retries while the queue is full. It drops f
// only at shutdown.
func (m *raftMember) enqueueReliably(f func() error) {
	for m.peers.ctx.Err() == nil && !m.enqueue(f) {
		time.Sleep(time.Millisecond)
	}
}

// eventQueue returns the raft event queue, or nil for a single controller.
func (r *replica) eventQueue() <-chan func() error {
	if r.raftMember == nil {
		return nil
	}
	return r.events
}

// tick advances raft's clock by one tickInterval, and runs the periodic tasks of a multi-voter
// quorum.
func (r *replica) tick() error {
	r.tickQueued.Store(false)
	r.disk.recordProgress() // A tick shows that this goroutine is not blocked in I/O.
	// This is one raft tick while a leader is known, and otherwise zero or more.
	for range r.electionTimer.raftTicks(r.opts, *r.leader.Load(), r.quorum.stateWriteLatency) {
		if !r.voter.isRecovering() { // A follower's clock serves only to start elections.
			r.quorum.node.Tick()
		}
	}

	r.tickLearners()
	r.maybeDiscoverLeader()
	if r.catchUpOffset != nil && r.readIndex == 0 {
		// Repeat the startup ReadIndex request, because raft drops it while there is no leader.
		r.requestStartupReadIndex()
	}
	if r.exitedLeader != raft.None {
		r.ticksSinceExit++
		r.campaignStaggered()
	}

	if r.quorum.isLeader() && r.resignedEpoch == r.quorum.epoch() {
		return r.transferLeadership() // Retry until another voter takes over.
	}
	return r.resignIfBlocked() // It also processes raft's output from this tick.
}

// resignIfBlocked runs the leaderWatchdog for one tick, and processes raft's pending output.
func (r *replica) resignIfBlocked() error {
	if r.activeEpoch == nil {
		r.watchdog = leaderWatchdog{}
		return r.processReady()
	}

	progress := r.pipelineProgress()
	for _, v := range r.quorum.members {
		if v.VoterID != r.opts.NodeID {
			progress.peerApplied = max(progress.peerApplied, r.appliedOffset(v.VoterID))
		}
	}

	limit := max(minLeaderStall, r.opts.commitTimeout())
	if !r.watchdog.observe(progress, limit) || !r.opts.selfRepairEnabled(r.loader.publisher.Image()) {
		return r.processReady()
	}
	err := r.transferLeadership()
	if r.activeEpoch == nil {
		r.opts.Logger.Error("metadata processing is blocked; resigning as the active controller",
			"appliedOffset", progress.applied, "duration", limit)
	}
	return err
}

// stepMessages validates a peer's messages and passes them to raft, which ignores stale ones.
func (r *replica) stepMessages(messages []*raftpb.Message) error {
	for _, m := range messages {
		if err := r.stepMessage(m); err != nil {
			return err
		}
	}
	return nil
}

// stepMessage passes one message of a peer to raft and processes raft's output. It first drops
// messages that are invalid or that a recovering voter must ignore. Three kinds do not reach raft
// here: a ReadIndex response, a snapshot, which must be downloaded first, and a request for a
// withheld vote. An error is fatal.
func (r *replica) stepMessage(m *raftpb.Message) error {
	if r.quorum.lookupController(m.GetFrom()) == nil {
		return nil // The sender was removed after the message was queued.
	}
	r.recordContact(m)
	// This precedes the validation, which would drop the evidence of a rollback: a heartbeat whose
	// commit index is beyond the local log.
	if err := r.detectRollback(m); err != nil {
		return err
	}
	if !r.isValidMessage(m) {
		r.opts.Logger.Warn("dropping an invalid raft message",
			"type", m.GetType(), "term", m.GetTerm(), "commit", m.GetCommit())
		return nil
	}
	if r.voter.isRecovering() && !r.admitDuringRecovery(m) {
		return nil
	}
	if err := r.checkHistory(m); err != nil {
		return err
	}

	switch {
	case m.GetType() == raftpb.MsgReadIndexResp:
		return r.handleReadIndexResponse(m)
	case m.GetType() == raftpb.MsgSnap:
		r.startSnapshotFetch(m)
		return nil
	case r.mustWithholdVote(m):
		if !r.hasWithheldVote {
			r.opts.Logger.Warn("not voting until an active controller has replicated the metadata: "+
				"the local log is empty and may have lost acknowledged entries",
				"fix", "start the other controllers; if they elect no active controller, "+
					"see `minikafka storage recover-quorum` in docs/operations/recovery.md")
		}
		r.hasWithheldVote = true
		return nil
	}

	if err := r.quorum.node.Step(m); err != nil {
		r.opts.Logger.Debug("raft rejected a peer message", "error", err)
	}
	r.quorum.resetProgressIfRolledBack(m)
	// Persist the raft state after each message, because the next message may change the epoch.
	return r.processReady()
}

// maxTermsAhead limits how far a message's term may exceed the local term.
const maxTermsAhead = 1_000_000

// mustWithholdVote reports whether m is a vote request that this node must ignore because its log
// is empty and the cluster is not new. With --initial-controllers a replacement disk reuses the old
// directory ID, so the lost disk may have held entries that the candidate lacks and only an offline
// node still has.
//
// A leader writes only one entry before its first commit. If the candidate's last index exceeds its
// last term, the cluster has therefore committed entries. This check covers a node that has
// lost its log but not its quorum-state file, and so skips verifyNewCluster.
func (r *replica) mustWithholdVote(m *raftpb.Message) bool {
	isVoteRequest := m.GetType() == raftpb.MsgVote || m.GetType() == raftpb.MsgPreVote
	if !isVoteRequest || r.quorum.lastIndex() > 0 || m.GetIndex() <= m.GetLogTerm() {
		return false
	}
	return !r.opts.votesWithEmptyLog()
}

// votesWithEmptyLog reports whether this node is an automatically bootstrapped voter. Its
// replacement disk never reuses the directory ID.
func (o Options) votesWithEmptyLog() bool {
	return len(o.InitialVoters) == 0 && config.HasStaticVoters(o.Config)
}

// isValidMessage reports whether a correct peer could have sent m. etcd raft panics on some invalid
// messages.
func (r *replica) isValidMessage(m *raftpb.Message) bool {
	if m.GetTerm() > uint64(r.quorum.epoch())+maxTermsAhead {
		return false
	}
	switch m.GetType() { //nolint:exhaustive // peers never send the other types
	case raftpb.MsgHeartbeat:
		return m.GetCommit() <= r.quorum.lastIndex()
	case raftpb.MsgReadIndex, raftpb.MsgReadIndexResp:
		return len(m.GetEntries()) == 1
	case raftpb.MsgAppResp: // A follower cannot acknowledge entries beyond the leader's log.
		return m.GetReject() || m.GetIndex() <= r.quorum.lastIndex()
	case raftpb.MsgHeartbeatResp: // Raft decodes the context as a uint64.
		return len(m.GetContext()) == 0 || len(m.GetContext()) == 8
	case raftpb.MsgApp, raftpb.MsgVote, raftpb.MsgVoteResp, raftpb.MsgPreVote, raftpb.MsgPreVoteResp, raftpb.MsgSnap,
		raftpb.MsgTimeoutNow:
		return true
	}
	return false
}

// onVoterExit handles the exit of a voter's process. If that voter was the leader, an election
// starts without waiting for the fetch timeout.
func (r *replica) onVoterExit(id uint64) error {
	leader := r.quorum.lookupController(id)
	if r.quorum.node.BasicStatus().Lead != id || leader == nil {
		return nil
	}
	r.opts.Logger.Info("active controller exited; starting an election", "controller", leader.VoterID)
	if err := r.quorum.node.ForgetLeader(); err != nil {
		return fmt.Errorf("clearing the raft leader: %w", err)
	}
	r.exitedLeader = id
	r.exitEpoch = r.quorum.epoch()
	r.ticksSinceExit = 0
	r.campaignStaggered()
	return r.processReady()
}

// campaignStaggered makes the remaining voters campaign one tick apart, to avoid a split vote.
func (r *replica) campaignStaggered() {
	if r.voter.isRecovering() {
		return
	}
	survivors := slices.DeleteFunc(r.quorum.members.raftIDs(), func(id uint64) bool { return id == r.exitedLeader })
	// A pre-vote is ignored by voters that have not yet detected the exit, so it is repeated. Once
	// the epoch has changed, an election is in progress and another campaign would abort it.
	const rounds = 3
	if r.quorum.epoch() != r.exitEpoch || r.ticksSinceExit >= rounds*len(survivors) {
		return
	}
	if candidate := survivors[r.ticksSinceExit%len(survivors)]; candidate == r.quorum.id {
		_ = r.quorum.node.Campaign() // has no effect if this node is already the leader
	}
}

// processReady processes raft's pending output and publishes the current leader. In a multi-voter
// quorum it then reacts to a leader change, and to the end of the catch-up at startup.
func (r *replica) processReady() error {
	if r.raftMember != nil {
		// sendKeepalive uses this copy while the disk writes below block this goroutine.
		r.keepaliveStatus.Store(new(r.quorum.node.BasicStatus()))
	}
	if err := r.quorum.processReady(); err != nil {
		return err
	}
	// Report each snapshot as delivered, so that raft resumes probing the follower and resends
	// MsgSnap until the follower has installed it.
	if r.raftMember != nil {
		for _, id := range r.snapshotRecipients {
			r.quorum.node.ReportSnapshot(id, raft.SnapshotFinish)
		}
		r.snapshotRecipients = r.snapshotRecipients[:0]
	}

	status := r.quorum.node.BasicStatus()
	r.recordElectionMetrics(status)
	current := r.leaderFromStatus(status)
	previous := *r.leader.Load()
	r.leader.Store(&current)

	if r.raftMember == nil {
		return nil
	}
	if current != previous {
		r.onLeaderChange(previous, current)
	}
	return r.maybeSendCatchUpOffset(status.GetCommit())
}

// leaderFromStatus returns the leader that raft knows.
func (r *replica) leaderFromStatus(s raft.BasicStatus) leaderAndEpoch {
	current := leaderAndEpoch{id: -1, epoch: int32(s.GetTerm())}
	current.established = s.RaftState == raft.StateLeader && r.quorum.committedTerm == s.GetTerm()
	leader := r.quorum.lookupController(s.Lead)
	if leader == nil {
		return current
	}
	// Ignore a leader with this node's ID but another directory ID. Code that compares only node
	// IDs would take this node for the leader.
	if leader.VoterID == r.opts.NodeID && s.Lead != r.quorum.id {
		return current
	}
	current.id = leader.VoterID
	current.raftID = s.Lead
	return current
}

// onLeaderChange notifies the forwarder of a leader change and activates or deactivates this
// controller. See "Leadership and activation" in leadership.go.
func (r *replica) onLeaderChange(previous, current leaderAndEpoch) {
	r.forwarder.setLeader(current, *r.knownPeers.Load())
	if current.id >= 0 && current.id != previous.id {
		r.exitedLeader = raft.None
		r.opts.Logger.Info("active controller changed", "controller", current.id, "leaderEpoch", current.epoch)
		if r.catchUpOffset != nil && r.readIndex == 0 { // Raft has dropped the requests without a leader.
			r.enqueue(func() error {
				r.requestStartupReadIndex()
				return r.processReady()
			})
		}
	}

	// Deactivate first: a node that leads two epochs in a row needs a new activeController, because
	// the old one's last batch may have been dropped.
	isNewEpoch := r.activeEpoch != nil && current.epoch != r.activeEpoch.epoch
	if !current.established || isNewEpoch {
		r.deactivate()
	}
	if current.established && r.activeEpoch == nil && current.epoch != r.resignedEpoch {
		r.startActiveEpoch(current.epoch)
	}
}

// startActiveEpoch notifies leadershipLoop that this node is the established leader of epoch.
func (r *replica) startActiveEpoch(epoch int32) {
	end, _ := r.loader.committed.get()
	// Create a new proposal semaphore for this epoch. The previous activeController may still
	// hold the old semaphore's token or have a proposal in flight.
	r.proposalPermit = make(chan struct{}, 1)
	r.activeEpoch = &activeEpoch{
		epoch:          epoch,
		startOffset:    end,
		deposed:        make(chan struct{}),
		proposalPermit: r.proposalPermit,
	}
	r.releaseProposalPermit()

	select {
	case <-r.activations: // Discard an epoch that ended before it was activated.
	default:
	}
	// This send cannot block: the channel is now empty, and only this goroutine sends on it.
	r.activations <- *r.activeEpoch
}

// onReadIndex implements quorumListener.
func (r *replica) onReadIndex(index uint64) { r.readIndex = index }

// maybeSendCatchUpOffset reports the offset that the initial image must reach, once the startup
// read index is committed locally.
func (r *replica) maybeSendCatchUpOffset(commit uint64) error {
	if r.catchUpOffset == nil || r.readIndex == 0 || commit < r.readIndex {
		return nil
	}
	if err := r.finishCatchUp(); err != nil {
		return err
	}
	end := r.snapshots.latest.Load().EndOffset
	if r.readIndex > r.store.snapIndex {
		end = r.store.entryMeta(r.readIndex).lastOffset + 1
	}
	r.catchUpOffset <- end
	r.catchUpOffset = nil
	return nil
}

func (r *replica) deactivate() {
	if r.activeEpoch != nil {
		close(r.activeEpoch.deposed)
		r.activeEpoch = nil
	}
}

// transferLeadership transfers leadership to the most up-to-date reachable voter. It deactivates
// the controller first, because raft drops proposals during a transfer and later events would
// depend on the dropped records.
func (r *replica) transferLeadership() error {
	transferee := raft.None
	var maxMatch uint64
	var maxApplied int64
	r.quorum.node.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		v := r.quorum.lookupController(id)
		isOtherVoter := v != nil && id != r.quorum.id && !p.IsLearner
		if !isOtherVoter || !p.RecentActive || !r.peers.isReachable(id) {
			return
		}
		// Prefer the longest log, and among equal logs the voter that has applied the most.
		applied := r.appliedOffset(v.VoterID)
		winsTie := p.Match == maxMatch && applied >= maxApplied
		if p.Match > maxMatch || winsTie {
			transferee = id
			maxMatch = p.Match
			maxApplied = applied
		}
	})

	if transferee != raft.None && r.quorum.isLeader() {
		r.resignedEpoch = r.quorum.epoch()
		r.deactivate()
		r.quorum.node.TransferLeader(transferee)
	}
	return r.processReady()
}

// startSnapshotFetch downloads the snapshot named by a MsgSnap in the background. Raft receives the
// message only after the download.
func (r *replica) startSnapshotFetch(m *raftpb.Message) {
	id, ok := parseSnapshotName(string(m.GetSnapshot().GetData()), "" /* suffix */)
	leader := r.knownPeers.Load().byRaftID(m.GetFrom())
	if r.fetchingSnapshot || !ok || leader == nil {
		return
	}
	r.fetchingSnapshot = true
	r.opts.runAsync(func() {
		client := protocol.Client{
			ID:                "raft-client",
			Address:           voterAddress(leader),
			Dial:              r.opts.dialController(),
			NegotiateVersions: true,
		}
		defer client.Close()
		// Each chunk has its own timeout, so a large snapshot may take as long as it needs.
		content, err := fetchSnapshot(r.peers.ctx, &client, r.opts, int32(m.GetTerm()), id)
		// Give the leader time to write a new snapshot, except in simulation. fetchingSnapshot
		// stays set, so its repeated MsgSnap is ignored until then.
		if errors.Is(err, protocol.ErrCorrupt) && r.opts.syncRequest == nil {
			select {
			case <-time.After(corruptSnapshotBackoff):
			case <-r.peers.ctx.Done():
			}
		}
		r.enqueueReliably(func() error { return r.onSnapshotFetched(m, id, content, err) })
	})
}

// onSnapshotFetched passes a downloaded snapshot to raft, which restores it.
func (r *replica) onSnapshotFetched(m *raftpb.Message, id snapshotID, content []byte, cause error) error {
	r.fetchingSnapshot = false
	index := m.GetSnapshot().GetMetadata().GetIndex()
	switch {
	case r.voter.isRecovering() && !r.admitDuringRecovery(m):
		return nil // Recovery started during the download.
	case cause != nil:
		r.opts.Logger.Warn("failed to fetch metadata snapshot", "snapshot", id.name(), "error", cause)
		return nil // The leader will send another MsgSnap.
	case index <= r.quorum.node.BasicStatus().GetCommit():
		return nil // The log caught up during the download.
	}

	r.fetchedSnapshot = content
	defer func() { r.fetchedSnapshot = nil }()
	m.GetSnapshot().GetMetadata().ConfState = r.quorum.snapshotConfState(m.GetFrom())
	if err := r.quorum.node.Step(m); err != nil {
		return fmt.Errorf("installing snapshot %s: %w", id.name(), err)
	}
	return r.processReady()
}

// restoreSnapshot implements quorumListener. The raft index file has ReplacesLog set until the log
// is truncated, so that a restart after a crash in between ignores the old log.
func (r *replica) restoreSnapshot(s *raftpb.Snapshot) error {
	id, _ := parseSnapshotName(string(s.GetData()), "")
	index := s.GetMetadata().GetIndex()
	term := s.GetMetadata().GetTerm()
	indexFile := raftIndexFile{Index: index, ReplacesLog: true}
	err := errors.Join(r.snapshots.waitForWrite(), writeSnapshot(r.opts.FS, r.dir, id, indexFile, r.fetchedSnapshot))
	if err != nil {
		return err
	}
	if err := r.snapshots.install(r.loader, id); err != nil {
		return err
	}
	indexFile.ReplacesLog = false
	if err := indexFile.write(r.opts.FS, r.dir, id); err != nil {
		return err
	}

	r.store.resetToSnapshot(index, term, r.loader.publisher.Image().QuorumRecords())
	r.quorum.committedTerm = term
	r.loader.committed.advance(id.EndOffset)
	return nil
}
