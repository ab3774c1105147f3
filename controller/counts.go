package controller

import (
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"

	"minikafka/controller/fsm"
	"minikafka/metadata"
)

// counts are what the metrics show of the quorum. The parts of a controller share them.
type counts struct {
	appended, fetched   atomic.Int64 // committed records, by who led
	commits, committing atomic.Int64 // batches of this controller, and the nanoseconds until they were committed
	election            atomic.Int64 // nanoseconds of the last one
	unclean             atomic.Int64
	errors              atomic.Int64
	vote                atomic.Int32
	role                atomic.Int32 // a role
}

// role is what a controller is in the quorum.
type role int32

const (
	roleUnattached role = iota // it knows of no leader
	roleUnattachedVoted
	roleFollower
	roleObserver // no voter
	roleProspective
	roleCandidate
	roleLeader
)

// String is Apache Kafka's word for it.
func (r role) String() string {
	return [...]string{"unattached", "unattached-voted", "follower", "observer", "prospective", "candidate", "leader"}[r]
}

// Counts say what a controller has done since it started.
type Counts struct {
	HighWatermark, LogEndOffset int64  // of the metadata log
	Role                        string // leader, follower and others, as Apache Kafka names them
	Vote                        int32  // for whom this node votes in the present epoch; -1: for nobody, or it follows a leader

	// Appended records were committed while this controller was active, Fetched ones while another was.
	Appended, Fetched int64
	// Commits are batches that it wrote as the active one; Committing is how long they took together.
	Commits    int64
	Committing time.Duration
	Election   time.Duration // how long the last election took in which it stood

	UncleanElections int64 // of partitions' leaders, decided here
	Errors           int64 // changes that failed for a bug, and what ended the quorum
}

// Counts may be called from any goroutine.
func (c *Controller) Counts() Counts {
	n := &c.replica.counts
	hw, _ := c.applier.committed.get()
	return Counts{
		HighWatermark: hw, LogEndOffset: c.replica.log.LogEndOffset(), Role: role(n.role.Load()).String(), Vote: n.vote.Load(),
		Appended: n.appended.Load(), Fetched: n.fetched.Load(),
		Commits: n.commits.Load(), Committing: time.Duration(n.committing.Load()), Election: time.Duration(n.election.Load()),
		UncleanElections: n.unclean.Load(), Errors: n.errors.Load(),
	}
}

// countCommitted is told where the committed part of the log ends. What was in the log at the start is not counted.
func (r *replica) countCommitted(end int64) {
	if end == r.proposed {
		r.counts.commits.Add(1)
		r.counts.committing.Add(int64(r.o.Clock.Now().Sub(r.proposedAt)))
	}
	if end <= r.counted {
		return
	}
	by := &r.counts.fetched
	if r.quorum.leading() {
		by = &r.counts.appended
	}
	by.Add(end - r.counted)
	r.counted = end
}

// role is the node's, after a step.
func (q *quorum) role(s raft.BasicStatus) role {
	switch {
	case s.RaftState == raft.StateLeader:
		return roleLeader
	case s.RaftState == raft.StateCandidate:
		return roleCandidate
	case s.RaftState == raft.StatePreCandidate:
		return roleProspective
	case q.members.member(q.id) == nil:
		return roleObserver
	case s.Lead != raft.None:
		return roleFollower
	case q.state.votedID >= 0:
		return roleUnattachedVoted
	}
	return roleUnattached
}

// countElection looks at raft after each step.
func (r *replica) countElection(s raft.BasicStatus) {
	r.counts.role.Store(int32(r.quorum.role(s)))
	state := r.quorum.state
	switch {
	case s.RaftState == raft.StateLeader || s.RaftState == raft.StateCandidate:
		r.counts.vote.Store(r.o.NodeID)
	case state.leaderID >= 0:
		r.counts.vote.Store(-1)
	default:
		r.counts.vote.Store(state.votedID)
	}
	standing := s.RaftState == raft.StateCandidate || s.RaftState == raft.StatePreCandidate
	switch {
	case standing && r.standsSince.IsZero():
		r.standsSince = r.o.Clock.Now()
	case !standing && s.Lead != raft.None && !r.standsSince.IsZero():
		r.counts.election.Store(int64(r.o.Clock.Now().Sub(r.standsSince)))
		r.standsSince = time.Time{}
	}
}

// countUnclean counts leaders that were elected although they may lack records.
func (n *counts) countUnclean(records []metadata.Record) {
	for _, r := range records {
		if p, ok := r.(*metadata.PartitionChangeRecord); ok && p.LeaderRecoveryState != nil && *p.LeaderRecoveryState == fsm.LeaderRecovering {
			n.unclean.Add(1)
		}
	}
}
