package controller

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/controller/fsm"
	"minikafka/internal/server/metadata"
	"minikafka/protocol"
)

// SimDriver runs a Controller without goroutines. The caller triggers every step, so devtools/sim
// can run a whole cluster deterministically from one seed.
type SimDriver struct {
	*Controller
	startup     *quorumStartup // non-nil until a multi-voter controller has started raft
	pending     []pendingRequest
	activeEpoch *activeEpoch // non-nil while this node leads a multi-voter quorum
}

// pendingRequest is a request that has been processed and awaits its commit.
type pendingRequest struct {
	event   *writeEvent
	resp    *kmsg.Response
	respond func(kmsg.Response)
}

// OpenSimDriver opens a single controller for simulation. The state machine's randomness comes from
// rng.
func OpenSimDriver(opts Options, rng *rand.Rand) (*SimDriver, error) {
	c, inspection, err := prepareController(context.Background(), opts)
	if err != nil {
		return nil, err
	}
	if err := c.becomeSoleLeader(inspection); err != nil {
		return nil, err
	}
	s := &SimDriver{Controller: c}
	s.seedStateMachine(rng)
	c.processActivationEvent(c.active)
	return s, s.Flush()
}

// JoinSimDriver opens a controller of a multi-voter quorum for simulation. Call Start next.
// syncRequest performs FetchSnapshot requests and the Envelope requests that carry handshakes.
func JoinSimDriver(
	opts Options, rng *rand.Rand, syncRequest func(address string, req kmsg.Request) (kmsg.Response, error),
) (*SimDriver, error) {
	opts.syncRequest = syncRequest
	c, inspection, err := prepareController(context.Background(), opts)
	if err != nil {
		return nil, err
	}
	// Startup would recover from a stale quorum-state file. No simulated fault separates that file
	// from its log, so here it shows that the controller wrote them in the wrong order.
	if err := inspection.checkQuorumState(c.opts); err != nil {
		return nil, err
	}
	c.multiVoter = true
	c.loader.synchronous = true
	s := &SimDriver{Controller: c, startup: c.newQuorumStartup(inspection, "")}
	s.seedStateMachine(rng)
	return s, nil
}

// Start runs the startup sequence of [Open] until raft has started. It returns false if the
// controller must wait for a peer; call it again later. Until it returns true, the driver supports
// only HandlePeerMessage, and only after it has called Options.Serve.
func (s *SimDriver) Start() (started bool, err error) {
	if done, err := s.startup.advance(context.Background()); !done {
		return false, err
	}
	if _, err := s.initRaftMember(s.startup.inspection, s.startup.action.voters); err != nil {
		return false, err
	}
	s.startup = nil
	return true, s.Advance()
}

func (s *SimDriver) seedStateMachine(rng *rand.Rand) {
	newID := func() (id metadata.UUID) {
		for i := range id {
			id[i] = byte(1 + rng.IntN(255))
		}
		return id
	}
	s.stateMachine = fsm.New(s.opts.NodeID, metadata.VoterSet(soleVoterSet(s.opts, nil)), newID, rng)
}

// MembershipRequest returns the RemoveRaftVoter or AddRaftVoter request with which a controller
// regains its vote after a disk replacement, or nil. Pass it to the leader's ChangeVoters.
func (s *SimDriver) MembershipRequest() (kmsg.Request, error) {
	if err := s.finishRejoin(); err != nil {
		return nil, err
	}
	return s.nextMembershipRequest(), nil
}

// ChangeVoters processes a request from MembershipRequest and discards the response. It drops the
// request unless this controller is active and idle, because a voter change blocks until all
// earlier batches are committed. It omits the reachability checks of [Controller.HandleLocally].
func (s *SimDriver) ChangeVoters(req kmsg.Request) error {
	if s.active == nil || s.active.pending.events > 0 || len(s.active.proposalPermit) == 0 {
		return nil
	}
	s.Submit(req, func(kmsg.Response) {})
	if len(s.replica.proposals) > 0 {
		if err := s.replica.propose(<-s.replica.proposals); err != nil {
			return err
		}
	}
	return s.Advance()
}

// Tick advances the raft clock of a multi-voter controller. Call it once per SimTickInterval.
func (s *SimDriver) Tick() error { return errors.Join(s.replica.tick(), s.Advance()) }

// SimTickInterval is the duration of one raft tick.
const SimTickInterval = tickInterval

// PeerMessage is an encoded batch of raft messages for another controller.
type PeerMessage struct {
	To      string // recipient's host:port
	Content []byte
}

// DrainMessages returns the outgoing messages queued since the last call, sorted by recipient.
func (s *SimDriver) DrainMessages() (all []PeerMessage) {
	if s.replica.raftMember == nil {
		return nil
	}
	// A replaced voter and its successor share an address, so order them by raft ID.
	for _, id := range slices.Sorted(maps.Keys(s.replica.peers.byID)) {
		to := s.replica.peers.byID[id]
		select {
		case <-to.wakeup:
		default:
			continue
		}
		if content, err := s.replica.peers.encodeQueuedMessages(to); err == nil {
			all = append(all, PeerMessage{To: to.client.Address, Content: content})
		}
	}
	slices.SortStableFunc(all, func(a, b PeerMessage) int { return cmp.Compare(a.To, b.To) })
	return all
}

// Deliver processes the content of a PeerMessage. Messages from unknown senders are dropped.
func (s *SimDriver) Deliver(content []byte) error {
	if err := s.handleRaftMessages(context.Background(), content); err != nil {
		return nil //nolint:nilerr // an invalid peer message is not fatal
	}
	return s.Advance()
}

// NotifyVoterExit reports that another controller's process has exited.
func (s *SimDriver) NotifyVoterExit(node int32) error {
	if v := s.replica.members.Load().byNodeID(node); v != nil {
		return errors.Join(s.replica.onVoterExit(raftID(v.VoterID, v.VoterDirectoryID)), s.Advance())
	}
	return nil
}

// TransferLeadership starts a leadership transfer to another voter.
func (s *SimDriver) TransferLeadership() error {
	return errors.Join(s.replica.transferLeadership(), s.Advance())
}

// Advance runs all pending work of a multi-voter controller in place of its goroutines.
func (s *SimDriver) Advance() error {
	r := s.replica
	if r.raftMember == nil {
		return nil
	}
	for {
		if err := s.applyCommitted(); err != nil {
			return err
		}
		s.updateLeadership()
		r.snapshots.maybeSnapshotBySize()
		var err error
		select {
		case event := <-r.events:
			err = event()
		case done := <-r.snapshots.written:
			err = r.snapshots.onWritten(done)
		default:
			s.completeRequests()
			return nil
		}
		if err != nil {
			return err
		}
	}
}

func (s *SimDriver) applyCommitted() error {
	end, _ := s.loader.committed.get()
	return s.loader.apply(end)
}

// updateLeadership activates or deactivates the controller, as Controller.runActive does.
func (s *SimDriver) updateLeadership() {
	select {
	case t := <-s.replica.activations:
		s.activeEpoch = &t
		s.active = nil
	default:
	}
	if s.activeEpoch == nil {
		return
	}
	select {
	case <-s.activeEpoch.deposed:
		s.activeEpoch = nil
		s.active = nil
		return
	default:
	}
	if s.active == nil && s.loader.applied.endOffset() >= s.activeEpoch.startOffset {
		s.active = s.activate(*s.activeEpoch)
	}
}

// QuorumStatus is one controller's view of the quorum.
type QuorumStatus struct {
	Leader, Epoch int32 // quorum leader (-1 if unknown) and leader epoch
	Active        bool  // this node is the active controller
	HighWatermark int64 // high watermark of the local metadata log
}

// QuorumStatus returns the current status. When it changes, waiting metadata fetches should be
// retried.
func (s *SimDriver) QuorumStatus() QuorumStatus {
	l := s.replica.leader.Load()
	end, _ := s.loader.committed.get()
	return QuorumStatus{Leader: l.id, Epoch: l.epoch, Active: s.active != nil, HighWatermark: end}
}

// Batches calls visit for each retained batch in [from, to) and returns the log start offset.
func (s *SimDriver) Batches(from, to int64, visit func(protocol.Batch) error) (start int64, err error) {
	return visitBatches(s.replica.log, from, to, visit)
}

func visitBatches(log metadataLog, from, to int64, visit func(protocol.Batch) error) (start int64, err error) {
	start = log.LogStartOffset()
	return start, log.Batches(max(from, start), to, visit)
}

// Submit processes a request. respond is usually called by a later Flush, and never if the event
// fails. It is called with nil if this controller is not active.
func (s *SimDriver) Submit(req kmsg.Request, respond func(kmsg.Response)) {
	if s.active == nil {
		respond(nil)
		return
	}
	request := pendingRequest{resp: new(kmsg.Response), respond: respond}
	request.event = s.newWriteEvent(fsm.RuleFor(kmsg.Key(req.Key())), req, ForwardedPrincipal{}, request.resp)
	s.pending = append(s.pending, request)
	s.processEvent(request.event)
}

func (s *SimDriver) processEvent(event *writeEvent) {
	if s.active != nil {
		s.active.processEvent(event)
		s.completeRequests()
	}
}

// completeRequests responds to the pending requests whose records have been applied.
func (s *SimDriver) completeRequests() {
	pending := s.pending
	s.pending = nil
	for _, request := range pending {
		select {
		case err := <-request.event.done:
			if err == nil {
				request.respond(*request.resp)
			}
		default:
			s.pending = append(s.pending, request)
		}
	}
}

// canceledContext returns a canceled context, which makes blocking calls return immediately.
func canceledContext() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

// Fetch is a non-blocking version of [Controller.Fetch].
func (s *SimDriver) Fetch(req *kmsg.FetchRequest, listener string) *kmsg.FetchResponse {
	return s.fetchServer.fetch(canceledContext(), req, listener)
}

// DescribeQuorum returns the active controller's response to a DescribeQuorum request.
func (s *SimDriver) DescribeQuorum(req *kmsg.DescribeQuorumRequest) *kmsg.DescribeQuorumResponse {
	return s.fetchServer.describeQuorum(req)
}

// CanFlush reports whether there is a pending batch that may be proposed now.
func (s *SimDriver) CanFlush() bool {
	return s.active != nil && s.active.pending.events > 0 && len(s.active.proposalPermit) > 0
}

// Flush proposes and persists the pending batch. A single controller also publishes it. An error is
// fatal.
func (s *SimDriver) Flush() error {
	if s.CanFlush() {
		<-s.active.proposalPermit
		s.active.proposePending()
		if err := s.replica.propose(<-s.replica.proposals); err != nil {
			return err
		}
	}
	if s.replica.raftMember != nil {
		return s.Advance()
	}
	if err := s.applyCommitted(); err != nil {
		return err
	}
	s.completeRequests()
	return nil
}

// FenceExpiredBrokers fences the brokers whose sessions have expired. It returns the next session
// deadline, or the zero time if there is none.
func (s *SimDriver) FenceExpiredBrokers() (next time.Time) {
	if s.active == nil {
		return next
	}
	next = s.active.heartbeats.NextExpiry(s.active.proposed.Image())
	if next.IsZero() || next.After(s.opts.Clock.Now()) {
		return next
	}
	s.active.fenceExpiredBrokers()
	return s.active.heartbeats.NextExpiry(s.active.proposed.Image())
}

// BalanceLeaders moves partition leadership back to the preferred replicas.
func (s *SimDriver) BalanceLeaders() {
	s.processEvent(newInternalEvent(fsm.BalanceLeaders))
}

// NotifyBrokerDisconnect reports that a broker's connection closed and whether its process exited.
func (s *SimDriver) NotifyBrokerDisconnect(id int32, epoch int64, exited bool) {
	s.processEvent(newInternalEvent(func(v fsm.View) []metadata.Record {
		return s.stateMachine.HandleBrokerDisconnect(v, id, epoch, exited)
	}))
}
