package security

import (
	"context"
	"hash/maphash"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
)

// Action is an operation on a resource that needs authorization, with the API that requested it. It
// corresponds to Kafka's Action.
type Action struct {
	Operation    kmsg.ACLOperation
	ResourceType kmsg.ACLResourceType
	Name, API    string
}

// isReadOnly reports whether the action's request cannot change anything. The API matters, because
// a request such as DeleteTopics can be denied for lack of the DESCRIBE permission.
func (a Action) isReadOnly() bool {
	switch a.API {
	case "Fetch", "Metadata", "OffsetFetch", "FindCoordinator", "OffsetForLeaderEpoch":
		return !isMutation(a.Operation) // Metadata can create topics.
	}
	return strings.HasPrefix(a.API, "List") || strings.Contains(a.API, "Describe")
}

// AuditLogger logs logins, denied actions and changes. Identical logins and denials are logged once
// per denialLogInterval. Further limits apply per client, so one client cannot suppress another's
// entries. Changes, whether allowed or denied, are never dropped; see denialThrottle. A nil
// *AuditLogger logs no logins or credential changes.
type AuditLogger struct {
	log  *slog.Logger
	now  func() time.Time
	seed maphash.Seed

	throttle denialThrottle

	mu            sync.Mutex
	intervalStart time.Time
	logged        map[uint64]struct{} // Hashes of the events already logged in this interval.
	clients       map[Client]*auditCounts
	// flushScheduled is true while a timer is pending to report this interval's suppressed events.
	flushScheduled bool
}

// auditCounts counts one client's events in the current interval.
type auditCounts struct {
	limited    int // Logged events that are subject to a limit.
	suppressed int
}

const (
	denialLogInterval = 10 * time.Second
	// maxDistinctDenials limits the denied read-only actions logged per client and interval.
	maxDistinctDenials = 1000
	// maxFailedLogins limits the distinct failed logins logged per address and interval.
	maxFailedLogins = 100
	// maxFailedLoginHosts bounds memory: further addresses in an interval share one limit.
	maxFailedLoginHosts = 1000
	// maxLoggedHashes bounds the memory for deduplication. Beyond it, duplicates are logged.
	maxLoggedHashes    = 1 << 16
	maxLoggedNameBytes = 256 // Topic names have at most 249 bytes.
	noAuditLimit       = -1
)

// NewAuditLogger returns an AuditLogger that writes to log and uses now for rate limiting.
func NewAuditLogger(log *slog.Logger, now func() time.Time) *AuditLogger {
	a := &AuditLogger{log: log, now: now, seed: maphash.MakeSeed()}
	a.throttle.debts = map[string]*denialDebt{}
	return a
}

// LogDecision logs an authorization decision if it is a denial or an allowed mutation.
func (a *AuditLogger) LogDecision(c *Client, action Action, d Decision) {
	switch {
	case !d.Allowed && action.isReadOnly():
		if a.admit(*c, action, maxDistinctDenials) {
			a.write("Denied", c, action, d)
		}
	case !d.Allowed:
		if a.admit(*c, action, noAuditLimit) {
			a.throttle.charge(c.Principal, action.API, a.now())
			a.write("Denied", c, action, d)
		}
	case isMutation(action.Operation):
		a.write("Allowed", c, action, d)
	}
}

// LogACLChange logs the creation or deletion of an ACL.
func (a *AuditLogger) LogACLChange(c *Client, message string, e *metadata.AccessControlEntryRecord) {
	a.log.Info(message, "principal", c.Principal, "host", c.Host, "acl", FormatACL(e))
}

// LogEvent logs an event that c caused, such as a password change, without any rate limit. attrs
// are slog key-value pairs and must not contain secrets.
func (a *AuditLogger) LogEvent(c *Client, message string, attrs ...any) {
	if a != nil {
		a.log.Info(message, append([]any{"principal", c.Principal, "host", c.Host}, attrs...)...)
	}
}

// LogLogin logs a successful authentication. mechanism is a SASL mechanism, or "SSL" for a client
// certificate. tokenID is empty unless the client used a delegation token.
func (a *AuditLogger) LogLogin(c *Client, listener, mechanism, tokenID string) {
	if a == nil || !a.admit(*c, [...]string{listener, mechanism, tokenID}, noAuditLimit) {
		return
	}
	attrs := []any{"listener", listener, "mechanism", mechanism}
	if tokenID != "" {
		attrs = append(attrs, "tokenId", tokenID)
	}
	a.LogEvent(c, "Authenticated", attrs...)
}

// LogFailedLogin logs a failed authentication from host. user is the name that the client claimed,
// or empty if it is unknown.
func (a *AuditLogger) LogFailedLogin(host, listener, mechanism, user string) {
	if a != nil && a.admit(Client{Host: host}, [...]string{listener, mechanism, user}, maxFailedLogins) {
		a.log.Info("Authentication failed",
			"user", truncateName(user), "host", host, "listener", listener, "mechanism", mechanism)
	}
}

func truncateName(name string) string { return name[:min(len(name), maxLoggedNameBytes)] }

func isMutation(op kmsg.ACLOperation) bool {
	switch op { //nolint:exhaustive // other operations do not modify topics, groups or configs
	case kmsg.ACLOperationCreate, kmsg.ACLOperationDelete, kmsg.ACLOperationAlter, kmsg.ACLOperationAlterConfigs:
		return true
	}
	return false
}

func (a *AuditLogger) write(decision string, c *Client, action Action, d Decision) {
	if a.log.Enabled(context.Background(), slog.LevelInfo) {
		a.log.Info(decision, "principal", c.Principal, "host", c.Host, "operation", action.Operation.String(),
			"resource", action.ResourceType.String()+":"+truncateName(action.Name), "request", action.API,
			"rule", d.Rule())
	}
}

// admit reports whether to log a client's event, which must be comparable. limit is the maximum
// number of such events per client and interval, or noAuditLimit.
func (a *AuditLogger) admit(c Client, event any, limit int) bool {
	a.flush()
	hash := maphash.Comparable(a.seed, [...]any{c, event})
	a.mu.Lock()
	defer a.mu.Unlock()
	if c.Principal == "" && a.clients[c] == nil && len(a.clients) >= maxFailedLoginHosts {
		c.Host = WildcardHost
	}
	counts := a.clients[c]
	if counts == nil {
		counts = new(auditCounts)
		a.clients[c] = counts
	}
	_, duplicate := a.logged[hash]
	isOverLimit := limit != noAuditLimit && counts.limited >= limit
	switch {
	case duplicate || isOverLimit:
		counts.suppressed++
		if !a.flushScheduled {
			a.flushScheduled = true
			time.AfterFunc(denialLogInterval, a.flush)
		}
		return false
	case limit != noAuditLimit:
		counts.limited++
	}
	if len(a.logged) < maxLoggedHashes {
		a.logged[hash] = struct{}{}
	}
	return true
}

// flush starts a new interval if the current interval has ended, and logs how many events of each
// client were suppressed in it.
func (a *AuditLogger) flush() {
	var ended map[Client]*auditCounts
	a.mu.Lock()
	if now := a.now(); a.logged == nil || now.Sub(a.intervalStart) >= denialLogInterval {
		ended = a.clients
		a.throttle.expire(now)
		a.logged, a.clients, a.intervalStart, a.flushScheduled = map[uint64]struct{}{}, map[Client]*auditCounts{}, now,
			false
	}
	a.mu.Unlock()
	for c, counts := range ended {
		if counts.suppressed > 0 {
			a.LogEvent(&c, "suppressed repeated or excess audit entries", "suppressed", counts.suppressed)
		}
	}
}
