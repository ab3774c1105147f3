package health

import (
	"fmt"
	"slices"
	"time"

	"minikafka/internal/lib/humanize"
)

// restartVoterTimeout is stricter than voterTimeout, because a rolling restart asks about the next
// node right after the previous one has stopped.
const restartVoterTimeout = 3 * time.Second

// RestartCheck reports whether a node can be stopped without making anything unavailable.
type RestartCheck struct {
	Node    int32           `json:"node"`
	Safe    bool            `json:"safe"`
	Reasons []RestartReason `json:"reasons"`
}

// RestartReason is one consequence of stopping a node.
type RestartReason struct {
	Message  string   `json:"message"`
	Examples []string `json:"examples,omitempty"` // Up to ten of the affected partitions.
	// Unavoidable means that waiting does not help, because too few replicas or voters are configured.
	Unavoidable bool `json:"unavoidable"`
	// TLS means that the node may not start, or not reconnect, with its current TLS files.
	TLS bool `json:"tls,omitempty"`
}

// RestartOptions selects the reasons that CheckRestart lists but accepts.
type RestartOptions struct {
	AllowUnavoidable bool
	// AllowTLSProblems is for a restart that is their remedy: it may come with a new password, or mount other files.
	AllowTLSProblems bool
}

// Accepts reports whether the reason does not make a restart unsafe.
func (o RestartOptions) Accepts(r RestartReason) bool {
	isAcceptedUnavoidable := r.Unavoidable && o.AllowUnavoidable
	isAcceptedTLS := r.TLS && o.AllowTLSProblems
	return isAcceptedUnavoidable || isAcceptedTLS
}

// CheckRestart reports whether stopping node would keep the quorum and every partition available.
// Stale or missing data about other nodes makes a restart unsafe.
func CheckRestart(s *Snapshot, node int32, opts RestartOptions) *RestartCheck {
	c := &RestartCheck{Node: node, Reasons: []RestartReason{}}
	for _, p := range Evaluate(s).Problems {
		if blocksRestart(s, &p, node) {
			// A provider's failure has the same code as rejected TLS files, but has a start time.
			hasRejectedTLSFiles := p.Code == ConfigReloadFailing && p.Since.IsZero()
			c.Reasons = append(c.Reasons, RestartReason{Message: p.Message, TLS: hasRejectedTLSFiles})
		}
	}
	c.checkOmissions(s)
	c.checkUntrustedPeers(s)
	if s.Quorum.HasLeader() {
		c.checkQuorum(s)
	}
	if d := s.Partitions.Dependents[node]; d != nil {
		c.addPartitions(d.Degraded, false, "other replicas are out of sync")
		c.addPartitions(d.NonRedundant, true, "the replication factor does not exceed min.insync.replicas")
	}
	c.Safe = !slices.ContainsFunc(c.Reasons, func(r RestartReason) bool { return !opts.Accepts(r) })
	return c
}

// RecheckDelay returns how long to wait before confirming a safe RestartCheck with a new snapshot,
// or 0 if no confirmation is needed. A dedicated controller that has just stopped is not fenced, so
// it counts as live until its last contact is old.
func RecheckDelay(s *Snapshot, node int32) time.Duration {
	isOtherDedicated := func(v Replica) bool { return v.ID != node && s.broker(v.ID) == nil }
	if s.Quorum.isVoter(node) && slices.ContainsFunc(s.Quorum.Voters, isOtherDedicated) {
		return restartVoterTimeout + time.Second/2
	}
	return 0
}

// blocksRestart reports whether p means that the ISRs and voters in s cannot be relied on, or
// that node may fail to start.
func blocksRestart(s *Snapshot, p *Problem, node int32) bool {
	if p.Node != nil && *p.Node == node {
		// The node's own faults do not matter, unless it is the only source of the metadata or could not
		// start again.
		isOnlySourceStale := p.Code == StaleData && len(s.Nodes) == 1
		return isOnlySourceStale || p.Code == ConfigReloadFailing
	}
	if p.Code == AddressConflict { // The brokers were not queried, but the fix is to restart one.
		return !SharesAddress(s.SharedAddresses, node)
	}
	// The controller has not yet removed these replicas from their ISRs.
	isDownButUnfenced := p.Code == BrokerDown && p.Node != nil && !s.isFenced(*p.Node)
	leaving := isDownButUnfenced || p.Code == DiskStalled
	return p.Code == NoQuorum || p.Severity == Unknown || leaving
}

// checkOmissions adds a reason if s leaves out data that the check needs.
func (c *RestartCheck) checkOmissions(s *Snapshot) {
	var message string
	switch {
	case s.IsRestricted:
		message = "the principal needs Describe on the cluster and DescribeConfigs on the topics for this check"
	case s.IsMinISRLeftOut:
		message = "the cluster does not report min.insync.replicas, which this check needs"
	case s.Quorum.IsLeftOut && s.Quorum.isVoter(c.Node):
		message = "the node is a voter, and the cluster does not report whether the other voters are running"
	default:
		return
	}
	c.Reasons = append(c.Reasons, RestartReason{Message: message})
}

// checkUntrustedPeers adds the connections from and to the node that could not be opened again.
func (c *RestartCheck) checkUntrustedPeers(s *Snapshot) {
	for _, n := range slices.Concat(s.Nodes, s.Controllers) {
		for _, peer := range n.UntrustedPeers {
			if n.ID == c.Node || peer.ID == c.Node {
				c.Reasons = append(c.Reasons, RestartReason{Message: peer.describe(n.ID), TLS: true})
			}
		}
	}
}

func (c *RestartCheck) checkQuorum(s *Snapshot) {
	q := &s.Quorum
	down := q.downVoters(restartVoterTimeout)
	for _, v := range q.Voters {
		// A combined node is fenced as soon as it stops, before its last contact is old.
		if v.ID != c.Node && s.isFenced(v.ID) && !slices.Contains(down, v.ID) {
			down = append(down, v.ID)
		}
	}
	remaining := len(q.Voters) - len(down) - 1
	if !q.isVoter(c.Node) || slices.Contains(down, c.Node) || remaining >= q.majority() {
		return
	}
	c.Reasons = append(c.Reasons, RestartReason{
		Message: fmt.Sprintf("the controller quorum would be lost: %d of %d voters would remain",
			remaining, len(q.Voters)),
		Unavoidable: len(down) == 0,
	})
}

func (c *RestartCheck) addPartitions(set PartitionSet, unavoidable bool, cause string) {
	if set.Count > 0 {
		message := humanize.Count(set.Count, "partition") + " would be unwritable: " + cause
		c.Reasons = append(c.Reasons, RestartReason{Message: message, Examples: set.Examples, Unavoidable: unavoidable})
	}
}

// HasNode reports whether id is a registered broker or a voter or observer of the quorum.
func (s *Snapshot) HasNode(id int32) bool {
	return s.broker(id) != nil || s.Quorum.isVoter(id) || s.Quorum.isInContact(id)
}
