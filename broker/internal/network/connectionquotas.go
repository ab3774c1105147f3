package network

import (
	"context"
	"sync"
	"time"

	"minikafka/config"
)

// gate bounds the open connections of all listeners, in all and per address.
type gate struct {
	max      func() int          // read at each accept, as maxPerIP: both are dynamic configs
	maxPerIP func(ip string) int // may be another for some addresses
	reserve  int                 // so many more come in by listeners that only nodes of the cluster use

	mu    sync.Mutex
	open  int
	perIP map[string]int
	left  chan struct{} // one token whenever a connection ended
}

func newGate(maxAll func() int, maxPerIP func(ip string) int) *gate {
	return &gate{max: maxAll, maxPerIP: maxPerIP, perIP: map[string]int{}, left: make(chan struct{}, 1)}
}

// enter counts a connection in. Over the whole limit it waits, as Kafka does (nothing more is accepted
// meanwhile); over the address's limit it refuses at once.
func (g *gate) enter(ctx context.Context, ip string, node bool) bool {
	reserve := 0
	if node {
		reserve = g.reserve
	}
	for {
		most := g.maxPerIP(ip) // it may have to look up host names: nobody else waits for that
		g.mu.Lock()
		if g.perIP[ip] >= most {
			g.mu.Unlock()
			return false
		}
		if g.open < g.max()+reserve {
			g.open++
			g.perIP[ip]++
			full := g.open >= g.max()
			g.mu.Unlock()
			if !full {
				g.wake() // another listener may wait too
			}
			return true
		}
		g.mu.Unlock()
		select {
		case <-g.left:
		case <-time.After(time.Second): // the limit may have been raised
		case <-ctx.Done():
			return false
		}
	}
}

func (g *gate) leave(ip string) {
	g.mu.Lock()
	g.open--
	if g.perIP[ip]--; g.perIP[ip] <= 0 {
		delete(g.perIP, ip)
	}
	g.mu.Unlock()
	g.wake()
}

func (g *gate) wake() {
	select {
	case g.left <- struct{}{}:
	default:
	}
}

// leastConnections are always allowed, in all and per address, unless the node's own configuration says less: a dynamic one can
// only be changed back by somebody who can connect, and Kafka's tools need several connections.
const leastConnections = 16

// configuredConnectionQuotas returns quotas that follow the dynamic max.connections* configs.
func (s *Server) configuredConnectionQuotas() *gate {
	limit := func(k config.Key[int32]) func() int {
		least := min(config.Get(s.opts.StaticConfig, k), leastConnections)
		return func() int { return int(max(config.Get(s.opts.Config(), k), least)) }
	}
	_, most := FileDescriptorLimits()
	reserve := most / 10
	maxConnections := limit(config.MaxConnections)
	perIP, others := limit(config.MaxConnectionsPerIP), &addressLimits{log: s.opts.Logger}
	g := newGate(func() int { return min(most-reserve, maxConnections()) }, func(ip string) int {
		text := config.Get(s.opts.Config(), config.MaxConnectionsPerIPOverrides)
		most, ok := others.of(ip, text)
		switch {
		case !ok:
			return perIP()
		case text != config.Get(s.opts.StaticConfig, config.MaxConnectionsPerIPOverrides):
			return max(most, leastConnections)
		}
		return most
	})
	g.reserve = reserve
	return g
}
