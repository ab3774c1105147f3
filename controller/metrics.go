package controller

import (
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"

	"minikafka/controller/fsm"
	"minikafka/internal/server/metadata"
)

// quorumMetrics holds the counters and gauges that the controller's goroutines update.
type quorumMetrics struct {
	// appended and fetched count the records committed while this node was leader and follower,
	// respectively.
	appended, fetched atomic.Int64
	// commits counts the batches committed as leader, and commitNanos is their total latency.
	commits, commitNanos atomic.Int64
	electionNanos        atomic.Int64 // duration of the last election in nanoseconds
	uncleanElections     atomic.Int64
	errors               atomic.Int64
	vote                 atomic.Int32
	role                 atomic.Int32 // current raftRole
}

// raftRole is a controller's KRaft state, such as leader or follower.
type raftRole int32

const (
	roleUnattached raftRole = iota // no leader is known
	roleUnattachedVoted
	roleFollower
	roleObserver // not in the voter set
	roleProspective
	roleCandidate
	roleLeader
)

// String returns Apache Kafka's name for the role.
func (r raftRole) String() string {
	return [...]string{
		"unattached", "unattached-voted", "follower", "observer", "prospective", "candidate", "leader",
	}[r]
}

// Metrics is a snapshot of a controller's gauges and of its counters since startup.
type Metrics struct {
	HighWatermark, LogEndOffset int64  // offsets in the metadata log
	Role                        string // Apache Kafka's state name, such as "leader" or "follower"
	// Vote is the ID of the node that this controller voted for in the current epoch. It is -1 if
	// the controller has not voted or follows a leader.
	Vote int32

	// Appended and Fetched count the records committed while this controller was leader and
	// follower, respectively.
	Appended, Fetched int64
	// Commits counts the batches committed as leader. TotalCommitLatency is the sum of their
	// latencies.
	Commits            int64
	TotalCommitLatency time.Duration
	ElectionLatency    time.Duration // duration of the last election in which this node campaigned

	UncleanElections int64 // unclean partition leader elections performed by this controller
	Errors           int64 // panics in event processing and fatal quorum errors
}

// Metrics returns the current metrics. It is safe for concurrent use.
func (c *Controller) Metrics() Metrics {
	counters := &c.replica.metrics
	hw, _ := c.loader.committed.get()
	return Metrics{
		HighWatermark:      hw,
		LogEndOffset:       c.replica.log.LogEndOffset(),
		Role:               raftRole(counters.role.Load()).String(),
		Vote:               counters.vote.Load(),
		Appended:           counters.appended.Load(),
		Fetched:            counters.fetched.Load(),
		Commits:            counters.commits.Load(),
		TotalCommitLatency: time.Duration(counters.commitNanos.Load()),
		ElectionLatency:    time.Duration(counters.electionNanos.Load()),
		UncleanElections:   counters.uncleanElections.Load(),
		Errors:             counters.errors.Load(),
	}
}

// recordCommitMetrics updates the metrics when the high watermark advances to end. Records already
// in the log at startup are not counted.
func (r *replica) recordCommitMetrics(end int64) {
	if end == r.proposedEnd {
		r.metrics.commits.Add(1)
		r.metrics.commitNanos.Add(int64(r.opts.Clock.Now().Sub(r.proposedAt)))
	}
	if end <= r.countedOffset {
		return
	}
	counter := &r.metrics.fetched
	if r.quorum.isLeader() {
		counter = &r.metrics.appended
	}
	counter.Add(end - r.countedOffset)
	r.countedOffset = end
}

// role maps an etcd raft status to the KRaft role.
func (q *quorum) role(s raft.BasicStatus) raftRole {
	switch {
	case s.RaftState == raft.StateLeader:
		return roleLeader
	case s.RaftState == raft.StateCandidate:
		return roleCandidate
	case s.RaftState == raft.StatePreCandidate:
		return roleProspective
	case q.members.byRaftID(q.id) == nil:
		return roleObserver
	case s.Lead != raft.None:
		return roleFollower
	case q.state.votedID >= 0:
		return roleUnattachedVoted
	}
	return roleUnattached
}

// recordElectionMetrics updates the role, vote and election latency after a raft step.
func (r *replica) recordElectionMetrics(s raft.BasicStatus) {
	r.metrics.role.Store(int32(r.quorum.role(s)))
	state := r.quorum.state
	switch {
	case s.RaftState == raft.StateLeader || s.RaftState == raft.StateCandidate:
		r.metrics.vote.Store(r.opts.NodeID)
	case state.leaderID >= 0:
		r.metrics.vote.Store(-1)
	default:
		r.metrics.vote.Store(state.votedID)
	}
	campaigning := s.RaftState == raft.StateCandidate || s.RaftState == raft.StatePreCandidate
	switch {
	case campaigning && r.electionStart.IsZero():
		r.electionStart = r.opts.Clock.Now()
	case !campaigning && s.Lead != raft.None && !r.electionStart.IsZero():
		r.metrics.electionNanos.Store(int64(r.opts.Clock.Now().Sub(r.electionStart)))
		r.electionStart = time.Time{}
	}
}

// countUncleanElections counts the unclean leader elections among records.
func (m *quorumMetrics) countUncleanElections(records []metadata.Record) {
	for _, r := range records {
		p, ok := r.(*metadata.PartitionChangeRecord)
		if ok && p.LeaderRecoveryState != nil && *p.LeaderRecoveryState == fsm.LeaderRecovering {
			m.uncleanElections.Add(1)
		}
	}
}
