package replication

import (
	"cmp"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/logstore"
)

// FetchFailureReason classifies why a follower cannot replicate. It is used as a metric label.
type FetchFailureReason string

// Reasons for a FetchFailure.
const (
	FetchUnreachable    FetchFailureReason = "unreachable"    // A connection or request failed.
	FetchDNS            FetchFailureReason = "dns"            // The leader's host name does not resolve.
	FetchAuthentication FetchFailureReason = "authentication" // The TLS or SASL handshake failed.
	FetchAuthorization  FetchFailureReason = "authorization"  // The leader denied the fetch.
	FetchTieredStorage  FetchFailureReason = "tiered_storage" // The records are in remote storage.
	FetchNoEndpoint     FetchFailureReason = "no_endpoint"    // The leader lacks the listener.
	FetchLeaderError    FetchFailureReason = "leader_error"   // The leader returned another error.
	FetchLocalLog       FetchFailureReason = "local_log"      // An append or truncation failed.
)

// FetchFailureReasons returns all reasons.
func FetchFailureReasons() []FetchFailureReason {
	return []FetchFailureReason{
		FetchUnreachable, FetchDNS, FetchAuthentication, FetchAuthorization, FetchTieredStorage, FetchNoEndpoint,
		FetchLeaderError, FetchLocalLog,
	}
}

// Advice returns a sentence that tells an operator how to fix the failure.
func (r FetchFailureReason) Advice() string {
	return map[FetchFailureReason]string{
		FetchUnreachable:    "check that the leader is running and that its advertised inter-broker address is reachable from this broker",
		FetchDNS:            "check that the leader's advertised host name resolves on this broker",
		FetchAuthentication: "check the certificates and SASL credentials of the inter-broker listener",
		FetchAuthorization:  "add this broker's principal to super.users or allow it ClusterAction on the cluster",
		FetchTieredStorage:  "the leader has moved the records to tiered storage, which is not supported; keep this partition on Apache Kafka brokers",
		FetchNoEndpoint:     "add the listener in inter.broker.listener.name to the leader's advertised.listeners",
		FetchLeaderError:    "see the leader's log",
		FetchLocalLog:       "check this broker's log directory, and the leader's copy if the error reports corrupt records",
	}[r]
}

// FetchFailure describes a follower replica whose fetches have failed continuously.
type FetchFailure struct {
	logstore.TopicPartition
	Leader int32
	Reason FetchFailureReason
	Err    error     // The most recent error.
	Since  time.Time // Time of the first failure since the last success.
}

const (
	// fetchFailureGrace is the time for which a failure is not reported. Fetches fail briefly
	// whenever the leader and the follower learn of a metadata change at different times.
	fetchFailureGrace = 2 * time.Second
	// fetchFailureLogInterval is the minimum time between a fetcher's log lines for one reason.
	fetchFailureLogInterval = 30 * time.Second
)

// failureState is the current failure of a connection or partition. The zero value means none.
type failureState struct {
	reason FetchFailureReason
	err    error
	since  time.Time
}

func (s *failureState) record(reason FetchFailureReason, err error, now time.Time) {
	if s.err == nil {
		s.since = now
	}
	s.reason = reason
	s.err = err
}

// reportable reports whether there is a failure that does not belong to a normal leader change.
func (s *failureState) reportable(now time.Time) bool {
	if s.err == nil {
		return false
	}
	return s.reason == FetchLocalLog || now.Sub(s.since) >= fetchFailureGrace
}

func (s *failureState) describe(p *Partition, leader int32) FetchFailure {
	return FetchFailure{TopicPartition: p.tp, Leader: leader, Reason: s.reason, Err: s.err, Since: s.since}
}

// classifyFetchError returns the reason for an error of a request to the leader.
func classifyFetchError(err error) FetchFailureReason {
	var apiErr *kerr.Error
	var dnsErr *net.DNSError
	var certErr *tls.CertificateVerificationError
	var opErr *net.OpError
	switch {
	case errors.Is(err, kerr.OffsetMovedToTieredStorage):
		return FetchTieredStorage
	case errors.Is(err, kerr.TopicAuthorizationFailed), errors.Is(err, kerr.ClusterAuthorizationFailed):
		return FetchAuthorization
	case errors.Is(err, kerr.SaslAuthenticationFailed), errors.Is(err, kerr.UnsupportedSaslMechanism),
		errors.As(err, &certErr),
		errors.As(err, &opErr) && opErr.Op == "remote error": // crypto/tls reports alerts this way.
		return FetchAuthentication
	case errors.As(err, &apiErr):
		return FetchLeaderError
	case errors.As(err, &dnsErr):
		return FetchDNS
	}
	return FetchUnreachable
}

// failureLog rate-limits a fetcher's failure reports. It is owned by the fetcher goroutine.
type failureLog struct {
	pending   bool // A failure was recorded since the last check that found none.
	reported  bool // A failure was logged, and the recovery was not.
	nextCheck time.Time
	lastLine  map[FetchFailureReason]time.Time
}

// recordFailure updates the state of the connection or of one partition.
func (f *fetcher) recordFailure(s *failureState, reason FetchFailureReason, err error, at time.Time) {
	f.failureLog.pending = true
	f.mu.Lock()
	defer f.mu.Unlock()
	s.record(reason, err, at)
}

// clearFailure ends a failure. Only the fetcher goroutine writes s, so it can read s without mu.
func (f *fetcher) clearFailure(s *failureState) {
	if s.err != nil {
		f.mu.Lock()
		defer f.mu.Unlock()
		*s = failureState{}
	}
}

// failures returns the reportable failures, and whether any failure exists, even a recent one.
func (f *fetcher) failures(now time.Time) (list []FetchFailure, failing bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range f.partitions {
		s := &p.failure
		if f.connFailure.reportable(now) {
			s = &f.connFailure
		}
		if s.reportable(now) {
			list = append(list, s.describe(p.p, f.leader))
		}
		failing = failing || s.err != nil
	}
	return list, failing || f.connFailure.err != nil
}

// logFailures logs one line per reason for all failing partitions, and one line after recovery.
func (f *fetcher) logFailures() {
	l := &f.failureLog
	if !l.pending {
		return
	}
	now := f.o.clock.Now()
	if now.Before(l.nextCheck) {
		return
	}
	l.nextCheck = now.Add(time.Second)
	list, failing := f.failures(now)
	l.pending = failing
	if !failing && l.reported {
		l.reported = false
		f.o.logger.Info("replication from leader recovered", "leader", f.leader, "address", f.address)
	}
	sortFailures(list)
	counts := map[FetchFailureReason]int{}
	for i := range list {
		counts[list[i].Reason]++
	}
	for _, first := range list {
		if last, ok := l.lastLine[first.Reason]; ok && now.Sub(last) < fetchFailureLogInterval {
			continue
		}
		l.lastLine[first.Reason] = now
		l.reported = true
		f.o.logger.Warn("failed to replicate from leader; "+first.Reason.Advice(),
			"leader", f.leader, "address", f.address,
			"reason", string(first.Reason), "partitions", counts[first.Reason], "topic", first.Topic,
			"partition", first.Partition,
			"duration", now.Sub(first.Since).Round(time.Second), "error", first.Err)
	}
}

func sortFailures(list []FetchFailure) {
	slices.SortFunc(list, func(a, b FetchFailure) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
}

// FetchFailures returns the follower replicas that cannot replicate, sorted by topic and partition.
// It omits remote failures that have lasted less than two seconds. It performs no I/O.
func (m *Manager) FetchFailures() []FetchFailure {
	list := m.fetchers.failures(m.o.Clock.Now())
	sortFailures(list)
	return list
}
