package broker

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Topic is one that a broker makes at its start, unless it exists.
type Topic struct {
	Name       string
	Partitions int32 // -1: num.partitions
	Replicas   int16 // -1: default.replication.factor
	Configs    map[string]string
}

const (
	createTopicsTimeout = 10 * time.Second
	// Other brokers, where replicas are to be, may still be on their way.
	createTopicsRetry = 500 * time.Millisecond
	createTopicsTries = 120
)

// createTopics makes the topics of Options before anybody is told that the broker serves. For brokers that are missing
// it does not wait: it tries again beside.
func (b *Broker) createTopics(ctx context.Context) {
	missing := b.tryToCreate(ctx, b.o.Topics)
	if len(missing) == 0 {
		return
	}
	b.o.Logger.Info("topics of the start wait for more brokers", "topics", len(missing))
	ended, beside := b.life.Load().Done(), context.WithoutCancel(ctx)
	go func() {
		for try := 1; len(missing) > 0 && try < createTopicsTries; try++ {
			select {
			case <-time.After(createTopicsRetry):
			case <-ended:
				return
			}
			missing = b.tryToCreate(beside, missing)
		}
		for _, t := range missing {
			b.o.Logger.Error("topic not created: there are not as many brokers as it is to have replicas", "topic", t.Name, "replicas", t.Replicas)
		}
	}()
}

// tryToCreate returns the topics for which there are too few brokers.
func (b *Broker) tryToCreate(ctx context.Context, topics []Topic) (missing []Topic) {
	if len(topics) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, createTopicsTimeout)
	defer cancel()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version, req.TimeoutMillis = 7, int32(createTopicsTimeout.Milliseconds())
	for _, t := range topics {
		wanted := kmsg.NewCreateTopicsRequestTopic()
		wanted.Topic, wanted.NumPartitions, wanted.ReplicationFactor = t.Name, t.Partitions, t.Replicas
		for name, value := range t.Configs {
			wanted.Configs = append(wanted.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
		}
		req.Topics = append(req.Topics, wanted)
	}
	resp, err := b.cluster.Request(ctx, req)
	if err != nil {
		b.o.Logger.Error("topics of the start not created", "error", err)
		return nil
	}
	for _, answered := range resp.(*kmsg.CreateTopicsResponse).Topics {
		switch answered.ErrorCode {
		case 0, kerr.TopicAlreadyExists.Code:
		case kerr.InvalidReplicationFactor.Code:
			missing = append(missing, topics[slices.IndexFunc(topics, func(t Topic) bool { return t.Name == answered.Topic })])
		default:
			text := ""
			if answered.ErrorMessage != nil {
				text = *answered.ErrorMessage
			}
			b.o.Logger.Error("topic not created", "topic", answered.Topic, "error", kerr.ErrorForCode(answered.ErrorCode), "reason", text)
		}
	}
	return missing
}
