package interbroker

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
	"minikafka/logstore"
	"minikafka/protocol"
	"minikafka/replication"
)

const (
	// deadLetterProduceVersion is the last Produce version that identifies topics by name.
	deadLetterProduceVersion = 12
	deadLetterTimeoutMs      = 20_000
	createTopicsVersion      = 7
)

// DeadLetterProducer writes the records of share groups to dead-letter topics (KIP-1191). A remote
// leader authorizes the write like any Produce request, so the broker's principal needs WRITE on the
// topic. It implements sharefetch.DeadLetterProducer.
type DeadLetterProducer struct {
	*batchSender[*deadLetterWrite]
	partitions *replication.Manager
	controller func(context.Context, kmsg.Request) (kmsg.Response, error)
}

// deadLetterWrite is a queued Produce request for one partition.
type deadLetterWrite struct {
	ctx    context.Context //nolint:containedctx // The request is skipped once it is canceled.
	req    *kmsg.ProduceRequest
	result chan error
}

// NewDeadLetterProducer returns a producer that creates topics by calling controller.
func NewDeadLetterProducer(
	opts Options,
	partitions *replication.Manager,
	controller func(context.Context, kmsg.Request) (kmsg.Response, error),
) *DeadLetterProducer {
	return &DeadLetterProducer{
		newBatchSender(opts, fmt.Sprintf("broker-%d-dead-letters", opts.NodeID), sendDeadLetters),
		partitions,
		controller,
	}
}

// Close cancels the pending requests.
func (p *DeadLetterProducer) Close() { p.close() }

// Produce appends batch on the partition's leader and waits for its in-sync replicas.
func (p *DeadLetterProducer) Produce(ctx context.Context, topic *metadata.Topic, partition int32, batch []byte) error {
	result := make(chan error, 1)
	var err error
	if leader := topic.Partitions[partition].Leader; leader == p.opts.NodeID {
		err = p.appendLocally(ctx, topic.Name, partition, batch, result)
	} else {
		req := kmsg.NewPtrProduceRequest()
		req.Version = deadLetterProduceVersion
		req.Acks = -1
		req.TimeoutMillis = deadLetterTimeoutMs
		req.Topics = []kmsg.ProduceRequestTopic{{
			Topic:      topic.Name,
			Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: batch}},
		}}
		err = p.enqueue(leader, &deadLetterWrite{ctx, req, result})
	}
	if err != nil {
		return err
	}
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// appendLocally sends the result of the replication to result, unless the append fails.
func (p *DeadLetterProducer) appendLocally(
	ctx context.Context, topic string, partition int32, batch []byte, result chan<- error,
) error {
	replica := p.partitions.Partition(topic, partition)
	if replica == nil {
		return replication.ErrNotLeader
	}
	appended, err := replica.Append(replication.AppendRequest{
		Batch:          batch,
		Acks:           -1,
		ProduceVersion: deadLetterProduceVersion,
	})
	switch {
	case errors.Is(err, protocol.ErrTooLarge), errors.Is(err, logstore.ErrRecordListTooBig):
		return fmt.Errorf("%w: %w", kerr.MessageTooLarge, err)
	case errors.Is(err, protocol.ErrInvalidRecord), errors.Is(err, protocol.ErrInvalidTimestamp):
		return fmt.Errorf("%w: %w", kerr.InvalidRecord, err) // A compacted topic requires keys.
	case err == nil:
		replica.OnCommit(ctx, appended.LastOffset, appended.LeaderEpoch, func(err error) { result <- err })
	}
	return err
}

// sendDeadLetters sends the first write. A repeated request only duplicates dead-letter records.
func sendDeadLetters(roundTrip roundTripFunc, queued []*deadLetterWrite) []*deadLetterWrite {
	if w := queued[0]; w.ctx.Err() == nil {
		resp, err := roundTrip(w.req)
		if err == nil {
			err = errors.New("the Produce response has no partitions")
			if topics := resp.(*kmsg.ProduceResponse).Topics; len(topics) > 0 && len(topics[0].Partitions) > 0 {
				err = kerr.ErrorForCode(topics[0].Partitions[0].ErrorCode)
			}
		}
		w.result <- err
	}
	return queued[1:]
}

// CreateTopic creates a topic with the controller's default partition count and replication factor.
func (p *DeadLetterProducer) CreateTopic(ctx context.Context, name string, configs map[string]string) error {
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic = name
	topic.NumPartitions = -1
	topic.ReplicationFactor = -1
	for key, value := range configs {
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version = createTopicsVersion
	req.TimeoutMillis = deadLetterTimeoutMs
	req.Topics = []kmsg.CreateTopicsRequestTopic{topic}
	resp, err := p.controller(ctx, req)
	if err != nil {
		return err
	}
	for _, t := range resp.(*kmsg.CreateTopicsResponse).Topics {
		if t.ErrorCode != kerr.TopicAlreadyExists.Code {
			return kerr.ErrorForCode(t.ErrorCode)
		}
	}
	return nil
}
