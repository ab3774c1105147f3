package schema

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/spec/registryspec"
	"minikafka/records/recordwriter"
)

// This file keeps records that leave as JSON from changing their meaning where they arrive. A schema ID is valid only
// in its registry, so an Exporter adds a hash of the schema, and an Importer compares it.

// identifyTimeout bounds the delay of output that does not depend on the registry. Decoder uses half of it.
const identifyTimeout = 4 * time.Second

// hashOf returns a short identity of a schema that does not depend on its registry.
func hashOf(s *schemaformat.Schema) string { return s.EquivalenceKey()[:16] }

// Exporter identifies the schemas of records that are printed with their bytes. It is safe for concurrent use.
type Exporter struct {
	mu       sync.Mutex
	decoder  Decoder
	hashes   map[schemaKey]string // An empty one is unknown.
	isBroken bool                 // The registry is absent or has failed.
}

// NewExporter returns an Exporter for a schema context, which may be empty, and samples; see Decoder.
func (c *Client) NewExporter(schemaContext string, samples *Samples) *Exporter {
	const maxDecodedBytes = 1 << 20
	return &Exporter{
		decoder: Decoder{Registry: c, Context: schemaContext, Samples: samples, MaxBytes: maxDecodedBytes},
		hashes:  map[schemaKey]string{},
	}
}

// Identify sets the SchemaHash of r's key and value, if they have a schema ID that the registry knows. It reports
// which of them have a hash, or a header that names their schema.
func (e *Exporter) Identify(ctx context.Context, r *admin.Record) (keyHasSchema, valueHasSchema bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	keyHeader, valueHeader := e.decoder.headers.find(r)
	if r.DecodedKey.JSON == nil {
		r.DecodedKey.SchemaHash = e.findHash(ctx, schemaKey{topic: r.Topic, isKey: true}, keyHeader, r.Key)
	}
	if r.DecodedValue.JSON == nil {
		r.DecodedValue.SchemaHash = e.findHash(ctx, schemaKey{topic: r.Topic}, valueHeader, r.Value)
	}
	return r.DecodedKey.SchemaHash != "" || keyHeader != nil, r.DecodedValue.SchemaHash != "" || valueHeader != nil
}

func (e *Exporter) findHash(ctx context.Context, key schemaKey, header, data []byte) string {
	key.id = schemaID(header, data)
	if key.id == 0 {
		return ""
	}
	hash, isCached := e.hashes[key]
	if !isCached && !e.isBroken && len(e.hashes) < maxCacheEntries {
		lookupCtx, cancel := context.WithTimeout(ctx, identifyTimeout)
		defer cancel()
		entry := e.decoder.lookup(lookupCtx, &key)
		if entry.err == nil {
			hash = hashOf(entry.schema)
		}
		e.hashes[key] = hash
		e.isBroken = errors.Is(entry.err, admin.ErrUnavailable) || errors.Is(entry.err, ErrNoRegistry)
	}
	mayBePrimitive := mayBeOtherData(header, data, key.id)
	if hash != "" && mayBePrimitive && e.decoder.decodeFramed(ctx, key, nil, data).JSON == nil {
		return ""
	}
	return hash
}

// schemaID returns the ID in a key or a value, or in its header. It returns 0 for a GUID, which names one schema in
// every registry.
func schemaID(header, data []byte) int {
	if header != nil && data != nil {
		data = data[:0]
	}
	framed, _, _ := registryspec.ParseFramed(header, data)
	return framed.ID
}

// Importer finds and checks the schemas that records in the JSON form name. It is safe for concurrent use.
type Importer struct {
	topic string
	warn  func(message string)

	mu      sync.Mutex
	decoder Decoder
	found   map[importKey]importResult
}

// importKey is what a field and its record say about a schema.
type importKey struct {
	recordwriter.SchemaRef
	isKey       bool
	sourceTopic string
}

type importResult struct {
	schema recordwriter.Schema
	err    error
}

// NewImporter returns an Importer of records for a topic. It calls warn once for each schema that may be wrong.
func (c *Client) NewImporter(topic string, warn func(message string)) *Importer {
	return &Importer{topic: topic, warn: warn, decoder: Decoder{Registry: c}, found: map[importKey]importResult{}}
}

// once returns the result of find, which it calls only for the first use of a key.
func (m *Importer) once(key importKey, find func() importResult) importResult {
	m.mu.Lock()
	defer m.mu.Unlock()
	result, ok := m.found[key]
	if !ok {
		result = find()
		if len(m.found) < maxCacheEntries {
			m.found[key] = result
		}
	}
	return result
}

// FindSchema returns the function for recordwriter.Encoding.
func (m *Importer) FindSchema(ctx context.Context) recordwriter.SchemaFinder {
	return func(r *recordwriter.Record, ref recordwriter.SchemaRef, isKey bool) (recordwriter.Schema, error) {
		key := importKey{ref, isKey, r.Topic}
		result := m.once(key, func() (result importResult) {
			if ref.Subject != "" {
				result.schema, result.err = m.findSubject(ctx, ref.Subject)
			} else {
				result.schema, result.err = m.findOriginal(ctx, key)
			}
			return result
		})
		return result.schema, result.err
	}
}

func (m *Importer) findSubject(ctx context.Context, subject string) (recordwriter.Schema, error) {
	encoder, err := m.decoder.Registry.NewEncoder(ctx, SubjectVersion{Subject: subject, Version: Latest}, "")
	if err != nil {
		return recordwriter.Schema{}, wrapf(err, "failed to read the subject %s", humanize.Name(subject))
	}
	return recordwriter.Schema{ID: encoder.ID, Encode: encoder.encodePayload}, nil
}

// ErrNeedsSchema accompanies the error for a decoded key or value whose own schema is not usable.
var ErrNeedsSchema = errors.New("the record needs a schema")

// findOriginal returns the schema that has the ID of a decoded field.
func (m *Importer) findOriginal(ctx context.Context, key importKey) (recordwriter.Schema, error) {
	fail := func(format string, args ...any) error {
		return admin.Errorf(errors.Join(admin.ErrInvalidArgument, ErrNeedsSchema), format, args...)
	}
	if key.ID == 0 && key.GUID == "" {
		return recordwriter.Schema{}, fail("it was decoded from %.20s without a schema ID", key.Format)
	}
	id := m.schemaKey(key)
	entry := m.decoder.lookup(ctx, id)
	switch {
	case errors.Is(entry.err, admin.ErrNotFound), errors.Is(entry.err, ErrNoRegistry):
		return recordwriter.Schema{}, fail("it was decoded with %s: %v", id, entry.err)
	case entry.err != nil:
		return recordwriter.Schema{}, entry.err
	case string(entry.schema.Type()) != key.Format:
		return recordwriter.Schema{}, fail("it was decoded from %.20s, but %s of this registry is %s",
			key.Format, id, entry.schema.Type())
	}
	m.warnIfUnrelated(ctx, key)
	return recordwriter.Schema{ID: key.ID, Encode: func(text []byte) (payload []byte, err error) {
		m.decoder.Registry.budget.run(func() { payload, err = entry.schema.Encode(text, key.Message) })
		if errors.Is(err, schemaformat.ErrWriteRule) { // Another schema is no remedy.
			return nil, encodeError("with "+id.String(), err)
		} else if err != nil {
			return nil, fail("failed to encode with %s: %v", id, err)
		}
		return payload, nil
	}}, nil
}

func (m *Importer) schemaKey(key importKey) *schemaKey {
	return &schemaKey{topic: m.topic, isKey: key.isKey, id: key.ID, guid: key.GUID}
}

// warnIfUnrelated warns if an ID belongs neither to the topic's subject nor to that of the record's source.
func (m *Importer) warnIfUnrelated(ctx context.Context, key importKey) {
	if key.ID == 0 {
		return
	}
	uses, _ := m.decoder.Registry.UsesOfID(ctx, key.ID, "") // Without them, nothing is known.
	isRelated := func(use SubjectVersion) bool {
		return use.Subject == TopicSubject(m.topic, key.isKey) ||
			use.Subject == TopicSubject(key.sourceTopic, key.isKey)
	}
	if len(uses) > 0 && !slices.ContainsFunc(uses, isRelated) {
		m.warn(fmt.Sprintf("a record has the schema ID %d, which in this registry is %s; "+
			"if the record comes from another registry, that may be a different schema", key.ID, uses[0]))
	}
}

// CheckID returns the harm of writing the key or the value of out, which has the bytes that r had.
func (m *Importer) CheckID(ctx context.Context, r *recordwriter.Record, out *kgo.Record, isKey bool) admin.Effects {
	field, data := &r.Value, out.Value
	if isKey {
		field, data = &r.Key, out.Key
	}
	key := importKey{isKey: isKey, sourceTopic: r.Topic}
	if field.Schema != nil {
		key.SchemaRef = *field.Schema
	}
	header := recordwriter.SchemaHeader(out, isKey)
	key.ID = schemaID(header, data)
	wasEncoded := key.Format != "" || key.Subject != ""
	// consume prints the hash of each field that it takes to have a schema.
	mayBeInteger := key.Hash == "" && (isKey || registryspec.MayBeLong(header, data))
	if key.ID == 0 || wasEncoded || mayBeInteger {
		return nil
	}
	if err := m.once(key, func() importResult { return importResult{err: m.compareID(ctx, key)} }).err; err != nil {
		return admin.Effectf(admin.Disruption, "%v, so consumers would misread the record", err)
	}
	return nil
}

// compareID returns an error if the ID of a field is known not to name its schema in this registry.
func (m *Importer) compareID(ctx context.Context, key importKey) error {
	entry := m.decoder.lookup(ctx, m.schemaKey(key))
	switch {
	case key.Hash == "" && entry.err == nil:
		m.warnIfUnrelated(ctx, key)
	case key.Hash == "": // Binary data can look as if it had an ID.
	case errors.Is(entry.err, admin.ErrNotFound):
		return fmt.Errorf("its schema had the ID %d, which this registry lacks and can give to another schema", key.ID)
	case entry.err != nil:
		m.warn(fmt.Sprintf("failed to check that schema ID %d has the same meaning here: %v", key.ID, entry.err))
	case hashOf(entry.schema) != key.Hash:
		return fmt.Errorf("its schema had the ID %d, which is another schema in this registry", key.ID)
	}
	return nil
}
