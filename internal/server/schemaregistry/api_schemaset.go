package schemaregistry

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"uuid"

	"minikafka/internal/spec/registryspec"
)

// This file computes, on the leader, the schemas that a topic with schema validation accepts. Soft-deleted versions
// count: consumers can still read their schemas, and serializers that have cached their IDs continue to use them.

type schemaSetRequest struct {
	Rule registryspec.SubjectRule `json:"rule"`
	// KnownState is the State of the response that the sender has, or empty.
	KnownState string `json:"knownState,omitempty"`
	// NeedsConfirmation is true if the sender will reject the schemas that the set lacks.
	NeedsConfirmation bool `json:"needsConfirmation,omitempty"`
}

type schemaSetResponse struct {
	// State identifies the contents of the whole registry.
	State string `json:"state"`
	// Schemas is nil if State is the request's KnownState.
	Schemas *registryspec.SchemaSet `json:"schemas,omitempty"`
	// Doubt is the reason why the set may be incomplete, although the request needs a confirmation.
	Doubt string `json:"doubt,omitempty"`
}

// describeSchemaSet responds to a schemaSetRequest of a broker.
func (c *call) describeSchemaSet(ctx context.Context) (any, error) {
	var req schemaSetRequest
	if err := c.decodeBody(&req); err != nil {
		return nil, err
	}
	leader := ""
	if l := c.leadership; l != nil {
		leader = fmt.Sprint(l.topicID, " ", l.epoch)
	}
	var resp schemaSetResponse
	var candidates []*version
	err := c.read(ctx, func(m *Machine) error {
		if resp.State = fmt.Sprint(leader, " ", m.nextOffset); resp.State != req.KnownState {
			candidates = m.findCandidates(&req.Rule)
		}
		return nil
	})
	if err == nil && resp.State != req.KnownState {
		resp.Schemas, err = c.newSchemaSet(ctx, &req.Rule, candidates)
	}
	if err != nil {
		return nil, err
	}
	if req.NeedsConfirmation && c.leadership != nil { // Without a topic, executeWithoutTopic has confirmed that.
		absence := &registryspec.Response{Status: http.StatusNotFound}
		if doubt := c.leadership.confirmAbsence(c.route, absence); doubt != absence {
			resp.Doubt = responseError(doubt).Error()
		}
	}
	return resp, nil
}

// findCandidates returns the versions that a rule selects, if their subjects also agree with their record names.
func (m *Machine) findCandidates(rule *registryspec.SubjectRule) (versions []*version) {
	context := parseContext(rule.Context)
	if rule.Strategy != registryspec.TopicNameStrategy {
		for subject, all := range m.subjects {
			if _, ok := recordNameIn(subject, rule); ok && contextOf(subject) == context {
				versions = append(versions, all...)
			}
		}
		return versions
	}
	add := func(context string) {
		subject := joinSubject(context, registryspec.TopicSubject(rule.Topic, rule.IsKey))
		versions = append(versions, m.subjects[m.resolveAlias(subject)]...)
	}
	add(context)
	for other := range m.contexts {
		if rule.Context == "" && other != "" { // A consumer's lookup by ID also finds the subject in any context.
			add(other)
		}
	}
	return versions
}

// recordNameIn returns the record name for which the strategy of rule gives subject. ok is false if there is none.
func recordNameIn(subject string, rule *registryspec.SubjectRule) (name string, ok bool) {
	_, name = splitSubject(subject)
	if rule.Strategy == registryspec.TopicRecordNameStrategy {
		if name, ok = strings.CutPrefix(name, rule.Topic+"-"); !ok {
			return "", false
		}
	}
	// Most subjects belong to topics, and their schemas need not be parsed.
	return name, !registryspec.IsTopicSubject(name)
}

func (c *call) newSchemaSet(
	ctx context.Context, rule *registryspec.SubjectRule, candidates []*version,
) (*registryspec.SchemaSet, error) {
	set := new(registryspec.SchemaSet)
	for _, v := range candidates {
		if rule.Strategy != registryspec.TopicNameStrategy {
			names, err := c.recordNamesOf(ctx, v)
			if err != nil {
				return nil, err
			}
			if name, _ := recordNameIn(v.subject, rule); !slices.Contains(names, name) {
				continue
			}
		}
		set.IDs = append(set.IDs, v.id)
		if guid, err := uuid.Parse(v.schema.GUID); err == nil { // No record can name another form.
			set.GUIDs = append(set.GUIDs, guid)
		}
	}
	set.Sort()
	return set, nil
}

// recordNamesOf returns the record names of v's schema. It parses each schema only once, so the retries of a request
// that has timed out make progress. A schema that cannot be parsed has no name.
func (c *call) recordNamesOf(ctx context.Context, v *version) ([]string, error) {
	if names := v.schema.recordNames.Load(); names != nil {
		return *names, nil
	}
	var names []string
	if parsed, err := c.parseStored(ctx, v); err == nil {
		names = parsed.RecordNames()
	} else if !isUnparsable(err) {
		return nil, err
	}
	v.schema.recordNames.Store(&names)
	return names, nil
}
