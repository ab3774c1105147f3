package console

import (
	"cmp"
	"context"

	"minikafka/admin/schema"
	"minikafka/records/recordmessage"
)

// codecRequest is the choice of a schema for the keys or the values of a topic.
type codecRequest struct {
	schemaChoice
	topic string // If it is empty, the default Protobuf message is the schema's first.
	isKey bool
}

func (c *clusterClient) newCodec(ctx context.Context, request codecRequest) (schema.Codec, error) {
	if request.Protobuf != nil {
		return c.newPlainCodec(ctx, request.Protobuf)
	}
	return c.newEncoder(ctx, request)
}

// newEncoder returns the encoder of a subject. The default Protobuf message is that of the topic.
func (c *clusterClient) newEncoder(ctx context.Context, request codecRequest) (*schema.Encoder, error) {
	name := schema.SubjectVersion{Subject: request.Subject, Version: cmp.Or(request.Version, schema.Latest)}
	encoder, err := c.registry.NewEncoder(ctx, name, request.Message)
	if err != nil || request.Message != "" || request.topic == "" || len(encoder.Messages()) < 2 {
		return encoder, err
	}
	release, err := c.acquireSamplePermit(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	target := recordmessage.Target{Cluster: c.Cluster, Registry: c.registry, Topic: request.topic, IsKey: request.isKey}
	message, err := target.Choose(ctx, encoder.Messages())
	return encoder.WithMessage(message), err
}
