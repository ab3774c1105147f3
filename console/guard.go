package console

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	"minikafka/admin"
	"minikafka/internal/kclient"
)

// This file applies the guard of package admin to the console's changes. These query parameters control it:
//
//   - allowDataLoss=true, allowWiderAccess=true and yes=true accept side effects, like the flags of the CLI.
//   - ask=true makes the caller count as a terminal: a deletion needs allowDataLoss too. The UI always sets it.
//   - check=true returns the effects instead of making the change.

// mutation is the handler of a request that modifies the cluster, with what it can destroy or open up. Create it
// with guarded or harmless.
type mutation struct {
	handle handlerFunc
	kinds  []admin.EffectKind
	// whyHarmless explains why a mutation without kinds loses nothing and grants nothing as a side effect.
	whyHarmless string
	parameters  parameters // Those besides guardParameters.
}

// reading declares the query parameters of the handler.
func (m mutation) reading(p parameters) mutation {
	m.parameters = p
	return m
}

// guarded declares a handler that passes effects of the given kinds to confirm before its first write.
func guarded(handle handlerFunc, kinds ...admin.EffectKind) mutation {
	return mutation{handle: handle, kinds: kinds}
}

// harmless declares a handler that has no effects.
func harmless(handle handlerFunc, why string) mutation {
	return mutation{handle: handle, whyHarmless: why}
}

type effectsResponse struct {
	Effects admin.Effects `json:"effects"`
}

// checkedError ends a handler whose request has check=true.
type checkedError struct{ effects admin.Effects }

func (*checkedError) Error() string { return "the change was only checked" }

// unknownOutcomeError is the error of a write that may have been applied.
type unknownOutcomeError struct{ error }

func (e unknownOutcomeError) Unwrap() error { return e.error }

func isSet(r *http.Request, parameter string) bool { return r.URL.Query().Get(parameter) == "true" }

// run calls the handler if the request still applies to the topic that the caller has seen.
func (m mutation) run(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	if err := (m.parameters + guardParameters).prepare(r); err != nil {
		return nil, err
	}
	if err := c.checkTopicID(ctx, r.PathValue("topic"), r.URL.Query().Get("topicId")); err != nil {
		return nil, err
	}
	if len(m.kinds) == 0 {
		if isSet(r, "check") {
			return effectsResponse{admin.Effects{}}, nil
		}
		c.isWriting = true
	}
	result, err := m.handle(ctx, c, r)
	if checked, ok := errors.AsType[*checkedError](err); ok {
		return effectsResponse{append(admin.Effects{}, checked.effects...)}, nil
	}
	if c.isWriting && err != nil && isInconclusive(err) {
		return nil, unknownOutcomeError{err}
	}
	return result, err
}

// isInconclusive reports whether the error of a write is a timeout or a lost connection rather than a rejection.
func isInconclusive(err error) bool {
	status := httpStatus(err)
	return (status == http.StatusBadGateway || status == http.StatusGatewayTimeout) && !kclient.IsRejection(err)
}

// confirm returns nil if the request may make a change with the given effects.
func (c *clusterClient) confirm(r *http.Request, effects admin.Effects) error {
	if isSet(r, "check") {
		return &checkedError{effects}
	}
	consent := admin.Consent{
		DataLoss: isSet(r, "allowDataLoss"), WiderAccess: isSet(r, "allowWiderAccess"), Disruption: isSet(r, "yes"),
	}
	isDeletion := func(e admin.Effect) bool { return e.Kind == admin.Deletion }
	needsAnswer := isSet(r, "ask") && !consent.DataLoss && slices.ContainsFunc(effects, isDeletion)
	if needsAnswer || effects.Check(consent) != nil {
		return &admin.RefusedError{Effects: effects} // A dialog shows the accepted effects too.
	}
	c.isWriting = true
	return nil
}

// dryRun returns a view of the cluster whose methods only check a change.
func (c *clusterClient) dryRun() *admin.Cluster {
	dry := *c.Cluster
	dry.DryRun = true
	return &dry
}

// describeRefusal returns the message of a RefusedError, with the query parameters in place of the flags.
func describeRefusal(effects admin.Effects) string {
	clauses := make([]string, len(effects))
	for i, e := range effects {
		parameter := "allowDataLoss"
		switch e.Kind {
		case admin.WiderAccess:
			parameter = "allowWiderAccess"
		case admin.Disruption:
			parameter = "yes"
		case admin.Deletion, admin.DataLoss:
		}
		clauses[i] = e.Message + "; this requires the query parameter " + parameter + "=true"
	}
	return strings.Join(clauses, "\n")
}
