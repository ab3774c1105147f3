package controller

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/config"
	"minikafka/protocol"
)

// bootstrapRetryInterval is the delay between handshake rounds while a new quorum is bootstrapped.
const bootstrapRetryInterval = 20 * time.Millisecond

// handshakeState holds the handshake that this node sends to its peers, during and after bootstrap.
type handshakeState struct {
	mu          sync.Mutex
	self        peerHandshake
	lastWarning time.Time // time of the last warning about a misconfigured controller
}

// handshakeWarnInterval is the minimum time between warnings about misconfigured controllers, which
// retry their handshake twice a second.
const handshakeWarnInterval = time.Minute

func (f *handshakeState) allowWarning(now time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if now.Sub(f.lastWarning) < handshakeWarnInterval {
		return false
	}
	f.lastWarning = now
	return true
}

func (f *handshakeState) set(self peerHandshake) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.self = self
}

func (f *handshakeState) get() peerHandshake {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.self
}

// localHandshake returns this node's handshake with the latest voter set in its log.
func (c *Controller) localHandshake() peerHandshake {
	self := c.handshake.get()
	if members := c.replica.members.Load(); members != nil && len(*members) > 0 {
		self.Voters = *members
	}
	return c.replica.withLogPosition(self)
}

// withLogPosition returns self with the current end of the log and leader state.
func (r *replica) withLogPosition(self peerHandshake) peerHandshake {
	if self.EndOffset = r.log.LogEndOffset(); self.EndOffset > 0 {
		self.LastEpoch = max(r.log.LatestEpoch(), r.snapshots.latest.Load().Epoch)
	}
	// A recovering voter runs no election timer, so it never forgets a leader.
	self.HasLeader = r.leader.Load().id >= 0 && !r.recovering.isSet()
	return self
}

// maxHandshakeBytes limits the size of a handshake. It is enough for 100 voters.
const maxHandshakeBytes = 64 << 10

// handleHandshake processes a peer's handshake and returns this node's encoded handshake.
func (c *Controller) handleHandshake(content []byte) ([]byte, error) {
	if len(content) > maxHandshakeBytes {
		return nil, fmt.Errorf("%w: handshake of %d bytes exceeds the limit of %d", kerr.InvalidRequest, len(content), maxHandshakeBytes)
	}
	var other peerHandshake
	if err := json.Unmarshal(content, &other); err != nil {
		return nil, fmt.Errorf("decoding the controller handshake: %w", err)
	}
	self := c.localHandshake()
	switch r := c.replica; {
	case other.Node.VoterID == probeNodeID:
	case other.ClusterID == self.ClusterID && self.isSeparateQuorum(other):
		if c.handshake.allowWarning(c.o.Clock.Now()) {
			c.o.Logger.Error("ignoring a separate quorum with the same cluster ID. If a standalone voter lost its disk, restart it with an empty directory and "+
				"without --standalone; if it has the correct metadata, restart the other controllers with empty directories", "voters", self.Voters.replicaKeys(), "otherVoters", other.Voters.replicaKeys())
		}
	case r.knownPeers.Load() != nil && other.ClusterID == self.ClusterID:
		r.warnIfNodeIDInUse(other)
		r.admitPeer(other)
	case c.IsStandalone() && c.handshake.allowWarning(c.o.Clock.Now()):
		c.o.Logger.Warn("another controller cannot join because this node runs in single-controller mode; list all controllers in "+
			"controller.quorum.bootstrap.servers and restart this node", "controller", other.Node.VoterID)
	}
	resp, err := json.Marshal(self)
	if err != nil {
		return nil, fmt.Errorf("encoding the controller handshake: %w", err)
	}
	return resp, nil
}

// isMultiVoter reports whether the quorum has other voters or is configured to accept them.
func (c *Controller) isMultiVoter(inspection *Inspection) bool {
	members := voterSet(inspection.image.Voters)
	return members.isMultiVoter() || len(members) == 1 && members.byNodeID(c.o.NodeID) == nil || c.staticVoters.isMultiVoter() ||
		inspection.image.KRaftVersion > 0 && config.ExpectsDynamicQuorum(c.o.Config)
}

// joinQuorum discovers the other voters and starts raft. It returns when the image has caught up
// with the leader's high watermark.
func (c *Controller) joinQuorum(ctx context.Context, inspection *Inspection) error {
	self := peerHandshake{ClusterID: c.o.ClusterID, Node: newVoter(c.o.NodeID, c.o.DirectoryID, c.o.Endpoints), Voters: inspection.image.Voters}
	if v := c.staticVoters.byNodeID(c.o.NodeID); v != nil {
		// Advertise the address from controller.quorum.voters, which the other controllers dial.
		self.Node.Endpoints = v.Endpoints
	}
	self.Incarnation = rand.Text()
	err := c.checkNotClone(ctx, self)
	if err == nil && inspection.isSoleVoter(c.o) && !c.replica.recovering.isSet() {
		// A sole voter can update its own endpoints. If the config now lists more voters, they will
		// dial this node at its configured address.
		if self.Voters = soleVoterSet(c.o, self.Voters); c.staticVoters.isMultiVoter() {
			self.Voters = voterSet{self.Node}
		}
		self.Voters, err = c.verifySoleVoter(ctx, inspection, self)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("joining the metadata quorum: %w", err), c.replica.log.Close())
	}
	c.handshake.set(self)
	if c.o.Serve != nil {
		c.o.Serve(c)
	}
	if self.Voters == nil {
		inspection.state.version, inspection.state.voters = 1, nil
	}
	if self.Voters, err = c.resolveVoters(ctx, inspection, self); err != nil {
		return errors.Join(fmt.Errorf("bootstrapping the metadata quorum: %w", err), c.replica.log.Close())
	}
	c.handshake.set(self)
	catchUpOffset, err := c.initRaftMember(inspection, self.Voters)
	if err != nil {
		return errors.Join(fmt.Errorf("starting the metadata quorum: %w", err), c.replica.log.Close())
	}
	go c.run()
	catchUpCtx, stopCatchUp := context.WithCancelCause(ctx)
	go c.failIfDuplicate(catchUpCtx, self.Incarnation, stopCatchUp)
	err = c.loader.awaitInitialImage(catchUpCtx, c.o, catchUpOffset)
	if err != nil && ctx.Err() == nil && catchUpCtx.Err() != nil {
		err = context.Cause(catchUpCtx)
	}
	stopCatchUp(nil)
	if err != nil {
		return errors.Join(fmt.Errorf("joining the metadata quorum: %w", err), c.Close())
	}
	// Regain the vote before the node reports ready, or a rolling replacement could move on to the
	// next node too early.
	c.pollUntil(ctx, 2*c.o.commitTimeout(), func() bool { return !c.replica.rejoining.isSet() })
	if members := *c.replica.members.Load(); members.byRaftID(c.replica.peers.self) == nil {
		c.o.Logger.Warn("this controller is a non-voting observer; run `kafka-metadata-quorum add-controller` to make it a voter",
			"controller", c.o.NodeID, "directory.id", c.o.DirectoryID.String(), "voters", members.nodeIDs())
	}
	return nil
}

// bootstrapQuorum exchanges handshakes with the static voters until the voter set is known. It
// returns nil if a quorum already exists in which this node is not a voter.
func (c *Controller) bootstrapQuorum(ctx context.Context, self peerHandshake) (voterSet, error) {
	clients := map[int32]*protocol.Client{}
	for i := range c.staticVoters {
		m := &c.staticVoters[i]
		if m.VoterID != c.o.NodeID {
			clients[m.VoterID] = &protocol.Client{ID: fmt.Sprintf("controller-%d", c.o.NodeID), Address: voterAddress(m), Dial: c.o.dialController()}
			defer clients[m.VoterID].Close()
		}
	}
	f, lastLog := newQuorumBootstrap(self, c.staticVoters.nodeIDs()), time.Now()
	for {
		for _, client := range clients {
			other, err := c.handshakeWithTimeout(ctx, client, self)
			if err == nil {
				err = c.handleBootstrapHandshake(f, other)
			} else if ctx.Err() == nil {
				err = nil
			}
			if err != nil {
				return nil, err
			}
		}
		if members := f.resolveVoters(); members != nil || f.isLearner {
			return members, c.replica.rejoining.store(f.isLearner && c.staticVoters.byNodeID(c.o.NodeID) != nil)
		}
		if time.Since(lastLog) > 5*time.Second {
			lastLog = time.Now()
			c.o.Logger.Info("waiting for all configured controllers to bootstrap a new quorum", "missing", f.missingPeers())
		}
		select {
		case <-time.After(bootstrapRetryInterval):
		case <-ctx.Done():
			return nil, fmt.Errorf("no response from controllers %v: %w", f.missingPeers(), ctx.Err())
		}
	}
}

// handleBootstrapHandshake passes a peer's handshake to f and handles a peer that already has a log.
func (c *Controller) handleBootstrapHandshake(f *quorumBootstrap, other peerHandshake) error {
	err := f.handleHandshake(other)
	switch {
	case err != nil && other.EndOffset > 0:
		return &ClusterIDMismatchError{ClusterID: other.ClusterID, cause: err}
	case err != nil:
		return err
	}
	return c.recoverIfVoter(other)
}

func (c *Controller) handshakeWithTimeout(ctx context.Context, client *protocol.Client, self peerHandshake) (peerHandshake, error) {
	ctx, cancel := context.WithTimeout(ctx, c.o.requestTimeout())
	defer cancel()
	return exchangeHandshake(ctx, client, self)
}

// initRaftMember sets up raft and the peer transport. The returned channel receives the offset that
// the initial image must reach.
func (c *Controller) initRaftMember(inspection *Inspection, members voterSet) (catchUpOffset <-chan int64, err error) {
	r := c.replica
	offsets := make(chan int64, 1)
	c.forwarder = newForwarder(c)
	r.raftMember = &raftMember{
		forwarder: c.forwarder,
		events:    make(chan func() error, 1024), activations: make(chan activeEpoch, 1), catchUpOffset: offsets,
		peers: newPeerTransport(c.o, c.loader.applied.endOffset), localHandshake: c.localHandshake,
		electionTimer: electionTimer{epoch: inspection.state.leaderEpoch},
		discovery:     discoveryState{idleTicks: map[uint64]int{}, leaderlessTicks: discoveryDelayTicks - 1},
	}
	r.peers.incarnation = c.handshake.get().Incarnation
	if members == nil {
		members = voterSet{}
	}
	r.store.history = inspection.history
	if r.quorum, err = newQuorum(c.o, r.dir, r.store, inspection.state, members, r); err != nil {
		r.peers.close()
		return nil, err
	}
	c.loader.onPublish = func() { r.peers.reportAppliedOffset(r.leader.Load().raftID) }
	r.members.Store(&members)
	r.syncPeers()
	// Campaign as if a leader had just exited, so that the first election need not wait for a
	// timeout.
	r.exitedLeader, r.exitEpoch = sentinelRaftID, r.quorum.epoch()
	r.enqueue(func() error {
		r.campaignStaggered()
		if err := r.processReady(); err != nil {
			return err
		}
		// A sole voter has just elected itself, so it can serve the startup ReadIndex without
		// waiting for a tick.
		r.requestStartupReadIndex()
		return r.processReady()
	})
	return offsets, nil
}
