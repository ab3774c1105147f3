package network

import (
	"errors"
	"sync/atomic"
	"time"

	"minikafka/internal/lib/membudget"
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
	// The counts of authentications since the listener was opened. They are 0 for PLAINTEXT.
	Authentications, FailedAuthentications     int64
	Reauthentications, FailedReauthentications int64
	// ExpiredSessions counts the connections that were closed for a request in an expired SASL session.
	ExpiredSessions int64
}

// authCounts holds the counters of [ListenerStats].
type authCounts struct {
	succeeded, failed, reauthSucceeded, reauthFailed, expired atomic.Int64
}

// countAuthClose counts a connection that closes because of its authentication.
func (c *conn) countAuthClose(reason error) {
	switch {
	case c.security == nil:
	case errors.Is(reason, errSessionExpired):
		c.security.counts.expired.Add(1)
	case !errors.As(reason, new(*authError)):
	case c.sasl != nil && c.sasl.authenticated:
		c.security.counts.reauthFailed.Add(1)
	default:
		c.security.counts.failed.Add(1)
	}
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
		if l.security != nil {
			counts := &l.security.counts
			entry.Authentications, entry.FailedAuthentications = counts.succeeded.Load(), counts.failed.Load()
			entry.Reauthentications = counts.reauthSucceeded.Load()
			entry.FailedReauthentications = counts.reauthFailed.Load()
			entry.ExpiredSessions = counts.expired.Load()
		}
		if l.security != nil && l.security.baseTLS != nil {
			entry.CertExpiry = earliestExpiringCert(l.security.currentTLSConfig()).NotAfter
		}
		stats.Listeners = append(stats.Listeners, entry)
	}
	return stats
}
