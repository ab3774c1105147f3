package admin

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/config"
	"minikafka/internal/topics"
)

// This file decides which changes can lose data, for the CLI, the console and apply (ADR 0034).
// Brokers accept these changes even for an internal topic, as in Apache Kafka, so the methods of
// Cluster reject them for such a topic unless the Cluster comes from WithForce.

// ErrNeedsForce is wrapped, together with ErrRejected, by the errors that WithForce overrides.
var ErrNeedsForce = errors.New("change needs an explicit override")

// TopicDeletionDataLoss explains how deleting a topic loses data.
const TopicDeletionDataLoss = "deletes all records of the topic"

// ConfigDataLoss explains how changing the config name to value can delete records, or returns "".
// topicKey is name, or for a broker config the topic config that inherits from it. current holds the
// effective values that the change replaces; "" is an unknown value.
//
// A nil value unsets the config. That always counts: the inherited value can differ between brokers,
// and DescribeConfigs does not report it reliably.
func ConfigDataLoss(name, topicKey string, value *string, current ...string) string {
	check := config.DataLossCheck(topicKey)
	if check == nil {
		return ""
	}
	if value == nil {
		return fmt.Sprintf("unsetting %s can delete records", name)
	}
	// Brokers ignore spaces around values and list elements, and the case of booleans.
	normalize := func(s string) string { return strings.ToLower(strings.Join(strings.Fields(s), "")) }
	for _, old := range current {
		switch {
		case !check(normalize(old), normalize(*value)):
		case old == "":
			return fmt.Sprintf("setting %s to %s can delete records", name, *value)
		default:
			return fmt.Sprintf("changing %s from %s to %s can delete records", name, old, *value)
		}
	}
	return ""
}

// ReplicationFactorDataLoss explains how changing the replication factor of a topic deletes data, or
// returns "". highest is the highest factor of its partitions, and current describes all of them.
func ReplicationFactorDataLoss(current string, highest, factor int) string {
	if factor >= highest {
		return ""
	}
	return fmt.Sprintf("lowering replicationFactor from %s to %d deletes replicas", current, factor)
}

// TopicConfigDataLoss explains how a change of a topic's configs can delete records, or returns "".
// If the current values cannot be described, it assumes that they retain all records.
func (c *Cluster) TopicConfigDataLoss(ctx context.Context, topic string, change ConfigChange) string {
	var current []Config
	for _, name := range change.Names() {
		if config.DataLossCheck(name) == nil {
			continue
		}
		if current == nil {
			current, _ = c.topicConfigs(ctx, topic)
		}
		if reason := ConfigDataLoss(name, name, change.Set[name], configValue(current, name)); reason != "" {
			return reason
		}
	}
	return ""
}

// WithForce returns a Cluster that permits the changes that otherwise fail with ErrNeedsForce.
func (c *Cluster) WithForce() *Cluster {
	forced := *c
	forced.force = true
	return &forced
}

func (c *Cluster) guards(topic string) bool { return !c.force && topics.IsInternal(topic) }

func describeInternalTopic(topic string) string {
	return fmt.Sprintf("topic %s is internal and holds %s", topic, topics.Lookup(topic).Contents)
}

func needsForceError(message string) error {
	return Errorf(errors.Join(ErrRejected, ErrNeedsForce), "%s", message)
}

// GuardRecords returns ErrNeedsForce if one of the topics is internal. Callers must call it before
// they produce to a topic that a user named. Methods that delete records call it themselves.
func (c *Cluster) GuardRecords(names ...string) error {
	for _, topic := range names {
		if c.guards(topic) {
			return needsForceError(describeInternalTopic(topic))
		}
	}
	return nil
}

// GuardPartitionCount returns ErrRejected for an internal topic. WithForce does not override it,
// because the change could not be undone and the coordinators would no longer find their records.
func GuardPartitionCount(topic string) error {
	if topics.IsInternal(topic) {
		return Errorf(ErrRejected, "%s; its partition count locates that state and must not change",
			describeInternalTopic(topic))
	}
	return nil
}

// GuardReplicationFactor returns ErrNeedsForce if a topic is internal and would lose replicas.
func (c *Cluster) GuardReplicationFactor(ctx context.Context, topic string, factor int) error {
	if !c.guards(topic) {
		return nil
	}
	t, err := c.FindTopic(ctx, topic)
	if err != nil {
		return err
	}
	highest := 0
	for _, p := range t.Partitions {
		highest = max(highest, len(p.Replicas))
	}
	if reason := ReplicationFactorDataLoss(fmt.Sprint(highest), highest, factor); reason != "" {
		return needsForceError(describeInternalTopic(topic) + "; " + reason)
	}
	return nil
}

// guardConfigs returns ErrNeedsForce if a topic is internal and change can delete its records.
func (c *Cluster) guardConfigs(ctx context.Context, topic string, change ConfigChange) error {
	if !c.guards(topic) {
		return nil
	}
	if reason := c.TopicConfigDataLoss(ctx, topic, change); reason != "" {
		return needsForceError(describeInternalTopic(topic) + "; " + reason)
	}
	return nil
}

// DeleteTopics replaces the method of kadm.Client. If a topic is internal, it deletes none and returns
// ErrNeedsForce.
func (c *Cluster) DeleteTopics(ctx context.Context, names ...string) (kadm.DeleteTopicResponses, error) {
	if err := c.GuardRecords(names...); err != nil {
		return nil, err
	}
	return c.Client.DeleteTopics(ctx, names...)
}

// DeleteTopic replaces the method of kadm.Client. It returns ErrNeedsForce for an internal topic.
func (c *Cluster) DeleteTopic(ctx context.Context, topic string) (kadm.DeleteTopicResponse, error) {
	if err := c.GuardRecords(topic); err != nil {
		return kadm.DeleteTopicResponse{}, err
	}
	return c.Client.DeleteTopic(ctx, topic)
}
