package handlers

import (
	"errors"
	"fmt"
	"time"

	"minikafka/config"
	"minikafka/internal/spec/registryspec"
	"minikafka/protocol"
	"minikafka/replication"
)

// This file rejects the records that lack the ID of one of their topic's schemas (docs/design/groups.md). The check
// is part of the one pass over a batch, during which it must not wait. So it uses the schemas that the broker knows,
// and asks the registry only after that pass has rejected an ID.

// errRegistryUnavailable means that a batch was not appended, because its schema IDs could not be checked.
var errRegistryUnavailable = errors.New("the topic validates schema IDs, but the schema registry is unavailable")

// schemaChecker is the protocol.FieldChecker for the keys or the values of one batch.
type schemaChecker struct {
	*registryspec.SubjectRule
	schemas *registryspec.SchemaSet
	// hasUnknownID is true if the checker has rejected an ID that the registry may have by now.
	hasUnknownID bool
	isConfirmed  bool // schemas is a result of ConfirmedSchemas.
}

// Accepts implements protocol.FieldChecker.
func (c *schemaChecker) Accepts(header, data []byte) bool {
	prefix := registryspec.SchemaPrefix(header, data)
	if prefix != nil && c.schemas.Has(prefix) {
		return true
	}
	c.hasUnknownID = c.hasUnknownID || prefix != nil
	return false
}

// Explain implements protocol.FieldChecker.
func (c *schemaChecker) Explain(header, data []byte) string {
	return c.SubjectRule.Explain(registryspec.SchemaPrefix(header, data))
}

// appendValidated is Partition.Append with the schema validation of the topic, if it has one.
func (c *produceCall) appendValidated(
	p *replication.Partition, r replication.AppendRequest,
) (replication.AppendResult, error) {
	if rules := p.SubjectRules(); rules != nil {
		return c.appendWithSchemas(p, r, rules)
	}
	return p.Append(r)
}

func (c *produceCall) appendWithSchemas(
	p *replication.Partition, r replication.AppendRequest, rules config.SubjectRules,
) (replication.AppendResult, error) {
	if c.h.SchemaRegistry == nil {
		return replication.AppendResult{}, fmt.Errorf("%w: broker %d was built without it",
			errRegistryUnavailable, c.h.NodeID)
	}
	if c.receivedAt.IsZero() {
		c.receivedAt = time.Now()
	}
	checkers := make([]schemaChecker, len(rules))
	for i := range rules {
		checkers[i] = schemaChecker{SubjectRule: &rules[i], schemas: c.h.SchemaRegistry.RecentSchemas(&rules[i])}
		if rules[i].IsKey {
			r.Checkers.Key = &checkers[i]
		} else {
			r.Checkers.Value = &checkers[i]
		}
	}

	var budget protocol.DecompressionBudget
	if r.Decompression != nil {
		budget = *r.Decompression
	}
	// The loop ends, because each checker is confirmed at most once.
	for {
		result, err := p.Append(r)
		if !rejectsRecords(err) {
			return result, err
		}
		switch hasChanged, confirmErr := c.confirmSchemas(checkers); {
		case confirmErr != nil:
			return result, fmt.Errorf("%w: %w", errRegistryUnavailable, confirmErr)
		case !hasChanged:
			return result, err
		}
		if r.Decompression != nil { // The repetition is not the producer's doing.
			*r.Decompression = budget
		}
	}
}

// rejectsRecords reports whether err refuses a batch for its contents. One invalid timestamp decides the error code of
// a batch, even if other records have unknown IDs.
func rejectsRecords(err error) bool {
	return errors.Is(err, protocol.ErrInvalidRecord) || errors.Is(err, protocol.ErrInvalidTimestamp)
}

// confirmSchemas gives each checker that has met an unknown ID all schemas that the registry had when the request
// arrived. It reports whether those differ from the schemas that a checker has used.
func (c *produceCall) confirmSchemas(checkers []schemaChecker) (hasChanged bool, err error) {
	start := time.Now()
	defer func() { c.request.blockedTime += time.Since(start) }()
	for i := range checkers {
		checker := &checkers[i]
		if !checker.hasUnknownID || checker.isConfirmed {
			continue
		}
		schemas, err := c.h.SchemaRegistry.ConfirmedSchemas(checker.SubjectRule, c.receivedAt)
		if err != nil {
			return false, err
		}
		hasChanged = hasChanged || schemas != checker.schemas
		checker.schemas, checker.isConfirmed = schemas, true
	}
	return hasChanged, nil
}
