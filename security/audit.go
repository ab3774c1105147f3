package security

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/metadata"
)

// Action is an operation on a resource that needs authorization, with the API that requested it. It
// corresponds to Kafka's Action.
type Action struct {
	Operation    kmsg.ACLOperation
	ResourceType kmsg.ACLResourceType
	Name, API    string
}

// AuditLogger logs denied actions and allowed mutations. So that logging cannot slow requests down,
// it logs each distinct denial once per denialLogInterval, up to maxDistinctDenials.
type AuditLogger struct {
	log *slog.Logger
	now func() time.Time

	mu            sync.Mutex
	intervalStart time.Time
	logged        map[denialKey]struct{} // Denials already logged in this interval.
	suppressed    int                    // Number of denials not logged in this interval.
}

// denialKey identifies duplicate denials.
type denialKey struct {
	client Client
	Action
}

const (
	denialLogInterval  = 10 * time.Second
	maxDistinctDenials = 1000
	maxLoggedNameBytes = 256 // Topic names have at most 249 bytes.
)

// NewAuditLogger returns an AuditLogger that writes to log and uses now for rate limiting.
func NewAuditLogger(log *slog.Logger, now func() time.Time) *AuditLogger {
	return &AuditLogger{log: log, now: now}
}

// LogDecision logs an authorization decision if it is a denial or an allowed mutation.
func (a *AuditLogger) LogDecision(c *Client, action Action, d Decision) {
	// Truncate the client-supplied name.
	action.Name = action.Name[:min(len(action.Name), maxLoggedNameBytes)]
	switch {
	case !d.Allowed:
		if a.shouldLogDenial(denialKey{*c, action}) {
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
			"resource", action.ResourceType.String()+":"+action.Name, "request", action.API, "rule", d.Rule())
	}
}

// shouldLogDenial applies the rate limit to a denial. When a new interval starts, it logs the
// number of denials suppressed in the previous interval.
func (a *AuditLogger) shouldLogDenial(r denialKey) bool {
	a.mu.Lock()
	now, suppressed := a.now(), 0
	if a.logged == nil || now.Sub(a.intervalStart) >= denialLogInterval {
		suppressed = a.suppressed
		a.logged, a.intervalStart, a.suppressed = map[denialKey]struct{}{}, now, 0
	}
	_, known := a.logged[r]
	first := !known && len(a.logged) < maxDistinctDenials
	if first {
		r.Name = strings.Clone(r.Name) // Do not retain the untruncated name, which can be 32 KiB.
		a.logged[r] = struct{}{}
	} else {
		a.suppressed++
	}
	a.mu.Unlock()
	if suppressed > 0 {
		a.log.Info("suppressed repeated or excess authorization denials", "suppressed", suppressed)
	}
	return first
}
