package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"minikafka/internal/kclient"
	"minikafka/internal/lib/humanize"
)

// CopyTarget is the topic that receives copies of another topic's records.
type CopyTarget struct {
	Name string
	// Topic has no partitions if the topic does not exist.
	Topic kadm.TopicDetail
	// Retention is that of the topic, or the one that CreateCopyTarget gives it.
	Retention Retention
	// MaxMessageBytes is the topic's max.message.bytes, or 0 if it is unknown.
	MaxMessageBytes int32
	// KeepsTimestamps is false if the topic replaces them by the time of the append.
	KeepsTimestamps bool
	// IsTable is true if the topic or its source is compacted, so that the latest record of a key is its state.
	IsTable bool
	// IsPolicyGuessed is true if the topic is to be created, and the source's cleanup.policy cannot be read.
	IsPolicyGuessed bool
	// Effects are the losses that the topic's configs cause, whichever records are copied.
	Effects Effects

	partitions int32
	configs    map[string]*string
}

// PlanCopyTarget describes the topic of c that is to receive the records of source, which is a topic of from. It
// changes nothing. The error wraps ErrInvalidArgument if both are the same topic.
func (c *Cluster) PlanCopyTarget(
	ctx context.Context, from *Cluster, source kadm.TopicDetail, name string,
) (*CopyTarget, error) {
	t := &CopyTarget{Name: name, partitions: int32(len(source.Partitions)), configs: map[string]*string{}}
	sourceConfigs := InBackground(func() func(string) string { return from.EffectiveTopicConfigs(ctx, source.Topic) })
	ownConfigs := InBackground(func() func(string) string { return c.EffectiveTopicConfigs(ctx, name) })
	var err error
	if t.Topic, err = c.FindTopic(ctx, name); err != nil && !IsNotFound(err) {
		return nil, err
	}
	exists := err == nil
	// A restored topic has the ID of its original.
	if exists && name == source.Topic && t.Topic.ID == source.ID {
		if isSame, err := c.hasSameID(ctx, from); err != nil {
			return nil, err
		} else if isSame {
			return nil, Errorf(ErrInvalidArgument, "the source and the destination are the same topic, %s", name)
		}
	}

	original, current := sourceConfigs(), ownConfigs()
	if !exists {
		t.chooseConfigs(original, current)
		maps.DeleteFunc(t.configs, func(key string, value *string) bool {
			if current(key) != "" { // Some clusters list no defaults, so only a validation shows the opposite.
				return false
			}
			responses, _ := c.ValidateCreateTopics(ctx, 1, -1, map[string]*string{key: value}, name)
			return isDispensable(key, responses[name]) // After an error, the creation fails too.
		})
	}
	config := func(key string) string {
		if value, ok := t.configs[key]; ok {
			return *value
		}
		return current(key)
	}
	t.Retention = newRetention(name, config)
	if limit, err := strconv.ParseInt(config("max.message.bytes"), 10, 32); err == nil {
		t.MaxMessageBytes = int32(limit)
	}
	t.KeepsTimestamps = config("message.timestamp.type") != "LogAppendTime"
	addLoss := func(format string) { t.Effects = append(t.Effects, Effectf(DataLoss, format, humanize.Name(name))...) }
	isCompacted := func(policy string) bool { return strings.Contains(policy, "compact") }
	policy, isCopyCompacted := original("cleanup.policy"), isCompacted(config("cleanup.policy"))
	t.IsTable, t.IsPolicyGuessed = isCompacted(policy) || isCopyCompacted, policy == "" && !exists
	if policy != "" && !isCompacted(policy) && isCopyCompacted {
		addLoss("topic %s is compacted, unlike its source, so it keeps only the latest record of each key")
	}
	t.Effects = append(t.Effects, t.Retention.TimestampEffects()...)
	return t, nil
}

// chooseConfigs sets only what differs from the defaults, because hosted clusters reject many configs.
func (t *CopyTarget) chooseConfigs(original, defaults func(key string) string) {
	if policy := original("cleanup.policy"); policy != "" && policy != defaults("cleanup.policy") {
		t.configs["cleanup.policy"] = &policy
	}
	if defaults("message.timestamp.type") == "LogAppendTime" {
		t.configs["message.timestamp.type"] = new("CreateTime")
	}
	limit := func(text string) int64 {
		n, _ := strconv.ParseInt(text, 10, 64) // An unknown limit is 0.
		if n < 0 {
			return math.MaxInt64
		}
		return n
	}
	// A lower limit than the source's would reject or delete some of its records.
	for _, key := range []string{"retention.ms", "max.message.bytes", "message.timestamp.after.max.ms"} {
		if value := original(key); limit(value) > limit(defaults(key)) {
			t.configs[key] = &value
		}
	}
}

// isDispensable reports whether a copy's topic can go without a config, given the validation of a topic with it.
//
// That is so if the cluster does not know the config, and a lower limit would reject records, which the copy reports.
// Without the source's retention.ms or cleanup.policy, the topic could delete them unnoticed.
func isDispensable(key string, validation kadm.CreateTopicResponse) bool {
	message := strings.ToLower(validation.ErrMessage)
	isUnknown := strings.Contains(message, "unknown") || strings.Contains(message, "not supported")
	onlyRejects := key == "max.message.bytes" || key == "message.timestamp.after.max.ms"
	return onlyRejects && isUnknown && errors.Is(validation.Err, kerr.InvalidConfig)
}

// CreateCopyTarget creates the topic, which must not exist, with the partitions and the cleanup policy of the source.
// In a dry run, it only validates the request.
func (c *Cluster) CreateCopyTarget(ctx context.Context, t *CopyTarget) error {
	create := c.CreateTopics
	if c.DryRun {
		create = c.ValidateCreateTopics
	}
	responses, err := create(ctx, t.partitions, -1, t.configs, t.Name)
	created := responses[t.Name]
	if err = cmp.Or(err, created.Err); err != nil {
		return fmt.Errorf("failed to create topic %s: %w", humanize.Name(t.Name),
			WithoutErrorCode(kclient.WithMessage(err, created.ErrMessage)))
	}
	return nil
}

// hasSameID reports whether both clusters have the same ID. Development brokers can share one.
func (c *Cluster) hasSameID(ctx context.Context, other *Cluster) (bool, error) {
	a, err := c.BrokerMetadata(ctx)
	if err != nil {
		return false, err
	}
	b, err := other.BrokerMetadata(ctx)
	return a.Cluster == b.Cluster, err
}
