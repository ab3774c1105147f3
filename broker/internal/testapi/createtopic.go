package testapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
	"minikafka/internal/server/metadata"
)

// brokerDefault selects num.partitions or default.replication.factor in a CreateTopics request.
const brokerDefault = -1

// CreateTopicRequest describes a topic with the default replication factor.
type CreateTopicRequest struct {
	Topic string `json:"topic"`
	// Partitions is 1 if it is nil, and num.partitions if it is -1.
	Partitions *int32            `json:"partitions"`
	Config     map[string]string `json:"config"`
}

// CreateTopic creates a topic, and returns once every unfenced broker of k knows it. It also succeeds if
// the topic exists with the same partition count and configs, because a reset keeps topics.
func (k *Kit) CreateTopic(ctx context.Context, req CreateTopicRequest) error {
	partitions := *cmp.Or(req.Partitions, new(int32(1)))
	image, err := k.ensureTopic(ctx, req.Topic, partitions, req.Config)
	if err != nil {
		return err
	}

	const advice = "use another name, or delete the topic first"
	count := len(image.TopicByName(req.Topic).Partitions)
	if partitions != brokerDefault && int(partitions) != count {
		return conflictError(fmt.Sprintf("topic %q already exists with %s instead of %d; %s",
			req.Topic, humanize.Count(count, "partition"), partitions, advice))
	}
	configs := image.Configs(metadata.Resource{Type: metadata.ResourceTopic, Name: req.Topic})
	if !maps.Equal(configs, req.Config) {
		return conflictError(fmt.Sprintf("topic %q already exists with the configs %s instead of %s; %s",
			req.Topic, formatConfigs(configs), formatConfigs(req.Config), advice))
	}
	return nil
}

func formatConfigs(configs map[string]string) string {
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		pairs = append(pairs, name+"="+configs[name])
	}
	return "{" + strings.Join(pairs, ", ") + "}"
}

// ensureTopic creates a topic unless it exists, and waits until every unfenced broker of k knows it. It
// returns an image that has the topic.
func (k *Kit) ensureTopic(
	ctx context.Context, name string, partitions int32, configs map[string]string,
) (image *metadata.Image, err error) {
	if name == "" {
		return nil, errNoTopic
	}
	err = await(ctx, "the creation of topic "+name, func() error {
		n, err := k.latestBroker()
		if err != nil {
			return err
		}
		if n.Cluster.Image().TopicByName(name) == nil {
			if err := n.requestTopic(ctx, name, partitions, configs); err != nil {
				return err
			}
		}
		image = n.Cluster.Image()
		return k.checkTopicIsKnown(image, name)
	})
	return image, err
}

const errNoTopic = invalidError("topic is required")

// requestTopic asks the controller for a topic, with the broker's own permissions. An existing topic is
// no error.
func (n node) requestTopic(ctx context.Context, name string, partitions int32, configs map[string]string) error {
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic = name
	topic.NumPartitions = partitions
	topic.ReplicationFactor = brokerDefault
	for name, value := range configs {
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version = 7
	req.TimeoutMillis = int32(controllerTimeout.Milliseconds())
	req.Topics = []kmsg.CreateTopicsRequestTopic{topic}
	resp, err := req.RequestWith(ctx, n.Cluster)
	if err != nil {
		return unavailableError("the controller has not responded: " + err.Error())
	}

	result := resp.Topics[0]
	subject := fmt.Sprintf("failed to create topic %q", name)
	switch err := kclient.ResponseError(result.ErrorCode, result.ErrorMessage); {
	case errors.Is(err, kerr.TopicAlreadyExists):
		return nil
	case errors.Is(err, kerr.InvalidTopicException), errors.Is(err, kerr.InvalidPartitions),
		errors.Is(err, kerr.InvalidConfig):
		return invalidError(subject + ": " + err.Error())
	}
	return responseError(subject, result.ErrorCode, result.ErrorMessage)
}

// checkTopicIsKnown returns an unavailableError unless image and each of its unfenced brokers in k has a
// topic, so that a client finds it through any of them.
func (k *Kit) checkTopicIsKnown(image *metadata.Image, name string) error {
	if image.TopicByName(name) == nil {
		return unavailableError("no broker has its metadata yet")
	}
	for _, n := range k.runningNodes() {
		registered := image.Broker(n.ID)
		if registered != nil && !registered.Fenced && n.Cluster.Image().TopicByName(name) == nil {
			return unavailableError(fmt.Sprintf("broker %d does not have its metadata yet", n.ID))
		}
	}
	return nil
}
