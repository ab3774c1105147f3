package testapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"minikafka/config"
	"minikafka/internal/server/registryapi"
	"minikafka/internal/spec/registryspec"
	"minikafka/internal/spec/topics"
)

// Data is a key, a value or a header value. A nil *Data is null.
//
// A request has either Bytes, or Subject and JSON. A response has Bytes, and also SchemaID and JSON if the
// schema registry can decode them.
type Data struct {
	Bytes    []byte          `json:"base64"`
	Subject  string          `json:"subject,omitempty"`
	SchemaID int             `json:"schemaId,omitempty"`
	JSON     json.RawMessage `json:"json,omitempty"`
}

// UnmarshalJSON reads the Data of a request, where a JSON string stands for its UTF-8 bytes.
func (d *Data) UnmarshalJSON(text []byte) error {
	var plain string
	if json.Unmarshal(text, &plain) == nil {
		*d = Data{Bytes: append([]byte{}, plain...)}
		return nil
	}
	const forms = `a key or value must be null, a string, {"base64": ...} or {"subject": ..., "json": ...}`
	type fields Data // It lacks this method.
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode((*fields)(d)); err != nil {
		return fmt.Errorf("%s: %w", forms, err)
	}
	isRaw := d.Bytes != nil && d.Subject == ""
	isEncoded := d.Bytes == nil && d.Subject != "" && d.JSON != nil
	if !isRaw && !isEncoded {
		return errors.New(forms)
	}
	return nil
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

// encode returns d as in a response. It encodes d.JSON with the latest schema of d.Subject, if there is one.
func (c schemaCodec) encode(ctx context.Context, d *Data) (*Data, error) {
	if d == nil || d.Subject == "" {
		return newData(d.bytes()), nil
	}
	schema, err := c.find(ctx, registryapi.SchemaQuery{Subject: d.Subject})
	if err != nil {
		return nil, err
	}
	if schema.err != nil {
		return nil, conflictError(fmt.Sprintf("failed to encode with subject %q: %v; register a schema first",
			d.Subject, schema.err))
	}
	payload, err := schema.Encode(d.JSON, "" /* message */)
	if err != nil {
		return nil, invalidError(fmt.Sprintf("failed to encode with subject %q: %v", d.Subject, err))
	}
	return &Data{Bytes: registryspec.Frame(schema.id, payload), SchemaID: schema.id, JSON: d.JSON}, nil
}

// decode adds the JSON to the keys and values that have a known schema and match it. Any other data only
// resembles the wire format, and is no error.
func (c schemaCodec) decode(ctx context.Context, records []Record) error {
	remainingBytes := maxRecordsBytes
	for _, r := range records {
		for i, d := range []*Data{r.Key, r.Value} {
			isKey := i == 0
			framed, ok, _ := registryspec.ParseFramed(r.schemaHeader(isKey), d.bytes())
			if !ok {
				continue
			}
			schema, err := c.find(ctx, registryapi.SchemaQuery{
				Subject: registryspec.TopicSubject(r.Topic, isKey), ID: framed.ID, GUID: framed.GUID,
			})
			if err != nil {
				return err
			}
			if schema.err != nil {
				continue
			}
			if text, err := schema.Decode(framed.Payload, maxDecodedBytes); err == nil {
				d.SchemaID = schema.id
				d.JSON = text
				remainingBytes -= len(text)
			}
			if remainingBytes < 0 {
				return tooManyRecordsError(r.Topic)
			}
		}
	}
	return nil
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
