package handlers

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
)

// These lookups reveal whether a topic exists only to authorized clients. Handlers that must match
// a different error order in Kafka read the image directly. The authorization tests in
// broker/integration/api call every API without permissions.

// authorizedTopic authorizes op on the named topic and returns it. It fails with
// ErrTopicAuthorization or ErrUnknownTopic.
func (r *Request) authorizedTopic(op kmsg.ACLOperation, image *metadata.Image, name string) (*metadata.Topic, error) {
	if !r.Authorize(op, resourceTopic, name) {
		return nil, ErrTopicAuthorization
	}
	return findTopic(image, name)
}

// findTopic looks up a topic by name without authorization.
func findTopic(image *metadata.Image, name string) (*metadata.Topic, error) {
	if t := image.TopicByName(name); t != nil {
		return t, nil
	}
	return nil, ErrUnknownTopic
}

// authorizedTopicByID is like authorizedTopic for a topic ID. As in Kafka, ErrUnknownTopicID takes
// precedence, because IDs are not secret.
func (r *Request) authorizedTopicByID(
	op kmsg.ACLOperation, image *metadata.Image, id metadata.UUID,
) (*metadata.Topic, error) {
	t := image.TopicByID(id)
	switch {
	case t == nil:
		return nil, ErrUnknownTopicID
	case !r.Authorize(op, resourceTopic, t.Name):
		return nil, ErrTopicAuthorization
	}
	return t, nil
}

// checkPartitionExists returns err, the topic lookup's error, or ErrUnknownTopic if the partition
// is out of range.
func checkPartitionExists(t *metadata.Topic, err error, partition int32) error {
	if err != nil {
		return err
	}
	if partition < 0 || int(partition) >= len(t.Partitions) {
		return ErrUnknownTopic
	}
	return nil
}
