package storagematrix

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/kclient"
	"minikafka/internal/spec/health"
	"minikafka/internal/spec/privatetag"
)

// Health returns the health of a cluster as the broker at addr sees it, including its own faults.
func Health(ctx context.Context, addr string) (*health.Report, error) {
	client, err := kgo.NewClient(kgo.SeedBrokers(addr))
	if err != nil {
		return nil, err
	}
	defer client.Close()
	snapshot, _, err := kclient.CallExtension(ctx, client.SeedBrokers()[0], privatetag.HealthSnapshot, "")
	if snapshot == nil {
		return nil, cmp.Or(err, errors.New("the response has no health snapshot"))
	}
	return health.Evaluate(snapshot), nil
}

// checkHealthy fails if a node does not respond or reports a problem, such as records that it had to set aside.
func (s *scenario) checkHealthy(ctx context.Context) error {
	for _, id := range s.nodes {
		if report, err := Health(ctx, s.cluster.Addr(id)); err != nil {
			return err
		} else if report.Status != health.Healthy {
			return fmt.Errorf("node %d reports %+v", id, report.Problems)
		}
	}
	return nil
}

// checkHealthNamesUnreadableReplicas runs while the victim is the only broker, so that its damage lasts.
// If it cannot serve a record, its health must name that, and not only the brokers that are down.
func (s *scenario) checkHealthNamesUnreadableReplicas() {
	client := s.newClient(kgo.SeedBrokers(s.cluster.Addr(victim)))
	defer client.Close()
	unreadable := slices.ContainsFunc(userTopics(), func(topic string) bool { return s.isUnreadable(client, topic) })
	if !unreadable {
		return
	}
	s.outcome = outcomeUnreported
	s.eventually("waiting for health to name the damage", func(ctx context.Context) error {
		report, err := Health(ctx, s.cluster.Addr(victim))
		if err == nil && !slices.ContainsFunc(report.Problems, func(p health.Problem) bool {
			return p.Code == health.CorruptReplica || p.Code == health.LogUnavailable
		}) {
			err = fmt.Errorf("the problems are %+v", report.Problems)
		}
		return err
	})
	s.outcome = outcomeOperator
}

// isUnreadable reports whether the victim fails a fetch of one of the topic's records with a storage error.
func (s *scenario) isUnreadable(client *kgo.Client, topic string) bool {
	metadata, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}).
		RequestWith(s.context(), client.SeedBrokers()[0])
	if err != nil {
		return false // The checks that follow fail if the victim does not respond.
	}
	for _, offset := range slices.Sorted(maps.Keys(s.required[topic])) {
		partition := kmsg.NewFetchRequestTopicPartition()
		partition.FetchOffset = offset
		partition.PartitionMaxBytes = 1
		req := kmsg.NewPtrFetchRequest()
		req.Topics = []kmsg.FetchRequestTopic{{
			Topic: topic, TopicID: metadata.Topics[0].TopicID, Partitions: []kmsg.FetchRequestTopicPartition{partition},
		}}
		resp, err := req.RequestWith(s.context(), client.SeedBrokers()[0])
		if err != nil || len(resp.Topics) == 0 {
			return false
		}
		if code := resp.Topics[0].Partitions[0].ErrorCode; code == kerr.KafkaStorageError.Code ||
			code == kerr.CorruptMessage.Code {
			return true
		}
	}
	return false
}
