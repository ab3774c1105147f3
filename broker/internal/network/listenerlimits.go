package network

import (
	"math"
	"time"

	"minikafka/config"
)

// listenerLimits enforces max.connections and max.connection.creation.rate as set with a listener's
// prefix. They apply in addition to the node's limits.
type listenerLimits struct {
	connections *connectionQuotas
	rate        func() int // Connections per second.

	// The current one-second window. Only the accept loop uses these fields.
	windowStart time.Time
	accepted    int
}

func (s *Server) newListenerLimits(name string) *listenerLimits {
	limit := func(k config.Key[int32]) func() int {
		floor := int32(minDynamicConnectionLimit)
		if static, ok := s.opts.StaticConfig.ListenerLimit(name, k); ok {
			floor = min(floor, static)
		}
		return func() int {
			if n, ok := s.opts.Config().ListenerLimit(name, k); ok {
				return int(max(n, floor))
			}
			return math.MaxInt32
		}
	}
	return &listenerLimits{
		connections: newConnectionQuotas(limit(config.MaxConnections), func(string) int { return math.MaxInt32 }),
		rate:        limit(config.MaxConnectionCreationRate),
	}
}

// recordAccept counts a connection and returns how long the accept loop must pause to keep the
// rate.
func (m *listenerLimits) recordAccept(now time.Time) time.Duration {
	if now.Sub(m.windowStart) >= time.Second {
		m.windowStart = now
		m.accepted = 0
	}
	m.accepted++
	if m.accepted <= m.rate() {
		return 0
	}
	m.windowStart = m.windowStart.Add(time.Second)
	m.accepted = 1
	return min(m.windowStart.Sub(now), time.Second)
}

// acquireSlot takes a connection slot of the listener and one of the node, and reports whether it
// succeeded.
func (l *listener) acquireSlot(ip string) bool {
	if l.limits != nil {
		l.throttleAccept(l.limits.recordAccept(l.group.clock.Now()))
		if !l.limits.connections.acquire(l.ctx, "", false) {
			return false
		}
	}
	ok := l.connQuotas.acquire(l.ctx, ip, l.clusterInternal)
	if !ok && l.limits != nil {
		l.limits.connections.release("")
	}
	return ok
}

func (l *listener) releaseSlot(ip string) {
	l.connQuotas.release(ip)
	if l.limits != nil {
		l.limits.connections.release("")
	}
}
