package controller

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/internal/server/metadata"
	"minikafka/protocol"
)

// handshakeState holds the handshake that this node sends to its peers, during and after bootstrap.
type handshakeState struct {
	mu          sync.Mutex
	self        peerHandshake
	lastWarning time.Time // time of the last warning about a misconfigured controller
}

// handshakeWarnInterval is the minimum time between warnings about misconfigured controllers, which
// retry their handshake twice a second.
const handshakeWarnInterval = time.Minute

func (h *handshakeState) allowWarning(now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if now.Sub(h.lastWarning) < handshakeWarnInterval {
		return false
	}
	h.lastWarning = now
	return true
}

func (h *handshakeState) set(self peerHandshake) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.self = self
}

func (h *handshakeState) get() peerHandshake {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.self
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
	self.EndOffset = r.log.LogEndOffset()
	if self.EndOffset > 0 {
		self.LastEpoch = max(r.log.LatestEpoch(), r.snapshots.latest.Load().Epoch)
	}
	// A recovering voter runs no election timer, so it never forgets a leader.
	self.HasLeader = r.leader.Load().id >= 0 && !r.voter.isRecovering()
	return self
}

// maxHandshakeBytes limits the size of a handshake. It is enough for 100 voters.
const maxHandshakeBytes = 64 << 10

// handleHandshake processes a peer's handshake and returns this node's encoded handshake. The
// sender is one of the following:
//
//   - A probe, which only queries. It also receives the configured addresses.
//   - A member of a separate quorum with the same cluster ID, which is reported and ignored.
//   - A controller of this cluster, which becomes a peer if raft has started.
//   - A controller that cannot join because this node is standalone, which is reported.
func (c *Controller) handleHandshake(content []byte) ([]byte, error) {
	if len(content) > maxHandshakeBytes {
		return nil, fmt.Errorf("%w: handshake of %d bytes exceeds the limit of %d",
			kerr.InvalidRequest, len(content), maxHandshakeBytes)
	}
	var other peerHandshake
	if err := json.Unmarshal(content, &other); err != nil {
		return nil, fmt.Errorf("decoding the controller handshake: %w", err)
	}

	self := c.localHandshake()
	isSameCluster := other.ClusterID == self.ClusterID
	switch {
	case other.Node.VoterID == probeNodeID:
		self.StaticAddresses = map[int32]string{}
		for _, v := range c.staticVoters {
			self.StaticAddresses[v.VoterID] = voterAddress(&v)
		}
	case isSameCluster && self.isSeparateQuorum(other):
		if c.handshake.allowWarning(c.opts.Clock.Now()) {
			c.opts.Logger.Error("ignoring a separate quorum with the same cluster ID. If a standalone voter lost its disk, restart it with an empty directory and "+
				"without --standalone; if it has the correct metadata, restart the other controllers with empty directories",
				"voters", self.Voters.replicaKeys(), "otherVoters", other.Voters.replicaKeys())
		}
	case isSameCluster && c.replica.knownPeers.Load() != nil:
		c.replica.warnIfNodeIDInUse(other)
		c.replica.admitPeer(other)
	case c.IsStandalone() && c.handshake.allowWarning(c.opts.Clock.Now()):
		c.opts.Logger.Warn(
			"another controller cannot join because this node runs in single-controller mode; list all controllers in "+
				"controller.quorum.bootstrap.servers and restart this node", "controller", other.Node.VoterID)
	}

	resp, err := json.Marshal(self)
	if err != nil {
		return nil, fmt.Errorf("encoding the controller handshake: %w", err)
	}
	return resp, nil
}

// probeHandshake returns a handshake that only queries the receiver.
func probeHandshake() peerHandshake {
	return peerHandshake{Node: metadata.KRaftVoter{VoterID: probeNodeID}}
}

// probeControllers concurrently queries the controllers at the given addresses and returns the
// handshakes of those that respond. It stops at the first one for which sufficient, if not nil,
// returns true.
func probeControllers(
	ctx context.Context, opts Options, addresses []string, sufficient func(peerHandshake) bool,
) (responses []peerHandshake) {
	ctx, cancel := context.WithTimeout(ctx, opts.requestTimeout())
	defer cancel()

	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, address := range slices.Compact(slices.Sorted(slices.Values(addresses))) {
		wg.Add(1)
		opts.runAsync(func() {
			defer wg.Done()
			client := protocol.Client{
				ID:      fmt.Sprintf("controller-%d", opts.NodeID),
				Address: address,
				Dial:    opts.dialController(),
			}
			defer client.Close()

			other, err := opts.exchangeHandshake(ctx, &client, probeHandshake())
			if err != nil {
				return
			}

			mu.Lock()
			defer mu.Unlock()
			responses = append(responses, other)
			if sufficient != nil && sufficient(other) {
				cancel()
			}
		})
	}
	wg.Wait()
	return responses
}

// peerAddresses returns the addresses of the other controllers in the config and in voters.
func (o Options) peerAddresses(voters voterSet) []string {
	addresses := OtherControllers(o.Config, o.Endpoints)
	configured, _ := configuredVoters(o.Config) // The config was validated at startup.
	for _, v := range append(configured, voters.withStaticAddresses(o.Config)...) {
		if v.VoterID != o.NodeID {
			addresses = append(addresses, voterAddress(&v))
		}
	}
	return addresses
}

// probePeers returns the handshakes of the other running controllers of this cluster, with the
// most up-to-date log first.
func (o Options) probePeers(ctx context.Context, voters voterSet) []peerHandshake {
	return rankPeers(o.ClusterID, o.NodeID, probeControllers(ctx, o, o.peerAddresses(voters), nil))
}

// FindClusterID queries the other configured controllers once and returns the cluster ID of the
// first that responds, or "" if none does.
func FindClusterID(ctx context.Context, opts Options) string {
	responses := probeControllers(ctx, opts, opts.peerAddresses(nil), func(peerHandshake) bool { return true })
	if len(responses) == 0 {
		return ""
	}
	return responses[0].ClusterID
}

// peerStartWait limits how long a controller without a metadata log waits for peers that start with
// it.
const peerStartWait = 15 * time.Second

// AwaitPeerLog reports whether another configured controller of cluster opts.ClusterID responds
// within peerStartWait and has a metadata log. A controller with an empty log then joins that
// quorum and creates no new one.
func AwaitPeerLog(ctx context.Context, opts Options) bool {
	if len(opts.peerAddresses(nil)) == 0 {
		return false
	}
	return awaitPeers(ctx, opts, peerStartWait, func(peers []peerHandshake) bool {
		return slices.ContainsFunc(peers, func(other peerHandshake) bool { return other.EndOffset > 0 })
	})
}
