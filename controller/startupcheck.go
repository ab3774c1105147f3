package controller

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"minikafka/config"
	"minikafka/metadata"
	"minikafka/protocol"
)

// An empty disk looks like the first start of a cluster, and a sole voter needs no votes. Before
// either takes part in raft, it asks the other controllers what they know (ADR 0012).

// probeControllers concurrently queries the controllers at the given addresses and returns the
// handshakes of those that respond. It stops at the first one for which sufficient, if not nil,
// returns true.
func probeControllers(ctx context.Context, o Options, addresses []string, sufficient func(peerHandshake) bool) (responses []peerHandshake) {
	ctx, cancel := context.WithTimeout(ctx, o.requestTimeout())
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, address := range slices.Compact(slices.Sorted(slices.Values(addresses))) {
		wg.Go(func() {
			client := protocol.Client{ID: fmt.Sprintf("controller-%d", o.NodeID), Address: address, Dial: o.dialController()}
			defer client.Close()
			other, err := exchangeHandshake(ctx, &client, peerHandshake{Node: metadata.KRaftVoter{VoterID: probeNodeID}})
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			if responses = append(responses, other); sufficient != nil && sufficient(other) {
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
	peers := slices.DeleteFunc(probeControllers(ctx, o, o.peerAddresses(voters), nil), func(other peerHandshake) bool {
		return other.ClusterID != o.ClusterID || other.Node.VoterID == o.NodeID
	})
	slices.SortFunc(peers, func(a, b peerHandshake) int { return b.compareLogs(a) })
	return peers
}

// compareLogs orders two controllers' logs by raft's election rule.
func (i peerHandshake) compareLogs(other peerHandshake) int {
	return cmp.Or(cmp.Compare(i.LastEpoch, other.LastEpoch), cmp.Compare(i.EndOffset, other.EndOffset))
}

// FindClusterID queries the other configured controllers once and returns the cluster ID of the
// first that responds, or "" if none does.
func FindClusterID(ctx context.Context, o Options) string {
	for _, other := range probeControllers(ctx, o, o.peerAddresses(nil), func(peerHandshake) bool { return true }) {
		return other.ClusterID
	}
	return ""
}

// PeerHasLog reports whether another configured controller of cluster o.ClusterID responds and has
// a metadata log. A controller with an empty log then joins that quorum and creates no new one.
func PeerHasLog(ctx context.Context, o Options) bool {
	return slices.ContainsFunc(o.probePeers(ctx, nil), func(other peerHandshake) bool { return other.EndOffset > 0 })
}

// ClusterIDMismatchError means that a controller with an empty log found the configured quorum
// running under another cluster ID.
type ClusterIDMismatchError struct {
	ClusterID string // the quorum's cluster ID
	cause     error
}

func (e *ClusterIDMismatchError) Error() string { return e.cause.Error() }

// verifySoleVoter checks that the quorum has not outgrown the state in which this node is its only
// voter, and returns the voter set to start with. It cannot tell if no other controller responds.
func (c *Controller) verifySoleVoter(ctx context.Context, inspection *Inspection, self peerHandshake) (voterSet, error) {
	self = c.replica.withLogPosition(self)
	peers := c.o.probePeers(ctx, nil)
	if len(peers) > 0 && self.EndOffset == 0 && peers[0].EndOffset > 0 && peers[0].Voters != nil {
		c.o.Logger.Warn("joining the existing quorum instead of creating a standalone one", "voters", peers[0].Voters.nodeIDs())
		if err := c.recoverIfVoter(peers[0]); err != nil {
			return nil, err
		}
		return peers[0].Voters, inspection.writeInitialVoters(c.o, peers[0].Voters)
	}
	if err := c.checkNotSuperseded(self, peers); err != nil {
		return nil, err
	}
	for _, other := range peers {
		if other.compareLogs(self) > 0 && !self.isSeparateQuorum(other) {
			return self.Voters, c.replica.startRecovery(self.Voters, "another controller has a more recent metadata log")
		}
	}
	return self.Voters, nil
}

// checkNotSuperseded returns an error if this sole voter runs beside the cluster's actual quorum,
// as happens if it starts from an empty or old disk while all other controllers are down. A quorum
// that replaced another on purpose has the higher epoch.
func (c *Controller) checkNotSuperseded(self peerHandshake, peers []peerHandshake) error {
	for _, other := range peers {
		superseded := other.compareLogs(self) > 0 || self.wasReformatted(other) && self.LastEpoch < takeoverEpochGap
		if superseded && other.HasLeader && other.Voters.isMultiVoter() && self.isSeparateQuorum(other) {
			return historyConflictError(c.replica.dir, fmt.Sprintf("this node is the only voter of its log, but voters %v have an active controller", other.Voters.nodeIDs()))
		}
	}
	return nil
}

// recoverIfVoter starts recovery if this node has an empty log but is a voter of other's quorum.
func (c *Controller) recoverIfVoter(other peerHandshake) error {
	if other.EndOffset == 0 || other.Voters.byRaftID(raftID(c.o.NodeID, c.o.DirectoryID)) == nil {
		return nil
	}
	return c.replica.startRecovery(other.Voters, "the local log is empty, but the cluster is not new")
}

// verifyNewCluster blocks an initial voter with an empty log until all other voters have shown
// that their logs are empty too. If any has a log, this node starts recovery instead. A majority
// would not do: two wiped voters of three would replace the cluster with an empty one.
func (c *Controller) verifyNewCluster(ctx context.Context, members voterSet) error {
	missing, lastLog := members.without(c.o.NodeID), time.Now()
	for {
		for _, other := range c.o.probePeers(ctx, members) {
			if other.EndOffset > 0 {
				return c.replica.startRecovery(other.Voters, "the local log is empty, but the cluster is not new")
			}
			missing = missing.without(other.Node.VoterID)
		}
		if len(missing) == 0 {
			return nil
		}
		if time.Since(lastLog) > 5*time.Second {
			lastLog = time.Now()
			c.o.Logger.Info("waiting for all initial controllers, to verify that the cluster is new", "missing", missing.nodeIDs())
		}
		select {
		case <-time.After(bootstrapRetryInterval):
		case <-ctx.Done():
			return fmt.Errorf("no response from controllers %v: %w", missing.nodeIDs(), ctx.Err())
		}
	}
}

// resolveVoters determines the voter set to start raft with, and whether this node must recover
// first. It returns nil if the node joins a quorum whose voters it does not know yet.
func (c *Controller) resolveVoters(ctx context.Context, inspection *Inspection, self peerHandshake) (voterSet, error) {
	r := c.replica
	switch {
	case self.Voters == nil && c.staticVoters.isMultiVoter():
		members, err := c.bootstrapQuorum(ctx, self)
		if err == nil && members != nil {
			err = inspection.writeInitialVoters(c.o, members)
		}
		return members, err
	case self.Voters == nil:
		for _, other := range c.o.probePeers(ctx, nil) {
			if other.EndOffset > 0 {
				return nil, c.recoverIfVoter(other)
			}
		}
	case r.recovering.isSet() || !self.Voters.isMultiVoter() || !self.isVoter():
	case r.log.LogEndOffset() == 0 && inspection.state.leaderEpoch == 0:
		return self.Voters, c.verifyNewCluster(ctx, self.Voters)
	case inspection.checkQuorumState(c.o) != nil:
		return self.Voters, r.startRecovery(self.Voters, "the quorum-state file is missing or older than the log")
	}
	return self.Voters, nil
}

// mayBeSuperseded reports whether this node leads alone although other controllers are configured.
func (c *Controller) mayBeSuperseded() bool {
	return len(*c.replica.members.Load()) == 1 && c.replica.leader.Load().id == c.o.NodeID && len(config.QuorumServers(c.o.Config)) > 1
}
