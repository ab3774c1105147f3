package testapi

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"

	"minikafka/config"
	"minikafka/internal/server/registryapi"
	"minikafka/internal/spec/deadletter"
	"minikafka/internal/spec/registryspec"
	"minikafka/internal/spec/topics"
	"minikafka/records/recordwriter"
)

// Data is a key, a value or a header value in a response. A nil *Data is null. It has SchemaID and JSON if the schema
// registry can decode Bytes.
type Data struct {
	Bytes    []byte          `json:"base64"`
	SchemaID int             `json:"schemaId,omitempty"`
	JSON     json.RawMessage `json:"json,omitempty"`
}

// describe sets the schema ID and the JSON of d, if it is the encoding of requested with a schema.
func (d *Data) describe(requested recordwriter.Field) {
	if ref := requested.Schema; ref != nil && ref.Subject != "" {
		framed, _, _ := registryspec.ParseFramed(nil, d.Bytes) // Only a header can be invalid.
		d.SchemaID, d.JSON = framed.ID, requested.Data
	}
}

func newData(b []byte) *Data {
	if b == nil {
		return nil
	}
	return &Data{Bytes: b}
}

func (d *Data) bytes() []byte {
	if d == nil {
		return nil
	}
	return d.Bytes
}

// schemaCodec encodes and decodes the Data of one operation, and looks up each schema once.
type schemaCodec struct {
	kit     *Kit
	schemas map[registryapi.SchemaQuery]foundSchema
}

type foundSchema struct {
	registryapi.Schema
	id  int
	err error // It matches registryapi.ErrNoSchema, or is nil.
}

func (k *Kit) newSchemaCodec() schemaCodec {
	return schemaCodec{kit: k, schemas: map[registryapi.SchemaQuery]foundSchema{}}
}

// findSeeded returns the function for recordwriter.Encoding.
func (c schemaCodec) findSeeded(ctx context.Context, topic string) recordwriter.SchemaFinder {
	return func(_ *recordwriter.Record, ref recordwriter.SchemaRef, isKey bool) (recordwriter.Schema, error) {
		query := registryapi.SchemaQuery{Subject: ref.Subject}
		name := func() string { return fmt.Sprintf("subject %q", ref.Subject) }
		if ref.Subject == "" {
			if ref.ID == 0 && ref.GUID == "" {
				return recordwriter.Schema{}, invalidError("it was decoded without a schema ID, and lacks its bytes")
			}
			query = registryapi.SchemaQuery{Subject: registryspec.TopicSubject(topic, isKey), ID: ref.ID,
				GUID: ref.GUID}
			name = func() string { return "schema " + cmp.Or(ref.GUID, strconv.Itoa(ref.ID)) }
		}
		schema, err := c.find(ctx, query)
		if err == nil && schema.err != nil {
			err = conflictError(fmt.Sprintf("failed to encode with %s: %v; register a schema first", name(),
				schema.err))
		}
		return recordwriter.Schema{ID: schema.id, Encode: func(text []byte) ([]byte, error) {
			payload, err := schema.Encode(text, ref.Message)
			if err != nil {
				return nil, invalidError(fmt.Sprintf("failed to encode with %s: %v", name(), err))
			}
			return payload, nil
		}}, err
	}
}

// decode adds the JSON to the keys and values that have a known schema and match it. Any other data only
// resembles the wire format, and is no error.
func (c schemaCodec) decode(ctx context.Context, records []Record) error {
	samples, err := c.sample(ctx, records)
	if err != nil {
		return err
	}
	remainingBytes := maxRecordsBytes
	for _, r := range records {
		for i, d := range []*Data{r.Key, r.Value} {
			isKey := i == 0
			header, subject := r.schemaHeader(isKey), registryspec.TopicSubject(r.Topic, isKey)
			framed, ok, _ := registryspec.ParseFramed(header, d.bytes())
			if !ok {
				continue
			}
			query := registryapi.SchemaQuery{Subject: subject, ID: framed.ID, GUID: framed.GUID}
			if registryspec.MayBeLong(header, d.Bytes) {
				query.MinClaim, query.OriginSubject = samples[subject].Demands(framed.ID), r.originSubject(isKey)
			}
			if d.SchemaID, d.JSON, err = c.decodePayload(ctx, query, framed.Payload); err != nil {
				return err
			}
			if remainingBytes -= len(d.JSON); remainingBytes < 0 {
				return tooManyRecordsError(r.Topic)
			}
		}
	}
	return nil
}

// decodePayload returns no JSON, and no error, if there is no such schema or payload does not match it.
func (c schemaCodec) decodePayload(
	ctx context.Context, query registryapi.SchemaQuery, payload []byte,
) (schemaID int, text []byte, _ error) {
	schema, err := c.find(ctx, query)
	if err != nil || schema.err != nil {
		return 0, nil, err
	}
	if text, err := schema.Decode(payload, maxDecodedBytes); err == nil {
		return schema.id, text, nil
	}
	return 0, nil, nil
}

// sample describes the keys and the values of records, by their registryspec.TopicSubject.
func (c schemaCodec) sample(ctx context.Context, records []Record) (_ map[string]*registryspec.Sample, err error) {
	samples := map[string]*registryspec.Sample{}
	for _, r := range records {
		for i, d := range []*Data{r.Key, r.Value} {
			isKey := i == 0
			subject := registryspec.TopicSubject(r.Topic, isKey)
			if samples[subject] == nil {
				samples[subject] = new(registryspec.Sample)
			}
			samples[subject].Add(r.schemaHeader(isKey), d.bytes())
		}
	}
	for subject, sample := range samples {
		sample.Judge(func(framed registryspec.Framed) bool {
			var text []byte
			query := registryapi.SchemaQuery{Subject: subject, ID: framed.ID}
			_, text, err = c.decodePayload(ctx, query, framed.Payload)
			return text == nil
		})
		if err != nil {
			return nil, err
		}
	}
	return samples, nil
}

// maxDecodedBytes limits the JSON of one key or value. Decoding needs up to 32 times as much memory.
const maxDecodedBytes = 4 << 20

// schemaHeader returns the value of the last header with the schema ID of r's key or value, or nil.
func (r *Record) schemaHeader(isKey bool) (value []byte) {
	name := registryspec.ValueSchemaHeader
	if isKey {
		name = registryspec.KeySchemaHeader
	}
	for _, h := range r.Headers {
		if h.Key == name {
			value = h.Value.bytes()
		}
	}
	return value
}

// originSubject returns the registryspec.TopicSubject of the topic that a dead letter has first come from, or "".
func (r *Record) originSubject(isKey bool) string {
	for _, h := range r.Headers {
		if deadletter.IsTopicHeader(h.Key) {
			return registryspec.TopicSubject(string(h.Value.bytes()), isKey)
		}
	}
	return ""
}

// find returns the result of q. It waits while the registry is unavailable.
func (c schemaCodec) find(ctx context.Context, q registryapi.SchemaQuery) (found foundSchema, err error) {
	if cached, ok := c.schemas[q]; ok {
		return cached, nil
	}
	err = await(ctx, "the schema registry", func() (err error) {
		found.id, found.Schema, err = c.kit.findSchema(ctx, q)
		return err
	})
	if errors.Is(err, registryapi.ErrNoSchema) {
		found.err, err = err, nil
	}
	if err == nil {
		c.schemas[q] = found
	}
	return found, err
}

// findSchema calls FindSchema on the registry's leader.
func (k *Kit) findSchema(ctx context.Context, q registryapi.SchemaQuery) (int, registryapi.Schema, error) {
	n, err := k.latestBroker()
	if err != nil {
		return 0, nil, err
	}
	image := n.Cluster.Image()
	if n.Registry == nil || !image.HasSchemaRegistry() {
		return 0, nil, fmt.Errorf("%w, because it is disabled (see %s, or in Go the option SchemaRegistry)",
			registryapi.ErrNoSchema, config.SchemaRegistryListeners.Name())
	}
	topic := image.TopicByName(topics.Schemas)
	if topic == nil {
		return 0, nil, registryapi.ErrNoSchema
	}
	leader, err := k.broker(topic.Partitions[0].Leader)
	if err != nil {
		return 0, nil, err
	}
	if leader.Registry == nil {
		return 0, nil, conflictError(fmt.Sprintf("broker %d does not link the schema registry", leader.ID))
	}
	id, schema, err := leader.Registry.FindSchema(ctx, q)
	if err != nil && !errors.Is(err, registryapi.ErrNoSchema) {
		err = unavailableError(err.Error())
	}
	return id, schema, err
}
