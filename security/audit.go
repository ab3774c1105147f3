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

// Question is what a client asked for: an operation on a resource, in a request of an API.
type Question struct {
	Operation kmsg.ACLOperation
	On        kmsg.ACLResourceType
	Name, API string
}

// Audit writes down what was refused, and who changed what. It never holds up a request: of refusals for the same reason one
// line in refusalPause is written, and at most mostReasons different ones.
type Audit struct {
	log *slog.Logger
	now func() time.Time

	mu      sync.Mutex
	since   time.Time
	reasons map[reason]struct{} // that have their line since then
	more    int                 // refusals without a line of their own
}

// reason is what makes two refusals the same.
type reason struct {
	client Client
	Question
}

const (
	refusalPause = 10 * time.Second
	mostReasons  = 1000
	longestName  = 256 // bytes; a topic's has 249
)

// NewAudit writes to a logger of its own.
func NewAudit(log *slog.Logger, now func() time.Time) *Audit { return &Audit{log: log, now: now} }

// Decided notes a decision: a refusal, or that a change was allowed.
func (a *Audit) Decided(c *Client, q Question, d Decision) {
	q.Name = q.Name[:min(len(q.Name), longestName)] // whoever asks chose it
	switch {
	case !d.Allowed:
		if a.first(reason{*c, q}) {
			a.write("Denied", c, q, d)
		}
	case changes(q.Operation):
		a.write("Allowed", c, q, d)
	}
}

// ChangedACL notes an entry that was added or removed.
func (a *Audit) ChangedACL(c *Client, what string, e *metadata.AccessControlEntryRecord) {
	a.log.Info(what, "principal", c.Principal, "host", c.Host, "acl", EntryText(e))
}

func changes(op kmsg.ACLOperation) bool {
	switch op { //nolint:exhaustive // the others leave topics, groups and configurations as they are
	case kmsg.ACLOperationCreate, kmsg.ACLOperationDelete, kmsg.ACLOperationAlter, kmsg.ACLOperationAlterConfigs:
		return true
	}
	return false
}

func (a *Audit) write(decision string, c *Client, q Question, d Decision) {
	if a.log.Enabled(context.Background(), slog.LevelInfo) {
		a.log.Info(decision, "principal", c.Principal, "host", c.Host, "operation", q.Operation.String(),
			"resource", q.On.String()+":"+q.Name, "request", q.API, "rule", d.Rule())
	}
}

// first says whether a refusal gets a line. When the pause is over, one line says how many had none.
func (a *Audit) first(r reason) bool {
	a.mu.Lock()
	now, silent := a.now(), 0
	if a.reasons == nil || now.Sub(a.since) >= refusalPause {
		silent = a.more
		a.reasons, a.since, a.more = map[reason]struct{}{}, now, 0
	}
	_, known := a.reasons[r]
	first := !known && len(a.reasons) < mostReasons
	if first {
		r.Name = strings.Clone(r.Name) // else all of a name stays in memory, of up to 32 KiB
		a.reasons[r] = struct{}{}
	} else {
		a.more++
	}
	a.mu.Unlock()
	if silent > 0 {
		a.log.Info("Denied again, for the reasons above or more of them", "times", silent)
	}
	return first
}
