package schemaregistry

import (
	"context"
	"encoding/json"
	"net/http"
	"sync/atomic"
	"time"

	"minikafka/internal/lib/clock"
	"minikafka/internal/spec/registryspec"
)

// This file keeps, on each broker, the schemas that its topics with schema validation accept. It caches the whole set
// of a topic instead of the result for each ID, so unknown IDs need no memory, and any number of them share a request.
//
// Invariants:
//   - A schema is reported as absent only by a set that was requested after its record had arrived, from a leader
//     that the controller has confirmed. So a registration that has completed on any broker is never missed.
//   - A set remains usable during an outage. Only a permanent deletion or a changed alias can make it too large.

const (
	// schemaSetTTL is the time after which a set is read again, to notice deletions through other brokers.
	schemaSetTTL = 5 * time.Second
	// confirmInterval is the minimum time between the requests that unknown IDs cause for one set.
	confirmInterval = 50 * time.Millisecond
	// confirmTimeout limits the time for which a Produce request waits for a schema that its broker lacks.
	confirmTimeout = 2 * time.Second
)

// schemaSets is the state of this file.
type schemaSets struct {
	byRule cache[registryspec.SubjectRule, *schemaSetEntry]
	// deletions counts the deletions that this broker has made as the leader. Each expires all sets.
	deletions atomic.Int64
	// outage is the last failure, or nil. It keeps a request for many topics from waiting once for each.
	outage atomic.Pointer[schemaSetOutage]
}

type schemaSetOutage struct {
	err error
	at  time.Time
}

// schemaSetEntry is the cached set of one rule.
type schemaSetEntry struct {
	loading chan struct{}                   // A lock that serializes the requests.
	latest  atomic.Pointer[loadedSchemaSet] // Never nil.
}

// loadedSchemaSet is immutable.
type loadedSchemaSet struct {
	schemas   *registryspec.SchemaSet
	state     string // See schemaSetResponse. It is empty until the set has been loaded.
	expiresAt time.Time
	deletions int64 // The value of schemaSets.deletions before the request.
	// confirmedAt is the start of the last request whose result was complete, or zero.
	confirmedAt time.Time
}

func (s *Service) schemaSetEntry(rule *registryspec.SubjectRule) *schemaSetEntry {
	e := s.sets.byRule.get(*rule)
	if e == nil {
		e = &schemaSetEntry{loading: make(chan struct{}, 1)}
		e.latest.Store(&loadedSchemaSet{schemas: new(registryspec.SchemaSet)})
		s.sets.byRule.put(*rule, e, 0)
	}
	return e
}

// RecentSchemas returns the schemas that a rule has selected a few seconds ago, or before an outage. The set may be
// incomplete; see ConfirmedSchemas. It blocks for at most cachedTimeout.
func (s *Service) RecentSchemas(rule *registryspec.SubjectRule) *registryspec.SchemaSet {
	e := s.schemaSetEntry(rule)
	latest := e.latest.Load()
	isCurrent := latest.deletions == s.sets.deletions.Load() && time.Now().Before(latest.expiresAt)
	if isCurrent || s.recentOutage(schemaSetTTL) != nil {
		return latest.schemas
	}
	select {
	case e.loading <- struct{}{}:
		defer func() { <-e.loading }()
	default: // Another request is loading the set.
		return latest.schemas
	}
	ctx, cancel := context.WithTimeout(context.Background(), cachedTimeout)
	defer cancel()
	// ConfirmedSchemas reports the error if a record needs a schema that the old set lacks.
	_ = s.loadSchemaSet(ctx, e, schemaSetRequest{Rule: *rule})
	return e.latest.Load().schemas
}

// ConfirmedSchemas returns all schemas that a rule has selected at some time after since, which is a time of the real
// clock. If they have not changed, the result is the pointer that RecentSchemas has returned. After an error, a retry
// can succeed.
func (s *Service) ConfirmedSchemas(rule *registryspec.SubjectRule, since time.Time) (*registryspec.SchemaSet, error) {
	ctx, cancel := context.WithTimeout(context.Background(), confirmTimeout)
	defer cancel()
	e := s.schemaSetEntry(rule)
	select {
	case e.loading <- struct{}{}:
		defer func() { <-e.loading }()
	case <-ctx.Done():
		return nil, newError(codeTimeout, "It did not respond in time.")
	}
	latest := e.latest.Load()
	if latest.confirmedAt.After(since) {
		return latest.schemas, nil
	}
	if err := s.recentOutage(outageHoldoff); err != nil {
		return nil, err
	}
	if wait := time.Until(latest.confirmedAt.Add(confirmInterval)); wait > 0 {
		clock.Sleep(ctx, clock.Real(), wait)
	}
	// A request that has used up its time while it waited for the lock says nothing about the leader.
	ctx, cancel = context.WithTimeout(context.Background(), confirmTimeout)
	defer cancel()
	err := s.loadSchemaSet(ctx, e, schemaSetRequest{Rule: *rule, NeedsConfirmation: true})
	return e.latest.Load().schemas, err
}

// recentOutage returns the error of the last request for a set, if that has failed within the given time.
func (s *Service) recentOutage(within time.Duration) error {
	if o := s.sets.outage.Load(); o != nil && time.Since(o.at) < within {
		return o.err
	}
	return nil
}

// loadSchemaSet updates e from the leader. The caller holds e.loading. If the leader doubts that the set is complete,
// it updates e and returns an error too.
func (s *Service) loadSchemaSet(ctx context.Context, e *schemaSetEntry, req schemaSetRequest) error {
	next, start := *e.latest.Load(), time.Now()
	next.deletions, next.expiresAt, req.KnownState = s.sets.deletions.Load(), start.Add(schemaSetTTL), next.state
	resp, err := s.requestSchemaSet(ctx, &req)
	if err != nil {
		s.sets.outage.Store(&schemaSetOutage{err, time.Now()})
		return err
	}
	s.sets.outage.Store(nil)
	if resp.Schemas != nil && !resp.Schemas.Equal(next.schemas) {
		const bytesPerSchema = 24
		next.schemas = resp.Schemas
		s.sets.byRule.put(req.Rule, e, int64(bytesPerSchema*len(resp.Schemas.IDs)))
	}
	next.state = resp.State
	if resp.Doubt != "" {
		err = newError(codeNoLeader, "%s", resp.Doubt)
		s.sets.outage.Store(&schemaSetOutage{err, time.Now()})
	} else if req.NeedsConfirmation {
		next.confirmedAt = start
	}
	e.latest.Store(&next)
	return err
}

func (s *Service) requestSchemaSet(ctx context.Context, req *schemaSetRequest) (*schemaSetResponse, error) {
	if !s.o.Image().HasSchemaRegistry() {
		return nil, registryspec.ErrDisabled
	}
	c, err := s.newCall(&registryspec.Request{Method: methodSchemaSet, URI: "/", Body: marshal(req)})
	if err != nil {
		return nil, err
	}
	resp := s.attemptUntilDone(ctx, c)
	if resp.Status != http.StatusOK {
		return nil, responseError(resp)
	}
	result := new(schemaSetResponse)
	return result, json.Unmarshal(resp.Body, result)
}
