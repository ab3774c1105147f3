package replication

import (
	"math"
	"strconv"
	"strings"
	"sync"
	"time"

	"minikafka/config"
	"minikafka/internal/lib/clock"
)

// throttle enforces leader.replication.throttled.rate or follower.replication.throttled.rate
// (KIP-73). It never delays a request: throttled partitions are omitted and included in a later
// fetch.
type throttle struct {
	limit func() int64 // Rate limit in bytes per second.
	clock clock.Clock
	// fetchWait returns this broker's replica.fetch.wait.max.ms. Followers are assumed to have the same value.
	fetchWait func() time.Duration

	mu sync.Mutex
	// debtUntil is the time at which the recorded bytes would have been sent at the rate limit.
	debtUntil time.Time
}

// maxThrottleDebt caps the accumulated throttle time, so a raised limit takes effect soon.
const maxThrottleDebt = 10 * time.Second

// fetchRoundTripAllowance is the time between two fetches of a follower, excluding the leader's wait.
const fetchRoundTripAllowance = 500 * time.Millisecond

// maxCredit returns the longest pause for which a transfer may catch up. A leader holds a throttled fetch
// for the whole fetch wait, so without credit the rate could not exceed one response per wait. After a longer
// pause the transfer is new, and starts without credit.
func (t *throttle) maxCredit() time.Duration { return max(t.fetchWait(), 0) + fetchRoundTripAllowance }

func (t *throttle) recordBytes(bytes int) {
	limit := t.limit()
	if bytes == 0 || limit == math.MaxInt64 {
		return
	}
	now := t.clock.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.debtUntil.Before(now.Add(-t.maxCredit())) {
		t.debtUntil = now
	}
	seconds := min(float64(bytes)/float64(max(limit, 1)), maxThrottleDebt.Seconds())
	t.debtUntil = t.debtUntil.Add(time.Duration(seconds * float64(time.Second)))
	if maxUntil := now.Add(maxThrottleDebt); t.debtUntil.After(maxUntil) {
		t.debtUntil = maxUntil
	}
}

// throttledUntil returns when more data may be sent, or the zero time if it may be sent now.
func (t *throttle) throttledUntil() time.Time {
	if t.limit() == math.MaxInt64 {
		return time.Time{}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.debtUntil.After(t.clock.Now()) {
		return time.Time{}
	}
	return t.debtUntil
}

// throttles holds a broker's leader-side and follower-side replication throttles.
type throttles struct{ leader, follower throttle }

func newThrottles(o *Options) *throttles {
	limit := func(key config.Key[int64]) func() int64 {
		return func() int64 { return config.Get(o.Config(), key) }
	}
	wait := func() time.Duration { return config.Get(o.Config(), config.ReplicaFetchWaitMaxMs) }
	return &throttles{
		leader:   throttle{limit: limit(config.LeaderReplicationThrottledRate), clock: o.Clock, fetchWait: wait},
		follower: throttle{limit: limit(config.FollowerReplicationThrottledRate), clock: o.Clock, fetchWait: wait},
	}
}

// throttledReplicas is a topic's set of throttled replicas. It is a map because reassignment tools
// list every replica and every fetch looks up each of its partitions.
type throttledReplicas map[throttledReplica]struct{}

type throttledReplica struct{ partition, broker int32 }

// wildcardReplica represents "*" in a throttled replicas config.
var wildcardReplica = throttledReplica{-1, -1} //nolint:gochecknoglobals // immutable

// newThrottledReplicas parses config entries of the form "partition:broker" or "*".
func newThrottledReplicas(list []string) throttledReplicas {
	if len(list) == 0 {
		return nil
	}
	set := make(throttledReplicas, len(list))
	for _, entry := range list {
		p, b, _ := strings.Cut(entry, ":")
		partition, partitionErr := strconv.ParseInt(p, 10, 32)
		broker, brokerErr := strconv.ParseInt(b, 10, 32)
		switch {
		case entry == "*":
			set[wildcardReplica] = struct{}{}
		case partitionErr == nil && brokerErr == nil:
			// Values that overflow int32 cannot match a replica.
			set[throttledReplica{int32(partition), int32(broker)}] = struct{}{}
		}
	}
	return set
}

func (s throttledReplicas) contains(partition, broker int32) bool {
	_, wildcard := s[wildcardReplica]
	_, listed := s[throttledReplica{partition, broker}]
	return wildcard || listed
}

// isLeaderThrottled reports whether this broker's replica is in
// leader.replication.throttled.replicas. Reassignment tools list all source replicas there.
func (p *Partition) isLeaderThrottled() bool {
	return p.config.Load().throttledLeaders.contains(p.tp.Partition, p.manager.alterPartition.nodeID)
}

// ShouldThrottleFollower reports whether a fetch by follower must omit records: the leader's
// throttle is exceeded and the follower is not in sync.
func (p *Partition) ShouldThrottleFollower(follower int32) bool {
	if !p.isLeaderThrottled() || p.manager.throttles.leader.throttledUntil().IsZero() {
		return false
	}
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.isr != nil && !p.isr.inMaximalISR(follower)
}

// RecordReplicationBytesOut adds bytes sent to a follower to the stats and the leader throttle.
func (p *Partition) RecordReplicationBytesOut(bytes int) {
	p.AddStat(ReplicaBytesOut, int64(bytes))
	if p.isLeaderThrottled() {
		p.manager.throttles.leader.recordBytes(bytes)
	}
}

// followerThrottledUntil returns when this replica may fetch again, or the zero time if it may now.
func (p *Partition) followerThrottledUntil(nodeID int32) time.Time {
	if p.Lag() <= 0 || !p.config.Load().throttledFollowers.contains(p.tp.Partition, nodeID) {
		return time.Time{}
	}
	return p.manager.throttles.follower.throttledUntil()
}

// recordFetchedBytes charges bytes fetched from the leader to the follower throttle.
func (p *Partition) recordFetchedBytes(nodeID int32, bytes int) {
	if p.config.Load().throttledFollowers.contains(p.tp.Partition, nodeID) {
		p.manager.throttles.follower.recordBytes(bytes)
	}
}

// hasThrottledReplicas reports whether a replication throttle applies to any replica of the topic.
func (p *Partition) hasThrottledReplicas() bool {
	c := p.config.Load()
	return len(c.throttledLeaders)+len(c.throttledFollowers) > 0
}
