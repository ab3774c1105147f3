package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/config"
	"minikafka/internal/spec/topics"
)

// This file protects the internal topics (docs/design/security.md). Brokers accept changes that lose their data, as in
// Apache Kafka, so the methods of Cluster reject those unless the Cluster comes from WithForce.

// ErrNeedsForce is wrapped, together with ErrRejected, by the errors that WithForce overrides.
var ErrNeedsForce = errors.New("change needs an explicit override")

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
	for _, old := range current {
		switch {
		case !check(normalizeValue(old), normalizeValue(*value)):
		case old == "":
			return fmt.Sprintf("setting %s to %s can delete records", name, *value)
		default:
			return fmt.Sprintf("changing %s from %s to %s can delete records", name, old, *value)
		}
	}
	return ""
}

// configRejectsRecords explains how setting the config name to value can make a topic reject the records of
// coordinators and background tasks, or returns "". topicKey is as for ConfigDataLoss.
func configRejectsRecords(name, topicKey string, value *string) string {
	var minimum int64
	switch topicKey {
	case "max.message.bytes", "max.decompressed.message.bytes":
		minimum = 1_000_000 // About the default. One record holds all members of a classic group.
	case "message.timestamp.before.max.ms", "message.timestamp.after.max.ms":
		minimum = time.Hour.Milliseconds() // The lower of the defaults. It covers retries and clock skew.
	}
	if minimum == 0 || value == nil {
		return ""
	}
	if n, err := strconv.ParseInt(strings.TrimSpace(*value), 10, 64); err != nil || n < 0 || n >= minimum {
		return "" // Brokers reject invalid values.
	}
	return fmt.Sprintf("setting %s to %s can reject records", name, *value)
}

// DefaultRejectsRecords explains how a change of broker configs can make the internal topics, which inherit
// them, reject records, or returns "".
func DefaultRejectsRecords(change ConfigChange) string {
	for _, name := range change.Names() {
		if reason := configRejectsRecords(name, topicKeyForDefault(name), change.Set[name]); reason != "" {
			return reason
		}
	}
	return ""
}

// topicKeyForDefault returns the topic config that inherits from a broker config, or "".
func topicKeyForDefault(brokerKey string) string {
	for _, def := range config.Definitions(config.TopicScope) {
		if slices.ContainsFunc(def.Synonyms(), func(s *config.Definition) bool { return s.Name == brokerKey }) {
			return def.Name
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

func (c *Cluster) guards(ctx context.Context, topic string) bool {
	return !c.force && c.IsInternalTopic(ctx, topic)
}

func describeInternalTopic(topic string) string {
	return fmt.Sprintf("topic %s is internal and holds %s", topic, topics.Lookup(topic).Contents)
}

func needsForceError(message string) error {
	return Errorf(errors.Join(ErrRejected, ErrNeedsForce), "%s", message)
}

// GuardRecords returns ErrNeedsForce if one of the topics is internal. Callers must call it before
// they produce to a topic that a user named. Methods that delete records call it themselves.
func (c *Cluster) GuardRecords(ctx context.Context, names ...string) error {
	for _, topic := range names {
		if c.guards(ctx, topic) {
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
	if !c.guards(ctx, topic) {
		return nil
	}
	if effects := c.replicaDeletionEffects(ctx, topic, factor); len(effects) > 0 {
		return needsForceError(describeInternalTopic(topic) + "; " + effects[0].Message)
	}
	return nil
}

// guardConfigs returns ErrNeedsForce if a topic is internal and change can delete or reject its records.
func (c *Cluster) guardConfigs(ctx context.Context, topic string, change ConfigChange) error {
	if !c.guards(ctx, topic) {
		return nil
	}
	for _, name := range change.Names() {
		if reason := configRejectsRecords(name, name, change.Set[name]); reason != "" {
			return needsForceError(describeInternalTopic(topic) + "; " + reason)
		}
	}
	if reason := c.TopicConfigDataLoss(ctx, topic, change); reason != "" {
		return needsForceError(describeInternalTopic(topic) + "; " + reason)
	}
	return nil
}

// guardCreation returns ErrNeedsForce if one of the topics is internal. The cluster would use such a topic
// with the given partition count and configs, although the defaults delete its records after a week.
// It does the same for a name that collides with an internal topic.
func (c *Cluster) guardCreation(ctx context.Context, names ...string) error {
	for _, topic := range names {
		if c.guards(ctx, topic) {
			return needsForceError(describeInternalTopic(topic) +
				"; it is created on first use, with the partitions and configs that keep its records")
		}
		if internal := strings.ReplaceAll(topic, ".", "_"); c.guards(ctx, internal) {
			return needsForceError(fmt.Sprintf("%s; it cannot coexist with %s, which differs only in '.' and '_'",
				describeInternalTopic(internal), topic))
		}
	}
	return nil
}

// CreateTopics replaces the method of kadm.Client. If a topic is internal, it creates none and returns
// ErrNeedsForce.
func (c *Cluster) CreateTopics(
	ctx context.Context, partitions int32, replicationFactor int16, configs map[string]*string, names ...string,
) (kadm.CreateTopicResponses, error) {
	if err := c.guardCreation(ctx, names...); err != nil {
		return nil, err
	}
	return c.Client.CreateTopics(ctx, partitions, replicationFactor, configs, names...)
}

// CreateTopic replaces the method of kadm.Client. It returns ErrNeedsForce for an internal topic.
func (c *Cluster) CreateTopic(
	ctx context.Context, partitions int32, replicationFactor int16, configs map[string]*string, topic string,
) (kadm.CreateTopicResponse, error) {
	if err := c.guardCreation(ctx, topic); err != nil {
		return kadm.CreateTopicResponse{}, err
	}
	return c.Client.CreateTopic(ctx, partitions, replicationFactor, configs, topic)
}

// DeleteTopics replaces the method of kadm.Client. If a topic is internal, it deletes none and returns
// ErrNeedsForce.
func (c *Cluster) DeleteTopics(ctx context.Context, names ...string) (kadm.DeleteTopicResponses, error) {
	if err := c.GuardRecords(ctx, names...); err != nil {
		return nil, err
	}
	return c.Client.DeleteTopics(ctx, names...)
}

// DeleteTopic replaces the method of kadm.Client. It returns ErrNeedsForce for an internal topic.
func (c *Cluster) DeleteTopic(ctx context.Context, topic string) (kadm.DeleteTopicResponse, error) {
	if err := c.GuardRecords(ctx, topic); err != nil {
		return kadm.DeleteTopicResponse{}, err
	}
	return c.Client.DeleteTopic(ctx, topic)
}
