package schemaregistry

import (
	"bytes"
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/spec/registryspec"
)

// This file caches the schemas that a broker has returned, to serve them by ID while the leader does not
// respond. Only a permanent deletion can make an entry wrong, and only by omission: an ID never changes.

// maxCachedSubjects limits the subjects that an entry remembers for authorization.
const maxCachedSubjects = 16

type cachedID struct {
	context string
	id      int32
	format  string // The result of call.format.
	// subject is the request's subject if that names no context. The leader then chooses the context by it, so
	// the response for one such subject says nothing about another.
	subject string
}

// cachedSchema is immutable.
type cachedSchema struct {
	body []byte // An encoded schemaBody.
	// subjects lists subjects that make the schema readable.
	subjects []string
}

// requestedID returns the cache key of a request for a schema by ID.
func (c *call) requestedID() cachedID {
	key := cachedID{id: c.id, format: c.format()}
	key.context, key.subject = splitSubject(c.subjectParameter("subject"))
	if key.context != "" {
		key.subject = ""
	}
	return key
}

// updateCache records what the leader's response to c has shown.
func (s *Service) updateCache(c *call, resp *registryspec.Response) {
	if c.route.cached != notCached && resp.Status == http.StatusNotFound {
		key := c.requestedID()
		for _, key.format = range []string{"", serializedFormat, resolvedFormat} {
			s.ids.remove(key)
		}
	}
	found := resp.Cacheable
	if found == nil {
		return
	}
	key := cachedID{context: found.Context, id: found.ID, format: c.format()}
	body := resp.Body
	bySubject := c.requestedID()
	if c.route.cached == notCached { // The response describes a version of found.Subject, with further fields.
		var decoded schemaBody
		if json.Unmarshal(body, &decoded) != nil {
			return
		}
		body = marshal(decoded)
		bySubject = key
		if found.Context == "" {
			bySubject.subject = found.Subject
		}
	}
	s.storeCached(key, body, found.Subject)
	if bySubject.subject != "" {
		s.storeCached(bySubject, body, found.Subject)
	}
}

func (s *Service) storeCached(key cachedID, body []byte, readableBy string) {
	next := cachedSchema{body: body, subjects: []string{readableBy}}
	if old := s.ids.get(key); bytes.Equal(old.body, body) {
		if slices.Contains(old.subjects, readableBy) {
			return
		}
		next.subjects = append(next.subjects, old.subjects[:min(len(old.subjects), maxCachedSubjects-1)]...)
	}
	size := cap(body) + len(key.context) + len(key.subject)
	for _, subject := range next.subjects {
		size += len(subject)
	}
	key.subject = strings.Clone(key.subject) // It would otherwise retain the request's URI.
	s.ids.put(key, next, int64(size))
}

// findCached returns the entry that can answer c. Its body is nil if there is none.
func (s *Service) findCached(c *call) cachedSchema {
	if c.route.cached == notCached {
		return cachedSchema{}
	}
	key := c.requestedID()
	entry := s.ids.get(key)
	if entry.body != nil || key.format != serializedFormat {
		return entry
	}
	// Some clients ask for this format whatever the type. Only Protobuf has it.
	key.format = ""
	entry = s.ids.get(key)
	if bytes.HasPrefix(entry.body, []byte(`{"schemaType":"`+schemaformat.Protobuf)) {
		return cachedSchema{}
	}
	return entry
}

// respondFromCache returns nil if the caller cannot be shown to be authorized.
func (c *call) respondFromCache(entry cachedSchema) *registryspec.Response {
	if !slices.ContainsFunc(entry.subjects, c.mayRead) {
		return nil
	}
	c.service.counters.cachedResponses.Add(1)
	if c.route.cached == cachedBody {
		return &registryspec.Response{Status: http.StatusOK, Body: entry.body}
	}
	var body schemaBody
	_ = json.Unmarshal(entry.body, &body) // The leader has encoded it.
	return &registryspec.Response{Status: http.StatusOK, Body: []byte(body.Text)}
}
