package schema

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/spec/deadletter"
	"minikafka/internal/spec/registryspec"
	"minikafka/records/recordwriter"
)

// This file decides whether data has a schema. Any data that starts with a zero byte looks framed, so unless a header
// names the schema, more evidence is needed:
//   - Data of 8 bytes is a Long, unless it matches a schema that the topic uses. The topic's own subject shows that,
//     and so does that of a dead letter's original topic. Without one, the newest records of the topic decide. See
//     registryspec.Sample.
//   - Data of 16 bytes, or with an implausible ID, has no schema if the registry lacks the ID.
//   - A copy keeps the bytes of data that does not match the schema of another topic.

// maxPlausibleID separates IDs that a registry may have issued from the first bytes of other binary data.
const maxPlausibleID = 1 << 24

// mayBeOtherData reports whether framed data has the form of other common binary data. header is the value of its
// schema ID header, or nil.
func mayBeOtherData(header, data []byte, id int) bool {
	return registryspec.MayBeLong(header, data) || header == nil && (len(data) == uuidBytes || id >= maxPlausibleID)
}

// isAbsent reports whether a lookup has shown that there is no such schema.
func isAbsent(err error) bool {
	return errors.Is(err, admin.ErrNotFound) || errors.Is(err, ErrNoRegistry)
}

// isProbablyAbsent also counts too many misses, which are evidence of other data: one in 512 random UUIDs looks framed.
func isProbablyAbsent(err error) bool { return isAbsent(err) || errors.Is(err, errTooManyMisses) }

// mayHaveSchema reports whether a failed lookup hides whether a schema exists.
func mayHaveSchema(err error) bool {
	return IsLookupFailure(err) && !isProbablyAbsent(err) || errors.Is(err, errIncompleteSample)
}

// errIncompleteSample means that only the records of a topic that could not be read can tell a Long from a record.
var errIncompleteSample = errors.New("incomplete sample")

// strongestClaim returns the claim of a schema on the data for key. uses is nil if its subjects are unknown.
func strongestClaim(key *schemaKey, uses []SubjectVersion) (claim registryspec.Claim) {
	if uses == nil {
		return registryspec.SharedClaim
	}
	for _, use := range uses {
		claim = max(claim, registryspec.ClaimOf(baseSubject(use.Subject), TopicSubject(key.topic, key.isKey)))
	}
	return claim
}

// claimWith is like e.claim for a dead letter. The subjects of its original topics count like those of its own.
func (e *cacheEntry) claimWith(origins [][]byte, isKey bool) registryspec.Claim {
	claim := e.claim
	for i := 0; i < len(origins) && e.err == nil; i++ {
		claim = max(claim, strongestClaim(&schemaKey{topic: string(origins[i]), isKey: isKey}, e.uses))
	}
	return claim
}

// Samples remembers what the newest records of topics have shown, so that all records of a run are read alike. It is
// safe for concurrent use.
type Samples struct {
	visitSample func(ctx context.Context, topic string, timeout time.Duration, visit func(*kgo.Record)) admin.Gaps

	mu        sync.Mutex
	bySubject map[string]*topicSample
}

// NewSamples returns the Samples of a cluster. It reads a topic only when a record is in doubt.
func NewSamples(cluster *admin.Cluster) *Samples { return &Samples{visitSample: cluster.VisitSample} }

// topicSample is a sample, with the reason why it is incomplete.
type topicSample struct {
	registryspec.Sample
	failure string    // It is empty if the sample is complete.
	retryAt time.Time // The time from which an incomplete sample is read again.
}

// isInconclusive reports whether only the missing records of s could show if data with a schema ID is a Long.
func (s *topicSample) isInconclusive(id int) bool {
	return s.failure != "" && s.Demands(id) == registryspec.SharedClaim
}

// sample returns the sample of the data for key. It keeps an incomplete one that has evidence, which another attempt
// could lose.
func (d *Decoder) sample(ctx context.Context, key *schemaKey) *topicSample {
	s, subject := d.Samples, TopicSubject(key.topic, key.isKey)
	if s == nil {
		return new(topicSample)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if known := s.bySubject[subject]; known == nil || known.isInconclusive(key.id) && !d.now().Before(known.retryAt) {
		if s.bySubject == nil {
			s.bySubject = map[string]*topicSample{}
		}
		s.bySubject[subject] = d.readSample(ctx, *key)
	}
	return s.bySubject[subject]
}

func (d *Decoder) readSample(ctx context.Context, key schemaKey) *topicSample {
	// The record in doubt is one of the topic's, so a sample without records has failed, as for lack of an ACL.
	sample, start, after := &topicSample{failure: "no record was returned"}, d.now(), func() {}
	if d.BeforeLookup != nil {
		after = d.BeforeLookup()
	}
	gaps := d.Samples.visitSample(ctx, key.topic, limitLookup(ctx), func(r *kgo.Record) {
		data := r.Value
		if key.isKey {
			data = r.Key
		}
		sample.Add(recordwriter.SchemaHeader(r, key.isKey), data)
		sample.failure = ""
	})
	after()
	if len(gaps) > 0 {
		sample.failure = gaps[0].Subject + ": " + gaps[0].Cause
	}
	sample.Judge(func(framed registryspec.Framed) bool {
		key.id = framed.ID
		entry := d.lookup(ctx, &key)
		if mayHaveSchema(entry.err) {
			sample.failure = entry.err.Error()
		}
		return isProbablyAbsent(entry.err) || entry.err == nil && !d.matches(entry, framed.Payload)
	})
	end := d.now()
	sample.retryAt = end.Add(max(missTTL, outageBackoffFactor*end.Sub(start)))
	return sample
}

func (d *Decoder) matches(entry *cacheEntry, payload []byte) bool {
	_, err := d.decodeWith(entry.schema, payload)
	return err == nil || errors.Is(err, schemaformat.ErrTooLarge)
}

// appliesToLong reports whether a schema with a claim applies to data that matches it, but has the form of a Long. If
// a complete sample does not decide that, a key counts as a number, as most such keys are. A value then causes an error
// that wraps ErrUnknownID, and so does any data that an incomplete sample does not decide.
func (d *Decoder) appliesToLong(ctx context.Context, key *schemaKey, claim registryspec.Claim) (bool, error) {
	if claim == registryspec.OwnClaim {
		return true, nil
	}
	sample := d.sample(ctx, key)
	if sample.isInconclusive(key.id) {
		return false, admin.Errorf(errors.Join(ErrUnknownID, errIncompleteSample),
			"it is either a 64-bit number or has %s, and the newest records of the topic, which would show that, "+
				"cannot be read (%s)", key.String(), sample.failure)
	}
	demanded := sample.Demands(key.id)
	if isUndecided := claim < demanded && demanded != registryspec.OwnClaim; isUndecided && !key.isKey {
		return false, admin.Errorf(ErrUnknownID, "the value is either a 64-bit number or has %s, which belongs to "+
			"another topic; if it has that schema, register it under the subject %s",
			key.String(), humanize.Name(TopicSubject(key.topic, key.isKey)))
	}
	return claim >= demanded, nil
}

// originsOf returns the topics that a dead letter has come from.
func originsOf(r *kgo.Record) (origins [][]byte) {
	for _, h := range r.Headers {
		if deadletter.IsTopicHeader(h.Key) {
			origins = append(origins, h.Value)
		}
	}
	return origins
}

func baseSubject(subject string) string {
	_, name := SplitContext(subject)
	return name
}

// findUses returns the versions that have the schema v, or nil if the registry cannot list them.
func (d *Decoder) findUses(ctx context.Context, key *schemaKey, v *Version) ([]SubjectVersion, error) {
	cannotTell := func(err error) bool { return errors.Is(err, errNoEndpoint) || errors.Is(err, ErrDenied) }
	own := ContextPrefix(d.Context) + TopicSubject(key.topic, key.isKey)
	if key.guid == "" {
		uses, err := d.Registry.UsesOfID(ctx, key.id, own)
		if errors.Is(err, admin.ErrNotFound) { // Some registries treat the subject as a filter.
			uses, err = d.Registry.UsesOfID(ctx, key.id, "")
		}
		if !cannotTell(err) {
			return uses, ignoreNotFound(err)
		}
	}
	found, err := d.Registry.Lookup(ctx, own, &v.Definition, false)
	if cannotTell(err) {
		return nil, nil
	} else if found == nil {
		return nil, err
	}
	return []SubjectVersion{{own, found.Version}}, nil
}

// framedPart is a key or a value, with its schema.
type framedPart struct {
	registryspec.Framed
	key    schemaKey
	schema *schemaformat.Schema // Nil if the data has no schema.
	// holder is the header value or the data that starts with the prefix.
	holder    *[]byte
	mayBeLong bool
}

// findSchema returns the schema of the key or the value of r. It decodes the data only if that is in doubt.
func (d *Decoder) findSchema(ctx context.Context, r *kgo.Record, isKey bool) (p framedPart, err error) {
	if p.holder = &r.Value; isKey {
		p.holder = &r.Key
	}
	data, header := *p.holder, recordwriter.SchemaHeader(r, isKey)
	if header != nil {
		p.holder = &r.Headers[recordwriter.SchemaHeaderIndex(r, isKey)].Value
	}
	var isFramed bool
	if p.Framed, isFramed, _ = registryspec.ParseFramed(header, data); !isFramed { // An invalid header names no schema.
		return p, nil
	}
	p.key = schemaKey{topic: r.Topic, isKey: isKey, id: p.ID, guid: p.GUID, needsUses: true}
	entry := d.lookup(ctx, &p.key)
	p.mayBeLong = registryspec.MayBeLong(header, data)
	claim := entry.claimWith(originsOf(r), isKey)
	isAmbiguous, isForeign := mayBeOtherData(header, data, p.ID), claim == registryspec.ForeignClaim
	// Kafka Streams appends a window to a key. So a key of 16 bytes can start with a Long, or with a record.
	isInDoubt := header == nil && (isForeign || isKey && isAmbiguous && claim != registryspec.OwnClaim)
	hasSchema := false
	switch {
	case isAmbiguous && isProbablyAbsent(entry.err):
	case isAbsent(entry.err):
		err = admin.Errorf(ErrUnknownID, "it seems to have %s, but %v", p.key.String(), entry.err)
	case entry.err != nil:
		err = entry.err
	case p.mayBeLong:
		if d.matches(entry, p.Payload) {
			hasSchema, err = d.appliesToLong(ctx, &p.key, claim)
		}
	case !isInDoubt || entry.hasWriteRules || d.matches(entry, p.Payload): // A rule can encrypt the payload.
		hasSchema = true
	case !isAmbiguous || !isForeign:
		err = admin.Errorf(ErrUnknownID, "it seems to have %s, but does not match it, and the topic's subject lacks it",
			p.key.String())
	}
	if hasSchema {
		p.schema = entry.schema
	}
	return p, err
}
