package controller

import (
	"time"

	"minikafka/config"
)

const (
	// minQuorumTimeout keeps every timeout several raft ticks long.
	minQuorumTimeout = 5 * tickInterval
	// maxElectionBackoffShift caps the election timeout at 8 times its configured value.
	maxElectionBackoffShift = 3
)

// warnIfTimeoutsRaised logs each quorum timeout that is configured below minQuorumTimeout.
func (o Options) warnIfTimeoutsRaised() {
	for _, key := range []config.Key[time.Duration]{
		config.QuorumFetchTimeoutMs, config.QuorumElectionTimeoutMs, config.QuorumRequestTimeoutMs,
	} {
		if value := config.Get(o.Config, key); value < minQuorumTimeout {
			o.Logger.Warn("quorum timeout is too low; using the minimum",
				"config", key.Name(), "value", value, "minimum", minQuorumTimeout)
		}
	}
}

// fetchTimeout returns how long a follower waits for the leader, the leader for a majority, and
// any voter for a single fsync, before it assumes a failure.
func (o Options) fetchTimeout() time.Duration {
	return max(config.Get(o.Config, config.QuorumFetchTimeoutMs), minQuorumTimeout)
}

// electionTimeout returns how long a voter without a leader initially waits before it campaigns.
func (o Options) electionTimeout() time.Duration {
	return max(config.Get(o.Config, config.QuorumElectionTimeoutMs), minQuorumTimeout)
}

// requestTimeout returns the timeout of a controller request that does not wait for a commit.
func (o Options) requestTimeout() time.Duration {
	return max(config.Get(o.Config, config.QuorumRequestTimeoutMs), minQuorumTimeout)
}

// commitTimeout returns the timeout of a controller request that writes records. The request may
// wait for the batch in flight and then for its own; the leader and a follower sync each in
// sequence.
func (o Options) commitTimeout() time.Duration { return o.requestTimeout() + 4*o.fetchTimeout() }

// heartbeatTimeout returns the timeout of a BrokerHeartbeat request. A raised request timeout is
// capped so that one lost request does not expire the broker's session.
func (o Options) heartbeatTimeout() time.Duration {
	return min(o.requestTimeout(), max(2*time.Second, config.Get(o.Config, config.BrokerSessionTimeoutMs)/2))
}

// observerFetchTimeout returns the timeout of a broker's metadata fetch. A raised request timeout
// is capped because the broker looks for a new leader only after a fetch fails, and must find it
// before its session expires.
func (o Options) observerFetchTimeout() time.Duration {
	return observerFetchMaxWait + min(o.heartbeatTimeout(), o.fetchTimeout())
}

// retryBackoff returns the delay after a failed raft request or metadata fetch. It is never zero.
func (o Options) retryBackoff() time.Duration {
	return max(config.Get(o.Config, config.QuorumRetryBackoffMs), time.Millisecond)
}

// electionTimer scales raft's logical clock while no leader is known. etcd raft has a single fixed
// timeout, which is set to the fetch timeout; scaling provides a separate election timeout with
// exponential backoff (docs/design/quorum.md).
type electionTimer struct {
	epoch     int32
	elections int     // elections counts the epoch changes since a leader was last known.
	remainder float64 // fraction of a raft tick carried over to the next call
}

// raftTicks returns the number of raft ticks that correspond to one tick interval. voteLatency is
// the expected time for another voter to persist its vote.
func (e *electionTimer) raftTicks(opts Options, leader leaderAndEpoch, voteLatency time.Duration) int {
	if leader.id >= 0 {
		*e = electionTimer{epoch: leader.epoch}
		return 1
	}
	if leader.epoch != e.epoch {
		e.epoch = leader.epoch
		e.elections++
	}
	backoffShift := min(max(e.elections-1, 0), maxElectionBackoffShift)
	timeout := opts.electionTimeout() << backoffShift
	// Allow time for other voters to persist their votes. A vote takes two fsyncs, so cap that time
	// at two fetch timeouts.
	timeout += min(voteLatency, 2*opts.fetchTimeout())
	e.remainder += float64(opts.fetchTimeout()) / float64(timeout)
	ticks := int(e.remainder)
	e.remainder -= float64(ticks)
	return ticks
}
