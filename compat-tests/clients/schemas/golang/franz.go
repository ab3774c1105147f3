package main

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/hamba/avro/v2"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// franz uses pkg/sr, which provides the REST client and the framing but no codecs.
type franz struct{}

func (franz) serialize(req request, value any) ([]byte, error) {
	client, err := sr.NewClient(sr.URLs(req.URL))
	if err != nil {
		return nil, err
	}
	ctx, subject := context.Background(), req.Topic+"-value"
	schema := sr.Schema{Schema: req.Schema, References: req.References}
	if err := schema.Type.UnmarshalText([]byte(req.Type)); err != nil {
		return nil, err
	}
	var registered sr.SubjectSchema
	switch req.Mode {
	case "default":
		registered, err = client.CreateSchema(ctx, subject, schema)
	case "lookup":
		registered, err = client.LookupSchema(ctx, subject, schema)
	default:
		registered, err = client.SchemaByVersion(ctx, subject, -1)
	}
	if err != nil {
		return nil, err
	}
	serde, err := newSerde(client, registered.ID, registered.Schema, value)
	if err != nil {
		return nil, err
	}
	return serde.Encode(value)
}

func (franz) deserialize(req request, value any) error {
	client, err := sr.NewClient(sr.URLs(req.URL))
	if err != nil {
		return err
	}
	id, _, err := new(sr.ConfluentHeader).DecodeID(req.Data)
	if err != nil {
		return err
	}
	schema, err := client.SchemaByID(context.Background(), id)
	if err != nil {
		return err
	}
	serde, err := newSerde(client, id, schema, value)
	if err != nil {
		return err
	}
	return serde.Decode(req.Data, value)
}

func newSerde(client *sr.Client, id int, schema sr.Schema, value any) (*sr.Serde, error) {
	serde := sr.NewSerde()
	switch schema.Type {
	case sr.TypeAvro:
		parsed, err := parseAvro(client, schema, &avro.SchemaCache{})
		if err != nil {
			return nil, err
		}
		serde.Register(id, value,
			sr.EncodeFn(func(v any) ([]byte, error) { return avro.Marshal(parsed, v) }),
			sr.DecodeFn(func(data []byte, v any) error { return avro.Unmarshal(parsed, data, v) }))
	case sr.TypeProtobuf:
		var indexes []int
		var descriptor protoreflect.Descriptor = value.(proto.Message).ProtoReflect().Descriptor()
		for ; descriptor.Parent() != nil; descriptor = descriptor.Parent() {
			indexes = slices.Insert(indexes, 0, descriptor.Index())
		}
		serde.Register(id, value, sr.Index(indexes...),
			sr.EncodeFn(func(v any) ([]byte, error) { return proto.Marshal(v.(proto.Message)) }),
			sr.DecodeFn(func(data []byte, v any) error { return proto.Unmarshal(data, v.(proto.Message)) }))
	default:
		serde.Register(id, value, sr.EncodeFn(json.Marshal), sr.DecodeFn(json.Unmarshal))
	}
	return serde, nil
}

func parseAvro(client *sr.Client, schema sr.Schema, cache *avro.SchemaCache) (avro.Schema, error) {
	for _, reference := range schema.References {
		referenced, err := client.SchemaByVersion(context.Background(), reference.Subject, reference.Version)
		if err != nil {
			return nil, err
		}
		if _, err := parseAvro(client, referenced.Schema, cache); err != nil {
			return nil, err
		}
	}
	return avro.ParseWithCache(schema.Schema, "", cache)
}
