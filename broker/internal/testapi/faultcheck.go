package testapi

import (
	"context"
	"net/http"
	"slices"
	"strings"
)

// This file keeps the books with which every fixture fails a test whose rule has never fired. The fixture adds each
// rule with an owner, and calls CheckFaults at the end of the test. An owner is a path such as "fixture/test/", so
// that a prefix selects all tests of a fixture. A rule is judged once: by that call, or by a reset that precedes it.

// CheckFaultsRequest is the request of CheckFaults.
type CheckFaultsRequest struct {
	Owner  string `json:"owner"`  // A prefix of the owners whose rules are checked.
	Remove bool   `json:"remove"` // Whether to remove those rules afterward.
}

// CheckFaultsResponse is the result of CheckFaults.
type CheckFaultsResponse struct {
	Failure string `json:"failure"` // The message with which the test must fail, or "".
}

// CheckFaults reports the warnings of the owner's rules that no earlier call has checked.
func (k *Kit) CheckFaults(ctx context.Context, req CheckFaultsRequest) (CheckFaultsResponse, error) {
	if req.Owner == "" {
		return CheckFaultsResponse{}, invalidError("owner is required")
	}
	k.judgeRules(ctx, req.Owner)
	warnings := k.Faults.takeWarnings(req.Owner)
	if req.Remove {
		k.Faults.removeIf(func(rule *faultRule) bool { return rule.belongsTo(req.Owner) })
	}
	if len(warnings) == 0 {
		return CheckFaultsResponse{}, nil
	}
	return CheckFaultsResponse{strings.Join(warnings, "\n") + " If that is expected, remove the rule."}, nil
}

// judgeRules records the verdicts of the owner's rules that have none. An empty owner selects all owners.
func (k *Kit) judgeRules(ctx context.Context, owner string) {
	isDue := func(rule faultRule) bool { return rule.belongsTo(owner) && !rule.isJudged }
	if !slices.ContainsFunc(k.Faults.copyRules(), isDue) {
		return
	}
	k.awaitReactions(ctx)
	listed := k.listFaults(ctx)

	f := &k.Faults
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, rule := range f.rules {
		i := slices.IndexFunc(listed, func(fault Fault) bool { return fault.ID == rule.ID })
		if i >= 0 && isDue(*rule) {
			rule.isJudged = true
			f.verdicts = append(f.verdicts, faultRule{Fault: listed[i], owner: rule.owner})
		}
	}
	// An owner that has crashed never takes its verdicts.
	f.verdicts = f.verdicts[max(0, len(f.verdicts)-maxFaults):]
}

// takeWarnings removes the owner's verdicts, and returns their warnings.
func (f *Faults) takeWarnings(owner string) (warnings []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.verdicts = slices.DeleteFunc(f.verdicts, func(rule faultRule) bool {
		if rule.belongsTo(owner) && rule.Warning != "" {
			warnings = append(warnings, rule.Warning)
		}
		return rule.belongsTo(owner)
	})
	return warnings
}

// discarded returns the owner's rules that a reset has removed before their check, or none for an empty owner.
func (f *Faults) discarded(owner string) (faults []Fault) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, rule := range f.verdicts {
		if owner != "" && rule.belongsTo(owner) {
			faults = append(faults, rule.Fault)
		}
	}
	return faults
}

func (r *faultRule) belongsTo(owner string) bool {
	return r.owner != "" && strings.HasPrefix(r.owner, owner)
}

func (f *Faults) setOwner(id int, owner string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, rule := range f.rules {
		if rule.ID == id {
			rule.owner = owner
		}
	}
}

func ownerOf(r *http.Request) string { return r.URL.Query().Get("owner") }

// serveRule returns the endpoint of an operation that adds a rule, which gets the owner in the request's query.
func serveRule[Request any](k *Kit, add func(context.Context, Request) (Fault, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		serveQuery(k, func(ctx context.Context, req Request) (Fault, error) {
			fault, err := add(ctx, req)
			if err == nil {
				k.Faults.setOwner(fault.ID, ownerOf(r))
			}
			return fault, err
		})(w, r)
	}
}
