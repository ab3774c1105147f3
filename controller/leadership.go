package controller

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"go.etcd.io/raft/v3/raftpb"

	"minikafka/controller/fsm"
	"minikafka/internal/lib/clock"
	"minikafka/internal/server/metadata"
)

// Leadership and activation
//
// Winning a raft election does not make a node the active controller. The active controller decides
// each request against an image that includes its own uncommitted records, and it derives values
// such as broker epochs from the offsets that those records will have. Its results are valid only
// if the log consists of exactly that image's records, in that order. A node therefore passes
// through these states in each epoch that it leads:
//
//  1. Elected. The log has every committed entry, but the node does not know which of its entries
//     are committed. It appends a LeaderChange batch and proposes nothing else.
//  2. Established (replica.processReady). That batch is committed, and with it the entire log. Raft
//     commits the entries of earlier epochs only in this way. The high watermark is now current and
//     equal to the log end offset. onLeaderChange records it in an activeEpoch.
//  3. Applied (runActive). The loader has applied the log up to that offset, so its image is the
//     state that the predecessors left.
//  4. Active (activate). A new activeController copies that image. Before it reads a request, it
//     aborts an open metadata transaction, writes the bootstrap records if the log lacks them, and
//     completes partition changes that a predecessor left unfinished (fsm.ReconcilePartitions).
//  5. Deposed (replica.deactivate), by raft or before a leadership transfer. The activeController
//     is discarded with its uncommitted image, so nothing needs to be undone.
//
// The raft goroutine, the loader and leadershipLoop do not change state together, so an
// activeController may run for a moment after it is deposed. These invariants make that harmless:
//
//   - An epoch has at most one activeController. A node that has resigned does not activate again
//     in that epoch, even if the transfer fails, because it may have dropped a batch.
//   - A batch enters the log only in the epoch that generated it. replica.propose drops all others.
//   - At most one proposed batch is uncommitted (proposalPermit). Voter changes (docs/design/quorum.md) and
//     provenCommitIndex depend on this.
//   - A write succeeds only when the loader has applied a batch of the write's own epoch at its end
//     offset. Deposal alone does not fail it, because the next leader may still commit the batch.
//     It fails once a later epoch is applied instead (offsetWaiters).
//   - Subscribers see only committed records.
//
// An isolated leader remains active until raft's CheckQuorum deposes it. It cannot commit, but it
// can complete an event that writes nothing, from an image that may be stale. A heartbeat response
// renews a broker's lease, so HandleLocally also requires recent contact with a majority for it.
//
// Broker sessions are not replicated. Each activeController gives every unfenced broker a full
// session timeout, so a failover fences a broker early only if a probe shows that its process has
// exited.
//
// A single controller passes through states 1 to 4 once, in Open, and is never deposed.

// leadershipLoop runs an activeController for each epoch in which this node leads a multi-voter
// quorum. At other times it rejects events with NOT_CONTROLLER.
func (c *Controller) leadershipLoop() {
	for {
		select {
		case leadership := <-c.replica.activations:
			c.runActive(leadership)
		case event := <-c.queue:
			event.done <- errNotLeader
		case <-c.quit:
			return
		case <-c.failed:
			return
		}
	}
}

// runActive waits until all records committed in earlier epochs are applied, then runs the active
// controller until this node loses leadership.
func (c *Controller) runActive(leadership activeEpoch) {
	applied := make(chan error, 1)
	c.loader.applied.add(leadership.startOffset, anyEpoch, applied)
	select {
	case <-applied: //nolint:errcheck // anyEpoch waiters never fail
	case <-leadership.deposed:
		return
	case <-c.quit:
		return
	case <-c.failed:
		return
	}

	// Pause the loader, so that the image and the next offset are copied from the same position.
	var active *activeController
	c.loader.runExclusive(func() { active = c.activate(leadership) })
	if active == nil {
		return // The metadata loader has stopped.
	}

	for b := range c.Image().Brokers() {
		if !b.Fenced && b.ID != c.opts.NodeID {
			// Responses that wait for metadata to reach the brokers must include one that has not
			// fetched from this node yet.
			c.fetchServer.replicas.expectBroker(b.ID)
			// A broker that exited before this epoch has no connection here whose closing would
			// reveal it.
			go c.fenceIfExited(b)
		}
	}

	c.opts.Logger.Info("became the active controller", "leaderEpoch", active.epoch, "offset", active.nextOffset)
	active.run(c.quit)
}

// activate creates the activeController for an epoch. The loader must not run concurrently.
func (c *Controller) activate(leadership activeEpoch) *activeController {
	a := c.newActiveController(leadership.epoch, fsm.NoBroker, leadership.proposalPermit)
	a.deposed = leadership.deposed
	a.heartbeats.MarkAllDisconnected(c.opts.NodeID)
	c.processActivationEvent(a)
	return a
}

// fenceIfExited probes a broker and fences it if its process has exited. It covers brokers whose
// heartbeat connection was to another controller, possibly one in the same process.
func (c *Controller) fenceIfExited(b *metadata.Broker) {
	if !b.Fenced && c.brokerExited(b) && !c.cannotReachOtherBrokers(b) {
		c.opts.Logger.Info("proposing to fence broker: process exited", "broker", b.ID, "brokerEpoch", b.Epoch)
		c.submitBrokerDisconnect(b.ID, b.Epoch, true /* exited */)
	}
}

// Controllers returns the active controller's node ID (-1 if unknown) and all voters.
func (c *Controller) Controllers() (active int32, all []metadata.KRaftVoter) {
	active, _ = c.Leader()
	return active, c.fetchServer.voters()
}

// Leader returns the active controller's node ID (-1 if unknown) and the leader epoch, as seen by
// this node.
func (c *Controller) Leader() (id, epoch int32) {
	l := c.replica.leader.Load()
	if c.replica.stalled() {
		return -1, l.epoch
	}
	return l.id, l.epoch
}

// IsStandalone reports whether this node is the only controller and therefore always active.
func (c *Controller) IsStandalone() bool { return !c.multiVoter }

// shutdownLingerTimeout limits the wait for other brokers during a graceful shutdown. A healthy
// quorum needs only milliseconds.
const shutdownLingerTimeout = 2 * time.Second

// Resign transfers leadership before a graceful shutdown, so that peers need not detect a failure.
// It must be called while the listeners are still open. It first waits briefly for other brokers to
// clear provisional ELRs and to finish their controlled shutdown, which both need a quorum.
func (c *Controller) Resign(ctx context.Context) {
	// A leader with a provisional ELR commits nothing until the controller clears it (docs/design/replication.md).
	// This node's shutdown creates such ELRs. If the quorum ends with it, they would block commits
	// until it returns.
	c.pollUntil(ctx, shutdownLingerTimeout, func() bool {
		active, _ := c.Leader()
		return active < 0 || !fsm.HasProvisionalELR(c.Image(), c.opts.NodeID)
	})
	if c.IsStandalone() {
		return
	}

	c.pollUntil(ctx, shutdownLingerTimeout, func() bool {
		for b := range c.Image().Brokers() {
			if b.ID != c.opts.NodeID && b.InControlledShutdown && !b.Fenced {
				return false
			}
		}
		return true
	})

	if len(*c.replica.members.Load()) < 2 {
		return
	}

	c.replica.enqueue(c.replica.transferLeadership)
	// Pending writes succeed or fail when the next leader's first batch is applied. Wait for that
	// batch now, because closing the listeners would stop replication and then block on those
	// writes.
	c.pollUntil(ctx, c.opts.electionTimeout(), func() bool {
		isReplaced := c.replica.leader.Load().id != c.opts.NodeID && !c.loader.applied.hasPendingWrites()
		return isReplaced || c.areOtherVotersFenced()
	})
	// Time out all writes that are still pending. The next leader may yet commit them.
	c.loader.applied.expireWrites(math.MaxInt64)
}

// areOtherVotersFenced reports whether every other voter is also a fenced broker, as when a whole
// cluster stops. No successor may then remain. Voters that do remain elect one when they detect
// this node's exit.
func (c *Controller) areOtherVotersFenced() bool {
	return !slices.ContainsFunc(c.replica.members.Load().nodeIDs(), func(id int32) bool {
		b := c.Image().Broker(id)
		isFenced := b != nil && b.Fenced
		return id != c.opts.NodeID && !isFenced
	})
}

// ResignIfDiskHung transfers leadership if a write to the metadata directory has been outstanding
// for longer than a commit may take, or if the directory is stalled. An idle leader writes nothing,
// so raft alone would detect the hung disk only when it must commit the failover of its broker. It
// stays if the disks of so many voters are overdue that they could not elect a successor, because
// an idle leader still renews the brokers' leases. It must be called periodically on every voter,
// and does not block.
//
// outstanding is logstore.DirStatus.Overdue, which is 0 unless the periodic disk check has found a
// write unfinished. Any other value makes the disk overdue. stalled is true from the time a write
// exceeds log.dir.failure.timeout.ms until a later one is prompt.
func (c *Controller) ResignIfDiskHung(outstanding time.Duration, stalled bool) {
	r := c.replica
	if c.IsStandalone() {
		return
	}
	r.peers.diskOverdue.Store(outstanding > 0)
	if leaderID, _ := c.Leader(); leaderID != c.opts.NodeID || outstanding == 0 {
		return
	}
	if isHung := stalled || outstanding >= c.opts.commitTimeout(); !isHung {
		return
	}

	voters := r.members.Load().raftIDs()
	if len(voters) < 2 {
		return
	}
	overdue := r.peers.countDisksOverdue(voters)
	healthyPeers := len(voters) - 1 - overdue
	// The first condition matters only with two voters: the peer alone is never a majority, but the
	// leader still resigns if that peer is healthy.
	if overdue > 0 && healthyPeers <= len(voters)/2 {
		return
	}

	c.startResignation(func() {
		c.opts.Logger.Error("metadata disk does not respond; resigning as the active controller",
			"dir", c.opts.Dir, "duration", outstanding)
	})
}

// ResignForSlowDisk starts to transfer leadership if this node leads a multi-voter quorum, and reports whether it
// did. It does not block.
func (c *Controller) ResignForSlowDisk() bool {
	if c.IsStandalone() {
		return false
	}
	if leaderID, _ := c.Leader(); leaderID != c.opts.NodeID {
		return false
	}
	return c.startResignation(func() {
		c.opts.Logger.Warn("metadata disk is slow; resigning as the active controller", "dir", c.opts.Dir)
	})
}

// startResignation queues a transfer of leadership, and reports whether the queue had room. onResigned is called if
// this node was the active controller and has found a successor.
func (c *Controller) startResignation(onResigned func()) bool {
	r := c.replica
	return r.enqueue(func() error {
		wasActive := r.activeEpoch != nil
		err := r.transferLeadership()
		if wasActive && r.activeEpoch == nil {
			onResigned()
		}
		return err
	})
}

// pipelineProgress returns this node's fields of a leaderProgress. It does not block.
func (c *Controller) pipelineProgress() leaderProgress {
	applied := c.loader.applied.endOffset()
	committed, _ := c.loader.committed.get()
	return leaderProgress{
		applied:       applied,
		eventsStarted: c.eventsStarted.Load(),
		// Events also wait while a new leader's loader catches up, which the offsets cover.
		eventsWaiting: len(c.queue) > 0 && applied >= committed,
	}
}

// pollUntil polls condition until it holds, the timeout elapses or ctx is canceled. It sums the
// intervals, so that a pause of the process does not use up the timeout. They grow, because on a
// busy host the scheduling delays of thousands of short intervals would multiply the timeout.
func (c *Controller) pollUntil(ctx context.Context, timeout time.Duration, condition func() bool) {
	var waited time.Duration
	for waited < timeout && !condition() {
		interval := max(time.Millisecond, waited/8)
		if !clock.Sleep(ctx, clock.Real(), interval) {
			return
		}
		waited += interval
	}
}

// maxReceiveQueueBytes limits the peer messages queued for the raft goroutine. Raft retransmits
// dropped messages.
const maxReceiveQueueBytes = 64 << 20

// voterConns tracks the latest inbound connection of each peer controller.
type voterConns struct {
	mu    sync.Mutex
	conns map[uint64]context.Context //nolint:containedctx // keyed by raft ID
}

// HandlePeerMessage handles Envelope request data for which [IsPeerMessage] is true and returns the
// response data. conn must be canceled when the connection closes.
func (c *Controller) HandlePeerMessage(conn context.Context, request []byte) ([]byte, error) {
	content := request[peerHeaderSize:]
	switch request[peerHeaderSize-1] {
	case peerMsgHandshake:
		return c.handleHandshake(content)
	case peerMsgRaft:
		err := c.handleRaftMessages(conn, content)
		// Report these errors in the response payload. They can recur ten times a second, and a
		// returned error would be logged each time.
		if errors.Is(err, errWrongRecipient) || errors.Is(err, errUnverifiedSender) ||
			errors.Is(err, errUnknownPeer) {
			return []byte(err.Error()), nil
		}
		return nil, err
	}
	return nil, fmt.Errorf("%w: unknown peer message type %d", kerr.InvalidRequest, request[peerHeaderSize-1])
}

// handleRaftMessages verifies the sender of a peerMsgRaft payload, records the state that it
// reports, and queues its messages for the raft goroutine. It drops them if that queue is full.
func (c *Controller) handleRaftMessages(conn context.Context, content []byte) error {
	if c.replica.knownPeers.Load() == nil && c.opts.syncRequest == nil {
		// Wait briefly for raft to start, except in simulation. Voters that start together would
		// otherwise drop the first campaign, and wait a tick for the next.
		c.pollUntil(conn, tickInterval, func() bool { return c.replica.knownPeers.Load() != nil })
	}
	known := c.replica.knownPeers.Load()
	if known == nil {
		return nil // Raft has not started yet; the sender will retransmit.
	}

	batch, err := decodeRaftMessages(content, raftID(c.opts.NodeID, c.opts.DirectoryID), *known)
	if err != nil {
		return err
	}

	// batch is only a container, and its fields do not have their raft meanings: Index is the
	// sender's applied offset, Context its incarnation, and Reject marks an overdue disk write.
	sender := known.byRaftID(batch.GetFrom())
	applied := int64(batch.GetIndex())
	messages := batch.GetResponses()
	if !c.replica.verifySender(sender, string(batch.GetContext())) {
		return errUnverifiedSender
	}
	c.fetchServer.replicas.recordFetch(sender.VoterID, sender.VoterDirectoryID, applied, c.opts.Clock.Now())
	c.replica.peers.recordDiskOverdue(batch.GetFrom(), batch.GetReject())
	c.watchVoterConn(conn, sender)

	if len(messages) == 0 {
		return nil
	}
	if c.replica.stalled() && slices.ContainsFunc(messages, isHeartbeat) {
		// Raft cannot follow an election while it waits for the disk. The broker must still reach the active
		// controller, or its session would expire.
		c.forwarder.setLeader(leaderAndEpoch{id: sender.VoterID, raftID: batch.GetFrom()}, *known)
	}
	size := int64(len(content))
	step := func() error {
		c.replica.queuedBytes.Add(-size)
		return c.replica.stepMessages(messages)
	}
	fits := c.replica.queuedBytes.Add(size) <= maxReceiveQueueBytes
	if !fits || !c.replica.enqueue(step) {
		c.replica.queuedBytes.Add(-size)
	}
	return nil
}

func isHeartbeat(m *raftpb.Message) bool { return m.GetType() == raftpb.MsgHeartbeat }

// watchVoterConn probes a voter for a process exit when its inbound connection closes.
func (c *Controller) watchVoterConn(conn context.Context, v *metadata.KRaftVoter) {
	id := raftID(v.VoterID, v.VoterDirectoryID)
	c.voterConns.mu.Lock()
	defer c.voterConns.mu.Unlock()
	if c.voterConns.conns[id] == conn {
		return
	}
	if c.voterConns.conns == nil {
		c.voterConns.conns = map[uint64]context.Context{}
	}
	c.voterConns.conns[id] = conn

	context.AfterFunc(conn, func() {
		c.voterConns.mu.Lock()
		isCurrent := c.voterConns.conns[id] == conn
		c.voterConns.mu.Unlock()
		if isCurrent && c.allPortsClosed(voterEndpoints(v)) {
			c.replica.enqueue(func() error { return c.replica.onVoterExit(id) })
			c.fenceColocatedBroker(v.VoterID)
		}
	})
}

// fenceColocatedBroker fences the broker that shared a process with an exited controller.
func (c *Controller) fenceColocatedBroker(id int32) {
	if b := c.Image().Broker(id); b != nil && c.replica.leader.Load().id == c.opts.NodeID {
		c.fenceIfExited(b)
	}
}

// newForwarder returns the forwarder for the broker colocated with c.
func newForwarder(c *Controller) *forwarder {
	return &forwarder{
		opts:          c.opts,
		leader:        &leaderTracker{},
		channels:      newControllerChannels(c.opts),
		applied:       &c.loader.applied,
		image:         c.Image,
		handleLocally: c.HandleLocally,
	}
}

// setLeader directs the broker's requests to the given leader.
func (f *forwarder) setLeader(leader leaderAndEpoch, known voterSet) {
	address := ""
	if v := known.byRaftID(leader.raftID); v != nil {
		address = voterAddress(v)
	}
	if leader.id == f.opts.NodeID {
		address = localLeaderAddress
	}
	f.leader.set(leader.id, address)
}
