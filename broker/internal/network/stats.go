package network

import (
	"time"

	"minikafka/internal/membudget"
)

// Stats is a snapshot of the counters of all broker and controller listeners.
type Stats struct {
	Listeners []ListenerStats
	// Requests has an entry for each API that has received a request.
	Requests []APIStats
	// QueuedRequests is the number of requests that are waiting for memory.
	QueuedRequests int
	// Handshakes is the memory of new connections, which is limited even without a memory budget.
	Handshakes membudget.Usage
}

// ListenerStats describes the current state of one listener.
type ListenerStats struct {
	Name        string
	Connections int
	// CertExpiry is the earliest NotAfter of the listener's certificates. It is zero without TLS.
	CertExpiry time.Time
}

// Stats returns the current counters. It is safe for concurrent use after Bind.
func (s *Server) Stats() Stats {
	stats := Stats{
		Requests:       s.requestStats(),
		Handshakes:     s.Broker.handshakes.account.Usage(),
		QueuedRequests: s.Broker.pools.queuedRequests() + s.Controller.pools.queuedRequests(),
	}
	for _, l := range s.allListeners() {
		l.mu.Lock()
		entry := ListenerStats{Name: l.name, Connections: len(l.conns)}
		l.mu.Unlock()
		if l.security != nil && l.security.baseTLS != nil {
			entry.CertExpiry = earliestExpiringCert(l.security.currentTLSConfig()).NotAfter
		}
		stats.Listeners = append(stats.Listeners, entry)
	}
	return stats
}
