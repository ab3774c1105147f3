package schemaformat

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// ErrWriteRule reports a record that a serializer would pass through a rule of its schema, such as the encryption of
// a field. This package runs no rules.
var ErrWriteRule = errors.New("only a Confluent serializer can run the schema's rules")

// ruleSet is the member ruleSet of a registered schema. Its migration rules run only in deserializers.
type ruleSet struct {
	DomainRules   []rule `json:"domainRules"`
	EncodingRules []rule `json:"encodingRules"`
	EnableAt      string `json:"enableAt"`
}

type rule struct {
	Name     string   `json:"name"`
	Type     string   `json:"type"`
	Mode     string   `json:"mode"`
	Expr     string   `json:"expr"`
	Tags     []string `json:"tags"`
	Disabled bool     `json:"disabled"`
	// OnFailure is an action, or for the mode WRITEREAD can be one for writes and one for reads, as in "ERROR,NONE".
	OnFailure string `json:"onFailure"`
}

// WithRules returns s with the rule set of its version in a registry, which may be empty. Like a Confluent serializer
// that lacks the executor of a rule, the result encodes no record if it cannot skip that rule.
//
// A registry merges the rule sets of a subject's config into each version that it registers, and serializers read
// only the version's own.
func (s *Schema) WithRules(ruleSetJSON []byte) *Schema {
	if len(ruleSetJSON) == 0 {
		return s
	}
	ruled := *s
	ruled.ruleErr = checkWriteRules(ruleSetJSON)
	return &ruled
}

// checkWriteRules returns an error that matches ErrWriteRule unless a serializer may skip all rules of a set.
func checkWriteRules(ruleSetJSON []byte) error {
	switch rules, err := findWriteRules(ruleSetJSON); {
	case err != nil:
		return fmt.Errorf("its rule set is invalid (%.200s), and %w", err.Error(), ErrWriteRule)
	case len(rules) > 0:
		return fmt.Errorf("its rule %.100q of type %.100q applies to each write, and %w",
			rules[0].Name, rules[0].Type, ErrWriteRule)
	}
	return nil
}

// HaveSameWriteRules reports whether a serializer must run the same rules for two rule sets, which may be empty.
func HaveSameWriteRules(a, b []byte) bool {
	rulesA, errA := findWriteRules(a)
	rulesB, errB := findWriteRules(b)
	if errA != nil || errB != nil {
		return bytes.Equal(a, b)
	}
	return slices.EqualFunc(rulesA, rulesB, func(x, y rule) bool {
		haveSameTags := slices.Equal(slices.Sorted(slices.Values(x.Tags)), slices.Sorted(slices.Values(y.Tags)))
		return x.Type == y.Type && x.Expr == y.Expr && haveSameTags
	})
}

// findWriteRules returns the rules of a set that a serializer cannot skip.
func findWriteRules(ruleSetJSON []byte) ([]rule, error) {
	if len(ruleSetJSON) == 0 {
		return nil, nil
	}
	var set ruleSet
	if err := json.Unmarshal(ruleSetJSON, &set); err != nil {
		return nil, err
	}
	isDisabledInClients := slices.Contains([]string{"GATEWAY", "SERVER", "NONE"}, set.EnableAt)
	if isDisabledInClients {
		return nil, nil
	}
	rules := slices.Concat(set.DomainRules, set.EncodingRules)
	return slices.DeleteFunc(rules, func(r rule) bool { return !r.isRequiredOnWrite() }), nil
}

// isRequiredOnWrite reports whether a serializer fails if it cannot run r. An unknown mode counts as a write.
func (r *rule) isRequiredOnWrite() bool {
	isForReaders := slices.Contains([]string{"READ", "UPGRADE", "DOWNGRADE", "UPDOWN"}, r.Mode)
	onWriteFailure, _, _ := strings.Cut(r.OnFailure, ",")
	return !r.Disabled && !isForReaders && onWriteFailure != "NONE"
}
