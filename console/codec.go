package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"minikafka/admin"
	"minikafka/admin/schema"
	"minikafka/records/recordmessage"
	"minikafka/records/recordwriter"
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
		return nil, admin.Errorf(errors.Join(admin.ErrUnavailable, schema.ErrSeveralMessages),
			"the console is too busy to read which message topic %s has; retry, or select one of %.2000s",
			request.topic, strings.Join(encoder.Messages(), ", "))
	}
	defer release()
	target := recordmessage.Target{Cluster: c.Cluster, Registry: c.registry, Topic: request.topic, IsKey: request.isKey}
	message, err := target.Choose(ctx, encoder.Messages())
	return encoder.WithMessage(message), err
}

// newPostEncoder returns the encoder for JSON that the caller has written. If the topic does not
// tell the Protobuf message, the encoder accepts JSON that fits the schema's first. A program's
// posts thus do not fail because a sample is slow, or because another producer adds a message.
func (c *clusterClient) newPostEncoder(ctx context.Context, request codecRequest) (recordwriter.Encoder, error) {
	codec, choiceErr := c.newCodec(ctx, request)
	if choiceErr == nil {
		return codec.Encode, nil
	}
	if request.Protobuf != nil || !errors.Is(choiceErr, schema.ErrSeveralMessages) {
		return nil, choiceErr
	}
	first, err := c.newEncoder(ctx, codecRequest{schemaChoice: request.schemaChoice})
	if err != nil {
		return nil, err
	}
	return func(text []byte) ([]byte, error) {
		data, err := first.Encode(text)
		if err != nil {
			return nil, fmt.Errorf("%w; %w", err, choiceErr)
		}
		return data, nil
	}, nil
}
