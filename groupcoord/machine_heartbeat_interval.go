package groupcoord

import "time"

// Members learn of a rebalance only from heartbeat responses, so the heartbeat interval determines
// how long a rebalance takes. Kafka uses a fixed interval (5 s).
//
// Unless an interval is configured, this coordinator adapts it: short during a rebalance, and
// longer while the group is stable. Both intervals grow with the number of members on the
// __consumer_offsets partition, which bounds the shard's heartbeat rate.
const (
	// Target at most 100 heartbeats per second per shard when stable, and 500 when rebalancing.
	stableIntervalPerMember    = time.Second / 100
	rebalanceIntervalPerMember = time.Second / 500
	minStableInterval          = 500 * time.Millisecond
	minRebalanceInterval       = 100 * time.Millisecond
	// An unresponsive member can block a rebalance until its rebalance timeout, so the other
	// members back off. After time t without progress, each has sent about
	// 4*ln(t/minRebalanceInterval) heartbeats.
	rebalanceBackoffDivisor = 4
)

// heartbeatInterval returns the interval to send in a ConsumerGroupHeartbeat response.
func (m *Machine) heartbeatInterval(g *consumerGroup, c *ConsumerConfig) time.Duration {
	if c.HeartbeatIntervalSet {
		return c.HeartbeatInterval
	}
	members := m.shardMemberCount(g)
	interval := max(minStableInterval, scaleDuration(stableIntervalPerMember, members))
	if g.state() != ConsumerStable {
		rebalancing := max(
			minRebalanceInterval,
			scaleDuration(rebalanceIntervalPerMember, members),
			m.now.Sub(g.lastProgress)/rebalanceBackoffDivisor,
		)
		interval = min(interval, rebalancing)
	}
	return min(interval, c.HeartbeatInterval)
}

func scaleDuration(d time.Duration, n int) time.Duration { return time.Duration(int64(d) * int64(n)) }

// shardMemberCount returns the approximate number of consumer group members on this shard. The
// count is cached briefly.
func (m *Machine) shardMemberCount(g *consumerGroup) int {
	const cacheTTL = 200 * time.Millisecond
	if since := m.now.Sub(m.memberCountTime); since < 0 || since >= cacheTTL {
		m.memberCountTime = m.now
		m.cachedMemberCount = 0
		for _, other := range m.groups {
			if c, ok := other.(*consumerGroup); ok {
				m.cachedMemberCount += len(c.members)
			}
		}
	}
	return max(m.cachedMemberCount, len(g.members))
}
