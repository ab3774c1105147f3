package admin

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"minikafka/internal/lib/humanize"
)

// defaultRetentionMs is Kafka's default of retention.ms.
const defaultRetentionMs = 7 * 24 * 3600 * 1000

// Retention is what a topic does with the timestamps of records: it deletes records at some age, or replaces their
// timestamps. The zero value does neither.
type Retention struct {
	topic              string
	isLimited          bool
	ms                 int64
	isUnknown          bool // The topic's configs cannot be described, so ms is the default.
	replacesTimestamps bool
}

// RetentionOf returns the retention of a topic, or the one that it would get if it does not exist.
func (c *Cluster) RetentionOf(ctx context.Context, topic string) Retention {
	return newRetention(topic, c.EffectiveTopicConfigs(ctx, topic))
}

func newRetention(topic string, config func(key string) string) Retention {
	ms, err := strconv.ParseInt(config("retention.ms"), 10, 64)
	if err != nil {
		return Retention{topic: topic, isLimited: true, ms: defaultRetentionMs, isUnknown: true}
	}
	deletes := strings.Contains(config("cleanup.policy"), "delete")
	keepsTimestamps := config("message.timestamp.type") != "LogAppendTime"
	return Retention{
		topic: topic, isLimited: ms >= 0 && deletes && keepsTimestamps, ms: ms, replacesTimestamps: !keepsTimestamps,
	}
}

// TimestampEffects returns the loss of the records' own timestamps, if the topic replaces them.
func (r Retention) TimestampEffects() Effects {
	if !r.replacesTimestamps {
		return nil
	}
	return Effectf(DataLoss, "topic %s has message.timestamp.type=LogAppendTime, so the records lose their timestamps",
		humanize.Name(r.topic))
}

// ExpiryEffects returns the loss of a record that has expired before it is written.
func (r Retention) ExpiryEffects(timestamp, now time.Time) Effects {
	if !r.isLimited || now.Sub(timestamp).Milliseconds() <= r.ms {
		return nil
	}
	text := timestamp.UTC().Format(time.RFC3339)
	if r.isUnknown {
		return Effectf(DataLoss, "its timestamp %s is older than the default retention, and that of topic %s "+
			"cannot be read, so it may be deleted at once", text, humanize.Name(r.topic))
	}
	return Effectf(DataLoss, "its timestamp %s is older than the retention of topic %s (%s), "+
		"so it can be deleted at once", text, humanize.Name(r.topic), formatMillis(r.ms))
}

// EffectiveTopicConfigs returns the lookup of a topic's configs, or of those that it would get if it does not exist.
// The values are empty if they cannot be described.
func (c *Cluster) EffectiveTopicConfigs(ctx context.Context, topic string) func(key string) string {
	var configs []Config
	if err := c.CheckTopicOperation(ctx, topic, kadm.OpDescribeConfigs); err == nil {
		configs, _ = c.topicConfigs(ctx, topic)
	} else if IsNotFound(err) {
		// Unlike a request for the broker's configs, this needs no other ACL than the topic's creation.
		validated, _ := c.ValidateCreateTopics(ctx, -1, -1, nil, topic)
		return func(key string) string { return stringOrEmpty(validated[topic].Configs[key].Value) }
	}
	return func(key string) string { return configValue(configs, key) }
}
