package handlers

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/metadata"
)

// Only a client that has the right is told whether a topic exists. Handlers whose errors come in another order, as Kafka's do, look into
// the image themselves; brokertest/rights_test.go asks each API without rights.

// topic is the topic of a name, for a client that wants to do something on it: ErrTopicAuthorization, or ErrUnknownTopic.
func (r *Request) topic(op kmsg.ACLOperation, image *metadata.Image, name string) (*metadata.Topic, error) {
	if !r.Allow(op, onTopic, name) {
		return nil, ErrTopicAuthorization
	}
	return findTopic(image, name)
}

// findTopic is for those who may know of all topics.
func findTopic(image *metadata.Image, name string) (*metadata.Topic, error) {
	if t := image.TopicByName(name); t != nil {
		return t, nil
	}
	return nil, ErrUnknownTopic
}

// topicByID is the topic of an id: ErrUnknownTopicID, or ErrTopicAuthorization (ids are no secret, as in Kafka).
func (r *Request) topicByID(op kmsg.ACLOperation, image *metadata.Image, id metadata.UUID) (*metadata.Topic, error) {
	t := image.TopicByID(id)
	switch {
	case t == nil:
		return nil, ErrUnknownTopicID
	case !r.Allow(op, onTopic, t.Name):
		return nil, ErrTopicAuthorization
	}
	return t, nil
}

// partitionOf is nil, or why there is no such partition; err is topic's.
func partitionOf(t *metadata.Topic, err error, partition int32) error {
	if err == nil && (partition < 0 || int(partition) >= len(t.Partitions)) {
		return ErrUnknownTopic
	}
	return err
}
