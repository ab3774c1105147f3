package schemaregistry

import (
	"context"
	"encoding/json"
	"errors"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/lib/textfile"
	"minikafka/internal/server/coordinator"
	"minikafka/internal/server/security"
	"minikafka/internal/spec/registryspec"
)

// call is the state of one request on one broker.
type call struct {
	service *Service
	request *registryspec.Request
	client  security.Client
	route   *route
	query   url.Values
	// context is the context in a path that starts with /contexts/{context}.
	context string
	// These fields hold the parameters in the path. A route without a subject has globalScope.
	requestedSubject, guid string
	number, id             int32
	// hasCreatedTopic is true once an attempt has created the registry's topic.
	hasCreatedTopic bool

	// The remaining fields belong to one attempt.

	leadership *leadership // Nil if the topic does not exist.
	// subject is requestedSubject, or the subject for which that is an alias.
	subject        string
	cacheable      *registryspec.Cacheable
	mayHaveWritten bool
	// needsTopic is true if the request would have changed a registry that has no topic yet.
	needsTopic bool
}

// read runs f on the registry's committed state. f may run on another goroutine, and after read has returned an
// error. It must therefore only write variables that the caller uses after a success.
func (c *call) read(ctx context.Context, f func(*Machine) error) error {
	if c.leadership == nil {
		return f(c.service.emptyMachine())
	}
	return c.leadership.read(ctx, f)
}

// update is like read for an f that returns records, and returns once they are committed. growth estimates the
// bytes of memory that they add. It is 0 for a deletion, which must succeed when memory is exhausted.
func (c *call) update(ctx context.Context, growth int, f func(*Machine) ([]coordinator.Record, error)) error {
	l := c.leadership
	if l == nil {
		records, err := f(c.service.emptyMachine())
		c.needsTopic = err == nil && len(records) > 0
		if c.needsTopic {
			return retriableError(codeStorage, "The registry's topic does not exist yet.")
		}
		return err
	}
	if err := l.checkWritable(ctx); err != nil {
		return err
	}
	var hasRecords atomic.Bool
	err := l.run(ctx, l.Write, func(m *Machine) ([]coordinator.Record, error) {
		records, err := f(m)
		if err != nil || len(records) == 0 {
			return nil, err
		}
		hasRecords.Store(true)
		return l.admit(m, c.client.Host, records, growth)
	})
	c.mayHaveWritten = c.mayHaveWritten || hasRecords.Load() || ctx.Err() != nil
	if err == nil && hasRecords.Load() {
		l.isOwner.Store(true)
		if growth == 0 {
			c.service.sets.deletions.Add(1)
		}
		// Metrics and memory then reflect the change.
		l.Read(func(m *Machine, _ time.Time, from coordinator.Token) coordinator.Result {
			l.measure(m)
			return coordinator.Result{Replies: []coordinator.Reply{{Token: from}}}
		})
	}
	return err
}

// flag returns a boolean parameter. Python's client sends "True" and "False".
func (c *call) flag(name string) bool { return strings.EqualFold(c.query.Get(name), "true") }

// format returns the parameter "format", or "" if its value is unknown.
func (c *call) format() string {
	for _, known := range []string{serializedFormat, resolvedFormat} {
		if strings.EqualFold(c.query.Get("format"), known) {
			return known
		}
	}
	return ""
}

// subjectParameter returns the canonical name of the subject or subject prefix in a parameter.
func (c *call) subjectParameter(name string) string {
	value := c.query.Get(name)
	if strings.HasPrefix(value, anyContext) {
		return value
	}
	return qualify(c.context, value)
}

// paginate applies the parameters "offset" and "limit". A negative limit means none. The result is not nil.
func paginate[T any](c *call, all []T) ([]T, error) {
	bounds := [2]int{0, -1}
	for i, name := range []string{"offset", "limit"} {
		if text := c.query.Get(name); text != "" {
			var err error
			bounds[i], err = strconv.Atoi(text)
			if err != nil {
				return nil, newError(codeBadRequest, "The parameter %s must be an integer, not %q.", name, text)
			}
		}
	}
	page := all[min(max(bounds[0], 0), len(all)):]
	if limit := bounds[1]; limit >= 0 && limit < len(page) {
		page = page[:limit]
	}
	if page == nil {
		page = []T{}
	}
	return page, nil
}

// decodeBody decodes the request's JSON body. Like Confluent's registry, it ignores unknown fields.
func (c *call) decodeBody(into any) error {
	if len(c.request.Body) == 0 {
		return newError(codeUnsupported, "The request needs a JSON body.")
	}
	text, err := textfile.Decode("", c.request.Body)
	if err == nil {
		err = json.Unmarshal(text, into)
	}
	if err != nil {
		return newError(codeBadRequest, "Invalid request body: %v", err)
	}
	return nil
}

// isAllowed checks an ACL without auditing it. scope is a subject, or else stands for the cluster. It is safe
// for use on the event loop.
func (c *call) isAllowed(op kmsg.ACLOperation, scope string) bool {
	_, decision := c.decide(op, scope)
	return decision.Allowed
}

func (c *call) mayRead(subject string) bool { return c.isAllowed(kmsg.ACLOperationDescribe, subject) }

func (c *call) decide(op kmsg.ACLOperation, scope string) (security.Action, security.Decision) {
	authorizer := c.service.o.Authorizer
	if authorizer == nil {
		return security.Action{}, security.Decision{Allowed: true}
	}
	action := security.Action{
		Operation: op, ResourceType: kmsg.ACLResourceTypeCluster, Name: security.ClusterResourceName, API: c.route.api,
	}
	if isSubject(scope) {
		action.ResourceType, action.Name = kmsg.ACLResourceTypeTopic, registryspec.ACLTopic(scope)
	}
	return action, authorizer.Authorize(&c.client, op, action.ResourceType, action.Name)
}

// authorize is like isAllowed, but audits the decision and returns the API error for a denial.
func (c *call) authorize(op kmsg.ACLOperation, scope string) error {
	if c.service.o.Authorizer == nil {
		return nil
	}
	action, decision := c.decide(op, scope)
	c.service.o.Audit.LogDecision(&c.client, action, decision)
	switch {
	case decision.Allowed:
		return nil
	case isSubject(scope):
		return newError(codeForbidden, "%s is denied access to the subject %s, which needs the ACL %s on the topic %s.",
			c.client.Principal, scope, op, action.Name)
	}
	return newError(codeForbidden, "%s is denied access; the request needs the ACL %s on the cluster.",
		c.client.Principal, op)
}

// authorizeSubject authorizes op on the subject in the path, resolves an alias, and authorizes op on its target.
func (c *call) authorizeSubject(ctx context.Context, op kmsg.ACLOperation) error {
	if err := c.authorize(op, c.subject); err != nil {
		return err
	}
	target := ""
	requested := c.subject
	if err := c.read(ctx, func(m *Machine) error { target = m.resolveAlias(requested); return nil }); err != nil {
		return err
	}
	c.subject = target
	if target == requested {
		return nil
	}
	if !isSubject(target) {
		return newError(codeInvalidSubject, "The alias %s stands for %q, which is not a subject.", requested, target)
	}
	return c.authorize(op, target)
}

// audit logs a change that the ACL check has not logged.
func (c *call) audit(message string, attrs ...any) {
	c.service.o.Audit.LogEvent(&c.client, message, attrs...)
}

// awaitDenialThrottle delays or rejects the request of a principal that floods the audit log with denied changes.
func (c *call) awaitDenialThrottle(ctx context.Context) error {
	audit := c.service.o.Audit
	if !audit.IsThrottling() {
		return nil
	}
	if wait, ok := audit.AdmitRequest(c.client.Principal, c.route.api, len(c.request.Body)); ok {
		select {
		case <-time.After(wait):
			return nil
		case <-ctx.Done():
		}
	}
	return newError(codeThrottled, "Too many changes of %s were denied; correct its ACLs.", c.client.Principal)
}

// responseError returns the error in a response whose status is not 200.
func responseError(resp *registryspec.Response) error {
	e := new(apiError)
	if json.Unmarshal(resp.Body, e) != nil {
		return errors.New("invalid response with the status " + strconv.Itoa(resp.Status))
	}
	return e
}
