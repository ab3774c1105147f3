package controller

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/controller/fsm"
	"minikafka/internal/server/metadata"
	"minikafka/protocol"
)

// OtherControllers returns the bootstrap servers, excluding the local endpoints, at which a new
// controller looks for an existing quorum. The result is empty if the node starts its own quorum or
// uses controller.quorum.voters.
func OtherControllers(v *config.Values, local []metadata.Endpoint) []string {
	if !config.ExpectsDynamicQuorum(v) {
		return nil
	}
	self := newVoter(0, metadata.UUID{}, local)
	return slices.DeleteFunc(slices.Clone(config.QuorumServers(v)), func(server string) bool {
		return slices.ContainsFunc(self.Endpoints, func(e metadata.KRaftVoterEndpoint) bool {
			voter := self
			voter.Endpoints = []metadata.KRaftVoterEndpoint{e}
			return voterAddress(&voter) == server
		})
	})
}

// joinsExistingQuorum reports whether this node has an empty log and is configured to join an
// existing dynamic quorum.
func (o Options) joinsExistingQuorum(inspection *Inspection) bool {
	return inspection.needsBootstrap() && len(OtherControllers(o.Config, o.Endpoints)) > 0
}

// awaitNewVoterCatchUp waits until the controller to be added has applied the committed log,
// because the next commit may need its acknowledgment. It returns an error response on timeout and
// nil otherwise.
func (c *Controller) awaitNewVoterCatchUp(
	ctx context.Context, image *metadata.Image, req *kmsg.AddRaftVoterRequest,
) kmsg.Response {
	if c.stateMachine.ValidateAddVoter(image, req) != nil {
		return nil // The state machine reports the validation error.
	}
	id := raftID(req.VoterID, req.VoterDirectoryID)
	end := c.loader.applied.endOffset()
	caughtUp := func() bool {
		// The tracker below also has brokers. Only a known peer receives the log through raft.
		peers := c.replica.knownPeers.Load()
		if peers == nil || peers.byRaftID(id) == nil {
			return false
		}
		since := c.opts.Clock.Now().Add(-c.opts.fetchTimeout())
		return c.fetchServer.replicas.isCaughtUp(req.VoterID, req.VoterDirectoryID, end, since)
	}

	if !caughtUp() {
		c.pollUntil(ctx, c.opts.requestTimeout(), caughtUp)
	}
	if caughtUp() {
		return nil
	}

	reason := "it is not replicating from this controller or has not caught up"
	if c.IsStandalone() {
		reason = "the active controller runs in single-controller mode. List all controllers in its controller.quorum.bootstrap.servers and restart it"
	}

	resp := req.ResponseKind().(*kmsg.AddRaftVoterResponse)
	apiErr := protocol.NewAPIError(
		kerr.RequestTimedOut,
		"New voter %s is not ready to receive requests: %s",
		metadata.ReplicaKey(req.VoterID, req.VoterDirectoryID),
		reason,
	)
	resp.ErrorCode = apiErr.Code.Code
	resp.ErrorMessage = apiErr.Message()
	return resp
}

// changeVoters handles AddRaftVoter and RemoveRaftVoter. precheck returns an error response if a
// required controller is unavailable. It may block, so it runs on the caller's goroutine. If the
// voter set has changed by the time the event is processed, the event leaves resp nil, and precheck
// runs again after that change is committed.
func (c *Controller) changeVoters(
	ctx context.Context, req kmsg.Request, precheck func(*metadata.Image) kmsg.Response,
) (kmsg.Response, error) {
	var resp kmsg.Response
	for resp == nil {
		if c.replica.leader.Load().id != c.opts.NodeID {
			return nil, errNotLeader
		}

		checked := c.Image()
		if rejected := precheck(checked); rejected != nil {
			return rejected, nil
		}

		event := c.newWriteEvent(fsm.RuleFor(kmsg.Key(req.Key())), req, ForwardedPrincipal{}, &resp)
		generate := event.generate
		event.generate = func(v fsm.View) ([]metadata.Record, error) {
			isUnchanged := v.Image.KRaftVersion == checked.KRaftVersion &&
				slices.Equal(voterSet(v.Image.Voters).raftIDs(), voterSet(checked.Voters).raftIDs())
			if !isUnchanged {
				return nil, nil
			}
			return generate(v)
		}
		if err := c.submit(ctx, event, clientTimeout(req)); err != nil {
			return nil, err
		}
	}

	// The leader does not remove itself. It resigns, so that its successor handles the retry.
	if removal, ok := resp.(*kmsg.RemoveRaftVoterResponse); ok && removal.ErrorCode == kerr.NotController.Code {
		c.replica.enqueue(c.replica.transferLeadership)
		return nil, errNotLeader
	}
	return resp, nil
}

// awaitRemainingMajority waits for a majority of the voters that remain after a removal to be
// reachable, and returns an error response on timeout. A voter set takes effect when appended, so
// without that majority the quorum could not even undo the removal.
func (c *Controller) awaitRemainingMajority(
	ctx context.Context, image *metadata.Image, req *kmsg.RemoveRaftVoterRequest,
) kmsg.Response {
	if c.stateMachine.ValidateRemoveVoter(image, req) != nil {
		return nil // The state machine reports the validation error.
	}
	remaining := voterSet(image.Voters).without(req.VoterID)
	requestTime := c.opts.Clock.Now()
	// The transport records acknowledgments by the system clock, not by opts.Clock.
	start := time.Now()
	// Require traffic in both directions. An inbound message alone may come from a voter that has
	// since exited or whose firewall blocks incoming connections.
	isReachable := func(v metadata.KRaftVoter) bool {
		if v.VoterID == c.opts.NodeID {
			return true
		}
		hasSent := c.fetchServer.replicas.isCaughtUp(v.VoterID, v.VoterDirectoryID, 0 /* end */, requestTime)
		return hasSent && c.replica.peers.ackedSince(raftID(v.VoterID, v.VoterDirectoryID), start)
	}
	var unreachable voterSet
	hasMajority := func() bool {
		unreachable = slices.DeleteFunc(slices.Clone(remaining), isReachable)
		return len(unreachable) <= (len(remaining)-1)/2
	}
	c.pollUntil(ctx, c.opts.requestTimeout(), hasMajority)
	if hasMajority() {
		return nil
	}

	resp := req.ResponseKind().(*kmsg.RemoveRaftVoterResponse)
	apiErr := protocol.NewAPIError(kerr.InvalidRequest,
		"Cannot remove controller %d: no majority of the remaining voters %v is reachable. Start or remove %v first",
		req.VoterID, remaining.nodeIDs(), unreachable.nodeIDs())
	resp.ErrorCode = apiErr.Code.Code
	resp.ErrorMessage = apiErr.Message()
	return resp
}

// isCaughtUp reports whether a node has reached offset end and has made contact after since.
func (t *replicaTracker) isCaughtUp(id int32, directory metadata.UUID, end int64, since time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	progress := t.lookup(id, directory)
	return progress.directory == directory && progress.endOffset >= end && progress.lastFetch.After(since)
}

// validateUpdateVoter returns an error response if the request has the wrong cluster ID or leader
// epoch or this node is not the leader, and nil otherwise. As in Kafka, the cluster ID error takes
// precedence.
func (c *Controller) validateUpdateVoter(req *kmsg.UpdateRaftVoterRequest) *kmsg.UpdateRaftVoterResponse {
	leader := *c.replica.leader.Load()
	code := c.fetchServer.validateLeaderEpoch(leader, req.CurrentLeaderEpoch)
	if req.ClusterID != nil && *req.ClusterID != c.opts.ClusterID {
		code = kerr.InconsistentClusterID
	}
	if code == nil {
		return nil
	}

	resp := req.ResponseKind().(*kmsg.UpdateRaftVoterResponse)
	resp.ErrorCode = code.Code
	resp.CurrentLeader.LeaderID = leader.id
	resp.CurrentLeader.LeaderEpoch = leader.epoch
	if v := c.fetchServer.voters().byNodeID(leader.id); v != nil && len(v.Endpoints) > 0 {
		resp.CurrentLeader.Host = v.Endpoints[0].Host
		resp.CurrentLeader.Port = int32(v.Endpoints[0].Port)
	}
	return resp
}

// membershipCheckInterval is how often a controller compares its entry in the voter set with its
// own identity and endpoints.
const membershipCheckInterval = 500 * time.Millisecond

// supersededCheckRounds is the number of membership checks between a sole voter's searches for
// another quorum.
const supersededCheckRounds = 10

// maintainMembership keeps this controller's endpoints in the voter set up to date, regains its
// vote after a disk replacement, and implements controller.quorum.auto.join.enable. It also stops a
// sole voter that another quorum has superseded. It returns when the controller closes or fails.
func (c *Controller) maintainMembership() {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		select {
		case <-c.quit:
		case <-c.failed:
		}
		cancel()
	}()

	for round := 1; ; round++ {
		interval := membershipCheckInterval
		if c.replica.voter.isRejoining() {
			interval = tickInterval // Startup waits until this node is a voter again.
		}
		timer := c.opts.Clock.NewTimer(interval)
		select {
		case <-timer.C():
		case <-ctx.Done():
			timer.Stop()
			return
		}

		if round%supersededCheckRounds == 0 && c.mayBeSuperseded() {
			peers := c.opts.probePeers(ctx, nil)
			c.fail(checkNotSuperseded(c.replica.dir, c.localHandshake(), peers))
		}
		c.fail(c.finishRejoin()) // fail ignores a nil error.
		c.updateMembership(ctx)
	}
}

// updateMembership sends the request that this controller needs, if any.
func (c *Controller) updateMembership(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, c.opts.commitTimeout())
	defer cancel()
	req := c.nextMembershipRequest()
	if req == nil {
		return
	}

	resp, err := c.sendToLeader(ctx, req)
	if err != nil {
		c.opts.Logger.Debug("failed to update this controller's quorum membership", "error", err)
	}

	// Follow a removal immediately. If the node stopped now and returned with its former disk, the
	// removal would look like an operator's.
	if removal, ok := resp.(*kmsg.RemoveRaftVoterResponse); ok && removal.ErrorCode == 0 {
		isRemoved := func() bool { return c.replica.members.Load().byNodeID(c.opts.NodeID) == nil }
		c.pollUntil(ctx, tickInterval, isRemoved)
		if isRemoved() {
			c.updateMembership(ctx)
		}
	}
}

// finishRejoin ends the state voterRejoining once this node is in the committed voter set, so that
// it does not undo a later removal by an operator.
func (c *Controller) finishRejoin() error {
	r := c.replica
	if !r.caughtUp.Load() || !r.voter.isRejoining() {
		return nil
	}
	isInLatestSet := r.members.Load().byRaftID(r.peers.self) != nil
	isCommitted := isInLatestSet && voterSet(c.Image().Voters).byRaftID(r.peers.self) != nil
	if !isCommitted {
		return nil
	}
	c.opts.Logger.Info("this controller has joined the quorum as a voter", "directory.id", c.opts.DirectoryID.String())
	return r.voter.store(voterNormal)
}

// nextMembershipRequest returns the request that this controller needs next, or nil:
//
//   - A voter whose endpoints have changed sends UpdateRaftVoter.
//   - A non-voter sends nothing until it has caught up, and then only if it is rejoining or
//     controller.quorum.auto.join.enable is set.
//   - If the voter set has this node ID with another directory ID, the node first sends
//     RemoveRaftVoter for that former disk, unless a controller still runs on it.
//   - Otherwise it sends AddRaftVoter.
func (c *Controller) nextMembershipRequest() kmsg.Request {
	members := *c.replica.members.Load()
	self := c.handshake.get().Node
	if entry := members.byRaftID(raftID(self.VoterID, self.VoterDirectoryID)); entry != nil {
		if len(self.Endpoints) == 0 || slices.Equal(entry.Endpoints, self.Endpoints) {
			return nil
		}
		return c.newUpdateVoterRequest(self)
	}

	autoJoin := config.Get(c.opts.Config, config.QuorumAutoJoin)
	mayJoin := autoJoin || c.replica.voter.isRejoining()
	if !mayJoin || !c.replica.caughtUp.Load() {
		return nil
	}
	former := members.byNodeID(self.VoterID)
	if former == nil {
		return c.newAddVoterRequest(self)
	}

	// Without auto-join, only a node at the former voter's address may remove it. The leader has
	// reached this node there, so the former disk is gone (docs/design/quorum.md).
	if !autoJoin && !c.replica.hasVoterAddress(members) {
		return nil
	}
	formerAtAddress := members.withStaticAddresses(c.opts.Config).byNodeID(self.VoterID)
	if _, live := probeVoter(c.replica.peers.ctx, c.opts, formerAtAddress); live {
		if c.handshake.allowWarning(c.opts.Clock.Now()) {
			c.opts.Logger.Warn("not joining the quorum: a running voter has the same node.id",
				"controller", self.VoterID)
		}
		return nil
	}
	req := kmsg.NewPtrRemoveRaftVoterRequest()
	req.ClusterID = &c.opts.ClusterID
	req.VoterID = self.VoterID
	req.VoterDirectoryID = former.VoterDirectoryID
	return req
}

func (c *Controller) newUpdateVoterRequest(self metadata.KRaftVoter) *kmsg.UpdateRaftVoterRequest {
	req := kmsg.NewPtrUpdateRaftVoterRequest()
	req.ClusterID = &c.opts.ClusterID
	req.CurrentLeaderEpoch = c.replica.leader.Load().epoch
	req.VoterID = self.VoterID
	req.VoterDirectoryID = self.VoterDirectoryID
	for _, e := range self.Endpoints {
		req.Listeners = append(req.Listeners, kmsg.UpdateRaftVoterRequestListener{
			Name: e.Name,
			Host: e.Host,
			Port: e.Port,
		})
	}
	req.KRaftVersionFeature.MaxSupportedVersion = self.KRaftVersionFeature.MaxSupportedVersion
	return req
}

func (c *Controller) newAddVoterRequest(self metadata.KRaftVoter) *kmsg.AddRaftVoterRequest {
	req := kmsg.NewPtrAddRaftVoterRequest()
	req.ClusterID = &c.opts.ClusterID
	req.VoterID = self.VoterID
	req.VoterDirectoryID = self.VoterDirectoryID
	req.TimeoutMillis = int32(c.opts.commitTimeout().Milliseconds())
	for _, e := range self.Endpoints {
		req.Listeners = append(req.Listeners, kmsg.AddRaftVoterRequestListener{
			Name: e.Name,
			Host: e.Host,
			Port: e.Port,
		})
	}
	return req
}

// sendToLeader sends one of this controller's own requests to the active controller, without an
// Envelope.
func (c *Controller) sendToLeader(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	address, _ := c.forwarder.leader.get()
	switch address {
	case "":
		return nil, errNotLeader
	case localLeaderAddress:
		return c.HandleLocally(ctx, req)
	}
	client := protocol.Client{
		ID:                strconv.Itoa(int(c.opts.NodeID)),
		Address:           address,
		Dial:              c.opts.dialController(),
		NegotiateVersions: true,
	}
	defer client.Close()
	return client.Do(ctx, req)
}
