package network

import (
	"context"
	"net"
	"sync"
	"time"

	"minikafka/config"
)

// connectionQuotas limits the open connections across all listeners, in total and per IP address.
// It corresponds to Apache Kafka's ConnectionQuotas.
type connectionQuotas struct {
	// max returns the limit on all open connections. Like maxPerIP, it follows a dynamic config and
	// is called on every accept.
	max      func() int
	maxPerIP func(ip string) int // Per-IP limit, with overrides applied.
	// Extra connections allowed on inter-broker and controller listeners.
	reserve int

	mu        sync.Mutex
	open      int
	perIP     map[string]int
	slotFreed chan struct{} // Signaled when a connection slot may be free.
}

func newConnectionQuotas(maxTotal func() int, maxPerIP func(ip string) int) *connectionQuotas {
	return &connectionQuotas{
		max:       maxTotal,
		maxPerIP:  maxPerIP,
		perIP:     map[string]int{},
		slotFreed: make(chan struct{}, 1),
	}
}

// acquire takes a connection slot and reports whether it succeeded. At the total limit it blocks,
// which pauses the accept loop as in Apache Kafka. At the per-IP limit it fails immediately.
func (q *connectionQuotas) acquire(ctx context.Context, ip string, clusterInternal bool) bool {
	reserve := 0
	if clusterInternal {
		reserve = q.reserve
	}
	for {
		maxConns := q.maxPerIP(ip) // Called without the lock because it may do DNS lookups.
		q.mu.Lock()
		if q.perIP[ip] >= maxConns {
			q.mu.Unlock()
			return false
		}
		if q.open < q.max()+reserve {
			q.open++
			q.perIP[ip]++
			full := q.open >= q.max()
			q.mu.Unlock()
			if !full {
				q.wakeWaiter() // Another listener may also be waiting for a slot.
			}
			return true
		}
		q.mu.Unlock()
		select {
		case <-q.slotFreed:
		case <-time.After(time.Second): // Poll in case the limit was raised.
		case <-ctx.Done():
			return false
		}
	}
}

func (q *connectionQuotas) release(ip string) {
	q.mu.Lock()
	q.open--
	q.perIP[ip]--
	if q.perIP[ip] <= 0 {
		delete(q.perIP, ip)
	}
	q.mu.Unlock()
	q.wakeWaiter()
}

func (q *connectionQuotas) wakeWaiter() {
	select {
	case q.slotFreed <- struct{}{}:
	default:
	}
}

// minDynamicConnectionLimit is the floor for dynamically set total and per-IP connection limits,
// unless the static config is lower. An operator must be able to connect to revert a dynamic
// config, and Kafka's tools need several connections.
const minDynamicConnectionLimit = 16

// configuredConnectionQuotas returns quotas that follow the dynamic max.connections* configs.
func (s *Server) configuredConnectionQuotas() *connectionQuotas {
	limit := func(k config.Key[int32]) func() int {
		floor := min(config.Get(s.opts.StaticConfig, k), minDynamicConnectionLimit)
		return func() int { return int(max(config.Get(s.opts.Config(), k), floor)) }
	}
	_, maxConns := FileDescriptorLimits()
	reserve := maxConns / 10
	maxConnections := limit(config.MaxConnections)
	perIP := limit(config.MaxConnectionsPerIP)
	overrides := &ipLimitOverrides{log: s.opts.Logger}
	q := newConnectionQuotas(func() int { return min(maxConns-reserve, maxConnections()) }, func(ip string) int {
		spec := config.Get(s.opts.Config(), config.MaxConnectionsPerIPOverrides)
		maxConns, ok := overrides.lookup(ip, spec)
		switch {
		case !ok:
			return perIP()
		case spec != config.Get(s.opts.StaticConfig, config.MaxConnectionsPerIPOverrides) &&
			net.ParseIP(ip).IsLoopback():
			// CheckIPLimitOverrides rejects a lower limit, but Apache Kafka may have stored one.
			return max(maxConns, minDynamicConnectionLimit)
		}
		return maxConns
	})
	q.reserve = reserve
	return q
}

// AcceptsConnectionsFrom reports whether max.connections.per.ip and its overrides allow an IP address
// any connection. It is valid after Bind.
func (s *Server) AcceptsConnectionsFrom(ip string) bool { return s.connQuotas.maxPerIP(ip) > 0 }
