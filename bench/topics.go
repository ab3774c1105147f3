package main

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// newClient returns a franz-go client that does not compress, unless opts say so.
func (t *trial) newClient(opts ...kgo.Opt) (*kgo.Client, error) {
	// Some nodes learn of a new topic late, so the client retries soon and without a limit.
	const backoff = 20 * time.Millisecond
	return kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(t.cluster.addr()), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.UnknownTopicRetries(-1), kgo.MetadataMinAge(backoff),
		kgo.RetryBackoffFn(func(int) time.Duration { return backoff }),
	}, opts...)...)
}

// createTopic creates a topic with a replica on every node, and waits until it accepts records.
// The nodes lead its partitions in turn, starting with the first node.
func (t *trial) createTopic(partitions int) (string, error) {
	t.cluster.topicCount++
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic = fmt.Sprint("bench", t.cluster.topicCount)
	topic.NumPartitions, topic.ReplicationFactor = -1, -1
	var ids []int32
	for _, n := range t.cluster.nodes {
		ids = append(ids, int32(n.id))
	}
	for i := range partitions {
		leader := i % len(ids)
		topic.ReplicaAssignment = append(topic.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{
			Partition: int32(i), Replicas: slices.Concat(ids[leader:], ids[:leader]),
		})
	}
	addConfig := func(name, value string) {
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	if len(ids) > 1 {
		addConfig("min.insync.replicas", "2")
	}
	if t.target == kafkaSyncTarget {
		addConfig("flush.messages", "1")
	}
	cl, err := t.newClient()
	if err != nil {
		return "", err
	}
	defer cl.Close()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, topic)
	resp, err := req.RequestWith(t.ctx, cl)
	if err == nil {
		err = kerr.ErrorForCode(resp.Topics[0].ErrorCode)
	}
	if err == nil {
		_, err = t.primePartitions(topic.Topic, partitions)
	}
	if err != nil {
		return "", fmt.Errorf("creating topic %s: %w", topic.Topic, err)
	}
	return topic.Topic, nil
}

// primePartitions appends a record to each partition, so that all replicas are open and fetching
// before a run. It returns the log end offsets.
func (t *trial) primePartitions(topic string, partitions int) (map[int32]kgo.Offset, error) {
	cl, err := t.newClient(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0))
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	records := make([]*kgo.Record, partitions)
	for i := range records {
		records[i] = &kgo.Record{Topic: topic, Partition: int32(i), Value: []byte("x")}
	}
	if err := cl.ProduceSync(t.ctx, records...).FirstErr(); err != nil {
		return nil, err
	}
	ends := map[int32]kgo.Offset{}
	for _, r := range records {
		ends[r.Partition] = kgo.NewOffset().At(r.Offset + 1)
	}
	return ends, nil
}

// sharedTopic returns a topic that the target keeps for all runs that write little. Apache Kafka
// needs longer to create a large topic than for a run.
func (t *trial) sharedTopic(partitions int) (topic string, err error) {
	key := fmt.Sprint(t.target, "/", partitions)
	if topic = t.cluster.sharedTopics[key]; topic == "" {
		topic, err = t.createTopic(partitions)
		t.cluster.sharedTopics[key] = topic
	}
	return topic, err
}

// withBulkTopic calls f with a new topic, and then deletes its files.
func (t *trial) withBulkTopic(partitions int, f func(topic string) (values, error)) (values, error) {
	topic, err := t.createTopic(partitions)
	if err != nil {
		return nil, err
	}
	v, err := f(topic)
	return v, errors.Join(err, t.deleteTopic(topic))
}

// deleteTopic deletes a topic and waits until its files are gone.
func (t *trial) deleteTopic(topic string) error {
	cl, err := t.newClient()
	if err != nil {
		return err
	}
	defer cl.Close()
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.Topics, req.TopicNames = []kmsg.DeleteTopicsRequestTopic{{Topic: &topic}}, []string{topic}
	if _, err := req.RequestWith(t.ctx, cl); err != nil {
		return fmt.Errorf("deleting topic %s: %w", topic, err)
	}
	for _, n := range t.cluster.nodes {
		for {
			// Brokers rename a partition's directory before they delete it.
			remaining, err := filepath.Glob(filepath.Join(n.dataDir(), topic+`[.\-]*`))
			if err != nil || len(remaining) > 0 && t.ctx.Err() != nil {
				return fmt.Errorf("waiting for the deletion of %q: %w", remaining, errors.Join(err, t.ctx.Err()))
			}
			if len(remaining) == 0 {
				break
			}
			time.Sleep(20 * time.Millisecond)
		}
	}
	return nil
}
