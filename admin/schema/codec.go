package schema

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/admin"
	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/spec/deadletter"
	"minikafka/internal/spec/registryspec"
	"minikafka/records/recordgen"
)

const uuidBytes = 16

const (
	// lookupTimeout bounds the time for which one schema delays a record.
	lookupTimeout = 10 * time.Second
	// After a lookup has found the registry unavailable, none is sent for outageBackoff, or for
	// outageBackoffFactor times the duration of that lookup if that is longer.
	outageBackoff       = 2 * time.Second
	outageBackoffFactor = 6
	// schemaTTL bounds the time for which a revoked permission remains usable, and missTTL the time until
	// a new schema or permission is.
	schemaTTL = time.Minute
	missTTL   = 10 * time.Second
	// maxMisses limits the failed lookups per missTTL, for keys and for values. Binary data without a
	// schema can look like a different ID in each record.
	maxMisses = 200
	// maxCacheEntries limits a Decoder's cache. See also limits.cacheBytes.
	maxCacheEntries = 2048
)

// schemaKey identifies a schema as seen from the keys or the values of a topic. The same ID can mean another
// schema in another context, and the registry finds the context by the subject.
type schemaKey struct {
	topic string
	isKey bool
	id    int // Zero if guid is set.
	guid  string
	// needsUses makes a lookup also find the subjects of the schema, which takes another request.
	needsUses bool
}

func (k *schemaKey) String() string { return "schema " + cmp.Or(k.guid, strconv.Itoa(k.id)) }

type cacheEntry struct {
	schema  *schemaformat.Schema // Nil if err is set.
	err     error
	bytes   int64
	expires time.Time

	claim         registryspec.Claim // It needs schemaKey.needsUses.
	uses          []SubjectVersion   // See foundSchema.
	hasWriteRules bool
}

// missWindow counts the failed lookups until end.
type missWindow struct {
	count    int
	lowestID int
	end      time.Time
}

// allows reports whether id may be looked up. Registries issue IDs from 1, while those of random bytes are large,
// so an ID below all that failed has a second allowance.
func (w *missWindow) allows(id int) bool {
	if id < w.lowestID {
		return w.count < 2*maxMisses
	}
	return w.count < maxMisses
}

// Decoder converts keys and values to JSON. It finds a schema by the ID in the record, so a record that was
// copied to another topic still decodes. Its cache reflects the permissions of Registry, so it must not be
// shared between users. It is not safe for concurrent use.
type Decoder struct {
	Registry *Client
	// Context names the context of the schema IDs. If it is empty, the registry chooses one by the topic. A GUID
	// has no context, so the references of its schema are in Context or in the default one.
	Context string
	// MaxBytes limits the JSON of one key or value. The Budget of Registry can lower it.
	MaxBytes int
	// PlainKey and PlainValue, if not nil, decode the keys and the values that have no schema ID.
	PlainKey, PlainValue *PlainCodec
	// Samples has the topics of the records. If it is nil, only a schema's subjects tell its data from a Long.
	Samples *Samples
	// BeforeLookup, if not nil, is called before the Decoder waits for a server, and its result afterwards.
	BeforeLookup func() (after func())

	now        func() time.Time // Nil means time.Now.
	cache      map[schemaKey]*cacheEntry
	cacheBytes int64
	headers    schemaHeaders
	misses     [2]missWindow // For values and keys.
	outage     cacheEntry    // The error that every lookup returns until it expires.
}

// Clone returns a Decoder for another goroutine, with the settings and the Samples of d, and an empty cache.
func (d *Decoder) Clone() *Decoder {
	return &Decoder{
		Registry: d.Registry, Context: d.Context, MaxBytes: d.MaxBytes, PlainKey: d.PlainKey, PlainValue: d.PlainValue,
		Samples: d.Samples, BeforeLookup: d.BeforeLookup, now: d.now,
	}
}

// Decode sets r.DecodedKey and r.DecodedValue. Without a PlainCodec, data that has no schema remains undecoded
// without an error, except that a binary key of 4, 8 or 16 bytes is decoded as an integer or a UUID.
func (d *Decoder) Decode(ctx context.Context, r *admin.Record) {
	d.DecodeValue(ctx, r)
	d.DecodeKey(ctx, r)
}

// DecodeValue is like Decode, but sets only r.DecodedValue.
func (d *Decoder) DecodeValue(ctx context.Context, r *admin.Record) {
	_, valuePrefix := d.headers.find(r)
	if d.PlainValue.appliesTo(valuePrefix, r.Value) {
		r.DecodedValue = d.PlainValue.decode(r.Value, d.MaxBytes)
		return
	}
	r.DecodedValue = d.decodeFramed(ctx, schemaKey{topic: r.Topic}, valuePrefix, r.Value)
	if r.DecodedValue.JSON == nil && r.DecodedValue.Err == nil {
		r.DecodedValue.Err = checkOtherFraming(r.Value, d.headers.hasApicurioID)
	}
}

// DecodeKey is like Decode, but sets only r.DecodedKey.
func (d *Decoder) DecodeKey(ctx context.Context, r *admin.Record) {
	keyPrefix, _ := d.headers.find(r)
	if d.PlainKey.appliesTo(keyPrefix, r.Key) {
		r.DecodedKey = d.PlainKey.decode(r.Key, d.MaxBytes)
		return
	}
	r.DecodedKey = d.decodeFramed(ctx, schemaKey{topic: r.Topic, isKey: true}, keyPrefix, r.Key)
	if r.DecodedKey.JSON == nil && keyPrefix == nil && !mayHaveSchema(r.DecodedKey.Err) {
		if primitive := decodePrimitive(r.Key); primitive.JSON != nil {
			r.DecodedKey = primitive
		}
	}
}

// schemaHeaders finds the headers that are evidence of a record's schemas.
type schemaHeaders struct {
	// origins holds the topics that the current record, as a dead letter, has come from.
	origins       [][]byte
	hasApicurioID bool // A header of the current record names the schema of its value in Apicurio Registry.

	keyPrefix, valuePrefix []byte
	visit                  func(name, value []byte) bool // It is reused, because a loop would allocate.
}

// find makes r the current record, and returns the values of its schema ID headers, or nil. The last header with a name
// applies.
func (h *schemaHeaders) find(r *admin.Record) (keyPrefix, valuePrefix []byte) {
	if h.visit == nil {
		h.visit = func(name, value []byte) bool {
			switch string(name) {
			case registryspec.KeySchemaHeader:
				h.keyPrefix = value
			case registryspec.ValueSchemaHeader:
				h.valuePrefix = value
			}
			if deadletter.IsTopicHeader(name) {
				h.origins = append(h.origins, value)
			}
			h.hasApicurioID = h.hasApicurioID || isApicurioHeader(name)
			return true
		}
	}
	h.origins, h.hasApicurioID = h.origins[:0], false
	r.Headers(h.visit)
	keyPrefix, valuePrefix = h.keyPrefix, h.valuePrefix
	h.keyPrefix, h.valuePrefix = nil, nil
	return keyPrefix, valuePrefix
}

// Reencode encodes JSON text as a replacement for the key or the value of r, with the same schema, Protobuf
// message and framing.
func (d *Decoder) Reencode(ctx context.Context, r *admin.Record, isKey bool, text []byte) (_ []byte, err error) {
	keyPrefix, header := d.headers.find(r)
	key, data := schemaKey{topic: r.Topic, isKey: isKey}, r.Value
	if isKey {
		header, data = keyPrefix, r.Key
	}
	old := d.decodeFramed(ctx, key, header, data)
	if old.JSON == nil {
		return nil, cmp.Or(old.Err, admin.Errorf(admin.ErrInvalidArgument, "the original has no schema"))
	}
	framed, _, _ := registryspec.ParseFramed(header, data) // decodeFramed has accepted it.
	key.id, key.guid = framed.ID, framed.GUID
	parsed := old.Schema.(*schemaformat.Schema)
	d.Registry.budget.run(func() { data, err = parsed.Reencode(text, framed.Payload) })
	if err != nil {
		return nil, encodeError("with "+key.String(), err)
	}
	if data, ok := bytes.CutPrefix(slices.Concat(framed.Prefix, data), header); ok {
		return data, nil
	}
	return nil, admin.Errorf(admin.ErrInvalidArgument, "the header has nonstandard message indexes; select a subject")
}

// decodeFramed decodes data of the current record of d.headers. header is the value of its schema ID header, or nil.
// The result is zero if data has no schema; see evidence.go.
func (d *Decoder) decodeFramed(ctx context.Context, key schemaKey, header, data []byte) admin.Decoded {
	framed, ok, err := registryspec.ParseFramed(header, data)
	if !ok {
		return admin.Decoded{Err: err}
	}
	mayBeLong := registryspec.MayBeLong(header, data)
	key.id, key.guid, key.needsUses = framed.ID, framed.GUID, mayBeLong
	entry := d.lookup(ctx, &key)
	decoded := d.decodePayload(&key, entry, framed.Payload)
	switch {
	case mayBeLong && decoded.JSON != nil:
		claim := entry.claimWith(d.headers.origins, key.isKey)
		if applies, err := d.appliesToLong(ctx, &key, claim); !applies {
			return admin.Decoded{Err: err}
		}
	case mayBeLong && !mayHaveSchema(decoded.Err):
		return admin.Decoded{}
	case mayBeOtherData(header, data, framed.ID) && isProbablyAbsent(decoded.Err):
		return admin.Decoded{}
	}
	return decoded
}

// decodePayload decodes data with entry, which is the result of a lookup of key.
func (d *Decoder) decodePayload(key *schemaKey, entry *cacheEntry, data []byte) admin.Decoded {
	decoded := admin.Decoded{SchemaID: key.id, SchemaGUID: key.guid, Err: entry.err}
	if entry.err != nil {
		return decoded
	}
	text, err := d.decodeWith(entry.schema, data)
	if err != nil {
		decoded.Err = fmt.Errorf("failed to decode with %s: %w", key.String(), err)
		return decoded
	}
	decoded.JSON, decoded.Format, decoded.Schema = text, string(entry.schema.Type()), entry.schema
	if isFirstMessage := len(data) == 0 || data[0] == 0; !isFirstMessage {
		decoded.Message = entry.schema.MessageName(data)
	}
	return decoded
}

// decodeWith converts a payload to JSON within the registry's Budget.
func (d *Decoder) decodeWith(s *schemaformat.Schema, payload []byte) (text []byte, err error) {
	budget := d.Registry.budget
	budget.run(func() { text, err = s.Decode(payload, min(d.MaxBytes, budget.limits().jsonBytes)) })
	return text, err
}

// decodePrimitive decodes what Kafka's IntegerSerializer and LongSerializer write, and binary UUIDs.
func decodePrimitive(key []byte) admin.Decoded {
	isBinary := func(r rune) bool {
		isUnprintable := unicode.IsControl(r) && !unicode.IsSpace(r)
		return r == utf8.RuneError || isUnprintable
	}
	switch {
	case len(key) > uuidBytes || !bytes.ContainsFunc(key, isBinary):
	case len(key) == 4:
		return admin.Decoded{Format: "INT32", JSON: fmt.Append(nil, int32(binary.BigEndian.Uint32(key)))}
	case len(key) == 8:
		return admin.Decoded{Format: "INT64", JSON: fmt.Append(nil, int64(binary.BigEndian.Uint64(key)))}
	case len(key) == uuidBytes:
		return admin.Decoded{Format: "UUID", JSON: strconv.AppendQuote(nil, registryspec.FormatUUID(key))}
	}
	return admin.Decoded{}
}

// lookup returns the schema for key or the reason why there is none.
//
// Invariants: an outage is never cached as a missing schema; a schema that was read remains usable during an
// outage; and neither an outage nor unknown IDs cause a request for each record.
func (d *Decoder) lookup(ctx context.Context, key *schemaKey) *cacheEntry {
	if d.cache == nil {
		d.cache = map[schemaKey]*cacheEntry{}
	}
	if d.now == nil {
		d.now = time.Now
	}
	start, cached := d.now(), d.cache[*key]
	misses := &d.misses[0]
	if key.isKey {
		misses = &d.misses[1]
	}
	if !start.Before(misses.end) {
		*misses = missWindow{lowestID: math.MaxInt32, end: start.Add(missTTL)}
	}
	hasSchema := cached != nil && cached.err == nil
	switch {
	case cached != nil && start.Before(cached.expires), hasSchema && start.Before(d.outage.expires):
		return cached
	case start.Before(d.outage.expires):
		return &d.outage
	case !hasSchema && !misses.allows(key.id):
		return &cacheEntry{err: errTooManyMisses}
	}
	if hasSchema {
		ctx = context.WithValue(ctx, noRetries{}, true)
	}
	entry := d.fetch(ctx, new(*key)) // With key itself, each record would allocate it.
	end := d.now()
	switch {
	case errors.Is(entry.err, admin.ErrUnavailable), errors.Is(entry.err, ErrNoRegistry):
		duration := min(end.Sub(start), lookupTimeout) // Any more was a wait that the registry has asked for.
		entry.expires = end.Add(max(outageBackoff, outageBackoffFactor*duration))
		if ctx.Err() == nil {
			d.outage = *entry
		}
		if hasSchema {
			return cached
		}
		return entry
	case entry.err != nil:
		misses.count, misses.lowestID = misses.count+1, min(misses.lowestID, key.id)
		entry.expires = end.Add(missTTL)
	default:
		entry.bytes, entry.expires = entry.schema.MemoryBytes(), end.Add(schemaTTL)
	}
	d.store(key, entry)
	return entry
}

var errTooManyMisses = errors.New("the schema was not looked up, because too many recent records had unknown schema IDs")

// store caches an entry. It evicts arbitrary others to make room, so that even the largest schema is read once.
func (d *Decoder) store(key *schemaKey, entry *cacheEntry) {
	evict := func(key schemaKey) {
		if old := d.cache[key]; old != nil {
			d.cacheBytes -= old.bytes
			delete(d.cache, key)
		}
	}
	evict(*key)
	for other, old := range d.cache {
		isFull := len(d.cache) >= maxCacheEntries
		if !isFull && entry.bytes == 0 {
			break
		}
		if !isFull && d.cacheBytes+entry.bytes <= d.Registry.budget.limits().cacheBytes {
			break
		}
		if isFull || old.bytes > 0 {
			evict(other)
		}
	}
	d.cache[*key] = entry
	d.cacheBytes += entry.bytes
}

func (d *Decoder) fetch(ctx context.Context, key *schemaKey) *cacheEntry {
	found, err := d.read(ctx, key)
	// The timeout of a lookup is meant for a registry that hangs, and not for one that says when to return.
	if errors.Is(err, errPaused) && ctx.Value(noRetries{}) == nil && d.Registry.awaitTurn(ctx) == nil {
		found, err = d.read(ctx, key)
	}
	if errors.Is(err, admin.ErrNotFound) && found.version == nil {
		err = admin.Errorf(admin.ErrNotFound, "the registry has no %s", key)
	}
	if err != nil {
		return &cacheEntry{err: err}
	}
	entry := &cacheEntry{
		claim:         strongestClaim(key, found.uses),
		uses:          found.uses,
		hasWriteRules: !schemaformat.HaveSameWriteRules(found.version.RuleSet, nil),
	}
	entry.schema, entry.err = found.resolver.Parse(ctx, found.version)
	return entry
}

// foundSchema is what the registry has for a schemaKey.
type foundSchema struct {
	version  *Version
	resolver *Resolver        // It has loaded the references of version.
	uses     []SubjectVersion // See findUses. It is nil without schemaKey.needsUses.
}

// limitLookup returns the timeout of a lookup. It leaves the caller time to show the records without their schemas.
func limitLookup(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(lookupTimeout, time.Until(deadline)/2)
	}
	return lookupTimeout
}

// read returns the schema for key. If a later request fails, the result still has its version.
func (d *Decoder) read(ctx context.Context, key *schemaKey) (_ foundSchema, err error) {
	if d.BeforeLookup != nil {
		defer d.BeforeLookup()()
	}
	ctx, cancel := context.WithTimeout(ctx, limitLookup(ctx))
	defer cancel()
	c, prefix := d.Registry, ContextPrefix(d.Context)
	var v *Version
	switch {
	case key.guid != "":
		v, err = c.byGUID(ctx, key.guid, prefix+TopicSubject(key.topic, key.isKey))
	case prefix != "":
		v, err = c.ByID(ctx, key.id, prefix)
	default:
		v, err = c.findID(ctx, key.id, TopicSubject(key.topic, key.isKey))
	}
	if errors.Is(err, errStorage) {
		// If the registry can tell that another ID is absent, it is available and lacks only this one. After a
		// failover that holds for millions of IDs, including those that integer keys appear to have.
		if _, probeErr := c.ByID(ctx, math.MaxInt32, prefix); errors.Is(probeErr, admin.ErrNotFound) {
			err = probeErr
		}
	}
	if err != nil {
		return foundSchema{}, err
	}
	v.Subject = cmp.Or(v.Subject, prefix)
	found := foundSchema{version: v, resolver: c.NewResolver()}
	if _, err = found.resolver.Source(ctx, v.Subject, &v.Definition); err == nil && key.needsUses {
		found.uses, err = d.findUses(ctx, key, v)
	}
	return found, err
}

// byGUID returns the schema with a GUID. A guard requires Describe on a subject that has the schema. If the registry
// cannot list those subjects, only subject counts.
func (c *Client) byGUID(ctx context.Context, guid, subject string) (*Version, error) {
	v, err := c.receiveVersion(ctx, request{path: []string{"schemas", "guids", guid}})
	if err != nil || c.guard == nil {
		return v, err
	}
	var ids []struct {
		Context string `json:"context"`
		ID      int    `json:"id"`
	}
	err = c.send(ctx, request{path: []string{"schemas", "guids", guid, "ids"}}, &ids)
	if errors.Is(err, errNoEndpoint) {
		err = c.guard.check(ctx, kmsg.ACLOperationDescribe, subject)
		if err == nil {
			lookup := request{http.MethodPost, []string{"subjects", subject}, flags("deleted"), &v.Definition}
			err = c.send(ctx, lookup, nil)
			if err == nil {
				return v, nil
			}
		}
	}
	for i := 0; i < len(ids) && ignoreNotFound(err) == nil; i++ {
		var uses []SubjectVersion
		uses, err = c.UsesOfID(ctx, ids[i].ID, ContextPrefix(ids[i].Context))
		if err == nil && len(uses) > 0 {
			return v, nil
		}
	}
	if errors.Is(err, admin.ErrUnavailable) {
		return nil, err
	}
	return nil, admin.Errorf(ErrDenied, "not authorized to describe a subject of schema %s", guid)
}

// findID returns the schema with an ID, preferring a context in which subject has that ID. If the schema has
// references, which are relative to its context, the result has a subject of that context.
func (c *Client) findID(ctx context.Context, id int, subject string) (*Version, error) {
	v, err := c.ByID(ctx, id, subject)
	if errors.Is(err, admin.ErrNotFound) { // Some registries treat the subject as a filter.
		return c.ByID(ctx, id, "")
	}
	if err != nil || v.Subject != "" || len(v.References) == 0 {
		return v, err
	}
	uses, err := c.UsesOfID(ctx, id, subject)
	if len(uses) > 0 {
		v.Subject = uses[0].Subject
	}
	if errors.Is(err, errNoEndpoint) { // Such a registry has no contexts.
		return v, nil
	}
	return v, ignoreNotFound(err)
}

// TopicSubject returns the subject that serializers use by default for the keys or values of a topic.
func TopicSubject(topic string, isKey bool) string { return registryspec.TopicSubject(topic, isKey) }

// Codec is an Encoder or a PlainCodec.
type Codec interface {
	Encode(text []byte) ([]byte, error)
	Shape() (*schemaformat.Shape, error)
}

// Encoder converts JSON to framed keys or values with one schema. It is safe for concurrent use.
type Encoder struct {
	*Version
	schema  *schemaformat.Schema
	message string
	budget  *Budget
}

// NewEncoder returns an Encoder for a version of a subject. message names a Protobuf message; the default
// is the schema's first.
func (c *Client) NewEncoder(ctx context.Context, name SubjectVersion, message string) (*Encoder, error) {
	v, err := c.Version(ctx, name.Subject, name.Version)
	if err != nil {
		return nil, err
	}
	if message != "" && v.Type != Protobuf {
		return nil, admin.Errorf(admin.ErrInvalidArgument, "cannot select message %s: %s is not a Protobuf schema",
			message, v.Name())
	}
	parsed, err := c.NewResolver().Parse(ctx, v)
	return &Encoder{v, parsed, message, c.budget}, err
}

// Messages returns the Protobuf messages of the schema, or nil for another format.
func (e *Encoder) Messages() []string { return e.schema.Messages() }

// WithMessage returns a copy of e for one of its Messages, or for the first if message is empty.
func (e *Encoder) WithMessage(message string) *Encoder {
	return &Encoder{e.Version, e.schema, message, e.budget}
}

// Encode validates JSON text and returns its framed encoding. The error wraps admin.ErrInvalidArgument.
func (e *Encoder) Encode(text []byte) ([]byte, error) {
	payload, err := e.encodePayload(text)
	if err != nil {
		return nil, err
	}
	return registryspec.Frame(e.ID, payload), nil
}

func (e *Encoder) encodePayload(text []byte) (payload []byte, err error) {
	e.budget.run(func() { payload, err = e.schema.Encode(text, e.message) })
	if err != nil {
		return nil, encodeError("with "+e.Name().String(), err)
	}
	return payload, nil
}

// encodeError returns an error that wraps admin.ErrInvalidArgument and cause. how names the schema.
func encodeError(how string, cause error) error {
	return admin.Errorf(errors.Join(admin.ErrInvalidArgument, cause), "failed to encode %s: %v", how, cause)
}

// Shape describes the JSON that Encode accepts.
func (e *Encoder) Shape() (*schemaformat.Shape, error) { return e.schema.Shape(e.message) }

// Example returns JSON for Encode; see recordgen.Skeleton.
func (e *Encoder) Example() (text []byte, err error) {
	e.budget.run(func() { text, err = recordgen.Skeleton(e.schema, e.message, e.budget.limits().jsonBytes) })
	if err != nil {
		return nil, admin.Errorf(admin.ErrRejected, "failed to generate an example of %s: %v", e.Name(), err)
	}
	return text, nil
}
