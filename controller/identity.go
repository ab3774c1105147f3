package controller

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/controller/fsm"
	"minikafka/internal/lib/clock"
	"minikafka/internal/server/metadata"
	"minikafka/protocol"
)

// A copy of a disk has the cluster ID, node ID and directory ID of the original, and its metadata
// holds the original cluster's addresses. This file keeps such clones out of that cluster
// while it runs; quorumBootstrap.checkNotClone is the check at startup.

// probeNodeID is the sender's node ID in a handshake that only queries the receiver's identity.
const probeNodeID = -1

// EpochRecordsLost is the PreviousBrokerEpoch of a broker whose disk was rolled back.
const EpochRecordsLost = fsm.EpochRecordsLost

// identityState records which peer and broker processes this controller has verified.
type identityState struct {
	// verifiedPeers maps a peer's raft ID to the incarnation ID of the process that responded at
	// the peer's address.
	verifiedPeers sync.Map
	// duplicatePeers maps a peer's raft ID to the incarnation ID of the last other process that
	// claimed the peer's identity.
	duplicatePeers sync.Map
	// checkedNewcomers maps a voter's raft ID to the incarnation ID of the last process with its
	// node ID and another directory ID that was checked for being a duplicate.
	checkedNewcomers sync.Map
	// confirmedBrokers maps a broker ID to the broker epoch in its last heartbeat to this process.
	confirmedBrokers sync.Map
}

// withStaticAddresses returns a copy of v in which each node listed in controller.quorum.voters has
// its configured address.
func (v voterSet) withStaticAddresses(values *config.Values) voterSet {
	configured, _ := config.QuorumVoters(values) // The config was validated at startup.
	v = slices.Clone(v)
	for i := range v {
		j := slices.IndexFunc(configured, func(c config.Voter) bool { return c.ID == v[i].VoterID })
		if j < 0 {
			continue
		}
		v[i].Endpoints = slices.Clone(v[i].Endpoints)
		for k := range v[i].Endpoints {
			v[i].Endpoints[k].Host = configured[j].Host
			v[i].Endpoints[k].Port = configured[j].Port
		}
	}
	return v
}

// staticAddress returns the node's host:port from controller.quorum.voters, or "" if it is not
// listed.
func (o Options) staticAddress(nodeID int32) string {
	configured, _ := config.QuorumVoters(o.Config) // The config was validated at startup.
	for _, v := range configured {
		if v.ID == nodeID {
			return hostPort(metadata.Endpoint{Host: v.Host, Port: v.Port})
		}
	}
	return ""
}

// probeVoter reports whether a process with v's identity responds at v's address, and returns its
// incarnation.
func probeVoter(ctx context.Context, opts Options, v *metadata.KRaftVoter) (incarnation string, live bool) {
	client := protocol.Client{
		ID:      fmt.Sprintf("controller-%d", opts.NodeID),
		Address: voterAddress(v),
		Dial:    opts.dialController(),
		Timeout: opts.requestTimeout(),
	}
	defer client.Close()
	resp, err := opts.exchangeHandshake(ctx, &client, probeHandshake())
	return resp.Incarnation, err == nil && resp.isFrom(opts.ClusterID, v)
}

// duplicateCheckInterval is the interval at which a static voter that has not finished starting
// checks for another process at its address.
const duplicateCheckInterval = 2 * time.Second

// failIfDuplicate calls fail if another process with this static voter's node ID responds at an
// address that this node or a peer has configured for that ID. A leader replicates only to its
// configured address, so startup could never finish. It returns when ctx is done.
func (c *Controller) failIfDuplicate(ctx context.Context, incarnation string, fail func(error)) {
	isDuplicate := func(other peerHandshake) bool {
		isSameNode := other.ClusterID == c.opts.ClusterID && other.Node.VoterID == c.opts.NodeID
		return isSameNode && other.Incarnation != incarnation
	}
	if c.opts.staticAddress(c.opts.NodeID) == "" {
		return
	}
	for clock.Sleep(ctx, clock.Real(), duplicateCheckInterval) {
		for _, address := range c.ownStaticAddresses(ctx) {
			if slices.ContainsFunc(probeControllers(ctx, c.opts, []string{address}, nil), isDuplicate) {
				fail(fmt.Errorf("another controller with node.id %d is already running at %s: stop it first, "+
					"or give this node an unused node.id and an empty directory", c.opts.NodeID, address))
				return
			}
		}
	}
}

// ownStaticAddresses returns the addresses of this node's ID in its own controller.quorum.voters
// and in those of its running peers. It omits the address in the log, which in a cloned quorum
// belongs to the original.
func (c *Controller) ownStaticAddresses(ctx context.Context) []string {
	addresses := []string{c.opts.staticAddress(c.opts.NodeID)}
	for _, peer := range c.opts.probePeers(ctx, nil) {
		if address := peer.StaticAddresses[c.opts.NodeID]; address != "" && !slices.Contains(addresses, address) {
			addresses = append(addresses, address)
		}
	}
	return addresses
}

// warnIfNodeIDInUse logs one warning if the sender of a handshake has the node ID of a running
// voter but another directory. If that voter does not respond, the sender is its replacement.
func (r *replica) warnIfNodeIDInUse(other peerHandshake) {
	voter := r.members.Load().withStaticAddresses(r.opts.Config).byNodeID(other.Node.VoterID)
	if voter == nil || voter.VoterDirectoryID == other.Node.VoterDirectoryID {
		return
	}
	checked, _ := r.identities.checkedNewcomers.Swap(raftID(voter.VoterID, voter.VoterDirectoryID), other.Incarnation)
	if checked == other.Incarnation {
		return
	}
	r.opts.runAsync(func() {
		if _, live := probeVoter(r.peers.ctx, r.opts, voter); live {
			r.opts.Logger.Warn(
				"a second controller uses the node.id of a running voter and cannot vote; correct its node.id",
				"controller", voter.VoterID, "voterAddress", voterAddress(voter),
				"directory.id", other.Node.VoterDirectoryID.String())
		}
	})
}

// admitPeer registers the sender of a handshake, unless it claims a new address for a controller
// that is still running at its known address. It may block on a probe.
func (r *replica) admitPeer(other peerHandshake) {
	id := raftID(other.Node.VoterID, other.Node.VoterDirectoryID)
	known := r.knownPeers.Load().byRaftID(id)
	hasNewAddress := known != nil && voterAddress(known) != voterAddress(&other.Node)
	if hasNewAddress && r.opts.staticAddress(known.VoterID) == "" {
		duplicate, _ := r.identities.duplicatePeers.Load(id)
		if duplicate == other.Incarnation {
			return
		}
		if incarnation, live := probeVoter(r.peers.ctx, r.opts, known); live && incarnation != other.Incarnation {
			r.recordDuplicatePeer(known, other.Incarnation)
			return
		}
	}
	r.enqueue(func() error { return r.registerPeer(other.Node) })
}

// verifySender reports whether a raft message with the given incarnation comes from the process
// that listens at the sender's address. The first message of each incarnation blocks on a probe.
func (r *replica) verifySender(sender *metadata.KRaftVoter, incarnation string) bool {
	id := raftID(sender.VoterID, sender.VoterDirectoryID)
	if verified, _ := r.identities.verifiedPeers.Load(id); verified == incarnation || incarnation == "" {
		return true // The simulator sends no incarnation.
	}
	listening, live := probeVoter(r.peers.ctx, r.opts, sender)
	if !live {
		return false
	}
	r.identities.verifiedPeers.Store(id, listening)
	if listening != incarnation {
		r.recordDuplicatePeer(sender, incarnation)
	}
	return listening == incarnation
}

// recordDuplicatePeer records that a second process uses the node ID and directory ID of a running
// controller, and logs one warning for that process.
func (r *replica) recordDuplicatePeer(original *metadata.KRaftVoter, incarnation string) {
	id := raftID(original.VoterID, original.VoterDirectoryID)
	if previous, _ := r.identities.duplicatePeers.Swap(id, incarnation); previous != incarnation {
		r.opts.Logger.Warn(
			"ignoring a duplicate of a running controller; check for a node started from a copy of its disk",
			"controller", original.VoterID, "address", voterAddress(original))
	}
}

// confirmBroker records that a registered broker sends its heartbeats to this quorum.
func (c *Controller) confirmBroker(req *kmsg.BrokerHeartbeatRequest) {
	if b := c.Image().Broker(req.BrokerID); b != nil && b.Epoch == req.BrokerEpoch {
		c.replica.identities.confirmedBrokers.Store(b.ID, b.Epoch)
	}
}

// registerBroker handles a BrokerRegistration request. While the broker may belong to a clone of
// another cluster (mustDeferRegistration), the event leaves resp nil and is submitted again after a
// backoff.
func (c *Controller) registerBroker(ctx context.Context, req *kmsg.BrokerRegistrationRequest) (kmsg.Response, error) {
	for {
		var resp kmsg.Response
		event := c.newWriteEvent(fsm.RuleFor(kmsg.BrokerRegistration), req, ForwardedPrincipal{}, &resp)
		register := event.generate
		event.generate = func(v fsm.View) ([]metadata.Record, error) {
			if c.mustDeferRegistration(v.Image, req) {
				return nil, nil
			}
			// register repeats this check, but its response has no field for the reason.
			if apiErr := fsm.CheckBrokerFeatures(v.Image, req); apiErr != nil {
				c.clientChanges.Log(slog.LevelWarn, "rejecting broker registration", strconv.Itoa(int(req.BrokerID)),
					"broker", req.BrokerID, "reason", apiErr.Text)
			}
			return register(v)
		}

		if err := c.submit(ctx, event, 0 /* timeout */); err != nil {
			return nil, err
		}
		if resp != nil {
			return resp, nil
		}
		if !clock.Sleep(ctx, clock.Real(), channelRetryBackoff) {
			return nil, ctx.Err()
		}
	}
}

// mustDeferRegistration reports whether a broker has changed its address while some unfenced broker
// has not yet sent a heartbeat to this process. In a cloned cluster those registrations point to
// the original brokers: the clone would replicate from them and direct its clients to them. Each
// such broker sends a heartbeat or is fenced within one session timeout.
func (c *Controller) mustDeferRegistration(image *metadata.Image, req *kmsg.BrokerRegistrationRequest) bool {
	previous := image.Broker(req.BrokerID)
	sameAddress := func(e metadata.Endpoint, l kmsg.BrokerRegistrationRequestListener) bool {
		return e.Host == l.Host && e.Port == l.Port
	}
	if previous == nil || slices.EqualFunc(previous.Endpoints, req.Listeners, sameAddress) {
		return false
	}

	for b := range image.Brokers() {
		// Do not wait for the previous incarnation of this node's own broker: its process is gone,
		// and a single controller never expires its session.
		isGone := c.IsStandalone() || b.ID == req.BrokerID
		if b.ID == c.opts.NodeID && isGone {
			continue
		}
		confirmedEpoch, _ := c.replica.identities.confirmedBrokers.Load(b.ID)
		if !b.Fenced && confirmedEpoch != b.Epoch {
			return true
		}
	}
	return false
}
