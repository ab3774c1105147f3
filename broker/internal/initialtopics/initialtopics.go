package broker

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Topic describes a topic that the broker creates at startup if it does not exist.
type Topic struct {
	Name       string
	Partitions int32 // Partition count; -1 uses num.partitions.
	Replicas   int16 // Replication factor; -1 uses default.replication.factor.
	Configs    map[string]string
}

const (
	createTopicsTimeout = 10 * time.Second
	// Creation is retried because the brokers needed for the replicas may still be starting.
	createTopicsBackoff     = 500 * time.Millisecond
	maxCreateTopicsAttempts = 120
)

// createInitialTopics creates Options.Topics before the broker reports that it has started. Topics
// that need more brokers are retried in the background.
func (b *Broker) createInitialTopics(ctx context.Context) {
	missing := b.tryCreateTopics(ctx, b.opts.Topics)
	if len(missing) == 0 {
		return
	}
	b.opts.Logger.Info("waiting for more brokers to create initial topics", "topics", len(missing))
	stopped, backgroundCtx := b.lifecycle.Load().Done(), context.WithoutCancel(ctx)
	go func() {
		for attempt := 1; len(missing) > 0 && attempt < maxCreateTopicsAttempts; attempt++ {
			select {
			case <-time.After(createTopicsBackoff):
			case <-stopped:
				return
			}
			missing = b.tryCreateTopics(backgroundCtx, missing)
		}
		for _, t := range missing {
			b.opts.Logger.Error("failed to create initial topic: replication factor exceeds the number of brokers", "topic", t.Name, "replicas", t.Replicas)
		}
	}()
}

// tryCreateTopics creates topics and returns those that need more brokers. It logs other errors.
func (b *Broker) tryCreateTopics(ctx context.Context, topics []Topic) (missing []Topic) {
	if len(topics) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, createTopicsTimeout)
	defer cancel()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version, req.TimeoutMillis = 7, int32(createTopicsTimeout.Milliseconds())
	for _, t := range topics {
		entry := kmsg.NewCreateTopicsRequestTopic()
		entry.Topic, entry.NumPartitions, entry.ReplicationFactor = t.Name, t.Partitions, t.Replicas
		for name, value := range t.Configs {
			entry.Configs = append(entry.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
		}
		req.Topics = append(req.Topics, entry)
	}
	resp, err := b.cluster.Request(ctx, req)
	if err != nil {
		b.opts.Logger.Error("failed to create initial topics", "error", err)
		return nil
	}
	for _, result := range resp.(*kmsg.CreateTopicsResponse).Topics {
		switch result.ErrorCode {
		case 0, kerr.TopicAlreadyExists.Code:
		case kerr.InvalidReplicationFactor.Code:
			missing = append(missing, topics[slices.IndexFunc(topics, func(t Topic) bool { return t.Name == result.Topic })])
		default:
			message := ""
			if result.ErrorMessage != nil {
				message = *result.ErrorMessage
			}
			b.opts.Logger.Error("failed to create initial topic", "topic", result.Topic, "error", kerr.ErrorForCode(result.ErrorCode), "reason", message)
		}
	}
	return missing
}
