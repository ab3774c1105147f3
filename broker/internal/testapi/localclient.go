package testapi

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/handlers"
	"minikafka/internal/diagnosis/activity"
	"minikafka/internal/kclient"
	"minikafka/internal/server/metadata"
	"minikafka/protocol"
	"minikafka/replication"
)

// localClient passes Kafka requests directly to the handlers of a broker. Without a connection, the
// advertised addresses, TLS, SASL, ACLs, quotas and injected faults do not apply, and no client can
// imitate it. The caller sets the version of each request.
type localClient struct{ handlers *handlers.Handlers }

func (n node) client() localClient { return localClient{n.Handlers} }

// Request implements kmsg.Requestor. Its errors are of type unavailableError.
func (c localClient) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	api, _ := handlers.Lookup(req.Key())
	result := c.handlers.ServeLocal(ctx, api, &handlers.Request{
		Header:     protocol.Header{Key: req.Key(), Version: req.GetVersion(), ClientID: activity.SetupClientID},
		ClientHost: "/127.0.0.1",
		Software:   new(handlers.ClientSoftware),
	}, req)
	served := awaitResponse(ctx, result)
	if served == nil {
		return nil, unavailableError(fmt.Sprintf("broker %d has not responded to %s",
			c.handlers.NodeID, protocol.APIName(req.Key())))
	}

	// Some responses are built only while they are encoded.
	served.SetVersion(req.GetVersion())
	resp := req.ResponseKind()
	encoded, err := protocol.AppendResponseBody(nil, served)
	if err == nil {
		err = resp.ReadFrom(encoded)
	}
	if err != nil {
		return nil, unavailableError(err.Error())
	}
	return resp, nil
}

// responseError returns nil for the error code 0, an unavailableError if Kafka defines the code as
// retriable or it is among retriable, and otherwise a conflictError. The message starts with subject.
func responseError(subject string, code int16, message *string, retriable ...error) error {
	err := kclient.ResponseError(code, message)
	switch {
	case err == nil:
		return nil
	case kclient.IsRetriable(err, retriable...):
		return unavailableError(subject + ": " + err.Error())
	}
	return conflictError(subject + ": " + err.Error())
}

// missingTopicError names a topic that does not exist.
type missingTopicError string

func (e missingTopicError) Error() string { return fmt.Sprintf("topic %q does not exist", string(e)) }

// Unwrap makes the error a conflictError.
func (e missingTopicError) Unwrap() error { return conflictError(e.Error()) }

// awaitMissingTopic converts a missingTopicError to an unavailableError, so that await continues.
func awaitMissingTopic(err error) error {
	if errors.As(err, new(missingTopicError)) {
		return unavailableError(err.Error())
	}
	return err
}

// latestTopic returns the most recent metadata of a topic, or a missingTopicError.
func (k *Kit) latestTopic(name string) (*metadata.Topic, error) {
	n, err := k.latestBroker()
	if err != nil {
		return nil, err
	}
	topic := n.Cluster.Image().TopicByName(name)
	if topic == nil {
		return nil, missingTopicError(name)
	}
	return topic, nil
}

// replica is a partition on a running broker.
type replica struct {
	*replication.Partition
	broker node
}

// leaderReplica returns the leader of a partition of topic. The errors are those of Kit.broker.
func (k *Kit) leaderReplica(topic *metadata.Topic, partition int32) (replica, error) {
	if topic.Partitions[partition].Leader == metadata.NoLeader {
		return replica{}, unavailableError(fmt.Sprintf("%s-%d has no leader", topic.Name, partition))
	}
	return k.replicaOn(topic.Partitions[partition].Leader, topic, partition)
}

// replicaOn returns a broker's replica of a partition of topic, and opens its log.
func (k *Kit) replicaOn(broker int32, topic *metadata.Topic, partition int32) (replica, error) {
	n, err := k.broker(broker)
	if err != nil {
		return replica{}, err
	}
	p := n.Partitions.Partition(topic.Name, partition)
	if p == nil || p.TopicID() != topic.ID || p.NeedsLogOpen() || p.Log() == nil {
		return replica{}, unavailableError(fmt.Sprintf("%s-%d is not online on broker %d",
			topic.Name, partition, broker))
	}
	return replica{p, n}, nil
}

// coordinatorOf returns the leader of the partition of a coordinator's topic that has a key, or a
// missingTopicError if no client has used such a coordinator yet.
func (k *Kit) coordinatorOf(topicName string, partitionFor func(node) int32) (node, error) {
	n, err := k.latestBroker()
	if err != nil {
		return node{}, err
	}
	topic := n.Cluster.Image().TopicByName(topicName)
	if topic == nil {
		return node{}, missingTopicError(topicName)
	}
	partition := partitionFor(n)
	if int(partition) >= len(topic.Partitions) { // The coordinator has yet to apply the image.
		return node{}, unavailableError(topicName + " is being created")
	}
	return k.broker(topic.Partitions[partition].Leader)
}
