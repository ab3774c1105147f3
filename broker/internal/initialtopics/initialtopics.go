// Package initialtopics creates the topics that a broker is configured to have at startup.
package initialtopics

import (
	"context"
	"log/slog"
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

// Creator creates topics through the active controller.
type Creator struct {
	// Request sends a request to the active controller.
	Request func(context.Context, kmsg.Request) (kmsg.Response, error)
	Logger  *slog.Logger
}

// Create creates the topics that do not exist. Topics that need more brokers are retried in the
// background for a minute, or until stopped is closed.
func (c Creator) Create(ctx context.Context, topics []Topic, stopped <-chan struct{}) {
	missing := c.TryCreate(ctx, topics)
	if len(missing) == 0 {
		return
	}
	for _, t := range missing {
		c.Logger.Warn("initial topic is not created yet: replication factor exceeds the number of brokers; "+
			"start more brokers or lower the factor", "topic", t.Name, "replicas", t.Replicas,
			"retryFor", maxCreateTopicsAttempts*createTopicsBackoff)
	}
	backgroundCtx := context.WithoutCancel(ctx)
	go func() {
		for attempt := 1; len(missing) > 0 && attempt < maxCreateTopicsAttempts; attempt++ {
			select {
			case <-time.After(createTopicsBackoff):
			case <-stopped:
				return
			}
			missing = c.TryCreate(backgroundCtx, missing)
		}
		for _, t := range missing {
			c.Logger.Error("failed to create initial topic: replication factor exceeds the number of brokers",
				"topic", t.Name, "replicas", t.Replicas)
		}
	}()
}

// TryCreate creates topics and returns those that need more brokers. It logs other errors.
func (c Creator) TryCreate(ctx context.Context, topics []Topic) (missing []Topic) {
	if len(topics) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, createTopicsTimeout)
	defer cancel()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version, req.TimeoutMillis = 7, int32(createTopicsTimeout.Milliseconds())
	for _, t := range topics {
		entry := kmsg.NewCreateTopicsRequestTopic()
		entry.Topic = t.Name
		entry.NumPartitions = t.Partitions
		entry.ReplicationFactor = t.Replicas
		for name, value := range t.Configs {
			entry.Configs = append(entry.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
		}
		req.Topics = append(req.Topics, entry)
	}
	resp, err := c.Request(ctx, req)
	if err != nil {
		c.Logger.Error("failed to create initial topics", "error", err)
		return nil
	}
	for _, result := range resp.(*kmsg.CreateTopicsResponse).Topics {
		switch result.ErrorCode {
		case 0, kerr.TopicAlreadyExists.Code:
		case kerr.InvalidReplicationFactor.Code:
			missing = append(missing,
				topics[slices.IndexFunc(topics, func(t Topic) bool { return t.Name == result.Topic })])
		default:
			message := ""
			if result.ErrorMessage != nil {
				message = *result.ErrorMessage
			}
			c.Logger.Error("failed to create initial topic",
				"topic", result.Topic, "error", kerr.ErrorForCode(result.ErrorCode), "reason", message)
		}
	}
	return missing
}
