// Package recordmessage selects the Protobuf message for new records of a topic, if the user has named none.
package recordmessage

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/admin/schema"
)

const (
	// maxDecodedBytes limits the JSON of a sampled record.
	maxDecodedBytes = 4 << 20
	// slowTimeout limits a second sample, so that a slow link is no failure.
	slowTimeout = 15 * time.Second
)

// Target is the key or the value of the records of a topic.
type Target struct {
	Cluster  *admin.Cluster
	Registry *schema.Client
	Topic    string
	IsKey    bool
}

// NewEncoder is like schema.Client.NewEncoder. If message is empty, it uses the result of Choose.
func (t Target) NewEncoder(ctx context.Context, name schema.SubjectVersion, message string) (*schema.Encoder, error) {
	encoder, err := t.Registry.NewEncoder(ctx, name, message)
	if err != nil || message != "" {
		return encoder, err
	}
	if message, err = t.Choose(ctx, encoder.Messages()); err != nil {
		return nil, err
	}
	return encoder.WithMessage(message), nil
}

// Choose returns the one of a schema's messages that the topic's newest records have, because its consumers expect that
// one. If they have the first message or none, or if the principal may not read them, it returns "", which selects the
// first. If they have several others, or could not be read, the error wraps admin.ErrInvalidArgument and
// schema.ErrSeveralMessages.
func (t Target) Choose(ctx context.Context, messages []string) (string, error) {
	if len(messages) < 2 {
		return "", nil
	}
	found, err := t.findMessages(ctx, messages, admin.SampleTimeout)
	if len(found) == 0 && err != nil {
		found, err = t.findMessages(ctx, messages, slowTimeout)
	}
	kind := errors.Join(admin.ErrInvalidArgument, schema.ErrSeveralMessages)
	switch {
	case slices.Contains(found, messages[0]):
		return "", nil
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		slices.Sort(found)
		return "", admin.Errorf(kind, "topic %s has several messages; select one of %.2000s",
			t.Topic, strings.Join(found, ", "))
	case err != nil && ctx.Err() == nil:
		return "", admin.Errorf(kind, "failed to read which message topic %s has (%v); select one of %.2000s",
			t.Topic, err, strings.Join(messages, ", "))
	}
	return "", ctx.Err()
}

// findMessages returns those of messages that the newest records have, and an error if it has missed records.
func (t Target) findMessages(
	ctx context.Context, messages []string, timeout time.Duration,
) (found []string, err error) {
	var record admin.FetchedRecord
	decoder := &schema.Decoder{Registry: t.Registry, MaxBytes: maxDecodedBytes, Samples: schema.NewSamples(t.Cluster)}
	gaps := t.Cluster.VisitSample(ctx, t.Topic, timeout, func(r *kgo.Record) {
		decoder.Decode(ctx, record.Reset(r, true))
		decoded := &record.DecodedValue
		if t.IsKey {
			decoded = &record.DecodedKey
		}
		if errors.Is(decoded.Err, admin.ErrUnavailable) {
			err = decoded.Err
		}
		if name := messageOf(decoded); slices.Contains(messages, name) && !slices.Contains(found, name) {
			found = append(found, name)
		}
	})
	if len(gaps) > 0 {
		err = errors.New(gaps[0].Cause)
	}
	return found, err
}

// messageOf returns the full name of the message of a key or a value, or "".
func messageOf(decoded *admin.Decoded) string {
	// The first message of an earlier version can be another one than today's.
	if own, ok := decoded.Schema.(interface{ Messages() []string }); ok && decoded.Message == "" {
		if messages := own.Messages(); len(messages) > 0 {
			return messages[0]
		}
	}
	return decoded.Message
}
