// Package initialtopics creates the topics that a broker is configured to have at startup.
package initialtopics

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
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
	missing := c.tryCreate(ctx, topics)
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
			missing = c.tryCreate(backgroundCtx, missing)
		}
		for _, t := range missing {
			c.Logger.Error("failed to create initial topic: replication factor exceeds the number of brokers",
				"topic", t.Name, "replicas", t.Replicas)
		}
	}()
}

// tryCreate creates topics and returns those that need more brokers. It logs other errors.
func (c Creator) tryCreate(ctx context.Context, topics []Topic) (missing []Topic) {
	for name, err := range c.create(ctx, topics) {
		if errors.Is(err, kerr.InvalidReplicationFactor) {
			missing = append(missing, topics[slices.IndexFunc(topics, func(t Topic) bool { return t.Name == name })])
		} else {
			c.Logger.Error("failed to create initial topic", "topic", name, "error", err)
		}
	}
	return missing
}

// CreateAndAwait creates the topics that do not exist, and blocks until image has all of them.
func (c Creator) CreateAndAwait(ctx context.Context, topics []Topic, image func() *metadata.Image) error {
	failures := c.create(ctx, topics)
	for _, t := range topics {
		if err := failures[t.Name]; err != nil {
			return fmt.Errorf("failed to create topic %q: %w", t.Name, err)
		}
		stored := image().TopicByName(t.Name)
		for deadline := time.Now().Add(createTopicsTimeout); stored == nil; stored = image().TopicByName(t.Name) {
			if ctx.Err() != nil || time.Now().After(deadline) {
				return fmt.Errorf("topic %q was created, but is not in the node's metadata", t.Name)
			}
			time.Sleep(time.Millisecond)
		}
		if t.Partitions > 0 && int(t.Partitions) != len(stored.Partitions) {
			c.Logger.Warn("initial topic already exists, and keeps its partition count",
				"topic", t.Name, "partitions", len(stored.Partitions), "requested", t.Partitions)
		}
	}
	return nil
}

// create sends one CreateTopics request, and returns the errors by topic name. An existing topic is no error.
func (c Creator) create(ctx context.Context, topics []Topic) map[string]error {
	if len(topics) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, createTopicsTimeout)
	defer cancel()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version, req.TimeoutMillis = 7, int32(createTopicsTimeout.Milliseconds())
	for i, t := range topics {
		if slices.ContainsFunc(topics[:i], func(earlier Topic) bool { return earlier.Name == t.Name }) {
			continue // The controller would reject the whole request.
		}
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
	failures := map[string]error{}
	if err != nil {
		for _, t := range topics {
			failures[t.Name] = err
		}
		return failures
	}
	for _, result := range resp.(*kmsg.CreateTopicsResponse).Topics {
		err := kerr.ErrorForCode(result.ErrorCode)
		if err == nil || errors.Is(err, kerr.TopicAlreadyExists) {
			continue
		}
		if result.ErrorMessage != nil {
			err = fmt.Errorf("%s (%w)", *result.ErrorMessage, err)
		}
		failures[result.Topic] = err
	}
	return failures
}
