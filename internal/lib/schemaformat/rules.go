package schemaformat

import (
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
	Name     string `json:"name"`
	Type     string `json:"type"`
	Mode     string `json:"mode"`
	Disabled bool   `json:"disabled"`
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
	var set ruleSet
	if err := json.Unmarshal(ruleSetJSON, &set); err != nil {
		return fmt.Errorf("its rule set is invalid (%.200v), and %w", err, ErrWriteRule)
	}
	isDisabledInClients := slices.Contains([]string{"GATEWAY", "SERVER", "NONE"}, set.EnableAt)
	if isDisabledInClients {
		return nil
	}
	for _, r := range slices.Concat(set.DomainRules, set.EncodingRules) {
		if r.isRequiredOnWrite() {
			return fmt.Errorf("its rule %.100q of type %.100q applies to each write, and %w",
				r.Name, r.Type, ErrWriteRule)
		}
	}
	return nil
}

// isRequiredOnWrite reports whether a serializer fails if it cannot run r. An unknown mode counts as a write.
func (r *rule) isRequiredOnWrite() bool {
	isForReaders := slices.Contains([]string{"READ", "UPGRADE", "DOWNGRADE", "UPDOWN"}, r.Mode)
	onWriteFailure, _, _ := strings.Cut(r.OnFailure, ",")
	return !r.Disabled && !isForReaders && onWriteFailure != "NONE"
}
